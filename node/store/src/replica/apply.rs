//! What one entry does to memory and rows, and what of it is told to others.
//!
//! Knows nothing of who waits for it, or of locks.

use std::{io, time::Instant};

use anneal_statemachine::{
    StateMachine,
    command::{Command, CommandKind},
    id::StackId,
    level::{Feature, NEWEST},
    outcome::Outcome,
    row::{RowKey, RowValue},
};
use bytes::Bytes;
use openraft::{EntryPayload, storage::ApplyResponder};

use super::{Changes, machine::State, rows};
use crate::{
    codec::{self, key},
    network::TooOld,
    storage::{
        directory::Mark,
        state::{Position, RowBatch, StateStore},
    },
    types::{Answer, Entry, LogId, StoredMembership, TypeConfig},
};

/// One group being applied.
pub(super) struct Work<'a> {
    pub(super) store: &'a StateStore,
    pub(super) mark: &'a Mark,
    pub(super) batch: RowBatch<'a>,
    pub(super) changes: Changes,
}

impl Work<'_> {
    pub(super) fn apply(
        &mut self,
        state: &mut State,
        log_id: LogId,
        what: What,
    ) -> io::Result<Answer> {
        state.position.last = Some(log_id);
        let answer = match what {
            What::Nothing => Answer(None),
            What::Membership(membership) => {
                state.position.membership = membership;
                Answer(None)
            }
            What::Command(mut command) => {
                // Proposers race, so a stamp can come after a later one: time never runs backwards here.
                let now = command.stamp.state_ms.max(state.position.state_ms);
                command.stamp.state_ms = now;
                state.position.state_ms = now;
                state.moved_at = Instant::now();
                let outcome = self.command(state, log_id.index, *command)?;
                Answer(Some(outcome))
            }
        };
        state.digests.note(log_id.index, state.position.digest);
        Ok(answer)
    }

    fn command(&mut self, state: &mut State, index: u64, command: Command) -> io::Result<Outcome> {
        let expired = match &command.kind {
            CommandKind::ExpireHistory {
                stack,
                events_before,
                ..
            } => Some((*stack, *events_before)),
            _ => None,
        };
        let applied = state.machine.apply(index, command);
        self.follow_level(&state.machine, &mut state.position)?;
        for change in &applied.rows {
            let (family, key) = (key::family(&change.key), key::encode(&change.key));
            let value = change.value.as_ref().map(codec::encode_row);
            if let Some(digest) = &mut state.position.digest {
                *digest = digest.after(&key, value.as_deref());
            }
            match value {
                Some(value) => self.batch.put(family, key, value),
                None => self.batch.delete(family, key),
            }
            match &change.key {
                RowKey::Instance(instance) => self.changes.instances.push(*instance),
                RowKey::Engine(_) => self.changes.engines = true,
                RowKey::Stack(stack) => match &change.value {
                    Some(RowValue::Stack(row)) => {
                        let names = || (row.namespace.clone(), row.name.clone());
                        self.changes.names.entry(*stack).or_insert_with(names);
                    }
                    _ => {
                        let is_remembered = state.machine.gone_stack(*stack).is_some();
                        self.stack_is_gone(*stack, index, is_remembered)?;
                    }
                },
                RowKey::Gone(stack) if change.value.is_none() => {
                    self.forget_events(*stack, u64::MAX);
                }
                _ => {}
            }
        }
        if let Some((stack, before)) = expired
            && !matches!(applied.outcome, Outcome::Rejected(_))
        {
            self.forget_events(stack, before);
        }
        for (key, row) in codec::event_rows(&applied.events) {
            self.batch.put(key::EVENTS, key, row.into());
        }
        self.changes.events.extend(applied.events);
        Ok(applied.outcome)
    }

    /// An older release must not find these rows, which are not on disk yet.
    fn follow_level(&self, machine: &StateMachine, position: &mut Position) -> io::Result<()> {
        let level = machine.feature_level();
        if level != position.level {
            self.mark.raise(level)?;
            position.level = level;
            if level >= Feature::MembersCompareStates.since() {
                position.digest.get_or_insert_default();
            }
        }
        Ok(())
    }

    /// Whoever reads the history of its namespace later has to know that a part of it is missing.
    /// The events of one that is remembered are kept until that ends, or its time is over.
    fn stack_is_gone(&mut self, stack: StackId, index: u64, is_remembered: bool) -> io::Result<()> {
        if !is_remembered {
            self.forget_events(stack, index);
        }
        let namespace = match self.changes.names.get(&stack) {
            Some((namespace, _)) => Some(namespace.clone()),
            // As of the last batch: it is older than this one.
            None => match rows::stored(self.store, &RowKey::Stack(stack))? {
                Some(RowValue::Stack(row)) => Some(row.namespace),
                _ => None,
            },
        };
        if let Some(namespace) = namespace {
            let key = key::removed_in(&namespace);
            self.batch.put(
                key::EVENTS,
                key,
                Bytes::copy_from_slice(&index.to_be_bytes()),
            );
        }
        Ok(())
    }

    fn forget_events(&mut self, stack: StackId, before: u64) {
        let from = key::event(Some(stack), 0, 0);
        let end = key::event(Some(stack), before, 0);
        self.batch.delete_range(key::EVENTS, from, end);
    }
}

pub(super) enum What {
    Nothing,
    Membership(StoredMembership),
    Command(Box<Command>),
}

impl What {
    pub(super) fn name(&self) -> &'static str {
        match self {
            Self::Nothing => "nothing",
            Self::Membership(_) => "membership",
            Self::Command(command) => command.kind.name(),
        }
    }
}

/// An entry, decoded, and who waits for it.
pub(super) struct Item {
    pub(super) log_id: LogId,
    pub(super) what: What,
    pub(super) responder: Option<ApplyResponder<TypeConfig>>,
}

/// Reads an entry. One that this release does not understand, whole, ends the replica: it must not be skipped.
pub(super) fn decode(
    entry: Entry,
    responder: Option<ApplyResponder<TypeConfig>>,
) -> io::Result<Item> {
    let log_id = entry.log_id;
    let what = match entry.payload {
        EntryPayload::Blank => What::Nothing,
        EntryPayload::Membership(membership) => {
            What::Membership(StoredMembership::new(Some(log_id), membership))
        }
        EntryPayload::Normal(proposal) => {
            let refused = |error: &dyn std::fmt::Display| {
                let text = format!("log entry {} cannot be applied: {error}", log_id.index);
                io::Error::new(io::ErrorKind::InvalidData, text)
            };
            let command =
                codec::decode_command(proposal.command).map_err(|error| refused(&error))?;
            if let CommandKind::FeatureLevel { level } = command.kind {
                TooOld::check(level, NEWEST).map_err(|error| refused(&error))?;
            }
            What::Command(Box::new(command))
        }
    };
    Ok(Item {
        log_id,
        what,
        responder,
    })
}

#[cfg(test)]
mod tests {
    use anneal_statemachine::command::Stamp;

    use super::*;
    use crate::types::{LeadershipId, Proposal};

    fn refusal(command: Bytes) -> String {
        let leader = LeadershipId {
            term: 1,
            node_id: 1,
        };
        let entry = Entry {
            log_id: LogId::new(leader, 7),
            payload: EntryPayload::Normal(Proposal { command }),
        };
        let error = decode(entry, None).err().expect("it is refused");
        error.to_string()
    }

    #[test]
    fn a_command_of_a_newer_release_stops_the_replica() {
        // A kind that no release has used: field 2047, an empty message.
        let said = refusal(Bytes::from_static(&[0x08, 0x01, 0xfa, 0x7f, 0x00]));
        assert!(said.contains("log entry 7 cannot be applied"), "{said}");
    }

    #[test]
    fn a_level_of_a_newer_release_stops_the_replica() {
        let command = Command {
            stamp: Stamp::default(),
            kind: CommandKind::FeatureLevel { level: NEWEST + 1 },
        };
        let said = refusal(codec::encode_command(&command));
        assert!(said.contains("log entry 7 cannot be applied"), "{said}");
        assert!(said.contains("install the release"), "{said}");
    }
}
