//! One event of the cluster in Heat's words.

use anneal_proto::{codes, v1};

use crate::words::{State, because, coded_stack_reason, stack_reason};

/// An event as Heat tells it.
#[derive(Clone)]
pub(super) struct Told {
    pub(super) place: Place,
    pub(super) event: v1::Event,
    pub(super) state: State,
    pub(super) reason: String,
}

impl Told {
    /// Whether it is about a stack as a whole: its resource is nothing then, or the path of a nested one.
    pub(super) fn is_of_stack(&self) -> bool {
        let resource = &self.event.resource;
        resource.is_empty() || resource.ends_with('/')
    }
}

/// Where it stands among all: log index, and place there. Ids of events say both, so there is room for 48 bits in each.
pub(super) type Place = (u64, u64);

/// Places that an event has for itself, and around those for the nested stacks that it is in.
pub(super) const SLOTS: u64 = 256;
/// Where its own begin.
pub(super) const OWN: u64 = SLOTS / 2;
/// Resources that may be told of together.
const TOGETHER: u64 = 1 << 20;
/// After all events of a log entry.
const AFTER_ALL: u32 = (1 << 18) - 1;

/// What one event of the cluster tells, in this order.
#[derive(Clone, Copy)]
pub(super) enum Rank {
    /// That something begins,
    Begins,
    /// and with it something else for each resource;
    EachBegins,
    /// that this ends,
    EachEnds,
    /// and with it the first.
    Ends,
}

/// The place of what an event of the cluster tells. `number`: which of many.
pub(super) fn place(event: &v1::Event, rank: Rank, number: u64) -> Place {
    place_in(event.index, event.sequence, rank, number)
}

fn place_in(index: u64, sequence: u32, rank: Rank, number: u64) -> Place {
    let ranked = u64::from(sequence) * 4 + rank as u64;
    (index, (ranked * TOGETHER + number % TOGETHER) * SLOTS + OWN)
}

/// Another slot of the same place.
pub(super) fn beside(place: Place, slot: u64) -> Place {
    (place.0, place.1 / SLOTS * SLOTS + slot)
}

/// What Heat would say of an event; nothing, if it has no such thing. An action that has ended has begun, which is told as well:
/// programs count on both.
pub(super) fn in_words(event: v1::Event) -> Vec<Told> {
    let has_begun = matches!(
        &*event.kind,
        "created" | "updated" | "instance_deleted" | "failed" | "unchanged" | "snapshot_taken"
    );
    let Some(state) = state(&event) else {
        return Vec::new();
    };
    if state.is_in_progress() && event.begun_index > 0 {
        return vec![beginning(&state, event)];
    }
    let rank = match state.is_in_progress() {
        true => Rank::Begins,
        false => Rank::Ends,
    };
    let end = Told {
        place: place(&event, rank, 0),
        reason: reason(&event, &state),
        state,
        event,
    };
    let was_told = end.event.begun_ms > 0 && end.event.begun_index == 0;
    if !has_begun || end.state.is_in_progress() || was_told {
        return vec![end];
    }
    vec![beginning(&end.state, end.event.clone()), end]
}

/// That what is told in a state has begun.
fn beginning(state: &State, mut event: v1::Event) -> Told {
    let mut own = place(&event, Rank::Begins, 0);
    if event.begun_index > 0 {
        (event.index, event.time_ms) = (event.begun_index, event.begun_ms);
        own = place_in(event.index, AFTER_ALL, Rank::Begins, event.instance);
    }
    let state = State::new(&state.action, "in_progress");
    Told {
        place: own,
        reason: match event.resource.is_empty() {
            true => stack_reason(&state, ""),
            false => CHANGED.to_owned(),
        },
        state,
        event,
    }
}

/// What is said of most events of resources.
pub(super) const CHANGED: &str = "state changed";

fn reason(event: &v1::Event, state: &State) -> String {
    if event.resource.is_empty() {
        return coded_stack_reason(state, &event.code, &event.text);
    }
    let argument = |name| event.argument(name).unwrap_or_default();
    match &*event.code {
        codes::MARKED_HEALTHY | codes::MARKED_UNHEALTHY => {
            event.argument("reason").unwrap_or(CHANGED).to_owned()
        }
        codes::HOOK_REACHED => {
            let (action, hook) = (argument("action"), argument("hook"));
            format!("{action} paused until Hook {hook} is cleared")
        }
        codes::HOOK_CLEARED => format!("Hook {} is cleared", argument("hook")),
        _ if state.has_failed() => {
            let own = event.resource.rsplit('/').next().unwrap_or_default();
            because(own, &event.message())
        }
        _ => CHANGED.to_owned(),
    }
}

/// What a resource is in while it waits at a hook: what it was before.
fn at_hook(event: &v1::Event) -> State {
    match event.argument("hook") == Some("pre-create") {
        true => State::new("init", "complete"),
        false => State::new("create", "complete"),
    }
}

fn state(event: &v1::Event) -> Option<State> {
    let changes = if event.revision > 1 {
        "update"
    } else {
        "create"
    };
    if event.resource.is_empty() {
        if !event.action.is_empty() {
            return Some(State::new(&event.action, &event.action_status));
        }
        return Some(match &*event.kind {
            "deleting" => State::new("delete", "in_progress"),
            "deleted" => State::new("delete", "complete"),
            _ => return None,
        });
    }
    Some(match &*event.kind {
        "created" => State::new("create", "complete"),
        "updated" | "taken_back" => State::new("update", "complete"),
        "instance_deleted" => State::new("delete", "complete"),
        "failed" if !event.action.is_empty() => State::new(&event.action, "failed"),
        "failed" | "on_hold" => State::new(changes, "failed"),
        "begun" | "awaits_signal" if !event.action.is_empty() => {
            State::new(&event.action, "in_progress")
        }
        "signalled" => State::new("signal", "complete"),
        "drifted" if event.code == codes::MARKED_HEALTHY => State::new("check", "complete"),
        "gone" | "drifted" => State::new("check", "failed"),
        "at_hook" | "hook_cleared" => at_hook(event),
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn told(event: v1::Event) -> Vec<(Place, String, u64)> {
        let told = in_words(event).into_iter();
        told.map(|it| (it.place, it.state.text(), it.event.time_ms))
            .collect()
    }

    #[test]
    fn the_beginning_is_told_the_same_while_something_runs_and_when_it_has_ended() {
        let runs = v1::Event {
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
            ..runs.clone()
        };
        let begun = told(runs);
        assert_eq!(begun[0].1, "CREATE_IN_PROGRESS");
        let ended = told(ended);
        assert_eq!(ended[0], begun[0]);
        assert_eq!((&*ended[1].1, ended[1].2), ("CREATE_COMPLETE", 90));
        assert!(begun[0].0 < ended[1].0);
        assert!(begun[0].0.1 < 1 << 48, "an id has room for it");
    }

    #[test]
    fn what_a_person_says_of_an_object_is_told_in_their_words() {
        let said = |code: &str, reason: &str| {
            let event = v1::Event {
                resource: "a".to_owned(),
                kind: "drifted".to_owned(),
                code: code.to_owned(),
                arguments: [("reason".to_owned(), reason.to_owned())].into(),
                ..Default::default()
            };
            let told = in_words(event).remove(0);
            (told.state.text(), told.reason)
        };
        let expect = |state: &str, reason: &str| (state.to_owned(), reason.to_owned());

        assert_eq!(
            said(codes::MARKED_UNHEALTHY, "tired"),
            expect("CHECK_FAILED", "tired")
        );

        assert_eq!(
            said(codes::MARKED_HEALTHY, "rested"),
            expect("CHECK_COMPLETE", "rested")
        );
    }
}
