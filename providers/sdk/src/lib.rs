//! The [`Provider`] trait, the values that it exchanges, and the helpers that providers share.
//!
//! A provider manages the objects of an external system, such as a file system or a REST API. This
//! crate knows nothing about stacks, Raft or templates: a provider receives plain values and a
//! [`CallContext`], and returns the result of an action or the state of an object.
//!
//! The engine depends on this crate, which knows nothing about the built-in providers. Programs
//! outside the workspace use `anneal-provider`, which re-exports the stable part of this crate.

#![warn(missing_docs)]

#[doc(hidden)]
pub mod activity;
pub mod agent;
pub mod blocking;
pub mod call;
pub mod command_log;
pub mod companion;
pub mod compare;
pub mod failure;
pub mod flow_wait;
pub mod groups;
pub mod guard;
mod handover;
pub mod host_lease;
pub mod host_lock;
#[cfg(test)]
mod hostile;
mod hosts;
pub mod http_client;
pub mod identity;
pub mod ignore;
pub mod internal;
pub mod log_file;
#[doc(hidden)]
pub mod lost_create;
pub mod mime;
pub mod name;
pub mod os;
pub mod path;
pub mod process_id;
pub mod process_tree;
pub mod provider;
#[doc(hidden)]
pub mod provider_log;
pub mod read_values;
mod registry;
pub mod request;
pub mod sandbox;
mod sandboxed;
pub mod schema;
pub mod script;
pub mod scrub;
mod shell;
pub mod signal_token;
mod simple;
pub mod terminal;
pub mod truncate;
pub mod value;
pub mod wait;

/// Encryption key types. `Seals` holds the keys in [`CallContext::seals`], and `WriteKey` is the
/// write-only key for child processes.
pub use anneal_seal::{Seals, WriteKey};
pub use call::{
    BootTime, CallContext, ChangeListener, HOST_DIR_VARIABLE, Progress, default_host_dir,
};
pub use command_log::CommandLog;
pub use companion::{Companion, without_credentials};
pub use compare::PropertyDigests;
pub use failure::{Failure, FailureClass, FailureEffect, MESSAGE_MAX_BYTES};
pub use handover::{HandoverRequest, HandoverStep};
pub use host_lock::HostLock;
pub use hosts::{
    BACKGROUND_READ_KEY, DownloadOutcome, ERROR_STATUS, HOSTS, Hosts, PLUGIN_SCOPE_KEY,
    PluginDownload, PluginPeers, hosted_id, is_hosted, own_id, shown_id,
};
pub use http_client::{TlsSettings, choose_tls, client_for};
pub use identity::{Duplicate, IdScope, IdScopeRequest, ObjectClaim, Occupant, OccupantRequest};
pub use ignore::{AcceptRequest, Accepted, IgnoredPaths};
pub use log_file::{Logs, LogsRequest};
pub use name::{is_physical_name_of, physical_name};
pub use path::{PropertyPath, Step};
pub use provider::Provider;
pub use registry::{DuplicateTypeError, Registry};
pub use request::{
    ActionKind, Aim, Applied, ApplyRequest, ConstraintCheck, ContinueDeleteRequest, Diagnostic,
    Found, ImportRequest, LookUpRequest, ObjectState, Observed, PartialProperties, PlanRequest,
    PlanResponse, PlannedAction, Prior, PropertyDifference, ReadRequest, ReceivedSignals, Signal,
    Values,
};
pub use sandbox::{
    ProcessLimits, ProcessSandbox, ProgramSandbox, SANDBOX_HEADER, Sandbox, SandboxSettings,
    UnixUser,
};
pub use schema::{
    AttributeSchema, Capabilities, ComesAfter, Constraint, Kind, Limits, Nested, OnChange,
    PropertySchema, ReadOnly, Reference, SUSPENDED, Scope, TERRAFORM_PROPERTY, TypeSchema, When,
    nearest,
};
pub use shell::{ShellCommand, ShellExit};
pub use signal_token::{
    METADATA_PATH, SIGNAL_PATH, signal_token, signalled_instance, token_digest,
};
pub use simple::{Objects, SimpleProvider};

/// The phrase that built-in providers include in timeout messages. [`Failure`] has no field for the
/// cause, so the member looks for this phrase to assign the code `read_timed_out`.
pub const TIMED_OUT: &str = "timed out";
