//! Streaming reader and writer for the backup file format.
//!
//! Every record carries a checksum, so a truncated or corrupt file is always rejected. The contents
//! of the database files and the stored files are opaque to this module.

use std::{
    fs::File,
    io::{self, BufReader, BufWriter, Read, Write},
    path::{Path, PathBuf},
};

use anneal_proto::backup::v1::{self as proto, Head, part::Part as Released};
use bytes::Bytes;
use prost::Message;

use crate::storage::state::verify_rows;

/// Magic bytes at the start of a backup file. The number is the format version.
const MAGIC: &[u8] = b"anneal backup 1\n";
/// Prefix of the magic bytes that is common to all format versions.
const MAGIC_PREFIX: &[u8] = b"anneal backup ";
const CHUNK_BYTES: usize = 256 << 10;
/// Upper limit on the size of a record. A larger length prefix indicates corruption.
const MAX_PART_BYTES: u32 = 4 << 20;

/// A record. [`Released`] is public and exhaustive, so it cannot gain variants.
enum Part {
    Head(Box<Head>),
    File(proto::File),
    StoredFile(u64),
    Data(Bytes),
    End(proto::End),
}

impl Part {
    fn into_proto(self) -> proto::Part {
        let (part, stored_file) = match self {
            Self::Head(head) => (Some(Released::Head(*head)), None),
            Self::File(file) => (Some(Released::File(file)), None),
            Self::StoredFile(bytes) => (None, Some(bytes)),
            Self::Data(data) => (Some(Released::Data(data)), None),
            Self::End(end) => (Some(Released::End(end)), None),
        };
        proto::Part { part, stored_file }
    }

    fn from_proto(record: proto::Part) -> Option<Self> {
        Some(match record.part {
            Some(Released::Head(head)) => Self::Head(head.into()),
            Some(Released::File(file)) => Self::File(file),
            Some(Released::Data(data)) => Self::Data(data),
            Some(Released::End(end)) => Self::End(end),
            None => Self::StoredFile(record.stored_file?),
        })
    }
}

/// Writes a backup of the database files in the directory `rows`, and of the `stored` files.
pub(crate) fn write(
    out: &mut impl Write,
    head: Head,
    rows: &Path,
    stored: impl IntoIterator<Item = io::Result<File>>,
) -> io::Result<()> {
    // The client receives each write as a message, and stored files can be tiny.
    let mut out = BufWriter::with_capacity(CHUNK_BYTES, out);
    out.write_all(MAGIC)?;
    write_part(&mut out, Part::Head(head.into()))?;
    let mut paths = Vec::new();
    for entry in std::fs::read_dir(rows)? {
        paths.push(entry?.path());
    }
    paths.sort();
    let mut end = proto::End::default();
    for path in paths {
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        let name = name.into_owned();
        let start = |bytes| Part::File(proto::File { name, bytes });
        write_file(&mut out, File::open(&path)?, start, &mut end)?;
    }
    for file in stored {
        write_file(&mut out, file?, Part::StoredFile, &mut end)?;
    }
    write_part(&mut out, Part::End(end))?;
    out.flush()
}

/// Writes the part that `start` builds from the file's size, and then the file's content.
fn write_file(
    out: &mut impl Write,
    mut file: File,
    start: impl FnOnce(u64) -> Part,
    totals: &mut proto::End,
) -> io::Result<()> {
    let bytes = file.metadata()?.len();
    totals.files += 1;
    totals.bytes += bytes;
    write_part(out, start(bytes))?;
    loop {
        let mut chunk = Vec::new();
        let mut next = Read::take(&mut file, CHUNK_BYTES as u64);
        if next.read_to_end(&mut chunk)? == 0 {
            return Ok(());
        }
        write_part(out, Part::Data(chunk.into()))?;
    }
}

fn write_part(out: &mut impl Write, part: Part) -> io::Result<()> {
    let part = part.into_proto().encode_to_vec();
    let length = u32::try_from(part.len()).map_err(io::Error::other)?;
    out.write_all(&length.to_be_bytes())?;
    out.write_all(&crc32c::crc32c(&part).to_be_bytes())?;
    out.write_all(&part)
}

/// Reader for a backup file, positioned after the header.
pub struct BackupReader {
    reader: BufReader<File>,
    /// The directory into which the files of the file store are extracted, if any.
    stored_files: Option<PathBuf>,
}

impl BackupReader {
    /// Opens a backup file and reads its header.
    pub fn open(path: &Path) -> io::Result<(Head, Self)> {
        let mut from = BufReader::new(File::open(path)?);
        let mut magic = [0; MAGIC.len()];
        let read_result = from.read_exact(&mut magic);
        if read_result.is_err() || magic != MAGIC {
            return Err(invalid_backup(if magic.starts_with(MAGIC_PREFIX) {
                "the backup was written by a newer release"
            } else {
                "the file is not an Anneal backup"
            }));
        }
        let mut reading = Self {
            reader: from,
            stored_files: None,
        };
        match reading.next_part()? {
            Part::Head(head) => Ok((*head, reading)),
            _ => Err(invalid_backup("the backup header is missing")),
        }
    }

    /// Also extracts the files of the file store, into a directory that is created if the backup
    /// has any. These files are not synced.
    #[must_use]
    pub fn with_stored_files(self, to: PathBuf) -> Self {
        let stored_files = Some(to);
        Self {
            stored_files,
            ..self
        }
    }

    /// Extracts the files into the directory `to`, and reads every row. Earlier releases copied
    /// damaged tables into backups without noticing.
    pub fn extract_verified(self, to: &Path) -> io::Result<()> {
        self.unpack(Some(to))?;
        verify_rows(to)
    }

    /// Reads the remaining records and verifies their checksums. If `to` is given, extracts the
    /// files into that directory.
    pub fn unpack(mut self, to: Option<&Path>) -> io::Result<()> {
        let mut read = proto::End::default();
        // The file being extracted and the number of bytes still expected.
        let mut file: Option<(Option<File>, u64)> = None;
        // The database files come first, and only they are synced.
        let mut is_stored = false;
        loop {
            let part = self.next_part()?;
            let is_complete = file.as_ref().is_none_or(|(_, remaining)| *remaining == 0);
            match part {
                Part::Data(data) => {
                    let (file, remaining) = file.as_mut().ok_or_else(out_of_order)?;
                    let length = data.len() as u64;
                    *remaining = remaining.checked_sub(length).ok_or_else(out_of_order)?;
                    read.bytes += length;
                    if let Some(file) = file {
                        file.write_all(&data)?;
                    }
                }
                Part::File(next) if is_complete && !is_stored => {
                    flush(file.take())?;
                    read.files += 1;
                    let created =
                        to.map(|to| File::create_new(to.join(validate_file_name(&next.name)?)));
                    file = Some((created.transpose()?, next.bytes));
                }
                Part::StoredFile(bytes) if is_complete => {
                    flush(file.take().filter(|_| !is_stored))?;
                    is_stored = true;
                    read.files += 1;
                    file = Some((self.create_stored_file(read.files)?, bytes));
                }
                Part::End(end) if is_complete && end == read => {
                    flush(file.take().filter(|_| !is_stored))?;
                    return match self.reader.read(&mut [0])? {
                        0 => Ok(()),
                        _ => Err(invalid_backup(
                            "the backup has trailing data after its end marker",
                        )),
                    };
                }
                Part::Head(_) | Part::File(_) | Part::StoredFile(_) | Part::End(_) => {
                    return Err(out_of_order());
                }
            }
        }
    }

    fn create_stored_file(&self, number: u32) -> io::Result<Option<File>> {
        let Some(directory) = &self.stored_files else {
            return Ok(None);
        };
        std::fs::create_dir_all(directory)?;
        File::create_new(directory.join(number.to_string())).map(Some)
    }

    fn next_part(&mut self) -> io::Result<Part> {
        let mut sizes = [[0; 4]; 2];
        for size in &mut sizes {
            self.fill(size)?;
        }
        let [length, crc] = sizes.map(u32::from_be_bytes);
        if length > MAX_PART_BYTES {
            return Err(invalid_backup("a backup record exceeds the maximum size"));
        }
        let mut part = vec![0; length as usize];
        self.fill(&mut part)?;
        if crc32c::crc32c(&part) != crc {
            return Err(invalid_backup("checksum mismatch in a backup record"));
        }
        let part = proto::Part::decode(Bytes::from(part));
        let part = part.map_err(|_| invalid_backup("a backup record cannot be decoded"))?;
        Part::from_proto(part)
            .ok_or_else(|| invalid_backup("the backup was written by a newer release"))
    }

    fn fill(&mut self, bytes: &mut [u8]) -> io::Result<()> {
        let read = self.reader.read_exact(bytes);
        read.map_err(|error| match error.kind() {
            io::ErrorKind::UnexpectedEof => invalid_backup("the backup is truncated"),
            _ => error,
        })
    }
}

fn flush(file: Option<(Option<File>, u64)>) -> io::Result<()> {
    match file {
        Some((Some(file), _)) => file.sync_all(),
        _ => Ok(()),
    }
}

/// Rejects file names that could escape the target directory.
fn validate_file_name(name: &str) -> io::Result<&str> {
    let is_plain = |character: char| character.is_ascii_alphanumeric() || "-_.".contains(character);
    if name.chars().all(is_plain) && !name.starts_with('.') && !name.is_empty() {
        Ok(name)
    } else {
        Err(invalid_backup("the backup contains an invalid file name"))
    }
}

fn out_of_order() -> io::Error {
    invalid_backup("the backup records are out of order")
}

fn invalid_backup(reason: &str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, reason)
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    fn backup() -> (tempfile::TempDir, Vec<u8>) {
        let root = tempfile::tempdir().unwrap();
        let rows = root.path().join("rows");
        fs::create_dir(&rows).unwrap();
        fs::write(rows.join("1.sst"), vec![7; CHUNK_BYTES + 5]).unwrap();
        fs::write(rows.join("CURRENT"), b"").unwrap();
        let mut out = Vec::new();
        let head = Head {
            cluster_id: "c".into(),
            ..Head::default()
        };
        let stored = root.path().join("stored");
        fs::write(&stored, b"stored").unwrap();
        write(&mut out, head, &rows, [File::open(stored)]).unwrap();
        (root, out)
    }

    fn read(root: &Path, bytes: &[u8]) -> io::Result<Head> {
        let file = root.join("backup");
        fs::write(&file, bytes)?;
        let (head, rest) = BackupReader::open(&file)?;
        rest.unpack(None)?;
        Ok(head)
    }

    #[test]
    fn backup_round_trips() {
        let (root, bytes) = backup();
        assert_eq!(read(root.path(), &bytes).unwrap().cluster_id, "c");
        let to = root.path().join("to");
        fs::create_dir(&to).unwrap();
        let (_, rest) = BackupReader::open(&root.path().join("backup")).unwrap();
        let rest = rest.with_stored_files(root.path().join("files"));
        rest.unpack(Some(&to)).unwrap();
        assert_eq!(fs::read(root.path().join("files/3")).unwrap(), b"stored");
        assert_eq!(
            fs::read(to.join("1.sst")).unwrap(),
            vec![7; CHUNK_BYTES + 5]
        );
        assert_eq!(fs::read(to.join("CURRENT")).unwrap(), b"");
    }

    #[test]
    fn truncated_corrupted_or_extended_backup_is_rejected() {
        let (root, bytes) = backup();
        for end in (0..bytes.len()).step_by(997).chain([bytes.len() - 1]) {
            assert!(
                read(root.path(), &bytes[..end]).is_err(),
                "truncation at byte {end} was not detected"
            );
        }
        for at in (0..bytes.len()).step_by(1009) {
            let mut other = bytes.clone();
            other[at] ^= 4;
            assert!(
                read(root.path(), &other).is_err(),
                "corruption at byte {at} was not detected"
            );
        }
        let mut longer = bytes.clone();
        longer.push(0);
        assert!(read(root.path(), &longer).is_err());
    }

    #[test]
    fn file_names_cannot_escape_target_directory() {
        for name in ["", ".", "..", "../x", "/etc/x", "a b"] {
            assert!(validate_file_name(name).is_err(), "{name}");
        }
        assert_eq!(validate_file_name("000123.sst").unwrap(), "000123.sst");
    }
}
