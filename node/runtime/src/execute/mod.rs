//! The executor of every member: carries out what the replicated state assigns to this engine.
//!
//! It looks at its own replica alone. It knows nothing of the dispatcher, and never decides what should be done.

mod along;
mod answers;
mod before;
mod call;
mod definitions;
mod facts;
mod handover;
mod heard;
mod id_scope;
mod import;
mod ledger;
pub(crate) mod local_clusters;
mod nested;
pub(crate) mod order;
mod refer;
mod run;
mod signals;
mod takeover;
mod traced;
mod verdict;
mod walk;

use std::sync::Arc;

use anneal_store::replica::Replica;
use tokio::task::JoinHandle;

pub use self::along::ReplacedAlong;
pub use self::order::Surroundings;
use self::walk::Shared;
use crate::lease::Engine;

/// What an executor needs.
pub struct Execution {
    /// This member's replica.
    pub replica: Replica,
    /// Its engine.
    pub engine: Arc<Engine>,
    /// What all calls have in common.
    pub surroundings: Surroundings,
}

/// Starts carrying out what is assigned. Aborting the returned handle begins nothing new, and drops no call that
/// is under way: those end with the lease, or with the process.
pub fn start(execution: Execution) -> JoinHandle<()> {
    let Execution {
        replica,
        engine,
        surroundings,
    } = execution;
    let forgetting = answers::keep_forgetting(replica.clone(), surroundings.clone());
    let shared = Shared::new(replica, engine, surroundings);
    tokio::spawn(async move {
        tokio::select! {
            () = run::run(Arc::new(shared)) => {}
            () = forgetting => {}
        }
    })
}
