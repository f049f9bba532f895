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

/// The mode with which `archive_file` creates its file, before the umask.
const ARCHIVE_MODE: u32 = 0o666;

/// A file that an object has written.
struct Output<'a> {
    /// The resource whose deletion removes the file, or an empty string.
    resource: &'a str,
    /// The mode that the provider has asked for.
    mode: Option<u32>,
}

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

/// Returns each argument that names an output.
fn arguments(stack: &StoredStack) -> impl Iterator<Item = (&str, Output<'_>)> {
    stack.instances.iter().filter_map(|instance| {
        let text = |name: &str| instance.attributes.get(name)?.as_str();
        let attribute = path_attribute(&instance.type_name)?;
        let output = if attribute == "filename" {
            Output {
                resource: &instance.name,
                mode: text("file_permission").and_then(|it| u32::from_str_radix(it, 8).ok()),
            }
        } else {
            Output {
                resource: "",
                mode: Some(ARCHIVE_MODE),
            }
        };
        Some((text(attribute)?, output))
    })
}

/// Returns the mode that a file would have with the usual umask 022, given the `actual` mode that
/// it has with the umask 077. A mode that this umask does not explain was set later, and stays.
fn without_private_umask(actual: u32, requested: u32) -> u32 {
    if actual & 0o777 == requested & 0o700 {
        requested & 0o755
    } else {
        actual
    }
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

    /// Adds a file of this size, mode and resource, whose digest and content `read` returns.
    fn add(
        &mut self,
        path: &Path,
        (bytes, mode, resource): (u64, u32, &str),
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
            mode: mode & 0o777,
            digest: Bytes::copy_from_slice(&digest),
            data: data.into(),
            resource: resource.to_owned(),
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
    for (argument, output) in BTreeMap::from_iter(arguments(stack)) {
        let Some(path) = resolve(&listing.manifest.root, argument) else {
            reply.reply.outside.push(argument.to_owned());
            continue;
        };
        if let Some(&Stored::File {
            id, bytes, mode, ..
        }) = listing.entries.get(&path)
        {
            let mode = match output.mode {
                Some(requested) if listing.manifest.has_private_umask => {
                    without_private_umask(mode, requested)
                }
                _ => mode,
            };
            let is_known = known.iter().any(|digest| **digest == id.0);
            reply.add(
                &path,
                (if is_known { 0 } else { bytes }, mode, output.resource),
                || {
                    let mut data = Vec::new();
                    if !is_known {
                        store.files.copy_to(id, &mut data)?;
                    }
                    Ok((id.0, data))
                },
            )?;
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
            let mut mode = file.permissions().mode();
            if files.sandbox().has_user() {
                mode = without_private_umask(mode, ARCHIVE_MODE);
            }
            reply.add(&path, (file.len(), mode, ""), || {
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
    fn private_umask_is_undone_but_a_later_chmod_is_not() {
        for (actual, requested, returned) in [
            (0o600, 0o644, 0o644),
            (0o700, 0o777, 0o755),
            (0o600, 0o600, 0o600),
            (0o600, 0o777, 0o600),
            (0o640, 0o666, 0o640),
        ] {
            assert_eq!(without_private_umask(actual, requested), returned);
        }
    }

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
