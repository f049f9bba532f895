//! The object of a resource, and the members on whose hosts it can be: what only its host can answer is asked of them.

use std::{collections::BTreeSet, path::Path, sync::Arc, time::Duration};

use anneal_provider::{BootTime, CallContext, default_host_dir};
use anneal_statemachine::{
    StateMachine,
    digest::Digest,
    id::{InstanceId, StackId, Text},
    row::LeaseState,
};
use anneal_store::cluster_id::when_made;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use super::Api;

/// The present object of a resource.
pub(super) struct Object {
    pub(super) stack: StackId,
    pub(super) stack_name: Text,
    pub(super) resource: Text,
    pub(super) instance: InstanceId,
    origin: InstanceId,
    pub(super) type_name: Text,
    pub(super) definition: Digest,
    /// The only host where it can be.
    pub(super) host: Option<Text>,
    host_bound: bool,
}

/// A member on another host.
pub(super) struct Other {
    pub(super) member: u64,
    pub(super) address: String,
    pub(super) host: Text,
}

impl Object {
    /// The outer `None`: there is no such resource; the inner one: nothing was made for it yet.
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
        }))
    }

    /// Everybody else who may have it: one member for each host.
    pub(super) fn other_members(&self, api: &Api, state: &StateMachine) -> Vec<Other> {
        let me = api.replica.member_id();
        let may_have = |host: &Text| self.host.as_ref().is_none_or(|only| only == host);
        let mut engines: Vec<_> = state
            .engines()
            .filter(|engine| engine.engine.member != me && !engine.row.address.is_empty())
            .filter(|engine| may_have(&engine.row.host))
            .collect();
        // One that lives answers.
        engines.sort_by_key(|engine| engine.row.lease != LeaseState::Live);
        let mut hosts = BTreeSet::new();
        let first = engines
            .into_iter()
            .filter(|engine| hosts.insert(&engine.row.host));
        first
            .map(|engine| Other {
                member: engine.engine.member,
                address: engine.row.address.to_string(),
                host: engine.row.host.clone(),
            })
            .collect()
    }

    /// For a call to its provider that changes nothing in the log.
    pub(super) fn context(&self, api: &Api, purpose: &str, time: Duration) -> CallContext {
        let (_lease, lease) = watch::channel(BootTime::NEVER);
        let cluster = |instance| when_made(&api.replica.addressee().cluster_id, instance);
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
