//! Runs jobs on a limited number of CI runners.

use std::{
    sync::atomic::{AtomicUsize, Ordering},
    thread,
};

/// Calls `work` for every item, on up to `runners` threads. Returns the results in the items'
/// order.
pub fn in_parallel<T: Sync, R: Send>(
    items: &[T],
    runners: usize,
    work: impl Fn(&T) -> R + Sync,
) -> Vec<R> {
    let next = AtomicUsize::new(0);
    let run = || {
        let mut results = Vec::new();
        loop {
            let position = next.fetch_add(1, Ordering::Relaxed);
            match items.get(position) {
                Some(item) => results.push((position, work(item))),
                None => return results,
            }
        }
    };
    let mut results = thread::scope(|scope| {
        let threads = Vec::from_iter((0..runners).map(|_| scope.spawn(run)));
        let joined = threads.into_iter().map(|thread| thread.join());
        Vec::from_iter(joined.flat_map(|results| results.expect("every job succeeds")))
    });
    results.sort_by_key(|(position, _)| *position);
    results.into_iter().map(|(_, result)| result).collect()
}
