//! Buffers action results until the leader confirms that they were applied.
//!
//! Results are batched round-robin across stacks, and the results of each stack stay in order. The
//! outbox does no I/O: after a lost stream or a leader change, the caller invokes `requeue_all`. A
//! result may therefore be proposed twice, but the state machine applies it only once.

use std::collections::VecDeque;

use anneal_statemachine::id::StackId;
use bytes::Bytes;

use crate::fair_queue::FairQueue;

/// Maximum number of results per batch. Matches the leader's limit on results per log entry.
pub const MAX_BATCH_RESULTS: usize = 512;
/// Maximum batch size in bytes, unless a single result is larger. This is half of the size up to
/// which the leader combines batches into one log entry.
pub const MAX_BATCH_BYTES: usize = 256 * 1_024;
/// Maximum number of unacknowledged batches. Enough to keep the log busy for one round trip.
pub const MAX_UNACKED_BATCHES: usize = 8;

/// Holds action results until the leader acknowledges that the state machine has applied them.
#[derive(Debug, Default)]
pub struct Outbox {
    queued: FairQueue<StackId, Bytes>,
    sent: VecDeque<(u64, Vec<(StackId, Bytes)>)>,
    last_sequence: u64,
}

impl Outbox {
    /// Queues an encoded result for `stack`.
    pub fn push(&mut self, stack: StackId, result: Bytes) {
        self.queued.push_back(stack, result);
    }

    /// Returns the next batch and its sequence number, or `None` if no results are queued or too
    /// many batches are unacknowledged.
    pub fn next_batch(&mut self) -> Option<(u64, Vec<Bytes>)> {
        if self.queued.is_empty() || self.sent.len() >= MAX_UNACKED_BATCHES {
            return None;
        }
        let mut batch: Vec<(StackId, Bytes)> = Vec::new();
        let mut bytes = 0;
        while let Some(result) = self.queued.peek() {
            bytes += result.len();
            if batch.len() >= MAX_BATCH_RESULTS || (bytes > MAX_BATCH_BYTES && !batch.is_empty()) {
                break;
            }
            batch.extend(self.queued.pop());
        }
        self.last_sequence += 1;
        let results = batch.iter().map(|(_, result)| result.clone()).collect();
        self.sent.push_back((self.last_sequence, batch));
        Some((self.last_sequence, results))
    }

    /// Handles the leader's response to a batch. If the batch was not applied, it is requeued
    /// together with all later batches.
    pub fn acknowledge(&mut self, sequence: u64, applied: bool) {
        let Some(position) = self.sent.iter().position(|(sent, _)| *sent == sequence) else {
            return;
        };
        if applied {
            self.sent.remove(position);
        } else {
            self.requeue_from(position);
        }
    }

    /// Requeues all unacknowledged batches. Called after a reconnect, because batches sent on the
    /// old stream will never be acknowledged.
    pub fn requeue_all(&mut self) {
        self.requeue_from(0);
    }

    /// Returns the number of queued and unacknowledged results.
    pub fn len(&self) -> usize {
        let sent: usize = self.sent.iter().map(|(_, batch)| batch.len()).sum();
        self.queued.len() + sent
    }

    /// Returns `true` if all results have been applied.
    pub fn is_empty(&self) -> bool {
        self.queued.is_empty() && self.sent.is_empty()
    }

    fn requeue_from(&mut self, position: usize) {
        let back = self.sent.drain(position..).rev();
        for (stack, result) in back.flat_map(|(_, batch)| batch.into_iter().rev()) {
            self.queued.push_front(stack, result);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ONE: StackId = StackId(1);
    const OTHER: StackId = StackId(2);

    fn result(number: usize) -> Bytes {
        Bytes::from(number.to_string())
    }

    fn numbers(batch: &[Bytes]) -> Vec<String> {
        let text = |bytes: &Bytes| String::from_utf8_lossy(bytes).into_owned();
        batch.iter().map(text).collect()
    }

    #[test]
    fn unacknowledged_results_are_resent_in_order_after_reconnect() {
        let mut outbox = Outbox::default();
        for number in 0..3 {
            outbox.push(ONE, result(number));
            outbox.next_batch().expect("a batch can be sent");
        }
        outbox.acknowledge(1, true);
        outbox.push(ONE, result(3));
        outbox.requeue_all();
        let (sequence, batch) = outbox
            .next_batch()
            .expect("unacknowledged results are requeued");
        assert_eq!(numbers(&batch), ["1", "2", "3"]);
        outbox.acknowledge(2, true);
        assert_eq!(outbox.len(), 3, "a stale acknowledgement is ignored");
        outbox.acknowledge(sequence, true);
        assert!(outbox.is_empty());
    }

    #[test]
    fn failed_batch_is_resent_with_later_batches() {
        let mut outbox = Outbox::default();
        for number in 0..3 {
            outbox.push(ONE, result(number));
            outbox.next_batch().expect("a batch can be sent");
        }
        outbox.acknowledge(2, false);
        let (_, batch) = outbox.next_batch().expect("the failed batch is requeued");
        assert_eq!(numbers(&batch), ["1", "2"]);
    }

    #[test]
    fn batches_are_bounded_in_count_bytes_and_number() {
        let mut outbox = Outbox::default();
        for number in 0..MAX_BATCH_RESULTS + 1 {
            outbox.push(ONE, result(number));
        }
        let (_, batch) = outbox.next_batch().expect("a full batch");
        assert_eq!(batch.len(), MAX_BATCH_RESULTS);
        for _ in 0..2 * MAX_UNACKED_BATCHES {
            outbox.push(ONE, Bytes::from(vec![0; MAX_BATCH_BYTES]));
        }
        let (_, batch) = outbox.next_batch().expect("one small result remains");
        assert_eq!(batch.len(), 1, "a large result is sent in its own batch");
        let mut sent = 2;
        while outbox.next_batch().is_some() {
            sent += 1;
        }
        assert_eq!(sent, MAX_UNACKED_BATCHES);
    }

    #[test]
    fn stacks_are_interleaved_and_keep_their_order() {
        let mut outbox = Outbox::default();
        for number in 0..2 * MAX_BATCH_RESULTS {
            outbox.push(ONE, result(number));
        }
        outbox.push(OTHER, Bytes::from_static(b"a"));
        outbox.push(OTHER, Bytes::from_static(b"b"));
        let (_, batch) = outbox.next_batch().expect("a full batch");
        assert_eq!(numbers(&batch[..5]), ["0", "a", "1", "b", "2"]);
        assert_eq!(outbox.len(), 2 * MAX_BATCH_RESULTS + 2);
        outbox.requeue_all();
        let (_, again) = outbox.next_batch().expect("the batch is requeued");
        let of_one = |batch: &[Bytes]| {
            let mut numbers = numbers(batch);
            numbers.retain(|word| word.parse::<usize>().is_ok());
            numbers
        };
        assert_eq!(of_one(&again), of_one(&batch));
    }
}
