//! The keeper: a small process that starts a provider, passes calls on to it, and keeps the answers to those that changed
//! something. It outlives the engines that call.
//!
//! Messages are forwarded unparsed, except for the errors in responses. Compatibility between
//! releases depends only on [`message`] and the files of [`place`].

mod busy;
mod calls;
mod launch;
pub(crate) mod message;
mod place;
mod plugin;
mod printed;
mod process;
mod serve;
mod start_error;

pub(crate) use calls::{forget, open_answer};
pub(crate) use launch::{keep_main, launch_main};
pub(crate) use place::{Place, reached};
pub use plugin::Lifetime;
pub(crate) use process::start_main;
pub(crate) use serve::{AWAIT, END, OUTCOME, START, TAKEN};
pub use start_error::{StartError, StartProblem};

/// The hidden first argument that makes this program start a keeper and end.
pub(crate) const LAUNCH_WORD: &str = "launch-provider-keeper";

/// The hidden first argument that makes this program the keeper of a provider.
pub(crate) const KEEP_WORD: &str = "keep-provider";

/// The hidden first argument that makes this program a provider, which ends with its keeper.
pub(crate) const START_WORD: &str = "start-provider";
