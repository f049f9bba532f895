//! A package on its way into Anneal's own folder: it comes to its place whole or not at all.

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
use super::folder::{is_program_name, program_in};

/// A package is not larger once it is unpacked. The largest that is known has 700 MB.
pub(super) const PACKAGE_MAX_BYTES: u64 = 4 * 1024 * 1024 * 1024;
/// Nor does it have more files. Those that are known have less than ten.
const PACKAGE_MAX_FILES: usize = 1_000;
/// Nor directories within directories.
const PACKAGE_MAX_DEPTH: usize = 16;
/// So much is written at a time.
const BLOCK_BYTES: usize = 256 * 1024;
/// What begins the names of packages that are on their way.
const PREFIX: &str = ".new-";
/// Whoever makes a directory locks it within this. Without a lock it is what a dead process has left.
const LOCKED_WITHIN: Duration = Duration::from_secs(60);

/// A whole package beside its place.
#[derive(Debug)]
pub(super) struct Staged {
    room: Room,
    /// The SHA-256 of its program.
    pub(super) sha256: String,
    /// The digest of all its files, as Terraform has it: `h1:…`.
    pub(super) contents: String,
}

/// The place for a package is taken by another program.
#[derive(Debug)]
pub(super) struct Taken;

/// A new directory below Anneal's own folder, gone when dropped.
#[derive(Debug)]
pub(super) struct Room {
    dir: TempDir,
    /// Held as long as its maker lives.
    _lock: File,
}

impl Room {
    /// Makes one. What dead processes have left there is removed.
    pub(super) fn within(own: &Path) -> Result<Self, Error> {
        let made = DirBuilder::new().recursive(true).mode(0o755).create(own);
        let room = made.and_then(|()| {
            remove_remains(own)?;
            let dir = tempfile::Builder::new().prefix(PREFIX).tempdir_in(own)?;
            let lock = File::open(dir.path())?;
            flock(&lock, FlockOperation::LockExclusive)?;
            Ok(Self { dir, _lock: lock })
        });
        room.map_err(|error| Error::of_path("write to", own, &error))
    }

    pub(super) fn path(&self) -> &Path {
        self.dir.path()
    }
}

fn remove_remains(own: &Path) -> io::Result<()> {
    for entry in fs::read_dir(own)? {
        let entry = entry?;
        let is_one = entry.file_name().to_string_lossy().starts_with(PREFIX);
        // Others may remove it at the same time.
        if is_one && is_left(&entry.path()).unwrap_or(false) {
            let _ = fs::remove_dir_all(entry.path());
        }
    }
    Ok(())
}

fn is_left(dir: &Path) -> io::Result<bool> {
    let dir = File::open(dir)?;
    let age = dir.metadata()?.modified()?.elapsed().unwrap_or_default();
    Ok(age > LOCKED_WITHIN && flock(&dir, FlockOperation::NonBlockingLockExclusive).is_ok())
}

impl Staged {
    /// Unpacks a zip file, which people know by the name that is to be shown.
    pub(super) fn unpack(
        zip: &Path,
        shown: &dyn Display,
        source: &Address,
        own: &Path,
    ) -> Result<Self, Error> {
        let file = File::open(zip).map_err(|error| Error::of_path("read", zip, &error))?;
        let damaged = |why: String| {
            let message = format!("{shown} is damaged: {why}");
            Error::lasting(message, "get it anew")
        };
        let mut archive = ZipArchive::new(file).map_err(|error| damaged(error.to_string()))?;
        if archive.len() > PACKAGE_MAX_FILES {
            let why = format!("it has more than {PACKAGE_MAX_FILES} files");
            return Err(damaged(why));
        }
        let mut writing = Writing::begin(own)?;
        for index in 0..archive.len() {
            let entry = archive.by_index(index);
            let mut entry = entry.map_err(|error| damaged(error.to_string()))?;
            if entry.is_dir() {
                continue;
            }
            let name = entry.name().map_err(|error| damaged(error.to_string()))?;
            let name = name.into_owned();
            if entry.is_symlink() {
                return Err(damaged(format!("`{name}` in it is a link")));
            }
            let added = writing.add(&name, &mut entry);
            added.map_err(|failed| failed.told(&damaged))?;
        }
        writing.end(source, shown)
    }

    /// Copies the directory of an unpacked package.
    pub(super) fn copy(from: &Path, source: &Address, own: &Path) -> Result<Self, Error> {
        let mut writing = Writing::begin(own)?;
        let wrong = |why: String| {
            let message = format!("{} is no package of a provider: {why}", from.display());
            Error::lasting(message, "name the folder that has it")
        };
        let mut open = vec![(from.to_owned(), String::new())];
        while let Some((dir, prefix)) = open.pop() {
            let unreadable = |error: io::Error| Error::of_path("read", &dir, &error);
            for entry in fs::read_dir(&dir).map_err(unreadable)? {
                let path = entry.map_err(unreadable)?.path();
                let name = path.file_name().and_then(|name| name.to_str());
                let name = name.ok_or_else(|| wrong("the name of a file is no text".to_owned()))?;
                let name = format!("{prefix}{name}");
                if path.is_dir() {
                    if name.matches('/').count() >= PACKAGE_MAX_DEPTH {
                        return Err(wrong("it has too many levels".to_owned()));
                    }
                    open.push((path, format!("{name}/")));
                } else if path.is_file() {
                    let mut file =
                        File::open(&path).map_err(|error| Error::of_path("read", &path, &error))?;
                    let added = writing.add(&name, &mut file);
                    added.map_err(|failed| failed.told(&wrong))?;
                }
            }
        }
        writing.end(source, &from.display())
    }

    /// Copies a program that lies beside other things, and the licence files there.
    pub(super) fn copy_program(
        program: &Path,
        source: &Address,
        own: &Path,
    ) -> Result<Self, Error> {
        let mut writing = Writing::begin(own)?;
        let wrong = |why: String| Error::lasting(why, "name the folder that has it");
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
                File::open(&path).map_err(|error| Error::of_path("read", &path, &error))?;
            let added = writing.add(&name, &mut file);
            added.map_err(|failed| failed.told(&wrong))?;
        }
        writing.end(source, &program.display())
    }

    /// Puts it into its place, in one step. If the same program is there already, that stays.
    ///
    /// # Errors
    /// The inner one: another program is there, and is not to be replaced.
    pub(super) fn put(
        self,
        place: &Path,
        source: &Address,
        replace: bool,
        known: &dyn Fn(&Path) -> Result<String, Error>,
    ) -> Result<Result<PathBuf, Taken>, Error> {
        let failed = |error: io::Error| Error::of_path("write to", place, &error);
        let parent = place.parent().unwrap_or(place);
        fs::create_dir_all(parent).map_err(failed)?;
        let moved = renameat_with(CWD, self.room.path(), CWD, place, RenameFlags::NOREPLACE);
        match moved {
            Ok(()) => {
                // It is no longer where it would be removed.
                let _ = self.room.dir.keep();
            }
            Err(rustix::io::Errno::EXIST) => {
                let there = program_in(place, source)?;
                if let Some(there) = there {
                    if known(&there)? == self.sha256 {
                        return Ok(Ok(there));
                    }
                    if !replace {
                        return Ok(Err(Taken));
                    }
                }
                // What was there goes with the directory that this was made in.
                renameat_with(CWD, self.room.path(), CWD, place, RenameFlags::EXCHANGE)
                    .map_err(|error| failed(error.into()))?;
            }
            Err(error) => return Err(failed(error.into())),
        }
        sync_dir(parent).map_err(failed)?;
        let program = program_in(place, source)?;
        let gone = || Error::passing("it was removed while it was installed", "try again");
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

/// Why a file did not get into a package.
enum Failed {
    /// Something is wrong with what was read.
    Read(String),
    /// Something is wrong with where it is written.
    Write(Error),
}

impl Failed {
    fn told(self, of_source: &dyn Fn(String) -> Error) -> Error {
        match self {
            Self::Read(why) => of_source(why),
            Self::Write(error) => error,
        }
    }
}

/// A package that is being written.
struct Writing {
    room: Room,
    left_bytes: u64,
    /// The digest of each file by its name.
    files: BTreeMap<String, String>,
}

impl Writing {
    fn begin(own: &Path) -> Result<Self, Error> {
        Ok(Self {
            room: Room::within(own)?,
            left_bytes: PACKAGE_MAX_BYTES,
            files: BTreeMap::new(),
        })
    }

    fn add(&mut self, name: &str, from: &mut dyn Read) -> Result<(), Failed> {
        let outside = || Failed::Read(format!("`{name}` in it is outside of its directory"));
        let is_plain = |part: Component<'_>| matches!(part, Component::Normal(_));
        let path = Path::new(name);
        if name.contains(['\\', '\0', '\n']) || !path.components().all(is_plain) {
            return Err(outside());
        }
        if path.components().count() > PACKAGE_MAX_DEPTH || self.files.len() >= PACKAGE_MAX_FILES {
            let why = format!("it has more than {PACKAGE_MAX_FILES} files or too many levels");
            return Err(Failed::Read(why));
        }
        let path = self.room.path().join(path);
        let failed = |error: io::Error| match error.kind() {
            io::ErrorKind::AlreadyExists | io::ErrorKind::NotADirectory => {
                Failed::Read(format!("`{name}` is in it twice"))
            }
            _ => Failed::Write(Error::of_path("write to", &path, &error)),
        };
        fs::create_dir_all(path.parent().unwrap_or(&path)).map_err(failed)?;
        let mut file = File::create_new(&path).map_err(failed)?;
        let mut context = Context::new(&SHA256);
        let mut block = vec![0; BLOCK_BYTES];
        loop {
            let read = from.read(&mut block);
            let read = read.map_err(|error| Failed::Read(format!("`{name}`: {error}")))?;
            if read == 0 {
                break;
            }
            let left = self.left_bytes.checked_sub(read as u64);
            self.left_bytes = left.ok_or_else(|| {
                Failed::Read(format!("it has more than {PACKAGE_MAX_BYTES} bytes"))
            })?;
            context.update(&block[..read]);
            file.write_all(&block[..read]).map_err(failed)?;
        }
        file.sync_all().map_err(failed)?;
        let sha256 = hex(context.finish().as_ref());
        self.files.insert(name.to_owned(), sha256);
        Ok(())
    }

    fn end(self, source: &Address, shown: &dyn Display) -> Result<Staged, Error> {
        let mut files = self.files.iter();
        let Some((name, sha256)) = files.find(|(name, _)| is_program_name(name, source)) else {
            let message = format!("{shown} has no program of this provider");
            return Err(Error::lasting(
                message,
                format!(
                    "the name of the program has to begin with {}",
                    source.program()
                ),
            ));
        };
        let failed = |error: io::Error| Error::of_path("write to", self.room.path(), &error);
        let may_run = Permissions::from_mode(0o755);
        fs::set_permissions(self.room.path().join(name), may_run.clone()).map_err(failed)?;
        fs::set_permissions(self.room.path(), may_run).map_err(failed)?;
        sync_dir(self.room.path()).map_err(failed)?;
        Ok(Staged {
            sha256: sha256.clone(),
            contents: contents_digest(&self.files),
            room: self.room,
        })
    }
}

/// The digest of a directory as Go has it for modules: that of a list of its files and their digests.
fn contents_digest(files: &BTreeMap<String, String>) -> String {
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
