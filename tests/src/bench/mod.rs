//! Benchmarks that measure the cost of convergence from an operator's point of view.
//!
//! All measurements are external: the CLI's wall time, the log indexes and phases that the CLI
//! prints, and the `/proc` entries of the member processes. This module does not depend on member
//! internals, so it could measure any implementation with the same CLI.

mod aws;
pub mod beside;
pub mod browser;
pub mod calls;
pub mod curves;
pub mod heat;
pub mod idle;
mod markdown;
pub mod openstack;
mod operation;
mod pace;
pub mod patch;
mod plot;
pub mod profile;
pub mod reaction;
pub mod restart;
pub mod secure;
mod shape;
mod stats;
pub mod table;
mod testbed;
mod usage;

pub use testbed::interrupt;
