//! Moving in from Terraform, and out again: what a state file says as a template, and what a stack has as a state file.
//!
//! Pure, but for the schemas that providers are asked for. Knows nothing of clusters.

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

pub(crate) use object::{Object, objects};
pub(crate) use providers::Programs;
pub(crate) use template::{Written, template};

/// The key of a resource's metadata that has the address by which Terraform knew its object.
pub(crate) const ADDRESS: &str = "terraform";
