//! What a member is made of beside its replica: each part is started here, and adds its services to the port.
//!
//! Knows that parts exist and in which order, and nothing of what they do.

use std::sync::Arc;

use anneal_api::{access::sessions::Sessions, service};
use anneal_definition::Frontend;
use anneal_planner::{
    machine::Machine,
    preview::replaced_along,
    submit::{Compiler, Pool},
    submitter::Submitter,
};
use anneal_provider::Registry;
use anneal_runtime::{
    dispatch::Revise,
    engine::{self, Part},
    host::Host,
    programs, worker,
};
use anneal_store::replica::Replica;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;
use tonic::service::RoutesBuilder;

use super::{Config, Encryption, revisions::Revisions};

/// What every part is given; clones share it.
#[derive(Clone)]
pub struct Context {
    /// The replica.
    pub replica: Replica,
    /// Who carries actions out.
    pub providers: Registry,
    /// The template language of all stacks.
    pub frontend: Arc<dyn Frontend>,
    /// What the member was told.
    pub config: Arc<Config>,
    /// What is written to disk is encrypted with this.
    pub encryption: Encryption,
    /// Which machine this is.
    pub host: Host,
    /// HOST:PORT where others reach it; empty without a listener.
    pub address: String,
    /// Where members of the cluster before listened, if this one began anew from its state.
    pub before: Arc<[String]>,
    /// Browsers that were signed in here.
    pub(crate) sessions: Sessions,
    /// Nothing new starts once this is true.
    pub draining: watch::Sender<bool>,
    /// The end.
    pub stop: CancellationToken,
}

/// Starts every part, and adds its services.
///
/// # Errors
/// What is wrong, for a person.
pub(super) async fn start(
    context: &Context,
    routes: &mut RoutesBuilder,
) -> Result<Vec<Arc<dyn Part>>, String> {
    let mut compiler = Compiler::new(
        Arc::clone(&context.frontend),
        Arc::new(context.providers.clone()),
    );
    compiler.limits = Arc::new(context.config.limits.clone());
    let memory = Pool::of(Machine::here(context.config.memory_bytes));
    let submitter = Submitter::new(context.replica.clone(), compiler).with_memory(memory);
    let revisions: Arc<dyn Revise> = Arc::new(Revisions(submitter.clone()));
    let runtime = runtime_context(context);
    let (engine, handles) = engine::start(&runtime, routes, Some(revisions))?;
    let workers = worker::mount(&runtime, routes, handles.hub);
    programs::mount(&context.replica, &context.providers, routes);
    service::mount(api_context(context), routes, submitter, handles.observer);
    Ok(vec![engine, workers])
}

fn runtime_context(context: &Context) -> engine::Context {
    let config = &context.config;
    engine::Context {
        evaluator: context.frontend.clone(),
        replica: context.replica.clone(),
        providers: context.providers.clone(),
        host: context.host.clone(),
        address: context.address.clone(),
        data_dir: config.data_dir.clone(),
        signal_url: signal_url(context).into(),
        capacity: config.capacity,
        labels: config.labels.clone(),
        leases: config.leases,
        history: config.history,
        assigns_after: config.assigns_after.clone(),
        replaced_along,
        draining: context.draining.subscribe(),
        stop: context.stop.clone(),
    }
}

fn api_context(context: &Context) -> service::Context {
    service::Context {
        frontend: Arc::clone(&context.frontend),
        replica: context.replica.clone(),
        providers: context.providers.clone(),
        data_dir: context.config.data_dir.clone(),
        host: context.host.clone(),
        before: Arc::clone(&context.before),
        address: context.address.clone(),
        sessions: context.sessions.clone(),
        stop: context.stop.clone(),
    }
}

/// Where resources are signalled: at this member, unless it was told otherwise.
fn signal_url(context: &Context) -> String {
    let scheme = match context.config.tls {
        Some(_) => "https",
        None => "http",
    };
    let own = || format!("{scheme}://{}", context.address);
    context.config.signal_url.clone().unwrap_or_else(own)
}
