//! Tracks the size of the log, so that retention can be limited in bytes as well as in entries.
//!
//! The cumulative size is sampled every [`SAMPLE_BYTES`], so results are only accurate to that
//! granularity.

use std::collections::VecDeque;

/// `LogSize` records a sample each time the log grows by this many bytes. The resulting size
/// estimates are precise enough for logs of hundreds of MiB.
const SAMPLE_BYTES: u64 = 1 << 20;

/// Tracks how many bytes have been appended to the Raft log. The running total is sampled
/// periodically, to estimate the number of bytes between a given index and the end of the log.
#[derive(Default)]
pub(super) struct LogSize {
    /// Total bytes ever appended, including truncated entries.
    total: u64,
    /// Samples of the log's growth, oldest first, as `(entry index, total bytes appended before
    /// that entry)`.
    samples: VecDeque<(u64, u64)>,
}

impl LogSize {
    pub(super) fn append(&mut self, index: u64, bytes: usize) {
        if self
            .samples
            .back()
            .is_none_or(|(_, at)| self.total >= at + SAMPLE_BYTES)
        {
            self.samples.push_back((index, self.total));
        }
        self.total += bytes as u64;
    }

    pub(super) fn truncate_from(&mut self, index: u64) {
        while self
            .samples
            .back()
            .is_some_and(|(sampled, _)| *sampled >= index)
        {
            self.samples.pop_back();
        }
    }

    pub(super) fn purge(&mut self, index: u64) {
        while self
            .samples
            .get(1)
            .is_some_and(|(sampled, _)| *sampled <= index)
        {
            self.samples.pop_front();
        }
    }

    /// Returns the approximate number of bytes appended after `index`.
    pub(super) fn bytes_after(&self, index: u64) -> u64 {
        let sampled = self
            .samples
            .partition_point(|(sampled, _)| *sampled <= index);
        let at = match sampled
            .checked_sub(1)
            .or(Some(0))
            .and_then(|sample| self.samples.get(sample))
        {
            Some((_, at)) => *at,
            None => return 0,
        };
        self.total - at
    }

    /// Returns the oldest sampled index from which the rest of the log fits in `bytes`.
    pub(super) fn oldest_within(&self, bytes: u64) -> u64 {
        let enough = self.total.saturating_sub(bytes);
        let sample = self.samples.partition_point(|(_, at)| *at < enough);
        self.samples
            .get(sample)
            .or(self.samples.back())
            .map_or(0, |(index, _)| *index)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ENTRY: usize = SAMPLE_BYTES as usize / 4;

    fn with_entries(entries: u64) -> LogSize {
        let mut size = LogSize::default();
        (1..=entries).for_each(|index| size.append(index, ENTRY));
        size
    }

    #[test]
    fn oldest_within_respects_byte_limit() {
        let size = with_entries(40);
        let kept = size.oldest_within(4 * SAMPLE_BYTES);
        assert!((21..=25).contains(&kept), "{kept}");
        assert!(size.bytes_after(kept) <= 4 * SAMPLE_BYTES);
        assert_eq!(size.oldest_within(u64::MAX), 1);
    }

    #[test]
    fn purge_and_truncation_drop_samples() {
        let mut size = with_entries(40);
        size.purge(20);
        assert_eq!(size.oldest_within(u64::MAX), 17);
        size.truncate_from(1);
        assert_eq!(size.oldest_within(u64::MAX), 0);
    }
}
