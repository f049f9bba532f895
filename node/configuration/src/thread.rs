//! Runs the evaluator on a thread whose stack is large enough.

use std::{panic, thread};

use anneal_definition::{Budget, Limits};
use anneal_planner::submit::SubmitError;

/// Stack size of the planning thread, in bytes. Parsing, evaluation and value traversal each limit
/// their recursion depth, but can run nested inside each other. Untouched pages cost no memory.
const STACK_BYTES: usize = 256 << 20;

/// Runs `job` on a new thread, under `limits`. Fails if the thread cannot be started.
pub(crate) fn on_large_stack<T: Send>(
    limits: &Limits,
    job: impl FnOnce() -> T + Send,
) -> Result<T, SubmitError> {
    let budget = Budget::child(limits);
    thread::scope(|scope| {
        let thread = thread::Builder::new()
            .name("configuration".into())
            .stack_size(STACK_BYTES)
            .spawn_scoped(scope, || budget.run(job))
            .map_err(|error| SubmitError::Internal(format!("cannot start a thread: {error}")))?;
        Ok(thread.join().unwrap_or_else(|it| panic::resume_unwind(it)))
    })
}
