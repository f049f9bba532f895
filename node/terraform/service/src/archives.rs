//! Keeps an `archive_file` from packing a directory that was uploaded only in part.
//!
//! The client checks each `source_dir` that it can evaluate. Only the member can evaluate a path
//! that depends on a resource or a data source.

use std::collections::BTreeSet;
use std::path::Path;

use anneal_tf_modules::Config;
use anneal_tf_modules::address::{ConfigResource, ResourceMode};
use anneal_tf_plan::{Action, DeferralReason, PlannedChanges};
use anneal_tf_syntax::{Diagnostic, Diagnostics};
use anneal_tf_value::Value;

use crate::files::UploadView;

const WILDCARDS: [char; 7] = ['*', '?', '[', ']', '{', '}', '\\'];
const SHARED_OUTPUT: &str = "All plans on the member's host share this path, so another plan can \
    replace the archive during an apply. Use a path below `path.module`.";
const ADVICE: &str = "To upload the path, add the rule `!PATH` to .terraformignore. To leave the \
    path out of the archive, list it in `excludes`.";

/// Fails if an archive would lack a file, and defers the archives that cannot be checked yet.
/// `exists` looks for a path in the member's copy, which also holds generated files.
pub(crate) fn check(
    config: &Config,
    plan: &mut PlannedChanges,
    upload: &UploadView,
    exists: impl Fn(&Path) -> bool,
) -> Result<Diagnostics, Diagnostic> {
    let (mut warnings, mut deferred) = (Diagnostics::new(), BTreeSet::new());
    for (address, arguments) in &plan.configs {
        let is_archive = &*address.resource.type_name == "archive_file";
        let output = arguments.get("output_path").and_then(Value::as_str);
        if is_archive && output.is_some_and(|path| upload.names(path).is_none()) {
            let summary = format!("`output_path` of {address} is outside the stack's directory");
            warnings.push(Diagnostic::warning(summary).with_detail(SHARED_OUTPUT));
        }
        let Some(source) = is_archive.then(|| arguments.get("source_dir")).flatten() else {
            continue;
        };
        let block = address.config_resource();
        if plan
            .dependencies
            .get(&block)
            .is_none_or(|blocks| blocks.is_empty())
        {
            continue;
        }
        let excludes = arguments.get("excludes");
        if !source.is_known() || !excludes.is_none_or(Value::is_wholly_known) {
            // Nearly every upload omits variable or state files, which are no reason to plan twice.
            let names = upload.withheld().map(|(name, _)| name);
            let names = names
                .filter(|name| !is_downloaded(name) && !name.to_string_lossy().contains(".tf"));
            // An archive rarely packs the root module itself, and a saved plan cannot apply a
            // deferred block.
            let (nested, outer): (Vec<&Path>, Vec<&Path>) =
                names.partition(|name| upload.is_nested(name));
            if !nested.is_empty() && !may_generate_files(config, plan, &block) {
                deferred.insert(block);
            } else if let Some(name) = nested.iter().chain(&outer).next() {
                let summary = format!(
                    "{address} cannot pack {}, which was not uploaded",
                    name.display()
                );
                warnings.push(Diagnostic::warning(summary).with_detail(ADVICE));
            }
            continue;
        }
        let Some((directory, in_copy)) = source.as_str().and_then(|path| upload.names(path)) else {
            continue;
        };
        let missing = upload.withheld().find(|(name, is_directory)| {
            name.strip_prefix(&directory).is_ok_and(|path| {
                let patterns = excludes.into_iter().flat_map(Value::children);
                let mut patterns = patterns.filter_map(Value::as_str);
                !patterns.any(|pattern| may_exclude(pattern, path, *is_directory))
                    && !exists(&Path::new(&in_copy).join(path))
            })
        });
        if let Some((name, _)) = missing {
            let summary = format!(
                "`source_dir` of {address} lacks files on the cluster, because {} was not uploaded",
                name.display()
            );
            if !is_downloaded(name) && !may_generate_files(config, plan, &block) {
                return Err(Diagnostic::error(summary).with_detail(ADVICE));
            }
            warnings.push(Diagnostic::warning(summary).with_detail(ADVICE));
        }
    }
    for block in deferred {
        plan.defer(block, DeferralReason::UnknownValue);
    }
    Ok(warnings)
}

/// Returns the path and the SHA-256 digest of each archive that `plan` has written outside the
/// stack's directory.
pub(crate) fn shared<'a>(
    config: &Config,
    plan: &'a PlannedChanges,
    upload: &UploadView,
) -> Vec<(&'a str, &'a str)> {
    let objects = plan.prior_state.resources.iter().filter(|(address, _)| {
        &*address.resource.type_name == "archive_file"
            && address.resource.mode == ResourceMode::Data
            && plan.configs.contains_key(*address)
            && !plan
                .resources
                .iter()
                .any(|change| change.action == Action::Read && change.address == **address)
    });
    let archives = objects.filter_map(|(address, object)| {
        let path = object.value.get("output_path")?.as_str()?;
        let sum = object.value.get("output_sha256")?.as_str()?;
        (upload.names(path).is_none()
            && !may_be_edited(config, plan, &address.config_resource(), path))
        .then_some((path, sum))
    });
    archives.collect()
}

/// Returns whether a provisioner may edit the `archive` at `path` for a later resource.
fn may_be_edited(
    config: &Config,
    plan: &PlannedChanges,
    archive: &ConfigResource,
    path: &str,
) -> bool {
    let mut awaited = plan.dependencies.values().flat_map(|blocks| blocks.iter());
    awaited.any(|block| {
        let mut provisioners = config
            .resource(block)
            .into_iter()
            .flat_map(|resource| &resource.provisioners);
        provisioners.any(|provisioner| {
            let content = provisioner.body.content(|_| None, &mut Vec::new());
            content
                .expr("command")
                .is_some_and(|command| command.span().text().contains(path))
                || plan
                    .dependencies
                    .get(block)
                    .is_some_and(|blocks| blocks.contains(archive))
        })
    })
}

/// The user can change neither the files nor the `excludes` of a downloaded module.
fn is_downloaded(name: &Path) -> bool {
    name.iter().any(|part| part == ".terraform")
}

/// Returns whether the apply may write the missing files before it packs the archive `block`.
fn may_generate_files(config: &Config, plan: &PlannedChanges, block: &ConfigResource) -> bool {
    let (mut pending, mut seen) = (vec![block], BTreeSet::new());
    while let Some(block) = pending.pop() {
        if config.resource(block).is_some_and(|resource| {
            !resource.depends_on.is_empty()
                || !resource.provisioners.is_empty()
                || (resource.address.mode == ResourceMode::Managed
                    && resource.address.implied_provider() == "local")
        }) {
            return true;
        }
        let dependencies = plan.dependencies.get(block).into_iter();
        let dependencies = dependencies.flat_map(|blocks| blocks.iter());
        pending.extend(dependencies.filter(|block| seen.insert(*block)));
    }
    false
}

/// Returns `false` only if `pattern` cannot exclude `path`. The contents of a directory are unknown.
fn may_exclude(pattern: &str, path: &Path, is_directory: bool) -> bool {
    let start = pattern.split(WILDCARDS).next().unwrap_or_default();
    let end = pattern.rsplit(WILDCARDS).next().unwrap_or_default();
    let matches_contents = Path::new(start).starts_with(path)
        || (pattern.contains('/') && path.to_string_lossy().starts_with(start));
    let mut names = path.ancestors().map(Path::to_string_lossy);
    (is_directory && matches_contents)
        || names.any(|name| name.starts_with(start) && name.ends_with(end.trim_matches('/')))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn missing_path_counts_only_if_no_pattern_can_exclude_it() {
        for (pattern, path, is_directory, expected) in [
            ("a.log", "a.log", false, true),
            ("**/a.log", "a.log", false, true),
            ("logs", "logs/a", false, true),
            ("logs/**", "logs", true, true),
            ("**/*.pyc", "cache", true, true),
            ("**/*.pyc", "a.log", false, false),
            ("*.md", "vendor", true, false),
            ("tests/**", "vendor", true, false),
        ] {
            let found = may_exclude(pattern, Path::new(path), is_directory);
            assert_eq!(found, expected, "{pattern} {path}");
        }
    }
}
