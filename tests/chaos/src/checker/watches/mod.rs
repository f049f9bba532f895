//! Checks that watch streams are ordered, free of duplicates and gaps, resumable, identical for all
//! watchers, and limited to committed entries.
//!
//! The checks compare the recordings of several watchers. An event in one recording must appear
//! unchanged in every other recording that covers the same part of the log. This also catches
//! events from uncommitted entries, which would appear in only one recording.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// An event's position is `(log index, sequence number)`. With this sequence number, a position
/// sorts after every event of that log entry.
const END_OF_ENTRY: u32 = u32::MAX;

/// An event as received by a watcher.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Event {
    /// The index of the log entry that produced the event.
    pub index: u64,
    /// The event's position within the log entry.
    pub sequence: u32,
    /// The entry's timestamp, in milliseconds since the Unix epoch.
    pub time_ms: u64,
    /// The stack's id.
    pub stack_id: u64,
    /// The stack's name.
    pub stack: String,
    /// The resource name. Empty for events about the stack itself.
    pub resource: String,
    /// The kind of event, such as `created` or `revised`.
    pub kind: String,
    /// The stable code of the event's message.
    #[serde(default)]
    pub code: String,
    /// The human-readable message.
    pub text: String,
}

impl Event {
    fn position(&self) -> EventPosition {
        (self.index, self.sequence)
    }
}

/// A log index and a sequence number within that entry.
pub type EventPosition = (u64, u32);

/// The stacks that a watch covers.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Scope {
    /// Every stack of the namespace.
    All,
    /// The stack that had this name when the watch started.
    Named(String),
}

/// The position at which a watch starts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Start {
    /// Start with the next new event.
    Now,
    /// Start with the oldest retained event.
    Oldest,
    /// Resume after the given position.
    After(EventPosition),
}

/// A message received on a watch stream.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum WatchMessage {
    /// An event of a watched stack.
    Event(Event),
    /// All events up to this log index have been sent.
    Progress(u64),
}

/// The reason why a watch ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum End {
    /// The watcher disconnected, or the connection failed.
    Broken,
    /// The stack was deleted, and all of its events have been sent.
    Gone,
    /// The member no longer retains the requested history, and returned an error instead of leaving
    /// a gap.
    HistoryGone,
}

/// All messages that a watcher received, either from a single stream or through a client that fails
/// over between members.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Recording {
    /// The name of the watcher.
    pub watcher: String,
    /// The watched stacks.
    pub scope: Scope,
    /// The requested start position.
    pub start: Start,
    /// The received messages, in order.
    pub messages: Vec<WatchMessage>,
    /// The reason why the watch ended.
    pub end: End,
}

impl Recording {
    fn events(&self) -> impl Iterator<Item = &Event> {
        self.messages.iter().filter_map(|message| match message {
            WatchMessage::Event(event) => Some(event),
            WatchMessage::Progress(_) => None,
        })
    }

    /// Returns the range of positions for which the stream should have delivered every event. The
    /// start is exclusive and the end is inclusive.
    fn covered_range(&self) -> Option<(EventPosition, EventPosition)> {
        let mut begins = match self.start {
            Start::After(position) => Some(position),
            Start::Now | Start::Oldest => None,
        };
        let mut ends = begins;
        for message in &self.messages {
            let position = match message {
                WatchMessage::Event(event) => event.position(),
                WatchMessage::Progress(index) => (*index, END_OF_ENTRY),
            };
            if begins.is_none() && matches!(message, WatchMessage::Progress(_)) {
                begins = Some(position);
            }
            ends = ends.max(Some(position));
        }
        Some((begins?, ends?))
    }

    fn name(&self) -> String {
        let Self {
            watcher,
            scope,
            start,
            ..
        } = self;
        format!("{watcher} ({scope:?} from {start:?})")
    }
}

/// Returns the events of all recordings, keyed by position.
pub fn all_events(recordings: &[Recording]) -> BTreeMap<EventPosition, &Event> {
    let events = recordings.iter().flat_map(Recording::events);
    events.map(|event| (event.position(), event)).collect()
}

/// Checks that each recorded watch stream is valid on its own and consistent with the other
/// streams.
pub fn watch_violations(recordings: &[Recording]) -> Vec<String> {
    let mut violations = Vec::new();
    let mut union: BTreeMap<EventPosition, (&Event, &Recording)> = BTreeMap::new();
    for recording in recordings {
        violations.extend(out_of_order(recording));
        for event in recording.events() {
            let (first, first_recording) =
                union.entry(event.position()).or_insert((event, recording));
            if *first != event {
                violations.push(format!(
                    "{} received {event:?}, but {} received {first:?}",
                    recording.name(),
                    first_recording.name()
                ));
            }
        }
    }
    for recording in recordings {
        violations.extend(gaps(recording, &union));
    }
    violations
}

/// Reports events that are duplicated, out of log order, or not after the watch's start position.
///
/// A progress message promises that all events up to a log index have been sent. An event that
/// breaks this promise is reported too.
fn out_of_order(recording: &Recording) -> Vec<String> {
    let mut violations = Vec::new();
    let mut last = match recording.start {
        Start::After(position) => position,
        Start::Now | Start::Oldest => (0, 0),
    };
    let mut id = None;
    for message in &recording.messages {
        match message {
            WatchMessage::Event(event) => {
                if event.position() <= last {
                    violations.push(format!(
                        "{} received {event:?} after position {last:?}",
                        recording.name()
                    ));
                }
                let own = *id.get_or_insert(event.stack_id);
                let is_of_another = match &recording.scope {
                    Scope::All => false,
                    Scope::Named(name) => *name != event.stack || own != event.stack_id,
                };
                if is_of_another {
                    violations.push(format!(
                        "{} received {event:?}, which belongs to another stack",
                        recording.name()
                    ));
                }
                last = last.max(event.position());
            }
            WatchMessage::Progress(index) => {
                if *index < last.0 {
                    violations.push(format!(
                        "{} received progress up to {index} after position {last:?}",
                        recording.name()
                    ));
                }
                last = last.max((*index, END_OF_ENTRY));
            }
        }
    }
    violations
}

/// Reports events that are missing from `recording` although they fall within its range and another
/// watcher received them.
fn gaps(
    recording: &Recording,
    union: &BTreeMap<EventPosition, (&Event, &Recording)>,
) -> Vec<String> {
    let Some((begins, mut ends)) = recording.covered_range() else {
        return Vec::new();
    };
    let id = match recording.scope {
        Scope::All => None,
        Scope::Named(_) => match recording.events().next() {
            Some(event) => Some(event.stack_id),
            // Checking for missing events requires the stack's id, but the watch specifies only a
            // name. Without an event to supply the id, skip the check.
            None => return Vec::new(),
        },
    };
    if recording.end == End::Gone {
        // The watch ended because its stack was deleted. Extend the checked range to the stack's
        // first `deleted` event, since the watcher must have received everything up to that point.
        // Later events are optional.
        let deletion = union.range(begins..).find(|(_, (event, _))| {
            event.kind == "deleted" && id.is_none_or(|id| id == event.stack_id)
        });
        ends = deletion.map_or(ends, |(position, _)| ends.max(*position));
    }
    let received: BTreeMap<EventPosition, &Event> = recording
        .events()
        .map(|event| (event.position(), event))
        .collect();
    let between = union.range(begins..=ends).filter(|(position, (event, _))| {
        **position > begins
            && id.is_none_or(|id| id == event.stack_id)
            && !received.contains_key(*position)
    });
    let findings = between.map(|(_, (event, by))| {
        let (name, by) = (recording.name(), by.name());
        format!("{name} missed {event:?}, which {by} received")
    });
    findings.collect()
}

/// Returns whether any namespace-wide watch covers all events produced by the log entry `index`.
pub fn is_covered(recordings: &[Recording], index: u64) -> bool {
    let covers = |recording: &Recording| {
        let Some((begins, ends)) = recording.covered_range() else {
            return false;
        };
        begins < (index, 0) && (index, END_OF_ENTRY) <= ends
    };
    let all = recordings.iter().filter(|one| one.scope == Scope::All);
    all.into_iter().any(covers)
}

/// Reads the `revised` events in `recordings` and returns two results. The first maps each `(stack
/// id, revision)` to the log index that created the revision. The second lists violations: places
/// where a watcher saw revision numbers that are not consecutive.
pub fn revisions(recordings: &[Recording]) -> (BTreeMap<(u64, u64), u64>, Vec<String>) {
    let mut revisions = BTreeMap::new();
    let mut violations = Vec::new();
    for recording in recordings {
        let mut newest: BTreeMap<u64, u64> = BTreeMap::new();
        for event in recording.events().filter(|event| event.kind == "revised") {
            let suffix = event.text.trim_start_matches("revision ");
            // Extract `N` from the event's text, `revision N`. Ignore any text after the number,
            // such as the author or the rollback target.
            let digits = suffix.split(|c: char| !c.is_ascii_digit()).next();
            let digits = digits.unwrap_or_default();
            let Ok(revision) = digits.parse::<u64>() else {
                violations.push(format!("{event:?} contains no revision number"));
                continue;
            };
            // Each revision must be the previous revision plus one. The first revision of a stack
            // in a recording is exempt, because a watch can start at any point.
            let before = newest.insert(event.stack_id, revision);
            if before.is_some_and(|before| revision != before + 1) {
                violations.push(format!("{event:?} came after revision {before:?}"));
            }
            revisions.insert((event.stack_id, revision), event.index);
        }
    }
    (revisions, violations)
}

#[cfg(test)]
mod tests;
