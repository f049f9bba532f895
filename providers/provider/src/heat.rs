//! The built-in Heat types that need no cloud. These types have no external object, so they cannot
//! drift or leak.

mod access_policy;
mod config;
mod delay;
mod deployed_server;
mod deployment;
mod group;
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
pub(crate) use group::groups;
pub use launch_config::LaunchConfigProvider;
pub(crate) use nested::NESTED;
pub use nested::NestedProvider;
pub use none::NoneProvider;
pub use random_string::RandomStringProvider;
pub use scaling_policy::ScalingPolicyProvider;
pub use test_resource::TestResourceProvider;
pub use value::ValueProvider;
pub use wait_condition::WaitConditionProvider;
pub use wait_handle::WaitHandleProvider;

use std::sync::Arc;

use crate::call::CallContext;
use crate::failure::Failure;
use crate::name::physical_name;
use crate::provider::Provider;
use crate::request::{
    ActionKind, Applied, ApplyRequest, Found, ImportRequest, ObjectState, Observed, Prior,
    ReadRequest, Values,
};
use crate::schema::{Capabilities, TypeSchema, When};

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
    ]
}

/// Returns the instance's existing physical id, or its generated physical name if the instance is
/// new.
fn id_of(ctx: &CallContext, prior: Option<Prior<'_>>) -> String {
    let known = prior.and_then(|prior| prior.physical_id);
    known.map_or_else(|| physical_name(ctx), str::to_owned)
}

/// Returns the physical id for an imported resource. If the requested id is just the resource name,
/// there is no previous id to keep, so a name is generated.
fn imported_id(ctx: &CallContext, request: &ImportRequest<'_>) -> String {
    match *request.physical_id == *ctx.resource {
        true => physical_name(ctx),
        false => request.physical_id.to_owned(),
    }
}

/// Imports a resource whose state is derived only from its properties, by running a create and
/// keeping the previous physical id.
async fn import_by_create(
    provider: &dyn Provider,
    ctx: &CallContext,
    request: ImportRequest<'_>,
) -> Result<ObjectState, Failure> {
    let create = ApplyRequest::Create {
        type_name: request.type_name,
        properties: request.properties,
    };
    match provider.apply(ctx, create).await? {
        Applied::Done(object) => Ok(ObjectState {
            physical_id: imported_id(ctx, &request),
            ..object
        }),
        _ => Err(Failure::refused(
            "cannot import the resource: its create did not complete immediately",
        )),
    }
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

/// Implements `read` for types without an external object, by returning the last reported state.
/// After a lost update or delete, reports that the action has not taken effect.
fn last_reported_state(request: ReadRequest<'_>, reference_id: Option<String>) -> Observed {
    let prior = request.prior;
    let Some(physical_id) = prior.physical_id else {
        return Observed::absent();
    };
    let object = ObjectState {
        physical_id: physical_id.to_owned(),
        reference_id,
        attributes: prior.attributes.cloned().unwrap_or_default(),
        private: bytes::Bytes::copy_from_slice(prior.private),
        ..ObjectState::default()
    };
    let as_aimed = request
        .aim
        .is_none_or(|aim| aim.action == ActionKind::Create);
    Observed::Present(Box::new(Found {
        made: object,
        as_aimed,
        differences: Vec::new(),
    }))
}

/// Returns an attribute map with a single entry.
fn single_attribute(name: &str, value: serde_json::Value) -> Values {
    let mut values = Values::new();
    values.insert(name.to_owned(), value);
    values
}
