//! Faults that are done by hand behind the cluster's back.

use std::time::Instant;

use tokio::time::sleep;

use super::{
    super::run::{HANG_GUARD, LOOK_EVERY, Run},
    Failure, Kind, Seen,
};

/// Objects that are touched at a time, at most.
const MOST_OBJECTS: u32 = 4;

pub(super) fn kinds() -> Vec<Kind> {
    vec![
        // Objects are removed and changed.
        Kind::new("hand", &[], |run, _| Box::pin(run.by_hand())),
    ]
}

impl Run {
    async fn by_hand(&mut self) -> Result<Seen, Failure> {
        // The cloud may be empty, or the cluster may delete the chosen objects first.
        let began = Instant::now();
        while began.elapsed() < HANG_GUARD && !self.stop.is_told() {
            match self.tamper().await? {
                0 => self.grant_load(),
                done => return Ok(format!("{done} objects removed or changed")),
            }
            sleep(LOOK_EVERY).await;
        }
        Err("there was nothing to change by hand".into())
    }

    /// Removes or changes random objects, and returns how many.
    async fn tamper(&mut self) -> Result<u32, Failure> {
        let inventory = self.cloud.inventory().await?;
        let mut done = 0;
        for _ in 0..MOST_OBJECTS {
            let Some(object) = self.chance.one(&inventory) else {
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
