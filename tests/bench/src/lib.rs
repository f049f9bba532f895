//! Benchmarks that measure the cost of convergence from an operator's point of view.
//!
//! The benchmarks treat Anneal as a black box. They time CLI commands, parse CLI output for log
//! indexes and phases, and read the members' `/proc` entries. Because they do not depend on member
//! internals, they would work with any implementation of the same CLI.

pub mod beside;
pub mod browser;
pub mod calls;
pub mod compare;
pub mod curves;
pub mod dependencies;
pub mod groups;
pub mod heat;
pub mod idle;
mod markdown;
pub mod modules;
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
pub mod teams;
mod testbed;
mod usage;
pub mod workflows;

pub use testbed::interrupt;
