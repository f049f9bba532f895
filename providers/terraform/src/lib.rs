//! Hosts Terraform's providers, so that their resource types are types of templates.
//!
//! A provider is a program that speaks gRPC ([`wire`]). It knows nothing about stacks, Raft or templates.

mod call_error;
mod client;
mod companion;
mod connection;
mod data_source;
mod digest;
mod host;
pub mod install;
mod keeper;
mod kept;
mod known;
pub mod language;
pub mod plan;
mod program;
mod provider;
mod realm;
mod resource;
mod said;
pub mod schema;
mod session;
pub mod state_file;
pub mod typed;
pub mod value;
#[allow(missing_docs)]
pub mod wire;

pub use call_error::CallError;
pub use client::{Client, Outcome, Prepared, Schemas, Version};
pub use companion::companion_main;
pub use host::{Executable, Host, Patience};
pub use keeper::{Lifetime, StartError, StartProblem};
pub use known::Known;
pub use provider::TerraformProviders;
