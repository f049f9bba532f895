//! Finds the host of a resource's object. Used for requests that must be served by a member on that
//! host.

use std::{collections::BTreeSet, path::Path, sync::Arc, time::Duration};

use anneal_provider_core::{BootTime, CallContext, default_host_dir};
use anneal_statemachine::{
    StateMachine,
    digest::Digest,
    id::{InstanceId, StackId, Text},
    row::LeaseState,
};
use anneal_store::cluster_id::id_at_creation;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use super::Api;

/// The current instance of a resource, with the details needed to call its provider.
pub(super) struct ResourceObject {
    pub(super) stack: StackId,
    pub(super) stack_name: Text,
    pub(super) resource: Text,
    pub(super) instance: InstanceId,
    origin: InstanceId,
    pub(super) type_name: Text,
    pub(super) definition: Digest,
    /// The object's host, if the object is host-bound.
    pub(super) host: Option<Text>,
    host_bound: bool,
    pub(super) sandbox: anneal_provider_core::Sandbox,
}

/// A cluster member on a host where the resource's object may be located.
pub(super) struct HostMember {
    pub(super) member: u64,
    pub(super) address: String,
    pub(super) host: Text,
}

impl ResourceObject {
    /// Looks up a resource's current object. Returns `None` if the resource does not exist, and
    /// `Some(None)` if it has no instance yet.
    pub(super) fn find(state: &StateMachine, stack: StackId, name: &str) -> Option<Option<Self>> {
        let id = state.resource_named(stack, name)?;
        let resource = state.resource(id)?;
        let Some(current) = &resource.current else {
            return Some(None);
        };
        let host = current.row.host.clone();
        Some(Some(Self {
            stack,
            stack_name: state.stack(stack)?.row.name.clone(),
            resource: resource.name.clone(),
            instance: current.id,
            origin: current.row.origin,
            type_name: state.definition(current.row.definition)?.0.clone(),
            definition: current.row.definition,
            host: host.filter(|_| current.row.traits.host_bound),
            host_bound: current.row.traits.host_bound,
            sandbox: anneal_resource::sandbox::of_stack(state, stack)?,
        }))
    }

    /// Returns the members to ask about the object: one for each host where it may be located,
    /// never including this member.
    pub(super) fn other_members(&self, api: &Api, state: &StateMachine) -> Vec<HostMember> {
        let me = api.replica.member_id();
        let may_host_object = |host: &Text| self.host.as_ref().is_none_or(|only| only == host);
        let mut engines: Vec<_> = state
            .engines()
            .filter(|engine| engine.engine.member != me && !engine.row.address.is_empty())
            .filter(|engine| may_host_object(&engine.row.host))
            .collect();
        // Prefer engines with a live lease, which are likely to respond.
        engines.sort_by_key(|engine| engine.row.lease != LeaseState::Live);
        let mut hosts = BTreeSet::new();
        let first = engines
            .into_iter()
            .filter(|engine| hosts.insert(&engine.row.host));
        first
            .map(|engine| HostMember {
                member: engine.engine.member,
                address: engine.row.address.to_string(),
                host: engine.row.host.clone(),
            })
            .collect()
    }

    /// Builds the context for a provider call that is not recorded in the log.
    pub(super) fn call_context(&self, api: &Api, purpose: &str, time: Duration) -> CallContext {
        let (_lease, lease) = watch::channel(BootTime::NEVER);
        let cluster = |instance| id_at_creation(&api.replica.addressee().cluster_id, instance);
        CallContext {
            instance_id: format!("{}-{}", cluster(self.origin), self.origin),
            idempotency_key: format!("{}-{}-{purpose}", cluster(self.instance), self.instance),
            fencing_token: 0,
            host_bound: self.host_bound,
            stack: self.stack_name.clone(),
            resource: self.resource.clone(),
            not_after: BootTime::now().after(time),
            lease,
            cancel: CancellationToken::new(),
            host_dir: Arc::<Path>::from(default_host_dir()),
            seals: api.replica.host_seals(),
            signal_url: Arc::default(),
            config: Arc::default(),
            nested_id: None,
            progress: None,
        }
    }
}
