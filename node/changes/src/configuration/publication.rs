//! Reads and updates a stack's publication record, which holds the leader's progress in writing the
//! stack's state to its [`Destination`].

use crate::submission::{StackReader as _, SubmitError, read_parameters};
use anneal_planner::RunRecord;
pub use anneal_planner::publication::{
    Destination, PublicationRecord, PublishedRevision, digest, is_own_lock, objects_digest,
};
use anneal_proto::stored::v1::{Publication, publication::Outcome};
use anneal_proto::v1;
use anneal_statemachine::{
    StateMachine,
    command::CommandKind,
    id::{Revision, StackId},
    record::{RecordKey, RecordWrite},
    row::StackRow,
};
pub use anneal_store::publication::progress;
use anneal_store::replica::Replica;
use prost::Message;
use tokio::runtime::Handle;

/// The publication record of a stack in a member's replica.
pub struct ReplicaPublication {
    replica: Replica,
    stack: StackId,
    runtime: Option<Handle>,
}

impl ReplicaPublication {
    pub fn new(replica: &Replica, stack: StackId) -> Self {
        Self {
            replica: replica.clone(),
            stack,
            runtime: Handle::try_current().ok(),
        }
    }

    /// Returns whether the run of the stack's current revision has passed its own credentials.
    fn has_passed_credentials(&self) -> bool {
        let parameters = (self.replica).read(|state| state.stack(self.stack)?.row.parameters);
        let blob = parameters.and_then(|digest| self.replica.blob(digest).ok());
        let values = blob.and_then(|blob| read_parameters(&blob).ok());
        let run = values.as_ref().and_then(RunRecord::load);
        run.is_some_and(|run| !run.passed.is_empty())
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

impl PublicationRecord for ReplicaPublication {
    fn read(&self) -> Option<Publication> {
        self.replica.read(|state| progress(state, self.stack))
    }

    fn request_attempt(&self) {
        // Passed credentials end with their run, and the publisher never takes the cluster's, even
        // if drift checks do. The attempt could only report a current state as unpublished.
        if !self.has_passed_credentials() {
            self.make_due(|_, outcome| outcome == Outcome::Published);
        }
    }

    fn request_retry(&self, is_apply: bool) {
        // A plan must not restart a deletion that has stopped.
        self.make_due(|row, outcome| {
            !row.deleting
                && (outcome == Outcome::Conflict || (is_apply && outcome == Outcome::Failed))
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

/// Identifies the attempt to lock the backend for the current revision. Like a version of the
/// objects, the key starts with the revision.
pub fn lock_attempt_key(row: &StackRow) -> String {
    format!("{}.lock", row.revision.0)
}

/// Returns whether the outcome in `progress` belongs to the current revision.
fn is_of_revision(progress: &Publication, row: &StackRow) -> bool {
    (progress.version).starts_with(&format!("{}.", row.revision.0))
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
        (is_of_revision(&progress, row) && progress.outcome() == Outcome::Conflict)
            .then_some(progress.backend)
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
        // The stack has unfinished actions, but none of them can start.
        (None, Outcome::Conflict) if is_of_revision(&progress, row) => {
            ("conflict", progress.problem.as_str())
        }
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
