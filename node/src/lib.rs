//! A cluster member: consensus, storage, dispatcher, executor and services.

pub mod access;
pub mod backup;
mod budget;
mod cluster_id;
pub mod codec;
pub mod dispatch;
pub mod engine;
pub mod execute;
pub mod failpoint;
#[cfg(test)]
#[path = "../../providers/provider/src/hostile.rs"]
mod hostile;
pub mod lease;
pub mod machine;
pub mod member;
pub mod network;
pub mod observe;
mod overview;
mod pace;
pub mod preview;
mod programs;
pub mod replica;
pub mod seen;
pub mod service;
pub mod storage;
pub mod submit;
mod worker;

pub use member::{Config, Member};
