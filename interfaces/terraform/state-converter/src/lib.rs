//! Migration from and to Terraform: converts a state file into a template, and a stack into a state
//! file.
//!
//! This crate queries local providers for schemas, but never configures a provider or contacts a
//! cluster.

mod addresses;
mod block;
mod configuration;
mod configured;
mod conversion;
mod dependencies;
pub mod export;
mod generated;
mod names;
mod notes;
mod object;
mod provider_config;
mod providers;
mod recorded;
mod selection;
mod template;

pub use anneal_tf_state_export::Error;
pub use conversion::{Conversion, ConversionOptions};
pub use generated::GeneratedTemplate;

/// Resource metadata key that holds the object's Terraform address.
const ADDRESS_KEY: &str = "terraform";
