//! Loads, plans and displays directories of Terraform configuration files.
//!
//! The `anneal-hcl-*` crates are pure. This crate supplies their files, modules and providers, and
//! prints their results. The crate knows nothing about clusters or command-line flags.

mod console;
mod files;
pub mod install;
pub mod json;
pub mod load;
pub mod providers;
mod render;
pub mod run;
