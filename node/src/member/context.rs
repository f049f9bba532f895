//! The state that the components of a member share.

use std::sync::Arc;

use anneal_api::access::sessions::Sessions;
use anneal_changes::queue::PlanQueue;
use anneal_definition::Frontend;
use anneal_provider_core::Registry;
use anneal_runtime::host::Host;
use anneal_store::replica::Replica;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use super::{Config, Encryption};

/// State shared by all components of a member. Cheap to clone.
#[derive(Clone)]
pub struct Context {
    /// The member's Raft replica.
    pub replica: Replica,
    /// The providers that execute actions.
    pub providers: Registry,
    /// The template language implementation, shared by all stacks.
    pub frontend: Arc<dyn Frontend>,
    /// The member's configuration.
    pub config: Arc<Config>,
    /// Keys for encrypting data at rest.
    pub encryption: Encryption,
    /// The identity of the machine that the member runs on.
    pub host: Host,
    /// The advertised `HOST:PORT`. Empty if the member has no listener.
    pub address: String,
    /// Member addresses of the previous cluster, if this cluster was restored or recovered.
    pub before: Arc<[String]>,
    /// Web UI sessions on this member.
    pub(crate) sessions: Sessions,
    /// The plans that run or wait on this member.
    pub(crate) plans: PlanQueue,
    /// Set to `true` when shutdown begins. No new action starts afterwards.
    pub draining: watch::Sender<bool>,
    /// Cancelled when the member shuts down.
    pub stop: CancellationToken,
}
