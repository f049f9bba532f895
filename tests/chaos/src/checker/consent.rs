//! Detects objects that Anneal deleted without a user's permission (consent).
//!
//! Consent is required for stateful objects, which hold data. Every object in the simulated cloud
//! counts as stateful.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::{Call, Event, calls, is_by_provider};
use anneal_test_harness::cloud::{CallEffect, Fault, Operation, Record};

/// Permission to delete objects of a stack, given by a client request such as an update or an
/// approval. The permission expires when the stack next converges.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Consent {
    /// The name of the stack.
    pub stack: String,
    /// The objects that may be deleted.
    pub scope: ConsentScope,
    /// When the request was sent, in microseconds since the Unix epoch.
    pub at_us: u64,
    /// An upper bound on the log index of the request that gave this consent. The consent expires
    /// when the stack next converges after this index.
    ///
    /// `None` if the request's outcome is unknown. The consent then never expires.
    pub index: Option<u64>,
}

/// The objects that a [`Consent`] covers.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ConsentScope {
    /// Any object of the stack may be deleted. Applies to requests that submit a full template,
    /// roll the stack back or delete the stack.
    Stack,
    /// Only the objects of these resources and of their transitive dependents may be deleted. This
    /// is the scope of a patch, which changes only the resources that it names.
    Resources(BTreeSet<String>),
    /// Only the object with this id may be deleted. Applies when an operator approves an action, or
    /// marks a resource as unhealthy with `anneal resource mark`.
    Object(String),
}

/// The deletions in a journal, classified by their justification.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DeletionAudit {
    /// Number of permitted deletions, by reason: `approved`, `requested` or `cleanup`.
    pub justified: BTreeMap<&'static str, u64>,
    /// Descriptions of the deletions that have no justification.
    pub violations: Vec<String>,
}

/// Checks that Anneal had permission for every deletion in `journal`. Cleaning up after a failed or
/// duplicate create needs no permission.
///
/// Each of `consents` is valid from when the client sent its request until the stack next
/// converges. A delete must reach the cloud after this window opens, and must be assigned before
/// the window closes.
///
/// If a `converged` event is missing from `events`, the check only becomes more lenient and never
/// reports a false violation.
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

/// The cloud's calls and the cluster's events, indexed so that `audit_deletions` can look up why
/// each deletion happened.
struct History<'a> {
    calls: BTreeMap<u64, Call>,
    /// Maps each object id to the journal sequence number of the call that created the object.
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

    /// Returns why call `number` was allowed to delete the object `id`: `approved`, `requested` or
    /// `cleanup`. Returns `None` if the deletion was not allowed.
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

    /// Returns a lower bound on the cluster's commit index at the time when the given call reached
    /// the cloud.
    ///
    /// Normally this is the call's fencing token, which is the log index of its assignment. A call
    /// from a Terraform provider has no token, so the highest token of any earlier write is
    /// returned instead.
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

    /// Returns the calls that follow the given call and target the same resource.
    fn later_calls(&self, number: u64) -> impl Iterator<Item = &Call> {
        let first = &self.calls[&number];
        let later = self.calls.range(number + 1..).map(|(_, call)| call);
        later.filter(move |call| call.stack == first.stack && call.name == first.name)
    }

    /// Returns whether the given create call appeared to fail from Anneal's point of view. Such a
    /// call created the object but returned an error, and no later call confirmed that the object
    /// exists.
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

    /// Returns whether the given create call took effect after Anneal had given up on it.
    ///
    /// When a create gets no response, Anneal searches the cloud for the object. If the search
    /// finds nothing, Anneal may create the object again. An object that the first call creates
    /// after the search is therefore treated as a duplicate.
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
