//! Applies a single log entry to the in-memory state and the row batch, and collects the changes
//! for subscribers.
//!
//! Locking and responding to proposers are the caller's responsibility.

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

use super::{AppliedChanges, machine::AppliedState, rows};
use crate::{
    codec::{self, key},
    network::UnsupportedLevel,
    storage::{
        directory::FormatMarker,
        state::{AppliedPosition, RowBatch, StateStore},
    },
    types::{ApplyResponse, Entry, LogId, StoredMembership, TypeConfig},
};

/// Accumulates the row writes and change notifications of a batch of entries.
pub(super) struct ApplyBatch<'a> {
    pub(super) store: &'a StateStore,
    pub(super) format_marker: &'a FormatMarker,
    pub(super) batch: RowBatch<'a>,
    pub(super) changes: AppliedChanges,
}

impl ApplyBatch<'_> {
    pub(super) fn apply(
        &mut self,
        state: &mut AppliedState,
        log_id: LogId,
        payload: DecodedPayload,
    ) -> io::Result<ApplyResponse> {
        state.position.last = Some(log_id);
        let response = match payload {
            DecodedPayload::Blank => ApplyResponse(None),
            DecodedPayload::Membership(membership) => {
                state.position.membership = membership;
                ApplyResponse(None)
            }
            DecodedPayload::Command(mut command) => {
                // Commands are timestamped before they enter the log, so concurrent commands can
                // arrive out of order. Raise an older timestamp to the latest value, so that the
                // state machine's clock never runs backwards.
                let now = command.stamp.state_ms.max(state.position.state_ms);
                command.stamp.state_ms = now;
                state.position.state_ms = now;
                state.last_applied_at = Instant::now();
                let outcome = self.apply_command(state, log_id.index, *command)?;
                ApplyResponse(Some(outcome))
            }
        };
        state.digests.record(log_id.index, state.position.digest);
        Ok(response)
    }

    fn apply_command(
        &mut self,
        state: &mut AppliedState,
        index: u64,
        command: Command,
    ) -> io::Result<Outcome> {
        let expired = match &command.kind {
            CommandKind::ExpireHistory {
                stack,
                events_before,
                ..
            } => Some((*stack, *events_before)),
            _ => None,
        };
        let applied = state.machine.apply(index, command);
        self.track_feature_level(&state.machine, &mut state.position)?;
        for change in &applied.rows {
            let (family, key) = (key::family(&change.key), key::encode(&change.key));
            let value = change.value.as_ref().map(codec::encode_row);
            if let Some(digest) = &mut state.position.digest {
                *digest = digest.with_change(&key, value.as_deref());
            }
            match value {
                Some(value) => self.batch.put(family, key, value),
                None => self.batch.delete(family, key),
            }
            match &change.key {
                RowKey::Instance(instance) | RowKey::EdgePage(instance, _) => {
                    self.changes.instances.push(*instance);
                }
                RowKey::Engine(_) => self.changes.engines = true,
                RowKey::Record(key) => self.changes.records.push((**key).clone()),
                RowKey::Stack(stack) => match &change.value {
                    Some(RowValue::Stack(row)) => {
                        let names = || (row.namespace.clone(), row.name.clone());
                        self.changes.names.entry(*stack).or_insert_with(names);
                    }
                    _ => {
                        let is_retained = state.machine.deleted_stack(*stack).is_some();
                        self.record_stack_removal(*stack, index, is_retained)?;
                    }
                },
                RowKey::DeletedStack(stack) if change.value.is_none() => {
                    self.delete_events(*stack, u64::MAX);
                }
                _ => {}
            }
        }
        if let Some((stack, before)) = expired
            && !matches!(applied.outcome, Outcome::Rejected(_))
        {
            self.delete_events(stack, before);
        }
        for (key, row) in codec::event_rows(&applied.events) {
            self.batch.put(key::EVENTS, key, row.into());
        }
        self.changes.events.extend(applied.events);
        Ok(applied.outcome)
    }

    /// Updates `position` if the cluster's feature level has changed.
    ///
    /// An older release must not open rows written at the new level. This method therefore raises
    /// the data directory's format version before those rows reach the disk.
    fn track_feature_level(
        &self,
        machine: &StateMachine,
        position: &mut AppliedPosition,
    ) -> io::Result<()> {
        let level = machine.feature_level();
        if level != position.level {
            self.format_marker.raise(level)?;
            position.level = level;
            if level >= Feature::StateDigests.since() {
                position.digest.get_or_insert_default();
            }
        }
        Ok(())
    }

    /// Records that a stack was removed at the log entry `index`. A client that reads the
    /// namespace's events can then detect that the stack's events are missing.
    ///
    /// The stack's events are normally deleted too. If a record of the deleted stack is retained
    /// (`is_retained`), they stay until they expire or that record is removed.
    fn record_stack_removal(
        &mut self,
        stack: StackId,
        index: u64,
        is_retained: bool,
    ) -> io::Result<()> {
        if !is_retained {
            self.delete_events(stack, index);
        }
        let namespace = match self.changes.names.get(&stack) {
            Some((namespace, _)) => Some(namespace.clone()),
            // The stack's row was not written in this batch, so read its namespace from the store.
            None => match rows::read_stored(self.store, &RowKey::Stack(stack))? {
                Some(RowValue::Stack(row)) => Some(row.namespace),
                _ => None,
            },
        };
        if let Some(namespace) = namespace {
            let key = key::last_removal(&namespace);
            self.batch.put(
                key::EVENTS,
                key,
                Bytes::copy_from_slice(&index.to_be_bytes()),
            );
        }
        Ok(())
    }

    fn delete_events(&mut self, stack: StackId, before: u64) {
        let from = key::event(Some(stack), 0, 0);
        let end = key::event(Some(stack), before, 0);
        self.batch.delete_range(key::EVENTS, from, end);
    }
}

pub(super) enum DecodedPayload {
    Blank,
    Membership(StoredMembership),
    Command(Box<Command>),
}

impl DecodedPayload {
    pub(super) fn name(&self) -> &'static str {
        match self {
            Self::Blank => "nothing",
            Self::Membership(_) => "membership",
            Self::Command(command) => command.kind.name(),
        }
    }
}

/// A decoded log entry, with the channel for replying to its proposer, if any.
pub(super) struct DecodedEntry {
    pub(super) log_id: LogId,
    pub(super) payload: DecodedPayload,
    pub(super) responder: Option<ApplyResponder<TypeConfig>>,
}

/// Decodes a log entry. An entry that this release cannot fully decode must stop the replica, and
/// must never be skipped.
pub(super) fn decode(
    entry: Entry,
    responder: Option<ApplyResponder<TypeConfig>>,
) -> io::Result<DecodedEntry> {
    let log_id = entry.log_id;
    let payload = match entry.payload {
        EntryPayload::Blank => DecodedPayload::Blank,
        EntryPayload::Membership(membership) => {
            DecodedPayload::Membership(StoredMembership::new(Some(log_id), membership))
        }
        EntryPayload::Normal(proposal) => {
            let invalid_entry = |error: &dyn std::fmt::Display| {
                let text = format!("log entry {} cannot be applied: {error}", log_id.index);
                io::Error::new(io::ErrorKind::InvalidData, text)
            };
            let command =
                codec::decode_command(proposal.command).map_err(|error| invalid_entry(&error))?;
            if let CommandKind::FeatureLevel { level } = command.kind {
                UnsupportedLevel::check(level, NEWEST).map_err(|error| invalid_entry(&error))?;
            }
            DecodedPayload::Command(Box::new(command))
        }
    };
    Ok(DecodedEntry {
        log_id,
        payload,
        responder,
    })
}

#[cfg(test)]
mod tests {
    use anneal_statemachine::command::Stamp;

    use super::*;
    use crate::types::{LeadershipId, Proposal};

    fn decode_error(command: Bytes) -> String {
        let leader = LeadershipId {
            term: 1,
            node_id: 1,
        };
        let entry = Entry {
            log_id: LogId::new(leader, 7),
            payload: EntryPayload::Normal(Proposal { command }),
        };
        let error = decode(entry, None).err().expect("decoding should fail");
        error.to_string()
    }

    #[test]
    fn unknown_command_stops_replica() {
        // Field 2047 with an empty message: a command kind that no release uses.
        let message = decode_error(Bytes::from_static(&[0x08, 0x01, 0xfa, 0x7f, 0x00]));
        assert!(
            message.contains("log entry 7 cannot be applied"),
            "{message}"
        );
    }

    #[test]
    fn unknown_feature_level_stops_replica() {
        let command = Command {
            stamp: Stamp::default(),
            kind: CommandKind::FeatureLevel { level: NEWEST + 1 },
        };
        let message = decode_error(codec::encode_command(&command));
        assert!(
            message.contains("log entry 7 cannot be applied"),
            "{message}"
        );
        assert!(message.contains("install the release"), "{message}");
    }
}
