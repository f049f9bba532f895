//! Migration from and to Terraform: converts a state file into a template, and a stack into a state
//! file.
//!
//! This crate queries local providers for schemas, but never contacts a cluster.

mod addresses;
pub mod configuration;
mod error;
pub mod export;
mod expression;
mod files;
mod generated;
mod names;
mod object;
mod origins;
mod outline;
mod overrides;
mod properties;
mod provider_config;
mod providers;
mod references;
mod template;
mod variables;

pub use error::Error;
pub use generated::GeneratedTemplate;
pub use object::{ImportedObject, StateContents, objects};
pub use properties::SecretParameter;
pub use providers::ProviderPlugins;
pub use template::template;

/// Resource metadata key that holds the object's Terraform address.
const ADDRESS_KEY: &str = "terraform";
