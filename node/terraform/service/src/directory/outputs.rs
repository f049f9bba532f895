//! The *outputs* of a working directory: the files that `local_file`, `local_sensitive_file` and
//! `archive_file` write there. They belong to the state, and clients get copies.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, Read as _};
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Component, Path, PathBuf};

use anneal_planner::{DirectoryStore, StoredStack};
use anneal_proto::v1::{GeneratedFile, GeneratedFilesReply};
use anneal_terraform::{CONFIGURATIONS_DIR, FileAccess};
use anneal_tf_plan::PlannedChanges;
use bytes::Bytes;

use super::listing::{Listing, Stored};
use super::storage::APPLY;
use super::{cache, tree};

/// Maximum size of the files in one reply, in bytes. The member holds a reply in memory.
const MAX_REPLY_BYTES: u64 = 256 << 20;
/// The position of `apply` in `configurations/CLUSTER/NAMESPACE/STACK/apply`.
const APPLY_LEVEL: usize = 4;

/// Returns the outputs of the stack's objects, as paths from the top of the working directory.
/// `root` is the path of the root module.
pub(super) fn of_stack(stack: &StoredStack, root: &Path) -> BTreeSet<PathBuf> {
    (arguments(stack).filter_map(|(argument, _)| resolve(root, argument))).collect()
}

/// Like [`of_stack`], for the outputs whose paths a plan knows.
pub(super) fn of_plan(plan: &PlannedChanges, root: &Path) -> BTreeSet<PathBuf> {
    let arguments = plan.configs.iter().filter_map(|(address, config)| {
        config
            .get(path_attribute(&address.resource.type_name)?)?
            .as_str()
    });
    arguments.filter_map(|it| resolve(root, it)).collect()
}

fn path_attribute(type_name: &str) -> Option<&'static str> {
    match type_name {
        "archive_file" | "data.archive_file" => Some("output_path"),
        "local_file" | "local_sensitive_file" => Some("filename"),
        _ => None,
    }
}

/// Returns each argument that names an output, with the resource whose deletion removes the file.
/// That name is empty for an archive.
fn arguments(stack: &StoredStack) -> impl Iterator<Item = (&str, &str)> {
    stack.instances.iter().filter_map(|instance| {
        let attribute = path_attribute(&instance.type_name)?;
        let resource: &str = if attribute == "filename" {
            &instance.name
        } else {
            ""
        };
        Some((instance.attributes.get(attribute)?.as_str()?, resource))
    })
}

/// Returns the permission bits that all directories above `path` have. `mode` looks one of them up.
fn directory_mode(path: &Path, mode: impl Fn(&Path) -> Option<u32>) -> u32 {
    // The top is private in every working directory.
    let parents = path.ancestors().skip(1);
    let parents = parents.filter(|parent| !parent.as_os_str().is_empty());
    parents.filter_map(mode).fold(0o777, |all, mode| all & mode) | 0o700
}

/// Returns the path of `argument` from the top of the working directory, unless it lies outside.
pub(super) fn resolve(root: &Path, argument: &str) -> Option<PathBuf> {
    let (mut path, mut parts) = (root.to_owned(), Path::new(argument).components());
    if Path::new(argument).is_absolute() {
        parts.find(|part| part.as_os_str() == CONFIGURATIONS_DIR)?;
        parts
            .nth(APPLY_LEVEL - 1)
            .filter(|part| part.as_os_str() == APPLY)?;
        path.clear();
    }
    for part in parts {
        match part {
            Component::Normal(name) => path.push(name),
            Component::ParentDir if !path.pop() => return None,
            _ => {}
        }
    }
    Some(path)
}

/// Collects files up to the size limit.
struct Reply<'a> {
    root: &'a Path,
    reply: GeneratedFilesReply,
    room: u64,
}

impl<'a> Reply<'a> {
    fn new(root: &'a Path) -> Self {
        Self {
            root,
            reply: GeneratedFilesReply::default(),
            room: MAX_REPLY_BYTES,
        }
    }

    fn name(&self, path: &Path) -> String {
        let shared = self
            .root
            .iter()
            .zip(path)
            .take_while(|(a, b)| a == b)
            .count();
        let mut name = PathBuf::from_iter(self.root.iter().skip(shared).map(|_| ".."));
        name.extend(path.iter().skip(shared));
        name.display().to_string()
    }

    /// Adds a file of this size, whose digest and content `read` returns. `described` has the modes
    /// and the resource.
    fn add(
        &mut self,
        path: &Path,
        bytes: u64,
        described: GeneratedFile,
        read: impl FnOnce() -> io::Result<([u8; 32], Vec<u8>)>,
    ) -> io::Result<()> {
        let Some(room) = self.room.checked_sub(bytes) else {
            self.reply.unavailable.push(self.name(path));
            return Ok(());
        };
        let (digest, data) = read()?;
        self.room = room;
        self.reply.files.push(GeneratedFile {
            path: self.name(path),
            mode: described.mode & 0o777,
            digest: Bytes::copy_from_slice(&digest),
            data: data.into(),
            ..described
        });
        Ok(())
    }
}

/// Reads the stack's outputs from the file store. Omits the content of `known` digests.
pub(crate) fn stored_outputs(
    store: &DirectoryStore,
    stack: &StoredStack,
    known: &[Bytes],
) -> io::Result<GeneratedFilesReply> {
    let Some(home) = &store.home else {
        return Ok(GeneratedFilesReply::default());
    };
    let upload = home.upload.map(|id| Listing::load(&*store.files, id));
    let listing = cache::combine(store, home, upload.transpose()?)?;
    let mut reply = Reply::new(&listing.manifest.root);
    for (argument, resource) in BTreeMap::from_iter(arguments(stack)) {
        let Some(path) = resolve(&listing.manifest.root, argument) else {
            reply.reply.outside.push(argument.to_owned());
            continue;
        };
        if let Some(&Stored::File {
            id, bytes, mode, ..
        }) = listing.entries.get(&path)
        {
            let described = GeneratedFile {
                mode,
                directory_mode: directory_mode(&path, |parent| {
                    match listing.entries.get(parent)? {
                        Stored::Directory { mode } => Some(*mode),
                        _ => None,
                    }
                }),
                resource: resource.to_owned(),
                ..GeneratedFile::default()
            };
            let is_known = known.iter().any(|digest| **digest == id.0);
            reply.add(&path, if is_known { 0 } else { bytes }, described, || {
                let mut data = Vec::new();
                if !is_known {
                    store.files.copy_to(id, &mut data)?;
                }
                Ok((id.0, data))
            })?;
        } else if listing.local_files.contains(&*path.to_string_lossy()) {
            reply.reply.unavailable.push(reply.name(&path));
        }
    }
    Ok(reply.reply)
}

/// Reads the files that a plan has written below `top`, to the paths in `arguments`.
pub(super) fn planned<'a>(
    (top, root): (&Path, &Path),
    arguments: impl Iterator<Item = &'a str>,
    files: &FileAccess,
) -> io::Result<GeneratedFilesReply> {
    let mut reply = Reply::new(root);
    for path in BTreeSet::from_iter(arguments.filter_map(|argument| resolve(root, argument))) {
        let found = tree::if_exists(files.metadata(&top.join(&path)))?;
        if let Some(file) = found.filter(std::fs::Metadata::is_file) {
            let described = GeneratedFile {
                mode: file.permissions().mode(),
                directory_mode: directory_mode(&path, |parent| {
                    Some(files.metadata(&top.join(parent)).ok()?.permissions().mode())
                }),
                ..GeneratedFile::default()
            };
            reply.add(&path, file.len(), described, || {
                let mut data = Vec::new();
                let opened = files.open(&top.join(&path))?;
                opened.take(file.len()).read_to_end(&mut data)?;
                Ok((blake3::hash(&data).into(), data))
            })?;
        }
    }
    Ok(reply.reply)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_paths_in_the_working_directory_are_outputs() {
        let root = Path::new("envs/app");
        for (argument, expected) in [
            ("./out/a", Some("out/a")),
            ("../../a", Some("../../a")),
            ("/any/configurations/c/team/app/apply/envs/a", Some("../a")),
            ("../../../a", None),
            ("/any/configurations/c/team/app/apply/../lock", None),
            ("/tmp/a", None),
        ] {
            let name = resolve(root, argument).map(|path| Reply::new(root).name(&path));
            assert_eq!(name.as_deref(), expected, "{argument}");
        }
    }
}
