//! Starts and stops a member's runtime: its engine (lease, executor and drift reader) and the
//! dispatcher, which is active on the leader.
//!
//! This module only connects the components and determines their startup and shutdown order.

mod context;

use std::sync::Arc;
use std::time::Duration;

use anneal_provider_core::host_lease::HostLease;
use anneal_provider_core::{BootTime, Hosts, Registry, default_host_dir};
use anneal_statemachine::row::LeaseState;
use anneal_store::replica::Replica;
use async_trait::async_trait;
use tokio::sync::watch;
use tokio::task::AbortHandle;
use tonic::service::RoutesBuilder;

pub use self::context::Context;
use crate::dispatch::{self, AutoReviser, Dispatch};
use crate::execute::{self, ExecutorConfig, ProviderEnv};
use crate::host::Host;
use crate::lease::connector::{ClusterConnector, CurrentHub};
use crate::lease::host_reports::HostService;
use crate::lease::link::LeaderLink;
use crate::lease::{self, Engine, EngineHub, EngineProfile, EngineService, LeaseStatus};
use crate::observe::{self, Observer};
pub use anneal_resource::storage::StorageGate;

/// How long to wait for aborted provider calls to finish when the member shuts down.
const SHUTDOWN_GRACE_PERIOD: Duration = Duration::from_secs(1);

/// A component that must finish its work before the member stops.
#[async_trait]
pub trait Part: Send + Sync {
    /// Stops starting new work.
    fn drain(&self);
    /// Waits until all running work has finished and its results have been reported.
    async fn idle(&self);
    /// Aborts any work that is still running.
    async fn stop(&self);
    /// Waits until provider plugins have finished this component's changes, including the changes
    /// that outlasted a lease.
    async fn plugins_idle(&self) {}
    /// Asks provider plugins to stop this component's changes, and to return their partial results.
    fn stop_plugins(&self) {}
    /// Cancels the work that would outlive a member which is no longer part of its cluster.
    fn on_removed(&self) {}
}

/// Handles through which the rest of the member accesses the runtime.
#[derive(Clone)]
pub struct RuntimeHandles {
    /// This member's engine, or `None` if the member's capacity is zero.
    pub engine: Option<Arc<Engine>>,
    /// The engine hub. Present only while this member is the leader.
    pub hub: CurrentHub,
    /// The drift observer. Present only while this member is the leader.
    pub observer: watch::Receiver<Option<Observer>>,
}

impl RuntimeHandles {
    /// Returns the status of an engine's lease according to the leader's clock, or `None` if this
    /// member is not the leader.
    pub fn lease(&self, engine: anneal_statemachine::id::EngineRef) -> Option<LeaseStatus> {
        Some(self.hub.borrow().as_ref()?.lease_status(engine))
    }
}

/// Starts the engine and the dispatcher, and adds the engine gRPC service to `routes`.
///
/// # Errors
///
/// Returns an error if the lease timer cannot be created.
pub fn start(
    context: &Context,
    routes: &mut RoutesBuilder,
    revisions: Option<Arc<dyn AutoReviser>>,
) -> Result<(Arc<dyn Part>, RuntimeHandles), String> {
    let hub = watch::Sender::new(None);
    let observer = watch::Sender::new(None);
    let registry = Arc::new(context.providers.clone());
    routes.add_service(EngineService::server(
        context.replica.clone(),
        hub.subscribe(),
    ));
    routes.add_service(HostService::server(context.replica.clone()));
    let mut handles = RuntimeHandles {
        engine: None,
        hub: hub.subscribe(),
        observer: observer.subscribe(),
    };
    let mut running = Vec::new();
    if context.capacity > 0 {
        let cluster_id = &context.replica.addressee().cluster_id;
        let data_dir = &context.data_dir;
        execute::local_clusters::register(&default_host_dir(), cluster_id, data_dir);
        let engine = Arc::new(Engine::new(profile(context)));
        let registry = Arc::clone(&registry);
        let host = context.host.clone();
        running = start_engine(context, &engine, handles.hub.clone(), host, registry)
            .map_err(|error| format!("failed to create the engine's lease timer: {error}"))?;
        let alarm = tokio::spawn(lease::alarm::run(
            context.replica.clone(),
            Arc::clone(&engine),
        ));
        running.push(alarm.abort_handle());
        context.replica.supervise("the lease alarm", alarm);
        let (replica, takeover_after) = (context.replica.clone(), context.takeover_after);
        let renewals = tokio::spawn(lease::host::run(
            replica,
            Arc::clone(&engine),
            takeover_after,
        ));
        running.push(renewals.abort_handle());
        (context.replica).supervise("the task that renews the host's lease", renewals);
        handles.engine = Some(engine);
    }
    let dispatcher = dispatch::start(Dispatch {
        evaluator: Arc::clone(&context.evaluator),
        replica: context.replica.clone(),
        registry,
        leases: context.leases,
        revisions,
        observation: observe::RefreshSettings::default(),
        history: context.history,
        assigns_after: context.assigns_after.clone(),
        stack_gate: context.stack_gate.clone(),
        hub,
        observer,
    });
    running.push(dispatcher.abort_handle());
    context.replica.supervise("the dispatcher", dispatcher);
    let part = EnginePart {
        engine: handles.engine.clone(),
        hub: handles.hub.clone(),
        replica: context.replica.clone(),
        plugins: context.providers.hosts().cloned(),
        running,
    };
    Ok((Arc::new(part), handles))
}

fn profile(context: &Context) -> EngineProfile {
    EngineProfile {
        member: context.replica.member_id(),
        address: context.address.clone(),
        capacity: context.capacity,
        offers: context.providers.offers(),
        labels: context.labels.clone(),
        types: Vec::new(),
    }
}

/// Spawns the tasks that execute `engine`'s assignments with the providers in `registry`.
pub(crate) fn start_engine(
    context: &Context,
    engine: &Arc<Engine>,
    hub: CurrentHub,
    host: Host,
    registry: Arc<Registry>,
) -> std::io::Result<Vec<AbortHandle>> {
    let replica = &context.replica;
    let env = ProviderEnv {
        evaluator: Arc::clone(&context.evaluator),
        registry,
        cluster_id: replica.addressee().cluster_id.as_str().into(),
        host_dir: default_host_dir().into(),
        seals: replica.host_seals(),
        lease: engine.lease_end(),
        signal_url: Arc::clone(&context.signal_url),
        replaced_along: context.replaced_along,
        tokens: Arc::default(),
        storage: Arc::clone(&context.storage),
        host_files: Arc::clone(&context.host_files),
        runs: Arc::clone(&context.runs),
    };
    let config = ExecutorConfig {
        replica: replica.clone(),
        engine: Arc::clone(engine),
        env: env.clone(),
    };
    let executor = execute::start_with_gate(config, context.stack_gate.clone());
    let ([reader, listener, searcher], requests, responses) =
        observe::start_reading(replica.clone(), Arc::clone(engine), env);
    // The lease must be renewed, and enforced, however busy the provider calls keep their threads.
    let _control = replica.control_runtime().enter();
    let is_own = engine.profile.member == replica.member_id();
    let connector = ClusterConnector::new(replica.clone(), hub, host, engine.profile.member);
    let link = LeaderLink {
        engine: Arc::clone(engine),
        connector: Arc::new(
            connector.with_takeover_after(is_own.then_some(context.takeover_after)),
        ),
        heartbeat: Duration::from_millis(context.leases.heartbeat_ms),
        requests,
        responses,
    };
    let level = replica.level().clone();
    let link = tokio::spawn(async move {
        // A leader of release 0.5.0 can lead a cluster below `OLDEST_LIVE`, and would assign work.
        level.until_live().await;
        link.run().await;
    });
    let guard = lease::spawn_watchdog(Arc::clone(engine))?;
    let tasks = [
        ("the executor", executor),
        ("the drift reader", reader),
        ("the task that watches providers for changes", listener),
        ("the search for late duplicates", searcher),
        ("the leader connection", link),
        ("the lease watchdog", guard),
    ];
    let running = tasks.iter().map(|(_, task)| task.abort_handle()).collect();
    for (name, task) in tasks {
        replica.supervise(name, task);
    }
    Ok(running)
}

struct EnginePart {
    engine: Option<Arc<Engine>>,
    hub: CurrentHub,
    replica: Replica,
    plugins: Option<Arc<dyn Hosts>>,
    running: Vec<AbortHandle>,
}

impl EnginePart {
    /// Returns the host of this member's engine, unless another member's engine shares that host
    /// and its lease file.
    fn own_host(&self) -> Option<String> {
        let member = self.replica.member_id();
        self.replica.read(|machine| {
            let host = &machine.engine(member)?.row.host;
            let is_shared = machine.engines().any(|other| {
                other.engine.member != member
                    && other.row.host == *host
                    && other.row.lease != LeaseState::Expired
            });
            (!is_shared).then(|| host.to_string())
        })
    }
}

#[async_trait]
impl Part for EnginePart {
    fn drain(&self) {
        if let Some(engine) = &self.engine {
            engine.drain();
        }
    }

    async fn idle(&self) {
        if let Some(engine) = &self.engine {
            engine.drained().await;
        }
    }

    async fn stop(&self) {
        if let Some(engine) = &self.engine {
            engine.surrender();
            // Calls that do not finish in time end with the process. Another engine probes their
            // instances later.
            let _ = tokio::time::timeout(SHUTDOWN_GRACE_PERIOD, engine.calls_ended()).await;
        }
        for task in &self.running {
            task.abort();
        }
        if let Some(hub) = self.hub.borrow().as_ref() {
            EngineHub::close(hub, "the member is shutting down");
        }
    }

    async fn plugins_idle(&self) {
        if let (Some(engine), Some(plugins)) = (&self.engine, &self.plugins) {
            plugins.calls_ended(&engine.lease_end()).await;
        }
    }

    fn stop_plugins(&self) {
        if let (Some(engine), Some(plugins)) = (&self.engine, &self.plugins) {
            plugins.stop_calls(&engine.lease_end());
        }
    }

    fn on_removed(&self) {
        let Some(host) = self.own_host() else {
            return;
        };
        let cluster_id = &self.replica.addressee().cluster_id;
        let path = HostLease::path(&default_host_dir(), cluster_id, &host);
        let Ok(mut lease) = HostLease::read(&path) else {
            return;
        };
        lease.cancel_at = BootTime::now();
        if let Err(error) = lease.write(&path) {
            anneal_telemetry::warn!(%error, "failed to cancel the plugins' calls");
        }
    }
}
