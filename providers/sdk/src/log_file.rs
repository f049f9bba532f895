//! Log files for the output of commands and processes. The output may contain secrets, so the files
//! are readable only by the owner and are encrypted if the host has a key.
//!
//! A log that grows too large is truncated at the start. A sidecar file counts the discarded bytes,
//! so that a reader's offset stays valid.

mod segments;
mod writer;

use std::fs;
use std::io;
use std::path::PathBuf;
use std::time::SystemTime;

use anneal_mask::ELLIPSIS;
use anneal_seal::{Seals, WriteKey};
use rustix::fs::FlockOperation;

use crate::failure::{Failure, FailureClass};
use crate::truncate;
use segments::parse_segments;
use writer::DiscardedBytes;
pub use writer::{LogWriter, for_each_chunk};

/// The line inserted when output was discarded before a slow reader could fetch it.
const GAP_MARKER: &str = "--- some output was discarded here\n";

/// Selects a part of an instance's output.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LogsRequest<'a> {
    /// The `end` cursor of an earlier response, to read the output that follows. If empty, the tail
    /// of the log is returned.
    pub after: &'a str,
    /// The maximum number of output bytes to return, excluding process status lines.
    pub max_bytes: usize,
    /// Whether to hold back an incomplete last line until the next request.
    pub whole_lines: bool,
}

/// Output that an instance produced on this host. May contain secrets.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Logs {
    /// The output text.
    pub text: String,
    /// The cursor at the end of `text`, for [`LogsRequest::after`].
    pub end: String,
    /// The time of the most recent output.
    pub changed: SystemTime,
}

/// Marks how far a client has read an instance's logs.
///
/// `offset` is a position in the log `file`, and also counts bytes that truncation has since
/// removed. `status_digest` identifies the last process status line that the client received.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LogCursor {
    /// The name of the log that `offset` refers to.
    pub file: String,
    /// The position after the last byte that the client has read.
    pub offset: u64,
    /// Identifies the last status that the client has seen.
    pub status_digest: String,
}

impl LogCursor {
    /// Parses a cursor. Returns `None` if `text` is empty or malformed.
    pub fn parse(text: &str) -> Option<Self> {
        let mut parts = text.split('.');
        let cursor = Self {
            file: parts.next()?.to_owned(),
            offset: parts.next()?.parse().ok()?,
            status_digest: parts.next()?.to_owned(),
        };
        parts.next().is_none().then_some(cursor)
    }

    /// Returns the text that [`Self::parse`] reads.
    pub fn encode(&self) -> String {
        format!("{}.{}.{}", self.file, self.offset, self.status_digest)
    }
}

/// Converts an error from reading a log into a transient failure.
pub fn log_read_failure(error: io::Error) -> Failure {
    let message = format!("cannot read the log: {error}");
    Failure::nothing_done(FailureClass::Transient, message)
}

/// A range of output read from a log file.
#[derive(Debug)]
pub struct LogChunk {
    /// The output, decrypted.
    pub text: String,
    /// The offset of the end of the chunk, including bytes discarded by truncation.
    pub end: u64,
    /// Whether more output follows this chunk.
    pub has_more: bool,
    /// When the log was last written.
    pub modified: SystemTime,
}

/// The engine's handle to a log file.
#[derive(Clone, Debug)]
pub struct LogFile {
    path: PathBuf,
    seals: Seals,
}

impl LogFile {
    /// Returns the log at `path`, which is encrypted if `seals` has keys.
    pub fn at(path: PathBuf, seals: &Seals) -> Self {
        let seals = seals.clone();
        Self { path, seals }
    }

    /// Returns whether the log's file exists.
    pub fn exists(&self) -> bool {
        self.path.exists()
    }

    /// Returns the key with which writers encrypt output, or `None` if encryption is disabled.
    pub fn key(&self) -> Option<WriteKey> {
        self.seals.write_key()
    }

    pub(crate) fn remove(&self) {
        for file in [self.path.clone(), DiscardedBytes::path(&self.path)] {
            // Ignore errors. A leftover file is removed later, when old logs expire.
            let _ = fs::remove_file(file);
        }
    }

    /// Encrypts output that was logged before an encryption key was configured.
    pub fn seal_plaintext(&self) -> io::Result<()> {
        match self.seals.write_key() {
            Some(key) => writer::seal_plaintext(&self.path, &key.writer()),
            None => Ok(()),
        }
    }

    /// Reads up to `max` bytes from offset `after`, or the last `max` bytes if `after` is `None`.
    /// Returns `None` if the file does not exist.
    pub fn read_chunk(
        &self,
        after: Option<u64>,
        max: u64,
        to_whole_line: bool,
    ) -> io::Result<Option<LogChunk>> {
        let metadata = match fs::metadata(&self.path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            metadata => metadata?,
        };
        let held = DiscardedBytes::lock(&self.path, FlockOperation::LockShared)?;
        let (discarded, stored) = (held.bytes, fs::read(&self.path)?);
        drop(held);
        let last = discarded
            + parse_segments(&stored)
                .map(|piece| piece.plain_bytes)
                .sum::<u64>();
        // An offset past the end refers to an earlier file with the same name, so restart at 0.
        let after = after.map(|after| if after > last { 0 } else { after });
        let begin = after.unwrap_or(last.saturating_sub(max)).max(discarded);
        let mut bytes = self.decrypt_range(&stored, begin - discarded, max)?;
        let mut end = begin + bytes.len() as u64;
        let is_cut_off = end < last;
        if to_whole_line || is_cut_off {
            let whole = bytes.iter().rposition(|byte| *byte == b'\n');
            let whole = whole.map_or(0, |newline| newline + 1);
            // Drop the incomplete last line, unless that line fills the whole chunk. A line longer
            // than `max` has to be returned in pieces.
            if whole > 0 || (bytes.len() as u64) < max {
                end -= (bytes.len() - whole) as u64;
                bytes.truncate(whole);
            }
        }
        let text = match after {
            Some(after) if after < begin => format!("{GAP_MARKER}{}", skip_partial_line(&bytes)),
            None if begin > 0 => skip_partial_line(&bytes),
            _ => String::from_utf8_lossy(&bytes).into_owned(),
        };
        Ok(Some(LogChunk {
            text,
            end,
            has_more: is_cut_off,
            modified: metadata.modified()?,
        }))
    }

    /// Returns up to `max` plaintext bytes of `stored`, after skipping the first `skipped` bytes.
    fn decrypt_range(&self, stored: &[u8], skipped: u64, max: u64) -> io::Result<Vec<u8>> {
        let mut bytes = Vec::new();
        let mut at = 0;
        for piece in parse_segments(stored) {
            let begin = at;
            at += piece.plain_bytes;
            let room = max - bytes.len() as u64;
            if at <= skipped {
                continue;
            } else if room == 0 {
                break;
            }
            let opened = piece.plaintext(&self.path, &self.seals)?;
            let from = usize::try_from(skipped.saturating_sub(begin)).unwrap_or(usize::MAX);
            let wanted = &opened[from.min(opened.len())..];
            let room = usize::try_from(room).unwrap_or(usize::MAX);
            bytes.extend_from_slice(&wanted[..wanted.len().min(room)]);
        }
        Ok(bytes)
    }

    /// Returns the last lines that fit in `max` bytes, or an empty string if the log is missing or
    /// unreadable.
    pub fn tail(&self, max: u64) -> String {
        let text = match self.read_chunk(None, max, false) {
            // A cut between two lines can still split a multi-line secret.
            Ok(Some(part)) if part.end > max && !part.text.starts_with(ELLIPSIS) => {
                format!("{ELLIPSIS}{}", part.text)
            }
            Ok(Some(part)) => part.text,
            Ok(None) | Err(_) => String::new(),
        };
        // Replacing invalid UTF-8 can make the text longer than `max`, so truncate again.
        truncate::tail(text.trim_end(), usize::try_from(max).unwrap_or(usize::MAX))
    }

    /// Appends `line` on a line of its own, terminating an incomplete last line first.
    pub(crate) fn append_line(&self, writer: &LogWriter, line: &str) {
        let last = self.read_chunk(None, 1, false);
        let is_within_line =
            last.is_ok_and(|last| last.is_some_and(|last| !matches!(&*last.text, "" | "\n")));
        let begin = if is_within_line { "\n" } else { "" };
        writer.append(format!("{begin}{line}\n").as_bytes());
    }
}

/// Drops the first line of `end`, the tail of a log, because that line may start in the middle of a
/// secret. If `end` has only one line, the line is kept and marked as truncated.
fn skip_partial_line(end: &[u8]) -> String {
    let text = String::from_utf8_lossy(end);
    match text.split_once('\n') {
        Some((_, rest)) if !rest.is_empty() => rest.to_owned(),
        _ if matches!(&*text, "" | "\n") => text.into_owned(),
        _ => truncate::decode_tail(end),
    }
}

#[cfg(test)]
mod tests {
    use std::io::Write as _;

    use anneal_seal::Master;
    use tempfile::TempDir;

    use super::*;

    const TEST_MAX_BYTES: u64 = 1024 * 1024;

    /// Returns a plaintext log and an encrypted log.
    fn plain_and_sealed(dir: &TempDir) -> [LogFile; 2] {
        let master = Master::from_secret(&"a".repeat(32)).unwrap();
        let seals = Seals::open(&dir.path().join("keys"), &[master]).unwrap();
        [("open", Seals::default()), ("sealed", seals)]
            .map(|(name, seals)| LogFile::at(dir.path().join(name).join("log"), &seals))
    }

    fn writer(log: &LogFile) -> LogWriter {
        LogWriter::open(&log.path, log.key().as_ref(), TEST_MAX_BYTES)
    }

    #[test]
    fn truncation_keeps_the_tail() {
        let dir = tempfile::tempdir().unwrap();
        for log in plain_and_sealed(&dir) {
            let writer = writer(&log);
            let line = vec![b'x'; 64 * 1024];
            for _ in 0..40 {
                writer.append(&line);
                assert!(fs::metadata(&log.path).unwrap().len() <= TEST_MAX_BYTES);
            }
            writer.append(b"\nthe last line\n");
            // A second writer appends to the same file.
            self::writer(&log).append(b"and one more\n");
            assert!(log.tail(1_000).ends_with("the last line\nand one more"));
            assert_eq!(
                log.tail(20),
                "…and one more",
                "the tail should not contain a partial line"
            );
            let none = LogFile::at(dir.path().join("none"), &log.seals);
            assert_eq!(none.tail(26), "");
            writer.append(&[0xff; 1_000]);
            assert!(
                log.tail(100).len() <= 100,
                "invalid UTF-8 should not exceed the limit"
            );
            log.append_line(&writer, "a line");
            assert_eq!(
                log.tail(10),
                "…a line",
                "the appended text should start a new line"
            );
            writer.finish();
            let size = fs::metadata(&log.path).unwrap().len();
            assert!((200_000..500_000).contains(&size), "{size}");
            assert_eq!(log.tail(10), "…a line");
        }
    }

    #[test]
    fn following_reader_sees_each_line_once_across_truncations() {
        let dir = tempfile::tempdir().unwrap();
        for log in plain_and_sealed(&dir) {
            let writer = writer(&log);
            let line = |number: u32| format!("{number:>100}\n");
            let mut at = log.read_chunk(None, 10, true).unwrap().unwrap().end;
            let (mut read, mut cuts, mut longest) = (0, 0, 0);
            for number in 0..30_000 {
                writer.append(line(number).as_bytes());
                let length = fs::metadata(&log.path).unwrap().len();
                cuts += u32::from(length < longest);
                longest = length;
                let mut more = number % 1_000 == 999;
                while more {
                    let part = log.read_chunk(Some(at), 50_000, true).unwrap().unwrap();
                    for entry in part.text.lines() {
                        assert_eq!(entry.trim().parse(), Ok(read));
                        read += 1;
                    }
                    at = part.end;
                    more = part.has_more;
                }
            }
            assert!(read == 30_000 && cuts > 1, "{read} lines, {cuts} cuts");
            // Offset 5 has been truncated away. Reading from that offset returns `GAP_MARKER`,
            // followed by whole lines only.
            let late = log.read_chunk(Some(5), 1_000, true).unwrap().unwrap();
            let rest = late.text.strip_prefix(GAP_MARKER).unwrap();
            assert!(rest.lines().all(|line| line.len() == 100), "{rest}");
            // Output without a final newline is withheld if the reader asks for whole lines, and
            // returned otherwise.
            writer.append(b"half of a");
            let next = |whole| log.read_chunk(Some(at), 1_000, whole).unwrap().unwrap();
            assert_eq!((next(true).text.as_str(), next(true).end), ("", at));
            assert_eq!(next(false).text, "half of a");
            // A recreated file is read from the start.
            log.remove();
            let dir = log.path.parent().unwrap();
            assert_eq!(fs::read_dir(dir).unwrap().count(), 0);
            self::writer(&log).append(b"new\n");
            assert_eq!(next(true).text, "new\n");
        }
    }

    #[test]
    fn sealed_log_hides_secrets_and_survives_torn_writes() {
        let dir = tempfile::tempdir().unwrap();
        let [_, sealed] = plain_and_sealed(&dir);
        let stored = || fs::read(&sealed.path).unwrap();
        let leaks_secret = || stored().windows(9).any(|part| part == b"swordfish");
        let open = LogFile::at(sealed.path.clone(), &Seals::default());
        writer(&open).append(b"swordfish\n\0half of");
        assert!(leaks_secret());
        // Simulate enabling encryption: append encrypted output to the existing plaintext log. The
        // older output stays in plaintext until `seal_plaintext` runs.
        writer(&sealed).append(b" a line\n");
        let all = || {
            sealed
                .read_chunk(Some(0), 1_000, false)
                .unwrap()
                .unwrap()
                .text
        };
        assert_eq!(all(), "swordfish\n\0half of a line\n");
        sealed.seal_plaintext().unwrap();
        assert!(!leaks_secret());
        assert_eq!(all(), "swordfish\n\0half of a line\n");
        let before = stored();
        sealed.seal_plaintext().unwrap();
        assert_eq!(stored(), before, "sealing should be idempotent");

        // Simulate a writer that crashed in the middle of a line.
        let torn = &before[..before.len() / 3];
        let mut file = fs::OpenOptions::new()
            .append(true)
            .open(&sealed.path)
            .unwrap();
        file.write_all(torn).unwrap();
        assert_eq!(all(), "swordfish\n\0half of a line\n");
        writer(&sealed).append(b"and on\n");
        assert_eq!(all(), "swordfish\n\0half of a line\nand on\n");

        let error = open.read_chunk(None, 1_000, false).unwrap_err();
        assert!(error.to_string().contains("key"), "{error}");
        let elsewhere = LogFile::at(dir.path().join("other/log"), &sealed.seals);
        writer(&elsewhere).append(b"");
        fs::copy(&sealed.path, &elsewhere.path).unwrap();
        assert!(elsewhere.read_chunk(None, 1_000, false).is_err());
    }

    #[test]
    fn cursor_round_trips() {
        let cursor = LogCursor {
            file: "0a1b".to_owned(),
            offset: u64::MAX,
            status_digest: String::new(),
        };
        assert_eq!(LogCursor::parse(&cursor.encode()), Some(cursor));
        for none in ["", "a", "a.b.c", "a.1", "a.1.b.c", "a.-1."] {
            assert_eq!(LogCursor::parse(none), None, "{none}");
        }
    }
}
