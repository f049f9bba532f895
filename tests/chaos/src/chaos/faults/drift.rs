//! Out-of-band changes to cloud objects, which the cluster must detect as drift.

use std::time::Instant;

use tokio::time::sleep;

use super::{
    super::run::{HANG_GUARD, POLL_INTERVAL, Run},
    Failure, FaultEvidence, FaultKind,
    lies::WITNESS_PREFIX,
};

/// Maximum number of objects changed by one fault.
const MAX_OBJECTS: u32 = 4;

pub(super) fn kinds() -> Vec<FaultKind> {
    vec![
        // Delete and modify objects directly in the cloud.
        FaultKind::new("hand", &[], |run, _| Box::pin(run.inject_drift())),
    ]
}

impl Run {
    async fn inject_drift(&mut self) -> Result<FaultEvidence, Failure> {
        // Retry until at least one object was changed. An attempt does nothing if the cloud is
        // empty, or if the cluster deletes the chosen objects first.
        let began = Instant::now();
        while began.elapsed() < HANG_GUARD && !self.stop.is_requested() {
            match self.tamper().await? {
                0 => self.grant_load(),
                done => return Ok(format!("{done} objects removed or changed")),
            }
            sleep(POLL_INTERVAL).await;
        }
        Err("the cloud had no objects to modify".into())
    }

    /// Removes or changes random objects, and returns how many.
    async fn tamper(&mut self) -> Result<u32, Failure> {
        let mut inventory = self.cloud.inventory().await?;
        // Skip the stacks that `lies.rs` creates to test false provider reports. Those tests expect
        // an action to keep waiting for approval, and deleting an object could make the approval
        // unnecessary.
        inventory.retain(|object| !object.body.stack.starts_with(WITNESS_PREFIX));
        let mut done = 0;
        for _ in 0..MAX_OBJECTS {
            let Some(object) = self.chance.choose(&inventory) else {
                break;
            };
            let (id, remove) = (object.id.clone(), self.chance.per_mille(500));
            let value = self.chance.between(0, 1_000_000);
            let happened = if remove {
                self.cloud.remove(&id).await?
            } else {
                self.cloud.change(&id, value).await?
            };
            done += u32::from(happened);
        }
        Ok(done)
    }
}
