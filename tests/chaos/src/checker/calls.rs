//! Combines the journal's arrival, effect and response records into one value per call.

use std::collections::BTreeMap;

use anneal_test_harness::cloud::{CallEffect, Fault, JournalEvent, Operation, Record};

/// A call to the cloud, assembled from its journal records.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Call {
    /// The requested operation.
    pub operation: Operation,
    /// The stack name that the caller sent.
    pub stack: String,
    /// The resource name that the caller sent.
    pub name: String,
    /// The ownership tag, which identifies the instance.
    pub instance: String,
    /// The idempotency key, if any.
    pub key: Option<String>,
    /// The fencing token, or 0 if the call had none.
    pub token: u64,
    /// Whether the caller asked the cloud to enforce the token.
    pub fencing: bool,
    /// When the call arrived, in microseconds since the Unix epoch.
    pub in_us: u64,
    /// When the response was sent, if any.
    pub out_us: Option<u64>,
    /// The fault injected into the call, if any.
    pub fault: Option<Fault>,
    /// The call's effect, or `None` if the call was never applied.
    pub effect: Option<CallEffect>,
    /// When the call was applied, if ever.
    pub effect_us: Option<u64>,
}

/// Returns whether a call with the ownership tag `instance` came from a Terraform provider.
///
/// The tag is normally Anneal's instance id. Terraform providers receive neither instance ids nor
/// fencing tokens, so they send `STACK/NAME` instead.
pub fn is_by_provider(instance: &str) -> bool {
    instance.contains('/')
}

/// Returns all calls in the journal, keyed by sequence number.
pub fn calls(journal: &[Record]) -> BTreeMap<u64, Call> {
    let mut calls = BTreeMap::new();
    for record in journal {
        match &record.what {
            JournalEvent::In {
                operation,
                stack,
                name,
                instance,
                key,
                token,
                fencing,
                fault,
                ..
            } => {
                let call = Call {
                    operation: *operation,
                    stack: stack.clone(),
                    name: name.clone(),
                    instance: instance.clone(),
                    key: key.clone(),
                    token: *token,
                    fencing: *fencing,
                    in_us: record.at_us,
                    out_us: None,
                    fault: *fault,
                    effect: None,
                    effect_us: None,
                };
                calls.insert(record.call, call);
            }
            JournalEvent::Effect(effect) => {
                if let Some(call) = calls.get_mut(&record.call) {
                    call.effect = Some(effect.clone());
                    call.effect_us = Some(record.at_us);
                }
            }
            JournalEvent::Out { .. } => {
                if let Some(call) = calls.get_mut(&record.call) {
                    call.out_us = Some(record.at_us);
                }
            }
            JournalEvent::RemovedByHand { .. } | JournalEvent::ChangedByHand { .. } => {}
        }
    }
    calls
}
