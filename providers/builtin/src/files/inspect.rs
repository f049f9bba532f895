//! Inspects a path through a single open handle, so that the metadata and the content always come
//! from the same object.

use std::fs::{self, File, Metadata, OpenOptions, Permissions};
use std::io::{self, Read};
use std::os::unix::fs::{MetadataExt, OpenOptionsExt, PermissionsExt};
use std::path::Path;
use std::time::SystemTime;

use rustix::fs::OFlags;
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

use anneal_provider_core::sandbox::PinnedPath;

/// Maximum size of a text that a difference quotes in full. Longer texts get an excerpt, so that a
/// huge file cannot exhaust the memory or fill the plan.
pub(super) const WHOLE_TEXT_BYTES: usize = 64 * 1024;
/// Size of the read buffer.
const READ_BYTES: usize = 64 * 1024;
/// When a file differs from its expected content, at most this many bytes around the first
/// difference are kept, to be quoted in the drift report.
const WINDOW_BYTES: usize = 1024;
/// When a file differs from its expected content, this many bytes before the first difference are
/// kept for the drift report. The report's excerpt never needs more.
const WINDOW_BEFORE_BYTES: usize = 256;

/// The object found at a path.
pub(super) enum PathEntry {
    /// An open regular file or directory.
    Open(OpenedObject),
    /// Any other file type, with a description for messages.
    Other(&'static str),
}

/// An open file or directory.
pub(super) struct OpenedObject {
    pub(super) handle: File,
    pub(super) identity: InodeIdentity,
    /// The uid and gid.
    pub(super) owner_ids: (u32, u32),
    pub(super) mode: u32,
    pub(super) is_dir: bool,
}

/// Distinguishes an object from earlier and later objects at the same path.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct InodeIdentity {
    inode: u64,
    /// The creation time in nanoseconds since the Unix epoch, if the file system reports one.
    /// Needed because inode numbers are reused soon after a deletion.
    born: Option<u64>,
}

impl InodeIdentity {
    pub(super) fn of(metadata: &Metadata) -> Self {
        let born = metadata.created().ok();
        let born = born.and_then(|born| born.duration_since(SystemTime::UNIX_EPOCH).ok());
        Self {
            inode: metadata.ino(),
            born: born.and_then(|born| u64::try_from(born.as_nanos()).ok()),
        }
    }
}

/// The result of reading a file and comparing its content with the expected bytes.
pub(super) struct ContentSummary {
    /// The SHA-256 digest, hex-encoded.
    pub(super) digest: String,
    /// The file length, in bytes.
    pub(super) length: usize,
    /// Offset of the first byte that differs from the expected content, or the file length if no
    /// byte differs.
    pub(super) differs_at: usize,
    /// The bytes around `differs_at`.
    pub(super) window: Vec<u8>,
    /// Offset of `window` in the file.
    pub(super) window_offset: usize,
    /// The content, if the file has at most [`WHOLE_TEXT_BYTES`].
    pub(super) whole: Option<Vec<u8>>,
}

/// Opens `path` without following a symbolic link and without blocking on a FIFO.
pub(super) fn inspect_path(path: &Path) -> io::Result<PathEntry> {
    let path = &PinnedPath::new(path)?;
    let kind = fs::symlink_metadata(path)?.file_type();
    if kind.is_symlink() {
        return Ok(PathEntry::Other("a symbolic link"));
    }
    if !kind.is_file() && !kind.is_dir() {
        return Ok(PathEntry::Other("a special file"));
    }
    let flags = OFlags::NOFOLLOW | OFlags::NONBLOCK;
    let handle = OpenOptions::new()
        .read(true)
        .custom_flags(i32::try_from(flags.bits()).expect("open flags fit in an i32"))
        .open(path)?;
    let metadata = handle.metadata()?;
    if !metadata.is_file() && !metadata.is_dir() {
        return Ok(PathEntry::Other("a special file"));
    }
    Ok(PathEntry::Open(OpenedObject {
        handle,
        identity: InodeIdentity::of(&metadata),
        owner_ids: (metadata.uid(), metadata.gid()),
        mode: metadata.mode() & 0o7777,
        is_dir: metadata.is_dir(),
    }))
}

impl OpenedObject {
    pub(super) fn set_mode(&self, mode: u32) -> io::Result<()> {
        self.handle.set_permissions(Permissions::from_mode(mode))
    }

    /// Reads the file to the end, hashing the content and comparing it with `expected`.
    pub(super) fn compare_content(&mut self, expected: &[u8]) -> io::Result<ContentSummary> {
        let mut hash = Sha256::new();
        let mut buffer = vec![0; READ_BYTES];
        let mut comparison = ContentComparison::new(expected);
        loop {
            let read = match self.handle.read(&mut buffer) {
                Ok(0) => break,
                Ok(read) => read,
                Err(error) if error.kind() == io::ErrorKind::Interrupted => continue,
                Err(error) => return Err(error),
            };
            hash.update(&buffer[..read]);
            comparison.push(&buffer[..read]);
        }
        let digest = hash
            .finalize()
            .into_iter()
            .map(|byte| format!("{byte:02x}"));
        Ok(comparison.finish(digest.collect()))
    }
}

/// The state of a streaming comparison against the expected content.
struct ContentComparison<'a> {
    expected: &'a [u8],
    length: usize,
    differs_at: Option<usize>,
    /// The bytes just before and after the first difference.
    window: Vec<u8>,
    whole: Vec<u8>,
}

impl<'a> ContentComparison<'a> {
    fn new(expected: &'a [u8]) -> Self {
        Self {
            expected,
            length: 0,
            differs_at: None,
            window: Vec::new(),
            whole: Vec::new(),
        }
    }

    fn push(&mut self, bytes: &[u8]) {
        let before = self.length;
        self.length += bytes.len();
        if self.length <= WHOLE_TEXT_BYTES {
            self.whole.extend_from_slice(bytes);
        }
        if self.differs_at.is_none() {
            let rest = self.expected.get(before..).unwrap_or_default();
            let same = bytes
                .iter()
                .zip(rest)
                .take_while(|(one, other)| one == other);
            let same = same.count();
            self.window.extend_from_slice(&bytes[..same]);
            let surplus = self.window.len().saturating_sub(WINDOW_BEFORE_BYTES);
            self.window.drain(..surplus);
            if same == bytes.len() {
                return;
            }
            self.differs_at = Some(before + same);
            return self.extend_window(&bytes[same..]);
        }
        self.extend_window(bytes);
    }

    fn extend_window(&mut self, bytes: &[u8]) {
        let room = WINDOW_BYTES.saturating_sub(self.window.len());
        self.window
            .extend_from_slice(&bytes[..bytes.len().min(room)]);
    }

    fn finish(self, digest: String) -> ContentSummary {
        let differs_at = self.differs_at.unwrap_or(self.length);
        ContentSummary {
            digest,
            length: self.length,
            differs_at,
            window: self.window,
            whole: (self.length <= WHOLE_TEXT_BYTES).then_some(self.whole),
            window_offset: differs_at - WINDOW_BEFORE_BYTES.min(differs_at),
        }
    }
}
