//! What is stored about publishing a stack's state to a Terraform backend. A revision holds the
//! [`Destination`], and the stack's publication record holds the leader's progress.

use crate::submission::SubmitError;
use anneal_definition::{ParameterValues, source_stack::hidden};
use anneal_proto::stored::v1::{Publication, publication::Outcome};
use anneal_proto::v1;
use anneal_statemachine::{
    StateMachine,
    command::CommandKind,
    id::{Revision, StackId},
    record::{RecordKey, RecordWrite},
    row::StackRow,
};
pub use anneal_store::publication::{PublishedRevision, progress};
use anneal_store::replica::Replica;
use prost::Message;
use serde_json::{Value, json};
use tokio::runtime::Handle;

/// Name of the hidden parameter that holds the [`Destination`].
const PARAMETER: &str = "$publish";

/// Where a stack publishes its state.
#[derive(Clone, PartialEq, Eq)]
pub struct Destination {
    /// The name of the state, such as `s3:BUCKET/KEY`.
    pub name: String,
    /// The encoded backend, which may contain credentials.
    pub backend: String,
    /// The revision from which publishing was last enabled or resumed. A change of this number
    /// ends a conflict.
    pub generation: u64,
    /// The [`digest`] of Terraform's state that the plan of this generation found in the backend.
    /// The first publication may overwrite that state.
    pub replaces: Option<String>,
}

impl Destination {
    pub fn load(values: &ParameterValues) -> Option<Self> {
        let stored: Value = serde_json::from_str(values.get(PARAMETER)?.value.as_str()?).ok()?;
        let text = |name: &str| stored[name].as_str().map(str::to_owned);
        Some(Self {
            name: text("name")?,
            backend: text("backend")?,
            generation: stored["generation"].as_u64()?,
            replaces: text("replaces"),
        })
    }

    /// Stores `destination` in the parameters of a revision, or removes the stored one.
    pub fn set(values: &mut ParameterValues, destination: Option<&Self>) {
        let Some(destination) = destination else {
            values.remove(PARAMETER);
            return;
        };
        let stored = json!({
            "backend": destination.backend,
            "generation": destination.generation,
            "name": destination.name,
            "replaces": destination.replaces,
        });
        // Every string in a hidden parameter is masked wherever it occurs, so store only one.
        values.insert(PARAMETER.to_owned(), hidden(stored.to_string().into()));
    }

    /// Returns whether the stack may overwrite `content`, which is empty if no state exists.
    pub fn may_overwrite(&self, content: &[u8], progress: &Publication) -> bool {
        let is_first = progress.generation != self.generation || progress.digest.is_empty();
        if content.is_empty() {
            return is_first;
        }
        let digest = digest(content);
        digest == progress.digest
            || progress.unconfirmed.contains(&digest)
            || (is_first && self.replaces == Some(digest))
    }
}

/// Identifies a state regardless of its formatting, which some `http` servers do not keep.
pub fn digest(state: &[u8]) -> String {
    let sorted = serde_json::from_slice(state).map(|mut json: Value| {
        json.sort_all_objects();
        json.to_string()
    });
    blake3::hash(sorted.as_ref().map_or(state, String::as_bytes)).to_string()
}

/// A plan's access to the publication record, which the leader may change during the plan.
#[derive(Clone)]
pub struct PublicationRecord {
    replica: Replica,
    stack: StackId,
    runtime: Option<Handle>,
}

impl PublicationRecord {
    pub fn new(replica: &Replica, stack: StackId) -> Self {
        Self {
            replica: replica.clone(),
            stack,
            runtime: Handle::try_current().ok(),
        }
    }

    pub fn read(&self) -> Option<Publication> {
        self.replica.read(|state| progress(state, self.stack))
    }

    /// Makes a finished publication due again, so that the publisher reads the backend, records a
    /// conflict and raises the alarm. Has no effect unless this member is the leader.
    pub fn request_attempt(&self) {
        self.make_due(|_, outcome| outcome == Outcome::Published);
    }

    /// Makes the publisher read the backend again after a plan has found the stack's own state
    /// there, which ends a conflict. An apply also ends the delay after a failed attempt. Has no
    /// effect unless this member is the leader.
    pub fn request_retry(&self, is_apply: bool) {
        // A plan must not restart a deletion that has stopped.
        self.make_due(|row, outcome| {
            !row.deleting
                && (outcome == Outcome::Conflict || (is_apply && outcome == Outcome::Failed))
        });
    }

    fn make_due(&self, applies: impl FnOnce(&StackRow, Outcome) -> bool) {
        let write = self.replica.read(|state| {
            let (row, mut progress) = (state.stack(self.stack)?.row, progress(state, self.stack)?);
            progress.version.clear();
            applies(row, progress.outcome()).then_some(RecordWrite {
                key: RecordKey::publication(row.namespace.clone(), self.stack),
                value: Some(progress.encode_to_vec().into()),
                expected_version: Some(state.publication(self.stack)?.version),
            })
        });
        let leadership = self.replica.leadership().borrow().leading().cloned();
        let (Some(write), Some(leadership), Some(runtime)) = (write, leadership, &self.runtime)
        else {
            return;
        };
        let command = CommandKind::WriteRecords {
            request: None,
            writes: vec![write],
            audit: None,
        };
        let replica = self.replica.clone();
        runtime.spawn(async move {
            // If this write is lost, the next plan asks again.
            let _ = replica.propose_until_applied(&leadership, command).await;
        });
    }
}

/// Returns whether the stack's deletion waits only for the empty state to be published.
pub fn is_destroyed(state: &StateMachine, stack: StackId) -> bool {
    state.stack(stack).is_some_and(|view| view.row.deleting)
        && !state.has_pending_changes(stack)
        && state.resources_after(stack, None).next().is_none()
}

/// Returns the version of the stack's objects, or `None` while the stack has work that can start or
/// finish.
pub fn settled_version(state: &StateMachine, stack: StackId) -> Option<String> {
    let is_settled = !state.stack(stack)?.can_progress || is_destroyed(state, stack);
    is_settled.then(|| state.objects_version(stack))?
}

/// Returns whether the last attempt to publish has failed, for a reason other than a lock.
pub fn has_failed(progress: &Publication) -> bool {
    matches!(progress.outcome(), Outcome::Failed | Outcome::Conflict)
}

/// Returns whether the lock with `id` is the cluster's. An `http` server need not name the holder,
/// so a lock without an id counts while the cluster is known to hold one.
pub fn is_own_lock(progress: &Publication, id: &str) -> bool {
    if id.is_empty() {
        return progress.lock_leader_nonce != 0 && progress.backend.starts_with("http:");
    }
    progress.lock_id == id
}

/// Identifies the attempt to lock the backend for the current revision. Like a version of the
/// objects, the key starts with the revision.
pub fn lock_attempt_key(row: &StackRow) -> String {
    format!("{}.lock", row.revision.0)
}

/// Returns the outcome that keeps the stack's actions from starting, if there is one.
pub fn blocking_outcome(state: &StateMachine, stack: StackId) -> Option<Outcome> {
    let progress = progress(state, stack)?;
    (progress.version == lock_attempt_key(state.stack(stack)?.row)).then(|| progress.outcome())
}

/// Returns whether someone else is known to have written to the stack's backend.
pub fn has_conflict(state: &StateMachine, stack: StackId) -> bool {
    progress(state, stack).is_some_and(|progress| progress.outcome() == Outcome::Conflict)
}

/// Returns whether the state that was written at `published` may lack later changes of its stack.
/// `cluster_id` identifies this cluster, which can tell nothing about the stacks of another.
pub fn is_outdated(
    state: &StateMachine,
    cluster_id: &str,
    published: PublishedRevision<'_>,
) -> bool {
    let PublishedRevision {
        namespace,
        stack,
        created_ms,
        revision,
        ..
    } = published;
    // Abandoning a stack adds a revision that changes no object.
    let is_behind = |last: Revision, is_abandoned: bool| {
        revision.saturating_add(u64::from(is_abandoned)) < last.0
    };
    let live = (state.stack_named(namespace, stack)).and_then(|id| state.stack(id));
    if let Some(view) = live.filter(|view| view.row.created_wall_ms == created_ms) {
        let is_behind = is_behind(view.row.revision, view.row.abandoning);
        return match progress(state, view.id) {
            Some(progress) if view.row.options.publishes_state && !view.row.abandoning => {
                // As in Terraform, the latest publication stays valid while an apply is running.
                let is_latest = (1..=revision).contains(&progress.revision);
                has_failed(&progress) || (is_behind && !is_latest)
            }
            _ => is_behind,
        };
    }
    let mut deleted = state.deleted_stacks().map(|(_, row)| row);
    let deleted = deleted.find(|row| {
        (&*row.namespace, &*row.name, row.created_wall_ms) == (namespace, stack, created_ms)
    });
    // The records of deleted stacks expire.
    deleted.map_or(published.cluster_id == cluster_id, |row| {
        is_behind(row.revision, row.abandoned)
    })
}

/// Refuses to delete a stack whose backend someone else is known to have written to.
///
/// # Errors
/// Returns [`SubmitError::Unsupported`] until the user has resolved the conflict.
pub fn check_deletion(replica: &Replica, namespace: &str, name: &str) -> Result<(), SubmitError> {
    let conflict = replica.read(|state| {
        let stack = state.stack_named(namespace, name)?;
        let (row, progress) = (state.stack(stack)?.row, progress(state, stack)?);
        let is_current = (progress.version).starts_with(&format!("{}.", row.revision.0));
        (is_current && progress.outcome() == Outcome::Conflict).then_some(progress.backend)
    });
    conflict.map_or(Ok(()), |backend| {
        Err(SubmitError::Unsupported(format!(
            "cannot delete stack {name}: someone else has written to its backend {backend}, and \
             may manage its objects now. To keep the objects, run `anneal stack abandon {name} \
             --namespace {namespace}`. To keep the stack, run `anneal apply \
             --publish-state=resume` in its directory. Then the stack can be deleted"
        )))
    })
}

/// Describes the publication for a client. Visits every instance of the stack.
pub fn describe(state: &StateMachine, stack: StackId) -> Option<v1::Publication> {
    let progress = progress(state, stack)?;
    let row = state.stack(stack)?.row;
    let blocked = blocking_outcome(state, stack).map(|_| progress.version.clone());
    let version = blocked.or_else(|| settled_version(state, stack));
    let (status, problem) = match (version, progress.outcome()) {
        _ if row.abandoning || !row.options.publishes_state => ("pending", ""),
        (None, _) => ("waiting", progress.problem.as_str()),
        (Some(version), _) if version != progress.version && state.is_paused() => {
            ("pending", "the cluster is paused")
        }
        (Some(version), _) if version != progress.version => ("pending", ""),
        (_, Outcome::Unspecified) => ("pending", ""),
        (_, Outcome::Published) => ("published", ""),
        (_, Outcome::Locked) => ("locked", progress.problem.as_str()),
        (_, Outcome::Failed) => ("failed", progress.problem.as_str()),
        (_, Outcome::Conflict) => ("conflict", progress.problem.as_str()),
    };
    Some(v1::Publication {
        status: status.to_owned(),
        problem: problem.to_owned(),
        backend: progress.backend,
        revision: progress.revision,
        serial: progress.serial,
    })
}

/// Returns the warning for a plan that would leave an earlier failure to publish in place. A plan
/// succeeds only if it ends a conflict.
pub(super) fn warning(
    state: &StateMachine,
    stack: StackId,
    destination: &Destination,
) -> Option<v1::Problem> {
    let progress = progress(state, stack)?;
    let is_current = progress.generation == destination.generation;
    (is_current && progress.outcome() == Outcome::Failed).then(|| v1::Problem {
        severity: "warning".to_owned(),
        message: format!(
            "the state is not published to {}: {}",
            progress.backend, progress.problem
        ),
        ..v1::Problem::default()
    })
}
