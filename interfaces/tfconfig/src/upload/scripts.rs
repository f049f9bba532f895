//! Finds the paths that a configuration's scripts mention.

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsStr;
use std::fs;
use std::path::{Path, PathBuf};

use anneal_hcl_syntax::{Diagnostic, printable};

use super::walk::Selection;

/// Maximum size of a file that is searched for file names, in bytes. A larger file is no script.
const MAX_SCRIPT_BYTES: u64 = 256 << 10;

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

/// Returns the text of each uploaded file that a command line mentions, directly or through other
/// such files.
fn scripts(selection: &Selection) -> BTreeMap<&PathBuf, String> {
    let (mut scripts, mut names) = (BTreeMap::new(), selection.mentioned.clone());
    let mut unread = Vec::from_iter(&selection.files);
    while let Some(at) = unread
        .iter()
        .position(|(name, _)| names.contains(file_name(name)))
    {
        let (name, metadata) = unread.swap_remove(at);
        if metadata.len() <= MAX_SCRIPT_BYTES {
            let text = fs::read_to_string(selection.top.join(name)).unwrap_or_default();
            names.extend(words(&text));
            scripts.insert(name, text);
        }
    }
    scripts
}

/// Returns the names that the configuration mentions, directly or through uploaded scripts.
pub(super) fn mentioned_names(selection: &Selection) -> BTreeSet<String> {
    let scripts = scripts(selection);
    let in_scripts = scripts.values().flat_map(|text| words(text));
    in_scripts.chain(selection.mentioned.clone()).collect()
}

/// Returns the names in the relative paths that a script may open. Skips comments, messages and the
/// names of commands.
pub(super) fn operands(script: &str) -> impl Iterator<Item = String> {
    let lines = script
        .lines()
        .filter(|line| !line.trim_start().starts_with('#'));
    let code = lines.filter_map(|line| line.split(" #").next());
    let commands = code
        .flat_map(|line| line.split([';', '&', '|']))
        .filter_map(|command| {
            let command = command.trim_start();
            let (program, rest) = command.split_once(' ').unwrap_or((command, ""));
            let operands = if program.contains(['/', '=', '(']) {
                command
            } else {
                rest
            };
            (!program.ends_with("echo")).then_some(operands)
        });
    let tokens = commands.flat_map(str::split_whitespace);
    tokens
        .filter(|token| !token.starts_with('/'))
        .flat_map(words)
}

/// Returns whether a command or a script may reach beyond its own directory.
pub(super) fn leaves_directory(script: &str) -> bool {
    words(script).any(|word| matches!(&*word, ".." | "dirname" | "--show-toplevel"))
}

/// Warns about the directories that a script mentions, but will not find on the member. A script may
/// take such a directory for empty, and succeed. A word alone is no reason to upload a directory.
pub(super) fn warn_about_missing_directories(
    selection: &Selection,
    root: &Path,
) -> Option<Diagnostic> {
    let mut names = selection.operands.clone();
    let mut parents = BTreeSet::from_iter(root.ancestors());
    for (script, text) in scripts(selection) {
        if !selection.is_downloaded(script)
            && (!script.starts_with(root) || leaves_directory(&text))
        {
            names.extend(operands(&text));
            parents.extend(script.ancestors().skip(1));
        }
    }
    let candidates = parents
        .into_iter()
        .flat_map(|parent| selection.children(parent));
    let missing = candidates
        .filter(|name| names.contains(file_name(name)) && selection.lacks_directory(name));
    let to_top = PathBuf::from_iter(root.iter().map(|_| ".."));
    let missing =
        Vec::from_iter(missing.map(|name| printable(&to_top.join(name).to_string_lossy())));
    let detail = format!(
        "On the cluster, a command sees only the upload. Match the files that it needs in a local \
         value, such as `fileset(\"{}\", \"*.sql\")`; a pattern without matches only silences this \
         warning. To repeat a command that has run without its files, pass -replace=ADDRESS.",
        missing.first()?
    );
    let summary = format!(
        "a command mentions directories that are not uploaded: {}",
        missing.join(", ")
    );
    Some(Diagnostic::warning(summary).with_detail(detail))
}
