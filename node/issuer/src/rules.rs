//! Decides which tokens, files and variables the programs of a stack get.
//!
//! [`RuleSet`] holds the rules of a namespace, and refuses a rule that is invalid or ambiguous.
//! [`Delivery`] is what those rules give one stack in one phase.

mod check;
mod delivery;
mod form;
mod grant;
mod identity;
mod pattern;
mod set;
#[cfg(test)]
mod tests;
mod value;

pub use check::InvalidRule;
pub use delivery::{DIRECTORY, Delivery, Rendered};
pub use identity::PlanIdentity;
pub use set::{CorruptRules, RECORD_NAME, RemovedRule, RuleKey, RuleSet};
