//! Answers questions about paths from the copy of an upload, and from the client's inventory of the
//! paths around the uploaded files.
//!
//! A path is reported as absent only if the client saw that the path does not exist.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Component, Path, PathBuf};

use anneal_definition::Files;
use anneal_proto::v1::{self, inventory_entry::Kind};
use anneal_tf_functions::{FileError, FileKind, Host};
use serde::{Deserialize, Serialize};

/// The number of path components in `CLUSTER/NAMESPACE/STACK/apply`.
const STORAGE_LEVELS: usize = 4;

const NOT_UPLOADED: &str = "the path was not uploaded to the cluster, because it is outside the Git \
    repository, or because Git ignores it; keep the file in the repository, and if Git ignores the \
    file, add the rule `!PATH` to .terraformignore";
const EXCLUDED: &str = "the path is excluded from the upload to the cluster, by .terraformignore or \
    as a state or plan file, a tool's data or a link that leaves the repository; remove the rule, \
    move the file, or narrow the pattern";
const VARIABLE_FILE: &str = "a variable file is uploaded to the cluster only if its path is known \
    before the plan; compute the path from variables, locals or the workspace, or also read the \
    file by such a path, as in `locals { upload = filemd5(\"prod.tfvars\") }`";
const NOT_ON_HOST: &str = "the path is outside the uploaded files, and does not exist on the \
    member's host; use a relative path to a file in the Git repository, or send the file \
    with --pass-file";
const COPY_MISSING: &str = "the stack's uploaded files are not on this member's host; run \
    `anneal apply` again";

/// An upload as expressions see it. **This format is persisted.**
#[derive(Clone, Debug, Deserialize, Serialize)]
pub(crate) struct UploadView {
    /// The absolute path at which expressions see the root module.
    apply_root: PathBuf,
    /// The path of the root module in the inventory.
    root: PathBuf,
    /// How many trailing components of `root` the copy has. See `directory::layout`.
    depth: usize,
    /// The number of each entry's [`Kind`].
    entries: BTreeMap<PathBuf, i32>,
}

/// The place to which a path leads.
enum Location {
    /// The path is absolute, and has nothing to do with working directories.
    Host,
    Upload {
        /// The path in the inventory.
        name: PathBuf,
        /// The path from the root module, or `None` if the path leads out of the copy.
        in_copy: Option<String>,
    },
}

enum Found {
    Kind(Option<FileKind>),
    /// A file that exists on the client, with the reason why the copy lacks the file.
    Withheld(&'static str),
    /// A regular file on the client, whose content the client expected nothing to read.
    VariableFile,
}

impl UploadView {
    /// `depth` is the number of directories from the top of the copy to `apply_root`.
    pub(crate) fn new(
        configuration: &v1::Configuration,
        files: &Files,
        apply_root: &str,
        depth: usize,
    ) -> Self {
        let mut root = PathBuf::new();
        let entries = if let Some(inventory) = &configuration.inventory {
            root.push(&inventory.parents);
            let entries = inventory.entries.iter();
            entries
                .map(|entry| (PathBuf::from(&entry.path), entry.kind))
                .collect()
        } else {
            // A client that sends no inventory uploads the whole directory of each module.
            let sources = files.keys().filter(|name| {
                let name = name.trim_end_matches(".json");
                name.ends_with(".tf") || name.ends_with(".tofu")
            });
            let modules = sources.filter_map(|name| Path::new(name).parent());
            modules
                .map(|directory| (directory.to_owned(), Kind::Directory.into()))
                .collect()
        };
        root.extend(
            Path::new(&configuration.root)
                .iter()
                .filter(|name| *name != "."),
        );
        Self {
            apply_root: apply_root.into(),
            root,
            depth,
            entries,
        }
    }

    /// Implements [`Host::read_file`]. In all methods, `disk` works in the copy's root module.
    pub(super) fn read_file(
        &self,
        disk: &dyn Host,
        path: &str,
    ) -> Result<Option<Vec<u8>>, FileError> {
        match self.find(disk, path)? {
            Found::Withheld(reason) => Err(unavailable(reason)),
            Found::VariableFile => Err(FileError::Withheld(VARIABLE_FILE.to_owned())),
            Found::Kind(None) => Ok(None),
            Found::Kind(Some(FileKind::Directory)) => {
                Err(FileError::Invalid("the path is a directory".into()))
            }
            Found::Kind(Some(_)) => match self.locate(path)? {
                Location::Host => disk.read_file(path),
                Location::Upload { in_copy, .. } => disk.read_file(&in_copy.unwrap_or_default()),
            },
        }
    }

    pub(super) fn file_kind(
        &self,
        disk: &dyn Host,
        path: &str,
    ) -> Result<Option<FileKind>, FileError> {
        match self.find(disk, path)? {
            Found::Withheld(reason) => Err(unavailable(reason)),
            Found::VariableFile => Ok(Some(FileKind::File)),
            Found::Kind(kind) => Ok(kind),
        }
    }

    pub(super) fn is_directory(&self, disk: &dyn Host, path: &str) -> Result<bool, FileError> {
        let found = self.find(disk, path)?;
        Ok(matches!(found, Found::Kind(Some(FileKind::Directory))))
    }

    pub(super) fn list_directory(
        &self,
        disk: &dyn Host,
        path: &str,
    ) -> Result<Vec<String>, FileError> {
        let Location::Upload { name, in_copy } = self.locate(path)? else {
            return disk.list_directory(path);
        };
        match self.nearest(&name) {
            (_, Kind::Directory | Kind::Absent) => {}
            (_, kind) => return Err(unavailable(reason(kind))),
        }
        let mut names = BTreeSet::new();
        if let Some(in_copy) = in_copy
            && disk.is_directory(&in_copy)?
        {
            names.extend(disk.list_directory(&in_copy)?);
        }
        let below = self.entries.range(name.clone()..);
        let below = below.take_while(|(entry, _)| entry.starts_with(&name));
        for (entry, kind) in below.filter(|(entry, _)| entry.parent() == Some(&name)) {
            let child = entry.file_name().unwrap_or_default().to_string_lossy();
            match Kind::try_from(*kind) {
                Ok(Kind::Absent) => {}
                Ok(Kind::ToolData) => drop(names.remove(&*child)),
                _ => drop(names.insert(child.into_owned())),
            }
        }
        Ok(names.into_iter().collect())
    }

    /// Returns the paths that the client has but did not upload, and whether each is a directory.
    pub(crate) fn withheld(&self) -> impl Iterator<Item = (&Path, bool)> {
        self.entries
            .iter()
            .filter_map(|(name, kind)| match Kind::try_from(*kind).ok()? {
                Kind::ExcludedFile | Kind::UnreadFile | Kind::VariableFile => {
                    Some((name.as_path(), false))
                }
                Kind::ExcludedDirectory | Kind::UnreadDirectory => Some((name.as_path(), true)),
                _ => None,
            })
    }

    /// Returns whether `name` is in a directory below the root module.
    pub(crate) fn is_nested(&self, name: &Path) -> bool {
        name.parent()
            .is_some_and(|parent| parent != self.root && parent.starts_with(&self.root))
    }

    /// Returns the name of `path` in the inventory, and its path from the copy's root module.
    pub(crate) fn names(&self, path: &str) -> Option<(PathBuf, String)> {
        match self.locate(path).ok()? {
            Location::Host => None,
            Location::Upload { name, in_copy } => Some((name, in_copy?)),
        }
    }

    /// Looks for `path` in the copy, which also holds generated files, and then in the inventory.
    fn find(&self, disk: &dyn Host, path: &str) -> Result<Found, FileError> {
        let Location::Upload { name, in_copy } = self.locate(path)? else {
            let kind = disk
                .file_kind(path)?
                .ok_or_else(|| unavailable(NOT_ON_HOST))?;
            return Ok(Found::Kind(Some(kind)));
        };
        if let Some(in_copy) = in_copy {
            match disk.file_kind(&in_copy)? {
                Some(kind) => return Ok(Found::Kind(Some(kind))),
                None if !disk.is_directory(".")? => return Err(unavailable(COPY_MISSING)),
                None => {}
            }
        }
        match self.nearest(&name) {
            (0, Kind::Directory | Kind::UnreadDirectory | Kind::ExcludedDirectory) => {
                Ok(Found::Kind(Some(FileKind::Directory)))
            }
            (0, kind @ (Kind::UnreadFile | Kind::ExcludedFile)) => {
                Ok(Found::Withheld(reason(kind)))
            }
            (0, Kind::VariableFile) => Ok(Found::VariableFile),
            (
                _,
                Kind::Directory
                | Kind::Absent
                | Kind::UnreadFile
                | Kind::ExcludedFile
                | Kind::VariableFile,
            ) => Ok(Found::Kind(None)),
            (_, kind) => Err(unavailable(reason(kind))),
        }
    }

    /// Returns the entry of `name` or of its closest ancestor, and the distance to that entry.
    fn nearest(&self, name: &Path) -> (usize, Kind) {
        let mut ancestors = name.ancestors().enumerate();
        let found =
            ancestors.find_map(|(distance, path)| Some((distance, *self.entries.get(path)?)));
        let (distance, kind) = found.unwrap_or_default();
        (distance, Kind::try_from(kind).unwrap_or_default())
    }

    fn locate(&self, path: &str) -> Result<Location, FileError> {
        let mut path = PathBuf::from(path);
        if path.is_absolute() {
            // `abspath` turns a path that leaves the copy into a path near the copy. What the
            // member keeps there is not what the configuration means.
            let storage = self.apply_root.ancestors().nth(self.depth + STORAGE_LEVELS);
            let is_near = storage.is_none_or(|top| path.starts_with(top) || top.starts_with(&path));
            if !is_near {
                return Ok(Location::Host);
            }
            path = relative(&self.apply_root, &path);
        }
        let mut name = self.root.clone();
        for component in path.components() {
            match component {
                Component::Normal(part) => name.push(part),
                Component::ParentDir if !name.pop() => return Err(unavailable(NOT_UPLOADED)),
                _ => {}
            }
        }
        let top = self.root.ancestors().nth(self.depth);
        let in_copy = name.starts_with(top.unwrap_or(Path::new("")));
        let in_copy = in_copy.then(|| relative(&self.root, &name).display().to_string());
        Ok(Location::Upload { name, in_copy })
    }
}

/// Returns the path that leads from the directory `from` to `to`.
fn relative(from: &Path, to: &Path) -> PathBuf {
    let shared = from.iter().zip(to).take_while(|(a, b)| a == b).count();
    let mut path = PathBuf::from(".");
    path.extend(from.iter().skip(shared).map(|_| ".."));
    path.extend(to.iter().skip(shared));
    path
}

fn reason(kind: Kind) -> &'static str {
    match kind {
        Kind::ExcludedFile | Kind::ExcludedDirectory | Kind::ToolData => EXCLUDED,
        _ => NOT_UPLOADED,
    }
}

fn unavailable(reason: &str) -> FileError {
    FileError::Unavailable(reason.to_owned())
}

#[cfg(test)]
mod tests {
    use std::fs;

    use anneal_tf_plan_io::files::{LocalHost, Phase};

    use super::*;

    const APPLY: &str = "/host/configurations/c/team/stack/apply";

    /// Returns the answers of a copy that holds `app/main.tf`, but not the parent `envs`.
    fn kind_of(
        inventory: Option<v1::Inventory>,
        path: &str,
    ) -> Result<Option<FileKind>, FileError> {
        let copy = tempfile::tempdir().unwrap();
        fs::create_dir(copy.path().join("app")).unwrap();
        fs::write(copy.path().join("app/main.tf"), "").unwrap();
        let configuration = v1::Configuration {
            root: "app".to_owned(),
            inventory,
            ..Default::default()
        };
        let files = Files::from([("app/main.tf".to_owned(), [].into())]);
        let view = UploadView::new(&configuration, &files, &format!("{APPLY}/app"), 1);
        view.file_kind(&LocalHost::new(copy.path().join("app"), Phase::Plan), path)
    }

    #[test]
    fn path_is_absent_only_if_the_client_saw_that() {
        let entries = [
            ("envs/app", Kind::Directory),
            ("envs/app/a.log", Kind::ExcludedFile),
            ("envs/app/build", Kind::ExcludedDirectory),
            ("envs/app/.git", Kind::ToolData),
            ("gone", Kind::Absent),
            ("teams", Kind::UnreadDirectory),
        ];
        let entry = |(path, kind): (&str, Kind)| v1::InventoryEntry {
            kind: kind.into(),
            path: path.to_owned(),
            mode: 0,
        };
        let inventory = v1::Inventory {
            parents: "envs".to_owned(),
            entries: entries.map(entry).into(),
            ..Default::default()
        };
        let kind = |path: &str| kind_of(Some(inventory.clone()), path);
        for path in [
            "main.tf",
            "../../envs/app/main.tf",
            &format!("{APPLY}/app/main.tf"),
        ] {
            assert_eq!(kind(path), Ok(Some(FileKind::File)), "{path}");
        }
        for path in [
            "b.log",
            "a/b",
            "../../gone/a",
            "/host/configurations/c/team/stack/gone",
        ] {
            assert_eq!(kind(path), Ok(None), "{path}");
        }
        for (path, reason) in [
            ("a.log", EXCLUDED),
            ("build/a", EXCLUDED),
            (".git/HEAD", EXCLUDED),
            ("../a", NOT_UPLOADED),
            ("../../teams/a", NOT_UPLOADED),
            ("../../../a", NOT_UPLOADED),
            ("/host", NOT_UPLOADED),
            ("/host/missing", NOT_ON_HOST),
        ] {
            assert_eq!(kind(path), Err(unavailable(reason)), "{path}");
        }
    }

    #[test]
    fn only_modules_are_known_without_an_inventory() {
        assert_eq!(kind_of(None, "a"), Ok(None));
        assert_eq!(kind_of(None, "../a"), Err(unavailable(NOT_UPLOADED)));
    }
}
