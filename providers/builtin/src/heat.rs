//! The built-in Heat types that need no cloud. These types have no external object, so they cannot
//! drift or leak.

mod access_policy;
mod config;
mod delay;
mod deployed_server;
mod deployment;
mod flow_wait;
mod launch_config;
mod nested;
mod none;
mod random_string;
mod scaling_policy;
mod test_resource;
mod value;
mod wait_condition;
mod wait_handle;

pub use config::ConfigProvider;
pub use delay::DelayProvider;
pub use deployment::DeploymentProvider;
pub use launch_config::LaunchConfigProvider;
pub use nested::NestedProvider;
pub use none::NoneProvider;
pub use random_string::RandomStringProvider;
pub use scaling_policy::ScalingPolicyProvider;
pub use test_resource::TestResourceProvider;
pub use value::ValueProvider;
pub use wait_condition::WaitConditionProvider;
pub use wait_handle::WaitHandleProvider;

use std::sync::Arc;

use anneal_provider_core::call::CallContext;
use anneal_provider_core::internal::{self, imported_id};
use anneal_provider_core::name::physical_name;
use anneal_provider_core::provider::Provider;
use anneal_provider_core::request::{Prior, Values};
use anneal_provider_core::schema::{Capabilities, TypeSchema, When};

/// Returns the providers of this module, for the registry.
pub(crate) fn providers() -> Vec<Arc<dyn Provider>> {
    vec![
        Arc::new(NoneProvider::default()),
        Arc::new(NestedProvider::default()),
        Arc::new(ScalingPolicyProvider::default()),
        Arc::new(LaunchConfigProvider::default()),
        Arc::new(ValueProvider::default()),
        Arc::new(RandomStringProvider::default()),
        Arc::new(TestResourceProvider::default()),
        Arc::new(DelayProvider::default()),
        Arc::new(ConfigProvider::default()),
        Arc::new(DeploymentProvider::default()),
        Arc::new(deployed_server::DeployedServerProvider::default()),
        Arc::new(access_policy::AccessPolicyProvider::default()),
        Arc::new(WaitHandleProvider::default()),
        Arc::new(WaitConditionProvider::default()),
        Arc::new(flow_wait::WaitProvider::default()),
    ]
}

/// Returns the physical id from `prior`. A new resource has no id yet, and gets a generated name as
/// its id.
fn id_of(ctx: &CallContext, prior: Option<Prior<'_>>) -> String {
    let known = prior.and_then(|prior| prior.physical_id);
    known.map_or_else(|| physical_name(ctx), str::to_owned)
}

/// Sets the capabilities of a type that has no external object.
fn mark_internal(schema: &mut TypeSchema) {
    schema.capabilities = Capabilities {
        honours_keys: When::Always,
        derived_id: true,
        cancellable: true,
        ..Capabilities::plain()
    };
    // Cancelling is safe, because these types have no side effects.
    schema.cancels_safely = true;
    schema.has_no_outside = true;
}

/// Returns an attribute map with a single entry.
fn single_attribute(name: &str, value: serde_json::Value) -> Values {
    let mut values = Values::new();
    values.insert(name.to_owned(), value);
    values
}
