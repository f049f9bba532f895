//! The log file format: a sequence of plaintext segments and encrypted lines.
//!
//! An encrypted line consists of [`SEALED_PREFIX`], base64 and a newline. A line truncated by a
//! crash or a full disk does not corrupt other lines, and encrypted lines can be appended to a
//! plaintext log.

use std::borrow::Cow;
use std::io;
use std::path::Path;

use anneal_seal::{Seals, Writer};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD_NO_PAD as BASE64;

/// The prefix of an encrypted line. The leading NUL byte never occurs in base64.
const SEALED_PREFIX: &[u8] = b"\0sealed:";

/// A piece of a log file: either a single encrypted line, or a run of unencrypted output. A file
/// can contain both.
pub(super) struct LogSegment<'a> {
    pub(super) stored: &'a [u8],
    /// The plaintext length of the segment. 0 for a truncated encrypted line.
    pub(super) plain_bytes: u64,
    /// The base64 payload, if the segment is an encrypted line.
    pub(super) sealed: Option<&'a [u8]>,
}

impl LogSegment<'_> {
    /// Returns the segment's plaintext, decrypting the segment if needed.
    pub(super) fn plaintext(&self, path: &Path, seals: &Seals) -> io::Result<Cow<'_, [u8]>> {
        let sealed = match self.sealed {
            None => return Ok(Cow::Borrowed(self.stored)),
            Some(_) if self.plain_bytes == 0 => return Ok(Cow::default()),
            Some(sealed) => BASE64.decode(sealed).map_err(io::Error::other)?,
        };
        let opened = seals.unseal_written(sealing_context(path), &sealed);
        Ok(Cow::Owned(opened.map_err(io::Error::from)?))
    }
}

/// Splits the content of a log file into segments.
pub(super) fn parse_segments(stored: &[u8]) -> impl Iterator<Item = LogSegment<'_>> {
    let mut rest = stored;
    std::iter::from_fn(move || {
        let stored = rest.get(..first_segment_end(rest)?)?;
        rest = &rest[stored.len()..];
        let sealed = stored.strip_prefix(SEALED_PREFIX);
        let plain_bytes = match sealed {
            None => stored.len(),
            Some([line @ .., b'\n']) => (line.len() * 3 / 4).saturating_sub(Writer::OVERHEAD_BYTES),
            Some(_) => 0,
        };
        Some(LogSegment {
            stored,
            plain_bytes: plain_bytes as u64,
            sealed: sealed.map(<[u8]>::trim_ascii_end),
        })
    })
}

/// Returns the end offset of the first segment, or `None` if `stored` is empty.
fn first_segment_end(stored: &[u8]) -> Option<usize> {
    if is_sealed(stored) {
        let line = &stored[SEALED_PREFIX.len()..];
        let end = line.iter().position(|byte| matches!(byte, 0 | b'\n'));
        return Some(match end {
            Some(end) => SEALED_PREFIX.len() + end + usize::from(line[end] == b'\n'),
            None => stored.len(),
        });
    }
    let zeros = stored.iter().enumerate().filter(|(_, byte)| **byte == 0);
    let next = zeros.map(|(at, _)| at).find(|at| is_sealed(&stored[*at..]));
    (!stored.is_empty()).then_some(next.unwrap_or(stored.len()))
}

/// Returns `true` if `stored` starts with an encrypted line.
pub(super) fn is_sealed(stored: &[u8]) -> bool {
    stored.starts_with(SEALED_PREFIX)
}

/// Encrypts output and formats the result as a log line.
pub(super) fn seal_line(path: &Path, writer: &Writer, printed: &[u8]) -> Vec<u8> {
    let sealed = BASE64.encode(writer.seal(sealing_context(path), printed));
    [SEALED_PREFIX, sealed.as_bytes(), b"\n"].concat()
}

/// Returns the associated data for encrypting a log's lines: the last two components of `path`,
/// which identify the resource instance. A line that is copied to another log thus fails to
/// decrypt.
fn sealing_context(path: &Path) -> &[u8] {
    let whole = path.as_os_str().as_encoded_bytes();
    let mut slashes = whole
        .iter()
        .enumerate()
        .rev()
        .filter(|(_, byte)| **byte == b'/');
    slashes.nth(1).map_or(whole, |(at, _)| &whole[at + 1..])
}
