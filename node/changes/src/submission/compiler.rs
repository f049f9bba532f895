//! The [`Compiler`](prepare::Compiler), which turns a received submission into a prepared change.
//!
//! `prepare` is the entry point. The other modules each handle one kind of request, such as a patch
//! or a rollback, or one step of the preparation, such as imports or the namespace's policy.

pub(crate) mod admission;
pub(crate) mod adoption;
pub(crate) mod budget;
pub(crate) mod cache;
pub(crate) mod catalog;
mod ceilings;
pub(crate) mod constraints;
pub(crate) mod define;
mod deployed;
mod endpoints;
pub(crate) mod import;
mod keep_absent;
mod nested;
mod nested_update;
mod patch;
pub(crate) mod plugin_catalog;
pub(crate) mod prepare;
mod renamed;
pub(crate) mod revert;
pub(crate) mod rollback;
mod secret_parameters;
pub(crate) mod sources;
pub(crate) mod suspend;
pub(crate) mod workers;
