//! What is stored about publishing a stack's state to a Terraform backend. A revision holds the
//! [`Destination`], and the stack's publication record holds the leader's progress.

use anneal_definition::{ParameterValues, source_stack::hidden};
use anneal_proto::stored::v1::{Publication, publication::Outcome};
use anneal_proto::v1;
use anneal_statemachine::{StateMachine, id::StackId};
use prost::Message;
use serde_json::{Value, json};

/// Name of the hidden parameter that holds the [`Destination`].
const PARAMETER: &str = "$publish";

/// Where a stack publishes its state.
#[derive(Clone, PartialEq, Eq)]
pub struct Destination {
    /// The name of the state, such as `s3:BUCKET/KEY`.
    pub name: String,
    /// The encoded backend, which may contain credentials.
    pub backend: String,
    /// The revision from which publishing was last enabled or resumed. A conflict lasts until this
    /// number changes.
    pub generation: u64,
    /// The lineage and the serial number of a state that was imported with this generation.
    pub imported: Option<(String, u64)>,
}

impl Destination {
    pub fn load(values: &ParameterValues) -> Option<Self> {
        let stored: Value = serde_json::from_str(values.get(PARAMETER)?.value.as_str()?).ok()?;
        let text = |name: &str| stored[name].as_str().map(str::to_owned);
        Some(Self {
            name: text("name")?,
            backend: text("backend")?,
            generation: stored["generation"].as_u64()?,
            imported: text("lineage").zip(stored["serial"].as_u64()),
        })
    }

    /// Stores `destination` in the parameters of a revision, or removes the stored one.
    pub fn set(values: &mut ParameterValues, destination: Option<&Self>) {
        let Some(destination) = destination else {
            values.remove(PARAMETER);
            return;
        };
        let (lineage, serial) = destination.imported.clone().unzip();
        let stored = json!({
            "backend": destination.backend,
            "generation": destination.generation,
            "lineage": lineage,
            "name": destination.name,
            "serial": serial,
        });
        // Every string in a hidden parameter is masked wherever it occurs, so store only one.
        values.insert(PARAMETER.to_owned(), hidden(stored.to_string().into()));
    }
}

/// Returns the stack's publication record, or `None` if the leader has nothing to do for the stack.
pub fn progress(state: &StateMachine, stack: StackId) -> Option<Publication> {
    Some(Publication::decode(&*state.publication(stack)?.value).unwrap_or_default())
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

/// Describes the publication for a client. Visits every instance of the stack.
pub fn describe(state: &StateMachine, stack: StackId) -> Option<v1::Publication> {
    let progress = progress(state, stack)?;
    let row = state.stack(stack)?.row;
    let (status, problem) = match (settled_version(state, stack), progress.outcome()) {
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

/// Returns the warning for a plan that would leave an earlier failure to publish in place.
pub(super) fn warning(
    state: &StateMachine,
    stack: StackId,
    destination: &Destination,
) -> Option<v1::Problem> {
    let progress = progress(state, stack)?;
    (has_failed(&progress) && progress.generation == destination.generation).then(|| v1::Problem {
        severity: "warning".to_owned(),
        message: format!(
            "the state is not published to {}: {}",
            progress.backend, progress.problem
        ),
        ..v1::Problem::default()
    })
}
