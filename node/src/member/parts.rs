//! What a member is made of beside its replica: each part is started here, and adds its services to the port.
//!
//! Knows that parts exist and in which order, and nothing of what they do.

use std::sync::Arc;

use anneal_provider::Registry;
use async_trait::async_trait;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;
use tonic::service::RoutesBuilder;

use super::{Config, Encryption, Host};
use crate::{
    access::sessions::Sessions,
    dispatch::Revise,
    engine,
    machine::Machine,
    programs,
    replica::Replica,
    service,
    submit::{Compiler, Pool, Submitter},
    worker,
};

/// What every part is given; clones share it.
#[derive(Clone)]
pub struct Context {
    /// The replica.
    pub replica: Replica,
    /// Who carries actions out.
    pub providers: Registry,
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

/// A part that has to come to rest before the member stops.
#[async_trait]
pub trait Part: Send + Sync {
    /// From now on nothing new starts.
    fn drain(&self);
    /// Waits until what runs has ended, and is reported.
    async fn idle(&self);
    /// Ends at once what still runs.
    async fn stop(&self);
}

/// Starts every part, and adds its services.
///
/// # Errors
/// What is wrong, for a person.
pub(super) async fn start(
    context: &Context,
    routes: &mut RoutesBuilder,
) -> Result<Vec<Arc<dyn Part>>, String> {
    let mut compiler = Compiler::new(Arc::new(context.providers.clone()));
    compiler.limits = Arc::new(context.config.limits.clone());
    let memory = Pool::of(Machine::here(context.config.memory_bytes));
    let submitter = Submitter::new(context.replica.clone(), compiler).with_memory(memory);
    let revisions: Arc<dyn Revise> = Arc::new(submitter.clone());
    let (engine, handles) = engine::start(context, routes, Some(revisions))?;
    let workers = worker::mount(context, routes, handles.hub);
    programs::mount(context, routes);
    service::mount(context, routes, submitter, handles.observer);
    Ok(vec![engine, workers])
}
