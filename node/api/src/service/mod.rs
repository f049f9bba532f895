//! The gRPC client API.
//!
//! Converts between protocol messages and the state machine, and forwards leader-only calls to the
//! leader. The state lock is held for at most one page of results. This module does not depend on
//! Raft, on storage internals, or on how changes are computed.

mod access;
mod approvals;
mod audit;
mod backup;
mod caller_credentials;
mod check;
mod cluster;
mod coded;
mod compare_inputs;
mod deployments;
mod downstream;
mod event_message;
mod events;
mod explain;
mod export;
mod export_terraform;
mod external_reference;
mod filter;
mod find;
#[cfg(test)]
mod fixtures;
mod forget_host;
mod forward;
mod graph;
mod group_history;
mod history;
mod in_progress;
mod issued_credentials;
mod issuer;
mod level;
mod limited_callers;
mod links;
mod list;
mod logs;
mod lost_creates;
mod namespaces;
mod nested_mark;
mod nested_template;
mod object;
mod operations;
mod other_members;
mod outputs;
mod overview;
mod page_token;
mod passed;
mod plans;
mod provider_logs;
mod provider_types;
mod reads;
mod record_writes;
mod redact;
mod resolution;
mod resource;
mod resources;
mod restart;
mod reviews;
mod revision_records;
mod secrets;
mod settings;
mod show;
mod signals;
mod source_stacks;
mod stack;
mod stack_action;
mod stack_gate;
mod stacks;
mod standing_reads;
mod submissions;
mod target;
mod template;
mod wait;
mod watch;
mod webhooks;

use std::{path::PathBuf, sync::Arc};

use anneal_changes::submitter::Submitter;
use anneal_definition::Frontend;
use anneal_proto::v1::issued_credentials_server::IssuedCredentialsServer;
use anneal_proto::v1::{
    access_server::AccessServer, cluster_server::ClusterServer, events_server::EventsServer,
    issuer_server::IssuerServer, namespaces_server::NamespacesServer,
    resources_server::ResourcesServer, secrets_server::SecretsServer,
    signals_server::SignalsServer, stacks_server::StacksServer, webhooks_server::WebhooksServer,
};
use anneal_provider_core::Registry;
use anneal_runtime::{dispatch::StackGate, host::Host, observe::Observer};
use anneal_store::replica::Replica;
use tokio::sync::watch as tokio_watch;
use tokio_util::sync::CancellationToken;
use tonic::service::RoutesBuilder;

pub use self::export::export_with_secrets;
use self::{downstream::sealed::OutputKey, links::Links};
use crate::{
    access::{oidc, sessions::Sessions},
    overview::OverviewCache,
};

/// Maximum size of an incoming message, in bytes. The largest legitimate message is a 1 MiB
/// submission chunk.
const MESSAGE_LIMIT: usize = 4 * 1024 * 1024;

/// State shared by the client API services of a member. Cheap to clone.
#[derive(Clone)]
pub(crate) struct Api {
    pub(crate) replica: Replica,
    pub(crate) registry: Arc<Registry>,
    pub(crate) frontend: Arc<dyn Frontend>,
    pub(crate) submitter: Submitter,
    /// The drift observer. Present only while this member is the leader.
    pub(crate) observer: tokio_watch::Receiver<Option<Observer>>,
    /// Cached stack overviews, shared by all clients.
    pub(crate) overviews: OverviewCache,
    /// Spares the redaction of a plan from reading every object again.
    pub(crate) public_instances: redact::PublicInstances,
    /// Which stacks read which, and the Terraform states that they stand for.
    pub(crate) links: Links,
    /// Seals the planned outputs that a client carries from one preview to another.
    pub(crate) output_key: OutputKey,
    pub(crate) review_insertions: reviews::Insertions,
    /// Held while credential rules are read, edited and written back.
    pub(crate) rule_edits: Arc<tokio::sync::Mutex<()>>,
    /// The rules that give roles to OIDC tokens.
    pub(crate) oidc: Option<Arc<oidc::Config>>,
    /// The member's data directory.
    pub(crate) data_dir: PathBuf,
    /// The identity of the machine that the member runs on.
    pub(crate) host: Host,
    /// Member addresses of the previous cluster, if this cluster was restored or recovered.
    pub(crate) previous_addresses: Arc<[String]>,
    /// The member's advertised `HOST:PORT`.
    pub(crate) address: Arc<str>,
    /// Whether the member talks to its peers over TLS.
    pub(crate) has_tls: bool,
    /// Web UI sessions on this member.
    pub(crate) sessions: Sessions,
    /// If set, the gate to open for each stack that a client changes or resumes.
    pub(crate) stack_gate: Option<StackGate>,
    /// Cancelled when the member shuts down, which ends long-lived streams.
    pub(crate) stop: CancellationToken,
}

/// The state and settings that the client API receives from its member.
pub struct Context {
    /// The frontend for the template language that all stacks are written in.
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
    /// Whether the member talks to its peers over TLS.
    pub has_tls: bool,
    /// The OIDC issuers that the member trusts.
    pub oidc: Option<oidc::Config>,
    /// Browser sessions, shared with the listener.
    pub sessions: Sessions,
    /// If set, the gate to open for each stack that a client changes or resumes.
    pub stack_gate: Option<StackGate>,
    /// Cancelled when the member shuts down.
    pub stop: CancellationToken,
}

/// Adds the client API services to a member's routes.
pub fn mount(
    context: Context,
    routes: &mut RoutesBuilder,
    submitter: Submitter,
    observer: tokio_watch::Receiver<Option<Observer>>,
) {
    let mut api = Api {
        links: Links::new(context.replica.clone()),
        output_key: OutputKey::random(),
        replica: context.replica,
        registry: Arc::new(context.providers),
        frontend: Arc::clone(&context.frontend),
        submitter,
        observer,
        overviews: OverviewCache::default(),
        public_instances: redact::PublicInstances::default(),
        review_insertions: reviews::Insertions::default(),
        rule_edits: Arc::default(),
        oidc: context.oidc.map(Arc::new),
        data_dir: context.data_dir,
        host: context.host,
        previous_addresses: context.before,
        address: context.address.into(),
        has_tls: context.has_tls,
        sessions: context.sessions,
        stack_gate: context.stack_gate,
        stop: context.stop.clone(),
    };
    let output_reader = Arc::new(api.clone());
    api.submitter = api.submitter.with_output_reader(output_reader);
    // Local state is open only while a command runs, and that command must not plan other stacks.
    if api.stack_gate.is_none() {
        let reviewer = reviews::background::run(api.clone());
        tokio::spawn(api.stop.clone().run_until_cancelled_owned(reviewer));
    }
    let precompute = api.overviews.clone().prefetch_layouts(api.replica.clone());
    let index = api.links.clone().follow();
    tokio::spawn(context.stop.clone().run_until_cancelled_owned(index));
    tokio::spawn(context.stop.run_until_cancelled_owned(precompute));
    routes
        .add_service(StacksServer::new(api.clone()).max_decoding_message_size(MESSAGE_LIMIT))
        .add_service(ResourcesServer::new(api.clone()).max_decoding_message_size(MESSAGE_LIMIT))
        .add_service(SignalsServer::new(api.clone()).max_decoding_message_size(MESSAGE_LIMIT))
        .add_service(EventsServer::new(api.clone()).max_decoding_message_size(MESSAGE_LIMIT))
        .add_service(AccessServer::new(api.clone()).max_decoding_message_size(MESSAGE_LIMIT))
        .add_service(
            IssuedCredentialsServer::new(api.clone()).max_decoding_message_size(MESSAGE_LIMIT),
        )
        .add_service(IssuerServer::new(api.clone()).max_decoding_message_size(MESSAGE_LIMIT))
        .add_service(NamespacesServer::new(api.clone()).max_decoding_message_size(MESSAGE_LIMIT))
        .add_service(SecretsServer::new(api.clone()).max_decoding_message_size(MESSAGE_LIMIT))
        .add_service(reviews::server(api.clone()))
        .add_service(WebhooksServer::new(api.clone()).max_decoding_message_size(MESSAGE_LIMIT))
        .add_service(ClusterServer::new(api).max_decoding_message_size(MESSAGE_LIMIT));
}
