//! Software deployments: publish a config and its input values to the agent on a server, then wait
//! for the agent to signal the result.
//!
//! The pending configs are exposed in the `deployments` attribute. This module does not define how
//! agents fetch them.

mod derive;
mod lifecycle;
mod outcome;
mod rollout;
mod schema;
mod state;

use async_trait::async_trait;
use serde_json::Value;

use self::derive::{DeployAction, DeploymentSpec, declared, has_replacing_input};
use self::lifecycle::{SuspensionRequest, follow_suspension};
use self::outcome::{evaluate_signals, is_complete};
use self::rollout::{PreviousDeployment, deploy};
use self::schema::{TYPES, is_group};
use self::state::DeploymentState;
use super::internal::InternalProvider;
use super::{id_of, imported_id};
use anneal_provider_core::call::CallContext;
use anneal_provider_core::compare::Comparison;
use anneal_provider_core::failure::Failure;
use anneal_provider_core::path::PropertyPath;
use anneal_provider_core::read_values::from_private;
use anneal_provider_core::request::{
    Applied, ApplyRequest, ContinueDeleteRequest, Diagnostic, ImportRequest, ObjectState,
    PlanRequest, PlanResponse, Prior, Signal, Values,
};
use anneal_provider_core::schema::{OnChange, SUSPENDED, TypeSchema};

const INPUT_VALUES: &str = "input_values";

/// The provider of `OS::Heat::SoftwareDeployment` and related types.
pub struct DeploymentProvider {
    schemas: Vec<TypeSchema>,
}

impl Default for DeploymentProvider {
    fn default() -> Self {
        Self {
            schemas: TYPES.map(schema::schema).into(),
        }
    }
}

fn is_suspended(properties: &Values) -> bool {
    properties.get(SUSPENDED) == Some(&Value::Bool(true))
}

/// Returns whether the deployment must be replaced instead of updated, because an input that is
/// marked `replace_on_change` has a new value.
fn is_replaced_by_input(state: &DeploymentState, properties: &Values) -> bool {
    let published = state.run.configs.get("");
    published.is_some_and(|config| has_replacing_input(properties, config))
}

fn applied(object: ObjectState, is_complete: bool) -> Applied {
    if is_complete {
        Applied::Done(object)
    } else {
        Applied::Waits {
            made: object,
            longest: None,
        }
    }
}

fn create(
    ctx: &CallContext,
    (type_name, properties): (&str, &Values),
    physical_id: String,
) -> Result<Applied, Failure> {
    let spec = DeploymentSpec::parse(ctx, (type_name, properties))?;
    let mut state = DeploymentState::new(ctx, (type_name, properties), &spec, None)?;
    state.is_suspended = is_suspended(properties);
    let is_complete = deploy(ctx, &mut state, &spec, None)?.is_some();
    let object = state.to_object(physical_id, Values::new());
    Ok(applied(object, is_complete))
}

impl DeploymentProvider {
    fn schema(&self, type_name: &str) -> &TypeSchema {
        let mut schemas = self.schemas.iter();
        let schema = schemas.find(|schema| schema.name == type_name);
        schema.unwrap_or(&self.schemas[0])
    }

    /// Handles an update in two steps. First, the servers run the config for `CREATE` or `UPDATE`,
    /// which may span several calls. Once they have finished, the deployment is suspended or
    /// resumed if the properties ask for that.
    fn update(
        &self,
        ctx: &CallContext,
        (type_name, properties): (&str, &Values),
        prior: Prior<'_>,
        signals: Option<&[Signal]>,
    ) -> Result<Applied, Failure> {
        let physical_id = id_of(ctx, Some(prior));
        let Some(previous) = from_private::<DeploymentState>(prior.private) else {
            return create(ctx, (type_name, properties), physical_id);
        };
        let declared = declared(properties);
        let (schema, is_group) = (self.schema(type_name), is_group(type_name));
        let digests = previous.applied_for(&declared);
        let mut because = digests.changes_forcing_replacement(schema, &declared);
        if is_replaced_by_input(&previous, properties) {
            because.push(PropertyPath::property(INPUT_VALUES));
        }
        if !because.is_empty() {
            return Ok(Applied::NeedsReplace { because });
        }
        let changed = digests.changed(schema, &declared);
        let spec = DeploymentSpec::parse(ctx, (type_name, properties))?;
        let mut state = DeploymentState::new(ctx, (type_name, properties), &spec, Some(&previous))?;
        let attributes = prior.attributes.cloned().unwrap_or_default();
        let is_done =
            !spec.awaits_signal || previous.run.configs.is_empty() || is_complete(&attributes);
        let results = if changed.is_empty() && (is_done || signals.is_some()) {
            state.run = previous.run.clone();
            state.lifecycle.clone_from(&previous.lifecycle);
            if is_done {
                Some(attributes)
            } else {
                evaluate_signals(signals.unwrap_or_default(), &state.run, is_group)?
            }
        } else {
            let before = PreviousDeployment {
                state: &previous,
                signals: signals.filter(|_| !is_done),
                results: is_done.then_some(&attributes),
                only_servers_changed: !changed.is_empty()
                    && changed.iter().all(|path| path.top() == Some("servers")),
                is_group,
            };
            deploy(ctx, &mut state, &spec, Some(&before))?
        };
        let suspension = SuspensionRequest {
            is_suspended: is_suspended(properties),
            is_ordered: previous.runs_on_suspend,
            signals,
            is_group,
        };
        let is_complete =
            results.is_some() && follow_suspension(ctx, &mut state, &spec, &suspension)?;
        let object = state.to_object(physical_id, results.unwrap_or_default());
        Ok(applied(object, is_complete))
    }
}

#[async_trait]
impl InternalProvider for DeploymentProvider {
    fn schemas(&self) -> &[TypeSchema] {
        &self.schemas
    }

    fn validate(
        &self,
        type_name: &str,
        properties: &Values,
        unknown: &[PropertyPath],
    ) -> Vec<Diagnostic> {
        let mut diagnostics = self.schema(type_name).check(properties, unknown);
        let actions = properties.get("actions").and_then(Value::as_array);
        for (index, action) in actions.into_iter().flatten().enumerate() {
            let path = PropertyPath::property("actions").index(index);
            if DeployAction::parse(action).is_none() && !unknown.contains(&path) {
                let message =
                    format!("{action}: expected CREATE, UPDATE, DELETE, SUSPEND or RESUME");
                diagnostics.push(Diagnostic { path, message });
            }
        }
        diagnostics
    }

    fn plan(&self, request: PlanRequest<'_>) -> Result<PlanResponse, Failure> {
        let Some(prior) = request.prior else {
            return Ok(PlanResponse::create());
        };
        let schema = self.schema(request.type_name);
        let properties = declared(request.properties);
        let mut comparison = Comparison::new(&request);
        if let Some(state) = from_private::<DeploymentState>(prior.private) {
            comparison.recorded(
                &state.applied_for(&properties),
                schema,
                &properties,
                |name| schema.effect_of_change(name),
            );
            comparison.property(INPUT_VALUES, OnChange::Replace, || {
                Ok(is_replaced_by_input(&state, &properties))
            })?;
        }
        Ok(comparison.into_plan())
    }

    async fn apply(
        &self,
        ctx: &CallContext,
        request: ApplyRequest<'_>,
    ) -> Result<Applied, Failure> {
        let type_name = request.type_name();
        match request {
            ApplyRequest::Create { properties, .. } => {
                create(ctx, (type_name, properties), id_of(ctx, None))
            }
            ApplyRequest::Update {
                prior,
                properties,
                heard: received,
                ..
            } => {
                let signals = received.map(|received| received.signals);
                self.update(ctx, (type_name, properties), prior, signals)
            }
            ApplyRequest::Delete { prior, .. } => Ok(lifecycle::start_delete(ctx, prior)),
        }
    }

    async fn continue_delete(
        &self,
        ctx: &CallContext,
        request: ContinueDeleteRequest<'_>,
    ) -> Result<Applied, Failure> {
        lifecycle::continue_delete(ctx, request)
    }

    /// Imports the deployment as already completed. Nothing runs on the servers until the
    /// deployment's next action, such as an update.
    async fn import(
        &self,
        ctx: &CallContext,
        request: ImportRequest<'_>,
    ) -> Result<ObjectState, Failure> {
        let (type_name, properties) = (request.type_name, request.properties);
        let spec = DeploymentSpec::parse(ctx, (type_name, properties))?;
        let mut state = DeploymentState::new(ctx, (type_name, properties), &spec, None)?;
        state.is_suspended = is_suspended(properties);
        // Parse the deployment's outputs from the stack export. They are stored as a JSON string,
        // because Heat's `resource_data` holds only strings.
        let exported = from_private::<Values>(request.private).unwrap_or_default();
        let text = exported.get("output_values").and_then(Value::as_str);
        let outputs = serde_json::from_str(text.unwrap_or_default()).unwrap_or_default();
        Ok(state.to_object(imported_id(ctx, &request), outputs))
    }
}
