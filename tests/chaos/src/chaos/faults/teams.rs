//! Load from another team, which must not disturb the cluster.

use tokio::task::spawn_blocking;

use super::{super::run::Run, Failure, FaultEvidence, FaultKind};
use anneal_test_harness::{Noise, beside_noisy_team};

pub(super) fn kinds() -> Vec<FaultKind> {
    vec![FaultKind::new("noisy_team", &[], |run, _| {
        Box::pin(run.admit_noisy_team())
    })]
}

impl Run {
    async fn admit_noisy_team(&mut self) -> Result<FaultEvidence, Failure> {
        let before = self.term().await?;
        let (anneal, dir) = (self.cluster.anneal(), self.cluster.dir().to_owned());
        let noise =
            spawn_blocking(move || beside_noisy_team(&anneal, &dir, Noise::wait_until_complete));
        let noise = noise.await.map_err(|error| error.to_string())?;
        let (completed, noise) = noise.map_err(Failure::Product)?;
        completed.map_err(Failure::Product)?;
        if self.term().await? != before {
            return Err(Failure::Product(format!(
                "the leader changed during {noise}"
            )));
        }
        Ok(format!("the leader stayed during {noise}"))
    }

    async fn term(&self) -> Result<u64, Failure> {
        let status = self.command(&["cluster", "status", "-o", "json"]).await?;
        let status: serde_json::Value =
            serde_json::from_str(&status).map_err(|error| error.to_string())?;
        Ok(status["term"].as_u64().ok_or("the status has no term")?)
    }
}
