//! Appends to log files and limits their size.

use std::fs::{DirBuilder, File, OpenOptions};
use std::io::{self, Read, Seek, Write};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};

use anneal_seal::{WriteKey, Writer};
use rustix::fs::{FlockOperation, flock};

use super::segments::{is_sealed, parse_segments, seal_line};

/// Number of bytes that remain after a log is truncated.
pub(super) const RETAINED_BYTES: usize = 256 * 1024;
/// Size of the chunks in which output is read and encrypted.
const READ_BYTES: usize = 64 * 1024;

/// Appends to a log file. Clones share the file, so several streams can write concurrently.
#[derive(Clone, Default)]
pub struct LogWriter(Option<Arc<OpenLog>>);

struct OpenLog {
    path: PathBuf,
    writer: Option<Writer>,
    /// The size above which the file is truncated.
    max_bytes: u64,
    /// The file and its length, as tracked by this writer.
    file: Mutex<(File, u64)>,
}

impl LogWriter {
    /// Opens a log for appending. If the file cannot be opened, the writer discards all output, so
    /// that logging never fails a command.
    pub fn open(path: &Path, key: Option<&WriteKey>, max_bytes: u64) -> Self {
        let file = open_for_append(path).and_then(|file| Ok((file.metadata()?.len(), file)));
        let log = file.map(|(length, file)| OpenLog {
            path: path.to_owned(),
            writer: key.map(WriteKey::writer),
            max_bytes,
            file: Mutex::new((file, length)),
        });
        Self(log.ok().map(Arc::new))
    }

    /// Appends output to the log.
    pub fn append(&self, bytes: &[u8]) {
        if bytes.is_empty() {
            return;
        }
        let Some(log) = &self.0 else { return };
        let sealed = log
            .writer
            .as_ref()
            .map(|writer| seal_line(&log.path, writer, bytes));
        let bytes = sealed.as_deref().unwrap_or(bytes);
        let mut held = log.file.lock().unwrap_or_else(PoisonError::into_inner);
        let (file, length) = &mut *held;
        // On a full disk, drop the output instead of failing the command.
        if file.write_all(bytes).is_err() {
            return;
        }
        *length += bytes.len() as u64;
        if *length > log.max_bytes && truncate_front(&log.path).is_ok() {
            *length = file.metadata().map_or(0, |metadata| metadata.len());
        }
    }

    /// Truncates the log to its tail once all output has been written.
    pub fn finish(&self) {
        if let Some(log) = &self.0 {
            // A failure is harmless: the log just stays larger.
            let _ = truncate_front(&log.path);
        }
    }
}

/// Reads `stream` to the end and passes each chunk to `on_chunk`.
pub fn for_each_chunk(mut stream: impl Read, mut on_chunk: impl FnMut(&[u8])) {
    let mut buffer = vec![0; READ_BYTES];
    loop {
        match stream.read(&mut buffer) {
            Ok(0) => break,
            Ok(read) => on_chunk(&buffer[..read]),
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(_) => break,
        }
    }
}

/// Opens a log file for appending, creating the file and its directory if needed.
fn open_for_append(path: &Path) -> io::Result<File> {
    if let Some(dir) = path.parent() {
        DirBuilder::new().recursive(true).mode(0o700).create(dir)?;
    }
    OpenOptions::new()
        .create(true)
        .append(true)
        .mode(0o600)
        .open(path)
}

/// Truncates a log to its last [`RETAINED_BYTES`], without splitting an encrypted line.
fn truncate_front(path: &Path) -> io::Result<()> {
    rewrite(path, |stored| {
        let cut = stored.len().saturating_sub(RETAINED_BYTES);
        let (mut at, mut discarded) = (0, 0);
        for piece in parse_segments(stored) {
            if at + piece.stored.len() > cut {
                if piece.sealed.is_none() {
                    discarded += (cut - at) as u64;
                    at = cut;
                }
                break;
            }
            at += piece.stored.len();
            discarded += piece.plain_bytes;
        }
        (discarded, stored[at..].to_vec())
    })
}

/// Encrypts any plaintext in the log at `path`. Does nothing if the start of the log is already
/// encrypted.
pub(super) fn seal_plaintext(path: &Path, writer: &Writer) -> io::Result<()> {
    let mut begin = Vec::new();
    match File::open(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        file => file?.take(64).read_to_end(&mut begin)?,
    };
    if begin.is_empty() || is_sealed(&begin) {
        return Ok(());
    }
    rewrite(path, |stored| {
        let sealed = parse_segments(stored).flat_map(|piece| match piece.sealed {
            Some(_) => piece.stored.to_vec(),
            None => {
                let parts = piece.stored.chunks(READ_BYTES);
                parts
                    .flat_map(|part| seal_line(path, writer, part))
                    .collect()
            }
        });
        (0, sealed.collect())
    })
}

/// Replaces the content of a log. The file is modified in place, so that writers can keep using
/// their open handles.
///
/// The callback `new` receives the old content, and returns `(plaintext bytes discarded, new
/// content)`.
fn rewrite(path: &Path, new: impl FnOnce(&[u8]) -> (u64, Vec<u8>)) -> io::Result<()> {
    let mut held = DiscardedBytes::lock(path, FlockOperation::LockExclusive)?;
    let mut file = OpenOptions::new().read(true).append(true).open(path)?;
    let mut stored = Vec::new();
    file.read_to_end(&mut stored)?;
    let (discarded, new) = new(&stored);
    if new.len() == stored.len() {
        return Ok(());
    }
    held.add(discarded)?;
    file.set_len(0)?;
    file.write_all(&new)
}

/// The number of bytes truncated from a log, stored in a sidecar file. The sidecar's lock also
/// prevents truncation while the log is being read.
pub(super) struct DiscardedBytes {
    file: File,
    pub(super) bytes: u64,
}

impl DiscardedBytes {
    /// Returns the path of the sidecar file for a log.
    pub(super) fn path(log_path: &Path) -> PathBuf {
        log_path.with_extension("gone")
    }

    pub(super) fn lock(log_path: &Path, operation: FlockOperation) -> io::Result<Self> {
        let mut file = OpenOptions::new()
            .read(true)
            .write(true)
            .create(true)
            .truncate(false)
            .mode(0o600)
            .open(Self::path(log_path))?;
        flock(&file, operation)?;
        let mut text = String::new();
        file.read_to_string(&mut text)?;
        let bytes = text.trim().parse().unwrap_or_default();
        Ok(Self { file, bytes })
    }

    fn add(&mut self, bytes: u64) -> io::Result<()> {
        self.bytes += bytes;
        // Overwrite the file without truncating. The count never decreases, so the new number has
        // at least as many digits as the old number.
        self.file.rewind()?;
        self.file.write_all(self.bytes.to_string().as_bytes())
    }
}
