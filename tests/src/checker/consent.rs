//! Detects objects that were deleted without consent. Every object in the simulated cloud is
//! stateful.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::{Call, Event, calls, is_by_provider};
use crate::cloud::{CallEffect, Fault, Operation, Record};

/// A request that permits deletions in a stack until that stack next converges.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Consent {
    /// The name of the stack.
    pub stack: String,
    /// The objects that may be deleted.
    pub scope: ConsentScope,
    /// When the request was sent, in microseconds since the Unix epoch.
    pub at_us: u64,
    /// A log index at or after the request's entry. The consent expires when the stack next
    /// converges. `None` if the request's outcome is unknown, in which case the consent never
    /// expires.
    pub index: Option<u64>,
}

/// The objects that a [`Consent`] covers.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ConsentScope {
    /// Any object of the stack may be deleted. Applies to requests that submit a full template,
    /// roll the stack back or delete the stack.
    Stack,
    /// The objects of the resources that a patch names, and of their transitive dependents.
    Resources(BTreeSet<String>),
    /// Only the object with this id may be deleted. Applies to approvals and to `anneal resource
    /// mark`.
    Object(String),
}

/// The deletions in a journal, classified by their justification.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DeletionAudit {
    /// Number of justified deletions, keyed by `approved`, `requested` or `cleanup`.
    pub justified: BTreeMap<&'static str, u64>,
    /// Descriptions of the deletions that have no justification.
    pub violations: Vec<String>,
}

/// Checks that every deletion was covered by a consent, or cleaned up a failed or duplicate create.
///
/// A consent covers a deletion if the request was sent before the delete call arrived, and the stack
/// did not converge between the request and the deletion's assignment. A missing `converged` event
/// therefore makes the check more lenient, and never causes a false report.
pub fn audit_deletions<'a>(
    journal: &[Record],
    consents: &[Consent],
    events: impl IntoIterator<Item = &'a Event>,
) -> DeletionAudit {
    let history = History::new(journal, events);
    let mut audit = DeletionAudit::default();
    for (number, call) in &history.calls {
        let Some(CallEffect::Deleted { id }) = &call.effect else {
            continue;
        };
        match history.justification(*number, id, consents) {
            Some(reason) => *audit.justified.entry(reason).or_default() += 1,
            None => audit.violations.push(format!(
                "call {number}: {id} ({}/{}) was deleted, but no request or approval covers the \
                 deletion",
                call.stack, call.name
            )),
        }
    }
    audit
}

/// The journal and events of a cluster, indexed for the audit.
struct History<'a> {
    calls: BTreeMap<u64, Call>,
    /// The number of the call that created each object, by object id.
    creates: BTreeMap<String, u64>,
    /// The resources that each resource has ever referenced, by stack and resource name.
    references: BTreeMap<(String, String), BTreeSet<String>>,
    /// The log indexes at which each stack converged, by stack name.
    convergences: BTreeMap<&'a str, BTreeSet<u64>>,
}

impl<'a> History<'a> {
    fn new(journal: &[Record], events: impl IntoIterator<Item = &'a Event>) -> Self {
        let calls = calls(journal);
        let mut creates = BTreeMap::new();
        for (number, call) in &calls {
            if let Some(CallEffect::Created { id, .. }) = &call.effect {
                creates.insert(id.clone(), *number);
            }
        }
        let mut references: BTreeMap<_, BTreeSet<String>> = BTreeMap::new();
        for call in calls.values() {
            if let Some(CallEffect::Created { body, .. } | CallEffect::Updated { body, .. }) =
                &call.effect
            {
                let targets = body.refs.iter().filter_map(|id| creates.get(id));
                references
                    .entry((call.stack.clone(), call.name.clone()))
                    .or_default()
                    .extend(targets.map(|number| calls[number].name.clone()));
            }
        }
        let mut convergences: BTreeMap<&str, BTreeSet<u64>> = BTreeMap::new();
        for event in events {
            if event.kind == "converged" {
                let indexes = convergences.entry(&event.stack).or_default();
                indexes.insert(event.index);
            }
        }
        Self {
            calls,
            creates,
            references,
            convergences,
        }
    }

    /// Returns why call `number` was allowed to delete the object `id`.
    fn justification(&self, number: u64, id: &str, consents: &[Consent]) -> Option<&'static str> {
        let call = &self.calls[&number];
        let (position, causes) = (self.log_position(number), self.dependency_closure(call));
        let covering = consents.iter().filter(|consent| {
            let is_in_scope = || match &consent.scope {
                ConsentScope::Stack => true,
                ConsentScope::Resources(names) => names.iter().any(|name| causes.contains(&**name)),
                ConsentScope::Object(approved) => approved == id,
            };
            consent.stack == call.stack
                && consent.at_us <= call.in_us
                && is_in_scope()
                && !self.has_expired(consent, position)
        });
        let labels = covering.map(|consent| match consent.scope {
            ConsentScope::Object(_) => "approved",
            ConsentScope::Stack | ConsentScope::Resources(_) => "requested",
        });
        let is_cleanup = || {
            let create = self.creates.get(id);
            create.is_some_and(|create| self.has_failed(*create) || self.is_duplicate(*create))
        };
        labels.min().or_else(|| is_cleanup().then_some("cleanup"))
    }

    /// Returns a log index that was already committed when call `number` reached the cloud.
    /// Normally this is the call's fencing token, which is the log index of its assignment. Calls
    /// from Terraform providers have no token, so the highest token of any earlier write is used
    /// instead.
    fn log_position(&self, number: u64) -> u64 {
        let call = &self.calls[&number];
        if !is_by_provider(&call.instance) {
            return call.token;
        }
        let earlier = self.calls.range(..number).map(|(_, call)| call);
        let writes = earlier.filter(|call| !call.operation.is_read_only());
        writes.map(|call| call.token).max().unwrap_or(0)
    }

    fn has_expired(&self, consent: &Consent, position: u64) -> bool {
        let convergences = self.convergences.get(consent.stack.as_str());
        let next = consent.index.zip(convergences);
        let next = next.and_then(|(index, convergences)| convergences.range(index..).next());
        next.is_some_and(|index| *index < position)
    }

    /// Returns the name of the call's resource, and the names of its transitive dependencies.
    fn dependency_closure<'s>(&'s self, call: &'s Call) -> BTreeSet<&'s str> {
        let (mut pending, mut found) = (vec![call.name.as_str()], BTreeSet::new());
        while let Some(name) = pending.pop() {
            if found.insert(name) {
                let references = self.references.get(&(call.stack.clone(), name.to_owned()));
                pending.extend(references.into_iter().flatten().map(String::as_str));
            }
        }
        found
    }

    /// Returns the later calls for the same resource as call `number`.
    fn later_calls(&self, number: u64) -> impl Iterator<Item = &Call> {
        let first = &self.calls[&number];
        let later = self.calls.range(number + 1..).map(|(_, call)| call);
        later.filter(move |call| call.stack == first.stack && call.name == first.name)
    }

    /// Returns whether call number `create` returned an error, and no later call showed Anneal that
    /// the object exists.
    fn has_failed(&self, create: u64) -> bool {
        let call = &self.calls[&create];
        let confirms = |later: &Call| {
            later.instance == call.instance
                && matches!(
                    later.effect,
                    Some(
                        CallEffect::Looked { found: 1.. }
                            | CallEffect::Replayed { .. }
                            | CallEffect::Updated { .. }
                    )
                )
        };
        call.fault == Some(Fault::FailAfter) && !self.later_calls(create).any(confirms)
    }

    /// Returns whether call number `create` took effect only after Anneal had searched for the
    /// object and found nothing. Such a late create counts as a duplicate.
    fn is_duplicate(&self, create: u64) -> bool {
        let call = &self.calls[&create];
        self.calls.values().any(|probe| {
            (&probe.stack, &probe.name) == (&call.stack, &call.name)
                && probe.operation == Operation::Find
                && probe.effect == Some(CallEffect::Looked { found: 0 })
                && probe.token > call.token
                && !is_by_provider(&call.instance)
                && probe.effect_us < call.effect_us
        })
    }
}

#[cfg(test)]
mod tests;
