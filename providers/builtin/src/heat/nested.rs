//! `Anneal::Nested`: a resource that represents a whole nested template or group.
//!
//! The compiler generates this resource when another part of the template refers to the nested
//! template or group. The resource depends on all the resources inside, and exposes the referenced
//! values as attributes.

use std::time::Duration;

use anneal_provider_core::groups::NESTED;
use async_trait::async_trait;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::internal::{InternalProvider, plan_by_digests};
use super::{id_of, mark_internal};
use anneal_provider_core::call::CallContext;
use anneal_provider_core::compare::PropertyDigests;
use anneal_provider_core::failure::Failure;
use anneal_provider_core::read_values::{
    from_private, optional_seconds, optional_text, to_private,
};
use anneal_provider_core::request::{
    Applied, ApplyRequest, ImportRequest, ObjectState, PlanRequest, PlanResponse, Prior,
    ReceivedSignals, Values,
};
use anneal_provider_core::schema::{Kind, OnChange, PropertySchema, TypeSchema};
use anneal_provider_core::wait::wait_seconds;

/// The provider of `Anneal::Nested`.
pub struct NestedProvider {
    schemas: Vec<TypeSchema>,
}

impl Default for NestedProvider {
    fn default() -> Self {
        let mut schema = TypeSchema::new(
            NESTED,
            "An internal placeholder for a nested template or group that other resources \
             refer to. Templates do not declare this type.",
        );
        schema.properties = vec![
            PropertySchema::new("attributes", &[Kind::Map], "The attributes to expose."),
            PropertySchema::new(
                "reference_id",
                &[Kind::String],
                "The value that get_resource returns.",
            ),
            PropertySchema::new(
                "known",
                &[Kind::Any],
                "The current values of the properties that determine which nested resources \
                 exist, such as a group's `count`.",
            ),
            PropertySchema::new(
                "used",
                &[Kind::Any],
                "The values that `known` had when Anneal last generated the nested resources.",
            ),
            PropertySchema::new(
                "refused",
                &[Kind::String],
                "The reason why the nested resources cannot be generated from the current input \
                 values.",
            ),
            PropertySchema::new(
                "pause",
                &[Kind::Number],
                "The delay before the resource completes, in seconds.",
            ),
            PropertySchema::new(
                "round",
                &[Kind::String],
                "Identifies the rolling update, so that the `pause` delay is not repeated within \
                 the same update.",
            ),
        ];
        schema.any_attribute = true;
        mark_internal(&mut schema);
        Self {
            schemas: vec![schema],
        }
    }
}

/// The private data of an `Anneal::Nested` instance.
#[derive(Serialize, Deserialize)]
struct NestedState {
    made_of: PropertyDigests,
    reference_id: Option<String>,
    /// The default value of the template function `get_resource`, used if `reference_id` is unset.
    ///
    /// Instances from early releases lack this field, and fall back to the physical id as those
    /// releases did. Upgrading Anneal therefore does not change dependent resources.
    #[serde(default)]
    nested_id: Option<String>,
}

impl NestedState {
    fn get_resource(&self) -> Option<String> {
        self.reference_id.clone().or(self.nested_id.clone())
    }
}

fn attributes(properties: &Values) -> Values {
    match properties.get("attributes") {
        Some(Value::Object(attributes)) => attributes.clone(),
        _ => Values::new(),
    }
}

fn build_object(
    ctx: &CallContext,
    prior: Option<Prior<'_>>,
    properties: &Values,
) -> Result<ObjectState, Failure> {
    let state = NestedState {
        made_of: PropertyDigests::of(properties),
        reference_id: optional_text(properties, "reference_id")?,
        nested_id: match prior {
            None => ctx.nested_id.clone(),
            Some(prior) => from_private::<NestedState>(prior.private).and_then(|it| it.nested_id),
        },
    };
    Ok(ObjectState {
        physical_id: id_of(ctx, prior),
        attributes: attributes(properties),
        private: to_private(&state),
        reference_id: state.get_resource(),
        ..ObjectState::default()
    })
}

/// Returns the duration in the `pause` property, or `None` if no pause is declared or the pause has
/// elapsed. The cluster runs the timer, so that no engine is occupied in the meantime.
fn remaining_pause(
    properties: &Values,
    prior: Option<Prior<'_>>,
    received: Option<ReceivedSignals<'_>>,
) -> Result<Option<Duration>, Failure> {
    let Some(pause) = optional_seconds(properties, "pause")?.filter(|pause| !pause.is_zero())
    else {
        return Ok(None);
    };
    let previous = prior.and_then(|prior| from_private::<NestedState>(prior.private));
    let unchanged =
        previous.is_some_and(|previous| previous.made_of == PropertyDigests::of(properties));
    let elapsed = unchanged && received.is_some_and(|received| received.time_is_over);
    Ok((!elapsed).then_some(pause))
}

#[async_trait]
impl InternalProvider for NestedProvider {
    fn schemas(&self) -> &[TypeSchema] {
        &self.schemas
    }

    fn plan(&self, request: PlanRequest<'_>) -> Result<PlanResponse, Failure> {
        let mut plan = plan_by_digests(
            &request,
            &self.schemas[0],
            OnChange::InPlace,
            |state: NestedState| state.made_of,
        );
        if request.unknown.is_empty() {
            plan.attributes = attributes(request.properties);
        }
        Ok(plan)
    }

    async fn apply(
        &self,
        ctx: &CallContext,
        request: ApplyRequest<'_>,
    ) -> Result<Applied, Failure> {
        if let ApplyRequest::Create { properties, .. } | ApplyRequest::Update { properties, .. } =
            &request
            && let Some(known) = properties.get("known")
            && properties.get("used") != Some(known)
        {
            if let Some(reason) = optional_text(properties, "refused")? {
                return Err(Failure::refused(reason));
            }
            // The nested template was compiled with assumed values (`used`), but the actual values
            // (`known`) turned out to differ. Block until this call is cancelled, which happens
            // once the template has been recompiled with the actual values.
            wait_seconds(ctx, -1.0).await?;
        }
        let (prior, properties, received) = match request {
            ApplyRequest::Delete { .. } => return Ok(Applied::Deleted),
            ApplyRequest::Create { properties, .. } => (None, properties, None),
            ApplyRequest::Update {
                prior,
                properties,
                heard: received,
                ..
            } => (Some(prior), properties, received),
        };
        let object = build_object(ctx, prior, properties)?;
        Ok(match remaining_pause(properties, prior, received)? {
            Some(pause) => Applied::Waits {
                made: object,
                longest: Some(pause),
            },
            None => Applied::Done(object),
        })
    }

    fn reference_id(&self, _ctx: &CallContext, prior: Prior<'_>) -> Option<String> {
        from_private::<NestedState>(prior.private)?.get_resource()
    }

    async fn import(
        &self,
        _ctx: &CallContext,
        request: ImportRequest<'_>,
    ) -> Result<ObjectState, Failure> {
        let type_name = request.type_name;
        Err(Failure::refused(format!("{type_name} cannot be imported")))
    }
}
