//! Finds the paths that a configuration's scripts mention.

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsStr;
use std::fs;
use std::path::{Path, PathBuf};

use anneal_hcl_syntax::{Diagnostic, Diagnostics, printable};

use super::walk::Selection;

/// Maximum size of a file that is searched for file names, in bytes. A larger file is no script.
const MAX_SCRIPT_BYTES: u64 = 256 << 10;
/// The words with which a script reaches beyond its own directory.
const UPWARD_WORDS: [&str; 2] = ["..", "--show-toplevel"];

/// Splits a script or a path into possible file names, without the comment lines.
pub(super) fn words(text: &str) -> impl Iterator<Item = String> {
    let lines = text
        .lines()
        .filter(|line| !line.trim_start().starts_with('#'));
    let is_separator = |c: char| !c.is_alphanumeric() && !"._-".contains(c);
    lines
        .flat_map(move |line| line.split(is_separator))
        .map(str::to_owned)
}

pub(super) fn file_name(name: &Path) -> &str {
    name.file_name().and_then(OsStr::to_str).unwrap_or_default()
}

/// Returns the words of each uploaded file that a command line mentions, directly or through other
/// such files.
fn scripts(selection: &Selection) -> BTreeMap<&PathBuf, BTreeSet<String>> {
    let (mut scripts, mut names) = (BTreeMap::new(), selection.mentioned.clone());
    let mut unread = Vec::from_iter(&selection.files);
    while let Some(at) = unread
        .iter()
        .position(|(name, _)| names.contains(file_name(name)))
    {
        let (name, metadata) = unread.swap_remove(at);
        if metadata.len() <= MAX_SCRIPT_BYTES {
            let text = fs::read_to_string(selection.top.join(name)).unwrap_or_default();
            let found = BTreeSet::from_iter(words(&text));
            names.extend(found.iter().cloned());
            scripts.insert(name, found);
        }
    }
    scripts
}

/// Returns the names that the configuration mentions, directly or through uploaded scripts.
pub(super) fn mentioned_names(selection: &Selection) -> BTreeSet<String> {
    let in_scripts = scripts(selection).into_values().flatten();
    in_scripts.chain(selection.mentioned.clone()).collect()
}

/// Warns about the directories that a script mentions, but will not find on the member. A script may
/// take such a directory for empty, and succeed. A word alone is no reason to upload a directory.
pub(super) fn missing_directories(selection: &Selection, root: &Path) -> Diagnostics {
    let mut missing = BTreeMap::new();
    for (script, words) in scripts(selection) {
        if selection.is_downloaded(script) || !UPWARD_WORDS.iter().any(|word| words.contains(*word))
        {
            continue;
        }
        for parent in BTreeSet::from_iter(script.ancestors().skip(1).chain(root.ancestors())) {
            let entries = fs::read_dir(selection.top.join(parent))
                .into_iter()
                .flatten();
            for name in entries
                .flatten()
                .map(|entry| parent.join(entry.file_name()))
            {
                if words.contains(file_name(&name)) && selection.lacks_directory(&name) {
                    missing.entry(name).or_insert(script);
                }
            }
        }
    }
    let warning = |(name, script): (PathBuf, &PathBuf)| {
        let relative = PathBuf::from_iter(root.iter().map(|_| "..")).join(&name);
        let [name, script, relative] =
            [&name, script, &relative].map(|path| printable(&path.to_string_lossy()));
        Diagnostic::warning(format!("{script} mentions {name}, which is not uploaded")).with_detail(format!(
            "On the cluster, a script sees only the upload. If the script reads this directory, add \
             a local value `fileset(\"{relative}\", \"**\")`. Otherwise, list the directory in the \
             repository's .terraformignore."
        ))
    };
    missing.into_iter().map(warning).collect()
}
