//! Moves live stacks from Heat to Anneal and back, without changing their objects.
//!
//! A move has two parts. A [`MigrationPlan`] checks, without side effects, that the next owner can adopt the
//! stack. [`Migration::apply`] then performs these steps:
//!
//! 1. Export the stack again, and stop if the export differs from the planned export.
//! 2. Save the export in a backup file.
//! 3. Abandon the stack, and wait until the previous owner has released every resource.
//! 4. Adopt the stack, and wait until the adoption is complete.
//! 5. Delete the backup file.
//!
//! **Invariants.** An object never has two owners, because step 4 starts after step 3 has ended.
//! While an object has no owner, the backup file exists, and the next plan resumes from that file.
//! No step deletes a stack: even a failed adoption is only abandoned.
//!
//! This crate reaches Heat through the [`Cloud`] trait, and knows nothing about logins or terminals.

mod backup;
mod checks;
mod error;
mod export;
mod heat;
mod migration;
mod plan;
mod scaling_groups;
mod software;

pub use error::Error;
pub use heat::{Cloud, stacks_by_project};
pub use migration::Migration;
pub use plan::{MigrationPlan, Progress};
