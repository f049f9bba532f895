//! Configures jemalloc as the allocator for both Rust and RocksDB.
//!
//! A large stack consists of many small, long-lived allocations that are allocated and freed on
//! different threads. With glibc's allocator, total CPU time is one eighth higher and peak memory
//! varies between runs (see `docs/contributing/decisions/memory-from-jemalloc.md`).

use std::time::Duration;

use tikv_jemalloc_ctl::{epoch, raw, stats, thread};
use tikv_jemallocator::Jemalloc;
use tracing::Level;

#[global_allocator]
static ALLOCATOR: Jemalloc = Jemalloc;

/// jemalloc options, which `MALLOC_CONF` in the environment overrides.
///
/// - `narenas:2`: the default is four arenas per CPU, which prevents a thread from reusing memory
///   that another thread has freed, such as a compiled template.
/// - `dirty_decay_ms:500`: memory that has been free for half a second is returned to the kernel. A
///   shorter delay causes page faults for every batch of rows.
/// - `cache_oblivious:false`: by default a large allocation gets an extra page to randomize its
///   offset, so each four-page block of the state's tables would occupy five pages.
#[allow(
    unsafe_code,
    reason = "jemalloc reads its options from this symbol, and no other item exports the name"
)]
#[unsafe(export_name = "malloc_conf")]
static SETTINGS: &[u8; 93] =
    b"narenas:2,dirty_decay_ms:500,muzzy_decay_ms:0,max_background_threads:1,cache_oblivious:false\0";

/// Makes jemalloc return freed memory to the kernel on a background thread.
///
/// By default, the next thread that allocates does this work. After a large template is freed, the
/// work takes tenths of a second, which is enough to delay a heartbeat.
pub(crate) fn enable_background_purging() {
    if let Err(error) = tikv_jemalloc_ctl::background_thread::write(true) {
        tracing::debug!(%error, "cannot enable jemalloc's background thread; allocating threads will release memory");
    }
}

/// Lets the limits on evaluations count what a thread really allocates.
#[allow(
    unsafe_code,
    reason = "a counter is valid while its thread runs, and only that thread reads it"
)]
pub(crate) fn install_thread_meter() {
    type Counter = thread::ThreadLocal<u64>;
    thread_local! {
        static COUNTERS: Option<(Counter, Counter)> =
            thread::allocatedp::read().ok().zip(thread::deallocatedp::read().ok());
    }
    anneal_node::machine::set_thread_meter(|| {
        COUNTERS.with(|counters| {
            counters.map_or(0, |(allocated, freed)| unsafe {
                allocated.get().wrapping_sub(freed.get())
            })
        })
    });
}

/// Interval between memory usage log records.
const LOG_INTERVAL: Duration = Duration::from_millis(500);

/// Logs memory usage periodically if the `anneal::memory` target is enabled at debug level.
pub(crate) async fn log_usage() {
    if !tracing::enabled!(target: "anneal::memory", Level::DEBUG) {
        return;
    }
    loop {
        match read_usage() {
            Ok(MemoryUsage {
                allocated,
                resident,
                allocations,
            }) => tracing::debug!(
                target: "anneal::memory",
                allocated, resident, allocations, "memory"
            ),
            Err(error) => tracing::debug!(target: "anneal::memory", %error, "memory"),
        }
        tokio::time::sleep(LOG_INTERVAL).await;
    }
}

struct MemoryUsage {
    /// Bytes currently allocated by the application.
    allocated: usize,
    /// Resident bytes, including fragmentation and freed memory that has not been returned to the
    /// kernel.
    resident: usize,
    /// Number of allocation requests since the process started.
    allocations: u64,
}

fn read_usage() -> Result<MemoryUsage, tikv_jemalloc_ctl::Error> {
    epoch::advance()?;
    Ok(MemoryUsage {
        allocated: stats::allocated::read()?,
        resident: stats::resident::read()?,
        allocations: read_counter(b"stats.arenas.4096.small.nrequests\0")?
            + read_counter(b"stats.arenas.4096.large.nrequests\0")?,
    })
}

/// Reads a jemalloc counter by name. Arena index 4096 selects the total over all arenas.
#[allow(
    unsafe_code,
    reason = "the crate has no safe accessor for these counters, which are 64 bits wide"
)]
fn read_counter(name: &[u8]) -> Result<u64, tikv_jemalloc_ctl::Error> {
    unsafe { raw::read(name) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn allocations_are_reflected_in_statistics() {
        let before = read_usage().expect("jemalloc statistics should be available");
        let held = std::hint::black_box(vec![1_u8; 64 << 20]);
        let after = read_usage().expect("jemalloc statistics should be available");
        assert!(after.allocated >= before.allocated + held.len() / 2);
        assert!(after.allocations > before.allocations);
    }
}
