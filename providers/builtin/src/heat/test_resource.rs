//! `OS::Heat::TestResource`: stores a string, with configurable delays and failures.

use async_trait::async_trait;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::internal::InternalProvider;
use super::{id_of, imported_id, mark_internal, single_attribute};
use anneal_provider_core::call::CallContext;
use anneal_provider_core::compare::Comparison;
use anneal_provider_core::failure::{Failure, FailureClass};
use anneal_provider_core::path::PropertyPath;
use anneal_provider_core::read_values::{
    boolean, from_private, given, number, optional_text, to_private,
};
use anneal_provider_core::request::{
    Applied, ApplyRequest, ImportRequest, ObjectState, PlanRequest, PlanResponse, Prior, Values,
};
use anneal_provider_core::schema::{
    AttributeSchema, Kind, Nested, OnChange, PropertySchema, TypeSchema,
};
use anneal_provider_core::wait::wait_seconds;

const DEFAULT_VALUE: &str = "test_string";

/// The provider of `OS::Heat::TestResource`.
pub struct TestResourceProvider {
    schemas: Vec<TypeSchema>,
}

impl Default for TestResourceProvider {
    fn default() -> Self {
        Self {
            schemas: vec![schema()],
        }
    }
}

fn schema() -> TypeSchema {
    let seconds =
        |name: &str, description: &str| PropertySchema::new(name, &[Kind::Number], description);
    let mut schema = TypeSchema::new(
        "OS::Heat::TestResource",
        "Stores a string. Intended for tests: the properties control delays, failures and \
         replacement.",
    );
    schema.properties = vec![
        PropertySchema::new("value", &[Kind::String], "The string to store.")
            .default(DEFAULT_VALUE),
        PropertySchema::new(
            "update_replace",
            &[Kind::Boolean],
            "Whether changing `value` replaces the resource.",
        )
        .default(false),
        PropertySchema::new(
            "update_replace_value",
            &[Kind::String],
            "Changing this value replaces the resource.",
        )
        .on_change(OnChange::Replace),
        PropertySchema::new(
            "fail",
            &[Kind::Boolean],
            "Whether create and update should fail.",
        )
        .default(false),
        seconds(
            "wait_secs",
            "The duration of each action, in seconds. Use -1 to wait forever.",
        )
        .default(0),
        PropertySchema::new(
            "action_wait_secs",
            &[Kind::Map],
            "Overrides `wait_secs` for individual actions.",
        )
        .nested(Nested::Keys(vec![
            seconds("create", "The duration of a create, in seconds."),
            seconds("update", "The duration of an update, in seconds."),
            seconds("delete", "The duration of a delete, in seconds."),
        ])),
        seconds(
            "attr_wait_secs",
            "The time taken to resolve the attribute, in seconds.",
        )
        .default(0)
        .at_least(0.0),
        seconds(
            "constraint_prop_secs",
            "The time taken to validate the properties, in seconds.",
        )
        .default(0)
        .at_least(0.0),
        PropertySchema::new(
            "client_name",
            &[Kind::String],
            "Has no effect. Heat polls this client during a wait, and discards the result.",
        )
        .default(""),
        PropertySchema::new(
            "entity_name",
            &[Kind::String],
            "Has no effect. Heat polls this entity of `client_name` during a wait.",
        )
        .default(""),
    ];
    schema.attributes = vec![
        AttributeSchema::new("output", Kind::String, "The stored string.").computed_from("value"),
    ];
    schema.known_elsewhere = true;
    schema.stands_for_any = true;
    mark_internal(&mut schema);
    schema
}

/// The private data of a test resource instance.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
struct TestResourceState {
    value: String,
    update_replace_value: Option<String>,
    delete_wait_seconds: f64,
    fail: bool,
}

/// The parsed properties of a test resource.
struct TestResourceSpec {
    value: String,
    update_replace: bool,
    update_replace_value: Option<String>,
    fail: bool,
    create_wait_seconds: f64,
    update_wait_seconds: f64,
    delete_wait_seconds: f64,
    attribute_wait_seconds: f64,
    check_wait_seconds: f64,
}

impl TestResourceSpec {
    fn parse(properties: &Values) -> Result<Self, Failure> {
        let empty = Values::new();
        let per_action = given(properties, "action_wait_secs")
            .and_then(Value::as_object)
            .unwrap_or(&empty);
        let wait_seconds = number(properties, "wait_secs", 0.0)?;
        Ok(Self {
            value: optional_text(properties, "value")?.unwrap_or_else(|| DEFAULT_VALUE.to_owned()),
            update_replace: boolean(properties, "update_replace", false)?,
            update_replace_value: optional_text(properties, "update_replace_value")?,
            fail: boolean(properties, "fail", false)?,
            create_wait_seconds: number(per_action, "create", wait_seconds)?,
            update_wait_seconds: number(per_action, "update", wait_seconds)?,
            delete_wait_seconds: number(per_action, "delete", wait_seconds)?,
            attribute_wait_seconds: number(properties, "attr_wait_secs", 0.0)?,
            check_wait_seconds: number(properties, "constraint_prop_secs", 0.0)?,
        })
    }

    /// Returns the changed properties that force a replacement.
    fn changes_forcing_replacement(&self, state: &TestResourceState) -> Vec<PropertyPath> {
        if self.update_replace_value != state.update_replace_value {
            vec![PropertyPath::property("update_replace_value")]
        } else if self.update_replace && self.value != state.value {
            vec![PropertyPath::property("value")]
        } else {
            Vec::new()
        }
    }

    fn to_object(&self, physical_id: String, value: String) -> ObjectState {
        let state = TestResourceState {
            value: value.clone(),
            update_replace_value: self.update_replace_value.clone(),
            delete_wait_seconds: self.delete_wait_seconds,
            fail: self.fail,
        };
        ObjectState {
            physical_id,
            attributes: single_attribute("output", value.into()),
            private: to_private(&state),
            ..ObjectState::default()
        }
    }
}

fn requested_failure(ctx: &CallContext) -> Failure {
    // For a resource in a nested stack, report only the last path segment.
    let name = ctx.resource.rsplit('/').next().unwrap_or_default();
    Failure::nothing_done(
        FailureClass::Permanent,
        format!("Test Resource failed {name}"),
    )
}

async fn create(ctx: &CallContext, spec: &TestResourceSpec) -> Result<Applied, Failure> {
    wait_seconds(ctx, spec.check_wait_seconds).await?;
    wait_seconds(ctx, spec.create_wait_seconds).await?;
    if spec.fail {
        return Err(requested_failure(ctx));
    }
    wait_seconds(ctx, spec.attribute_wait_seconds).await?;
    let object = spec.to_object(id_of(ctx, None), spec.value.clone());
    Ok(Applied::Done(object))
}

async fn update(
    ctx: &CallContext,
    prior: Prior<'_>,
    spec: &TestResourceSpec,
) -> Result<Applied, Failure> {
    wait_seconds(ctx, spec.check_wait_seconds).await?;
    let state = from_private::<TestResourceState>(prior.private);
    if let Some(state) = &state {
        let because = spec.changes_forcing_replacement(state);
        if !because.is_empty() {
            return Ok(Applied::NeedsReplace { because });
        }
    }
    // As in Heat, an empty new value leaves the stored value unchanged.
    let stored_value = state.map(|state| state.value);
    let changed = stored_value.as_ref() != Some(&spec.value) && !spec.value.is_empty();
    if changed {
        wait_seconds(ctx, spec.update_wait_seconds).await?;
    }
    if spec.fail {
        return Err(requested_failure(ctx));
    }
    let value = if changed {
        spec.value.clone()
    } else {
        stored_value.unwrap_or_default()
    };
    wait_seconds(ctx, spec.attribute_wait_seconds).await?;
    let object = spec.to_object(id_of(ctx, Some(prior)), value);
    Ok(Applied::Done(object))
}

#[async_trait]
impl InternalProvider for TestResourceProvider {
    fn schemas(&self) -> &[TypeSchema] {
        &self.schemas
    }

    fn plan(&self, request: PlanRequest<'_>) -> Result<PlanResponse, Failure> {
        let Some(prior) = request.prior else {
            return Ok(PlanResponse::create());
        };
        let mut comparison = Comparison::new(&request);
        if let Some(state) = from_private::<TestResourceState>(prior.private) {
            let spec = TestResourceSpec::parse(request.properties)?;
            let on_value = if spec.update_replace {
                OnChange::Replace
            } else {
                OnChange::InPlace
            };
            comparison.property("value", on_value, || Ok(spec.value != state.value))?;
            comparison.property("update_replace_value", OnChange::Replace, || {
                Ok(spec.update_replace_value != state.update_replace_value)
            })?;
            comparison.property("fail", OnChange::InPlace, || Ok(spec.fail != state.fail))?;
            comparison.property("action_wait_secs", OnChange::InPlace, || {
                Ok(spec
                    .delete_wait_seconds
                    .total_cmp(&state.delete_wait_seconds)
                    .is_ne())
            })?;
        }
        Ok(comparison.into_plan())
    }

    async fn apply(
        &self,
        ctx: &CallContext,
        request: ApplyRequest<'_>,
    ) -> Result<Applied, Failure> {
        match request {
            ApplyRequest::Create { properties, .. } => {
                create(ctx, &TestResourceSpec::parse(properties)?).await
            }
            ApplyRequest::Update {
                prior, properties, ..
            } => update(ctx, prior, &TestResourceSpec::parse(properties)?).await,
            ApplyRequest::Delete { prior, .. } => {
                let state = from_private::<TestResourceState>(prior.private).unwrap_or_default();
                wait_seconds(ctx, state.delete_wait_seconds).await?;
                Ok(Applied::Deleted)
            }
        }
    }

    /// Imports the resource without applying the configured delays or failure.
    async fn import(
        &self,
        ctx: &CallContext,
        request: ImportRequest<'_>,
    ) -> Result<ObjectState, Failure> {
        let spec = TestResourceSpec::parse(request.properties)?;
        Ok(spec.to_object(imported_id(ctx, &request), spec.value.clone()))
    }
}
