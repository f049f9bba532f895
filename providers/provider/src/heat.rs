//! Heat's own types that need no cloud. None of them has an outside: nothing to look at, nothing to lose.

mod config;
mod delay;
mod deployment;
mod group;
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
    ActionKind, Applied, ApplyRequest, Found, ImportRequest, Made, Observed, Prior, ReadRequest,
    Values,
};
use crate::schema::{Capabilities, TypeSchema, When};

/// All that are here.
pub(crate) fn providers() -> Vec<Arc<dyn Provider>> {
    vec![
        Arc::new(NoneProvider::default()),
        Arc::new(NestedProvider::default()),
        Arc::new(ScalingPolicyProvider::default()),
        Arc::new(ValueProvider::default()),
        Arc::new(RandomStringProvider::default()),
        Arc::new(TestResourceProvider::default()),
        Arc::new(DelayProvider::default()),
        Arc::new(ConfigProvider::default()),
        Arc::new(DeploymentProvider::default()),
        Arc::new(WaitHandleProvider::default()),
        Arc::new(WaitConditionProvider::default()),
    ]
}

/// The id of what has no outside: the one that it has, or else its physical name.
fn id_of(ctx: &CallContext, prior: Option<Prior<'_>>) -> String {
    let known = prior.and_then(|prior| prior.physical_id);
    known.map_or_else(|| physical_name(ctx), str::to_owned)
}

/// The id of what was made elsewhere: the one that it had there. Who knows none says the resource's name.
fn id_elsewhere(ctx: &CallContext, request: &ImportRequest<'_>) -> String {
    match *request.physical_id == *ctx.resource {
        true => physical_name(ctx),
        false => request.physical_id.to_owned(),
    }
}

/// Takes over what is made at once, and has nothing but its properties: it is made here, with the id that it had.
async fn made_elsewhere(
    provider: &dyn Provider,
    ctx: &CallContext,
    request: ImportRequest<'_>,
) -> Result<Made, Failure> {
    let create = ApplyRequest::Create {
        type_name: request.type_name,
        properties: request.properties,
    };
    match provider.apply(ctx, create).await? {
        Applied::Done(made) => Ok(Made {
            physical_id: id_elsewhere(ctx, &request),
            ..made
        }),
        _ => Err(Failure::refused("it is not made at once")),
    }
}

/// What follows for a type from having no outside.
fn without_outside(schema: &mut TypeSchema) {
    schema.capabilities = Capabilities {
        honours_keys: When::Always,
        derived_id: true,
        cancellable: true,
        ..Capabilities::plain()
    };
    // Nothing can be left half-done where nothing is done.
    schema.cancels_safely = true;
    schema.has_no_outside = true;
}

/// What has no outside is there as it was last reported; only a lost update may or may not have been it.
fn as_reported(request: ReadRequest<'_>, reference_id: Option<String>) -> Observed {
    let prior = request.prior;
    let Some(physical_id) = prior.physical_id else {
        return Observed::absent();
    };
    let made = Made {
        physical_id: physical_id.to_owned(),
        reference_id,
        attributes: prior.attributes.cloned().unwrap_or_default(),
        private: bytes::Bytes::copy_from_slice(prior.private),
        ..Made::default()
    };
    let as_aimed = request
        .aim
        .is_none_or(|aim| aim.action == ActionKind::Create);
    Observed::Present(Box::new(Found {
        made,
        as_aimed,
        differences: Vec::new(),
    }))
}

/// Attributes with one value.
fn single(name: &str, value: serde_json::Value) -> Values {
    let mut values = Values::new();
    values.insert(name.to_owned(), value);
    values
}
