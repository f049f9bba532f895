//! `OS::Heat::None`: accepts any properties and has no effect. Benchmarks create a million of these
//! resources, so calls avoid copying properties.

use async_trait::async_trait;

use super::internal::InternalProvider;
use super::{imported_id, mark_internal};
use anneal_provider_core::call::CallContext;
use anneal_provider_core::failure::Failure;
use anneal_provider_core::path::PropertyPath;
use anneal_provider_core::request::{
    Applied, ApplyRequest, Diagnostic, ImportRequest, ObjectState, PlanRequest, PlanResponse,
    PlannedAction, Values,
};
use anneal_provider_core::schema::TypeSchema;

/// The provider of `OS::Heat::None`.
pub struct NoneProvider {
    schemas: Vec<TypeSchema>,
}

/// Types whose OpenStack APIs no longer exist. Heat still accepts them, as placeholders.
const RETIRED_TYPES: [&str; 4] = [
    "OS::Aodh::CombinationAlarm",
    "OS::Ceilometer::CombinationAlarm",
    "OS::Designate::Domain",
    "OS::Designate::Record",
];

impl Default for NoneProvider {
    fn default() -> Self {
        let none = schema(
            "OS::Heat::None",
            "A placeholder that creates nothing. It accepts any property and returns null for \
             every attribute.",
        );
        let description = "Retired by OpenStack. As in Heat, the type creates no object.";
        let retired = RETIRED_TYPES.map(|name| schema(name, description));
        Self {
            schemas: [none].into_iter().chain(retired).collect(),
        }
    }
}

fn schema(name: &str, description: &str) -> TypeSchema {
    let mut schema = TypeSchema::new(name, description);
    schema.any_property = true;
    schema.any_attribute = true;
    schema.known_elsewhere = true;
    mark_internal(&mut schema);
    schema
}

fn new_object(ctx: &CallContext) -> ObjectState {
    ObjectState {
        physical_id: ctx.instance_id.clone(),
        ..ObjectState::default()
    }
}

#[async_trait]
impl InternalProvider for NoneProvider {
    fn schemas(&self) -> &[TypeSchema] {
        &self.schemas
    }

    fn validate(
        &self,
        _type_name: &str,
        _properties: &Values,
        _unknown: &[PropertyPath],
    ) -> Vec<Diagnostic> {
        Vec::new()
    }

    fn plan(&self, request: PlanRequest<'_>) -> Result<PlanResponse, Failure> {
        // `OS::Heat::None` ignores its properties, so an existing instance never needs an update.
        let action = if request.prior.is_some() {
            PlannedAction::Nothing
        } else {
            PlannedAction::Create
        };
        Ok(PlanResponse {
            action,
            attributes: Values::new(),
        })
    }

    async fn apply(
        &self,
        ctx: &CallContext,
        request: ApplyRequest<'_>,
    ) -> Result<Applied, Failure> {
        Ok(match request {
            ApplyRequest::Create { .. } => Applied::Done(new_object(ctx)),
            ApplyRequest::Update { prior, .. } => Applied::Done(ObjectState {
                physical_id: prior.physical_id.unwrap_or(&ctx.instance_id).to_owned(),
                ..ObjectState::default()
            }),
            ApplyRequest::Delete { .. } => Applied::Deleted,
        })
    }

    async fn import(
        &self,
        ctx: &CallContext,
        request: ImportRequest<'_>,
    ) -> Result<ObjectState, Failure> {
        Ok(ObjectState {
            physical_id: imported_id(ctx, &request),
            ..ObjectState::default()
        })
    }
}
