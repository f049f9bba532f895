//! One entry being applied: the state, what was touched, and what is said about it. Every change of
//! the state goes through here, so that rows and indexes always follow. Decides nothing.

mod edit;
mod finish;
mod hold;
mod holder;

use crate::command::{StackAction, Stamp};
use crate::digest::Digest;
use crate::event::{Begun, Event, EventKind};
use crate::id::{InstanceId, RequestId, ResourceId, Revision, StackId, Text};
use crate::level::Feature;
use crate::message::{Message, stored};
use crate::row::{End, RowKey, RowValue, StackRow};
use crate::state::State;
use std::collections::{BTreeMap, BTreeSet, VecDeque};

pub(crate) use finish::trouble_row;

/// One entry being applied.
pub(crate) struct ApplyContext<'s> {
    pub(crate) state: &'s mut State,
    pub(crate) index: u64,
    pub(crate) stamp: Stamp,
    touched: Touched,
    /// Rows whose content memory does not keep, and removals.
    rows: BTreeMap<RowKey, Option<RowValue>>,
    events: Vec<Event>,
    /// Resources to be examined before the entry ends.
    pub(crate) examine: VecDeque<ResourceId>,
    /// Resources that may have an instance to retain.
    pub(crate) retaining: BTreeSet<ResourceId>,
    /// Settled resources that have dependents to tell; the last is carried on first.
    pub(crate) telling: Vec<ResourceId>,
    /// Resources that are settled no more and have dependents that have yet to hear; likewise.
    pub(crate) unsettling: Vec<ResourceId>,
    /// How many dependents this entry may still tell, of either.
    pub(crate) notifications_left: usize,
    /// The rest of whose cones is not what their row says.
    pub(crate) respread: BTreeSet<StackId>,
    /// Who asks for what it changes, in the client's words.
    pub(crate) by: Option<Text>,
    /// The trace that their request is a part of.
    pub(crate) trace: Option<Text>,
    /// What it does to a stack as a whole.
    pub(crate) action: StackAction,
    /// The instance that a report is about, its resource, and when what is reported began.
    pub(crate) begun: Option<(InstanceId, ResourceId, Begun)>,
    /// The scope of the physical id in the report that is being judged.
    pub(crate) reported: crate::command::ReportedScope,
    /// Rows are being loaded: nothing is said, what was told is told again.
    pub(crate) loading: bool,
}

/// What must be written when the entry ends.
#[derive(Default)]
struct Touched {
    cluster: bool,
    stacks: BTreeSet<StackId>,
    /// Stacks whose row stands, but whose counts moved.
    moved: BTreeSet<StackId>,
    resources: BTreeSet<ResourceId>,
    instances: BTreeSet<InstanceId>,
    engines: BTreeSet<u64>,
    requests: BTreeSet<RequestId>,
    stages: BTreeSet<RequestId>,
    tombstones: BTreeSet<InstanceId>,
    tokens: BTreeSet<Text>,
    revoked: BTreeSet<Digest>,
    definitions: BTreeSet<Digest>,
    blobs: BTreeSet<Digest>,
}

impl<'s> ApplyContext<'s> {
    pub(crate) fn new(state: &'s mut State, index: u64, stamp: Stamp) -> ApplyContext<'s> {
        let notifications_left = state.cluster.settings.tells_per_entry.max(1) as usize;
        ApplyContext {
            state,
            index,
            stamp,
            touched: Touched::default(),
            rows: BTreeMap::new(),
            events: Vec::new(),
            examine: VecDeque::new(),
            retaining: BTreeSet::new(),
            telling: Vec::new(),
            unsettling: Vec::new(),
            notifications_left,
            respread: BTreeSet::new(),
            by: None,
            trace: None,
            action: StackAction::Update,
            begun: None,
            reported: Default::default(),
            loading: false,
        }
    }

    /// Most items of a queue that this entry takes.
    pub(crate) fn items_per_entry(&self) -> usize {
        self.state.cluster.settings.items_per_entry.max(1) as usize
    }

    /// Changes a stack's row.
    pub(crate) fn edit_stack(&mut self, id: StackId) -> &mut StackRow {
        self.touched.stacks.insert(id);
        self.touched.moved.insert(id);
        &mut self.state.stack_mut(id).row
    }

    pub(crate) fn touch_cluster(&mut self) {
        self.touched.cluster = true;
    }

    pub(crate) fn touch_resource(&mut self, id: ResourceId) {
        self.touched.resources.insert(id);
    }

    pub(crate) fn touch_engine(&mut self, member: u64) {
        self.touched.engines.insert(member);
    }

    pub(crate) fn touch_request(&mut self, id: RequestId) {
        self.touched.requests.insert(id);
    }

    pub(crate) fn touch_stage(&mut self, id: RequestId) {
        self.touched.stages.insert(id);
    }

    pub(crate) fn touch_tombstone(&mut self, id: InstanceId) {
        self.touched.tombstones.insert(id);
    }

    /// An access token came or went.
    pub(crate) fn touch_token(&mut self, id: Text) {
        self.touched.tokens.insert(id);
        self.access_changes();
    }

    /// The revocation of a certificate came or went.
    pub(crate) fn touch_revoked(&mut self, fingerprint: Digest) {
        self.touched.revoked.insert(fingerprint);
        self.access_changes();
    }

    fn access_changes(&mut self) {
        self.state.cluster.access_changed = self.index;
        self.touch_cluster();
    }

    /// The stack's end-of-entry checks are due.
    pub(crate) fn stack_moved(&mut self, id: StackId) {
        self.touched.moved.insert(id);
    }

    /// Writes a row that memory does not keep.
    pub(crate) fn put(&mut self, key: RowKey, value: RowValue) {
        self.rows.insert(key, Some(value));
    }

    /// Removes a row.
    pub(crate) fn remove(&mut self, key: RowKey) {
        self.rows.insert(key, None);
    }

    /// Has the resource examined before the entry ends.
    pub(crate) fn enqueue(&mut self, id: ResourceId) {
        if let Some(resource) = self.state.resources.get_mut(&id)
            && !resource.queued
        {
            resource.queued = true;
            self.examine.push_back(id);
        }
    }

    pub(crate) fn next_resource(&mut self) -> ResourceId {
        self.touched.cluster = true;
        self.state.cluster.last_resource += 1;
        ResourceId(self.state.cluster.last_resource)
    }

    pub(crate) fn next_instance(&mut self) -> InstanceId {
        self.touched.cluster = true;
        self.state.cluster.last_instance += 1;
        InstanceId(self.state.cluster.last_instance)
    }

    /// Tells what happened to a stack or to the cluster.
    pub(crate) fn emit(&mut self, stack: Option<StackId>, kind: EventKind, message: Message) {
        let revision = match stack {
            Some(id) => self.state.stack(id).row.revision,
            None => Revision(0),
        };
        self.push_event(stack, None, None, revision, kind, &message);
    }

    /// Says of the last event which action begins or ends with it.
    pub(crate) fn tell_action(&mut self, action: Option<(StackAction, Option<End>)>) {
        if let Some(event) = self.events.last_mut() {
            event.action = action;
        }
    }

    /// Tells what happened to a resource.
    pub(crate) fn emit_resource(&mut self, id: ResourceId, kind: EventKind, message: Message) {
        let row = &self.state.resource(id).row;
        let (stack, name) = (row.stack, row.name.clone());
        let revision = self.state.stack(stack).row.revision;
        self.push_event(
            Some(stack),
            Some((id, name)),
            None,
            revision,
            kind,
            &message,
        );
    }

    /// Tells what happened to an instance.
    pub(crate) fn emit_instance(&mut self, id: InstanceId, kind: EventKind, message: Message) {
        let resource = self.state.instance(id).row.resource;
        let row = &self.state.resource(resource).row;
        let (stack, name) = (row.stack, row.name.clone());
        let revision = self.state.stack(stack).row.revision;
        self.push_event(
            Some(stack),
            Some((resource, name)),
            Some(id),
            revision,
            kind,
            &message,
        );
    }

    /// Encodes a message for a row, as the cluster's feature level requires.
    pub(crate) fn encode(&self, kind: EventKind, message: &Message) -> String {
        let escapes = self.state.has(Feature::ExternalTextIsEscaped);
        stored::encode(kind, message, escapes)
    }

    fn push_event(
        &mut self,
        stack: Option<StackId>,
        resource: Option<(ResourceId, Text)>,
        instance: Option<InstanceId>,
        revision: Revision,
        kind: EventKind,
        message: &Message,
    ) {
        let tells = resource.is_none() && kind.tells_of_action();
        let stack_row = stack.filter(|_| tells).map(|id| &self.state.stack(id).row);
        let keeps_id = self.state.has(Feature::EventsNameObjects);
        let physical_id = instance.filter(|_| keeps_id);
        let physical_id =
            physical_id.and_then(|id| self.state.instance(id).row.physical_id.clone());
        let begun = self.begun.filter(|(id, owner, _)| match instance {
            Some(instance) => instance == *id,
            None => resource.as_ref().is_some_and(|(id, _)| id == owner),
        });
        let begun = begun.filter(|_| kind.ends_action_on_object());
        let last = stack_row.and_then(|row| row.last_action);
        let last = last.filter(|last| !kind.may_end_action() || last.end == Some(End::Failed));
        let action = last.map(|last| (last.action, last.end));
        self.events.push(Event {
            index: self.index,
            ordinal: self.events.len() as u32,
            wall_ms: self.stamp.wall_ms,
            stack,
            resource,
            instance,
            physical_id,
            begun: begun.map(|(_, _, begun)| begun),
            revision,
            kind,
            text: self.encode(kind, message),
            action,
        });
    }
}
