//! The executor, which runs the actions that the replicated state assigns to an engine.
//!
//! The executor reads only the local replica. It does not depend on the dispatcher and never
//! decides which actions are needed.

mod call;
mod call_records;
mod call_state;
mod cascade;
mod definitions;
pub(crate) mod duplicates;
mod executor;
mod external;
mod handover;
pub(crate) mod host_files;
mod id_scope;
mod import;
mod late_create;
mod ledger;
pub(crate) mod local_clusters;
mod lost_host;
mod missing;
mod name_holder;
mod nested;
mod outcome;
mod overwritten;
mod predecessor;
mod preflight;
mod prior_state;
mod progress;
mod removed_command;
mod replaceable_create;
pub(crate) mod request;
mod reused_id;
mod run;
pub(crate) mod runs;
mod servers;
mod signals;
mod slow_call;
mod takeover;
mod traced;
mod unprepared;

use std::sync::Arc;

use anneal_store::replica::Replica;
use tokio::task::JoinHandle;

pub use self::cascade::CascadeLookup;
use self::executor::Executor;
pub use anneal_resource::sandbox::{RunPurpose, Runs};

pub use self::host_files::HostFiles;
pub use self::request::ProviderEnv;
pub(crate) use self::unprepared::DECLINE_FOR;
use crate::gate::StackGate;
use crate::lease::Engine;

/// Dependencies of the executor.
pub struct ExecutorConfig {
    pub replica: Replica,
    /// The engine whose assignments are executed.
    pub engine: Arc<Engine>,
    pub env: ProviderEnv,
}

/// Spawns the executor. Aborting the returned handle prevents new actions from starting, but does
/// not cancel running calls. Running calls end when the lease expires or the process exits.
pub fn start(executor_config: ExecutorConfig) -> JoinHandle<()> {
    start_with_gate(executor_config, None)
}

/// Like [`start`], for a member whose dispatcher works only on the stacks for which `gate` is open.
pub(crate) fn start_with_gate(
    executor_config: ExecutorConfig,
    gate: Option<StackGate>,
) -> JoinHandle<()> {
    let ExecutorConfig {
        replica,
        engine,
        env,
    } = executor_config;
    let cleanup = call_records::run_cleanup(replica.clone(), env.clone());
    let shared = Arc::new(Executor::new(replica, engine, env, gate));
    tokio::spawn(async move {
        tokio::select! {
            () = run::run(Arc::clone(&shared)) => {}
            () = run::send_results(&shared) => {}
            () = cleanup => {}
        }
    })
}
