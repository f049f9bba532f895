//! The file of a backup, written and read piece by piece, with nothing taken for whole that is not.
//!
//! Knows nothing of what the rows mean.

use std::{
    fs::File,
    io::{self, BufReader, Read, Write},
    path::Path,
};

use anneal_proto::backup::v1::{self as proto, Head, part::Part};
use bytes::Bytes;
use prost::Message;

/// What it begins with; another number is another form.
const BEGINS: &[u8] = b"anneal backup 1\n";
/// The same, of whichever form.
const BEGINS_ANY: &[u8] = b"anneal backup ";
const PIECE_BYTES: usize = 256 << 10;
/// More than any part has.
const PART_BYTES: u32 = 4 << 20;

/// Writes a backup of the rows in this directory.
pub(crate) fn write(out: &mut impl Write, head: Head, rows: &Path) -> io::Result<()> {
    out.write_all(BEGINS)?;
    let mut put = |part| {
        let part = proto::Part { part: Some(part) }.encode_to_vec();
        let length = u32::try_from(part.len()).map_err(io::Error::other)?;
        out.write_all(&length.to_be_bytes())?;
        out.write_all(&crc32c::crc32c(&part).to_be_bytes())?;
        out.write_all(&part)
    };
    put(Part::Head(head))?;
    let mut paths = Vec::new();
    for entry in std::fs::read_dir(rows)? {
        paths.push(entry?.path());
    }
    paths.sort();
    let mut end = proto::End::default();
    for path in paths {
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        let mut file = File::open(&path)?;
        let bytes = file.metadata()?.len();
        end.files += 1;
        end.bytes += bytes;
        put(Part::File(proto::File {
            name: name.into_owned(),
            bytes,
        }))?;
        let mut piece = vec![0; PIECE_BYTES];
        loop {
            match file.read(&mut piece)? {
                0 => break,
                length => put(Part::Data(Bytes::copy_from_slice(&piece[..length])))?,
            }
        }
    }
    put(Part::End(end))?;
    out.flush()
}

/// A backup that is being read.
pub struct Reading {
    from: BufReader<File>,
}

impl Reading {
    /// Opens a backup, and reads what it says of itself.
    pub fn open(path: &Path) -> io::Result<(Head, Self)> {
        let mut from = BufReader::new(File::open(path)?);
        let mut begins = [0; BEGINS.len()];
        let whole = from.read_exact(&mut begins);
        if whole.is_err() || begins != BEGINS {
            return Err(damaged(match begins.starts_with(BEGINS_ANY) {
                true => "a newer release has written it",
                false => "it is no backup of Anneal",
            }));
        }
        let mut reading = Self { from };
        match reading.next()? {
            Part::Head(head) => Ok((head, reading)),
            _ => Err(damaged("it says nothing of itself")),
        }
    }

    /// Reads the rest, whose checksums are all looked at, and puts the files into a directory if one is given.
    pub fn unpack(mut self, to: Option<&Path>) -> io::Result<()> {
        let mut read = proto::End::default();
        // What is written to, and how much of it is still to come.
        let mut file: Option<(Option<File>, u64)> = None;
        loop {
            let part = self.next()?;
            let is_whole = file.as_ref().is_none_or(|(_, left)| *left == 0);
            match part {
                Part::Data(data) => {
                    let (file, left) = file.as_mut().ok_or_else(misplaced)?;
                    let length = data.len() as u64;
                    *left = left.checked_sub(length).ok_or_else(misplaced)?;
                    read.bytes += length;
                    if let Some(file) = file {
                        file.write_all(&data)?;
                    }
                }
                Part::File(next) if is_whole => {
                    flush(file.take())?;
                    read.files += 1;
                    let made = to.map(|to| File::create_new(to.join(plain_name(&next.name)?)));
                    file = Some((made.transpose()?, next.bytes));
                }
                Part::End(end) if is_whole && end == read => {
                    flush(file.take())?;
                    return match self.from.read(&mut [0])? {
                        0 => Ok(()),
                        _ => Err(damaged("something follows its end")),
                    };
                }
                Part::Head(_) | Part::File(_) | Part::End(_) => return Err(misplaced()),
            }
        }
    }

    fn next(&mut self) -> io::Result<Part> {
        let mut sizes = [[0; 4]; 2];
        for size in &mut sizes {
            self.fill(size)?;
        }
        let [length, crc] = sizes.map(u32::from_be_bytes);
        if length > PART_BYTES {
            return Err(damaged("a part of it is too long to be one"));
        }
        let mut part = vec![0; length as usize];
        self.fill(&mut part)?;
        if crc32c::crc32c(&part) != crc {
            return Err(damaged("a checksum does not fit"));
        }
        let part = proto::Part::decode(Bytes::from(part));
        let part = part.map_err(|_| damaged("a part of it can't be read"))?;
        part.part
            .ok_or_else(|| damaged("a newer release has written it"))
    }

    fn fill(&mut self, bytes: &mut [u8]) -> io::Result<()> {
        let read = self.from.read_exact(bytes);
        read.map_err(|error| match error.kind() {
            io::ErrorKind::UnexpectedEof => damaged("its end is missing"),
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

/// Nothing may lead out of the directory.
fn plain_name(name: &str) -> io::Result<&str> {
    let is_plain = |letter: char| letter.is_ascii_alphanumeric() || "-_.".contains(letter);
    match name.chars().all(is_plain) && !name.starts_with('.') && !name.is_empty() {
        true => Ok(name),
        false => Err(damaged("a file in it has a name that none of ours has")),
    }
}

fn misplaced() -> io::Error {
    damaged("its parts are not in their order")
}

fn damaged(why: &str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, why)
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    fn backup() -> (tempfile::TempDir, Vec<u8>) {
        let root = tempfile::tempdir().unwrap();
        let rows = root.path().join("rows");
        fs::create_dir(&rows).unwrap();
        fs::write(rows.join("1.sst"), vec![7; PIECE_BYTES + 5]).unwrap();
        fs::write(rows.join("CURRENT"), b"").unwrap();
        let mut out = Vec::new();
        let head = Head {
            cluster_id: "c".into(),
            ..Head::default()
        };
        write(&mut out, head, &rows).unwrap();
        (root, out)
    }

    fn read(root: &Path, bytes: &[u8]) -> io::Result<Head> {
        let file = root.join("backup");
        fs::write(&file, bytes)?;
        let (head, rest) = Reading::open(&file)?;
        rest.unpack(None)?;
        Ok(head)
    }

    #[test]
    fn what_was_written_comes_back() {
        let (root, bytes) = backup();
        assert_eq!(read(root.path(), &bytes).unwrap().cluster_id, "c");
        let to = root.path().join("to");
        fs::create_dir(&to).unwrap();
        let (_, rest) = Reading::open(&root.path().join("backup")).unwrap();
        rest.unpack(Some(&to)).unwrap();
        assert_eq!(
            fs::read(to.join("1.sst")).unwrap(),
            vec![7; PIECE_BYTES + 5]
        );
        assert_eq!(fs::read(to.join("CURRENT")).unwrap(), b"");
    }

    #[test]
    fn nothing_is_taken_for_whole_that_is_not() {
        let (root, bytes) = backup();
        for end in (0..bytes.len()).step_by(997).chain([bytes.len() - 1]) {
            assert!(read(root.path(), &bytes[..end]).is_err(), "cut at {end}");
        }
        for at in (0..bytes.len()).step_by(1009) {
            let mut other = bytes.clone();
            other[at] ^= 4;
            assert!(read(root.path(), &other).is_err(), "changed at {at}");
        }
        let mut longer = bytes.clone();
        longer.push(0);
        assert!(read(root.path(), &longer).is_err());
    }

    #[test]
    fn files_stay_within_their_directory() {
        for name in ["", ".", "..", "../x", "/etc/x", "a b"] {
            assert!(plain_name(name).is_err(), "{name}");
        }
        assert_eq!(plain_name("000123.sst").unwrap(), "000123.sst");
    }
}
