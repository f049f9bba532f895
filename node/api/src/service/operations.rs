//! Heat-compatible operations other than stack updates: snapshots, health marks, recorded checks,
//! tag filters and deleted stacks.

use anneal_changes::submission::{
    Operation, StackReader as _, SubmitError, kept_snapshot_data, namespace, request_id,
    require_operation,
};
use anneal_changes::submitter::{ChangeContext, NO_SNAPSHOT};
use anneal_proto::v1;
use anneal_runtime::observe::DriftReport;
use anneal_statemachine::{
    command::{Change, CommandKind},
    id::{StackId, Text},
    view::Phase,
};
use tonic::{Response, Status};
use uuid::Uuid;

use super::{
    Api, nested_mark,
    reviews::Unplanned,
    stack::deleted_stack_to_proto,
    stack_gate::Restart,
    target::{change_reply, parse_target, resource_not_found, with_author},
};
use crate::{access::permit::Permit, status::to_status};

/// Maximum number of snapshots per stack, as in Heat.
const MAX_SNAPSHOTS: usize = 32;
/// Maximum length, in characters, of a snapshot name or of the reason given when a resource is
/// marked healthy or unhealthy.
const MAX_LABEL_CHARS: usize = 255;

type ChangeResult = Result<Response<v1::ChangeReply>, Status>;

fn invalid_argument(message: impl Into<String>) -> Status {
    to_status(SubmitError::Argument(message.into()))
}

fn validate_label(field: &str, given: &str) -> Result<Text, Status> {
    let given = given.trim();
    if given.chars().count() > MAX_LABEL_CHARS || given.contains(char::is_control) {
        return Err(invalid_argument(format!(
            "{field} must be a single line of at most {MAX_LABEL_CHARS} characters"
        )));
    }
    Ok(given.into())
}

pub(super) async fn mark_health(api: &Api, message: v1::MarkHealthRequest) -> ChangeResult {
    let target = parse_target(
        &message.request_id,
        &message.namespace,
        &message.stack,
        None,
    )?;
    if message.unhealthy {
        let mark = Unplanned::MarkUnhealthy(&message.name);
        api.check_unplanned(&target, mark).await?;
    }
    let reason = validate_label("the reason", &message.reason)?;
    api.submitter.linearize().await.map_err(to_status)?;
    // The first execution may have led to the removal of the object.
    if let Some(outcome) = api.submitter.stack_command_result(target.request) {
        return api.start_work(Ok(outcome));
    }
    api.refuse_stopped_deletion(
        target.request,
        (&target.namespace, &target.name),
        Restart::OpensGate,
    )?;
    let nested = api
        .replica
        .read(|state| nested_mark::check(state, &target, &message.name));
    let contains_objects = nested.map_err(to_status)?;
    let is_without_object = api.replica.read(|state| {
        let stack = state.stack_named(&target.namespace, &target.name)?;
        let resource = state.resource(state.resource_named(stack, &message.name)?)?;
        let has_instance = resource.current.is_some()
            || resource.phase == Some(Phase::InFlight)
            || (!message.unhealthy && state.deposed(resource.id).next().is_some());
        Some(!has_instance && !contains_objects && resource.phase != Some(Phase::Unwanted))
    });
    match is_without_object {
        Some(true) => {
            let name = &message.name;
            return Err(invalid_argument(format!(
                "cannot mark resource {name}: it has not been created yet"
            )));
        }
        None if api.replica.stack(&target.namespace, &target.name).is_some() => {
            return Err(resource_not_found(&message.name));
        }
        _ => {}
    }
    let (resource, unhealthy) = (Text::from(message.name), message.unhealthy);
    let with_next_change = message.with_next_change;
    let outcome = api
        .submitter
        .commit_stack_command(&target, |request, stack| CommandKind::MarkHealth {
            request,
            stack,
            resource,
            unhealthy,
            reason,
            with_next_change,
        })
        .await;
    api.start_work(outcome)
}

fn snapshot_target(message: &v1::SnapshotRequest) -> Result<ChangeContext, Status> {
    let target = parse_target(&message.request_id, &message.namespace, &message.name, None)?;
    with_author(&message.by, target)
}

pub(super) async fn take_snapshot(api: &Api, message: &v1::SnapshotRequest) -> ChangeResult {
    let target = snapshot_target(message)?;
    let name = validate_label("the snapshot name", &message.snapshot)?;
    api.submitter.linearize().await.map_err(to_status)?;
    let stack = (&*target.namespace, &*target.name);
    require_operation(&api.replica, stack, Operation::Snapshot).map_err(to_status)?;
    let count = api.replica.read(|state| {
        let stack = state.stack_named(&target.namespace, &target.name)?;
        let snapshots = &state.stack(stack)?.row.snapshots;
        // A retried request is exempt from the limit, so that it gets the original response.
        let is_new = snapshots.iter().all(|known| known.id != target.request);
        is_new.then_some(snapshots.len())
    });
    if count.is_some_and(|count| count >= MAX_SNAPSHOTS) {
        return Err(invalid_argument(format!(
            "the stack already has the maximum of {MAX_SNAPSHOTS} snapshots: delete a \
             snapshot first"
        )));
    }
    let has_data = message.has_data;
    let change = Change::TakeSnapshot { name, has_data };
    let outcome = api.submitter.change(&target, change).await;
    outcome.map(change_reply).map_err(to_status)
}

pub(super) fn snapshots(api: &Api, stack: StackId) -> v1::SnapshotsReply {
    let snapshots = api.replica.read(|state| {
        let row = state.stack(stack).map(|stack| stack.row);
        row.map_or_else(Vec::new, |row| row.snapshots.clone())
    });
    let shown = snapshots.into_iter().map(|snapshot| v1::Snapshot {
        id: Uuid::from_bytes(snapshot.id.0).to_string(),
        name: snapshot.name.to_string(),
        revision: snapshot.revision.0,
        created_ms: snapshot.wall_ms,
        has_data: snapshot.has_data,
    });
    v1::SnapshotsReply {
        snapshots: shown.collect(),
    }
}

pub(super) async fn restore_snapshot(
    api: &Api,
    message: &v1::SnapshotRequest,
    authorship: anneal_policy::Authorship,
) -> ChangeResult {
    let mut target = snapshot_target(message)?;
    target.authorship = authorship;
    let id = request_id(&message.snapshot).map_err(|_| invalid_argument(NO_SNAPSHOT))?;
    api.check_unplanned(&target, Unplanned::Restore).await?;
    let outcome = api.submitter.restore(&target, id).await;
    api.start_undo(&target, outcome)
}

pub(super) async fn delete_snapshot(api: &Api, message: &v1::SnapshotRequest) -> ChangeResult {
    let target = snapshot_target(message)?;
    let deletion = Unplanned::DeleteSnapshot(&message.snapshot);
    api.check_unplanned(&target, deletion).await?;
    let id = request_id(&message.snapshot).map_err(|_| invalid_argument(NO_SNAPSHOT))?;
    let snapshot = Uuid::from_bytes(id.0).to_string();
    let stack = (&*target.namespace, &*target.name);
    let kept = kept_snapshot_data(&api.replica, stack, Some(&snapshot));
    let change = Change::DeleteSnapshot { id };
    let outcome = api.submitter.change(&target, change).await;
    let outcome = outcome.map_err(to_status)?;
    if outcome.changed {
        Ok(with_warnings(change_reply(outcome), &kept))
    } else {
        Err(invalid_argument(NO_SNAPSHOT))
    }
}

/// Commits `change`, which deletes or abandons the stack, and reports the snapshot data that stays.
pub(super) async fn remove_stack(
    api: &Api,
    target: &ChangeContext,
    change: Change,
) -> ChangeResult {
    let kept = kept_snapshot_data(&api.replica, (&target.namespace, &target.name), None);
    let outcome = api.submitter.change(target, change).await;
    Ok(with_warnings(api.start_work(outcome)?, &kept))
}

/// Adds each warning to the response's metadata, as `CODE: MESSAGE`.
fn with_warnings<T>(mut response: Response<T>, warnings: &[v1::Problem]) -> Response<T> {
    for warning in warnings {
        if let Ok(value) = format!("{}: {}", warning.code, warning.message).parse() {
            response.metadata_mut().append("anneal-warning", value);
        }
    }
    response
}

/// Records the result of a check on the stack. Failures are only logged, because the caller
/// receives the result either way.
pub(super) async fn record_check(api: &Api, message: &v1::StackVerbRequest, checked: &DriftReport) {
    let Ok(target) = parse_target(&message.request_id, &message.namespace, &message.name, None)
    else {
        return;
    };
    let change = Change::EndCheck {
        start_index: 0,
        findings: checked.summary().map(Into::into),
    };
    if let Err(error) = api.submitter.change(&target, change).await {
        anneal_telemetry::warn!(%error, stack = target.name, "failed to record the result of a check");
    }
}

/// Returns the deleted stack that `reference` identifies by id, if the stack is still retained.
pub(super) fn find_deleted_stack(api: &Api, reference: &v1::StackRef) -> Option<v1::Stack> {
    let within = namespace(&reference.namespace).ok()?;
    let id = StackId(reference.id);
    api.replica.read(|state| {
        let row = state.deleted_stack(id)?;
        (*row.namespace == *within).then(|| deleted_stack_to_proto(id, row))
    })
}

/// Lists the retained deleted stacks, newest first. The list is short, so it is not paginated.
pub(super) fn list_deleted_stacks(
    api: &Api,
    message: &v1::ListStacksRequest,
    permit: &Permit,
    namespace_filter: Option<&str>,
) -> v1::ListStacksReply {
    let stacks = api.replica.read(|state| {
        let gone = state.deleted_stacks().rev();
        let matching = gone.filter(|(_, row)| {
            namespace_filter.is_none_or(|namespace_filter| *namespace_filter == *row.namespace)
                && permit.covers(&row.namespace)
                && matches_filters(message, &row.name, &row.tags)
        });
        matching
            .map(|(id, row)| deleted_stack_to_proto(id, row))
            .collect()
    });
    v1::ListStacksReply {
        stacks,
        next_page_token: String::new(),
    }
}

/// Whether a stack's name and tags match the filters of a list request.
pub(super) fn matches_filters(message: &v1::ListStacksRequest, name: &str, tags: &[Text]) -> bool {
    let names = &message.names;
    (names.is_empty() || names.iter().any(|wanted| wanted == name)) && has_tags(message, tags)
}

fn has_tags(message: &v1::ListStacksRequest, tags: &[Text]) -> bool {
    let has = |wanted: &String| tags.iter().any(|tag| **tag == **wanted);
    let any_or_none = |wanted: &[String]| wanted.is_empty() || wanted.iter().any(has);
    message.tags.iter().all(has)
        && any_or_none(&message.tags_any)
        && (message.not_tags.is_empty() || !message.not_tags.iter().all(has))
        && !message.not_tags_any.iter().any(has)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tag_filters_match_heat_semantics() {
        let tags: [Text; 2] = ["blue".into(), "shop".into()];
        let list = |words: &[&str]| words.iter().map(ToString::to_string).collect::<Vec<_>>();
        let matches = |all: &[&str], any: &[&str], not: &[&str], not_any: &[&str]| {
            let message = v1::ListStacksRequest {
                tags: list(all),
                tags_any: list(any),
                not_tags: list(not),
                not_tags_any: list(not_any),
                ..Default::default()
            };
            has_tags(&message, &tags)
        };
        assert!(matches(&[], &[], &[], &[]));
        assert!(matches(
            &["blue", "shop"],
            &["red", "blue"],
            &["blue", "red"],
            &["red"]
        ));
        assert!(!matches(&["blue", "red"], &[], &[], &[]));
        assert!(!matches(&[], &["red"], &[], &[]));
        assert!(!matches(&[], &[], &["blue", "shop"], &[]));
        assert!(!matches(&[], &[], &[], &["red", "shop"]));
    }
}
