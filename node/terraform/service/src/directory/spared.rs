//! Decides which uploaded files stay in a trimmed `apply/`, because something outside Anneal may
//! open them at any time. Examples are a container's mount, and a link that a provisioner has made.
//!
//! Paths are found in text, so some may not be paths at all. Such a mistake only keeps more files.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use anneal_planner::StoredStack;
use serde_json::Value as Json;

use super::outputs::resolve;
use super::tree::{Entry, Tree};

/// How many bytes may stay because of relative paths. Most such paths are only used while a command
/// runs, and every stack of a repository may name the same large directory.
const MAX_RELATIVE_BYTES: u64 = 1 << 20;
/// How many of a definition's paths are tried as its `working_dir`, each with all of its words.
const MAX_DIRECTORIES: usize = 16;

/// The paths that a stack names, from the top of its working directory.
#[derive(Debug, Default)]
pub(super) struct NamedPaths {
    /// The root module's directory, which a command can hand out as `$PWD`, and the beginnings of
    /// the paths that are named absolutely.
    pub(super) absolute: BTreeSet<String>,
    /// The relative paths in definitions, and their directories. A command can make such a path
    /// absolute, and a script can find the files beside it.
    relative: BTreeSet<PathBuf>,
}

/// The beginnings of the paths that stay.
pub(super) struct Spared(BTreeSet<String>);

impl NamedPaths {
    /// Searches the objects and definitions of `stack`, whose root module is `root` in `apply`.
    pub(super) fn of(stack: &StoredStack, apply: &Path, root: &Path) -> Self {
        let top = apply.to_string_lossy();
        let mut named = Self::default();
        named.absolute.insert(root.join("").display().to_string());
        let mut pending = Vec::new();
        for instance in &stack.instances {
            let body = String::from_utf8_lossy(&instance.body);
            named.add_absolute(&body, &top);
            named.add_relative(&body, root);
            pending.extend(instance.attributes.values());
        }
        while let Some(value) = pending.pop() {
            match value {
                Json::Array(items) => pending.extend(items),
                Json::Object(fields) => pending.extend(fields.values()),
                Json::String(text) => named.add_absolute(text, &top),
                _ => {}
            }
        }
        named
    }

    fn add_absolute(&mut self, text: &str, top: &str) {
        for rest in text.split(top).skip(1) {
            // Ending the path too early only spares more.
            let path = words(rest).next().unwrap_or_default();
            let path = resolve(Path::new(""), path.trim_start_matches('/'));
            self.absolute
                .extend(path.map(|path| path.display().to_string()));
        }
    }

    fn add_relative(&mut self, text: &str, root: &Path) {
        // A quoted path may contain spaces.
        let names = || words(text).chain(text.split(['"', '\'', '\\']));
        // What precedes the dots usually stands for the root module, like `$PWD/`.
        let outside = names().filter_map(|name| resolve(root, &name[name.find("..")?..]));
        let mut paths = BTreeSet::from_iter(outside);
        if text.contains("working_dir") {
            // A command runs in one of these directories, where its paths need no dots.
            for directory in Vec::from_iter(paths.iter().take(MAX_DIRECTORIES).cloned()) {
                for name in names() {
                    let name = name.rsplit_once("PWD/").map_or(name, |(_, rest)| rest);
                    paths.extend(resolve(&directory, name));
                }
            }
        }
        for path in paths {
            self.relative.extend(path.parent().map(Path::to_owned));
            self.relative.insert(path);
        }
    }

    /// Decides what stays of `entries`, which is everything in `apply`.
    pub(super) fn spare(mut self, entries: &Tree, apply: &Path) -> Spared {
        let mut sized = Vec::new();
        for path in &self.relative {
            sized.extend(small_size(entries, path).map(|bytes| (bytes, path)));
        }
        sized.sort_unstable();
        let mut total = 0;
        for (bytes, path) in sized {
            total += bytes;
            if total > MAX_RELATIVE_BYTES {
                break;
            }
            let is_directory = entries.get(path) == Some(&Entry::Directory);
            let path = if is_directory { &path.join("") } else { path };
            self.absolute.insert(path.display().to_string());
        }
        let mut spared = Spared(self.absolute);
        spared.follow_links(entries, apply);
        spared
    }
}

impl Spared {
    pub(super) fn contains(&self, path: &Path) -> bool {
        let name = path.to_string_lossy();
        self.0.iter().any(|start| name.starts_with(start))
    }

    /// Adds the targets of the links that lie in or lead to a spared path.
    fn follow_links(&mut self, entries: &Tree, apply: &Path) {
        loop {
            let count = self.0.len();
            for (path, entry) in entries {
                if let Entry::Link(target) = entry
                    && (self.contains(path)
                        || self.0.iter().any(|it| Path::new(it).starts_with(path)))
                    && let Some(target) = link_target(path, target, apply)
                {
                    self.0.insert(target.display().to_string());
                }
            }
            if self.0.len() == count {
                return;
            }
        }
    }
}

fn words(text: &str) -> impl Iterator<Item = &str> {
    text.split(|it: char| !(it.is_alphanumeric() || "/._-".contains(it)))
}

/// Returns the bytes that `path` occupies, unless it is missing or exceeds [`MAX_RELATIVE_BYTES`].
fn small_size(entries: &Tree, path: &Path) -> Option<u64> {
    let mut bytes = 0;
    for (child, entry) in entries.range(path.to_owned()..) {
        if !child.starts_with(path) || bytes > MAX_RELATIVE_BYTES {
            break;
        }
        bytes += entry.occupied_bytes();
    }
    (1..=MAX_RELATIVE_BYTES).contains(&bytes).then_some(bytes)
}

/// Returns the path from the top of `apply` to which `link` points, unless it lies outside.
fn link_target(link: &Path, target: &Path, apply: &Path) -> Option<PathBuf> {
    if target.is_absolute() {
        return resolve(Path::new(""), target.strip_prefix(apply).ok()?.to_str()?);
    }
    resolve(link.parent()?, target.to_str()?)
}

#[cfg(test)]
mod tests {
    use std::time::SystemTime;

    use anneal_planner::StoredInstance;
    use serde_json::json;

    use super::*;

    fn file(kib: u64) -> Entry {
        Entry::File {
            bytes: kib << 10,
            modified: SystemTime::UNIX_EPOCH,
            mode: 0o644,
        }
    }

    fn named(body: &'static str, attributes: Json) -> NamedPaths {
        let stack = StoredStack {
            instances: vec![StoredInstance {
                attributes: serde_json::from_value(attributes).unwrap(),
                body: body.into(),
                ..StoredInstance::default()
            }],
            ..StoredStack::default()
        };
        NamedPaths::of(&stack, Path::new("/s/apply"), Path::new("app"))
    }

    /// Returns the files that stay of `entries` if the stack has a definition with `body`.
    fn spared(body: &'static str, entries: &[(&str, Entry)]) -> Vec<String> {
        let entries = entries.iter().cloned();
        let mut tree = Tree::from_iter(entries.map(|(path, entry)| (path.into(), entry)));
        let spared = named(body, json!({})).spare(&tree, Path::new("/s/apply"));
        tree.retain(|path, entry| matches!(entry, Entry::File { .. }) && spared.contains(path));
        Vec::from_iter(tree.keys().map(|path| path.display().to_string()))
    }

    #[test]
    fn absolute_paths_are_found_inside_attributes_and_commands() {
        let attributes = json!({
            "volumes": [{"host_path": "/s/apply/app/../conf"}],
            "command": "run -v /s/apply/app/data:/data -f '/s/apply/my file' /s/other",
            "relative": "app/script",
        });
        let named = named(r#"{"command":"ln -s /s/apply/site.conf /etc"}"#, attributes);
        let expected = ["app/", "app/data", "conf", "my", "site.conf"];
        assert_eq!(Vec::from_iter(named.absolute), expected);
    }

    #[test]
    fn relative_paths_stay_with_their_directories_while_they_are_small() {
        let entries = [
            ("code/large", file(2000)),
            ("code/unit.conf", file(1)),
            ("other/note", file(1)),
            ("scripts/data", file(1)),
            ("scripts/install.sh", file(1)),
        ];
        let body = "ln -s $PWD/../code/unit.conf /etc; ../scripts/install.sh; make -C ../code";
        let expected = ["code/unit.conf", "scripts/data", "scripts/install.sh"];
        assert_eq!(spared(body, &entries), expected);
    }

    #[test]
    fn relative_paths_may_be_quoted_or_start_in_a_working_directory() {
        let entries = [
            ("conf/site", file(1)),
            ("large", file(2000)),
            ("my conf/site", file(1)),
        ];
        let quoted = r#"{"command":"ln -s \"$PWD/../my conf/site\" /etc"}"#;
        assert_eq!(spared(quoted, &entries), ["my conf/site"]);
        let elsewhere = r#"{"command":"ln -s $PWD/conf/site /etc","working_dir":".."}"#;
        assert_eq!(spared(elsewhere, &entries), ["conf/site"]);
    }

    #[test]
    fn relative_paths_share_one_limit() {
        let entries = [("a", file(700)), ("b", file(600))];
        assert_eq!(spared("cat ../a ../b", &entries), ["b"]);
    }

    #[test]
    fn targets_of_spared_links_stay_whatever_their_size() {
        let link = |target: &str| Entry::Link(target.into());
        let entries = [
            ("app/first", link("../links/second")),
            ("links/second", link("/s/apply/chained")),
            ("links/unused", link("../other")),
            ("current", link("releases/1")),
            ("chained", file(2000)),
            ("other", file(2000)),
            ("releases/1/site", file(2000)),
        ];
        let expected = ["chained", "releases/1/site"];
        assert_eq!(spared("serve /s/apply/current/site", &entries), expected);
    }
}
