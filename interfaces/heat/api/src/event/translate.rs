//! Translates a single cluster event into Heat events.

use anneal_proto::{SUSPENDED_SIGNAL_ID, codes, v1};

use crate::formatting::{
    HeatState, coded_stack_reason, failure_reason, retry_reason, stack_reason,
};

/// An event as reported to Heat clients.
#[derive(Clone)]
pub(super) struct HeatEvent {
    pub(super) position: EventPosition,
    pub(super) event: v1::Event,
    pub(super) state: HeatState,
    pub(super) reason: String,
}

impl HeatEvent {
    /// Returns whether the event reports that a hook was reached or cleared.
    pub(super) fn is_hook_event(&self) -> bool {
        matches!(&*self.event.kind, "at_hook" | "hook_cleared")
    }

    /// Returns whether the event is about a stack rather than a resource. The resource name is then
    /// empty, or the path of a nested stack.
    pub(super) fn is_stack_event(&self) -> bool {
        let resource = &self.event.resource;
        resource.is_empty() || resource.ends_with('/')
    }
}

/// Sort key of an event: the log index and the position within the log entry. Event ids encode both
/// numbers, so each must fit in 48 bits.
pub(super) type EventPosition = (u64, u64);

/// Spacing between the sort keys of consecutive events. The gap leaves room to insert the generated
/// start and end events of nested stacks directly before and after an event.
pub(super) const SLOTS_PER_EVENT: u64 = 256;
/// Sort keys are spaced `SLOTS_PER_EVENT` apart, and each event is placed at this offset in the
/// middle of its range. The gaps leave room to insert the start events of enclosing nested stacks
/// before the event, and their end events after it.
pub(super) const BASE_SLOT: u64 = SLOTS_PER_EVENT / 2;
/// Number of sort keys reserved for the per-resource events of a stack-wide action. For example,
/// suspending a stack emits an event for each resource.
const MAX_FAN_OUT: u64 = 1 << 20;
/// Events within a Raft log entry are ordered by sequence number. This number is higher than that
/// of any real event, so an event that uses it sorts last.
const LAST_SEQUENCE: u32 = (1 << 18) - 1;

/// A single cluster event can expand into several Heat events. The variants list the kinds of these
/// events in sort order.
#[derive(Clone, Copy)]
pub(super) enum Rank {
    /// The event that reports the start of the action, such as `CREATE_IN_PROGRESS`.
    Start,
    /// Reports that a stack-wide action has started on one resource, as in `SUSPEND_IN_PROGRESS`.
    ResourceStart,
    /// Reports that a stack-wide action has finished on one resource, as in `SUSPEND_COMPLETE`.
    ResourceEnd,
    /// The event that reports the end of the action, such as `CREATE_COMPLETE`.
    End,
}

/// Returns the sort key of a Heat event that is derived from the cluster event `event`. Heat events
/// from the same cluster event are ordered by `rank`, and then by `number`.
pub(super) fn event_position(event: &v1::Event, rank: Rank, number: u64) -> EventPosition {
    position_in_entry(event.index, event.sequence, rank, number)
}

fn position_in_entry(index: u64, sequence: u32, rank: Rank, number: u64) -> EventPosition {
    let ranked = u64::from(sequence) * 4 + rank as u64;
    (
        index,
        (ranked * MAX_FAN_OUT + number % MAX_FAN_OUT) * SLOTS_PER_EVENT + BASE_SLOT,
    )
}

/// Returns a sort position near `position`, for a synthesized event. Each event owns a range of
/// `SLOTS_PER_EVENT` positions, and `slot` is the offset within that range.
pub(super) fn with_slot(position: EventPosition, slot: u64) -> EventPosition {
    (
        position.0,
        position.1 / SLOTS_PER_EVENT * SLOTS_PER_EVENT + slot,
    )
}

/// Translates a cluster event into zero, one or two Heat events. A finished action yields both a
/// start and an end event, because Heat clients expect both.
pub(super) fn translate_event(event: v1::Event) -> Vec<HeatEvent> {
    let implies_start = matches!(
        &*event.kind,
        "created" | "updated" | "instance_deleted" | "failed" | "unchanged" | "snapshot_taken"
    ) || is_recovery(&event);
    let Some(state) = event_state(&event) else {
        return Vec::new();
    };
    if state.is_in_progress() && event.begun_index > 0 && event.kind != "retrying" {
        return vec![start_event(&state, event)];
    }
    let rank = if state.is_in_progress() {
        Rank::Start
    } else {
        Rank::End
    };
    let end = HeatEvent {
        position: event_position(&event, rank, 0),
        reason: status_reason(&event, &state),
        state,
        event,
    };
    let start_was_reported = end.event.begun_ms > 0 && end.event.begun_index == 0;
    if !implies_start || end.state.is_in_progress() || start_was_reported {
        return vec![end];
    }
    vec![start_event(&end.state, end.event.clone()), end]
}

/// Builds the `IN_PROGRESS` event for the action in `state`.
fn start_event(state: &HeatState, mut event: v1::Event) -> HeatEvent {
    let mut position = event_position(&event, Rank::Start, 0);
    if event.begun_index > 0 {
        (event.index, event.time_ms) = (event.begun_index, event.begun_ms);
        position = position_in_entry(event.index, LAST_SEQUENCE, Rank::Start, event.instance);
    }
    let state = HeatState::new(&state.action, "in_progress");
    HeatEvent {
        position,
        reason: if event.resource.is_empty() {
            stack_reason(&state, "")
        } else {
            STATE_CHANGED.to_owned()
        },
        state,
        event,
    }
}

/// Heat's default status reason for resource events.
pub(super) const STATE_CHANGED: &str = "state changed";

fn status_reason(event: &v1::Event, state: &HeatState) -> String {
    if event.resource.is_empty() {
        return coded_stack_reason(state, &event.code, &event.text);
    }
    let argument = |name| event.argument(name).unwrap_or_default();
    match &*event.code {
        codes::MARKED_HEALTHY | codes::MARKED_UNHEALTHY => {
            event.argument("reason").unwrap_or(STATE_CHANGED).to_owned()
        }
        codes::HOOK_REACHED => {
            let (action, hook) = (argument("action"), argument("hook"));
            format!("{action} paused until Hook {hook} is cleared")
        }
        codes::HOOK_CLEARED => format!("Hook {} is cleared", argument("hook")),
        _ if is_rejected_signal(event) => "Cannot signal resource during SUSPEND".to_owned(),
        _ if event.kind == "retrying" => retry_reason(&event.text),
        _ if state.has_failed() => {
            let own = event.resource.rsplit('/').next().unwrap_or_default();
            failure_reason(own, &event.message())
        }
        _ => STATE_CHANGED.to_owned(),
    }
}

/// Returns whether a refresh has found that an interrupted action had an effect.
pub(super) fn is_recovery(event: &v1::Event) -> bool {
    matches!(&*event.kind, "looked" | "gone") && !event.action.is_empty()
}

fn is_rejected_signal(event: &v1::Event) -> bool {
    event.kind == "signalled" && event.argument("id") == Some(SUSPENDED_SIGNAL_ID)
}

/// Returns the Heat state of a resource that is paused at a hook. A hook does not change the state,
/// so this function infers the last completed action from the hook's name. For example,
/// `pre-create` yields `INIT_COMPLETE`.
fn state_at_hook(event: &v1::Event) -> HeatState {
    let action = match event.argument("hook") {
        Some("pre-create") => "init",
        Some("post-update") => "update",
        Some("post-delete") => "delete",
        _ => "create",
    };
    HeatState::new(action, "complete")
}

fn event_state(event: &v1::Event) -> Option<HeatState> {
    let default_action = if event.revision > 1 {
        "update"
    } else {
        "create"
    };
    if event.resource.is_empty() {
        if !event.action.is_empty() {
            return Some(HeatState::new(&event.action, &event.action_status));
        }
        return Some(match &*event.kind {
            "deleting" => HeatState::new("delete", "in_progress"),
            "deleted" => HeatState::new("delete", "complete"),
            _ => return None,
        });
    }
    Some(match &*event.kind {
        _ if is_recovery(event) => HeatState::new(&event.action, &event.action_status),
        "created" => HeatState::new("create", "complete"),
        "updated" | "taken_back" => HeatState::new("update", "complete"),
        "instance_deleted" => HeatState::new("delete", "complete"),
        "failed" if !event.action.is_empty() => HeatState::new(&event.action, "failed"),
        "failed" | "on_hold" => HeatState::new(default_action, "failed"),
        "begun" | "awaits_signal" | "retrying" if !event.action.is_empty() => {
            HeatState::new(&event.action, "in_progress")
        }
        "approval_required" => match &*event.code {
            "replacement_held" | "cascade_held" => HeatState::new("update", "failed"),
            "deletion_held" => HeatState::new("delete", "failed"),
            // Any other action that awaits approval is a drift repair. The user requested no
            // update, so report `CHECK_FAILED` instead of `UPDATE_FAILED`.
            _ => HeatState::new("check", "failed"),
        },
        _ if is_rejected_signal(event) => HeatState::new("suspend", "complete"),
        "signalled" => HeatState::new("signal", "complete"),
        "drifted" if event.code == codes::MARKED_HEALTHY => HeatState::new("check", "complete"),
        "gone" | "drifted" => HeatState::new("check", "failed"),
        "at_hook" | "hook_cleared" => state_at_hook(event),
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn summarize(event: v1::Event) -> Vec<(EventPosition, String, u64)> {
        let translated = translate_event(event).into_iter();
        translated
            .map(|heat_event| {
                (
                    heat_event.position,
                    heat_event.state.label(),
                    heat_event.event.time_ms,
                )
            })
            .collect()
    }

    #[test]
    fn start_event_is_identical_during_and_after_the_action() {
        let running = v1::Event {
            index: 5,
            time_ms: 50,
            resource: "a".to_owned(),
            kind: "begun".to_owned(),
            action: "create".to_owned(),
            instance: 3,
            begun_index: 5,
            begun_ms: 50,
            ..Default::default()
        };
        let ended = v1::Event {
            index: 9,
            time_ms: 90,
            kind: "created".to_owned(),
            action: String::new(),
            ..running.clone()
        };
        let begun = summarize(running);
        assert_eq!(begun[0].1, "CREATE_IN_PROGRESS");
        let ended = summarize(ended);
        assert_eq!(ended[0], begun[0]);
        assert_eq!((&*ended[1].1, ended[1].2), ("CREATE_COMPLETE", 90));
        assert!(begun[0].0 < ended[1].0);
        assert!(
            begun[0].0.1 < 1 << 48,
            "the position must fit in an event id"
        );
    }

    #[test]
    fn health_mark_reports_the_operators_reason() {
        let translate = |code: &str, reason: &str| {
            let event = v1::Event {
                resource: "a".to_owned(),
                kind: "drifted".to_owned(),
                code: code.to_owned(),
                arguments: [("reason".to_owned(), reason.to_owned())].into(),
                ..Default::default()
            };
            let translated = translate_event(event).remove(0);
            (translated.state.label(), translated.reason)
        };
        let expect = |state: &str, reason: &str| (state.to_owned(), reason.to_owned());

        assert_eq!(
            translate(codes::MARKED_UNHEALTHY, "tired"),
            expect("CHECK_FAILED", "tired")
        );

        assert_eq!(
            translate(codes::MARKED_HEALTHY, "rested"),
            expect("CHECK_COMPLETE", "rested")
        );
    }
}
