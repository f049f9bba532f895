//! Revokes the delegated credentials, such as Keystone trusts, that belong to no stack.
//!
//! The identity service stores a label with each stack's credentials, and the leader compares these
//! labels with its stacks. There is no queue, so a restart or an outage only delays a revocation.
//!
//! A stack keeps the credentials of earlier users until the stack is gone. Some objects, such as key
//! pairs, can be deleted only with the credentials that created them.

use std::{
    collections::HashMap,
    fmt,
    sync::Arc,
    time::{Duration, Instant},
};

use anneal_changes::submission::read_parameters;
use anneal_definition::Delegated;
use anneal_statemachine::StateMachine;
use anneal_store::{cluster_id::descends_from, replica::Replica};
use tokio::{task::spawn_blocking, time::sleep};

use super::external_user::Identities;

const ALARM: &str = "revocation_failed";
/// Minimum time between two sweeps, each of which lists all credentials.
const MIN_SWEEP_INTERVAL: Duration = Duration::from_secs(2);
/// Time between two sweeps while no stack is deleted.
const MAX_SWEEP_INTERVAL: Duration = Duration::from_secs(300);
/// How long a leader keeps the credentials for a stack that was planned, but not created. Revoking
/// them makes the plan stale, and a review can stay open for this long.
const PLAN_LIFETIME: Duration = Duration::from_secs(7 * 24 * 3600);

/// Identifies a stack that may have no id yet.
pub(crate) struct Label<'a> {
    pub(crate) namespace: &'a str,
    pub(crate) name: &'a str,
    pub(crate) cluster: &'a str,
    /// The result of [`last_deleted`] when the credentials were issued.
    pub(crate) predecessor: u64,
}

/// The state of the stack that a [`Label`] identifies.
#[derive(Debug, PartialEq, Eq)]
enum Owner {
    MayExist,
    Deleted,
    /// The stack has not been created, or the record of its deletion has expired.
    Missing,
}

impl fmt::Display for Label<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (namespace, name) = (self.namespace, self.name);
        write!(
            f,
            "{namespace}/{name}/{}/{}",
            self.cluster, self.predecessor
        )
    }
}

impl<'a> Label<'a> {
    fn parse(text: &'a str) -> Option<Self> {
        let (namespace, rest) = text.split_once('/')?;
        let (rest, predecessor) = rest.rsplit_once('/')?;
        let (name, cluster) = rest.rsplit_once('/')?;
        Some(Self {
            namespace,
            name,
            cluster,
            predecessor: predecessor.parse().ok()?,
        })
    }

    /// Decides from what `cluster` knows about stacks with this name. Clusters can share an identity
    /// service, and a restored cluster does not know the stacks that are newer than its backup.
    fn owner(&self, cluster: &str, exists: bool, last_deleted: u64) -> Owner {
        let is_own = cluster == self.cluster;
        if last_deleted > self.predecessor && (is_own || descends_from(cluster, self.cluster)) {
            Owner::Deleted
        } else if is_own && !exists {
            Owner::Missing
        } else {
            Owner::MayExist
        }
    }
}

/// Returns the id of the last deleted stack with this name, or 0.
pub(crate) fn last_deleted(state: &StateMachine, namespace: &str, name: &str) -> u64 {
    let mut deleted = state.deleted_stacks();
    let last = deleted.rfind(|(_, row)| &*row.namespace == namespace && &*row.name == name);
    last.map_or(0, |(id, _)| id.0)
}

/// Revokes unused credentials whenever this member is the leader. Never returns.
pub async fn run(replica: Replica, identities: Arc<dyn Identities>) {
    let mut missing_since = HashMap::new();
    let mut last_sweep: Option<(Vec<u64>, Instant)> = None;
    loop {
        sleep(MIN_SWEEP_INTERVAL).await;
        let is_leader = replica.leadership().borrow().leading().is_some();
        if !is_leader || replica.read(StateMachine::is_paused) {
            last_sweep = None;
            replica.alarms().clear(ALARM);
            continue;
        }
        let deleted: Vec<u64> =
            replica.read(|state| state.deleted_stacks().map(|(id, _)| id.0).collect());
        if let Some((seen, at)) = &last_sweep
            && *seen == deleted
            && at.elapsed() < MAX_SWEEP_INTERVAL
        {
            continue;
        }
        let result = sweep(&replica, &*identities, &mut missing_since).await;
        // The viewers of every namespace can read an alarm, so only the log has the details.
        let text = result.err().map(|error| {
            anneal_telemetry::warn!(%error, "failed to revoke unused credentials");
            "cannot revoke the credentials of deleted stacks: see this member's log".to_owned()
        });
        replica.alarms().set(ALARM, text);
        last_sweep = Some((deleted, Instant::now()));
    }
}

async fn sweep(
    replica: &Replica,
    identities: &dyn Identities,
    missing_since: &mut HashMap<String, Instant>,
) -> Result<(), String> {
    let labels = identities.labels().await?;
    // A deposed leader would not know the newest stacks.
    replica
        .linearize()
        .await
        .map_err(|error| error.to_string())?;
    missing_since.retain(|id, _| labels.contains_key(id));
    let mut unused = Vec::new();
    for (id, label) in labels {
        let is_unused = match find_owner(replica, &label) {
            Owner::MayExist => false,
            Owner::Deleted => true,
            Owner::Missing => {
                let since = missing_since.entry(id.clone()).or_insert_with(Instant::now);
                since.elapsed() > PLAN_LIFETIME
            }
        };
        if is_unused {
            unused.push(id);
        }
    }
    let replica = replica.clone();
    let unused = spawn_blocking(move || without_stored(&replica, unused)).await;
    let mut errors = Vec::new();
    for id in unused.map_err(|error| error.to_string())?? {
        errors.extend(identities.revoke(&id).await.err());
    }
    if errors.is_empty() {
        Ok(())
    } else {
        Err(errors.join("; "))
    }
}

fn find_owner(replica: &Replica, label: &str) -> Owner {
    let Some(label) = Label::parse(label) else {
        return Owner::MayExist;
    };
    replica.read(|state| {
        let exists = state.stack_named(label.namespace, label.name).is_some();
        let deleted = last_deleted(state, label.namespace, label.name);
        label.owner(&replica.addressee().cluster_id, exists, deleted)
    })
}

/// Removes the `ids` that any stack stores, whatever their labels say. For example, a request that
/// arrives during a deletion can create the next stack with the old credentials.
fn without_stored(replica: &Replica, mut ids: Vec<String>) -> Result<Vec<String>, String> {
    if ids.is_empty() {
        return Ok(ids);
    }
    let stacks: Vec<_> = replica.read(|state| state.stacks().map(|stack| stack.id).collect());
    for stack in stacks {
        let blob = replica.read_then(
            |state| state.stack(stack)?.row.parameters,
            |digest, rows| digest.map(|digest| rows.blob(digest)),
        );
        let Some(blob) = blob else {
            continue;
        };
        let values = blob
            .ok()
            .flatten()
            .and_then(|blob| read_parameters(&blob).ok());
        let values =
            values.ok_or_else(|| format!("cannot read the parameters of stack {}", stack.0))?;
        if let Some(stored) = Delegated::from_parameters(&values) {
            let stored = stored.config.to_string();
            ids.retain(|id| !stored.contains(id.as_str()));
        }
    }
    Ok(ids)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_later_deletion_in_the_same_cluster_ends_a_label() {
        let label = Label::parse("project/web/c1/7").unwrap();
        assert_eq!(label.to_string(), "project/web/c1/7");
        for (cluster, exists, last_deleted, expected) in [
            ("c1", true, 7, Owner::MayExist),
            ("c1", true, 0, Owner::MayExist),
            ("c1", false, 7, Owner::Missing),
            ("c1", false, 9, Owner::Deleted),
            ("c1", true, 9, Owner::Deleted),
            ("c1.ff", false, 9, Owner::Deleted),
            ("c1.ff", false, 7, Owner::MayExist),
            ("c2", false, 9, Owner::MayExist),
        ] {
            let owner = label.owner(cluster, exists, last_deleted);
            assert_eq!(owner, expected, "{cluster} {exists} {last_deleted}");
        }
    }
}
