//! Writes the files that a cluster returns into the user's checkout.
//!
//! The paths come from the cluster, and so from the stack's last author. No path may reach outside
//! the repository, into Git's or Anneal's own data, or through a symbolic link.

mod history;

use std::collections::BTreeMap;
use std::ffi::{OsStr, OsString};
use std::fs::{File, Permissions};
use std::io::{self, Read as _, Write as _};
use std::os::fd::OwnedFd;
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use anneal_proto::v1::{GeneratedFile, GeneratedFilesReply};
use anneal_tf_syntax::printable;
use rustix::fs::{AtFlags, FileType, Mode, OFlags, mkdirat, openat, renameat, statat, unlinkat};
use rustix::io::Errno;

pub use self::history::{Ancestry, SharedCommits, ancestry, are_unrelated, shared_commits};
use crate::environment::Environment;
use crate::identity::repository_root;
use crate::path::normalized;

/// Returns the commit and the branch of the checkout that contains `path`. Each is empty if unknown.
pub fn head(environment: &Environment, path: &Path) -> (String, String) {
    let path = environment.path(path).canonicalize().unwrap_or_default();
    let repository = repository_root(&path).filter(|_| path.is_absolute());
    let head = repository.map(|repository| crate::upload::git::head(environment, repository));
    head.unwrap_or_default()
}

/// The directories that no returned file may enter. Some file systems ignore the case.
const PROTECTED_NAMES: [&str; 2] = [".anneal", ".git"];

/// The permission bits of a file's owner.
const OWNER: u32 = 0o700;

const OUTSIDE: &str = "it lies outside the repository";
const TOO_LARGE: &str = "it holds a token that the cluster has issued, or it is too large to return, \
    or for the namespace's max-storage; if the quota is the cause, raise it and apply again";

/// The directory from which a configuration was uploaded.
#[derive(Debug)]
pub struct Checkout {
    /// The canonical path of the root module.
    root: PathBuf,
    uploaded_at: SystemTime,
    /// The files that the cluster has returned so far, by their paths.
    returned: BTreeMap<String, GeneratedFile>,
}

enum Problem {
    /// The file stays on the cluster, for this reason.
    Skipped(&'static str),
    Failed(io::Error),
}

impl<E: Into<io::Error>> From<E> for Problem {
    fn from(error: E) -> Self {
        Self::Failed(error.into())
    }
}

impl Checkout {
    pub fn new(environment: &Environment, root: &Path, uploaded_at: SystemTime) -> Self {
        let root = environment.path(root);
        Self {
            root: root.canonicalize().unwrap_or(root),
            uploaded_at,
            returned: BTreeMap::new(),
        }
    }

    /// Returns the digests of the files whose content the cluster need not send again.
    pub fn known_digests(&self) -> impl Iterator<Item = &[u8]> {
        self.returned.values().map(|file| &*file.digest)
    }

    /// Writes the files of `reply`, and returns a warning for each file that stays on the cluster.
    /// `uploaded` returns the content of the uploaded file with a name, and `root` is the name of the
    /// root module in that upload.
    ///
    /// # Errors
    ///
    /// Returns a message if a file cannot be written.
    pub fn write<'a>(
        &mut self,
        reply: GeneratedFilesReply,
        root: &Path,
        uploaded: impl Fn(&Path) -> Option<&'a [u8]>,
    ) -> Result<Vec<String>, String> {
        let warning = |path: &str, reason: &str| {
            format!("{} stays on the cluster, because {reason}", printable(path))
        };
        let too_large = reply.unavailable.iter();
        let mut warnings = Vec::from_iter(too_large.map(|path| warning(path, TOO_LARGE)));
        warnings.extend(reply.outside.iter().map(|path| warning(path, OUTSIDE)));
        for mut file in reply.files {
            if let Some(known) = self.returned.values().find(|it| it.digest == file.digest) {
                file.data = known.data.clone();
            }
            match self.write_file(&file, uploaded(&normalized(&root.join(&file.path)))) {
                Ok(()) => drop(self.returned.insert(file.path.clone(), file)),
                Err(Problem::Skipped(reason)) => warnings.push(warning(&file.path, reason)),
                Err(Problem::Failed(error)) => {
                    return Err(format!("cannot write {}: {error}", printable(&file.path)));
                }
            }
        }
        Ok(warnings)
    }

    /// Removes the copy of a `file` whose resource was deleted, unless the copy has other content.
    ///
    /// # Errors
    ///
    /// Returns a message if the copy cannot be removed.
    pub fn remove(&self, file: &GeneratedFile) -> Result<(), String> {
        let remove = || {
            let (directory, name) = self.enter_parent(&file.path, None)?;
            if let Some(existing) = open_existing(&directory, &name)?
                && *blake3::Hasher::new()
                    .update_reader(existing)?
                    .finalize()
                    .as_bytes()
                    == *file.digest
            {
                unlinkat(&directory, &name, AtFlags::empty())?;
            }
            Ok(())
        };
        match remove() {
            Ok(()) | Err(Problem::Skipped(_)) => Ok(()),
            Err(Problem::Failed(error)) => {
                Err(format!("cannot remove {}: {error}", printable(&file.path)))
            }
        }
    }

    /// Opens the directory of the file at `path`, and also returns the file's name. Creates the
    /// missing directories if `new_mode` is given.
    fn enter_parent(
        &self,
        path: &str,
        new_mode: Option<u32>,
    ) -> Result<(OwnedFd, OsString), Problem> {
        let top = repository_root(&self.root).unwrap_or(&self.root);
        let path = normalized(&self.root.join(path));
        let inner = path.strip_prefix(top).ok();
        let (parents, name) = (inner.and_then(|inner| inner.parent().zip(inner.file_name())))
            .ok_or(Problem::Skipped(OUTSIDE))?;
        let is_protected = |part: &OsStr| {
            PROTECTED_NAMES
                .iter()
                .any(|it| part.eq_ignore_ascii_case(it))
        };
        if parents.iter().chain([name]).any(is_protected) {
            return Err(Problem::Skipped("it lies in .git or .anneal"));
        }
        let enter = |parent, name| enter(parent, name, new_mode);
        let directory = parents.iter().try_fold(File::open(top)?.into(), enter)?;
        Ok((directory, name.to_owned()))
    }

    fn write_file(&self, file: &GeneratedFile, uploaded: Option<&[u8]>) -> Result<(), Problem> {
        if *blake3::hash(&file.data).as_bytes() != *file.digest {
            return Err(io::Error::other("the content does not match its digest").into());
        }
        let directory_mode = match file.directory_mode {
            0 => 0o777,
            mode => (mode & 0o777) | OWNER,
        };
        let (directory, name) = self.enter_parent(&file.path, Some(directory_mode))?;
        let name = &*name;
        let mut mode = file.mode & 0o777;
        if let Some(mut existing) = open_existing(&directory, name)? {
            // The new content must not be more accessible than the user's copy.
            mode &= existing.metadata()?.mode() | OWNER;
            let mut content = Vec::new();
            existing.read_to_end(&mut content)?;
            if content == file.data {
                return Ok(existing.set_permissions(Permissions::from_mode(mode))?);
            }
            let is_returned = (self.returned.get(&file.path)).is_some_and(|it| it.data == content);
            let changed = Duration::new(
                existing.metadata()?.ctime().try_into().unwrap_or(0),
                existing.metadata()?.ctime_nsec().try_into().unwrap_or(0),
            );
            let is_edited =
                uploaded.map_or(UNIX_EPOCH + changed > self.uploaded_at, |it| it != content);
            if is_edited && !is_returned {
                return Err(Problem::Skipped(
                    "the local file was edited after the upload",
                ));
            }
        }
        Ok(replace(&directory, name, &file.data, mode)?)
    }
}

/// Opens the directory `name`. A missing directory is created if `new_mode` is given.
fn enter(parent: OwnedFd, name: &OsStr, new_mode: Option<u32>) -> Result<OwnedFd, Problem> {
    match kind(&parent, name)? {
        None => {
            let mode = new_mode.ok_or(Problem::Skipped("its directory is missing"))?;
            mkdirat(&parent, name, Mode::from_raw_mode(mode))?;
        }
        Some(FileType::Directory) => {}
        Some(_) => {
            return Err(Problem::Skipped(
                "its path leads through a symbolic link or a file",
            ));
        }
    }
    let flags = OFlags::RDONLY | OFlags::DIRECTORY | OFlags::NOFOLLOW | OFlags::CLOEXEC;
    Ok(openat(&parent, name, flags, Mode::empty())?)
}

fn open_existing(directory: &OwnedFd, name: &OsStr) -> Result<Option<File>, Problem> {
    let flags = OFlags::RDONLY | OFlags::NOFOLLOW | OFlags::NONBLOCK | OFlags::CLOEXEC;
    match kind(directory, name)? {
        None => Ok(None),
        Some(FileType::RegularFile) => {
            Ok(Some(openat(directory, name, flags, Mode::empty())?.into()))
        }
        Some(_) => Err(Problem::Skipped(
            "its path is a symbolic link, or no regular file",
        )),
    }
}

fn kind(directory: &OwnedFd, name: &OsStr) -> io::Result<Option<FileType>> {
    match statat(directory, name, AtFlags::SYMLINK_NOFOLLOW) {
        Ok(found) => Ok(Some(FileType::from_raw_mode(found.st_mode))),
        Err(Errno::NOENT) => Ok(None),
        Err(error) => Err(error.into()),
    }
}

/// Replaces a file atomically. The kernel applies the caller's umask to `mode`.
fn replace(directory: &OwnedFd, name: &OsStr, data: &[u8], mode: u32) -> io::Result<()> {
    // Two commands of this process may write into the same directory at once.
    static WRITES: AtomicU64 = AtomicU64::new(0);
    let number = WRITES.fetch_add(1, Ordering::Relaxed);
    let temporary = format!(".anneal-{}-{number}.partial", std::process::id());
    let flags = OFlags::WRONLY | OFlags::CREATE | OFlags::EXCL | OFlags::CLOEXEC;
    let mut file = File::from(openat(
        directory,
        &temporary,
        flags,
        Mode::from_raw_mode(mode),
    )?);
    let written = file.write_all(data);
    let renamed = written.and_then(|()| Ok(renameat(directory, &temporary, directory, name)?));
    if renamed.is_err() {
        // The first error is the one to report.
        let _ = unlinkat(directory, &temporary, AtFlags::empty());
    }
    renamed
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::os::unix::fs::symlink;

    use super::*;

    /// Returns a directory with the repository `repo`, and the checkout of `repo/app`.
    fn checkout(uploaded_at: SystemTime) -> (tempfile::TempDir, Checkout) {
        let top = tempfile::tempdir().unwrap();
        for name in ["repo/.git", "repo/app", "outside"] {
            fs::create_dir_all(top.path().join(name)).unwrap();
        }
        let checkout = Checkout::new(
            &Environment::new(top.path(), []),
            Path::new("repo/app"),
            uploaded_at,
        );
        (top, checkout)
    }

    fn write(checkout: &mut Checkout, path: &str, data: &str, uploaded: Option<&str>) -> String {
        let file = GeneratedFile {
            path: path.to_owned(),
            mode: 0o4600,
            digest: blake3::hash(data.as_bytes()).as_bytes().to_vec().into(),
            data: data.to_owned().into(),
            ..GeneratedFile::default()
        };
        let reply = GeneratedFilesReply {
            files: vec![file],
            ..GeneratedFilesReply::default()
        };
        let warnings = checkout.write(reply, Path::new("app"), |_| uploaded.map(str::as_bytes));
        warnings.unwrap().concat()
    }

    #[test]
    fn file_gets_its_directories_and_its_mode() {
        let (top, mut checkout) = checkout(SystemTime::now());
        assert_eq!(write(&mut checkout, "../out/key", "first", None), "");
        assert_eq!(write(&mut checkout, "../out/key", "second", None), "");
        let path = top.path().join("repo/out/key");
        assert_eq!(fs::read_to_string(&path).unwrap(), "second");
        assert_eq!(fs::metadata(path).unwrap().mode() & 0o7777, 0o600);
    }

    #[test]
    fn no_mode_widens() {
        let (_top, mut checkout) = checkout(SystemTime::now());
        let (directory, path) = (checkout.root.join("out"), checkout.root.join("out/key"));
        let mode = |path: &Path| fs::metadata(path).unwrap().mode() & 0o777;
        // A new directory shows which bits the umask leaves.
        let permitted = mode(&checkout.root);
        let mut send = |data: &'static str| {
            let file = GeneratedFile {
                path: "out/key".to_owned(),
                mode: 0o777,
                directory_mode: 0o700,
                digest: blake3::hash(data.as_bytes()).as_bytes().to_vec().into(),
                data: data.into(),
                ..GeneratedFile::default()
            };
            let reply = GeneratedFilesReply {
                files: vec![file],
                ..GeneratedFilesReply::default()
            };
            checkout.write(reply, Path::new("app"), |_| None).unwrap();
            assert_eq!(fs::read_to_string(&path).unwrap(), data);
        };
        send("first");
        assert_eq!((mode(&directory), mode(&path)), (0o700, permitted));
        fs::set_permissions(&path, Permissions::from_mode(0o700)).unwrap();
        for data in ["first", "second"] {
            send(data);
            assert_eq!(mode(&path), 0o700, "{data}");
        }
    }

    #[test]
    fn no_path_leaves_the_repository_or_enters_its_data() {
        let (top, mut checkout) = checkout(SystemTime::now());
        let outside = top.path().join("outside");
        symlink(&outside, checkout.root.join("link")).unwrap();
        symlink(outside.join("file"), checkout.root.join("file")).unwrap();
        for (path, reason) in [
            ("../../outside/file", "outside the repository"),
            (
                outside.join("file").to_str().unwrap(),
                "outside the repository",
            ),
            ("..", "outside the repository"),
            ("../.git/hooks/pre-commit", ".git"),
            ("module/.GIT/config", ".git"),
            ("link/file", "symbolic link"),
            ("file", "symbolic link"),
        ] {
            let warning = write(&mut checkout, path, "text", None);
            assert!(warning.contains(reason), "{path}: {warning}");
        }
        for untouched in [outside, top.path().join("repo/.git")] {
            assert_eq!(fs::read_dir(untouched).unwrap().count(), 0);
        }
    }

    #[test]
    fn only_an_unedited_copy_is_removed() {
        let (_top, checkout) = checkout(SystemTime::now());
        for (path, local, remains) in [("a", "returned", false), ("b", "edited", true)] {
            fs::write(checkout.root.join(path), local).unwrap();
            let file = |path: &str| GeneratedFile {
                path: path.to_owned(),
                digest: blake3::hash(b"returned").as_bytes().to_vec().into(),
                ..GeneratedFile::default()
            };
            checkout.remove(&file(path)).unwrap();
            checkout.remove(&file("missing/a")).unwrap();
            assert_eq!(checkout.root.join(path).exists(), remains);
        }
        assert!(!checkout.root.join("missing").exists());
    }

    #[test]
    fn edit_since_the_upload_is_kept() {
        let (earlier, later) = (UNIX_EPOCH, SystemTime::now() + Duration::from_secs(3600));
        for (uploaded_at, uploaded, expected) in [
            (earlier, Some("local"), "returned"),
            (later, Some("uploaded"), "local"),
            (later, None, "returned"),
            (earlier, None, "local"),
        ] {
            let (_top, mut checkout) = checkout(uploaded_at);
            let path = checkout.root.join("file");
            fs::write(&path, "local").unwrap();
            let warning = write(&mut checkout, "file", "returned", uploaded);
            assert_eq!(fs::read_to_string(path).unwrap(), expected);
            assert_eq!(warning.contains("edited"), expected == "local");
        }
    }
}
