//! What is in memory: rows, and indexes that follow from them. Knows nothing of rules: nothing here
//! decides anything.

pub(crate) mod audit;
pub(crate) mod blobs;
mod declared;
pub(crate) mod displacement;
pub(crate) mod engine;
pub(crate) mod instance;
pub(crate) mod names;
pub(crate) mod phase;
pub(crate) mod queue;
pub(crate) mod resource;
mod signals;
pub(crate) mod stack;
mod table;
mod tally;
pub(crate) mod work;

use crate::access;
use crate::digest::Digest;
use crate::id::{InstanceId, RequestId, ResourceId, StackId, Text};
use crate::level::Feature;
use crate::outcome::{Outcome, StackStops};
use crate::row::{ClusterRow, GoneRow, LeaseState, TombstoneRow};
use bytes::Bytes;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

pub(crate) use blobs::Catalogue;
pub(crate) use engine::Engine;
pub(crate) use instance::Instance;
pub(crate) use names::Held;
pub(crate) use queue::Stage;
pub(crate) use resource::{Resource, Slot, Span, Trouble};
pub(crate) use signals::Signals;
pub(crate) use stack::Stack;
pub(crate) use table::Table;
pub(crate) use tally::{Compared, Tally};

/// Everything. Maps are ordered, so that no order can come from a hash.
#[derive(Clone, Debug, Default)]
pub(crate) struct State {
    pub(crate) cluster: ClusterRow,
    pub(crate) stacks: BTreeMap<StackId, Stack>,
    /// Namespace, then name.
    pub(crate) stack_names: BTreeMap<Text, BTreeMap<Text, StackId>>,
    pub(crate) resources: Table<ResourceId, Resource>,
    pub(crate) instances: Table<InstanceId, Instance>,
    /// (what is required, who requires it) by the desired definitions.
    pub(crate) dependents: BTreeSet<(ResourceId, ResourceId)>,
    /// (what is required, who was built on it).
    pub(crate) required_by: BTreeSet<(InstanceId, InstanceId)>,
    /// Settled resources of which not all dependents know yet: those up to this id do.
    pub(crate) notified: BTreeMap<ResourceId, ResourceId>,
    /// Resources that were settled, and which dependents have yet to hear that they are no more.
    pub(crate) unsettling: BTreeMap<ResourceId, Span>,
    pub(crate) catalogue: Catalogue,
    pub(crate) held: Held,
    /// Host-bound instances by host.
    pub(crate) hosts: BTreeSet<(Text, InstanceId)>,
    pub(crate) engines: BTreeMap<u64, Engine>,
    pub(crate) requests: BTreeMap<RequestId, Outcome>,
    pub(crate) stages: BTreeMap<RequestId, Stage>,
    pub(crate) tombstones: BTreeMap<InstanceId, TombstoneRow>,
    /// Access tokens.
    pub(crate) tokens: BTreeMap<Text, access::Token>,
    /// Certificates that are no longer accepted.
    pub(crate) revoked: BTreeMap<Digest, access::Revoked>,
    /// What instances were signalled.
    pub(crate) signals: BTreeMap<InstanceId, Signals>,
    /// (whose signals count, who waits for them).
    pub(crate) awaiting: BTreeSet<(InstanceId, InstanceId)>,
    /// Stacks that are gone, as far as they are remembered.
    pub(crate) gone: BTreeMap<StackId, GoneRow>,
    /// The log entries that have an audit record.
    pub(crate) audit: audit::AuditIndex,
    /// Types of workers, as these describe them.
    pub(crate) types: Arc<BTreeMap<Text, Bytes>>,
    /// (who holds a name, whose making waits for that).
    pub(crate) blocked: BTreeSet<(InstanceId, ResourceId)>,
    /// Stacks with ready or later work.
    pub(crate) active: BTreeSet<StackId>,
    /// The same by the types of that work.
    pub(crate) waiting: BTreeMap<Text, BTreeSet<StackId>>,
    /// Stacks with later work.
    pub(crate) timed_work: BTreeSet<StackId>,
    /// Stacks of which something waits to be carried on.
    pub(crate) queues: BTreeSet<StackId>,
    /// Stacks whose timeout runs.
    pub(crate) timed: BTreeSet<StackId>,
}

impl State {
    /// Whether the cluster's level has this change of the rules.
    pub(crate) fn has(&self, feature: Feature) -> bool {
        self.cluster.feature_level >= feature.since()
    }

    pub(crate) fn resource(&self, id: ResourceId) -> &Resource {
        self.resources.get(&id).expect("the resource exists")
    }

    pub(crate) fn resource_mut(&mut self, id: ResourceId) -> &mut Resource {
        self.resources.get_mut(&id).expect("the resource exists")
    }

    pub(crate) fn instance(&self, id: InstanceId) -> &Instance {
        self.instances.get(&id).expect("the instance exists")
    }

    pub(crate) fn instance_mut(&mut self, id: InstanceId) -> &mut Instance {
        self.instances.get_mut(&id).expect("the instance exists")
    }

    pub(crate) fn stack(&self, id: StackId) -> &Stack {
        self.stacks.get(&id).expect("the stack exists")
    }

    pub(crate) fn stack_mut(&mut self, id: StackId) -> &mut Stack {
        self.stacks.get_mut(&id).expect("the stack exists")
    }

    /// The stack of this name.
    pub(crate) fn stack_named(&self, namespace: &str, name: &str) -> Option<StackId> {
        self.stack_names.get(namespace)?.get(name).copied()
    }

    /// A dependent takes what it requires for settled: it is, and the dependent knows; or it was, and the
    /// dependent has not heard otherwise yet.
    pub(crate) fn takes_for_settled(&self, required: ResourceId, dependent: ResourceId) -> bool {
        if let Some(span) = self.unsettling.get(&required) {
            return span.contains(dependent);
        }
        let told = self.notified.get(&required);
        self.resource(required).settled && told.is_none_or(|through| dependent <= *through)
    }

    /// Why nothing of a stack may be made, changed or deleted. Looks go on while the cluster is paused.
    pub(crate) fn stops(&self, stack: &Stack) -> Option<StackStops> {
        let paused = || self.cluster.paused.then_some(StackStops::ClusterPaused);
        stack.stops().or_else(paused)
    }

    /// Something waits to be carried on by a later entry.
    pub(crate) fn wants_advance(&self) -> bool {
        !self.queues.is_empty() || !self.cluster.forgetting.is_empty()
    }

    /// Who depends on the resource.
    pub(crate) fn dependents_of(&self, id: ResourceId) -> impl Iterator<Item = ResourceId> {
        self.dependents
            .range((id, ResourceId(0))..=(id, ResourceId(u64::MAX)))
            .map(|(_, dependent)| *dependent)
    }

    /// Who was built on the instance.
    pub(crate) fn requirers_of(&self, id: InstanceId) -> impl Iterator<Item = InstanceId> {
        self.required_by
            .range((id, InstanceId(0))..=(id, InstanceId(u64::MAX)))
            .map(|(_, requirer)| *requirer)
    }

    /// An instance is wanted if it is the current one of a resource that should be, nothing irrevocable has happened to it,
    /// and it may stay for now.
    pub(crate) fn wanted(&self, id: InstanceId) -> bool {
        !self.instance(id).yields && self.would_stay(id)
    }

    /// It is wanted, unless it has to go before something that it stands on. That may yet be taken back.
    pub(crate) fn would_stay(&self, id: InstanceId) -> bool {
        let row = &self.instance(id).row;
        row.is_current()
            && !row.delete_begun
            && !row.condemned
            && self.resource(row.resource).definition().is_some()
    }

    /// All instances of a resource, the current one first.
    pub(crate) fn instances_of(&self, id: ResourceId) -> impl Iterator<Item = InstanceId> {
        let resource = self.resource(id);
        resource.current.into_iter().chain(resource.deposed())
    }

    /// Notes that an instance of a stack lives on a host.
    pub(crate) fn move_in(&mut self, host: Text, id: InstanceId, stack: StackId) {
        *self.stack_mut(stack).hosts.entry(host.clone()).or_default() += 1;
        self.hosts.insert((host, id));
    }

    /// Notes that an instance of a stack lives on a host no more.
    pub(crate) fn move_out(&mut self, host: Text, id: InstanceId, stack: StackId) {
        let hosts = &mut self.stack_mut(stack).hosts;
        match hosts.get_mut(&host) {
            Some(count) if *count > 1 => *count -= 1,
            _ => {
                hosts.remove(&host);
            }
        }
        self.hosts.remove(&(host, id));
    }

    /// A host on which something of the stack lives and no engine does. While there is no engine at all, as between the commands
    /// of a cluster that lives no longer than they do, nothing is said of hosts.
    pub(crate) fn lost_host<'s>(&'s self, stack: &'s Stack) -> Option<&'s Text> {
        let mut engines = self.engines.values();
        engines.find(|engine| !engine.expired())?;
        stack.hosts.keys().find(|host| !self.is_live(host))
    }

    /// An instance that is bound to this host, if there is one: always the first.
    pub(crate) fn next_on(&self, host: &Text) -> Option<InstanceId> {
        let from = (host.clone(), InstanceId(0));
        let through = (host.clone(), InstanceId(u64::MAX));
        let mut instances = self.hosts.range(from..=through);
        instances.next().map(|(_, id)| *id)
    }

    /// Is some engine of this host not expired?
    pub(crate) fn is_live(&self, host: &Text) -> bool {
        let mut engines = self.engines.values();
        engines.any(|engine| !engine.expired() && engine.row.host == *host)
    }

    /// Is some engine of this host, offering this type, not expired? Before the first engine has made itself known,
    /// nobody can tell, and everything counts as reachable: a new cluster has not failed.
    pub(crate) fn reachable(&self, type_name: &str, host: Option<&str>) -> bool {
        self.has_engine(type_name, host, |lease| lease != LeaseState::Expired)
    }

    /// Does some engine of this host, offering this type, take anything new? The same goes for a new cluster.
    pub(crate) fn is_served(&self, type_name: &str, host: Option<&str>) -> bool {
        self.has_engine(type_name, host, |lease| lease == LeaseState::Live)
    }

    fn has_engine(
        &self,
        type_name: &str,
        host: Option<&str>,
        fits: impl Fn(LeaseState) -> bool,
    ) -> bool {
        self.engines.is_empty()
            || self.engines.values().any(|engine| {
                fits(engine.row.lease)
                    && engine.offers(type_name)
                    && host.is_none_or(|host| *engine.row.host == *host)
            })
    }
}
