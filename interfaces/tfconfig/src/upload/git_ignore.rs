//! Keeps the files that Git ignores, such as `.env`, out of an upload unless the configuration may
//! need them. Members and saved plans would otherwise hold the user's own credentials.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use anneal_hcl_config::Config;
use anneal_hcl_syntax::{Diagnostic, printable};
use anneal_proto::v1::VariableSource;

use super::ignore::{Rules, names_below};
use super::normalized;
use super::walk::{IGNORE_FILE, Selection};

/// Maximum length of a string that is checked for being a path, in bytes.
const MAX_PATH_BYTES: usize = 1024;
/// Maximum number of paths that the warning names.
const MAX_LISTED: usize = 5;

/// The `.gitignore` files of a repository, each read once.
#[derive(Default)]
pub(super) struct GitIgnore(BTreeMap<PathBuf, Rules>);

impl GitIgnore {
    /// Returns whether a rule matches `name` itself. `repository` and `name` are relative to `top`.
    pub(super) fn ignores(
        &mut self,
        (top, repository): (&Path, &Path),
        name: &Path,
        is_directory: bool,
    ) -> bool {
        let parents = name.ancestors().skip(1);
        let mut parents = parents.take_while(|parent| parent.starts_with(repository));
        let decision = parents.find_map(|parent| {
            let rules = self.0.entry(parent.to_owned());
            let rules = rules.or_insert_with(|| read_rules(&top.join(parent)));
            rules.ignores_entry(&names_below(parent, name), is_directory)
        });
        decision == Some(true)
    }
}

/// Reads the `.gitignore` of `directory`. A `!` rule in `.terraformignore` overrides that file.
fn read_rules(directory: &Path) -> Rules {
    let read = |name| fs::read_to_string(directory.join(name)).unwrap_or_default();
    let (git, terraform) = (read(".gitignore"), read(IGNORE_FILE));
    let kept = terraform.lines().filter(|line| line.starts_with('!'));
    Rules::parse(&Vec::from_iter(git.lines().chain(kept)).join("\n"))
}

/// Adds the ignored paths that the configuration may read, although the scan did not find them.
/// `root` is the name of the root module. Returns a warning if a path is added on suspicion.
pub(super) fn add_needed(
    selection: &mut Selection,
    root: &Path,
    config: &Config,
    variables: &[VariableSource],
) -> Result<Option<Diagnostic>, Diagnostic> {
    if selection.git_ignored.is_empty() {
        return Ok(None);
    }
    for node in config.modules() {
        selection.add_ignored(&normalized(&root.join(&*node.directory)), true)?;
        for source in &node.module.sources {
            add_strings(selection, root, source.text(), &node.directory)?;
        }
    }
    for source in variables {
        add_strings(selection, root, &source.text, ".")?;
    }
    if !selection.has_unknown_path && !runs_programs(config) {
        return Ok(None);
    }
    let mut unnamed = Vec::from_iter(selection.git_ignored.iter().cloned());
    unnamed.retain(|name| selection.has_unread(name));
    for name in &unnamed {
        selection.add_path(name)?;
    }
    unnamed.retain(|name| selection.is_uploaded(name));
    Ok((!unnamed.is_empty()).then(|| warning(&unnamed)))
}

/// Adds the ignored paths that the strings in `text` spell out. Any argument may be a path to a
/// provider. A plain word that matches a directory does not count, because it is more likely a name.
fn add_strings(
    selection: &mut Selection,
    root: &Path,
    text: &str,
    module: &str,
) -> Result<(), Diagnostic> {
    let is_path = |string: &&str| string.len() <= MAX_PATH_BYTES && !string.contains('\n');
    for string in text.split('"').filter(is_path) {
        let path = string.replace("${path.module}", module);
        let path = path.replace("${path.root}", ".");
        selection.add_ignored(&normalized(&root.join(&path)), path.contains('/'))?;
    }
    Ok(())
}

/// Returns whether the configuration runs a program, which may open any file.
fn runs_programs(config: &Config) -> bool {
    config.modules().any(|node| {
        let mut removed = node.module.removed.iter();
        removed.any(|block| !block.provisioners.is_empty())
            || node.module.resources.values().any(|resource| {
                !resource.provisioners.is_empty()
                    || matches!(resource.address.implied_provider(), "external" | "shell")
            })
    })
}

fn warning(names: &[PathBuf]) -> Diagnostic {
    let listed = names.iter().take(MAX_LISTED);
    let listed = Vec::from_iter(listed.map(|name| printable(&name.to_string_lossy())));
    let mut listed = listed.join(", ");
    if let others @ 1.. = names.len().saturating_sub(MAX_LISTED) {
        listed = format!("{listed} and {others} more");
    }
    let summary = format!("the upload contains paths that Git ignores: {listed}");
    Diagnostic::warning(summary).with_detail(
        "The configuration runs a program or has a path that is not known yet, so the cluster and \
         every saved plan receive these paths. List each in .terraformignore: `PATH` omits the \
         path, and `!PATH` keeps the path without this warning.",
    )
}
