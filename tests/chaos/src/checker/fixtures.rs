//! Builds journals for the checkers' tests.

use anneal_test_harness::cloud::{Body, CallEffect, JournalEvent, Operation, Record};

/// A builder for a synthetic journal.
#[derive(Default)]
pub(crate) struct JournalBuilder {
    records: Vec<Record>,
    calls: u64,
}

impl JournalBuilder {
    fn push_event(&mut self, event: JournalEvent) {
        self.records.push(Record {
            at_us: self.records.len() as u64 + 1,
            call: self.calls,
            what: event,
        });
    }

    /// Appends a call, its effect and an immediate response to the journal.
    pub(crate) fn call(
        mut self,
        operation: Operation,
        instance: &str,
        key: Option<&str>,
        token: u64,
        effect: CallEffect,
    ) -> Self {
        self.calls += 1;
        self.push_event(JournalEvent::In {
            operation,
            stack: "s".to_owned(),
            name: "r".to_owned(),
            instance: instance.to_owned(),
            key: key.map(str::to_owned),
            token,
            fencing: true,
            id: None,
            fault: None,
        });
        self.push_event(JournalEvent::Effect(effect));
        self.push_event(JournalEvent::Out { status: 200 });
        self
    }

    pub(crate) fn creates(self, instance: &str, key: &str, token: u64, id: &str) -> Self {
        let effect = created(id, &[]);
        self.call(Operation::Create, instance, Some(key), token, effect)
    }

    pub(crate) fn deletes(self, instance: &str, token: u64, id: &str) -> Self {
        let effect = CallEffect::Deleted { id: id.to_owned() };
        self.call(Operation::Delete, instance, Some("d"), token, effect)
    }

    pub(crate) fn finds(self, instance: &str, token: u64, found: usize) -> Self {
        let effect = CallEffect::Looked { found };
        self.call(Operation::Find, instance, None, token, effect)
    }

    pub(crate) fn removed_by_hand(mut self, id: &str) -> Self {
        self.calls += 1;
        self.push_event(JournalEvent::RemovedByHand { id: id.to_owned() });
        self
    }

    pub(crate) fn build(self) -> Vec<Record> {
        self.records
    }
}

pub(crate) fn created(id: &str, refs: &[&str]) -> CallEffect {
    CallEffect::Created {
        id: id.to_owned(),
        body: body(refs),
    }
}

pub(crate) fn body(refs: &[&str]) -> Body {
    Body {
        stack: "s".to_owned(),
        name: "r".to_owned(),
        refs: refs.iter().map(|&id| id.to_owned()).collect(),
        ..Body::default()
    }
}
