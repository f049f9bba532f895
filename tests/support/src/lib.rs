//! Shared test helpers: polling, port allocation, and launching `anneal` processes.
//!
//! This crate must not depend on any product crate, so that every crate's tests can use it.

mod binaries;
mod cli;
mod daemon;
pub mod edits;
mod http;
mod leases;
mod ports;
mod process;
mod repetitions;
mod skip;
mod wait;

pub use binaries::{binary, client, failpoints, provider, script, write_executable};
pub use cli::{Anneal, CommandOutput, isolated_command};
pub use daemon::Daemon;
pub use http::{http_client, http_client_builder};
pub use leases::outlast_leases;
pub use ports::{free_address, free_port};
pub use process::{Build, Launch, MemberProcess, Variables, openstack_variables};
pub use repetitions::repetitions;
pub use skip::skip;
pub use wait::{Observation, TEST_TIMEOUT, eventually, eventually_async, poll, wait_for_path};
