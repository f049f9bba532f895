//! The client API: what a member answers on its port.
//!
//! Converts between the wire and the state, forwards to the leader what only the leader may answer, and holds the
//! state no longer than a page takes. Knows nothing of Raft, of storage, or of how changes are worked out.

mod access;
mod audit;
mod backup;
mod cluster;
mod coded;
mod events;
mod explain;
mod export;
mod export_terraform;
mod filter;
#[cfg(test)]
mod fixtures;
mod forward;
mod found;
mod graph;
mod history;
mod inside;
mod level;
mod list;
mod logs;
mod mask;
mod nested_mark;
mod object;
mod operations;
mod outputs;
mod overview;
mod reads;
mod redact;
mod resource;
mod resources;
mod restart;
mod show;
mod signals;
mod stack;
mod stacks;
mod submissions;
mod template;
mod token;
mod under_way;
mod wait;
mod watch;
mod whole;

use std::{path::PathBuf, sync::Arc};

use anneal_definition::Frontend;
use anneal_planner::submitter::Submitter;
use anneal_proto::v1::{
    access_server::AccessServer, cluster_server::ClusterServer, events_server::EventsServer,
    resources_server::ResourcesServer, signals_server::SignalsServer, stacks_server::StacksServer,
};
use anneal_provider::Registry;
use anneal_runtime::{host::Host, observe::Observer};
use anneal_store::replica::Replica;
use tokio::sync::watch as tokio_watch;
use tokio_util::sync::CancellationToken;
use tonic::service::RoutesBuilder;

use crate::{access::sessions::Sessions, overview::Overviews};

/// The largest message that is taken, in bytes: a part of a text has 1 MiB, and there is nothing larger.
const MESSAGE_LIMIT: usize = 4 * 1024 * 1024;

/// What every service of a member works with; clones share it.
#[derive(Clone)]
pub(crate) struct Api {
    pub(crate) replica: Replica,
    pub(crate) registry: Arc<Registry>,
    pub(crate) frontend: Arc<dyn Frontend>,
    pub(crate) submitter: Submitter,
    /// Observation, while this member leads.
    pub(crate) observer: tokio_watch::Receiver<Option<Observer>>,
    /// Pictures of stacks, for all who look.
    pub(crate) overviews: Overviews,
    /// Where this member keeps what it knows.
    pub(crate) data_dir: PathBuf,
    /// Which machine this is.
    pub(crate) host: Host,
    /// Where members of the cluster before listened.
    pub(crate) before: Arc<[String]>,
    /// HOST:PORT where others reach this member.
    pub(crate) address: Arc<str>,
    /// Browsers that were signed in here.
    pub(crate) sessions: Sessions,
    /// The end of this member: streams without an end end then.
    pub(crate) stop: CancellationToken,
}

/// The state and settings that the client API receives from its member.
pub struct Context {
    /// The template language of all stacks.
    pub frontend: Arc<dyn Frontend>,
    /// The member's replica.
    pub replica: Replica,
    /// The member's providers.
    pub providers: Registry,
    /// The member's data directory.
    pub data_dir: PathBuf,
    /// The machine that the member runs on.
    pub host: Host,
    /// Addresses of the previous cluster's members, if this cluster was restored from its state.
    pub before: Arc<[String]>,
    /// The member's advertised HOST:PORT.
    pub address: String,
    /// Browser sessions, shared with the listener.
    pub sessions: Sessions,
    /// Cancelled when the member shuts down.
    pub stop: CancellationToken,
}

/// Adds the client API to a member's port.
pub fn mount(
    context: Context,
    routes: &mut RoutesBuilder,
    submitter: Submitter,
    observer: tokio_watch::Receiver<Option<Observer>>,
) {
    let api = Api {
        replica: context.replica,
        registry: Arc::new(context.providers),
        frontend: Arc::clone(&context.frontend),
        submitter,
        observer,
        overviews: Overviews::default(),
        data_dir: context.data_dir,
        host: context.host,
        before: context.before,
        address: context.address.into(),
        sessions: context.sessions,
        stop: context.stop.clone(),
    };
    let ahead = api.overviews.clone().fold_ahead(api.replica.clone());
    tokio::spawn(context.stop.run_until_cancelled_owned(ahead));
    routes
        .add_service(StacksServer::new(api.clone()).max_decoding_message_size(MESSAGE_LIMIT))
        .add_service(ResourcesServer::new(api.clone()).max_decoding_message_size(MESSAGE_LIMIT))
        .add_service(SignalsServer::new(api.clone()).max_decoding_message_size(MESSAGE_LIMIT))
        .add_service(EventsServer::new(api.clone()).max_decoding_message_size(MESSAGE_LIMIT))
        .add_service(AccessServer::new(api.clone()).max_decoding_message_size(MESSAGE_LIMIT))
        .add_service(ClusterServer::new(api).max_decoding_message_size(MESSAGE_LIMIT));
}
