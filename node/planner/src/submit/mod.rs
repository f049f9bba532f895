//! Turns a submitted template into a stack change: receives the upload, compiles the template and
//! compares the result with the current stack.
//!
//! This module does not depend on gRPC services, Raft or storage. State is read through
//! [`StackReader`], and decisions are returned as values.

pub(crate) mod admission;
pub(crate) mod adoption;
pub(crate) mod blobs;
pub(crate) mod budget;
pub(crate) mod cache;
mod catalog;
mod ceilings;
pub(crate) mod constraints;
pub(crate) mod define;
mod deployed;
pub(crate) mod difference;
pub(crate) mod error;
mod export;
#[cfg(test)]
mod fake;
pub(crate) mod import;
mod keep_absent;
pub(crate) mod language;
pub(crate) mod members;
pub(crate) mod memory;
mod metadata;
mod nested;
mod nested_update;
mod patch;
pub(crate) mod plan;
pub(crate) mod plugin_catalog;
pub(crate) mod prepare;
pub(crate) mod reader;
pub(crate) mod receive;
pub(crate) mod renamed;
pub(crate) mod replica;
pub(crate) mod revert;
pub(crate) mod rollback;
pub(crate) mod scaling;
mod sources;
pub(crate) mod stage;
pub(crate) mod suspend;
pub mod values;
pub(crate) mod workers;

pub use blobs::{read_fragment, read_head, read_parameters, stored_head};
pub use catalog::catalog;
pub use constraints::{ConstraintCheckers, ConstraintChecks, ConstraintResults};
pub use define::UnknownValues;
pub(crate) use define::property_path;
pub use error::{
    InvalidTemplate, STACK_CHANGED, SubmitError, TooLarge, Unavailable, from_read_error,
};
pub use import::imports_from_proto;
pub use language::require_template;
pub use memory::{Claim, Pool};
pub use metadata::metadata;
pub(crate) use plan::with_consent;
pub use plan::{plan_id, with_effects};
pub use prepare::{Compiler, PreparedChange, ValidatedTemplate};
pub use reader::{CurrentStack, DesiredPage, PAGE, StackReader, each_desired};
pub(crate) use receive::is_revert;
pub use receive::{
    AUTHOR_LIMIT, ReceivedSubmission, SubmissionReceiver, SubmittedFile, author, check_name,
    is_by_cluster, namespace, request_id,
};
pub use rollback::{PastDeclaration, declaration_at, rollback_difference};
pub use sources::{OutputReader, SourceSelector};
pub use stage::MAX_IMPORT_STATE_BYTES;
