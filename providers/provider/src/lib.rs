//! The Provider trait and the built-in providers.
//!
//! A provider is the adapter to one kind of outside world. This crate knows nothing about stacks, Raft or
//! templates: it is given plain values and a call's surroundings, and answers what it did or found.

#![warn(missing_docs)]

mod call;
mod command;
mod companion;
mod compare;
mod failure;
mod files;
mod guard;
mod handover;
mod heat;
mod hidden_modes;
mod host_lock;
mod host_record;
#[cfg(test)]
mod hostile;
mod hosts;
mod http;
mod identity;
mod instance_record;
pub mod mime;
mod name;
mod path;
mod printed;
mod process;
mod process_id;
mod provider;
mod read_values;
mod registry;
mod request;
mod schema;
mod script;
mod signal_token;
mod simple;
pub mod value;
mod wait;

/// The keys of [`CallContext::seals`], and those for processes that only write.
pub use anneal_seal::{Seals, WriteKey};
pub use call::{Attention, BootTime, CallContext, HOST_DIR_VARIABLE, Progress, default_host_dir};
pub use command::CommandProvider;
pub use companion::{Companion, without_credentials};
pub use compare::Recorded;
pub use failure::{Failure, FailureClass, MESSAGE_MAX_BYTES, Verdict};
pub use files::{DirectoryProvider, FileProvider};
pub use handover::{HandoverRequest, HandoverStep};
pub use heat::{
    ConfigProvider, DelayProvider, DeploymentProvider, NestedProvider, NoneProvider,
    RandomStringProvider, ScalingPolicyProvider, TestResourceProvider, ValueProvider,
    WaitConditionProvider, WaitHandleProvider,
};
pub use hidden_modes::companion_main;
pub use host_lock::HostLock;
pub use hosts::{HOSTS, Hosts, Lenders, Lent, Wanted, hosted_id, is_hosted, own_id, shown_id};
pub use http::{HttpProvider, choose_tls, client_for};
pub use identity::{IdScope, IdScopeRequest, Occupant, OccupantRequest};
pub use name::{is_physical_name_of, physical_name};
pub use path::{PropertyPath, Step};
pub use printed::{Logs, LogsRequest};
pub use process::ProcessProvider;
pub use provider::Provider;
pub use registry::{DoubleType, Registry};
pub use request::{
    ActionKind, Aim, Applied, ApplyRequest, Certain, Checked, Diagnostic, Found, Heard,
    ImportRequest, LookUpRequest, Made, Observed, Plan, PlanRequest, PlannedAction, Prior,
    PropertyDifference, ReadRequest, Signal, Values,
};
pub use schema::{
    AttributeSchema, Capabilities, ComesAfter, Constraint, Kind, Limits, Nested, OnChange,
    PropertySchema, Reference, SUSPENDED, Scope, TypeSchema, When, nearest,
};
pub use signal_token::{
    METADATA_PATH, SIGNAL_PATH, signal_token, signalled_instance, token_digest,
};
pub use simple::{Objects, SimpleProvider};

/// The phrase that built-in providers put into the message of a failure caused by a timeout.
/// Failures have no field for their cause, so the member derives the code `read_timed_out` from this.
pub const TIMED_OUT: &str = "timed out";
