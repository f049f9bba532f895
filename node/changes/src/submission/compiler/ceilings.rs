//! Applies the limits of a namespace and of the host while a submission is being evaluated.

use std::sync::Arc;

use anneal_definition::{Exhausted, Limits, budget::Ceilings};
use anneal_memory::thread_meter;

use super::{admission::Admission, prepare::Compiler};
use crate::submission::{error::SubmitError, memory::Claim};

/// How many resources an expansion may exceed the namespace's limit by before it is stopped. A
/// smaller excess is refused after planning, with the exact total.
const RESOURCE_SLACK: u64 = 1_000;

impl Compiler {
    /// Charges this compiler's memory to `claim`, and limits it to what the policy allows `stack`.
    pub fn with_claim(mut self, claim: &Claim, stack: Option<&str>) -> Self {
        let admission = self.admission.as_deref();
        let room = admission
            .zip(stack)
            .and_then(|(admission, stack)| admission.room_for(stack));
        let bytes = admission.and_then(|admission| admission.policy.max_memory_bytes);
        let ceilings = Ceilings {
            meter: thread_meter(),
            bytes: bytes.and_then(|bytes| bytes.try_into().ok()),
            resources: room
                .and_then(|(_, room)| room.saturating_add(RESOURCE_SLACK).try_into().ok()),
            approve_peak: claim.peak_approver(),
            ..Ceilings::default()
        };
        self.limits = Arc::new(Limits {
            memory: claim.allowance().with_ceilings(Arc::new(ceilings)),
            ..Limits::clone(&self.limits)
        });
        self
    }

    /// Fails if a limit of the namespace has stopped an evaluation under `limits`.
    pub fn check_ceilings(&self, limits: &Limits, stack: Option<&str>) -> Result<(), SubmitError> {
        let exceeded = limits
            .memory
            .ceilings()
            .and_then(|ceilings| ceilings.exceeded.get());
        let Some((admission, exceeded)) = self.admission.as_deref().zip(exceeded) else {
            return Ok(());
        };
        let Admission { policy, .. } = admission;
        Ok(match *exceeded {
            Exhausted::MemoryCeiling(bytes) => policy.check_memory(bytes as u64),
            Exhausted::ResourceCeiling(count) => {
                let room = stack.and_then(|stack| admission.room_for(stack));
                policy.check_resources(room.map_or(0, |(others, _)| others) + count as u64)
            }
            _ => Ok(()),
        }?)
    }
}
