//! Corrupts a member's write-ahead log (WAL) to simulate a power failure or a faulty disk.
//!
//! This module depends on RocksDB's on-disk format (see "Write Ahead Log File Format" in the
//! RocksDB wiki):
//!
//! - The file consists of 32 KiB blocks of fragments. A block is padded if the remaining space is
//!   too small for a header.
//! - A fragment header holds a checksum (4 bytes), a length (2 bytes) and a type (1 byte).
//! - A record is either a full fragment (type 1), or a first fragment (2), any middle fragments (3)
//!   and a last fragment (4).
//! - Each record is a write batch: the sequence number of the first write (8 bytes), the write
//!   count (4 bytes), and the writes, each with a tag and a column family ID.

use std::{
    fs::{self, OpenOptions},
    io::{self, Write},
    ops::Range,
    path::{Path, PathBuf},
};

const BLOCK_BYTES: usize = 32 << 10;
const HEADER_BYTES: usize = 7;
/// Offset of the length field in a fragment header.
const LENGTH_OFFSET: usize = 4;
/// Size in bytes of the batch header that precedes the first write.
const BATCH_HEADER_BYTES: usize = 12;
/// The two bytes that identify a WAL write as a Raft entry. The first byte is RocksDB's tag for a
/// write to a column family. The second is the ID of the column family for Raft entries, which
/// members create first.
const ENTRY_WRITE_PREFIX: [u8; 2] = [5, 1];

/// Ways to corrupt a record that was already flushed to disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Damage {
    /// A bit in the payload is flipped.
    Flipped,
    /// The length field points past the end of the file, so the record looks like an incomplete
    /// write.
    Endless,
    /// The file is truncated just before the record.
    CutOff,
}

/// The active RocksDB WAL file in a member's data directory.
#[derive(Debug)]
pub struct Wal {
    path: PathBuf,
    bytes: Vec<u8>,
}

/// A WAL record, as the byte ranges of its fragments including their headers.
#[derive(Debug, PartialEq, Eq)]
struct Record {
    fragments: Vec<Range<usize>>,
    holds_entries: bool,
}

impl Wal {
    /// Reads the newest WAL file in `data_dir`. The member must not be writing to the file.
    ///
    /// # Errors
    ///
    /// Returns an error if no WAL file exists.
    pub fn newest_of(data_dir: &Path) -> io::Result<Self> {
        let mut logs: Vec<PathBuf> = Vec::new();
        for entry in fs::read_dir(data_dir.join("raft"))? {
            let path = entry?.path();
            if path.extension().is_some_and(|extension| extension == "log") {
                logs.push(path);
            }
        }
        let not_found = || io::Error::other("no RocksDB WAL file found in the data directory");
        let path = logs.into_iter().max().ok_or_else(not_found)?;
        let bytes = fs::read(&path)?;
        Ok(Self { path, bytes })
    }

    /// Appends a record header and a partial payload, simulating a crash during a write.
    pub fn append_partial_record(&self) -> io::Result<()> {
        let mut file = OpenOptions::new().append(true).open(&self.path)?;
        file.write_all(&[1, 2, 3, 4, 0, 16, 1, 7, 7, 7, 7, 7])
    }

    /// Truncates the file halfway through the last fragment of the last record.
    ///
    /// # Errors
    ///
    /// Returns an error if the WAL has no records.
    pub fn tear_last(&self) -> io::Result<()> {
        let records = self.records();
        let last = records.last().and_then(|record| record.fragments.last());
        let last = last.ok_or_else(|| io::Error::other("the WAL has no records"))?;
        self.truncate(last.start + (last.len() - HEADER_BYTES) / 2 + HEADER_BYTES)
    }

    /// Corrupts the second-to-last WAL record that contains Raft entries.
    ///
    /// The last such record might be an unfinished write. The second-to-last is known to have been
    /// flushed, because more Raft entries were written after it.
    ///
    /// # Errors
    ///
    /// Returns an error if fewer than two records contain entries.
    pub fn damage(&mut self, damage: Damage) -> io::Result<()> {
        let records = self.records();
        let mut with_entries = records.iter().rev().filter(|record| record.holds_entries);
        let not_found = || io::Error::other("the WAL has fewer than two records with Raft entries");
        let record = with_entries.nth(1).ok_or_else(not_found)?;
        let (first, end) = (record.fragments[0].clone(), self.bytes.len());
        match damage {
            Damage::Flipped => self.bytes[first.end - 1] ^= 0x10,
            Damage::Endless => {
                let too_long = u16::try_from(end - first.start + 1).unwrap_or(u16::MAX);
                let length = first.start + LENGTH_OFFSET..first.start + LENGTH_OFFSET + 2;
                self.bytes[length].copy_from_slice(&too_long.to_le_bytes());
            }
            Damage::CutOff => return self.truncate(first.start),
        }
        fs::write(&self.path, &self.bytes)
    }

    fn truncate(&self, length: usize) -> io::Result<()> {
        let file = OpenOptions::new().write(true).open(&self.path)?;
        file.set_len(length as u64)
    }

    fn records(&self) -> Vec<Record> {
        let mut records: Vec<Record> = Vec::new();
        let mut at = 0;
        while at + HEADER_BYTES <= self.bytes.len() {
            let room = BLOCK_BYTES - at % BLOCK_BYTES;
            if room < HEADER_BYTES {
                at += room;
                continue;
            }
            let header = &self.bytes[at..at + HEADER_BYTES];
            let length = usize::from(u16::from_le_bytes([
                header[LENGTH_OFFSET],
                header[LENGTH_OFFSET + 1],
            ]));
            let fragment = at..at + HEADER_BYTES + length;
            let Some(data) = self.bytes.get(at + HEADER_BYTES..fragment.end) else {
                break;
            };
            at = fragment.end;
            match header[HEADER_BYTES - 1] {
                1 | 2 => records.push(Record {
                    fragments: vec![fragment],
                    holds_entries: data.get(BATCH_HEADER_BYTES..BATCH_HEADER_BYTES + 2)
                        == Some(&ENTRY_WRITE_PREFIX),
                }),
                3 | 4 => {
                    if let Some(record) = records.last_mut() {
                        record.fragments.push(fragment);
                    }
                }
                _ => break,
            }
        }
        records
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn fragment(kind: u8, data: &[u8]) -> Vec<u8> {
        let length = u16::try_from(data.len()).unwrap().to_le_bytes();
        [&[9; 4][..], &length, &[kind], data].concat()
    }

    fn batch(family: u8, length: usize) -> Vec<u8> {
        let mut batch = vec![0; BATCH_HEADER_BYTES];
        batch.extend([ENTRY_WRITE_PREFIX[0], family]);
        batch.resize(length, 0);
        batch
    }

    #[test]
    fn records_are_found_across_blocks() {
        let mut bytes = fragment(1, &batch(1, BLOCK_BYTES - 2 * HEADER_BYTES - 20 - 3));
        bytes.extend(fragment(1, &batch(2, 20)));
        // Padding: the rest of the block is too small for a header.
        bytes.extend([0; 3]);
        bytes.extend(fragment(2, &batch(1, BLOCK_BYTES - HEADER_BYTES)));
        bytes.extend(fragment(4, &[0; 5]));
        let wal = Wal {
            path: PathBuf::new(),
            bytes,
        };
        let records = wal.records();
        let holds: Vec<_> = records.iter().map(|one| one.holds_entries).collect();
        assert_eq!(holds, [true, false, true]);
        let last = [
            BLOCK_BYTES..2 * BLOCK_BYTES,
            2 * BLOCK_BYTES..2 * BLOCK_BYTES + HEADER_BYTES + 5,
        ];
        assert_eq!(records[2].fragments, last);
    }
}
