//! The format of a stored file.
//!
//! An unencrypted file holds its content. An encrypted file is a sequence of chunks, each of which
//! consists of its length (4 bytes, big-endian) and its ciphertext. Chunks are not bound to their
//! file or position, because readers verify the digest of the whole content.

use std::{
    fs::File,
    io::{self, Read, Seek, SeekFrom, Write},
};

use anneal_seal::{Seals, is_sealed};
use bytes::Bytes;

/// Size of the content of every chunk except a file's last, which is shorter and may be empty. Part
/// of the stored format, and of the protocol between members.
pub(super) const CHUNK_BYTES: usize = 256 << 10;
/// A larger length prefix indicates corruption.
const MAX_SEALED_BYTES: usize = CHUNK_BYTES + 1024;
const LENGTH_BYTES: usize = 4;
const ASSOCIATED_DATA: &[u8] = b"chunk of a stored file";

pub(super) fn is_last(chunk: &[u8]) -> bool {
    chunk.len() < CHUNK_BYTES
}

/// Reads the next chunk of unencrypted content.
pub(super) fn read_chunk(content: &mut dyn Read) -> io::Result<Bytes> {
    // An empty vector would grow in many small reads.
    let mut chunk = Vec::with_capacity(16 << 10);
    content.take(CHUNK_BYTES as u64).read_to_end(&mut chunk)?;
    Ok(chunk.into())
}

/// Appends a chunk to a stored file, encrypted if `seals` has keys.
pub(super) fn write_chunk(file: &mut impl Write, seals: &Seals, chunk: &[u8]) -> io::Result<()> {
    if !seals.is_on() {
        return file.write_all(chunk);
    }
    let mut stored = vec![0; LENGTH_BYTES];
    seals.seal_onto(ASSOCIATED_DATA, chunk, &mut stored);
    let length = u32::try_from(stored.len() - LENGTH_BYTES).map_err(io::Error::other)?;
    stored[..LENGTH_BYTES].copy_from_slice(&length.to_be_bytes());
    file.write_all(&stored)
}

/// Reads the chunks of a stored file. Damage is reported as `InvalidData`.
pub(super) struct ChunkReader {
    pub(super) file: File,
    /// Has no keys if the file is unencrypted.
    pub(super) seals: Seals,
}

impl ChunkReader {
    /// Moves to the chunk with the given index.
    pub(super) fn seek(&mut self, index: u64) -> io::Result<()> {
        let stride = if self.seals.is_on() {
            self.file.rewind()?;
            LENGTH_BYTES + self.read_length()?
        } else {
            CHUNK_BYTES
        };
        let offset = index.saturating_mul(stride as u64);
        self.file.seek(SeekFrom::Start(offset)).map(drop)
    }

    pub(super) fn next_chunk(&mut self) -> io::Result<Bytes> {
        if !self.seals.is_on() {
            return read_chunk(&mut self.file);
        }
        let mut sealed = vec![0; self.read_length()?];
        self.fill(&mut sealed)?;
        if !is_sealed(&sealed) {
            return Err(damaged());
        }
        let chunk = self.seals.unseal(ASSOCIATED_DATA, sealed);
        chunk.map(Bytes::from).map_err(|_| damaged())
    }

    fn read_length(&mut self) -> io::Result<usize> {
        let mut length = [0; LENGTH_BYTES];
        self.fill(&mut length)?;
        let length = u32::from_be_bytes(length) as usize;
        if length > MAX_SEALED_BYTES {
            return Err(damaged());
        }
        Ok(length)
    }

    fn fill(&mut self, bytes: &mut [u8]) -> io::Result<()> {
        let read = self.file.read_exact(bytes);
        read.map_err(|error| match error.kind() {
            io::ErrorKind::UnexpectedEof => damaged(),
            _ => error,
        })
    }
}

pub(super) fn damaged() -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, "a stored file is damaged")
}
