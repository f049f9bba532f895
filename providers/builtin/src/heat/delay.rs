//! `OS::Heat::Delay`: adds a delay to a create or delete.

use async_trait::async_trait;
use rand::RngExt;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::internal::{InternalProvider, plan_by_digests};
use super::{id_of, imported_id, mark_internal};
use anneal_provider_core::call::CallContext;
use anneal_provider_core::compare::PropertyDigests;
use anneal_provider_core::failure::Failure;
use anneal_provider_core::path::PropertyPath;
use anneal_provider_core::read_values::{from_private, given, number, to_private};
use anneal_provider_core::request::{
    Applied, ApplyRequest, Diagnostic, ImportRequest, ObjectState, PlanRequest, PlanResponse,
    Prior, Values,
};
use anneal_provider_core::schema::{Kind, Nested, OnChange, PropertySchema, TypeSchema};
use anneal_provider_core::wait::wait_seconds;

const CREATE: &str = "CREATE";
const DELETE: &str = "DELETE";

/// The provider of `OS::Heat::Delay`.
pub struct DelayProvider {
    schemas: Vec<TypeSchema>,
}

impl Default for DelayProvider {
    fn default() -> Self {
        let seconds = |name: &str, description: &str| {
            PropertySchema::new(name, &[Kind::Number], description).at_least(0.0)
        };
        let mut schema = TypeSchema::new(
            "OS::Heat::Delay",
            "Waits for a given time when it is created or deleted, to add a delay between other \
             resources.",
        );
        schema.properties = vec![
            seconds("min_wait", "The minimum delay, in seconds.").default(0),
            seconds(
                "max_jitter",
                "Adds a random delay to `min_wait`, of up to `max_jitter` times \
                 `jitter_multiplier` seconds.",
            )
            .default(0),
            seconds(
                "jitter_multiplier",
                "The factor by which the random delay (`max_jitter`) is multiplied.",
            )
            .default(1.0),
            PropertySchema::new(
                "actions",
                &[Kind::List],
                "The actions to delay: CREATE, DELETE or both.",
            )
            .default(json!([CREATE]))
            .nested(Nested::EachOf(vec![Kind::String])),
        ];
        schema.known_elsewhere = true;
        mark_internal(&mut schema);
        Self {
            schemas: vec![schema],
        }
    }
}

/// The parsed properties. Stored as private data, because a delete also needs the delay.
#[derive(Clone, Debug, Serialize, Deserialize)]
struct DelaySpec {
    min_wait_seconds: f64,
    max_jitter_seconds: f64,
    on_create: bool,
    on_delete: bool,
    made_of: PropertyDigests,
}

impl DelaySpec {
    fn parse(properties: &Values) -> Result<Self, Failure> {
        let invalid = validate_actions(properties);
        if let Some(diagnostic) = invalid.first() {
            return Err(Failure::refused(format!(
                "property `{}`: {}",
                diagnostic.path, diagnostic.message
            )));
        }
        let actions = actions(properties);
        Ok(Self {
            min_wait_seconds: number(properties, "min_wait", 0.0)?,
            max_jitter_seconds: number(properties, "max_jitter", 0.0)?
                * number(properties, "jitter_multiplier", 1.0)?,
            on_create: actions.iter().any(|action| action == CREATE),
            on_delete: actions.iter().any(|action| action == DELETE),
            made_of: PropertyDigests::of(properties),
        })
    }

    async fn wait(&self, ctx: &CallContext) -> Result<(), Failure> {
        let jitter = rand::rng().random::<f64>() * self.max_jitter_seconds;
        wait_seconds(ctx, self.min_wait_seconds + jitter).await
    }

    fn to_applied(&self, physical_id: String, ctx: &CallContext) -> Applied {
        Applied::Done(self.to_object(physical_id, ctx))
    }

    fn to_object(&self, physical_id: String, ctx: &CallContext) -> ObjectState {
        // In Heat, a Delay has no physical id, so `get_resource` returns the resource name.
        let reference_id = Some(ctx.resource.to_string());
        ObjectState {
            physical_id,
            reference_id,
            private: to_private(self),
            ..ObjectState::default()
        }
    }
}

fn actions(properties: &Values) -> Vec<Value> {
    given(properties, "actions")
        .and_then(Value::as_array)
        .cloned()
        .unwrap_or_else(|| vec![CREATE.into()])
}

fn validate_actions(properties: &Values) -> Vec<Diagnostic> {
    let invalid = |(index, action): (usize, &Value)| {
        let message = match action.as_str()? {
            CREATE | DELETE => return None,
            "SUSPEND" | "RESUME" => {
                "SUSPEND and RESUME are not supported; use CREATE or DELETE".to_owned()
            }
            other => format!("`{other}` is not one of {CREATE}, {DELETE}"),
        };
        Some(Diagnostic {
            path: PropertyPath::property("actions").index(index),
            message,
        })
    };
    actions(properties)
        .iter()
        .enumerate()
        .filter_map(invalid)
        .collect()
}

#[async_trait]
impl InternalProvider for DelayProvider {
    fn schemas(&self) -> &[TypeSchema] {
        &self.schemas
    }

    fn validate(
        &self,
        _type_name: &str,
        properties: &Values,
        unknown: &[PropertyPath],
    ) -> Vec<Diagnostic> {
        let mut diagnostics = self.schemas[0].check(properties, unknown);
        diagnostics.extend(validate_actions(properties));
        diagnostics
    }

    fn plan(&self, request: PlanRequest<'_>) -> Result<PlanResponse, Failure> {
        Ok(plan_by_digests(
            &request,
            &self.schemas[0],
            OnChange::InPlace,
            |state: DelaySpec| state.made_of,
        ))
    }

    async fn apply(
        &self,
        ctx: &CallContext,
        request: ApplyRequest<'_>,
    ) -> Result<Applied, Failure> {
        match request {
            ApplyRequest::Create { properties, .. } => {
                let spec = DelaySpec::parse(properties)?;
                if spec.on_create {
                    spec.wait(ctx).await?;
                }
                Ok(spec.to_applied(id_of(ctx, None), ctx))
            }
            ApplyRequest::Update {
                prior, properties, ..
            } => {
                let physical_id = id_of(ctx, Some(prior));
                Ok(DelaySpec::parse(properties)?.to_applied(physical_id, ctx))
            }
            ApplyRequest::Delete { prior, .. } => {
                if let Some(spec) =
                    from_private::<DelaySpec>(prior.private).filter(|spec| spec.on_delete)
                {
                    spec.wait(ctx).await?;
                }
                Ok(Applied::Deleted)
            }
        }
    }

    fn reference_id(&self, ctx: &CallContext, _prior: Prior<'_>) -> Option<String> {
        Some(ctx.resource.to_string())
    }

    /// Imports the resource without waiting, as if its delay had already passed.
    async fn import(
        &self,
        ctx: &CallContext,
        request: ImportRequest<'_>,
    ) -> Result<ObjectState, Failure> {
        let spec = DelaySpec::parse(request.properties)?;
        Ok(spec.to_object(imported_id(ctx, &request), ctx))
    }
}
