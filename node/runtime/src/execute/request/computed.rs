//! Fills in a request's provider configuration when that configuration references resources or data
//! sources. See [`anneal_resource::computed`].

use anneal_definition::provider::{DATA_SOURCE_PREFIX, ProviderConfig};
use anneal_provider_core::{CallContext, Failure, FailureClass};
use anneal_resource::computed::{AppliedLocation, ConfigError, ConfigSources, PreparedConfig};
use anneal_resource::config::ResolvedConfig;
use anneal_resource::parameters::stored_parameters;
use anneal_statemachine::command::{ActionResult, ProbeResult, ReportedObject, Value};
use anneal_statemachine::row::Action;
use anneal_store::replica::{Replica, Rows};

use super::{LOCATION_CHANGED, ProviderEnv, ProviderRequest};
use crate::execute::call::{ProviderResponse, wait_for_abort};
use crate::execute::outcome;
use crate::execute::preflight::{ChunkProgress, LostPredecessors};

/// A provider configuration that reads other resources or data sources, and so must be evaluated
/// just before the provider call.
pub(super) struct ComputedConfig {
    declared: ProviderConfig,
    /// The provider configuration with which the object was last applied. Set only for an update,
    /// or for the probe after an interrupted update.
    applied: Option<ProviderConfig>,
    /// The address that the provider was configured to call, encoded as an attribute to store with
    /// the object.
    location: Option<Value>,
}

impl ProviderRequest {
    /// Returns whether [`Self::configure`] must run before the provider is called.
    pub(crate) fn has_computed_config(&self) -> bool {
        self.computed.is_some()
    }

    /// Loads the provider configuration `declared` into the request. If the provider cannot be
    /// called, returns the result to report instead.
    ///
    /// A configuration that references other resources or data sources is evaluated later, by
    /// [`Self::configure`].
    ///
    /// `is_previous` means that `declared` is the old configuration, from before a change of
    /// endpoint.
    pub(super) fn load_config(
        &mut self,
        rows: &Rows<'_>,
        declared: Option<ProviderConfig>,
        is_previous: bool,
    ) -> std::io::Result<Option<ActionResult>> {
        let Some(declared) = declared else {
            return Ok(None);
        };
        let applied = self
            .applied_config(rows, &declared)?
            .filter(|_| !is_previous);
        if (applied.iter().chain([&declared])).any(|it| it.computed().is_some()) {
            self.computed = Some(ComputedConfig {
                declared,
                applied,
                location: None,
            });
            return Ok(None);
        }
        let parameters = stored_parameters(rows, self.snapshot.parameters)?;
        let Some(config) = ResolvedConfig::resolve(declared, &parameters) else {
            let reason = ConfigError::MissingSecrets.to_string();
            return Ok(Some(outcome::declined(reason)));
        };
        self.config = config.for_caller(self.snapshot.caller_credentials.as_deref());
        Ok(None)
    }

    /// Returns the provider configuration with which the object was last created or updated.
    /// Returns `None` unless the action is an update, or a probe after an interrupted update.
    fn applied_config(
        &self,
        rows: &Rows<'_>,
        declared: &ProviderConfig,
    ) -> std::io::Result<Option<ProviderConfig>> {
        let assignment = &self.snapshot.assignment;
        if assignment.lost_action.unwrap_or(assignment.action) != Action::Update {
            return Ok(None);
        }
        if self.snapshot.applied_definition == assignment.definition {
            return Ok(Some(declared.clone()));
        }
        let applied = rows.definition(self.snapshot.applied_definition)?;
        Ok(applied.and_then(|it| ProviderConfig::of(&it.body).ok()?))
    }

    /// Evaluates a provider configuration that references other resources or data sources, and
    /// stores it in `ctx`.
    ///
    /// If the provider must not be called, returns `Err` with the result to report for the action.
    pub(crate) async fn configure(
        mut self,
        (env, replica): (&ProviderEnv, &Replica),
        progress: &ChunkProgress,
        ctx: &mut CallContext,
    ) -> Result<Self, ActionResult> {
        if !self.has_computed_config() {
            return Ok(self);
        }
        let is_data_source = self.definition.type_name.starts_with(DATA_SOURCE_PREFIX);
        if is_data_source && self.snapshot.assignment.action == Action::Delete {
            return Err(ActionResult::Done(ReportedObject::default()));
        }
        let prepared = match self.prepare_config(replica, progress) {
            Ok(Some(prepared)) => prepared,
            Ok(None) => return Err(outcome::needs_replacement(LOCATION_CHANGED)),
            Err(error @ ConfigError::MissingSecrets) => {
                return Err(outcome::declined(error.to_string()));
            }
            Err(error) => return Err(self.into_config_failure(error.into())),
        };
        let resolving =
            prepared.resolve_with_location((&*env.evaluator, &env.registry), &env.tokens, ctx);
        let resolved = tokio::select! {
            biased;
            resolved = resolving => resolved,
            message = wait_for_abort(ctx) => {
                Err(Failure::nothing_done(FailureClass::Transient, message))
            }
        };
        match resolved {
            Ok((resolved, location)) => {
                // Store the provider's endpoint with the object, to detect later if the endpoint
                // changes. Skip this for data sources and `external_id` objects, which are always
                // read from the current endpoint.
                let is_managed = !is_data_source && self.external_id.is_none();
                if let Some(computed) = self.computed.as_mut().filter(|_| is_managed) {
                    computed.location = location.into_attribute();
                }
                ctx.config = resolved.config.clone();
                self.config = resolved;
                Ok(self)
            }
            Err(failure) => Err(self.into_config_failure(failure)),
        }
    }

    /// Prepares the provider configuration for this action. Returns `None` if an update cannot
    /// proceed, because the new configuration points to a different location than that of the
    /// existing object.
    fn prepare_config(
        &mut self,
        replica: &Replica,
        progress: &ChunkProgress,
    ) -> Result<Option<PreparedConfig>, ConfigError> {
        let computed = self.computed.as_ref().expect("the caller has checked");
        let assignment = &self.snapshot.assignment;
        let parameters = stored_parameters(&replica.rows().newest(), self.snapshot.parameters);
        let desired = ConfigSources {
            replica,
            evaluator: &*self.evaluator,
            stack: assignment.stack,
            parameters: &parameters.map_err(|_| ConfigError::MissingSecrets)?,
            applied_to: None,
            new_values: Some(&progress.produced),
        };
        let existing = ConfigSources {
            applied_to: Some(assignment.instance),
            new_values: None,
            ..desired
        };
        let prepare_update = || -> Result<_, ConfigError> {
            let location = AppliedLocation::load(replica, assignment.instance)?;
            Ok(Some(
                desired.prepare(&computed.declared)?.requiring(location),
            ))
        };
        let Some(applied) = &computed.applied else {
            return match assignment.action {
                Action::Create => desired.prepare(&computed.declared).map(Some),
                Action::Update => prepare_update(),
                Action::Delete | Action::Probe => existing.prepare(&computed.declared).map(Some),
            };
        };
        let now = desired.public(&computed.declared)?;
        // If the previously applied configuration can no longer be evaluated, the object's location
        // is unknown. Assume that it has not changed.
        let before = existing.public(applied);
        if !before.is_ok_and(|before| before.contradicts(&now)) {
            return prepare_update();
        }
        if assignment.action == Action::Update {
            return Ok(None);
        }
        // The action is a probe, and the interrupted update changed the provider's endpoint. Read
        // the object from the old endpoint, where it still lives. Discard the update's inputs, so
        // that the object is not mistaken for the update's result.
        let prepared = existing.prepare(applied)?;
        self.discard_target();
        Ok(Some(prepared))
    }

    fn into_config_failure(self, failure: Failure) -> ActionResult {
        match self.snapshot.assignment.action {
            Action::Probe
                if self.snapshot.lost_predecessors == Some(LostPredecessors::NeverCreated) =>
            {
                ActionResult::Probed(ProbeResult::Absent)
            }
            Action::Probe => self.into_result(ProviderResponse::Observed(Err(failure))),
            _ => self.into_result(ProviderResponse::Applied(Err(failure))),
        }
    }

    /// Returns a closure that post-processes the call's result, for providers whose configuration
    /// reads other resources or data sources.
    ///
    /// The closure adds the provider's endpoint to the reported attributes. This is necessary after
    /// every call, because reported attributes replace the stored attributes. After a failure, the
    /// closure also discards the stack's cached tokens, so that the retry gets new credentials.
    pub(crate) fn after_computed_call<'e>(
        &self,
        env: &'e ProviderEnv,
    ) -> impl FnOnce(&mut ActionResult) + use<'e> {
        let assignment = &self.snapshot.assignment;
        let (stack, is_computed) = (assignment.stack, self.has_computed_config());
        let location = self.computed.as_ref().and_then(|it| it.location.clone());
        move |result| {
            if let Some(values) = outcome::values_of(result) {
                values.extend(location);
            }
            let has_failed = matches!(
                result,
                ActionResult::Failed(_) | ActionResult::Indeterminate { .. }
            );
            if is_computed && has_failed {
                env.tokens.discard(stack);
            }
        }
    }
}
