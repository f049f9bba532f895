//! What Heat's users can do to stacks and resources beyond changing them: snapshots, marks, checks that are kept, tags, stacks
//! that are gone.

use anneal_planner::{
    submit::{Refused, Stored as _, namespace, request_id},
    submitter::{Asked, NO_SNAPSHOT},
};
use anneal_proto::v1;
use anneal_runtime::observe::Checked;
use anneal_statemachine::{
    command::{Change, CommandKind},
    id::{StackId, Text},
    level::Feature,
    view::Phase,
};
use tonic::{Response, Status};
use uuid::Uuid;

use super::{
    Api,
    explain::no_resource,
    nested_mark,
    stack::remembered,
    stacks::{asked, asked_by},
    submissions::changed,
};
use crate::{access::permit::Permit, status::refused};

/// Snapshots of one stack, at most, as in Heat.
const SNAPSHOTS: usize = 32;
/// Characters of what people call a snapshot, or say of a resource.
const WORDS_LIMIT: usize = 255;

type Answer = Result<Response<v1::ChangeReply>, Status>;

fn argument(message: impl Into<String>) -> Status {
    refused(Refused::Argument(message.into()))
}

fn words(what: &str, given: &str) -> Result<Text, Status> {
    let given = given.trim();
    if given.chars().count() > WORDS_LIMIT || given.contains(char::is_control) {
        return Err(argument(format!(
            "{what} is one line of at most {WORDS_LIMIT} characters"
        )));
    }
    Ok(given.into())
}

pub(super) async fn mark_health(api: &Api, message: v1::MarkHealthRequest) -> Answer {
    let asked = asked(
        &message.request_id,
        &message.namespace,
        &message.stack,
        None,
    )?;
    let reason = words("a reason", &message.reason)?;
    api.submitter.make_sure().await.map_err(refused)?;
    let nested = api
        .replica
        .read(|state| nested_mark::check(state, &asked, &message.name));
    let contains_objects = nested.map_err(refused)?;
    let is_without_object = api.replica.read(|state| {
        let stack = state.stack_named(&asked.namespace, &asked.name)?;
        let resource = state.resource(state.resource_named(stack, &message.name)?)?;
        let is_made = resource.current.is_some() || resource.phase == Some(Phase::InFlight);
        Some(!is_made && !contains_objects && resource.phase != Some(Phase::Unwanted))
    });
    match is_without_object {
        Some(true) => {
            let name = &message.name;
            return Err(argument(format!(
                "resource {name} has no object yet of which something could be said"
            )));
        }
        None if api.replica.stack(&asked.namespace, &asked.name).is_some() => {
            return Err(no_resource(&message.name));
        }
        _ => {}
    }
    let (resource, unhealthy) = (Text::from(message.name), message.unhealthy);
    let with_next_change = message.with_next_change;
    let answer = api
        .submitter
        .about(&asked, |request, stack| CommandKind::MarkHealth {
            request,
            stack,
            resource,
            unhealthy,
            reason,
            with_next_change,
        })
        .await;
    answer.map(changed).map_err(refused)
}

fn snapshot_asked(message: &v1::SnapshotRequest) -> Result<Asked, Status> {
    let asked = asked(&message.request_id, &message.namespace, &message.name, None)?;
    asked_by(&message.by, asked)
}

pub(super) async fn take_snapshot(api: &Api, message: &v1::SnapshotRequest) -> Answer {
    let asked = snapshot_asked(message)?;
    let name = words("the name of a snapshot", &message.snapshot)?;
    api.submitter.make_sure().await.map_err(refused)?;
    let count = api.replica.read(|state| {
        let stack = state.stack_named(&asked.namespace, &asked.name)?;
        let snapshots = &state.stack(stack)?.row.snapshots;
        // Asked for again: it is answered as the first time.
        let is_new = snapshots.iter().all(|known| known.id != asked.request);
        is_new.then_some(snapshots.len())
    });
    if count.is_some_and(|count| count >= SNAPSHOTS) {
        return Err(argument(format!(
            "the stack has {SNAPSHOTS} snapshots, and can't have more: delete one"
        )));
    }
    let answer = api
        .submitter
        .change(&asked, Change::TakeSnapshot { name })
        .await;
    answer.map(changed).map_err(refused)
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
    });
    v1::SnapshotsReply {
        snapshots: shown.collect(),
    }
}

pub(super) async fn restore_snapshot(api: &Api, message: &v1::SnapshotRequest) -> Answer {
    let asked = snapshot_asked(message)?;
    let id = request_id(&message.snapshot).map_err(|_| argument(NO_SNAPSHOT))?;
    let answer = api.submitter.restore(&asked, id).await;
    answer.map(changed).map_err(refused)
}

pub(super) async fn delete_snapshot(api: &Api, message: &v1::SnapshotRequest) -> Answer {
    let asked = snapshot_asked(message)?;
    let id = request_id(&message.snapshot).map_err(|_| argument(NO_SNAPSHOT))?;
    let change = Change::DeleteSnapshot { id };
    let answer = api.submitter.change(&asked, change).await;
    let answer = answer.map_err(refused)?;
    match answer.changed {
        true => Ok(changed(answer)),
        false => Err(argument(NO_SNAPSHOT)),
    }
}

/// Notes in the stack what a check has found. Whoever asked for it has the answer, whatever becomes of the note.
pub(super) async fn keep_check(api: &Api, message: &v1::StackVerbRequest, checked: &Checked) {
    let level = api.replica.read(|state| state.feature_level());
    let asked = asked(&message.request_id, &message.namespace, &message.name, None);
    let (Ok(asked), true) = (asked, level >= Feature::StacksAreOperated.since()) else {
        return;
    };
    let change = Change::EndCheck {
        begun: 0,
        found: checked.in_words().map(Into::into),
    };
    if let Err(error) = api.submitter.change(&asked, change).await {
        anneal_telemetry::debug!(%error, stack = asked.name, "what a check has found is not kept");
    }
}

/// A stack that is gone, if its id is asked for.
pub(super) fn gone_stack(api: &Api, reference: &v1::StackRef) -> Option<v1::Stack> {
    let within = namespace(&reference.namespace).ok()?;
    let id = StackId(reference.id);
    api.replica.read(|state| {
        let row = state.gone_stack(id)?;
        (*row.namespace == *within).then(|| remembered(id, row))
    })
}

/// All that are remembered: there are few. Newest first.
pub(super) fn gone_stacks(
    api: &Api,
    message: &v1::ListStacksRequest,
    permit: &Permit,
    only: Option<&str>,
) -> v1::ListStacksReply {
    let stacks = api.replica.read(|state| {
        let gone = state.gone_stacks().rev();
        let fitting = gone.filter(|(_, row)| {
            only.is_none_or(|only| *only == *row.namespace)
                && permit.covers(&row.namespace)
                && is_asked_for(message, &row.name, &row.tags)
        });
        fitting.map(|(id, row)| remembered(id, row)).collect()
    });
    v1::ListStacksReply {
        stacks,
        next_page_token: String::new(),
    }
}

/// Whether a listing that asks for names and tags has a stack with these.
pub(super) fn is_asked_for(message: &v1::ListStacksRequest, name: &str, tags: &[Text]) -> bool {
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
    fn tags_are_asked_for_as_in_heat() {
        let tags: [Text; 2] = ["blue".into(), "shop".into()];
        let list = |words: &[&str]| words.iter().map(ToString::to_string).collect::<Vec<_>>();
        let ask = |all: &[&str], any: &[&str], not: &[&str], not_any: &[&str]| {
            let message = v1::ListStacksRequest {
                tags: list(all),
                tags_any: list(any),
                not_tags: list(not),
                not_tags_any: list(not_any),
                ..Default::default()
            };
            has_tags(&message, &tags)
        };
        assert!(ask(&[], &[], &[], &[]));
        assert!(ask(
            &["blue", "shop"],
            &["red", "blue"],
            &["blue", "red"],
            &["red"]
        ));
        assert!(!ask(&["blue", "red"], &[], &[], &[]));
        assert!(!ask(&[], &["red"], &[], &[]));
        assert!(!ask(&[], &[], &["blue", "shop"], &[]));
        assert!(!ask(&[], &[], &[], &["red", "shop"]));
    }
}
