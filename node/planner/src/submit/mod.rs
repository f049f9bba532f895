//! From a submitted text to a change of a stack: receive, compile, compare with what the stack is.
//!
//! Knows nothing of gRPC services, Raft or storage: it reads through [`Stored`] and what it decides is a value.

mod absent;
pub(crate) mod budget;
mod catalog;
mod define;
mod deployed;
mod difference;
mod export;
#[cfg(test)]
mod fake;
mod import;
mod inside;
pub(crate) mod members;
pub(crate) mod memory;
mod metadata;
mod patch;
mod plan;
pub(crate) mod prepare;
mod programs;
pub(crate) mod questions;
pub(crate) mod reading;
pub(crate) mod receive;
pub(crate) mod refusal;
pub(crate) mod renamed;
mod replica;
pub(crate) mod rollback;
pub(crate) mod scaling;
pub(crate) mod stage;
pub(crate) mod stored;
pub(crate) mod suspend;
pub mod values;
pub(crate) mod workers;

pub use budget::evaluate_for_read;
pub use catalog::catalog;
pub use define::NothingKnown;
pub(crate) use define::property_path;
pub use import::imports;
pub use memory::{Claim, Pool};
pub use metadata::metadata;
pub use plan::{plan_id, with_effects};
pub use prepare::{Compiler, Prepared, Validated};
pub use questions::{Answers, Checkers, Questions};
pub use reading::{PAGE, Page, StackNow, Stored, each_desired};
pub use receive::{
    AUTHOR_LIMIT, Received, Receiver, Text, author, check_name, is_by_cluster, namespace,
    request_id,
};
pub use refusal::{Invalid, Refused, STACK_CHANGED, TooLarge, Unavailable, unsure};
pub use rollback::{Then, rollback_difference, then};
pub use stage::KNOWN_BYTES;
pub use stored::{read_fragment, read_head, read_parameters, stored_head};
