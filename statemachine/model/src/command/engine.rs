//! Commands that register engines and assign work to them. Lease timing is the leader's
//! responsibility.

use crate::digest::Digest;
use crate::id::{EngineRef, InstanceId, ResourceId, Text};

/// Registers a member's engine with the cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RegisterEngine {
    /// Id of the member that runs the engine.
    pub member: u64,
    /// Id of the host that runs the engine.
    pub host: Text,
    /// The member's address, as `HOST:PORT`.
    pub address: Text,
    /// Maximum number of concurrent actions, enforced by the dispatcher.
    pub capacity: u32,
    /// Resource types that the engine's providers support.
    pub offers: Vec<Text>,
    /// Placement labels, as name-value pairs.
    pub labels: Vec<(Text, Text)>,
    /// The engine's expected current incarnation (the number of its latest registration), or 0 if
    /// the engine has never registered. The command is rejected if the actual incarnation differs.
    /// `None` skips the check.
    pub previous_incarnation: Option<u64>,
    /// The policies of the offered types that have one.
    pub retry_policies: Vec<(Text, RetryPolicy)>,
}

/// How a worker's type is retried after a transient failure, instead of the cluster's settings.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RetryPolicy {
    /// Number of attempts, including the first.
    pub attempts: u32,
    /// The first delay, which doubles after each attempt.
    pub delay_ms: u64,
    pub max_delay_ms: u64,
}

/// The work to assign to an engine.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AssignWork {
    /// Create or update the current instance of a resource.
    Apply {
        resource: ResourceId,
        /// Digest of the definition to apply: the resource's desired definition when the dispatcher
        /// selected this work.
        definition: Digest,
    },
    /// Probe an instance whose state is `Unknown`.
    Probe { instance: InstanceId },
    /// Delete an obsolete instance.
    Delete { instance: InstanceId },
}

/// A proposed assignment of work to an engine.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AssignItem {
    pub work: AssignWork,
    pub engine: EngineRef,
    /// Deadline for the provider call, in milliseconds on the state machine's clock
    /// (`Stamp::state_ms`), not wall time.
    pub not_after_ms: u64,
    /// The batch (chunk) that this action belongs to, numbered within the command. A single engine
    /// runs a batch's actions in order.
    pub chunk: Option<u32>,
}
