//! Lets an action call the provider on behalf of an earlier instance of the same resource.

use anneal_provider_core::{CallContext, Prior};
use anneal_statemachine::id::{InstanceId, Text};
use anneal_statemachine::view::InstanceView;
use anneal_store::cluster_id::id_at_creation;

use super::executor::Executor;
use super::prior_state::PriorState;

/// An old instance that a newer instance of the same resource is replacing.
pub(super) struct Predecessor {
    pub(super) id: InstanceId,
    origin: InstanceId,
    pub(super) physical_id: Text,
}

impl Predecessor {
    /// Returns `None` if the instance never had an object.
    pub(super) fn of(instance: InstanceView<'_>) -> Option<Self> {
        Some(Self {
            id: instance.id,
            origin: instance.row.origin,
            physical_id: instance.row.physical_id.clone()?,
        })
    }

    /// Returns the successor's context `ctx` with the ownership tag of this instance.
    pub(super) fn context(&self, shared: &Executor, ctx: &CallContext) -> CallContext {
        let cluster = id_at_creation(&shared.env.cluster_id, self.origin);
        CallContext {
            instance_id: format!("{cluster}-{}", self.origin),
            ..ctx.clone()
        }
    }

    pub(super) fn prior<'a>(&'a self, stored: &'a PriorState) -> Prior<'a> {
        Prior {
            properties: stored.properties.as_ref(),
            attributes: Some(&stored.attributes),
            physical_id: Some(&self.physical_id),
            private: &stored.private,
        }
    }
}
