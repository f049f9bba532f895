//! Limits that depend on who submitted a template, and on what its evaluation really allocates.

use std::sync::OnceLock;

use crate::{ChargeResult, Exhausted};

/// Returns the bytes that the calling thread has allocated minus those it has freed, modulo 2⁶⁴.
pub type MemoryMeter = fn() -> u64;

/// The limits of a namespace and of the host for one request. Every charge checks them.
#[derive(Default)]
pub struct Ceilings {
    /// Without a meter, only charged and predicted memory counts.
    pub meter: Option<MemoryMeter>,
    /// Maximum memory of the evaluation.
    pub bytes: Option<usize>,
    /// Maximum number of resources in the stack.
    pub resources: Option<usize>,
    /// Approves a new peak of the evaluation's memory, in bytes.
    pub approve_peak: Option<Box<dyn Fn(usize) -> bool + Send + Sync>>,
    /// The first of `bytes` and `resources` that was exceeded.
    pub exceeded: OnceLock<Exhausted>,
}

impl Ceilings {
    pub(crate) fn check_bytes(&self, bytes: usize) -> ChargeResult {
        self.check(self.bytes, bytes, Exhausted::MemoryCeiling)
    }

    pub(crate) fn check_resources(&self, total: usize) -> ChargeResult {
        self.check(self.resources, total, Exhausted::ResourceCeiling)
    }

    pub(crate) fn check_peak(&self, bytes: usize) -> ChargeResult {
        self.check_bytes(bytes)?;
        let is_approved = self
            .approve_peak
            .as_ref()
            .is_none_or(|approve| approve(bytes));
        is_approved.then_some(()).ok_or(Exhausted::OutOfMemory)
    }

    fn check(
        &self,
        limit: Option<usize>,
        value: usize,
        error: fn(usize) -> Exhausted,
    ) -> ChargeResult {
        if limit.is_some_and(|limit| value > limit) {
            return Err(*self.exceeded.get_or_init(|| error(value)));
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::{cell::Cell, sync::Arc};

    use super::*;
    use crate::{Allowance, Budget, Limits, check_resources, expect_resources, spend};

    thread_local! {
        static ALLOCATED: Cell<u64> = const { Cell::new(u64::MAX - 5) };
    }

    fn allocate(bytes: i64) {
        ALLOCATED.set(ALLOCATED.get().wrapping_add_signed(bytes));
    }

    fn budget() -> Budget {
        let ceilings = Ceilings {
            meter: Some(|| ALLOCATED.get()),
            bytes: Some(1 << 20),
            resources: Some(50),
            ..Ceilings::default()
        };
        Budget::new(&Limits {
            memory: Allowance::default().with_ceilings(Arc::new(ceilings)),
            ..Limits::default()
        })
    }

    #[test]
    fn uncharged_allocations_count_until_they_are_freed() {
        budget().run(|| {
            for bytes in [-100, 1 << 19, -(1 << 19), 1 << 19] {
                allocate(bytes);
                assert_eq!(spend(0), Ok(()));
            }
            allocate(1 << 20);
            assert!(matches!(spend(0), Err(Exhausted::MemoryCeiling(_))));
        });
    }

    #[test]
    fn expansion_is_refused_before_it_allocates() {
        let checked = budget().run(|| [50, 51].map(check_resources));
        assert_eq!(checked, [Ok(()), Err(Exhausted::ResourceCeiling(51))]);
        let expected = budget().run(|| expect_resources(900_000));
        assert!(matches!(expected, Err(Exhausted::MemoryCeiling(_))));
    }
}
