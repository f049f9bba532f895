//! Stages a package in a temporary directory, so that the installation is a single atomic rename.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::fs::{self, DirBuilder, File, Permissions};
use std::io::{self, Read, Write};
use std::os::unix::fs::{DirBuilderExt, PermissionsExt};
use std::path::{Component, Path, PathBuf};
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use ring::digest::{Context, SHA256, digest};
use rustix::fs::{CWD, FlockOperation, RenameFlags, flock, renameat_with};
use tempfile::TempDir;
use zip::ZipArchive;

use super::address::Address;
use super::digest::hex;
use super::error::Error;
use super::folder::{find_executable, is_program_name};

/// Maximum unpacked size of a package. The largest known package is 700 MB.
pub(super) const PACKAGE_MAX_BYTES: u64 = 4 * 1024 * 1024 * 1024;
/// Maximum number of files in a package. Known packages have fewer than ten.
pub(super) const PACKAGE_MAX_FILES: usize = 1_000;
/// Maximum directory depth within a package.
pub(super) const PACKAGE_MAX_DEPTH: usize = 16;
const BLOCK_BYTES: usize = 256 * 1024;
/// Name prefix of staging directories.
const STAGING_PREFIX: &str = ".new-";
/// Time allowed for a process to lock a staging directory after creating it. An unlocked directory
/// older than this is considered abandoned.
const LOCKED_WITHIN: Duration = Duration::from_secs(60);

/// A complete package in a staging directory, ready to be installed.
#[derive(Debug)]
pub(super) struct StagedPackage {
    staging: StagingDir,
    /// The SHA-256 digest of the executable.
    pub(super) sha256: String,
    /// The digest of all files, in Terraform's `h1:…` format.
    pub(super) contents: String,
}

/// The error returned when the destination already holds a different build of the provider.
#[derive(Debug)]
pub(super) struct DestinationOccupied;

/// A temporary directory inside Anneal's plugin directory, removed on drop.
#[derive(Debug)]
pub(super) struct StagingDir {
    dir: TempDir,
    /// Held while the directory is in use, so that other processes do not remove it as abandoned.
    _lock: File,
}

impl StagingDir {
    /// Creates a staging directory inside the plugin directory `own`, after removing abandoned
    /// staging directories.
    pub(super) fn create_in(own: &Path) -> Result<Self, Error> {
        let created = DirBuilder::new().recursive(true).mode(0o755).create(own);
        let staging = created.and_then(|()| {
            remove_abandoned(own)?;
            let dir = tempfile::Builder::new()
                .prefix(STAGING_PREFIX)
                .tempdir_in(own)?;
            let lock = File::open(dir.path())?;
            flock(&lock, FlockOperation::LockExclusive)?;
            Ok(Self { dir, _lock: lock })
        });
        staging.map_err(|error| Error::from_io("write to", own, &error))
    }

    pub(super) fn path(&self) -> &Path {
        self.dir.path()
    }
}

fn remove_abandoned(own: &Path) -> io::Result<()> {
    for entry in fs::read_dir(own)? {
        let entry = entry?;
        let is_staging = entry
            .file_name()
            .to_string_lossy()
            .starts_with(STAGING_PREFIX);
        // Ignore errors, because another process may be removing the same directory.
        if is_staging && is_abandoned(&entry.path()).unwrap_or(false) {
            let _ = fs::remove_dir_all(entry.path());
        }
    }
    Ok(())
}

fn is_abandoned(dir: &Path) -> io::Result<bool> {
    let dir = File::open(dir)?;
    let age = dir.metadata()?.modified()?.elapsed().unwrap_or_default();
    Ok(age > LOCKED_WITHIN && flock(&dir, FlockOperation::NonBlockingLockExclusive).is_ok())
}

impl StagedPackage {
    /// Unpacks a zip archive into a staging directory. `shown` identifies the archive in messages.
    pub(super) fn unpack(
        zip: &Path,
        shown: &dyn Display,
        source: &Address,
        own: &Path,
    ) -> Result<Self, Error> {
        let file = File::open(zip).map_err(|error| Error::from_io("read", zip, &error))?;
        let damaged = |reason: String| {
            let message = format!("{shown} is damaged: {reason}");
            Error::permanent(message, "download the archive again")
        };
        let mut archive = ZipArchive::new(file).map_err(|error| damaged(error.to_string()))?;
        if archive.len() > PACKAGE_MAX_FILES {
            let reason = format!("the archive has more than {PACKAGE_MAX_FILES} files");
            return Err(damaged(reason));
        }
        let mut writing = PackageWriter::begin(own)?;
        for index in 0..archive.len() {
            let entry = archive.by_index(index);
            let mut entry = entry.map_err(|error| damaged(error.to_string()))?;
            if entry.is_dir() {
                continue;
            }
            let name = entry.name().map_err(|error| damaged(error.to_string()))?;
            let name = name.trim_start_matches("./").to_owned();
            if entry.is_symlink() {
                return Err(damaged(format!("entry `{name}` is a symbolic link")));
            }
            let added = writing.add(&name, &mut entry);
            added.map_err(|failed| failed.into_error(&damaged))?;
        }
        writing.finish(source, shown)
    }

    /// Copies an unpacked package into a staging directory.
    pub(super) fn copy(from: &Path, source: &Address, own: &Path) -> Result<Self, Error> {
        let mut writing = PackageWriter::begin(own)?;
        let invalid = |reason: String| {
            let message = format!(
                "{} is not a valid provider package: {reason}",
                from.display()
            );
            Error::permanent(message, "specify the directory that contains the provider")
        };
        let mut open = vec![(from.to_owned(), String::new())];
        while let Some((dir, prefix)) = open.pop() {
            let unreadable = |error: io::Error| Error::from_io("read", &dir, &error);
            for entry in fs::read_dir(&dir).map_err(unreadable)? {
                let path = entry.map_err(unreadable)?.path();
                let name = path.file_name().and_then(|name| name.to_str());
                let name =
                    name.ok_or_else(|| invalid("a file name is not valid UTF-8".to_owned()))?;
                let name = format!("{prefix}{name}");
                if path.is_dir() {
                    if name.matches('/').count() >= PACKAGE_MAX_DEPTH {
                        return Err(invalid("directories are nested too deeply".to_owned()));
                    }
                    open.push((path, format!("{name}/")));
                } else if path.is_file() {
                    let mut file =
                        File::open(&path).map_err(|error| Error::from_io("read", &path, &error))?;
                    let added = writing.add(&name, &mut file);
                    added.map_err(|failed| failed.into_error(&invalid))?;
                }
            }
        }
        writing.finish(source, &from.display())
    }

    /// Copies a bare executable, and any licence files next to it, into a staging directory.
    pub(super) fn copy_program(
        program: &Path,
        source: &Address,
        own: &Path,
    ) -> Result<Self, Error> {
        let mut writing = PackageWriter::begin(own)?;
        let invalid = |reason: String| {
            Error::permanent(reason, "specify the directory that contains the provider")
        };
        let dir = program.parent().filter(|dir| !dir.as_os_str().is_empty());
        let dir = dir.unwrap_or(Path::new("."));
        let beside = fs::read_dir(dir).and_then(Iterator::collect::<io::Result<Vec<_>>>);
        let beside = beside
            .unwrap_or_default()
            .into_iter()
            .map(|entry| entry.path());
        let licences = beside.filter(|path| is_licence(path) && path.is_file());
        for path in std::iter::once(program.to_owned()).chain(licences) {
            let name = path.file_name().unwrap_or_default().to_string_lossy();
            let mut file =
                File::open(&path).map_err(|error| Error::from_io("read", &path, &error))?;
            let added = writing.add(&name, &mut file);
            added.map_err(|failed| failed.into_error(&invalid))?;
        }
        writing.finish(source, &program.display())
    }

    /// Atomically moves the package to `place`. An installed executable with the same digest is
    /// left untouched.
    ///
    /// # Errors
    ///
    /// Returns `Ok(Err(DestinationOccupied))` if a different build is installed and `replace` is
    /// `false`.
    pub(super) fn install_at(
        self,
        place: &Path,
        source: &Address,
        replace: bool,
        digest_of: &dyn Fn(&Path) -> Result<String, Error>,
    ) -> Result<Result<PathBuf, DestinationOccupied>, Error> {
        let failed = |error: io::Error| Error::from_io("write to", place, &error);
        let parent = place.parent().unwrap_or(place);
        fs::create_dir_all(parent).map_err(failed)?;
        let moved = renameat_with(CWD, self.staging.path(), CWD, place, RenameFlags::NOREPLACE);
        match moved {
            Ok(()) => {
                // The directory has been renamed, so disable the cleanup on drop.
                let _ = self.staging.dir.keep();
            }
            Err(rustix::io::Errno::EXIST) => {
                let existing = find_executable(place, source)?;
                if let Some(existing) = existing {
                    if digest_of(&existing)? == self.sha256 {
                        return Ok(Ok(existing));
                    }
                    if !replace {
                        return Ok(Err(DestinationOccupied));
                    }
                }
                // Atomically swap the staged package with the installed package. The old package
                // ends up in the staging directory, which is removed on drop.
                renameat_with(CWD, self.staging.path(), CWD, place, RenameFlags::EXCHANGE)
                    .map_err(|error| failed(error.into()))?;
            }
            Err(error) => return Err(failed(error.into())),
        }
        sync_dir(parent).map_err(failed)?;
        let program = find_executable(place, source)?;
        let gone = || {
            Error::transient(
                "the package was removed during the installation",
                "try again",
            )
        };
        program.map(Ok).ok_or_else(gone)
    }
}

fn is_licence(path: &Path) -> bool {
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    let name = name.to_uppercase();
    ["LICENSE", "LICENCE", "COPYING", "NOTICE"]
        .iter()
        .any(|word| name.starts_with(word))
}

/// A failure to add a file to a staged package.
enum AddFileError {
    /// The source is unreadable or invalid.
    Read(String),
    /// The staging directory could not be written.
    Write(Error),
}

impl AddFileError {
    fn into_error(self, of_source: &dyn Fn(String) -> Error) -> Error {
        match self {
            Self::Read(reason) => of_source(reason),
            Self::Write(error) => error,
        }
    }
}

/// Writes files into a staging directory while enforcing the package limits.
struct PackageWriter {
    staging: StagingDir,
    left_bytes: u64,
    /// SHA-256 digests by file name.
    files: BTreeMap<String, String>,
}

impl PackageWriter {
    fn begin(own: &Path) -> Result<Self, Error> {
        Ok(Self {
            staging: StagingDir::create_in(own)?,
            left_bytes: PACKAGE_MAX_BYTES,
            files: BTreeMap::new(),
        })
    }

    fn add(&mut self, name: &str, from: &mut dyn Read) -> Result<(), AddFileError> {
        let outside = || {
            AddFileError::Read(format!(
                "entry `{name}` points outside the package directory"
            ))
        };
        let is_plain = |part: Component<'_>| matches!(part, Component::Normal(_));
        let path = Path::new(name);
        if name.contains(['\\', '\0', '\n']) || !path.components().all(is_plain) {
            return Err(outside());
        }
        if path.components().count() > PACKAGE_MAX_DEPTH || self.files.len() >= PACKAGE_MAX_FILES {
            let reason = format!(
                "the package has more than {PACKAGE_MAX_FILES} files or is nested too deeply"
            );
            return Err(AddFileError::Read(reason));
        }
        let path = self.staging.path().join(path);
        let failed = |error: io::Error| match error.kind() {
            io::ErrorKind::AlreadyExists | io::ErrorKind::NotADirectory => {
                AddFileError::Read(format!("entry `{name}` appears twice"))
            }
            _ => AddFileError::Write(Error::from_io("write to", &path, &error)),
        };
        fs::create_dir_all(path.parent().unwrap_or(&path)).map_err(failed)?;
        let mut file = File::create_new(&path).map_err(failed)?;
        let mut context = Context::new(&SHA256);
        let mut block = vec![0; BLOCK_BYTES];
        loop {
            let read = from.read(&mut block);
            let read = read.map_err(|error| AddFileError::Read(format!("`{name}`: {error}")))?;
            if read == 0 {
                break;
            }
            let left = self.left_bytes.checked_sub(read as u64);
            self.left_bytes = left.ok_or_else(|| {
                AddFileError::Read(format!(
                    "the package is larger than {PACKAGE_MAX_BYTES} bytes"
                ))
            })?;
            context.update(&block[..read]);
            file.write_all(&block[..read]).map_err(failed)?;
        }
        file.sync_all().map_err(failed)?;
        let sha256 = hex(context.finish().as_ref());
        self.files.insert(name.to_owned(), sha256);
        Ok(())
    }

    fn finish(self, source: &Address, shown: &dyn Display) -> Result<StagedPackage, Error> {
        let mut files = self.files.iter();
        let Some((name, sha256)) = files.find(|(name, _)| is_program_name(name, source)) else {
            let message = format!("{shown} contains no executable for this provider");
            return Err(Error::permanent(
                message,
                format!(
                    "the executable's name must start with {}",
                    source.executable_prefix()
                ),
            ));
        };
        let failed = |error: io::Error| Error::from_io("write to", self.staging.path(), &error);
        let may_run = Permissions::from_mode(0o755);
        fs::set_permissions(self.staging.path().join(name), may_run.clone()).map_err(failed)?;
        fs::set_permissions(self.staging.path(), may_run).map_err(failed)?;
        sync_dir(self.staging.path()).map_err(failed)?;
        Ok(StagedPackage {
            sha256: sha256.clone(),
            contents: contents_digest(&self.files),
            staging: self.staging,
        })
    }
}

/// Computes Go's `h1:` directory hash: the SHA-256 of a sorted list of file digests and names.
pub(super) fn contents_digest(files: &BTreeMap<String, String>) -> String {
    let lines: String = files
        .iter()
        .map(|(name, sha256)| format!("{sha256}  {name}\n"))
        .collect();
    let digest = digest(&SHA256, lines.as_bytes());
    format!("h1:{}", STANDARD.encode(digest))
}

fn sync_dir(dir: &Path) -> io::Result<()> {
    File::open(dir)?.sync_all()
}
