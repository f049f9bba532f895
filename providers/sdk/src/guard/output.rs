//! Retains the tail of a command's output in bounded memory.

use std::collections::VecDeque;
use std::io::Read;
use std::sync::{Arc, Mutex, PoisonError};

use anneal_mask::{SecretSet, StreamMask};

use crate::log_file::{LogWriter, for_each_chunk};
use crate::truncate;

/// A shared buffer with the last bytes of a stream.
#[derive(Clone, Default)]
pub(super) struct Tail(Arc<Mutex<TailBuffer>>);

#[derive(Default)]
struct TailBuffer {
    bytes: VecDeque<u8>,
    truncated: bool,
    ended: bool,
}

impl Tail {
    /// Reads `stream` to the end, retaining the last `max` bytes and copying all output to `log`.
    /// Secrets are masked only in the log. The retained bytes stay intact, because they may contain
    /// the id of an object.
    pub(super) fn follow(
        &self,
        stream: impl Read,
        max: usize,
        log: &LogWriter,
        mut mask: StreamMask,
    ) {
        for_each_chunk(stream, |bytes| {
            self.push(bytes, max);
            log.append(&mask.push(bytes));
        });
        log.append(&mask.finish());
        self.lock().ended = true;
    }

    fn push(&self, bytes: &[u8], max: usize) {
        let mut buffer = self.lock();
        buffer.bytes.extend(bytes);
        let surplus = buffer.bytes.len().saturating_sub(max);
        if surplus > 0 {
            buffer.bytes.drain(..surplus);
            buffer.truncated = true;
        }
    }

    /// Returns `true` if the stream has reached end of file.
    pub(super) fn has_ended(&self) -> bool {
        self.lock().ended
    }

    /// Returns the last `max` bytes, converted lossily to a string.
    pub(super) fn text(&self, max: usize) -> String {
        let buffer = self.lock();
        let from = buffer.bytes.len().saturating_sub(max);
        let bytes: Vec<u8> = buffer.bytes.iter().skip(from).copied().collect();
        String::from_utf8_lossy(&bytes).into_owned()
    }

    /// Like [`Self::text`], but with secrets masked. An ellipsis marks omitted output.
    pub(super) fn masked_text(&self, max: usize, secrets: &SecretSet) -> String {
        let mut text = self.text(usize::MAX);
        if self.lock().truncated {
            text = truncate::decode_tail(text.as_bytes());
        }
        truncate::tail(&secrets.mask(&text), max)
    }

    /// Returns the last non-blank line. Returns `None` if the output is blank or the start of that
    /// line was discarded.
    pub(super) fn last_line(&self) -> Option<String> {
        let buffer = self.lock();
        let bytes: Vec<u8> = buffer.bytes.iter().copied().collect();
        let text = bytes.trim_ascii_end();
        let from = text.iter().rposition(|byte| *byte == b'\n');
        if text.is_empty() || (from.is_none() && buffer.truncated) {
            return None;
        }
        Some(String::from_utf8_lossy(&text[from.map_or(0, |newline| newline + 1)..]).into_owned())
    }

    fn lock(&self) -> std::sync::MutexGuard<'_, TailBuffer> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn tail_keeps_last_bytes_of_any_output(
            printed in prop::collection::vec(prop_oneof![Just(b'\n'), Just(0xc3), any::<u8>()], 0..300),
            piece in 1_usize..40,
            max in 1_usize..100,
        ) {
            let tail = Tail::default();
            for piece in printed.chunks(piece) {
                tail.follow(piece, max, &LogWriter::default(), StreamMask::default());
            }
            let end = &printed[printed.len().saturating_sub(max)..];
            prop_assert_eq!(tail.text(usize::MAX), String::from_utf8_lossy(end).into_owned());
            let text = printed.trim_ascii_end();
            let begin = text.iter().rposition(|byte| *byte == b'\n').map_or(0, |newline| newline + 1);
            let whole = String::from_utf8_lossy(&text[begin..]).into_owned();
            // `last_line` must never return a partial line.
            prop_assert!(tail.last_line().is_none_or(|line| line == whole));
        }
    }

    #[test]
    fn truncated_last_line_is_not_returned() {
        let tail = Tail::default();
        tail.follow(
            &b"first\nsecond\n\n"[..],
            12,
            &LogWriter::default(),
            StreamMask::default(),
        );
        assert_eq!(tail.last_line().as_deref(), Some("second"));
        assert_eq!(tail.text(3), "d\n\n");
        let tail = Tail::default();
        tail.follow(
            &b"{\"a\": 1, \"b\": 2}"[..],
            10,
            &LogWriter::default(),
            StreamMask::default(),
        );
        assert_eq!(tail.last_line(), None);
        assert!(tail.has_ended());
    }
}
