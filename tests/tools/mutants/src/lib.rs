//! Mutation testing: injects known bugs one at a time and checks that the designated test catches
//! each bug.
//!
//! A mutant is a patch in `patches/`. Its header describes the bug, names the test that must catch
//! it, and sets a budget. Patches are applied to a copy of the source tree, never to the original.
//! This crate does not depend on the content of any mutant.

mod detector;
mod patch;
mod report;
mod run;
#[cfg(test)]
mod tests;
mod tree;

pub use detector::{DetectionBudget, Detector};
pub use patch::{Mutant, all};
pub use report::{MutantOutcome, MutantResult, MutationReport};
pub use run::{MutationSettings, run};
pub use tree::{applies, workspace};
