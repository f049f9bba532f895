//! Starts the components that run on top of a member's replica, and registers their services with
//! the listener.
//!
//! This module knows the start order of the components, but not their behaviour.

mod late_inputs;

use std::sync::Arc;

use anneal_api::{
    access::{permit::worker_scope, revocation},
    service,
};
use anneal_changes::submission::{Compiler, Pool};
use anneal_changes::{preview::plan_cascade, submitter::Submitter};
use anneal_memory::MemoryMonitor;
use anneal_provider_core::default_host_dir;
use anneal_runtime::{
    dispatch::AutoReviser,
    engine::{self, Part},
    execute::Runs,
    plugins, worker,
};
use anneal_store::files::FilesService;
use anneal_tf_service::{Configurations, Settings, kill_abandoned_programs};
use tonic::service::RoutesBuilder;

use super::{
    context::Context, directories, publisher, revisions::Revisions, stack_files::StackFiles,
};

/// Starts all components and adds their services to `routes`.
///
/// # Errors
///
/// Returns an error if a component fails to start.
pub(super) async fn start(
    context: &Context,
    routes: &mut RoutesBuilder,
) -> Result<Vec<Arc<dyn Part>>, String> {
    let mut compiler = Compiler::new(
        Arc::clone(&context.frontend),
        Arc::new(context.providers.clone()),
    );
    compiler.limits = Arc::new(context.config.limits.clone());
    let memory = Pool::of(MemoryMonitor::local(context.config.memory_bytes));
    let peers = plugins::mount(&context.replica, &context.providers, routes);
    let limits = context.config.limits.clone();
    let late = late_inputs::Late::new(&context.replica, Arc::clone(&peers), limits);
    let configurations = Configurations::new(Settings {
        host_directory: default_host_dir(),
        allows_local_directory: context.config.allows_local_directory,
    })
    .with_peers(peers);
    let submitter = Submitter::new(context.replica.clone(), compiler)
        .with_memory(memory)
        .with_queue(context.plans.clone())
        .with_data_dir(&context.config.data_dir)
        .with_incremental_plans(crate::configuration::incremental_plans()?)
        .with_configurations(Arc::new(configurations.with_late_inputs(late.inputs())));
    let revisions: Arc<dyn AutoReviser> = Arc::new(Revisions(submitter.clone()));
    let files = StackFiles::new(&context.replica, &context.stop);
    let mut runtime = runtime_context(context, &submitter, Arc::clone(&files), late.runs());
    let runs = late.runs();
    let late = late.mount(&mut runtime, routes);
    let (engine, handles) = engine::start(&runtime, routes, Some(revisions))?;
    let workers = worker::mount(&runtime, routes, handles.hub, worker_scope);
    routes.add_service(FilesService::server(context.replica.files().clone()));
    service::mount(api_context(context), routes, submitter, handles.observer);
    let notifier = anneal_notify::run(context.replica.clone());
    tokio::spawn(context.stop.clone().run_until_cancelled_owned(notifier));
    if let Some(identities) = context.config.identities.clone() {
        let revoker = revocation::run(context.replica.clone(), identities);
        tokio::spawn(context.stop.clone().run_until_cancelled_owned(revoker));
    }
    tokio::task::spawn_blocking(|| {
        if let Err(error) = kill_abandoned_programs(&default_host_dir()) {
            anneal_telemetry::warn!(%error, "cannot stop the programs of interrupted plans");
        }
    });
    directories::spawn_upkeep(files, &context.replica, &context.stop);
    Ok(vec![engine, workers, late, publisher::start(context, runs)])
}

fn runtime_context(
    context: &Context,
    submitter: &Submitter,
    host_files: Arc<StackFiles>,
    runs: Arc<dyn Runs>,
) -> engine::Context {
    let config = &context.config;
    engine::Context {
        storage: engine::StorageGate::new(
            context.replica.clone(),
            config.data_dir.clone(),
            Arc::clone(&submitter.storage),
        ),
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
        takeover_after: config.takeover_after,
        history: config.history,
        assigns_after: config.assigns_after.clone(),
        stack_gate: config.stack_gate.clone(),
        replaced_along: plan_cascade,
        host_files,
        runs,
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
        has_tls: context.config.tls.is_some(),
        oidc: context.config.oidc.clone(),
        sessions: context.sessions.clone(),
        stack_gate: context.config.stack_gate.clone(),
        stop: context.stop.clone(),
    }
}

/// Returns the base URL for signalling resources. Defaults to this member's address.
fn signal_url(context: &Context) -> String {
    let scheme = match context.config.tls {
        Some(_) => "https",
        None => "http",
    };
    let own = || format!("{scheme}://{}", context.address);
    context.config.signal_url.clone().unwrap_or_else(own)
}
