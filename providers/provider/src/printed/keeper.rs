//! Adding to such a file, and keeping it within bounds.

use std::fs::{DirBuilder, File, OpenOptions};
use std::io::{self, Read, Seek, Write};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};

use anneal_seal::{WriteKey, Writer};
use rustix::fs::{FlockOperation, flock};

use super::pieces::{is_sealed, line, pieces};

/// So much is left of a file that has grown too long.
pub(super) const KEPT_BYTES: usize = 256 * 1024;
/// So much is read, and sealed, at a time.
const READ_BYTES: usize = 64 * 1024;

/// Writes such a file from several streams at once.
#[derive(Clone, Default)]
pub(crate) struct Keeper(Option<Arc<Kept>>);

struct Kept {
    path: PathBuf,
    writer: Option<Writer>,
    /// When it is longer, it is cut.
    longest_bytes: u64,
    /// The file, and its length as far as this keeper knows it.
    file: Mutex<(File, u64)>,
}

impl Keeper {
    /// One that adds to a file. If that can't be opened, nothing is kept: no command fails for it.
    pub(crate) fn of(path: &Path, key: Option<&WriteKey>, longest_bytes: u64) -> Self {
        let file = open(path).and_then(|file| Ok((file.metadata()?.len(), file)));
        let kept = file.map(|(length, file)| Kept {
            path: path.to_owned(),
            writer: key.map(WriteKey::writer),
            longest_bytes,
            file: Mutex::new((file, length)),
        });
        Self(kept.ok().map(Arc::new))
    }

    pub(crate) fn add(&self, bytes: &[u8]) {
        let Some(kept) = &self.0 else { return };
        let sealed = kept
            .writer
            .as_ref()
            .map(|writer| line(&kept.path, writer, bytes));
        let bytes = sealed.as_deref().unwrap_or(bytes);
        let mut held = kept.file.lock().unwrap_or_else(PoisonError::into_inner);
        let (file, length) = &mut *held;
        // A full disk costs the end of the output, and not the command.
        if file.write_all(bytes).is_err() {
            return;
        }
        *length += bytes.len() as u64;
        if *length > kept.longest_bytes && shorten(&kept.path).is_ok() {
            *length = file.metadata().map_or(0, |is| is.len());
        }
    }

    /// Nothing more will be added: only the end stays.
    pub(crate) fn finish(&self) {
        if let Some(kept) = &self.0 {
            // One that can't be shortened stays as it is.
            let _ = shorten(&kept.path);
        }
    }
}

/// Reads a stream to its end, piece by piece.
pub(crate) fn each_read(mut stream: impl Read, mut take: impl FnMut(&[u8])) {
    let mut buffer = vec![0; READ_BYTES];
    loop {
        match stream.read(&mut buffer) {
            Ok(0) => break,
            Ok(read) => take(&buffer[..read]),
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(_) => break,
        }
    }
}

/// Opens such a file, to add to it.
fn open(path: &Path) -> io::Result<File> {
    if let Some(dir) = path.parent() {
        DirBuilder::new().recursive(true).mode(0o700).create(dir)?;
    }
    OpenOptions::new()
        .create(true)
        .append(true)
        .mode(0o600)
        .open(path)
}

/// Leaves the last [`KEPT_BYTES`] of a file, and the whole of a sealed line that they begin within.
fn shorten(path: &Path) -> io::Result<()> {
    change(path, |stored| {
        let cut = stored.len().saturating_sub(KEPT_BYTES);
        let (mut at, mut gone) = (0, 0);
        for piece in pieces(stored) {
            if at + piece.stored.len() > cut {
                if piece.sealed.is_none() {
                    gone += (cut - at) as u64;
                    at = cut;
                }
                break;
            }
            at += piece.stored.len();
            gone += piece.plain_bytes;
        }
        (gone, stored[at..].to_vec())
    })
}

/// Seals what is not.
pub(super) fn seal_earlier(path: &Path, writer: &Writer) -> io::Result<()> {
    let mut begin = Vec::new();
    match File::open(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        file => file?.take(64).read_to_end(&mut begin)?,
    };
    if begin.is_empty() || is_sealed(&begin) {
        return Ok(());
    }
    change(path, |stored| {
        let sealed = pieces(stored).flat_map(|piece| match piece.sealed {
            Some(_) => piece.stored.to_vec(),
            None => {
                let parts = piece.stored.chunks(READ_BYTES);
                parts.flat_map(|part| line(path, writer, part)).collect()
            }
        });
        (0, sealed.collect())
    })
}

/// Replaces what a file contains, so that who has it open adds to the new. Told are also the printed bytes that go with it.
fn change(path: &Path, new: impl FnOnce(&[u8]) -> (u64, Vec<u8>)) -> io::Result<()> {
    let mut held = Gone::hold(path, FlockOperation::LockExclusive)?;
    let mut file = OpenOptions::new().read(true).append(true).open(path)?;
    let mut stored = Vec::new();
    file.read_to_end(&mut stored)?;
    let (gone, new) = new(&stored);
    if new.len() == stored.len() {
        return Ok(());
    }
    held.add(gone)?;
    file.set_len(0)?;
    file.write_all(&new)
}

/// How much of a file has gone, in a small file beside it. Nobody shortens the one while another holds the other.
pub(super) struct Gone {
    file: File,
    pub(super) bytes: u64,
}

impl Gone {
    /// Where it is written.
    pub(super) fn path(of: &Path) -> PathBuf {
        of.with_extension("gone")
    }

    pub(super) fn hold(of: &Path, how: FlockOperation) -> io::Result<Self> {
        let mut file = OpenOptions::new()
            .read(true)
            .write(true)
            .create(true)
            .truncate(false)
            .mode(0o600)
            .open(Self::path(of))?;
        flock(&file, how)?;
        let mut text = String::new();
        file.read_to_string(&mut text)?;
        let bytes = text.trim().parse().unwrap_or_default();
        Ok(Self { file, bytes })
    }

    fn add(&mut self, bytes: u64) -> io::Result<()> {
        self.bytes += bytes;
        // It only grows longer, so that no old digit is left behind it.
        self.file.rewind()?;
        self.file.write_all(self.bytes.to_string().as_bytes())
    }
}
