//! Namespace policies: the stored rules, and the checks against them.
//!
//! The planner applies the checks at submission, and the runtime applies them again before each
//! provider call. This crate performs no I/O, and knows nothing about templates or providers.

mod allow_list;
mod authorship;
mod policy;
mod rules;
#[cfg(test)]
mod tests;
mod usage;
mod violation;

pub use authorship::{Authorship, PolicyScope};
pub use policy::{Approval, POOL_LABEL, Policy};
pub use rules::{
    InvalidPolicy, complete_rules, ineffective_exclusions, is_complete, is_same_account,
};
pub use usage::Usage;
pub use violation::{Rule, Violation};
