//! Asks for confirmation, submits a plan and follows the change.

pub mod delete;
pub(crate) mod directory;
pub mod driver;
mod duplicates;
pub mod edit;
pub mod holds;
pub mod review;
mod rollback;
pub mod run;
mod saved;
mod template;
mod unnamed;
pub mod unplanned;
