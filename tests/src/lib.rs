//! What the end-to-end tests, the chaos runs and the benchmark share: real members as real processes, the real command
//! line against them, a simulated cloud as the witness, and waiting for conditions with a bound.
//!
//! Nothing here looks inside a member: it starts, signals and asks it as an operator would.

pub mod bench;
mod browser;
pub mod chance;
pub mod chaos;
pub mod cloud;
mod cluster;
mod credentials;
mod interrupt;
pub mod judge;
pub mod mutants;
mod network;
mod objects;
pub mod openstack;
mod plugins;
mod python;
mod small_disk;
pub mod soak;
mod wal;

pub use anneal_test_support::{
    Anneal, Answer, Build, Daemon, Launch, MemberProcess, PATIENCE, Variables, binary, eventually,
    eventually_async, failpoints, free_address, free_port, poll, provider, write_executable,
};
pub use browser::{Browser, ENTER, TAB};
pub use chance::Chance;
pub use cluster::Cluster;
pub use credentials::{Credentials, Entrance};
pub use interrupt::interrupted;
pub use network::Network;
pub use objects::Objects;
pub use plugins::Plugins;
pub use python::python;
pub use small_disk::SmallDisk;
pub use wal::{Damage, Wal};
