//! Writes the state of each stack that has opted in to the stack's Terraform backend.
//!
//! The leader runs a task for each publication record. A publication is due whenever the version of
//! a settled stack's objects differs from the version in the record, so a new leader needs no
//! handover. Before a task takes the backend's lock, it commits the lock's id and the digest of the
//! state that it will write. Any later leader can thus tell the cluster's own lock and writes from
//! those of Terraform.
//!
//! The leader holds the lock from before a stack's first action until the result is published. The
//! dispatcher starts no action until the record says that this leader has taken the lock, and has
//! found no foreign write. The publisher withdraws that statement before it releases the lock.
//!
//! The state machine keeps a destroyed stack until its record is removed, which happens after the
//! empty state has been written.

mod alarm;
mod attempt;
mod next_state;
mod router;
mod worker;

use std::sync::Arc;

use anneal_statemachine::id::StackId;
use anneal_store::replica::Replica;
use tokio_util::sync::CancellationToken;

pub use alarm::LeftLocks;
pub use router::run;

/// Returns a stack's export with its secrets. May block.
pub type Export = Arc<dyn Fn(StackId) -> Result<Vec<u8>, String> + Send + Sync>;

/// The parts of a member that the publisher uses.
#[derive(Clone)]
pub struct Context {
    pub replica: Replica,
    pub export: Export,
    /// Supplies the credentials of the run whose state is published.
    pub runs: Arc<dyn anneal_resource::sandbox::Runs>,
    /// Set for local state, where a command works only on the stacks that it has changed. Returns
    /// whether a stack is one of them.
    pub gate: Option<Arc<dyn Fn(StackId) -> bool + Send + Sync>>,
    /// Cancelled when the member has finished its last action. Each task then makes a last attempt.
    pub finish: CancellationToken,
    pub left_locks: LeftLocks,
}
