//! Synthesizes the events of nested stacks.
//!
//! The cluster flattens nested stacks into a single graph, so they have no events of their own. An
//! action on a nested stack is considered to start with the first event of any of its resources,
//! and to end after the last such event.

use std::collections::{BTreeMap, BTreeSet};

use anneal_proto::{codes, v1};

use super::{BASE_SLOT, EventScope, HeatEvent, SLOTS_PER_EVENT, with_slot};
use crate::{
    call::Call,
    failure::ApiError,
    formatting::{HeatState, cancelled_reason, failure_reason, stack_reason},
    nested::HeatStack,
};

/// Adds synthesized nested-stack events to the root stack's `events`, and returns the events in
/// `scope`, oldest first. `depth` is the number of nesting levels to include.
pub(super) async fn add_nested_events(
    call: &Call,
    stack: &HeatStack,
    scope: &EventScope,
    depth: usize,
    mut events: Vec<HeatEvent>,
) -> Result<Vec<HeatEvent>, ApiError> {
    if let EventScope::Resource(name) = scope {
        events.retain(|event| event.event.resource == *name);
        return Ok(events);
    }
    // Anneal generates internal helper resources, whose paths contain `//`. Hide their events from
    // Heat clients. Hook events are the exception: report those as events of the enclosing nested
    // stack.
    for event in events.iter_mut().filter(|event| event.is_hook_event()) {
        let resource = &mut event.event.resource;
        resource.truncate(resource.find("//").unwrap_or(resource.len()));
    }
    events.retain(|event| !event.event.resource.contains("//"));
    let mut builder = NestedEventBuilder::default();
    for event in events {
        builder.push(event);
    }
    let unfinished = builder.in_progress.keys();
    let unfinished = unfinished.filter(|path| is_in_scope(stack, scope, path, depth));
    let idle = idle_nested_stacks(call, stack, unfinished.cloned().collect()).await?;
    builder.in_progress.retain(|path, _| idle.contains(path));
    builder.finish_actions();
    let mut events = builder.events;
    events.retain(|event| match scope {
        EventScope::NestedStack(name) => event.event.resource == *name,
        EventScope::Stack => event.event.resource == stack.path,
        _ => is_within(stack, &event.event.resource, depth),
    });
    events.sort_by_key(|event| event.position);
    Ok(events)
}

/// Returns whether `resource` is in `stack` or at most `depth` levels below. An empty name denotes
/// the root stack itself.
fn is_within(stack: &HeatStack, resource: &str, depth: usize) -> bool {
    match resource.strip_prefix(&stack.path) {
        _ if resource.is_empty() => !stack.is_nested(),
        Some(relative_name) => relative_name.matches('/').count() <= depth,
        None => false,
    }
}

/// Returns whether the event listing should include the nested stack at `path`. A nested stack is
/// also a resource of its parent, and may match either as a stack or as a resource.
fn is_in_scope(stack: &HeatStack, scope: &EventScope, path: &str, depth: usize) -> bool {
    let resource = path.trim_end_matches('/');
    match scope {
        EventScope::NestedStack(name) => resource == name,
        _ => is_within(stack, resource, depth) || is_within(stack, path, depth),
    }
}

/// Returns the paths of nested stacks that have no action in progress. Checks the stacks in `paths`
/// and all of their siblings, because statuses are fetched per parent stack.
async fn idle_nested_stacks(
    call: &Call,
    stack: &HeatStack,
    paths: Vec<String>,
) -> Result<BTreeSet<String>, ApiError> {
    let parent_path = |path: &str| {
        let resource = path.trim_end_matches('/');
        let end = resource.rfind('/').map_or(0, |at| at + 1);
        resource[..end].to_owned()
    };
    let levels: BTreeSet<String> = paths.iter().map(|path| parent_path(path)).collect();
    let mut idle = BTreeSet::new();
    for level in levels {
        let Some(resources) = call.try_list_children(stack, &level).await? else {
            return Ok(paths.into_iter().collect());
        };
        let idle_resources = resources
            .iter()
            .filter(|item| matches!(&*item.phase, "settled" | "failed" | "on_hold"));
        idle.extend(idle_resources.map(|item| format!("{}/", item.name)));
    }
    Ok(idle)
}

/// An unfinished action of a nested stack.
struct NestedAction {
    action: String,
    /// The latest event within the nested stack.
    last_event: HeatEvent,
    /// Failure messages of the resources that failed during the action, by relative name.
    failures: BTreeMap<String, v1::CodedMessage>,
}

/// Synthesizes nested-stack events from a sequence of events, oldest first.
#[derive(Default)]
struct NestedEventBuilder {
    events: Vec<HeatEvent>,
    /// The root stack's current action.
    action: String,
    /// The first failure during the root stack's current action.
    first_failure: Option<String>,
    /// The action in progress for each nested stack, keyed by the stack's path, such as `group/`.
    in_progress: BTreeMap<String, NestedAction>,
    /// Paths of the nested stacks seen so far.
    ///
    /// In Heat, a nested stack is also a resource of its parent. The builder generates the events
    /// of these resources itself, and ignores the cluster's events for them.
    nested_paths: BTreeSet<String>,
    /// Resources that have had at least one event.
    resources: BTreeSet<String>,
}

impl NestedEventBuilder {
    fn push(&mut self, heat_event: HeatEvent) {
        if heat_event.event.resource.is_empty() {
            return self.push_root_event(heat_event);
        }
        let resource = &heat_event.event.resource;
        if heat_event.state.has_failed() && self.first_failure.is_none() {
            self.first_failure = Some(failure_reason(resource, &heat_event.event.message()));
        }
        if !heat_event.is_hook_event() && self.nested_paths.contains(&format!("{resource}/")) {
            return;
        }
        let ends = resource.match_indices('/').map(|(at, _)| at + 1);
        for (level, end) in ends.enumerate() {
            self.record_nested(&resource[..end], level as u64, &heat_event);
        }
        self.resources.insert(heat_event.event.resource.clone());
        self.events.push(heat_event);
    }

    /// Processes an event of the root stack.
    fn push_root_event(&mut self, mut heat_event: HeatEvent) {
        // Drop an event that repeats the previous state within the same log entry. For example, the
        // start of a deletion produces two cluster events, which look identical to Heat clients.
        // (Earlier releases left the `action` field of the first event empty.)
        let previous = self
            .events
            .iter()
            .rev()
            .find(|item| item.event.resource.is_empty());
        if previous.is_some_and(|item| {
            item.event.index == heat_event.event.index && item.state == heat_event.state
        }) {
            return;
        }
        if !heat_event.state.is_in_progress() {
            if heat_event.state.has_failed() {
                heat_event.reason = match &self.first_failure {
                    _ if heat_event.event.kind == "cancelled" => {
                        cancelled_reason(&heat_event.state)
                    }
                    Some(failed) if heat_event.event.code != codes::STACK_TIMED_OUT => {
                        stack_reason(&heat_event.state, failed)
                    }
                    _ => heat_event.reason,
                };
            }
            self.finish_actions();
            self.events.push(heat_event);
            return;
        }
        self.first_failure = None;
        self.action.clone_from(&heat_event.state.action);
        self.events.push(heat_event);
    }

    /// Records an event inside the nested stack at `path`, which is `level` levels deep.
    fn record_nested(&mut self, path: &str, level: u64, heat_event: &HeatEvent) {
        let resource = path.trim_end_matches('/');
        if self.nested_paths.insert(path.to_owned()) && self.resources.contains(resource) {
            self.events
                .retain(|event| event.event.resource != resource || event.is_hook_event());
        }
        if !self.in_progress.contains_key(path) {
            let action = match &*self.action {
                "" => heat_event.state.action.clone(),
                action => action.to_owned(),
            };
            let state = HeatState::new(&action, "in_progress");
            self.emit_pair(path, heat_event, 2 * level, &state, None);
            let nested_action = NestedAction {
                action,
                last_event: heat_event.clone(),
                failures: BTreeMap::new(),
            };
            self.in_progress.insert(path.to_owned(), nested_action);
        }
        let nested_action = self
            .in_progress
            .get_mut(path)
            .expect("the entry was inserted above");
        nested_action.last_event = heat_event.clone();
        let relative_name = heat_event.event.resource[path.len()..].to_owned();
        if heat_event.state.has_failed() {
            nested_action
                .failures
                .insert(relative_name, heat_event.event.message())
        } else {
            nested_action.failures.remove(&relative_name)
        };
    }

    /// Emits the final events of all unfinished nested-stack actions.
    fn finish_actions(&mut self) {
        for (path, nested_action) in std::mem::take(&mut self.in_progress) {
            let level = path.matches('/').count() as u64;
            let status = if nested_action.failures.is_empty() {
                "complete"
            } else {
                "failed"
            };
            let state = HeatState::new(&nested_action.action, status);
            let failure = nested_action.failures.iter().next();
            let failure = failure.map(|(name, failure)| (name.as_str(), failure));
            // An inner stack must finish before the stack that contains it. A deeper `level`
            // therefore gets a smaller sort offset.
            self.emit_pair(
                &path,
                &nested_action.last_event,
                SLOTS_PER_EVENT - 2 * level,
                &state,
                failure,
            );
        }
    }

    /// Emits an event for the nested stack at `path` and a matching event for its resource in the
    /// parent stack. `failure` is the name and message of a failed resource.
    fn emit_pair(
        &mut self,
        path: &str,
        anchor: &HeatEvent,
        first_slot: u64,
        state: &HeatState,
        failure: Option<(&str, &v1::CodedMessage)>,
    ) {
        let resource = path.trim_end_matches('/');
        let name = resource.rsplit('/').next().unwrap_or_default();
        let outer_reason =
            failure.map(|(inner, failure)| failure_reason(&format!("{name}/{inner}"), failure));
        let inner_reason = failure.map(|(inner, failure)| failure_reason(inner, failure));
        let make_event = |resource: &str, slot: u64, reason: String| HeatEvent {
            position: with_slot(anchor.position, slot),
            event: v1::Event {
                resource: resource.to_owned(),
                kind: String::new(),
                text: String::new(),
                code: String::new(),
                ..anchor.event.clone()
            },
            state: state.clone(),
            reason,
        };
        // Heat reports a nested stack twice: as a resource in its parent (`outer`), and as a stack
        // (`inner`). Order the two events so that the resource starts first and finishes last.
        let (outer, inner) = if state.is_in_progress() {
            (first_slot, first_slot + 1)
        } else {
            (first_slot + 1, first_slot)
        };
        let reason = outer_reason.unwrap_or_else(|| "state changed".to_owned());
        self.events.push(make_event(resource, outer, reason));
        let reason = stack_reason(state, &inner_reason.unwrap_or_default());
        self.events.push(make_event(path, inner, reason));
    }
}

const _: () = assert!(BASE_SLOT as usize > 2 * crate::resource::MAX_NESTED_DEPTH);

#[cfg(test)]
mod tests {
    use super::*;

    fn event(index: u64, resource: &str, action: &str, status: &str) -> HeatEvent {
        HeatEvent {
            position: (index, BASE_SLOT),
            event: v1::Event {
                index,
                resource: resource.to_owned(),
                text: "no room".to_owned(),
                ..Default::default()
            },
            state: HeatState::new(action, status),
            reason: String::new(),
        }
    }

    fn add_nested_events(builder: &mut NestedEventBuilder) -> Vec<String> {
        builder.events.sort_by_key(|event| event.position);
        let shown = builder
            .events
            .iter()
            .map(|item| format!("{} {}", item.event.resource, item.state.label()));
        shown.collect()
    }

    #[test]
    fn nested_stack_events_enclose_the_events_of_their_resources() {
        let mut builder = NestedEventBuilder::default();
        builder.push(event(1, "", "create", "in_progress"));
        builder.push(event(2, "g/0/a", "create", "complete"));
        builder.push(event(3, "g/1/a", "create", "complete"));
        // An event for the group `g` itself. A group has events of its own only if another resource
        // references the group. Otherwise, the cluster stores just the group's contents.
        builder.push(event(4, "g", "create", "complete"));
        builder.push(event(5, "", "create", "complete"));
        let expected = [
            " CREATE_IN_PROGRESS",
            "g CREATE_IN_PROGRESS",
            "g/ CREATE_IN_PROGRESS",
            "g/0 CREATE_IN_PROGRESS",
            "g/0/ CREATE_IN_PROGRESS",
            "g/0/a CREATE_COMPLETE",
            "g/0/ CREATE_COMPLETE",
            "g/0 CREATE_COMPLETE",
            "g/1 CREATE_IN_PROGRESS",
            "g/1/ CREATE_IN_PROGRESS",
            "g/1/a CREATE_COMPLETE",
            "g/1/ CREATE_COMPLETE",
            "g/1 CREATE_COMPLETE",
            "g/ CREATE_COMPLETE",
            "g CREATE_COMPLETE",
            " CREATE_COMPLETE",
        ];
        assert_eq!(add_nested_events(&mut builder), expected);
    }

    #[test]
    fn failure_is_reported_before_rollback() {
        let mut builder = NestedEventBuilder::default();
        builder.push(event(1, "", "create", "in_progress"));
        builder.push(event(2, "a", "create", "failed"));
        builder.push(event(3, "", "create", "failed"));
        builder.push(event(4, "", "rollback", "in_progress"));
        // A manual rollback, without a preceding failure.
        builder.push(event(5, "", "update", "in_progress"));
        builder.push(event(6, "", "rollback", "in_progress"));
        let root_events = builder
            .events
            .iter()
            .filter(|item| item.event.resource.is_empty());
        let root_events: Vec<String> = root_events.map(|item| item.state.label()).collect();
        assert_eq!(
            root_events,
            [
                "CREATE_IN_PROGRESS",
                "CREATE_FAILED",
                "ROLLBACK_IN_PROGRESS",
                "UPDATE_IN_PROGRESS",
                "ROLLBACK_IN_PROGRESS"
            ]
        );
        let failed = builder.events.iter().find(|item| item.event.index == 3);
        assert_eq!(
            failed.expect("the failure event is emitted").reason,
            "Resource CREATE failed: ValueError: resources.a: no room"
        );
    }

    #[test]
    fn nested_stack_fails_when_a_resource_fails() {
        let mut builder = NestedEventBuilder::default();
        builder.push(event(1, "", "update", "in_progress"));
        builder.push(event(2, "g/0", "update", "failed"));
        builder.push(event(3, "", "update", "failed"));
        let heat_event = builder
            .events
            .iter()
            .find(|item| item.event.resource == "g/" && item.state.has_failed());
        let reason = &heat_event.expect("the failure event is emitted").reason;
        assert_eq!(
            reason,
            "Resource UPDATE failed: ValueError: resources.0: no room"
        );
    }
}
