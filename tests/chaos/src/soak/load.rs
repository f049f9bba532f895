//! Soak test workload. Each client repeatedly updates every resource in its stack, waits for
//! convergence, and periodically deletes the stack.

use std::{
    fmt::Write as _,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    time::Duration,
};

use anneal_client::{Client, Ended, Goal, RequestId, StackName, Submission};

/// Maximum time for a change to converge.
const CONVERGENCE_TIMEOUT: Duration = Duration::from_secs(120);

/// The stack is deleted once in this many rounds, and recreated in the next round.
const DELETE_EVERY_ROUNDS: u64 = 10;

/// A client that drives a single stack.
pub(super) struct StackWorkload {
    client: Client,
    name: StackName,
    resources: usize,
}

impl StackWorkload {
    pub(super) fn new(endpoints: &str, n: usize, resources: usize) -> Result<Self, String> {
        Ok(Self {
            client: Client::connect(endpoints).map_err(|e| e.to_string())?,
            name: StackName::new(format!("soak-{n}")),
            resources,
        })
    }

    /// Submits changes until `stop` is set, and increments `changes` after each change.
    pub(super) async fn run(
        self,
        stop: Arc<AtomicBool>,
        changes: Arc<AtomicU64>,
    ) -> Result<(), String> {
        let mut round = 0;
        while !stop.load(Ordering::Relaxed) {
            round += 1;
            let changed = if round % DELETE_EVERY_ROUNDS == 0 {
                self.delete().await
            } else {
                self.change(round).await
            };
            changed.map_err(|error| format!("{}: round {round}: {error}", self.name))?;
            changes.fetch_add(1, Ordering::Relaxed);
        }
        Ok(())
    }

    async fn change(&self, round: u64) -> Result<(), String> {
        let submission = Submission::up(self.name.clone(), "soak.json", self.template(round));
        let reply = self.client.submit(&submission).await;
        let reply = reply.map_err(|e| e.to_string())?;
        let revision = reply.revision;
        self.wait_for(Goal::Converged { revision }, reply.index)
            .await
    }

    async fn delete(&self) -> Result<(), String> {
        let request = RequestId::fresh();
        let reply = self.client.delete_stack(&request, &self.name, None).await;
        let index = reply.map_err(|e| e.to_string())?.index;
        self.wait_for(Goal::Deleted, index).await
    }

    async fn wait_for(&self, goal: Goal, index: u64) -> Result<(), String> {
        let mut follow = self.client.follow(&self.name, goal, index);
        let ended = follow.to_end(Some(CONVERGENCE_TIMEOUT)).await;
        match ended.map_err(|e| e.to_string())? {
            Ended::Reached(_) | Ended::Gone => Ok(()),
            other => Err(format!("{other:?}")),
        }
    }

    /// Returns a template with pairs of value resources, where the second of each pair references
    /// the first. Every value changes in each round.
    fn template(&self, round: u64) -> String {
        let mut text = String::from("{\"heat_template_version\": \"2021-04-16\", \"resources\": {");
        for n in 0..self.resources {
            let value = match n % 2 {
                0 => format!("\"{round}\""),
                _ => format!("{{\"get_attr\": [\"r{}\", \"value\"]}}", n - 1),
            };
            let comma = if n == 0 { "" } else { "," };
            let _ = write!(
                text,
                "{comma}\"r{n}\":{{\"type\":\"OS::Heat::Value\",\"properties\":{{\"value\":{value}}}}}"
            );
        }
        text + "}}"
    }
}

/// Returns the index of the cluster's last log entry.
pub(super) async fn log_index(endpoints: &str) -> Result<u64, String> {
    let client = Client::connect(endpoints).map_err(|e| e.to_string())?;
    let status = client.cluster_status(false).await;
    Ok(status.map_err(|e| e.to_string())?.last_log_index)
}
