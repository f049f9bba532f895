//! Selects a stack, plans a change, asks for approval, applies the plan and follows the result.
//!
//! The crate decides what an approval covers, and when an apply is refused. It prints nothing and
//! reads no global state, so several operations can run in one process. An operation gets all that it
//! needs from a [`context::Context`]:
//!
//! | Input | Provides |
//! |---|---|
//! | [`Environment`] | the working directory and the environment variables |
//! | [`session::Connector`] | sessions, each with a [`cluster::Cluster`] |
//! | [`local_state::LocalState`] | the stacks that are kept on this machine |
//! | [`backend::Backend`] | the state that Terraform keeps |
//! | [`terminal::Terminal`] | the user's answers; receives the reports as values |
//!
//! A change passes through [`select`], [`plan`] and [`apply`], each of which uses only the modules
//! before it. [`follow`] waits for a committed change, and [`plan_again`] has the only loop that
//! repeats a plan. Operations block while they load `.tf` files, and so need a multi-threaded runtime.

pub mod apply;
pub mod backend;
pub mod client_error;
pub mod cluster;
pub mod computed;
pub mod conflicts;
pub mod context;
mod credentials;
pub mod diagnostics;
pub mod follow;
pub mod local_state;
pub mod note;
pub mod options;
pub mod outputs;
pub mod plan;
pub mod plan_again;
pub mod repository;
pub mod resolve;
mod roots_file;
pub mod select;
pub mod session;
mod status;
pub mod submission;
pub mod terminal;

pub use anneal_tf_workdir::environment::Environment;
