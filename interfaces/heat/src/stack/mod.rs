//! Stacks: what there is, and changes of them.

pub(crate) mod action;
pub(crate) mod change;
mod export;
mod inner;
pub(crate) mod list;
pub(crate) mod output;
pub(crate) mod preview;
pub(crate) mod show;
pub(crate) mod snapshot;
pub(crate) mod source;
pub(crate) mod submission;
