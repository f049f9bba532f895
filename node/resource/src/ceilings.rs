//! Limits the memory of the evaluations outside submissions: those of properties and of outputs.

use std::sync::Arc;

use anneal_definition::{Allowance, Budget, Limits, budget::Ceilings};
use anneal_memory::{MemoryMonitor, thread_meter};
use anneal_provider_core::blocking::{assert_may_block, blocking};

/// Memory that an evaluation may use without asking how much is free, which takes system calls.
const UNCHECKED_BYTES: usize = 16 << 20;

/// Maximum number of evaluation steps to run on an async worker thread. This many take a few
/// milliseconds.
const INLINE_STEPS: u64 = 50_000;

/// Runs the evaluations of a read request from async code, sharing one budget between them.
///
/// Most evaluations are short and run inline. A long evaluation is restarted as blocking work,
/// within the namespace's memory limit.
pub fn evaluate_for_read<T>(max_bytes: impl FnOnce() -> Option<u64>, job: impl Fn() -> T) -> T {
    let inline = Budget::new(&Limits {
        steps: INLINE_STEPS,
        ..Limits::default()
    });
    let result = inline.run(&job);
    if inline.exhausted().is_none() {
        return result;
    }
    blocking(|| within_ceilings(max_bytes(), job))
}

/// Runs `evaluate` within the namespace's memory limit. An evaluation also fails once it holds more
/// memory than remains free.
pub fn within_ceilings<T>(max_bytes: Option<u64>, evaluate: impl FnOnce() -> T) -> T {
    assert_may_block();
    let fits = |peak: usize| {
        let memory = || MemoryMonitor::local(None).memory();
        peak <= UNCHECKED_BYTES || memory().is_none_or(|memory| peak as u64 <= memory.free)
    };
    let ceilings = Ceilings {
        meter: thread_meter(),
        bytes: max_bytes.and_then(|bytes| bytes.try_into().ok()),
        approve_peak: Some(Box::new(fits)),
        ..Ceilings::default()
    };
    let limits = Limits {
        memory: Allowance::default().with_ceilings(Arc::new(ceilings)),
        ..Limits::default()
    };
    Budget::new(&limits).run(evaluate)
}
