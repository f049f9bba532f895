//! `anneal-roots.toml`, which adds and excludes roots, and gives them their inputs and names.
//!
//! A pull request can edit the file, so the file must not reach outside its repository.

mod parse;
mod paths;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::{self, Read as _};
use std::path::{Path, PathBuf};

use anneal_report::exit::{Failure, Outcome};
use anneal_tf_workdir::identity::StackIdentity;
use glob::MatchOptions;

pub(crate) use self::paths::Paths;
use crate::context::Context;

pub(crate) const FILE_NAME: &str = "anneal-roots.toml";

/// Maximum size of the file, in bytes. Enough for an entry for each of 2,000 roots.
const MAX_BYTES: u64 = 256 << 10;

/// Stands for the workspace in the name of a variable file or of a stack.
const WORKSPACE: &str = "{workspace}";
/// Stands for the last part of the root's path in the name of a stack.
const DIRECTORY: &str = "{directory}";

#[derive(Debug, Default)]
pub(crate) struct RootsFile {
    /// The file's path, for messages.
    name: String,
    /// The file's directory, relative to the repository's top like all paths here.
    base: PathBuf,
    exclude: Vec<Pattern>,
    entries: Vec<Entry>,
}

#[derive(Debug)]
struct Pattern {
    /// Empty for the file's own directory.
    glob: glob::Pattern,
    /// The directories before the first wildcard.
    start: PathBuf,
    line: usize,
}

/// A `[[roots]]` table.
#[derive(Debug)]
struct Entry {
    path: Pattern,
    /// Empty if the entry applies to all workspaces.
    workspaces: Vec<String>,
    variable_files: Option<Vec<String>>,
    namespace: Option<String>,
    /// The name of a new stack, with its placeholders.
    stack: Option<String>,
}

/// The file's settings for a directory in one workspace.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Settings {
    pub(crate) variable_files: Option<Setting<Vec<String>>>,
    pub(crate) namespace: Option<Setting<String>>,
}

#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Setting<T> {
    pub(crate) value: T,
    /// `FILE:LINE`.
    pub(crate) origin: String,
}

/// Gives `identity` the name that the file declares for a new stack of its root, if any. Every
/// command that can create a stack calls this, so the name does not depend on which comes first.
pub(crate) fn name_new_stack(ctx: &Context<'_>, identity: &mut StackIdentity) -> Outcome {
    let (directory, workspace) = identity.root();
    let paths = Paths::new(ctx, directory)?;
    let file = RootsFile::find(&paths)?;
    let name = directory.file_name().unwrap_or_default().to_string_lossy();
    if let Some(stack) = file.stack(&paths.scope, &name, workspace)? {
        identity.set_name(stack);
    }
    Ok(())
}

impl RootsFile {
    /// Reads the nearest file, from the given directory up to the repository's top.
    pub(crate) fn find(paths: &Paths) -> Outcome<Self> {
        for base in paths.scope.ancestors() {
            let path = base.join(FILE_NAME);
            let name = paths.printable(&path);
            let text = read(&paths.repository.top, &paths.absolute(&path))
                .map_err(|error| Failure::new(format!("cannot read {name}: {error}")))?;
            if let Some(text) = text {
                return parse::parse(name, base, &text);
            }
        }
        Ok(Self::default())
    }

    /// Returns whether `path` or one of its parents is excluded.
    pub(crate) fn excludes(&self, path: &Path) -> bool {
        let is_named = |path| self.exclude.iter().any(|it| self.matches(it, path));
        path.ancestors().any(is_named)
    }

    /// Returns the namespaces of the entries that can match at or below `scope`.
    pub(crate) fn namespaces(&self, scope: &Path) -> BTreeSet<&str> {
        let entries = self.entries.iter().filter(|entry| {
            let start = self.base.join(&entry.path.start);
            start.starts_with(scope) || scope.starts_with(start)
        });
        entries.filter_map(|it| it.namespace.as_deref()).collect()
    }

    /// Returns the workspaces that the entries for `path` list, or `None` without such an entry.
    pub(crate) fn workspaces(&self, path: &Path) -> Option<BTreeSet<&str>> {
        let mut entries = self.entries_of(path).peekable();
        entries.peek()?;
        let workspaces = entries.flat_map(|entry| &entry.workspaces);
        Some(workspaces.map(String::as_str).collect())
    }

    /// Combines the entries for `path` and `workspace`. Fails if two of them disagree.
    pub(crate) fn settings(&self, path: &Path, workspace: &str) -> Outcome<Settings> {
        let mut settings = Settings::default();
        for entry in self.entries_in(path, workspace) {
            let origin = self.origin(entry.path.line);
            let expand = |file: &String| file.replace(WORKSPACE, workspace);
            let files = (entry.variable_files.as_ref()).map(|it| it.iter().map(expand).collect());
            let namespace = entry.namespace.clone();
            merge(&mut settings.variable_files, files, &origin, "var-files")?;
            merge(&mut settings.namespace, namespace, &origin, "namespace")?;
        }
        Ok(settings)
    }

    /// Returns the name for a new stack of the root in `path`, whose last part is `directory`.
    fn stack(&self, path: &Path, directory: &str, workspace: &str) -> Outcome<Option<String>> {
        let mut stack = None;
        for entry in self.entries_in(path, workspace) {
            let expand = |name: &String| {
                name.replace(WORKSPACE, workspace)
                    .replace(DIRECTORY, directory)
            };
            let name = entry.stack.as_ref().map(expand);
            merge(&mut stack, name, &self.origin(entry.path.line), "stack")?;
        }
        let Some(Setting { value, origin }) = stack else {
            return Ok(None);
        };
        anneal_request::check_name("stack name", &value).map_err(|error| {
            Failure::new(format!("{origin}: `stack` is not valid here: {error}"))
        })?;
        Ok(Some(value))
    }

    /// Returns a warning for each pattern within `scope` that matches nothing. An entry must match
    /// one of the `modules`, and an exclusion one of the `excluded` directories.
    pub(crate) fn unmatched(
        &self,
        scope: &Path,
        modules: &[PathBuf],
        excluded: &[PathBuf],
    ) -> Vec<String> {
        let exclusions = self.exclude.iter().map(|pattern| (pattern, excluded));
        let entries = self.entries.iter().map(|entry| (&entry.path, modules));
        let mut warnings = Vec::new();
        for (pattern, directories) in exclusions.chain(entries) {
            let start = self.base.join(&pattern.start);
            // The walk has not entered an excluded directory.
            let is_searched = start.starts_with(scope) && !self.excludes_parent(&start);
            if is_searched && !directories.iter().any(|it| self.matches(pattern, it)) {
                let origin = self.origin(pattern.line);
                let text = pattern.glob.as_str();
                let text = if text.is_empty() { "." } else { text };
                warnings.push(format!("{origin}: {text:?} matches no root"));
            }
        }
        warnings
    }

    fn excludes_parent(&self, path: &Path) -> bool {
        path.parent().is_some_and(|parent| self.excludes(parent))
    }

    fn entries_of(&self, path: &Path) -> impl Iterator<Item = &Entry> {
        (self.entries.iter()).filter(move |entry| self.matches(&entry.path, path))
    }

    fn entries_in(&self, path: &Path, workspace: &str) -> impl Iterator<Item = &Entry> {
        self.entries_of(path).filter(move |entry| {
            entry.workspaces.is_empty() || entry.workspaces.iter().any(|it| it == workspace)
        })
    }

    fn matches(&self, pattern: &Pattern, path: &Path) -> bool {
        let options = MatchOptions {
            require_literal_separator: true,
            ..MatchOptions::new()
        };
        path.strip_prefix(&self.base).is_ok_and(|path| {
            // `*` would match the empty path, which is the file's own directory.
            path.as_os_str().is_empty() == pattern.glob.as_str().is_empty()
                && pattern.glob.matches_path_with(path, options)
        })
    }

    fn origin(&self, line: usize) -> String {
        format!("{}:{line}", self.name)
    }
}

fn merge<T: PartialEq>(
    setting: &mut Option<Setting<T>>,
    value: Option<T>,
    origin: &str,
    key: &str,
) -> Outcome {
    match (setting.as_ref(), value) {
        (Some(earlier), Some(value)) if earlier.value != value => Err(Failure::with_hint(
            format!(
                "{origin}: `{key}` contradicts the entry at {}, which matches the same root",
                earlier.origin
            ),
            "narrow the `path` or the `workspaces` of one entry",
        )),
        (None, Some(value)) => {
            let origin = origin.to_owned();
            *setting = Some(Setting { value, origin });
            Ok(())
        }
        _ => Ok(()),
    }
}

/// Returns `None` only if nothing has the name `path`.
fn read(top: &Path, path: &Path) -> io::Result<Option<String>> {
    match fs::symlink_metadata(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        result => result?,
    };
    // Errors quote the file, and may become a public comment.
    if !path.canonicalize()?.starts_with(top) || !path.is_file() {
        return Err(io::Error::other("it is not a file in the repository"));
    }
    let mut bytes = Vec::new();
    let file = File::open(path)?;
    file.take(MAX_BYTES + 1).read_to_end(&mut bytes)?;
    if bytes.len() as u64 > MAX_BYTES {
        return Err(io::Error::other(format!(
            "it is larger than {} KiB; cover several roots with one `path`, such as \"envs/*\"",
            MAX_BYTES >> 10
        )));
    }
    let text = String::from_utf8(bytes);
    let text = text.map_err(|_| io::Error::other("it is not UTF-8 text; save it as UTF-8"))?;
    Ok(Some(text))
}
