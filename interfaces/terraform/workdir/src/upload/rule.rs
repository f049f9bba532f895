//! Completes an upload after the scan: the paths that strings name, the rest of the repository, and
//! the files that Git ignores but a program may open.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use anneal_proto::v1::VariableSource;
use anneal_tf_modules::Config;
use anneal_tf_syntax::{Diagnostic, Diagnostics, printable};

use super::walk::{Scope, Selection, is_hidden};
use crate::path::normalized;

/// Maximum length of a string that is checked for being a path, in bytes.
const MAX_PATH_BYTES: usize = 1024;

/// Adds the remaining files to `selection`. `root` is the name of the root module. Returns warnings
/// about the files that exceed a limit.
pub(super) fn complete(
    selection: &mut Selection,
    root: &Path,
    config: &Config,
    variables: &[VariableSource],
) -> Result<Diagnostics, Diagnostic> {
    for node in config.modules() {
        selection.add_named(&normalized(&root.join(&*node.directory)), true)?;
        for source in &node.module.sources {
            add_strings(selection, root, source.text(), &node.directory)?;
        }
    }
    for source in variables {
        add_strings(selection, root, &source.text, ".")?;
    }
    let may_open_any = selection.has_unknown_path || runs_programs(config);
    let mut warnings = add_commands(selection, root, config);
    // Otherwise, nothing could open the rest of the repository, and sending it would only take time.
    if (may_open_any || selection.names_directory)
        && let Err(reason) = selection.attempt(Selection::add_repository)
    {
        let summary = "the repository is over the limit of an upload, so the run gets only its \
                       modules and the paths that they name";
        warnings.push(Diagnostic::warning(summary).with_detail(advice(&reason)));
        for name in std::mem::take(&mut selection.named_directories) {
            if let Err(reason) = selection.attempt(|it| it.add_tree_in(&name, Scope::Repository)) {
                // A command that starts above the root module rarely needs everything there. It
                // could take any other directory for an empty one, or get only a part. The files
                // that functions read are in the upload already.
                if may_open_any && !root.starts_with(&name) {
                    let name = printable(&Path::new(".").join(&name).to_string_lossy());
                    let summary = format!(
                        "the configuration names {name}, which is over the limit of an upload"
                    );
                    return Err(Diagnostic::error(summary).with_detail(advice(&reason)));
                }
                warnings.push(omission(&name, &reason));
            }
        }
    }
    selection.add_included()?;
    if may_open_any {
        warnings.extend(add_ignored(selection));
    }
    Ok(warnings)
}

/// Adds the paths in the modules that Git ignores. A directory is sent whole or not at all, because
/// a program cannot tell that files are missing. Any other hidden path, such as `.env`, belongs to
/// the user's tools and stays behind.
fn add_ignored(selection: &mut Selection) -> Diagnostics {
    let ignored = selection.git_ignored.clone();
    let mut directories = BTreeSet::from_iter(ignored.iter().filter_map(|name| name.parent()));
    directories.retain(|directory| selection.holds_only_ignored(directory));
    let mut wanted = BTreeSet::new();
    for name in &ignored {
        let outermost = name
            .ancestors()
            .filter(|it| directories.contains(it))
            .last();
        if outermost.is_some() || !is_hidden(name) {
            wanted.insert(outermost.unwrap_or(name));
        } else if !selection.is_uploaded(name) {
            selection.omitted.insert(name.clone());
        }
    }
    let mut warnings = Diagnostics::new();
    for name in wanted {
        // Only the ignored paths of a walked directory are left to add.
        let mut parts = ignored
            .range(name.to_owned()..)
            .take_while(|it| it.starts_with(name));
        let add =
            |it: &mut Selection| parts.try_for_each(|part| it.add_tree_in(part, Scope::Temporary));
        if let Err(reason) = selection.attempt(add) {
            warnings.push(omission(name, &reason));
        }
    }
    warnings
}

fn omission(name: &Path, reason: &Diagnostic) -> Diagnostic {
    let name = printable(&Path::new(".").join(name).to_string_lossy());
    let summary = format!("the upload omits {name}, which is over the limit");
    Diagnostic::warning(summary).with_detail(advice(reason))
}

fn advice(reason: &Diagnostic) -> String {
    format!("{}. {}", reason.summary, reason.detail)
}

/// Adds the paths that the strings in `text` spell out. Any argument may be a path to a provider. A
/// plain word that matches a directory does not count, because it is more likely a name.
fn add_strings(
    selection: &mut Selection,
    root: &Path,
    text: &str,
    module: &str,
) -> Result<(), Diagnostic> {
    let is_path = |string: &&str| string.len() <= MAX_PATH_BYTES && !string.contains('\n');
    for string in text.split('"').filter(is_path) {
        let string = string.replace("${path.module}", module);
        let string = string.replace("${path.root}", ".");
        let may_be_directory = string.contains('/') || string == "..";
        selection.add_named(&normalized(&root.join(&string)), may_be_directory)?;
        // A command can name a hidden file, or a script that even a large repository must send.
        for word in string.split([' ', '\'', ';']).filter(|it| it.contains('/')) {
            let literal = Path::new(word).iter();
            let literal = literal.take_while(|part| !part.as_encoded_bytes().contains(&b'*'));
            let path = root.join(PathBuf::from_iter(literal));
            selection.add_named(&normalized(&path), word.contains("../"))?;
        }
    }
    Ok(())
}

/// Adds the paths that commands of several lines spell out. A path over the limit is no error,
/// because a script may name `node_modules` only to rebuild that directory.
fn add_commands(selection: &mut Selection, root: &Path, config: &Config) -> Diagnostics {
    let mut warnings = Diagnostics::new();
    for node in config.modules() {
        let sources = node.module.sources.iter();
        for line in sources.flat_map(|source| command_lines(source.text())) {
            let add = |it: &mut Selection| add_strings(it, root, line, &node.directory);
            if let Err(reason) = selection.attempt(add) {
                let summary = "the upload omits a path that a command names";
                warnings.push(Diagnostic::warning(summary).with_detail(advice(&reason)));
            }
        }
    }
    warnings
}

/// Returns the lines of the heredocs that set a `command`, without the shell's comments. Other
/// heredocs do not count: a path in `user_data` belongs to another machine.
fn command_lines(text: &str) -> Vec<&str> {
    let mut found = Vec::new();
    let mut lines = text.lines().map(str::trim);
    while let Some(line) = lines.next() {
        if let Some((name, value)) = line.split_once('=')
            && name.trim_end() == "command"
            && let Some(marker) = value.trim_start().strip_prefix("<<")
        {
            let marker = marker.trim_start_matches('-');
            let body = lines.by_ref().take_while(|line| *line != marker);
            found.extend(body.filter(|line| !line.starts_with('#')));
        }
    }
    found
}

/// Returns whether the configuration runs a program, which may open any file.
pub(super) fn runs_programs(config: &Config) -> bool {
    config.modules().any(|node| {
        let mut removed = node.module.removed.iter();
        removed.any(|block| !block.provisioners.is_empty())
            || node.module.resources.values().any(|resource| {
                !resource.provisioners.is_empty()
                    || anneal_terraform::runs_programs(resource.address.implied_provider())
            })
    })
}
