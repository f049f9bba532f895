//! Actions that went well.

use crate::command::{Done, ErrorClass, Hook, Value};
use crate::context::ApplyContext;
use crate::digest::fingerprint;
use crate::event::EventKind;
use crate::id::{InstanceId, Subject, Token};
use crate::level::Feature;
use crate::message::Message;
use crate::row::{Action, AssignmentRow, AttributeRow, Observed, Output, RowKey, RowValue};
use crate::rules::failure::Count;
use crate::state::names::shown_id;
use bytes::Bytes;

impl ApplyContext<'_> {
    pub(super) fn made(&mut self, id: InstanceId, assignment: &AssignmentRow, done: Done) {
        if self.id_is_taken(id, assignment.token, &done) {
            return;
        }
        let references = &self
            .state
            .catalogue
            .definition(assignment.definition)
            .references;
        let made_to_match = fingerprint(assignment.definition, references, &done.inputs);
        let unhealthy = done.unhealthy;
        let remark = done.remark.clone();
        let waits = done.waits;
        // What was there before is not yet as wanted: an update follows.
        let takes_over = assignment.action == Action::Create && self.takes_over(id);
        let was_there = takes_over && self.takes_over_named(id);
        let now_s = self.wall_s();
        let realm = self.realm_of(id, assignment.definition);
        self.edit(id, |row| {
            if assignment.action == Action::Update {
                row.updated_s = now_s;
            }
            row.traits.realm = realm;
            row.assignment = None;
            row.effect = None;
            row.definition = assignment.definition;
            row.fingerprint = Some(made_to_match).filter(|_| !takes_over && waits.is_none());
            row.drift = None;
            row.said_well = false;
        });
        self.is_there(id, done);
        self.set_requires(id, assignment.requires_after.clone());
        self.count_drift(id, false);
        if let Some(waits) = waits {
            return self.await_signal(id, assignment, made_to_match, &waits);
        }
        let action = self.end_waiting(id).unwrap_or(assignment.action);
        let owner = self.state.instance(id).row.resource;
        let (kind, hook) = match action {
            Action::Create => (EventKind::Created, Hook::PostCreate),
            _ => (EventKind::Updated, Hook::PostUpdate),
        };
        if unhealthy {
            let failure = Count::new(ErrorClass::Transient, Message::Unhealthy);
            self.count_failure(Subject::Resource(owner), failure);
        } else {
            let message = match was_there {
                true => Message::Imported { remark },
                false => Message::Applied { remark },
            };
            self.emit_instance(id, kind, message);
            self.clear_trouble(Subject::Resource(owner));
            self.reach_hook_after(owner, hook);
        }
        self.clear_trouble(Subject::Instance(id));
    }

    /// Another instance holds the reported id. One whose id another holds is forgotten, not deleted.
    /// True: the report says nothing more.
    pub(super) fn id_is_taken(&mut self, id: InstanceId, token: Token, done: &Done) -> bool {
        let Some(physical_id) = &done.physical_id else {
            return false;
        };
        let Some(holder) = self.holder_of_found(id, physical_id, &done.values) else {
            return false;
        };
        if self.state.instance(id).row.traits.named && !self.takes_over(id) {
            return self.name_is_disputed(id, token, holder);
        }
        let owner = self.state.instance(id).row.resource;
        let wanted = self.state.wanted(id);
        let physical_id = shown_id(self.type_name_of(id), physical_id);
        let message = Message::IdConflict {
            physical_id: physical_id.into(),
            instance: holder.0,
        };
        self.emit_instance(id, EventKind::Forgotten, message.clone());
        self.take_id(id, None);
        self.forget(id);
        if wanted {
            self.conflict(owner, Some(holder), message);
        }
        true
    }

    /// Where ids are names, a provider answers for what carries the instance's key alone, so that only
    /// one of the two is there. If the action began after everything known of the holder, the holder's
    /// object is gone; else nobody knows yet, and another look decides. True: nobody knows.
    fn name_is_disputed(&mut self, id: InstanceId, token: Token, holder: InstanceId) -> bool {
        let row = &self.state.instance(holder).row;
        if row.flight().is_none() && row.last_change < token.0 {
            let message = Message::NameTakenOver { instance: id.0 };
            self.emit_instance(holder, EventKind::Gone, message);
            self.forget(holder);
            return false;
        }
        let message = Message::NameDisputed { instance: holder.0 };
        self.emit_instance(id, EventKind::Unknown, message);
        self.edit(id, |row| {
            row.assignment = None;
            // It was answered for, not seen: a look that finds nothing may still be too early.
            row.observed = Observed::Unknown;
            row.lost_once = true;
            if let Some(effect) = &mut row.effect {
                effect.in_doubt = true;
            }
        });
        true
    }

    /// Something is there: its id and everything that it offers.
    pub(super) fn is_there(&mut self, id: InstanceId, done: Done) {
        let row = &self.state.instance(id).row;
        assert!(
            !row.is_current() || self.is_heard(row.resource),
            "nothing runs on what is still taken for settled"
        );
        self.keep_told(id, done.values, done.private);
        if let Some(properties) = done.properties {
            self.put(RowKey::Properties(id), RowValue::Properties(properties));
        }
        if done.physical_id.is_some() {
            self.take_id(id, done.physical_id);
        }
        if self.takes_over(id) {
            let owner = self.state.instance(id).row.resource;
            self.end_import(owner);
        }
        let healthy = !done.unhealthy;
        let now_s = self.wall_s();
        self.edit(id, |row| {
            if !row.seen_present {
                row.made_s = now_s;
            }
            row.observed = Observed::Present { healthy };
            row.seen_present = true;
            row.on_hold = false;
        });
    }

    /// Seconds since 1970, if rows keep them.
    fn wall_s(&self) -> u32 {
        match self.state.has(Feature::ActionsAreKept) {
            true => u32::try_from(self.stamp.wall_ms / 1000).unwrap_or(u32::MAX),
            false => 0,
        }
    }

    /// Keeps what it offers, which replaces what was known, and its provider's private bytes, if they are told.
    pub(super) fn keep_told(&mut self, id: InstanceId, values: Vec<Value>, private: Option<Bytes>) {
        let outputs: Box<[Output]> = values
            .iter()
            .map(|value| Output {
                name: value.name.clone(),
                digest: value.digest,
            })
            .collect();
        let before = self.state.instance(id).row.outputs.clone();
        let gone = before
            .iter()
            .filter(|old| !outputs.iter().any(|new| new.name == old.name));
        for output in gone {
            self.remove(RowKey::Attribute(id, output.name.clone()));
        }
        for value in values {
            let row = AttributeRow {
                digest: value.digest,
                bytes: value.bytes,
                sensitive: value.sensitive,
            };
            self.put(RowKey::Attribute(id, value.name), RowValue::Attribute(row));
        }
        if let Some(private) = private {
            self.put(RowKey::Private(id), RowValue::Private(private));
        }
        self.edit(id, |row| row.outputs = outputs);
    }
}
