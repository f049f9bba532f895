//! Supplies the files and provider plugins with which a Terraform configuration is planned.
//!
//! The `anneal-tf-*` language crates are pure, and reach the machine through traits that this crate
//! implements. The crate knows nothing about stacks, clusters or command-line flags.

pub mod files;
pub mod providers;
pub mod sources;
