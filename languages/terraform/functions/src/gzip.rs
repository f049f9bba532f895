//! A gzip compressor whose output is byte-for-byte identical to that of OpenTofu 1.11.
//!
//! The output often ends up in a server's `user_data`, where any changed byte forces a replacement
//! of the server. RFC 1951 leaves several choices open: which matches to use, where blocks end, and
//! how to break ties between code lengths. This compressor makes the same choices as Go's at its
//! default level.

mod block;
mod huffman;
mod matcher;

use std::io::Read;

use anneal_budget as budget;
use flate2::Crc;
use flate2::bufread::MultiGzDecoder;

use crate::error::{Error, Result};
use crate::output;

/// The gzip header: deflate compression, no flags, no modification time and an unknown OS.
const HEADER: [u8; 10] = [0x1f, 0x8b, 8, 0, 0, 0, 0, 0, 0, 0xff];
/// Bytes to decompress between two checks of the limits.
const CHUNK_BYTES: u64 = 1 << 20;

pub(crate) fn compress(input: &[u8]) -> Result<Vec<u8>> {
    budget::spend(input.len())?;
    let mut writer = block::Writer::new(HEADER.to_vec());
    matcher::for_each_block(input, |tokens, source| writer.block(tokens, source));
    // Append two empty blocks to match OpenTofu, which writes an empty block when it flushes the
    // stream and another when it closes the stream.
    writer.stored(&[], false);
    writer.stored(&[], true);
    let mut out = writer.into_bytes();
    let mut crc = Crc::new();
    crc.update(input);
    out.extend(crc.sum().to_le_bytes());
    out.extend(crc.amount().to_le_bytes());
    Ok(out)
}

pub(crate) fn decompress(input: &[u8]) -> Result<Vec<u8>> {
    let mut decoder = MultiGzDecoder::new(input);
    let mut out = Vec::new();
    loop {
        let read = decoder.by_ref().take(CHUNK_BYTES).read_to_end(&mut out);
        match read.map_err(|_| Error::new("the decoded bytes are not valid gzip"))? {
            0 => return Ok(out),
            count => output::charge_parsing(count)?,
        }
        output::check_length(out.len())?;
    }
}
