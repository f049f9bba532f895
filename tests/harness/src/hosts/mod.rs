//! Tests of Terraform configurations on separate hosts.
//!
//! Each host has its own id, home directory and host directory. Its plugins, supervisors and
//! provisioners die or freeze with the host, which needs no privileges. The stacks manage objects
//! in a slow cloud, and the checks read only that cloud's journal and the clients' exit codes.
//!
//! A violation is a panic. After a panic, the fleet prints the journal and keeps the logs.

mod chaos;
mod checks;
mod cloud;
mod fleet;
mod group;
mod host;
mod init;
mod journal;
mod rolling_restart;
mod stack;

pub use chaos::{Fault, run_chaos};
pub use cloud::{HeldCall, SlowCloud, Stage, run_script};
pub use fleet::{Fleet, Programs};
pub use group::HostGroup;
pub use host::{Host, Image};
pub use init::run_init;
pub use journal::{Action, Call, Event, Kind};
pub use rolling_restart::rolling_restart;
pub use stack::{Client, Stack};
