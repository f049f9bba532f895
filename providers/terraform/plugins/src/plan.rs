//! Implements Anneal's side of Terraform's planning protocol: builds the proposed state, checks a
//! provider's plans and results, and diffs values.
//!
//! All functions are pure. This module does not call providers or depend on templates.

mod collection;
mod differences;
mod fault;
mod normalised;
mod planned;
mod proposed;
mod replacing;
mod result;
mod storable;
mod unconfirmed;

#[cfg(test)]
mod tests;

pub use differences::differences;
pub use normalised::normalised;
pub use planned::{plan_faults, redacted_plan_faults};
pub use proposed::proposed;
pub use replacing::{property_path, replacement_paths};
pub use result::result_faults;
pub use storable::storable;
pub(crate) use unconfirmed::{FailedUpdate, prior_for_retry, still_unconfirmed};
