//! Stacks as people and submitters see them.

use crate::StateMachine;
use crate::command::{Reference, Settings};
use crate::digest::Digest;
use crate::id::{InstanceId, RequestId, ResourceId, Revision, StackId, Text};
use crate::outcome::{Outcome, StackStops};
use crate::row::{GoneRow, LastAction, RevisionRow, StackRow, Stop};
use crate::view::status::{can_move, status_of};
use crate::view::{Counts, Status};
use bytes::Bytes;
use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::Arc;

/// A stack.
#[derive(Clone, Debug)]
pub struct StackView<'s> {
    /// Its id.
    pub id: StackId,
    /// Its row.
    pub row: &'s StackRow,
    /// Where it stands.
    pub status: Status,
    /// Resources per phase.
    pub counts: Counts,
    /// Actions in flight.
    pub running: u64,
    /// Instances to be deleted.
    pub unwanted: u64,
    /// Why nothing of it starts.
    pub stops: Option<StackStops>,
    /// Something of it runs or can still run. A stack that is being deleted and can't move has failed
    /// to go.
    pub can_move: bool,
    /// A host on which something of it lives, and no engine does.
    pub lost_host: Option<&'s Text>,
    /// Instances that drift, which is only told.
    pub drifted: usize,
}

/// A change that can be undone.
#[derive(Clone, Copy, Debug)]
pub struct RevisionView<'s> {
    /// The revision that the change made.
    pub revision: Revision,
    /// What it replaced in the stack as a whole. What it replaced in resources are `Past` rows; the
    /// first revision has none: before it, nothing was.
    pub row: &'s RevisionRow,
}

impl StateMachine {
    /// All stacks, in id order.
    pub fn stacks(&self) -> impl Iterator<Item = StackView<'_>> {
        self.state.stacks.keys().filter_map(|id| self.stack(*id))
    }

    /// One stack.
    pub fn stack(&self, id: StackId) -> Option<StackView<'_>> {
        let stack = self.state.stacks.get(&id)?;
        Some(StackView {
            id,
            row: &stack.row,
            status: status_of(&self.state, stack),
            counts: stack.counts,
            running: stack.running,
            unwanted: stack.unwanted,
            stops: self.state.stops(stack),
            can_move: can_move(&self.state, stack),
            lost_host: self.state.lost_host(stack),
            drifted: stack.drifted.len(),
        })
    }

    /// What was last done to a stack as a whole, and how that stands.
    pub fn last_action(&self, id: StackId) -> Option<LastAction> {
        self.state.stacks.get(&id)?.row.last_action
    }

    /// Whether a stack is stopped since its timeout has passed.
    pub fn is_timed_out(&self, id: StackId) -> bool {
        let stack = self.state.stacks.get(&id);
        stack.is_some_and(|stack| stack.row.stop == Some(Stop::TimedOut))
    }

    /// Whether a resource was declared by the newest revision, and not by the one before.
    pub fn is_new(&self, id: StackId, name: &str) -> bool {
        let stack = self.state.stacks.get(&id);
        let newest = stack.and_then(|stack| stack.past.get(&stack.row.revision));
        newest.is_some_and(|past| matches!(past.items.get(name), Some(None)))
    }

    /// How many of a stack's resources are protected; which ones, what is declared of each tells.
    pub fn protected(&self, id: StackId) -> u64 {
        let stack = self.state.stacks.get(&id);
        stack.map_or(0, |stack| stack.declared.protected)
    }

    /// What people have tagged a stack with.
    pub fn tags(&self, id: StackId) -> &[Text] {
        let stack = self.state.stacks.get(&id);
        stack.map_or(&[], |stack| &stack.row.options.tags)
    }

    /// Stacks that are gone, as far as they are remembered, in id order.
    pub fn gone_stacks(&self) -> impl DoubleEndedIterator<Item = (StackId, &GoneRow)> {
        self.state.gone.iter().map(|(id, row)| (*id, row))
    }

    /// One of them.
    pub fn gone_stack(&self, id: StackId) -> Option<&GoneRow> {
        self.state.gone.get(&id)
    }

    /// Whether an instance of a type that is bound to no host has this physical id.
    pub fn is_held(&self, type_name: &str, physical_id: &str) -> bool {
        let holder = self.state.held.holder(type_name, None, physical_id);
        holder.is_some()
    }

    /// Who holds objects of such a type that people know by this id, where a provider of this realm leads.
    pub fn holders(&self, type_name: &str, realm: u32, physical_id: &str) -> Vec<InstanceId> {
        let state = &self.state;
        let exactly = state.held.holder(type_name, None, physical_id);
        let known = state.held.known_as(type_name, physical_id);
        let is_there = |id: &InstanceId| state.instance(*id).row.traits.realm == realm;
        exactly.into_iter().chain(known.filter(is_there)).collect()
    }

    /// The stack that has this name.
    pub fn stack_named(&self, namespace: &str, name: &str) -> Option<StackId> {
        self.state.stack_named(namespace, name)
    }

    /// Stacks of a namespace by name, after this name.
    pub fn stacks_after<'s>(
        &'s self,
        namespace: &str,
        after: &'s str,
    ) -> impl Iterator<Item = StackId> + use<'s> {
        let names = self.state.stack_names.get(namespace).into_iter();
        let after = (Bound::Excluded(after), Bound::Unbounded);
        let names = names.flat_map(move |names| names.range::<str, _>(after));
        names.map(|(_, id)| *id)
    }

    /// What is left of stacks of a namespace that are gone, and hold no name any more.
    pub fn nameless<'s>(&'s self, namespace: &'s str) -> impl Iterator<Item = StackId> + 's {
        let stacks = self.state.stacks.iter();
        stacks
            .filter(move |(_, stack)| !stack.row.named && &*stack.row.namespace == namespace)
            .map(|(id, _)| *id)
    }

    /// Namespaces that have stacks.
    pub fn namespaces(&self) -> impl Iterator<Item = &Text> {
        self.state.stack_names.keys()
    }

    /// Changes that can be undone, oldest first.
    pub fn revisions(&self, id: StackId) -> impl Iterator<Item = RevisionView<'_>> {
        let stack = self.state.stacks.get(&id).into_iter();
        stack.flat_map(|stack| {
            stack.past.iter().map(|(revision, past)| RevisionView {
                revision: *revision,
                row: &past.row,
            })
        })
    }

    /// The trace that the newest change of a stack is a part of, if somebody follows it.
    pub fn trace(&self, id: StackId) -> Option<&Text> {
        let stack = self.state.stacks.get(&id)?;
        stack.past.get(&stack.row.revision)?.row.trace.as_ref()
    }

    /// Resources whose definitions were computed from a parameter.
    pub fn users_of_parameter<'s>(
        &'s self,
        id: StackId,
        parameter: &Text,
    ) -> impl Iterator<Item = ResourceId> + use<'s> {
        let from = (parameter.clone(), ResourceId(0));
        let through = (parameter.clone(), ResourceId(u64::MAX));
        let stack = self.state.stacks.get(&id).into_iter();
        stack.flat_map(move |stack| {
            stack
                .parameter_users
                .range(from.clone()..=through.clone())
                .map(|(_, id)| *id)
        })
    }

    /// Type and references of a definition that something refers to.
    pub fn definition(&self, digest: Digest) -> Option<(&Text, &[Reference])> {
        let known = self.state.catalogue.find(digest)?;
        Some((&known.type_name, &known.references))
    }

    /// A blob is among the rows.
    pub fn has_blob(&self, digest: Digest) -> bool {
        self.state.catalogue.has_blob(digest)
    }

    /// The answer that a request was given, if it is remembered.
    pub fn answered(&self, request: RequestId) -> Option<&Outcome> {
        self.state.requests.get(&request)
    }

    /// Returns the ids of all staged changes.
    pub fn stage_ids(&self) -> impl Iterator<Item = RequestId> {
        self.state.stages.keys().copied()
    }

    /// Parts of a staged change that have been taken.
    pub fn staged_parts(&self, stage: RequestId) -> Option<u32> {
        self.state.stages.get(&stage).map(|stage| stage.row.parts)
    }

    /// The types of workers by name, as these describe them. The same pointer as before: nothing has changed.
    pub fn declared_types(&self) -> &Arc<BTreeMap<Text, Bytes>> {
        &self.state.types
    }

    /// Cluster-wide limits.
    pub fn settings(&self) -> &Settings {
        &self.state.cluster.settings
    }

    /// The feature level.
    pub fn feature_level(&self) -> u32 {
        self.state.cluster.feature_level
    }

    /// Entries in which somebody asked for something, the newest first, before this one (`None`: all). What it was stands in the
    /// `Asked` rows.
    pub fn asked_before(&self, before: Option<u64>) -> impl Iterator<Item = u64> {
        self.state.audit.before(before)
    }

    /// Members whose engines are out of service.
    pub fn drained(&self) -> &[u64] {
        &self.state.cluster.drained
    }

    /// Whether nothing is made, changed or deleted, in no stack.
    pub fn is_paused(&self) -> bool {
        self.state.cluster.paused
    }

    /// Answered requests from before this wall time are still remembered: `ExpireRequests` would drop
    /// some.
    pub fn has_requests_before(&self, wall_ms: u64) -> bool {
        let first = self.state.requests.keys().next();
        first.is_some_and(|request| request.wall_ms() < wall_ms)
    }
}
