//! A cluster member: consensus, storage, dispatcher, executor and services.
//!
//! The store, planner, runtime and API are separate crates. [`member`] wires them together and
//! controls their startup and shutdown, without depending on their internals. The other modules
//! re-export those crates for programs that embed a member.
//!
//! To embed a member, start a [`Member`] with a [`Config`]. This API may change in any release.

pub mod configuration;
pub mod member;

pub use anneal_api::service;
pub use anneal_failpoint as failpoint;
pub use anneal_memory as machine;
pub use anneal_runtime::{dispatch, engine, lease, observe};
pub use anneal_store::{codec, files, storage};
pub use member::{Config, Member};

/// Authentication and authorization of callers.
pub mod access {
    pub use anneal_api::access::{calls, external_user, oidc};
    pub use anneal_store::network::certificate;
}

/// Backup files and their schedule.
pub mod backup {
    pub use anneal_store::backup::{BackupSchedule, inspect};

    pub use crate::member::{MissingKey, stack_names};
}

/// The executor, which carries out the assignments of an engine.
pub mod execute {
    pub use anneal_runtime::{
        execute::{ExecutorConfig, ProviderEnv, start},
        lease::outbox,
    };
}

/// Connections between members.
pub mod network {
    pub use anneal_store::{
        network::{
            Addressee, Channels, MAX_MESSAGE_BYTES, PeerNetwork, Purpose, Tls, TlsError, TlsFiles,
        },
        replica::PeerService,
    };
}

/// Previews of submissions.
pub mod preview {
    pub use anneal_changes::{queue::progress, submitter::preview};
}

/// A member's replica of the state.
pub mod replica {
    pub use anneal_store::{
        StateDigest,
        network::{ClusterLevel, UnsupportedLevel},
        replica::*,
        types,
    };
}

/// Alarms and traces.
pub mod telemetry {
    pub use anneal_telemetry::{alarms, traces};
}

/// Compilation and submission of templates.
pub mod submit {
    pub use anneal_changes::submission::{
        Claim, Compiler, ConstraintCheckers, ConstraintChecks, ConstraintResults, CurrentStack,
        DesiredPage, InvalidTemplate, Pool, PreparedChange, ReceivedSubmission, StackReader,
        SubmissionReceiver, SubmitError, SubmittedFile, TooLarge, Unavailable, ValidatedTemplate,
        author, catalog, check_name, is_by_cluster, namespace, plan_id, request_id,
        rollback_difference, stage::MAX_IMPORT_STATE_BYTES, with_effects,
    };
    pub use anneal_changes::submitter::{ChangeContext, RollbackTarget, SubmitOutcome, Submitter};
}
