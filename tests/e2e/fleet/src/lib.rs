//! A cluster that is deployed as the guides recommend, and the CI jobs of the teams that share it.
//!
//! A [`Fleet`] has three separate hosts with TLS and an encryption key, and a namespace with its
//! own Unix user for each [`Team`]. The members get the test provider from a local registry, and
//! have no cloud credentials. Each [`Job`] has a fresh checkout of the generated [`Repository`],
//! and passes its own credentials unless the cluster [issues them](Fleet::issue_credentials).
//!
//! The harness needs root. It depends on no product crate directly: it only runs `anneal`, and
//! looks at the hosts' processes and disks. A failure of the harness or of a required step is a
//! panic.

pub mod bench;
mod cloud;
mod fleet;
mod gate;
mod job;
mod outcome;
mod parallel;
mod registry;
mod repository;
#[path = "../../../../providers/terraform/plugins/tests/it/signing/mod.rs"]
mod signing;
mod team;
mod usage;

pub use cloud::Cloud;
pub use fleet::{Fleet, Settings};
pub use gate::{Call, Gate, Hold};
pub use job::{Finished, Job, Running};
pub use outcome::Outcome;
pub use parallel::in_parallel;
pub use registry::PROVIDER;
pub use repository::{Edit, Repository, Root};
pub use team::{Role, Team};
pub use usage::Usage;
