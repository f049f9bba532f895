//! Files that keep the end of what commands and processes print, for people. Secrets may be in them: they are readable to nobody
//! else, and sealed if the host has a key.
//!
//! Such a file loses its beginning when it has grown too long. How much has gone is written beside it, so that whoever reads on
//! finds the place again.

mod keeper;
mod pieces;

use std::fs;
use std::io;
use std::path::PathBuf;
use std::time::SystemTime;

use anneal_seal::{Seals, WriteKey};
use rustix::fs::FlockOperation;

use crate::failure::{Failure, FailureClass};
use keeper::Gone;
pub(crate) use keeper::{Keeper, each_read};
use pieces::pieces;

/// Told where a reader was so slow that something has gone in between.
const GAP: &str = "--- what was printed in between is not kept\n";

/// The part of an instance's output that is wanted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LogsRequest<'a> {
    /// The `end` of an earlier answer: what was printed since, from its beginning. Empty: the end of all that is kept.
    pub after: &'a str,
    /// No more than this, but for a line about a process.
    pub max_bytes: usize,
    /// A line that is still being printed is left for the next answer.
    pub whole_lines: bool,
}

/// What an instance has printed on this host. Secrets may be in it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Logs {
    /// The text.
    pub text: String,
    /// The place where it ends, for [`LogsRequest::after`].
    pub end: String,
    /// The time at which something was printed last.
    pub changed: SystemTime,
}

/// The place where an answer ends: in which file, after how much of all that was ever printed there, and what was said of it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Place {
    pub(crate) file: String,
    pub(crate) at: u64,
    pub(crate) said: String,
}

impl Place {
    /// None if the text is empty, or no place.
    pub(crate) fn read(text: &str) -> Option<Self> {
        let mut parts = text.split('.');
        let place = Self {
            file: parts.next()?.to_owned(),
            at: parts.next()?.parse().ok()?,
            said: parts.next()?.to_owned(),
        };
        parts.next().is_none().then_some(place)
    }

    pub(crate) fn write(&self) -> String {
        format!("{}.{}.{}", self.file, self.at, self.said)
    }
}

/// What was printed can't be read now.
pub(crate) fn unreadable(error: io::Error) -> Failure {
    let message = format!("what it has printed can't be read: {error}");
    Failure::nothing_done(FailureClass::Transient, message)
}

/// A part of such a file.
#[derive(Debug)]
pub(crate) struct Part {
    pub(crate) text: String,
    /// So much had been printed there by its end, all that has gone included.
    pub(crate) end: u64,
    /// The file goes on.
    pub(crate) more: bool,
    pub(crate) changed: SystemTime,
}

/// Such a file, as an engine knows it.
#[derive(Clone, Debug)]
pub(crate) struct Printed {
    path: PathBuf,
    seals: Seals,
}

impl Printed {
    pub(crate) fn at(path: PathBuf, seals: &Seals) -> Self {
        let seals = seals.clone();
        Self { path, seals }
    }

    pub(crate) fn exists(&self) -> bool {
        self.path.exists()
    }

    /// What a process seals with that adds to it; none if it stands there in the open.
    pub(crate) fn key(&self) -> Option<WriteKey> {
        self.seals.write_key()
    }

    pub(crate) fn remove(&self) {
        for file in [self.path.clone(), Gone::path(&self.path)] {
            // What stays behind is removed when it is old.
            let _ = fs::remove_file(file);
        }
    }

    /// Seals what was printed before there was a key.
    pub(crate) fn seal_earlier(&self) -> io::Result<()> {
        match self.seals.write_key() {
            Some(key) => keeper::seal_earlier(&self.path, &key.writer()),
            None => Ok(()),
        }
    }

    /// What was printed after a place, from its beginning; without a place, the end of all. None if there is no such file.
    pub(crate) fn part(
        &self,
        after: Option<u64>,
        max: u64,
        to_whole_line: bool,
    ) -> io::Result<Option<Part>> {
        let is = match fs::metadata(&self.path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            is => is?,
        };
        let held = Gone::hold(&self.path, FlockOperation::LockShared)?;
        let (gone, stored) = (held.bytes, fs::read(&self.path)?);
        drop(held);
        let last = gone + pieces(&stored).map(|piece| piece.plain_bytes).sum::<u64>();
        // A place beyond the end is one in an earlier file of this name.
        let after = after.map(|after| if after > last { 0 } else { after });
        let begin = after.unwrap_or(last.saturating_sub(max)).max(gone);
        let mut bytes = self.plain(&stored, begin - gone, max)?;
        let mut end = begin + bytes.len() as u64;
        let is_cut_off = end < last;
        if to_whole_line || is_cut_off {
            let whole = bytes.iter().rposition(|byte| *byte == b'\n');
            let whole = whole.map_or(0, |newline| newline + 1);
            // A line that is longer than any answer is told in pieces.
            if whole > 0 || (bytes.len() as u64) < max {
                end -= (bytes.len() - whole) as u64;
                bytes.truncate(whole);
            }
        }
        let mut text = String::new();
        let bytes = match after {
            Some(after) if after < begin => {
                text.push_str(GAP);
                whole_lines(&bytes)
            }
            None if begin > 0 => whole_lines(&bytes),
            _ => &bytes[..],
        };
        text.push_str(&String::from_utf8_lossy(bytes));
        Ok(Some(Part {
            text,
            end,
            more: is_cut_off,
            changed: is.modified()?,
        }))
    }

    /// So many of the plain bytes that a file stands for, after the first `skipped`.
    fn plain(&self, stored: &[u8], skipped: u64, max: u64) -> io::Result<Vec<u8>> {
        let mut bytes = Vec::new();
        let mut at = 0;
        for piece in pieces(stored) {
            let begin = at;
            at += piece.plain_bytes;
            let room = max - bytes.len() as u64;
            if at <= skipped {
                continue;
            } else if room == 0 {
                break;
            }
            let opened = piece.open(&self.path, &self.seals)?;
            let from = usize::try_from(skipped.saturating_sub(begin)).unwrap_or(usize::MAX);
            let wanted = &opened[from.min(opened.len())..];
            let room = usize::try_from(room).unwrap_or(usize::MAX);
            bytes.extend_from_slice(&wanted[..wanted.len().min(room)]);
        }
        Ok(bytes)
    }

    /// The last lines of such a file, as many as fit into `max` bytes; nothing if there is none.
    pub(crate) fn tail(&self, max: u64) -> String {
        let text = match self.part(None, max, false) {
            Ok(Some(part)) => part.text,
            Ok(None) | Err(_) => String::new(),
        };
        // What is no text takes more room as such.
        end_of(text.trim_end(), usize::try_from(max).unwrap_or(usize::MAX)).to_owned()
    }

    /// Adds a line of its own, also after one that was left unfinished.
    pub(crate) fn add_line(&self, keeper: &Keeper, line: &str) {
        let last = self.part(None, 1, false);
        let is_within_line =
            last.is_ok_and(|last| last.is_some_and(|last| !matches!(&*last.text, "" | "\n")));
        let begin = if is_within_line { "\n" } else { "" };
        keeper.add(format!("{begin}{line}\n").as_bytes());
    }
}

/// Without the line that was cut, if others follow: half of a secret is not known for one.
fn whole_lines(end: &[u8]) -> &[u8] {
    let cut = end.iter().position(|byte| *byte == b'\n');
    match cut.map(|newline| &end[newline + 1..]) {
        Some(rest) if !rest.is_empty() => rest,
        _ => end,
    }
}

/// The end of a text, no longer than `max` bytes.
pub(crate) fn end_of(text: &str, max: usize) -> &str {
    &text[text.ceil_char_boundary(text.len().saturating_sub(max))..]
}

#[cfg(test)]
mod tests {
    use std::io::Write as _;

    use anneal_seal::Master;
    use tempfile::TempDir;

    use super::*;

    const LONGEST_BYTES: u64 = 1024 * 1024;

    /// A file in the open, and one that is sealed.
    fn both(dir: &TempDir) -> [Printed; 2] {
        let master = Master::of(&"a".repeat(32)).unwrap();
        let seals = Seals::open(&dir.path().join("keys"), &[master]).unwrap();
        [("open", Seals::default()), ("sealed", seals)]
            .map(|(name, seals)| Printed::at(dir.path().join(name).join("log"), &seals))
    }

    fn keeper(printed: &Printed) -> Keeper {
        Keeper::of(&printed.path, printed.key().as_ref(), LONGEST_BYTES)
    }

    #[test]
    fn the_end_is_kept_however_much_is_printed() {
        let dir = tempfile::tempdir().unwrap();
        for printed in both(&dir) {
            let keeper = keeper(&printed);
            let line = vec![b'x'; 64 * 1024];
            for _ in 0..40 {
                keeper.add(&line);
                assert!(fs::metadata(&printed.path).unwrap().len() <= LONGEST_BYTES);
            }
            keeper.add(b"\nthe last line\n");
            // Another keeper of the same file goes on after it.
            self::keeper(&printed).add(b"and one more\n");
            assert!(printed.tail(1_000).ends_with("the last line\nand one more"));
            assert_eq!(printed.tail(20), "and one more", "no line is cut");
            let none = Printed::at(dir.path().join("none"), &printed.seals);
            assert_eq!(none.tail(26), "");
            keeper.add(&[0xff; 1_000]);
            assert!(printed.tail(100).len() <= 100, "it is no text");
            printed.add_line(&keeper, "a line");
            assert_eq!(printed.tail(10), "a line", "of its own");
            keeper.finish();
            let kept = fs::metadata(&printed.path).unwrap().len();
            assert!((200_000..500_000).contains(&kept), "{kept}");
            assert_eq!(printed.tail(10), "a line");
        }
    }

    #[test]
    fn who_reads_on_misses_nothing_and_reads_nothing_twice_however_often_the_file_is_cut() {
        let dir = tempfile::tempdir().unwrap();
        for printed in both(&dir) {
            let keeper = keeper(&printed);
            let line = |number: u32| format!("{number:>100}\n");
            let mut at = printed.part(None, 10, true).unwrap().unwrap().end;
            let (mut read, mut cuts, mut longest) = (0, 0, 0);
            for number in 0..30_000 {
                keeper.add(line(number).as_bytes());
                let length = fs::metadata(&printed.path).unwrap().len();
                cuts += u32::from(length < longest);
                longest = length;
                let mut more = number % 1_000 == 999;
                while more {
                    let part = printed.part(Some(at), 50_000, true).unwrap().unwrap();
                    for told in part.text.lines() {
                        assert_eq!(told.trim().parse(), Ok(read));
                        read += 1;
                    }
                    at = part.end;
                    more = part.more;
                }
            }
            assert!(read == 30_000 && cuts > 1, "{read} lines, {cuts} cuts");
            // Who comes too late is told so, and of no half line.
            let late = printed.part(Some(5), 1_000, true).unwrap().unwrap();
            let rest = late.text.strip_prefix(GAP).unwrap();
            assert!(rest.lines().all(|line| line.len() == 100), "{rest}");
            // A line that is being printed is told once it is whole, or when nothing more is to come.
            keeper.add(b"half of a");
            let next = |whole| printed.part(Some(at), 1_000, whole).unwrap().unwrap();
            assert_eq!((next(true).text.as_str(), next(true).end), ("", at));
            assert_eq!(next(false).text, "half of a");
            // Another file in its place is read from its beginning.
            printed.remove();
            let dir = printed.path.parent().unwrap();
            assert_eq!(fs::read_dir(dir).unwrap().count(), 0);
            self::keeper(&printed).add(b"new\n");
            assert_eq!(next(true).text, "new\n");
        }
    }

    #[test]
    fn a_secret_stands_in_no_file_of_a_host_with_a_key_and_a_torn_line_spoils_no_other() {
        let dir = tempfile::tempdir().unwrap();
        let [_, sealed] = both(&dir);
        let stored = || fs::read(&sealed.path).unwrap();
        let tells = || stored().windows(9).any(|part| part == b"swordfish");
        let open = Printed::at(sealed.path.clone(), &Seals::default());
        keeper(&open).add(b"swordfish\n\0half of");
        assert!(tells());
        // With a key the file goes on, and what was there is sealed when it is next looked at.
        keeper(&sealed).add(b" a line\n");
        let all = || sealed.part(Some(0), 1_000, false).unwrap().unwrap().text;
        assert_eq!(all(), "swordfish\n\0half of a line\n");
        sealed.seal_earlier().unwrap();
        assert!(!tells());
        assert_eq!(all(), "swordfish\n\0half of a line\n");
        let before = stored();
        sealed.seal_earlier().unwrap();
        assert_eq!(stored(), before, "once is enough");

        // Somebody died while writing.
        let torn = &before[..before.len() / 3];
        let mut file = fs::OpenOptions::new()
            .append(true)
            .open(&sealed.path)
            .unwrap();
        file.write_all(torn).unwrap();
        assert_eq!(all(), "swordfish\n\0half of a line\n");
        keeper(&sealed).add(b"and on\n");
        assert_eq!(all(), "swordfish\n\0half of a line\nand on\n");

        let error = open.part(None, 1_000, false).unwrap_err();
        assert!(error.to_string().contains("key"), "{error}");
        let elsewhere = Printed::at(dir.path().join("other/log"), &sealed.seals);
        keeper(&elsewhere).add(b"");
        fs::copy(&sealed.path, &elsewhere.path).unwrap();
        assert!(elsewhere.part(None, 1_000, false).is_err());
    }

    #[test]
    fn a_place_is_read_as_it_was_written() {
        let place = Place {
            file: "0a1b".to_owned(),
            at: u64::MAX,
            said: String::new(),
        };
        assert_eq!(Place::read(&place.write()), Some(place));
        for none in ["", "a", "a.b.c", "a.1", "a.1.b.c", "a.-1."] {
            assert_eq!(Place::read(none), None, "{none}");
        }
    }
}
