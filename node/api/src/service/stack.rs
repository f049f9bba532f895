//! Converts stacks to protocol messages. In-memory state is copied under the state lock, and the
//! message is completed after the lock is released.

pub(super) mod reason;

use anneal_changes::configuration::{last_apply::AppliedRoot, publication};
use anneal_changes::submission::{
    Language, StackReader as _, SubmitError, read_parameters, stored_head,
    template_link::{location, user_tags},
};
use anneal_mask::MASK;
use anneal_proto::{
    stored::v1::{self as stored, publication::Outcome},
    v1,
};
use anneal_statemachine::{
    StateMachine,
    command::{DriftPolicy, OnFailure, StackAction},
    digest::Digest,
    id::StackId,
    row::{DeletedStackRow, StackActionResult, StackRow, StopReason},
    view::Status,
};
use anneal_store::replica::Replica;

use self::reason::status_reason;
use super::{coded::stack_reason, outputs::OutputRenderer, submissions::stored_source_operation};
use crate::overview::counts_to_proto;

/// A `v1::Stack` whose outputs are not filled in yet. The output definitions are in the blob with
/// the digest `head`.
pub(crate) struct StackSnapshot {
    pub(crate) stack: v1::Stack,
    pub(crate) head: Option<Digest>,
    /// The value of `Stack.inputs`, which only some responses have.
    pub(crate) inputs: Option<v1::RootInputs>,
}

/// Copies a stack's in-memory state while the state lock is held. `now_ms` is the current time on
/// the state machine's clock, not wall-clock time.
pub(crate) fn snapshot_stack(
    state: &StateMachine,
    id: StackId,
    now_ms: u64,
) -> Option<StackSnapshot> {
    let view = state.stack(id).filter(|view| view.row.owns_name)?;
    let (action, action_status) = last_action(view.row);
    let reason_details = status_reason(state, &view, now_ms);
    let cannot_lock = matches!(
        publication::blocking_outcome(state, id),
        Some(Outcome::Failed | Outcome::Conflict)
    );
    let status = match state.displayed_status(&view) {
        Status::Converging if cannot_lock => Status::Failed,
        status => status,
    };
    let root = AppliedRoot::of(view.row);
    let stack = v1::Stack {
        name: view.row.name.to_string(),
        namespace: view.row.namespace.to_string(),
        id: id.0,
        revision: view.row.revision.0,
        status: status.as_str().to_owned(),
        reason: stack_reason(&reason_details),
        reason_details,
        counts: Some(counts_to_proto(&state.displayed_counts(id))),
        outputs: Vec::new(),
        options: Some(options_to_proto(state, view.row)),
        settled_revision: view.row.settled_revision.0,
        description: String::new(),
        created_ms: view.row.created_wall_ms,
        updated_ms: view.row.revised_wall_ms,
        stuck: (view.status != Status::Converged && (cannot_lock || !view.can_progress))
            || is_deletion_unpublished(state, id),
        action: action.to_owned(),
        action_status: action_status.to_owned(),
        deleted_ms: 0,
        tags: user_tags(&view.row.options.tags),
        suspended: view.row.options.suspended,
        cloudformation: false,
        language: String::new(),
        operations: Vec::new(),
        parameters: Vec::new(),
        members: Vec::new(),
        action_ms: view.row.last_action.map_or(0, |last| last.wall_ms),
        paused: view.row.paused,
        drifted: view.drifted as u64,
        sync: state.stack_sync(&view).as_str().to_owned(),
        missing: view.missing.total,
        sources: Vec::new(),
        open_review: String::new(),
        review_problem: String::new(),
        held: view.held as u64,
        out_of_date: Vec::new(),
        verified_ms: view.row.verification.verified_ms,
        unreadable: view.row.verification.unreadable,
        next_check_ms: view.row.next_check_ms().unwrap_or(0),
        lacks_check_credentials: view.row.options.lacks_check_credentials,
        publication: None,
        abandoned: false,
        template_location: location(&view.row.options.tags)
            .unwrap_or_default()
            .to_owned(),
        directory: root.directory,
        workspace: root.workspace,
        commit: root.commit,
        inputs: None,
    };
    Some(StackSnapshot {
        stack,
        head: view.row.head,
        inputs: root.inputs,
    })
}

/// Returns whether the stack's deletion cannot finish, because the empty state cannot be published.
pub(super) fn is_deletion_unpublished(state: &StateMachine, id: StackId) -> bool {
    publication::is_destroyed(state, id)
        && publication::describe(state, id).is_some_and(|publication| {
            matches!(&*publication.status, "locked" | "failed" | "conflict")
        })
}

/// Converts `snapshot` to a full `v1::Stack` by adding the description and outputs from the stored
/// template.
pub(crate) fn complete(
    snapshot: StackSnapshot,
    renderer: &OutputRenderer<'_>,
) -> Result<v1::Stack, SubmitError> {
    let (mut stack, outputs) = describe(snapshot, renderer.replica)?;
    stack.outputs = renderer.outputs(&outputs);
    Ok(stack)
}

/// Like [`complete`], but returns the outputs without evaluating them.
pub(super) fn describe(
    snapshot: StackSnapshot,
    replica: &Replica,
) -> Result<(v1::Stack, Vec<stored::Output>), SubmitError> {
    let mut stack = snapshot.stack;
    let head = snapshot.head.map(|head| stored_head(replica, head));
    let head = head.transpose()?.unwrap_or_default();
    let language = Language::of(&head);
    let stored = stored_source_operation(replica, &stack, language);
    stack.operations = language.operations().into_iter().chain(stored).collect();
    stack.cloudformation = !head.written.is_empty();
    stack.language = anneal_definition::head_language(&head.template).unwrap_or_default();
    stack.description = head.description;
    Ok((stack, head.outputs))
}

/// Returns the stack's last action and its status.
///
/// A pending automatic rollback is reported as in progress, so that a polling client does not treat
/// the preceding failure as final.
fn last_action(row: &StackRow) -> (&'static str, &'static str) {
    match row.last_action {
        None => ("", ""),
        Some(_) if row.stop == Some(StopReason::RollbackDue) && !row.paused => {
            (StackAction::Rollback.as_str(), action_status_str(None))
        }
        Some(last) => (last.action.as_str(), action_status_str(last.result)),
    }
}

/// Returns the API status string for an action's result.
pub(crate) fn action_status_str(end: Option<StackActionResult>) -> &'static str {
    match end {
        None => "in_progress",
        Some(StackActionResult::Complete) => "complete",
        Some(StackActionResult::Failed) => "failed",
    }
}

/// Returns the declared parameters and their values. Hidden values are masked unless secrets were
/// requested.
pub(crate) fn parameters(
    renderer: &OutputRenderer<'_>,
    (head, values): (Option<Digest>, Option<Digest>),
) -> Result<Vec<v1::ParameterValue>, SubmitError> {
    let (Some(head), Some(values)) = (head, values) else {
        return Ok(Vec::new());
    };
    let head = stored_head(renderer.replica, head)?;
    let head: serde_json::Value =
        serde_json::from_str(&head.template).map_err(SubmitError::storage)?;
    let values = read_parameters(&renderer.replica.blob(values)?)?;
    let declared = values
        .into_iter()
        .filter(|(name, _)| head["parameters"].get(name).is_some());
    let values_out = declared.map(|(name, value)| v1::ParameterValue {
        name,
        json: if value.hidden && !renderer.disclosure.shows_all() {
            serde_json::Value::from(MASK).to_string()
        } else {
            value.value.to_string()
        },
        hidden: value.hidden,
        given: value.given,
    });
    Ok(values_out.collect())
}

/// Converts the retained record of a deleted stack to a protocol message.
pub(crate) fn deleted_stack_to_proto(id: StackId, row: &DeletedStackRow) -> v1::Stack {
    let root = AppliedRoot::from_tags(&row.tags);
    v1::Stack {
        directory: root.directory,
        workspace: root.workspace,
        revision: row.revision.0,
        action: StackAction::Delete.as_str().to_owned(),
        action_status: action_status_str(Some(StackActionResult::Complete)).to_owned(),
        created_ms: row.created_wall_ms,
        deleted_ms: row.deleted_wall_ms,
        abandoned: row.abandoned,
        tags: user_tags(&row.tags),
        ..deleted_stack_stub(&row.namespace, &row.name, id.0)
    }
}

/// Returns the minimal message for a deleted stack.
pub(crate) fn deleted_stack_stub(namespace: &str, name: &str, id: u64) -> v1::Stack {
    v1::Stack {
        name: name.to_owned(),
        namespace: namespace.to_owned(),
        id,
        status: Status::Deleted.as_str().to_owned(),
        counts: Some(v1::Counts::default()),
        ..Default::default()
    }
}

/// Converts stack options to their protocol message, with every field set.
fn options_to_proto(state: &StateMachine, stack: &StackRow) -> v1::StackOptions {
    let options = &stack.options;
    let on_failure = match options.on_failure {
        OnFailure::Continue => v1::OnFailure::Continue,
        OnFailure::Halt => v1::OnFailure::Halt,
        OnFailure::Rollback => v1::OnFailure::Rollback,
    };
    let drift = match options.drift {
        DriftPolicy::Heal if state.heals(stack) => v1::DriftPolicy::Heal,
        DriftPolicy::Heal => v1::DriftPolicy::Repair,
        DriftPolicy::Report => v1::DriftPolicy::Report,
    };
    v1::StackOptions {
        on_failure: on_failure.into(),
        timeout_ms: Some(options.timeout_ms.unwrap_or_default()),
        drift: drift.into(),
        observe_interval_ms: Some(options.observe_interval_ms),
        parallelism: Some(options.parallelism.unwrap_or_default()),
        protect: Some(options.protect),
        allow_destructive_repair: Some(options.allow_destructive_repair),
        review_when_out_of_date: options.reviews_when_out_of_date.then_some(true),
        replace_lost_creates: options.replaces_lost_creates.then_some(true),
    }
}
