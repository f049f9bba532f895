//! Operations on directory trees. Symbolic links are copied or replaced, and never followed.

use std::collections::BTreeMap;
use std::fs::{self, DirEntry, File, Metadata, Permissions};
use std::io::{self, ErrorKind, Write as _};
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _, symlink};
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use anneal_provider_core::Sandbox;

use super::reads;

/// Name under which a file is written before being renamed into place. The temporary file is
/// created inside the tree, at the top level. A namespace's Unix user cannot write anywhere outside
/// the tree.
const TEMPORARY: &str = ".anneal-partial";

/// A directory, symbolic link or file, with the metadata that is compared to detect a change.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Entry {
    Directory,
    Link(PathBuf),
    File {
        bytes: u64,
        modified: SystemTime,
        mode: u32,
    },
}

/// The entries of a tree, by their paths from the top. Parents sort before their children.
pub(super) type Tree = BTreeMap<PathBuf, Entry>;

/// Identifies one version of a file on this host. An [`Entry`] cannot, because a build may give two
/// versions the same size and modification time. No program can preserve a stamp.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct Stamp {
    /// The time of the last status change, in seconds and nanoseconds.
    pub(super) changed: (i64, i64),
    inode: u64,
}

/// The stamps of a tree's files.
pub(super) type Stamps = BTreeMap<PathBuf, Stamp>;

impl Stamp {
    pub(super) fn hash(self, hasher: &mut blake3::Hasher) {
        let (seconds, nanoseconds) = self.changed;
        (hasher.update(&seconds.to_le_bytes()))
            .update(&nanoseconds.to_le_bytes())
            .update(&self.inode.to_le_bytes());
    }
}

/// Lists a directory recursively, except sockets, pipes and devices. Skips entries that disappear
/// during the scan, because running actions may delete files.
pub(super) fn scan(top: &Path) -> io::Result<Tree> {
    scan_with(top, |_, _| ())
}

/// Like [`scan`], and also returns the stamps of the files.
pub(super) fn scan_stamped(top: &Path) -> io::Result<(Tree, Stamps)> {
    let mut stamps = Vec::new();
    let tree = scan_with(top, |path, stamp| stamps.push((path.to_owned(), stamp)))?;
    Ok((tree, Stamps::from_iter(stamps)))
}

fn scan_with(top: &Path, mut visit_file: impl FnMut(&Path, Stamp)) -> io::Result<Tree> {
    // Entries are visited in the order of their paths, from which a map is built fastest.
    let (mut tree, mut pending) = (Vec::new(), children(top, Path::new(""))?);
    pending.retain(|(path, ..)| path != Path::new(TEMPORARY));
    while let Some((path, entry, stamp)) = pending.pop() {
        match entry {
            Entry::Directory => pending.extend(children(top, &path)?),
            Entry::File { .. } => visit_file(&path, stamp),
            Entry::Link(_) => {}
        }
        tree.push((path, entry));
    }
    Ok(Tree::from_iter(tree))
}

/// Returns the entries of `directory`, in descending order.
fn children(top: &Path, directory: &Path) -> io::Result<Vec<(PathBuf, Entry, Stamp)>> {
    let (listed, mut found) = (if_exists(fs::read_dir(top.join(directory)))?, Vec::new());
    for child in listed.into_iter().flatten() {
        let child = child?;
        if let Some((entry, stamp)) = if_exists(describe(&child))?.flatten() {
            found.push((directory.join(child.file_name()), entry, stamp));
        }
    }
    found.sort_unstable_by(|a, b| b.0.as_os_str().cmp(a.0.as_os_str()));
    Ok(found)
}

fn describe(child: &DirEntry) -> io::Result<Option<(Entry, Stamp)>> {
    let metadata = child.metadata()?;
    let entry = if metadata.is_dir() {
        Entry::Directory
    } else if metadata.is_symlink() {
        Entry::Link(fs::read_link(child.path())?)
    } else if metadata.is_file() {
        Entry::File {
            bytes: metadata.len(),
            modified: metadata.modified()?,
            mode: metadata.permissions().mode(),
        }
    } else {
        return Ok(None);
    };
    let stamp = Stamp {
        changed: (metadata.ctime(), metadata.ctime_nsec()),
        inode: metadata.ino(),
    };
    Ok(Some((entry, stamp)))
}

pub(super) fn if_exists<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) => {
            Ok(None)
        }
        other => other.map(Some),
    }
}

pub(super) fn remove(path: &Path) -> io::Result<()> {
    match if_exists(fs::symlink_metadata(path))? {
        None => Ok(()),
        Some(metadata) if metadata.is_dir() => match fs::remove_dir_all(path) {
            // Some builds, such as Go's, make their directories read-only.
            Err(error) if error.kind() == ErrorKind::PermissionDenied => {
                make_writable(path).and_then(|()| fs::remove_dir_all(path))
            }
            removed => removed,
        },
        Some(_) => fs::remove_file(path),
    }
}

fn make_writable(top: &Path) -> io::Result<()> {
    let mut pending = vec![top.to_owned()];
    while let Some(directory) = pending.pop() {
        fs::set_permissions(&directory, Permissions::from_mode(0o700))?;
        for entry in fs::read_dir(directory)? {
            let entry = entry?;
            if entry.file_type()?.is_dir() {
                pending.push(entry.path());
            }
        }
    }
    Ok(())
}

/// Removes an entry, unless it is a directory that still has entries.
pub(super) fn remove_unless_filled(path: &Path) -> io::Result<()> {
    if path.is_dir() && !path.is_symlink() {
        let _ = fs::remove_dir(path);
        Ok(())
    } else {
        remove(path)
    }
}

/// Creates a directory and its parents below `top`, replacing any file or link in their place.
pub(super) fn create_directory(top: &Path, path: &Path) -> io::Result<()> {
    let mut current = top.to_owned();
    for name in path {
        current.push(name);
        let metadata = if_exists(fs::symlink_metadata(&current))?;
        if !metadata.as_ref().is_some_and(Metadata::is_dir) {
            remove(&current)?;
            fs::create_dir(&current)?;
        }
    }
    Ok(())
}

/// Takes the permissions that `limit` lacks from the group and others of a directory.
pub(super) fn narrow_directory(path: &Path, limit: u32) -> io::Result<()> {
    let mode = fs::symlink_metadata(path)?.mode();
    let narrowed = mode & (limit | !0o077);
    if narrowed == mode {
        return Ok(());
    }
    fs::set_permissions(path, Permissions::from_mode(narrowed))
}

/// Replaces an entry with the file that `create` writes. The replacement is atomic, because the old
/// file may be a running script.
fn replace(
    top: &Path,
    path: &Path,
    create: impl FnOnce(&Path) -> io::Result<()>,
) -> io::Result<()> {
    let temporary = top.join(TEMPORARY);
    remove(&temporary)?;
    create(&temporary)?;
    finish(top, path)
}

/// Creates a temporary file in `top`, which [`finish`] moves into place.
pub(super) fn begin_file(top: &Path) -> io::Result<File> {
    let temporary = top.join(TEMPORARY);
    remove(&temporary)?;
    File::create_new(temporary)
}

/// Renames the temporary entry of `top` to `path`.
pub(super) fn finish(top: &Path, path: &Path) -> io::Result<()> {
    create_directory(top, path.parent().unwrap_or(Path::new("")))?;
    let target = top.join(path);
    if fs::symlink_metadata(&target).is_ok_and(|it| it.is_dir()) {
        remove(&target)?;
    }
    fs::rename(top.join(TEMPORARY), target)
}

pub(super) fn write(
    top: &Path,
    path: &Path,
    content: &[u8],
    mode: u32,
    modified: SystemTime,
) -> io::Result<()> {
    replace(top, path, |file| {
        let mut file = File::create_new(file)?;
        file.write_all(content)?;
        if reads::is_new_or_unread(&top.join(path)) {
            reads::mark_unread(&file)?;
        }
        file.set_modified(modified)?;
        file.set_permissions(Permissions::from_mode(mode))
    })
}

/// Gives the file at `path` a new mode and modification time, if its content has the digest
/// `expected`. Returns whether it has.
pub(super) fn retouch(
    path: &Path,
    expected: blake3::Hash,
    (mode, modified): (Option<u32>, Option<SystemTime>),
    sandbox: &Sandbox,
) -> io::Result<bool> {
    let file = open(path, sandbox)?;
    // Another name of the file must keep its own mode and time.
    let is_shared = file.metadata()?.nlink() > 1;
    if is_shared || blake3::Hasher::new().update_reader(&file)?.finalize() != expected {
        return Ok(false);
    }
    modified.map_or(Ok(()), |time| file.set_modified(time))?;
    mode.map_or(Ok(()), |mode| {
        file.set_permissions(Permissions::from_mode(mode))
    })?;
    Ok(true)
}

/// Opens a file found by a scan, and checks that it is still a regular file. The sandbox's user may
/// have replaced the file since the scan.
pub(super) fn open(path: &Path, sandbox: &Sandbox) -> io::Result<File> {
    let file = if sandbox.has_user() {
        sandbox.open_file(path)?
    } else {
        File::open(path)?
    };
    if file.metadata()?.is_file() {
        reads::hide(&file);
        Ok(file)
    } else {
        Err(ErrorKind::NotFound.into())
    }
}

pub(super) fn digest(path: &Path, sandbox: &Sandbox) -> io::Result<blake3::Hash> {
    let file = open(path, sandbox)?;
    Ok(blake3::Hasher::new().update_reader(file)?.finalize())
}

/// Copies an entry with its permissions and its modification time. `io::copy` lets the kernel clone
/// a file, so the copy takes no space on a file system such as XFS or Btrfs.
pub(super) fn copy(
    from: &Path,
    to: &Path,
    path: &Path,
    entry: &Entry,
    sandbox: &Sandbox,
) -> io::Result<()> {
    match entry {
        Entry::Directory => {
            let is_new = !fs::symlink_metadata(to.join(path)).is_ok_and(|it| it.is_dir());
            create_directory(to, path)?;
            // The plan user cannot look into `apply/`, and its own copy is private as a whole.
            match fs::symlink_metadata(from) {
                Ok(original) if is_new => narrow_directory(&to.join(path), original.mode()),
                _ => Ok(()),
            }
        }
        Entry::Link(target) => replace(to, path, |link| symlink(target, link)),
        Entry::File { modified, .. } => replace(to, path, |file| {
            let is_unread = reads::is_unread(from) && reads::is_new_or_unread(&to.join(path));
            let (mut from, mut file) = (open(from, sandbox)?, File::create_new(file)?);
            io::copy(&mut from, &mut file)?;
            if is_unread {
                reads::mark_unread(&file)?;
            }
            file.set_permissions(from.metadata()?.permissions())?;
            file.set_modified(*modified)
        }),
    }
}

/// Removes the file at `path` below `top` if it has the digest `expected`, and is behind no link.
pub(super) fn remove_if_unchanged(
    top: &Path,
    path: &Path,
    expected: [u8; 32],
    sandbox: &Sandbox,
) -> io::Result<()> {
    super::owner::run_as(sandbox, || {
        let file = top.join(path);
        let mut inner = file.ancestors().take_while(|ancestor| *ancestor != top);
        if inner.any(Path::is_symlink) || !file.is_file() || digest(&file, sandbox)? != expected {
            return Ok(());
        }
        fs::remove_file(file)
    })
}
