//! The form of such a file: what is printed, as it is, or sealed in lines of their own.
//!
//! A sealed line is [`SIGN`], base64, and a newline. So a line that was cut short by a crash or a full disk spoils no other one, and
//! a file that was begun without a key goes on with one.

use std::borrow::Cow;
use std::io;
use std::path::Path;

use anneal_seal::{Seals, Writer};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD_NO_PAD as BASE64;

/// No base64 has its first byte.
const SIGN: &[u8] = b"\0sealed:";

/// One sealed line, or what stands between two.
pub(super) struct Piece<'a> {
    pub(super) stored: &'a [u8],
    /// So many bytes were printed. None of a line that was cut short.
    pub(super) plain_bytes: u64,
    /// The base64 of a sealed line.
    pub(super) sealed: Option<&'a [u8]>,
}

impl Piece<'_> {
    /// What was printed.
    pub(super) fn open(&self, path: &Path, seals: &Seals) -> io::Result<Cow<'_, [u8]>> {
        let sealed = match self.sealed {
            None => return Ok(Cow::Borrowed(self.stored)),
            Some(_) if self.plain_bytes == 0 => return Ok(Cow::default()),
            Some(sealed) => BASE64.decode(sealed).map_err(io::Error::other)?,
        };
        let opened = seals.unseal_written(place(path), &sealed);
        Ok(Cow::Owned(opened.map_err(io::Error::from)?))
    }
}

/// All pieces of a file.
pub(super) fn pieces(stored: &[u8]) -> impl Iterator<Item = Piece<'_>> {
    let mut rest = stored;
    std::iter::from_fn(move || {
        let stored = rest.get(..next_end(rest)?)?;
        rest = &rest[stored.len()..];
        let sealed = stored.strip_prefix(SIGN);
        let plain_bytes = match sealed {
            None => stored.len(),
            Some([line @ .., b'\n']) => (line.len() * 3 / 4).saturating_sub(Writer::OVERHEAD_BYTES),
            Some(_) => 0,
        };
        Some(Piece {
            stored,
            plain_bytes: plain_bytes as u64,
            sealed: sealed.map(<[u8]>::trim_ascii_end),
        })
    })
}

/// Where the first piece ends.
fn next_end(stored: &[u8]) -> Option<usize> {
    if is_sealed(stored) {
        let line = &stored[SIGN.len()..];
        let end = line.iter().position(|byte| matches!(byte, 0 | b'\n'));
        return Some(match end {
            Some(end) => SIGN.len() + end + usize::from(line[end] == b'\n'),
            None => stored.len(),
        });
    }
    let zeros = stored.iter().enumerate().filter(|(_, byte)| **byte == 0);
    let next = zeros.map(|(at, _)| at).find(|at| is_sealed(&stored[*at..]));
    (!stored.is_empty()).then_some(next.unwrap_or(stored.len()))
}

/// Whether a file begins with a sealed line.
pub(super) fn is_sealed(stored: &[u8]) -> bool {
    stored.starts_with(SIGN)
}

/// A sealed line.
pub(super) fn line(path: &Path, writer: &Writer, printed: &[u8]) -> Vec<u8> {
    let sealed = BASE64.encode(writer.seal(place(path), printed));
    [SIGN, sealed.as_bytes(), b"\n"].concat()
}

/// What was sealed for one file opens in no other: its path from the instance's own name on.
fn place(path: &Path) -> &[u8] {
    let whole = path.as_os_str().as_encoded_bytes();
    let mut slashes = whole
        .iter()
        .enumerate()
        .rev()
        .filter(|(_, byte)| **byte == b'/');
    slashes.nth(1).map_or(whole, |(at, _)| &whole[at + 1..])
}
