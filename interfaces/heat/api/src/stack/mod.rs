//! Handlers for reading and changing stacks.

pub(crate) mod action;
pub(crate) mod change;
mod export;
mod failed_check;
pub(crate) mod list;
mod nested_template;
mod nested_update;
pub(crate) mod output;
pub(crate) mod preview;
pub(crate) mod show;
pub(crate) mod snapshot;
mod snapshot_data;
pub(crate) mod source;
pub(crate) mod submission;
