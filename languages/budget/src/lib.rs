//! Limits the total work, memory and number of expanded resources of one submission, and supports
//! cancellation.
//!
//! [`Limits`] only bounds individual values, and a template can repeat a bounded operation any
//! number of times. Every operation whose cost is not linear in the submitted text is therefore
//! also charged to the [`Budget`].
//!
//! [`Budget::run`] installs the budget for the current thread. It is not passed as an argument, so
//! no code path in the parser, compiler or evaluator can bypass it. Work is measured in steps
//! rather than time, so the same input exhausts the budget at the same point on every machine. Only
//! the optional [`Ceilings`] depend on measurements.
//!
//! An exhausted budget stays exhausted, and every entry point checks the budget before it returns.
//! Code that cannot return an error may therefore stop early and return an incomplete value.

mod ceilings;
mod limits;

use std::any::Any;
use std::cell::{Cell, RefCell};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

pub use ceilings::{Ceilings, MemoryMeter};
pub use limits::{Allowance, Limits};

/// Number of copied or scanned bytes that count as one step of the work budget. A step takes about
/// 100 ns in a release build.
pub const BYTES_PER_STEP: usize = 256;
/// Number of name comparisons that count as one step of the work budget.
pub const KEYS_PER_STEP: usize = 16;
/// Extra steps (units of work) that the budget grants for each resource that is compiled or
/// evaluated. A typical resource needs about 20 steps, so size alone never exhausts the budget.
const STEPS_PER_RESOURCE: u64 = 2_000;
/// Extra working memory granted for each resource, in bytes.
const BYTES_PER_RESOURCE: usize = 2 << 10;
/// Minimum number of bytes to request from the [`Allowance`] at a time, because
/// each request takes a lock.
const RESERVATION_BYTES: usize = 64 << 10;

/// Maximum nesting depth of conditions, counting both operators and references to named conditions.
/// Each level takes stack space.
const MAX_CONDITION_DEPTH: usize = 256;

thread_local! {
    static CURRENT: RefCell<Option<Budget>> = const { RefCell::new(None) };
    /// The reading of the current budget's [`MemoryMeter`] when the budget was installed.
    static BASELINE: Cell<u64> = const { Cell::new(0) };
}

/// The reason why a [`Budget`] stopped the work.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Exhausted {
    /// The work exceeds [`Limits::steps`].
    #[error(
        "evaluating the template takes more than {0} steps: simplify its functions and nested \
         templates, split the stack, or raise --max-template-steps"
    )]
    Steps(u64),
    /// The values exceed [`Limits::working_bytes`].
    #[error(
        "evaluating the template needs more than {} MiB of working memory: use smaller values or \
         fewer copies of them, or split the stack", .0 >> 20
    )]
    Memory(usize),
    /// The expansion exceeds [`Limits::expanded_resources`].
    #[error(
        "nested templates and groups expand to more than {0} resources: lower the counts, or split \
         the stack"
    )]
    Expansion(usize),
    /// The caller's memory callback, [`Allowance`], denied a request for more
    /// memory.
    #[error("there is not enough free memory to evaluate the template")]
    OutOfMemory,
    /// The measured or predicted memory, in bytes, exceeds [`Ceilings::bytes`].
    #[error("the evaluation needs more memory than the namespace's rule `max-memory` allows")]
    MemoryCeiling(usize),
    /// The stack has at least this many resources, which exceeds [`Ceilings::resources`].
    #[error("the stack has more resources than the namespace's policy allows")]
    ResourceCeiling(usize),
    /// [`Budget::cancel`] was called.
    #[error("the request was cancelled")]
    Cancelled,
}

impl From<Exhausted> for String {
    fn from(exhausted: Exhausted) -> Self {
        exhausted.to_string()
    }
}

/// Limits the total work done for one request. Clones share the same counters.
#[derive(Clone, Debug)]
pub struct Budget(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    limits: Limits,
    cancelled: Arc<AtomicBool>,
    usage: Mutex<Usage>,
    /// Caches that live as long as the budget, at most one per type. See [`with_cache`].
    caches: Mutex<Vec<Box<dyn Any + Send>>>,
}

#[derive(Debug, Default)]
struct Usage {
    steps_left: u64,
    live: LiveUsage,
    /// Bytes that this budget has reserved through the `Limits::memory` callback. The reservation
    /// never shrinks, so it covers the peak of `live.bytes`.
    reserved_bytes: usize,
    /// The largest measured or predicted memory use that was approved, in bytes.
    approved_peak: usize,
    exhausted: Option<Exhausted>,
}

/// Usage counters that are reset to their previous values when the current compilation or
/// evaluation returns.
#[derive(Clone, Copy, Debug, Default)]
struct LiveUsage {
    bytes: usize,
    /// Number of resources in the root template and in all nested templates and groups.
    resources: usize,
    expanded: usize,
    /// Number of [`metered`] calls on the stack.
    depth: usize,
    condition_depth: usize,
}

impl Budget {
    /// Creates an unused budget.
    pub fn new(limits: &Limits) -> Self {
        Self::cancelled_by(limits, Arc::default())
    }

    fn cancelled_by(limits: &Limits, cancelled: Arc<AtomicBool>) -> Self {
        let usage = Usage {
            steps_left: limits.steps,
            ..Usage::default()
        };
        Self(Arc::new(Shared {
            limits: limits.clone(),
            cancelled,
            usage: Mutex::new(usage),
            caches: Mutex::default(),
        }))
    }

    /// Creates a fresh budget that is cancelled when the current thread's budget is cancelled.
    pub fn child(limits: &Limits) -> Self {
        let cancelled = with_current(|parent| Arc::clone(&parent.0.cancelled));
        Self::cancelled_by(limits, cancelled.unwrap_or_default())
    }

    /// Runs `job` with this budget installed on the current thread, so that all of its work is
    /// charged here.
    ///
    /// If `job` ignores errors, the caller must check [`Self::exhausted`] before using the result.
    pub fn run<T>(&self, job: impl FnOnce() -> T) -> T {
        struct Restore(Option<Budget>, u64);
        impl Drop for Restore {
            fn drop(&mut self) {
                CURRENT.set(self.0.take());
                BASELINE.set(self.1);
            }
        }
        let baseline = BASELINE.replace(self.0.limits.memory.read_meter().unwrap_or(0));
        let _restore = Restore(CURRENT.replace(Some(self.clone())), baseline);
        job()
    }

    /// Cancels the work: the next attempt to spend steps or memory from this budget fails. May be
    /// called from any thread.
    pub fn cancel(&self) {
        self.0.cancelled.store(true, Ordering::Relaxed);
    }

    /// Returns the limits that this budget enforces.
    pub fn limits(&self) -> &Limits {
        &self.0.limits
    }

    /// Returns why the budget is exhausted, or `None` if no charge has failed.
    pub fn exhausted(&self) -> Option<Exhausted> {
        self.usage().exhausted
    }

    fn usage(&self) -> MutexGuard<'_, Usage> {
        self.0.usage.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn with_current<T>(read: impl FnOnce(&Budget) -> T) -> Option<T> {
    CURRENT.with_borrow(|current| current.as_ref().map(read))
}

/// Records work or memory in the current thread's budget. `apply` updates the counters, and fails
/// if a limit is exceeded.
///
/// Once a limit is exceeded or the budget is cancelled, every later call returns the same error.
/// Always succeeds on a thread without a budget.
fn charge(apply: impl FnOnce(&mut Usage, &Limits) -> Result<(), Exhausted>) -> ChargeResult {
    let charged = with_current(|budget| {
        let mut usage = budget.usage();
        if usage.exhausted.is_none() {
            usage.exhausted = if budget.0.cancelled.load(Ordering::Relaxed) {
                Some(Exhausted::Cancelled)
            } else {
                let limits = &budget.0.limits;
                apply(&mut usage, limits)
                    .and_then(|()| usage.measure(0, limits))
                    .err()
            };
        }
        usage.exhausted
    });
    charged.flatten().map_or(Ok(()), Err)
}

/// The result of counting work or memory against the budget.
pub type ChargeResult = Result<(), Exhausted>;

/// Runs `job`, such as a compilation, and charges its work to the current thread's budget. If the
/// thread has no budget, creates a budget from `limits`.
///
/// When `job` returns, the counters for memory and for template resources are reset to their
/// previous values. Spent steps are not refunded.
pub fn metered<T>(limits: &Limits, job: impl FnOnce() -> T) -> T {
    let Some(budget) = with_current(Budget::clone) else {
        return Budget::new(limits).run(|| metered(limits, job));
    };
    let before = budget.usage().live;
    budget.usage().live.depth += 1;
    let result = job();
    budget.usage().live = before;
    result
}

/// Returns the number of nested [`metered`] calls that are in progress.
pub fn depth() -> usize {
    with_current(|budget| budget.usage().live.depth).unwrap_or(0)
}

/// Returns why the current thread's budget is exhausted, or `None` if no charge has failed.
pub fn exhausted() -> Option<Exhausted> {
    with_current(Budget::exhausted).flatten()
}

/// Deducts `steps` units of work from the current thread's budget. Fails if the budget is exhausted
/// or cancelled, so `spend(0)` serves as a check.
pub fn spend(steps: usize) -> ChargeResult {
    charge(|usage, limits| {
        let left = usage.steps_left.checked_sub(steps as u64);
        usage.steps_left = left.ok_or(Exhausted::Steps(limits.steps))?;
        Ok(())
    })
}

/// Deducts the cost of copying or scanning `bytes` bytes from the current thread's work budget.
pub fn spend_bytes(bytes: usize) -> ChargeResult {
    spend(1 + bytes / BYTES_PER_STEP)
}

/// Raises the current budget's step limit by `steps`. Used to allow for work that is proportional
/// to the size of the submitted text.
pub fn credit(steps: u64) {
    with_current(|budget| {
        let mut usage = budget.usage();
        usage.steps_left = usage.steps_left.saturating_add(steps);
    });
}

/// Grants the current thread's budget `STEPS_PER_RESOURCE` more units of work, so that the limit
/// grows with the number of resources.
pub fn credit_resource() {
    credit(STEPS_PER_RESOURCE);
}

/// Counts `count` resources against the budget before they are compiled.
///
/// Pass `expanded` if the resources come from a nested template or group. Fails if the total of
/// such resources exceeds `Limits::expanded_resources`.
pub fn admit(count: usize, expanded: bool) -> ChargeResult {
    charge(|usage, limits| {
        let live = &mut usage.live;
        live.resources = live.resources.saturating_add(count);
        if expanded {
            live.expanded = live.expanded.saturating_add(count);
        }
        if live.expanded > limits.expanded_resources() {
            Err(Exhausted::Expansion(limits.expanded_resources()))
        } else {
            Ok(())
        }
    })
}

/// Checks that nested templates and groups may add `count` more resources without exceeding
/// `Limits::expanded_resources`. Does not count the resources as used.
pub fn check_expansion(count: usize) -> ChargeResult {
    charge(|usage, limits| {
        if usage.live.expanded.saturating_add(count) > limits.expanded_resources() {
            Err(Exhausted::Expansion(limits.expanded_resources()))
        } else {
            Ok(())
        }
    })
}

/// Checks, before any of them is created, that a stack may have `total` resources.
pub fn check_resources(total: usize) -> ChargeResult {
    charge(|_, limits| limits.memory.check_resources(total))
}

/// Checks that the memory for `count` more resources is available, before any of them is planned.
pub fn expect_resources(count: usize) -> ChargeResult {
    charge(|usage, limits| usage.measure(count.saturating_mul(BYTES_PER_RESOURCE), limits))
}

/// Adds `bytes` to the budget's memory usage. The bytes count as allocated until the enclosing
/// `metered` call returns.
pub fn retain(bytes: usize) -> ChargeResult {
    charge(|usage, limits| {
        usage.live.bytes = usage.reserve(bytes, limits)?;
        Ok(())
    })
}

/// Fails if allocating `bytes` more would exceed the memory limit. The bytes are not counted as in
/// use, so use this for short-lived allocations.
pub fn probe(bytes: usize) -> ChargeResult {
    charge(|usage, limits| usage.reserve(bytes, limits).map(drop))
}

/// Estimates the memory needed to parse `text` as JSON or to split it at commas, and fails if that
/// would exceed the budget.
pub fn probe_values_in(text: &str) -> ChargeResult {
    /// Estimated bytes per value, counting both its JSON and its `Value` representation.
    const VALUE_BYTES: usize = 200;
    let separators = text.bytes().filter(|byte| b",[{".contains(byte)).count();
    spend(separators)?;
    probe(separators * VALUE_BYTES + text.len())
}

/// Counts `bytes` against the budget's memory limit until the returned guard is dropped.
pub fn hold(bytes: usize) -> Result<MemoryGuard, Exhausted> {
    retain(bytes).map(|()| MemoryGuard(bytes))
}

/// A guard that releases its memory charge when dropped.
#[must_use]
pub struct MemoryGuard(usize);

impl Drop for MemoryGuard {
    fn drop(&mut self) {
        with_current(|budget| {
            let live = &mut budget.usage().live;
            live.bytes = live.bytes.saturating_sub(self.0);
        });
    }
}

/// Increments the condition nesting depth until the returned guard is dropped.
pub fn enter_condition() -> Result<ConditionLevel, String> {
    let depth = with_current(|budget| {
        let live = &mut budget.usage().live;
        live.condition_depth += 1;
        live.condition_depth
    });
    let level = ConditionLevel;
    if depth.unwrap_or(0) > MAX_CONDITION_DEPTH {
        Err(format!(
            "conditions are nested more than {MAX_CONDITION_DEPTH} levels deep; simplify them"
        ))
    } else {
        Ok(level)
    }
}

/// Marks that a template condition is being evaluated. The budget counts these guards to limit how
/// deeply conditions nest. Dropping the guard decrements the count.
#[must_use]
pub struct ConditionLevel;

impl Drop for ConditionLevel {
    fn drop(&mut self) {
        with_current(|budget| budget.usage().live.condition_depth -= 1);
    }
}

impl Usage {
    /// Asks for approval of what this thread has allocated under the budget, plus `expected` bytes.
    /// Unlike [`Self::reserve`], this covers allocations that no code has charged.
    fn measure(&mut self, expected: usize, limits: &Limits) -> ChargeResult {
        let reading = limits.memory.read_meter();
        // The difference is negative if the thread has freed memory that others allocated.
        let grown = reading.map_or(0, |now| now.wrapping_sub(BASELINE.get()).cast_signed());
        let peak = usize::try_from(grown).unwrap_or(0).saturating_add(expected);
        if peak > self.approved_peak {
            limits.memory.check_peak(peak)?;
            self.approved_peak = peak.saturating_add(RESERVATION_BYTES);
        }
        Ok(())
    }

    /// Checks that `bytes` more fit within the memory limit, and reserves memory for them if
    /// necessary. Returns the memory in use plus `bytes`.
    fn reserve(&mut self, bytes: usize, limits: &Limits) -> Result<usize, Exhausted> {
        let total = self.live.bytes.saturating_add(bytes);
        let for_resources = self.live.resources.saturating_mul(BYTES_PER_RESOURCE);
        let limit = limits.working_bytes.saturating_add(for_resources);
        if total > limit {
            return Err(Exhausted::Memory(limit));
        }
        if total > self.reserved_bytes {
            limits.memory.check_ceiling(total)?;
            let more = (total - self.reserved_bytes).max(RESERVATION_BYTES);
            if !limits.memory.grants(more) {
                return Err(Exhausted::OutOfMemory);
            }
            self.reserved_bytes += more;
        }
        Ok(total)
    }
}

/// Calls `access` with a cache that lives as long as the current thread's budget. Each type `C` has
/// a single cache, created on first use.
///
/// Returns `None` if the thread has no budget. `access` must not call this function again.
pub fn with_cache<C: Any + Default + Send, T>(access: impl FnOnce(&mut C) -> T) -> Option<T> {
    with_current(|budget| {
        let mut caches = budget
            .0
            .caches
            .lock()
            .unwrap_or_else(PoisonError::into_inner);
        if !caches.iter().any(|cache| cache.is::<C>()) {
            caches.push(Box::new(C::default()));
        }
        caches
            .iter_mut()
            .find_map(|cache| cache.downcast_mut())
            .map(access)
    })
    .flatten()
}
