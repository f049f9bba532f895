//! From a submitted text to a change of a stack: receive, compile, compare with what the stack is, propose the
//! difference.
//!
//! Knows nothing of gRPC services, Raft or storage: it reads through [`Stored`] and what it decides is a value.

mod absent;
mod automatic_rollback;
mod catalog;
mod define;
mod deployed;
mod difference;
mod expansion;
mod export;
#[cfg(test)]
mod fake;
mod import;
mod inquiry;
mod inside;
mod lanes;
mod members;
mod memory;
mod metadata;
mod patch;
mod plan;
mod prepare;
mod programs;
mod propose;
mod questions;
mod reading;
mod receive;
mod refusal;
mod renamed;
mod replica;
mod rollback;
mod scaling;
mod stage;
mod stored;
mod submitter;
mod suspend;
mod work;
mod workers;

pub use catalog::catalog;
pub(crate) use define::{NothingKnown, property_path};
#[cfg(test)]
pub(crate) use difference::tests::resource;
pub(crate) use import::imports;
pub use memory::{Claim, Pool};
pub(crate) use metadata::metadata;
pub use plan::{plan_id, with_effects};
pub use prepare::{Compiler, Prepared, Validated};
pub use questions::{Answers, Checkers, Questions};
pub(crate) use reading::{PAGE, each_desired};
pub use reading::{Page, StackNow, Stored};
pub(crate) use receive::AUTHOR_LIMIT;
pub use receive::{
    Received, Receiver, Text, author, check_name, is_by_cluster, namespace, request_id,
};
pub use refusal::{Invalid, Refused, TooLarge, Unavailable};
pub(crate) use refusal::{STACK_CHANGED, unsure};
pub use rollback::rollback_difference;
pub(crate) use rollback::{Then, then};
pub use stage::KNOWN_BYTES;
pub(crate) use stored::{read_fragment, read_head, read_parameters, stored_head};
pub(crate) use submitter::NO_SNAPSHOT;
pub use submitter::{Answer, Asked, Submitter};
pub(crate) use work::evaluate_for_read;
