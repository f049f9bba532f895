//! Loads directories of Terraform configuration files, and runs the commands that need no stack.
//!
//! The crate knows nothing about clusters or command-line flags.

mod console;
pub mod install;
pub mod load;
pub mod run;
