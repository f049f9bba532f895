//! Addresses of modules, resources and providers.
//!
//! `Display` and `FromStr` use Terraform's notation, and `Ord` is the order in which OpenTofu lists
//! the objects of a plan. All addresses are cheap to clone.

mod key;
mod module;
mod parse;
mod provider;
mod resource;
mod resource_name;
mod target;

pub use key::InstanceKey;
pub use module::{ModuleInstance, ModulePath, ModuleStep};
pub use parse::AddressError;
pub(crate) use parse::{Segment, push_key, split_address};
pub(crate) use provider::check_provider_name;
pub use provider::{DEFAULT_REGISTRY, LocalProvider, ProviderAddress, ProviderConfigAddress};
pub use resource::{AbsResource, ConfigResource, InstanceAddress, ResourceAddress, ResourceMode};
pub use target::Target;

/// An identifier in a configuration.
pub type Name = std::sync::Arc<str>;
