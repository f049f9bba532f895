//! The configuration and shared state that the runtime receives from its member.

use std::{path::PathBuf, sync::Arc, time::Duration};

use anneal_definition::Evaluator;
use anneal_provider_core::Registry;
use anneal_resource::storage::StorageGate;
use anneal_store::replica::Replica;
use tokio::sync::{SetOnce, watch};
use tokio_util::sync::CancellationToken;

use crate::{
    dispatch::{HistoryLimits, StackGate},
    execute::{CascadeLookup, HostFiles},
    host::Host,
    lease::LeaseSettings,
};

/// The configuration and shared state that a member provides to its dispatcher and engines,
/// including worker engines.
#[derive(Clone)]
pub struct Context {
    /// The member's replica.
    pub replica: Replica,
    /// The providers of the member's own engine.
    pub providers: Registry,
    /// Evaluates definitions once their inputs are known.
    pub evaluator: Arc<dyn Evaluator>,
    /// The machine that the member runs on.
    pub host: Host,
    /// The member's advertised HOST:PORT; empty without a listener.
    pub address: String,
    /// The member's data directory.
    pub data_dir: PathBuf,
    /// Keeps actions within the storage quotas and the free space of `data_dir`.
    pub storage: Arc<StorageGate>,
    /// The base URL at which the cluster receives signals for resources.
    pub signal_url: Arc<str>,
    /// Maximum number of concurrent actions. If 0, the member runs no engine of its own.
    pub capacity: u32,
    /// The labels of the member's own engine.
    pub labels: Vec<(String, String)>,
    /// Heartbeat and lease durations.
    pub leases: LeaseSettings,
    /// How long this host may be without a lease before other hosts take over its plugin calls.
    pub takeover_after: Duration,
    /// Retention limits that the dispatcher enforces.
    pub history: HistoryLimits,
    /// An optional gate that delays the start of dispatching. No work is assigned until the
    /// `SetOnce` is set.
    pub assigns_after: Option<Arc<SetOnce<()>>>,
    /// If set, only the actions of the stacks for which this gate is open are assigned.
    pub stack_gate: Option<StackGate>,
    /// Callback that finds the dependents that must be replaced when an object is replaced.
    pub replaced_along: CascadeLookup,
    /// The stacks' working directories on this host.
    pub host_files: Arc<dyn HostFiles>,
    pub runs: Arc<dyn anneal_resource::sandbox::Runs>,
    /// Becomes true when the member stops accepting new work.
    pub draining: watch::Receiver<bool>,
    /// Cancelled when the member shuts down.
    pub stop: CancellationToken,
}
