//! Reads files on behalf of a Terraform configuration, enforcing the namespace's access policy.

use std::borrow::Cow;
use std::ffi::OsString;
use std::fs::{self, File, Metadata};
use std::io::{self, ErrorKind};
use std::os::fd::{AsFd as _, AsRawFd as _};
use std::path::{Component, Path, PathBuf};

use anneal_provider_core::Sandbox;
use anneal_provider_core::os::{PATH_ONLY, Reach, is_in_proc, open_without_magic_links};
use rustix::fs::{CWD, OFlags};
use rustix::io::Errno;
use sha2::{Digest as _, Sha256};

/// The subdirectory of the host directory that holds the working directories of stacks.
pub const CONFIGURATIONS_DIR: &str = "configurations";
/// The depth of a working directory in [`CONFIGURATIONS_DIR`]: `CLUSTER/NAMESPACE/STACK/apply`.
const WORKING_DIRECTORY_DEPTH: usize = 4;
/// Maximum number of attempts to resolve a path. If the path contains `..`, a concurrent rename
/// anywhere on the host can make an attempt fail.
const RESOLVE_TRIES: usize = 32;
/// Maximum length of a name that is used as a directory name without change, in bytes.
const MAX_PLAIN_NAME_BYTES: usize = 100;

/// Returns the name of the directory for a cluster, a namespace or a stack.
pub fn directory_name(name: &str) -> String {
    let is_plain = |it: char| it.is_ascii_alphanumeric() || matches!(it, '-' | '_');
    if (1..=MAX_PLAIN_NAME_BYTES).contains(&name.len()) && name.chars().all(is_plain) {
        name.to_owned()
    } else {
        format!("+{}", &blake3::hash(name.as_bytes()).to_hex()[..32])
    }
}

/// Reads files with the permissions of a namespace's Unix user. If the policy denies host access,
/// only the stack's working directory is readable. The default value has the permissions of this
/// process.
///
/// The kernel enforces the permissions and the directory restriction during path resolution, so
/// symbolic links cannot bypass them.
#[derive(Clone, Debug, Default)]
pub struct FileAccess {
    sandbox: Sandbox,
    /// The stack's working directories, which hold its uploaded files. If host access is denied,
    /// only paths below these directories are readable.
    tops: Vec<PathBuf>,
}

/// Maps a path in a stack's working directory, as stored by the host that planned the stack, to the
/// copy under `host_dir`. Returns `stored` if this host has no such copy.
pub fn local_directory(host_dir: &Path, stored: &Path) -> PathBuf {
    let parts = Vec::from_iter(stored.iter());
    let is_top = |start: &usize| {
        parts[*start] == CONFIGURATIONS_DIR
            && (parts.get(start + WORKING_DIRECTORY_DEPTH)).is_some_and(|name| *name == "apply")
    };
    let start = (0..parts.len()).find(is_top);
    let local = start.zip(std::path::absolute(host_dir).ok());
    let local = local.map(|(start, top)| top.join(PathBuf::from_iter(&parts[start..])));
    (local.filter(|local| local == stored || local.exists())).unwrap_or_else(|| stored.to_owned())
}

/// Returns the `apply/` directory that contains `path`, or `None` if `path` is not on a member.
pub(crate) fn working_directory_top(path: &Path) -> Option<&Path> {
    path.ancestors().find(|top| {
        let all = top.ancestors().nth(WORKING_DIRECTORY_DEPTH);
        top.ends_with("apply") && all.is_some_and(|all| all.ends_with(CONFIGURATIONS_DIR))
    })
}

impl FileAccess {
    /// Creates a `FileAccess` for a stack. `roots` are the directories that hold a copy of the
    /// stack's root module.
    pub fn new(sandbox: Sandbox, host_dir: &Path, roots: &[&Path]) -> Self {
        let top = |root: &&Path| {
            let all = std::path::absolute(host_dir).ok()?.join(CONFIGURATIONS_DIR);
            let names = root.strip_prefix(&all).ok()?.components();
            let names = names.take(WORKING_DIRECTORY_DEPTH);
            let top: PathBuf = names
                .filter(|it| matches!(it, Component::Normal(_)))
                .collect();
            let is_own = *top.iter().nth(1)? == *directory_name(sandbox.namespace()?);
            (is_own && top.iter().count() == WORKING_DIRECTORY_DEPTH).then(|| all.join(top))
        };
        let home = sandbox.run_credentials().map(|run| run.home.clone());
        let tops = roots.iter().filter_map(top).chain(home).collect();
        Self { sandbox, tops }
    }

    /// Returns the sandbox of the namespace.
    pub fn sandbox(&self) -> &Sandbox {
        &self.sandbox
    }

    /// Returns the directory that `~` expands to.
    pub fn home(&self) -> Option<PathBuf> {
        if let Some(credentials) = self.sandbox.run().and_then(|run| run.credentials.as_ref()) {
            return Some(credentials.as_ref().ok()?.shown_home.clone());
        }
        // The path can enter a resource's arguments, and so must be the same in a plan and its apply.
        let sandbox = self.sandbox.for_applies();
        let user = sandbox.user().ok()?;
        user.map(|it| it.home.clone()).or_else(std::env::home_dir)
    }

    /// Returns whether `path` names a file that the run has passed, or lies in that run's home.
    pub fn is_passed(&self, path: &Path) -> bool {
        matches!(self.locate(path), Cow::Owned(_))
    }

    fn locate<'a>(&self, path: &'a Path) -> Cow<'a, Path> {
        let located = self
            .sandbox
            .run_credentials()
            .and_then(|it| it.locate(path));
        located.map_or(Cow::Borrowed(path), Cow::Owned)
    }

    /// Like [`fs::metadata`].
    pub fn metadata(&self, path: &Path) -> io::Result<Metadata> {
        let path = &*self.locate(path);
        if self.sandbox.allows_host_access() {
            fs::metadata(path)
        } else {
            self.resolve(path, PATH_ONLY)?.metadata()
        }
    }

    /// Like [`File::open`]. An isolated namespace can open only regular files.
    pub fn open(&self, path: &Path) -> io::Result<File> {
        let path = &*self.locate(path);
        if self.sandbox.allows_host_access() {
            return File::open(path);
        }
        let file = self.resolve(path, OFlags::RDONLY | OFlags::NONBLOCK | OFlags::NOCTTY)?;
        if file.metadata()?.is_file() {
            Ok(file)
        } else {
            Err(io::Error::other("the path is not a regular file"))
        }
    }

    /// Returns the hexadecimal SHA-256 digest of the regular file at `path`.
    pub fn sha256(&self, path: &Path) -> io::Result<String> {
        // Opening a pipe would block.
        if !self.metadata(path)?.is_file() {
            return Err(io::Error::other("not a regular file"));
        }
        let (mut file, mut hasher, mut buffer) = (self.open(path)?, Sha256::new(), [0; 8192]);
        while let count @ 1.. = io::Read::read(&mut file, &mut buffer)? {
            hasher.update(&buffer[..count]);
        }
        let bytes = hasher.finalize();
        Ok(String::from_iter(
            bytes.iter().map(|byte| format!("{byte:02x}")),
        ))
    }

    /// Returns the name and the type of each entry of a directory.
    pub fn list(&self, path: &Path) -> io::Result<Vec<(OsString, fs::FileType)>> {
        let path = &*self.locate(path);
        let entries = if self.sandbox.allows_host_access() {
            fs::read_dir(path)?
        } else {
            let directory = self.resolve(path, OFlags::RDONLY | OFlags::DIRECTORY)?;
            fs::read_dir(format!("/proc/self/fd/{}", directory.as_raw_fd()))?
        };
        let describe = |entry: fs::DirEntry| Ok((entry.file_name(), entry.file_type()?));
        entries.map(|entry| describe(entry?)).collect()
    }

    fn resolve(&self, path: &Path, flags: OFlags) -> io::Result<File> {
        let mut reach = Reach::Anywhere;
        let (mut top, mut path) = (None, path.to_owned());
        if self.sandbox.is_confined() {
            let mut tops = self.tops.iter();
            let found = tops.find_map(|top| Some((top, path.strip_prefix(top).ok()?)));
            let (directory, inner) = found.ok_or_else(|| self.outside())?;
            (top, path) = (Some(File::open(directory)?), Path::new(".").join(inner));
            reach = Reach::Beneath;
        }
        let start = top.as_ref().map_or(CWD, |it| it.as_fd());
        // Reject links such as `/proc/self/fd/N`. This thread could follow them to the member's
        // open files even after switching to the namespace's user.
        let open = || open_without_magic_links(start, &path, flags, reach);
        let opened = self.sandbox.as_user(|| {
            let mut tries = std::iter::repeat_with(open).take(RESOLVE_TRIES);
            tries
                .find(|it| !matches!(it, Err(Errno::AGAIN)))
                .unwrap_or(Err(Errno::AGAIN))
        });
        match opened.map_err(|failure| io::Error::other(failure.message))? {
            Ok(file) if !is_in_proc(&file)? => Ok(file.into()),
            Ok(_) => Err(Errno::ACCESS.into()),
            Err(Errno::XDEV) => Err(self.outside()),
            Err(Errno::NOSYS) => Err(io::Error::other("isolation requires Linux 5.6 or later")),
            Err(error) => Err(error.into()),
        }
    }

    fn outside(&self) -> io::Error {
        let message = format!(
            "namespace {0} forbids files outside the uploaded configuration (rule host-access); \
             move the file into the configuration's directory, or ask a cluster administrator to \
             run `anneal namespace set {0} --user UID --host-access allow`",
            self.sandbox.namespace().unwrap_or_default()
        );
        io::Error::new(ErrorKind::PermissionDenied, message)
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::symlink;

    use anneal_provider_core::SandboxSettings;

    use super::*;

    #[test]
    fn confined_namespace_reads_only_its_working_directory() {
        let host = tempfile::tempdir().unwrap();
        let root = host.path().join("configurations/c/team/stack/apply/app");
        fs::create_dir_all(&root).unwrap();
        let outside = root.join("../../outside");
        fs::write(root.join("../inside"), "").unwrap();
        fs::write(&outside, "").unwrap();
        symlink("../inside", root.join("near")).unwrap();
        symlink("../../outside", root.join("far")).unwrap();
        symlink(host.path(), root.join("absolute")).unwrap();
        let mut settings = SandboxSettings::default();
        settings.deny_host_access = true;
        settings.namespace = "other".to_owned();
        let foreign = FileAccess::new(Sandbox::new(settings.clone()), host.path(), &[&root]);
        let error = foreign.open(&root.join("near")).unwrap_err();
        assert!(error.to_string().contains("host-access"), "{error}");
        settings.namespace = "team".to_owned();
        let files = FileAccess::new(Sandbox::new(settings), host.path(), &[&root]);

        files.open(&root.join("near")).unwrap();
        assert_eq!(files.list(&root.join("..")).unwrap().len(), 2);
        for path in [
            outside,
            root.join("far"),
            root.join("absolute"),
            host.path().into(),
        ] {
            for error in [
                files.open(&path).err(),
                files.metadata(&path).err(),
                files.list(&path).err(),
            ] {
                assert!(
                    error.unwrap().to_string().contains("host-access"),
                    "{path:?}"
                );
            }
        }
    }
}
