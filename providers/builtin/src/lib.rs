//! The [`Provider`] trait and the built-in providers.
//!
//! A provider manages the objects of an external system, such as a file system or a REST API. It
//! knows nothing about stacks, Raft or templates: a provider receives plain values and a
//! [`CallContext`], and returns the result of an action or the state of an object.
//!
//! The trait and its types are defined in `anneal-provider-core`, so that a change to a built-in
//! provider does not recompile the engine. Only the paths in this crate are stable.

#![warn(missing_docs)]

mod command;
mod files;
mod heat;
mod hidden_modes;
mod host_record;
#[cfg(test)]
#[path = "../../sdk/src/hostile.rs"]
mod hostile;
mod http;
mod instance_record;
mod process;
mod registry;

#[doc(inline)]
pub use anneal_provider_core::{
    AcceptRequest, Accepted, ActionKind, Aim, Applied, ApplyRequest, AttributeSchema, BootTime,
    CallContext, Capabilities, ChangeListener, ComesAfter, CommandLog, Companion, Constraint,
    ConstraintCheck, ContinueDeleteRequest, Diagnostic, DownloadOutcome, Duplicate,
    DuplicateTypeError, Failure, FailureClass, FailureEffect, Found, HOST_DIR_VARIABLE, HOSTS,
    HandoverRequest, HandoverStep, HostLock, Hosts, IdScope, IdScopeRequest, IgnoredPaths,
    ImportRequest, Kind, Limits, Logs, LogsRequest, LookUpRequest, MESSAGE_MAX_BYTES,
    METADATA_PATH, Nested, ObjectClaim, ObjectState, Objects, Observed, Occupant, OccupantRequest,
    OnChange, PLUGIN_SCOPE_KEY, PartialProperties, PlanRequest, PlanResponse, PlannedAction,
    PluginDownload, PluginPeers, Prior, ProcessSandbox, Progress, PropertyDifference,
    PropertyDigests, PropertyPath, PropertySchema, Provider, ReadOnly, ReadRequest,
    ReceivedSignals, Reference, SANDBOX_HEADER, SIGNAL_PATH, SUSPENDED, Sandbox, SandboxSettings,
    Scope, Seals, ShellCommand, ShellExit, Signal, SimpleProvider, Step, TERRAFORM_PROPERTY,
    TIMED_OUT, TlsSettings, TypeSchema, UnixUser, Values, When, WriteKey, agent, choose_tls,
    client_for, default_host_dir, flow_wait, hosted_id, is_hosted, is_physical_name_of, mime,
    nearest, own_id, physical_name, shown_id, signal_token, signalled_instance, token_digest,
    truncate, value, without_credentials,
};
pub use command::CommandProvider;
pub use files::{DirectoryProvider, FileProvider};
pub use heat::{
    ConfigProvider, DelayProvider, DeploymentProvider, LaunchConfigProvider, NestedProvider,
    NoneProvider, RandomStringProvider, ScalingPolicyProvider, TestResourceProvider, ValueProvider,
    WaitConditionProvider, WaitHandleProvider,
};
pub use hidden_modes::companion_main;
pub use http::HttpProvider;
pub use process::ProcessProvider;
pub use registry::Registry;

/// Replaces each of `secrets` in `text` with `mask`, by the rule that applies to every output.
pub fn redact<'a>(text: &str, secrets: impl IntoIterator<Item = &'a String>, mask: &str) -> String {
    anneal_mask::SecretSet::from_iter(secrets).replace(text, mask)
}
