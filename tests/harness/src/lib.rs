//! Shared harness for the end-to-end tests, chaos runs and benchmarks.
//!
//! The harness runs members as real processes, drives them through the real CLI, records side
//! effects in a simulated cloud, and waits for conditions with a timeout. It treats each member as
//! a black box, and only starts, signals and queries it as an operator would.

mod browser;
pub mod cloud;
mod cluster;
mod credentials;
mod host_interfaces;
pub mod hosts;
mod interrupt;
mod network;
mod noisy_team;
mod objects;
pub mod openstack;
mod plugins;
mod python;
pub mod rng;
mod small_disk;
mod wal;

pub use anneal_test_support::{
    Anneal, Build, CommandOutput, Daemon, Launch, MemberProcess, TEST_TIMEOUT, Variables, binary,
    eventually, eventually_async, failpoints, free_address, free_port, http_client,
    http_client_builder, poll, provider, repetitions, script, skip, write_executable,
};
pub use browser::{Browser, ENTER, TAB};
pub use cluster::{ALL_VOTE, Cluster};
pub use credentials::{ClusterConnector, Credentials};
pub use interrupt::interrupted;
pub use network::Network;
pub use noisy_team::{Noise, beside_noisy_team};
pub use objects::Objects;
pub use plugins::Plugins;
pub use python::python;
pub use rng::SeededRng;
pub use small_disk::{SmallDisk, copy_all};
pub use wal::{Damage, Wal};
