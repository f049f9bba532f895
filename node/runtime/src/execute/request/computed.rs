//! Completes a request whose provider configuration reads resources or data sources. See
//! [`anneal_resource::computed`].

use anneal_definition::provider::{DATA_SOURCE_PREFIX, ProviderConfig};
use anneal_provider::{CallContext, Failure, FailureClass};
use anneal_resource::computed::{ConfigError, ConfigSources, PreparedConfig};
use anneal_resource::config::ResolvedConfig;
use anneal_resource::parameters::stored_parameters;
use anneal_statemachine::command::{ActionResult, ProbeResult, ReportedObject};
use anneal_statemachine::row::Action;
use anneal_store::replica::{Replica, Rows};

use super::{LOCATION_CHANGED, ProviderEnv, ProviderRequest};
use crate::execute::call::{ProviderResponse, wait_for_abort};
use crate::execute::outcome;
use crate::execute::preflight::{ChunkProgress, LostPredecessors};

/// A provider configuration that is evaluated just before the call.
pub(super) struct ComputedConfig {
    declared: ProviderConfig,
    /// The configuration that was last applied, for an update or its probe.
    applied: Option<ProviderConfig>,
    /// Whether an expression selects the object's location.
    selects_location: bool,
}

impl ProviderRequest {
    /// Returns whether [`Self::configure`] must run before the provider is called.
    pub(crate) fn has_computed_config(&self) -> bool {
        self.computed.is_some()
    }

    /// Resolves a constant provider configuration, and leaves a computed one to
    /// [`Self::configure`]. If `is_previous`, `declared` is the configuration of the object's old
    /// location. Returns the action's result if the provider cannot be called.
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
                selects_location: false,
            });
            return Ok(None);
        }
        let parameters = stored_parameters(rows, self.snapshot.parameters)?;
        let Some(config) = ResolvedConfig::resolve(declared, &parameters) else {
            let reason = ConfigError::MissingSecrets.to_string();
            return Ok(Some(outcome::declined(reason)));
        };
        self.config = config;
        Ok(None)
    }

    /// Returns the provider configuration that the object was last applied with, if the action is
    /// an update or its probe.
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

    /// Evaluates a computed provider configuration, and stores the result in `ctx`. Returns the
    /// action's result instead of the request if the provider must not be called.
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
        let resolving = prepared.resolve((&*env.evaluator, &env.registry), &env.tokens, ctx);
        let resolved = tokio::select! {
            biased;
            resolved = resolving => resolved,
            message = wait_for_abort(ctx) => {
                Err(Failure::nothing_done(FailureClass::Transient, message))
            }
        };
        match resolved {
            Ok(resolved) => {
                ctx.config = resolved.config.clone();
                self.config = resolved;
                Ok(self)
            }
            Err(failure) => Err(self.into_config_failure(failure)),
        }
    }

    /// Returns `None` if an update would move the object to another location.
    fn prepare_config(
        &mut self,
        replica: &Replica,
        progress: &ChunkProgress,
    ) -> Result<Option<PreparedConfig>, ConfigError> {
        let computed = self.computed.as_mut().expect("the caller has checked");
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
        let Some(applied) = &computed.applied else {
            let sources = match assignment.action {
                Action::Create | Action::Update => desired,
                Action::Delete | Action::Probe => existing,
            };
            return sources.prepare(&computed.declared).map(Some);
        };
        let now = desired.public(&computed.declared)?;
        computed.selects_location = now.has_computed_location();
        // An expression that has become invalid does not tell where the object is.
        let before = existing.public(applied);
        if !before.is_ok_and(|before| before.contradicts(&now)) {
            return desired.prepare(&computed.declared).map(Some);
        }
        if assignment.action == Action::Update {
            return Ok(None);
        }
        // The probe reads the object's old location, so it cannot find the lost update's result.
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

    /// Returns a function that adjusts the result of a call with a computed configuration.
    ///
    /// A source can change its value in place, so an object that an update does not find may still
    /// exist at the previous address. Giving up such an object is a replacement, which needs
    /// consent. After a failure, the retry gets new tokens.
    pub(crate) fn after_computed_call<'e>(
        &self,
        env: &'e ProviderEnv,
    ) -> impl FnOnce(&mut ActionResult) + use<'e> {
        let assignment = &self.snapshot.assignment;
        let (stack, is_computed) = (assignment.stack, self.has_computed_config());
        let may_have_moved = assignment.action == Action::Update
            && self.computed.as_ref().is_some_and(|it| it.selects_location);
        move |result| match result {
            ActionResult::Gone if may_have_moved => {
                *result = ActionResult::NeedsReplace {
                    reason: "the object is not found at the provider's current address".into(),
                    is_repair: false,
                    is_requested: false,
                    may_share_name: true,
                    cascade: Vec::new(),
                };
            }
            ActionResult::Failed(_) | ActionResult::Indeterminate { .. } if is_computed => {
                env.tokens.discard(stack);
            }
            _ => {}
        }
    }
}
