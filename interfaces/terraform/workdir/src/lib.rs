//! Loads directories of Terraform configuration files, builds the requests that plan them, and runs
//! the commands that need no stack.
//!
//! The crate sends no request to a cluster, and knows nothing about command-line flags. It takes
//! the working directory and the variables from an [`environment::Environment`], so that one
//! process can prepare many plans at once.

pub mod backend;
pub mod caller_inputs;
pub mod checkout;
mod console;
mod encryption;
pub mod environment;
pub mod identity;
mod inputs;
pub mod install;
pub mod load;
pub mod origin;
pub mod outputs;
pub mod passed;
mod path;
pub mod publishing;
pub mod run;
mod scan;
pub mod tree;
mod upload;
pub mod usage;

pub use upload::SAVED_PLAN_MAGIC;

pub use anneal_tf_plan_io::providers::PLUGIN_DIRS_FILE;
