//! Migration from and to Terraform: converts a state file into a template, and a stack into a state
//! file.
//!
//! This module queries local providers for schemas, but never contacts a cluster.

mod addresses;
pub(crate) mod configuration;
pub(crate) mod export;
mod names;
mod object;
mod origins;
mod overrides;
mod properties;
mod provider_config;
mod providers;
mod references;
mod template;
mod variables;

pub(crate) use object::{ImportedObject, objects};
pub(crate) use providers::ProviderPlugins;
pub(crate) use template::{GeneratedTemplate, template};

/// Resource metadata key that holds the object's Terraform address.
pub(crate) const ADDRESS_KEY: &str = "terraform";
