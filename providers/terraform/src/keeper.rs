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
