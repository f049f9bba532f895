//! Plans and applies changes to a single resource through its provider plugin.
//!
//! Only the provider's plan decides whether an object differs from its configuration, because a
//! state contains many values that the provider has added or normalized.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use anneal_provider_core::{
    Applied, CallContext, Failure, FailureClass, PlannedAction, PropertyPath, Values, shown_id,
};
use bytes::Bytes;

use crate::call_error::CallError;
use crate::client::{ApplyCall, CallLease};
use crate::diagnostics::{
    apply_failure, call_failure, error_summary, format_problems, provider_failure,
};
use crate::plan::{differences, normalised, plan_faults, proposed, replacement_paths};
use crate::realm::Realm;
use crate::schema::{Block, Schema};
use crate::session::{Session, Sessions};
use crate::stored::{NamedFile, ReplaceGuard, StoredObject, UnfinishedUpdate};
use crate::typed::configuration;
use crate::value::{Malformed, Type, Value, ValueExt as _, null};
use crate::wire::{
    ApplyResourceChangeRequest, ApplyResourceChangeResponse, ClientCapabilities, DynamicValue,
    PlanResourceChangeRequest, RawState, ResourceIdentityData, UpgradeResourceStateRequest,
    ValidateConfigRequest,
};

mod accept;
mod account;
mod candidates;
mod current;
mod deletion;
mod evidence;
mod existing;
mod guard;
mod identity;
mod leftover;
mod lookup;
mod lost;
mod read;
mod recovery;
mod repeatable;
mod report;
mod result;
mod retry;
mod search;
mod stopped_delete;
mod unfinished_update;

pub use self::account::arn_account;
pub use self::repeatable::probe_may_create;

/// The optional protocol features that Anneal advertises to providers.
///
/// Write-only attributes are supported and never stored. A provider may not postpone (defer) a
/// change, and must return an error instead.
pub(crate) const CLIENT_CAPABILITIES: ClientCapabilities = ClientCapabilities {
    deferral_allowed: false,
    write_only_attributes_allowed: true,
};

/// The context for operating on a single resource: the session with its configured provider plugin,
/// the schema of its type, and the current call.
pub(crate) struct Resource<'a> {
    pub(crate) sessions: &'a Sessions,
    pub(crate) session: Arc<Session>,
    /// The provider's name for the resource type.
    pub(crate) type_name: &'a str,
    pub(crate) schema: Arc<Schema>,
    /// The type of the resource's state, derived from its schema.
    pub(crate) state_type: Type,
    /// The instance id, which distinguishes objects that have the same provider-assigned id.
    pub(crate) instance: &'a str,
    /// The context of the current call, or `None` during a preview.
    pub(crate) ctx: Option<&'a CallContext>,
    /// The region, project or account that the provider targets during this call.
    pub(crate) realm: Realm,
    /// Whether the provider configuration now targets a different region, project or account. The
    /// object itself is still in the original location, which `realm` holds.
    pub(crate) is_moved: bool,
    /// Whether the resource belongs to a Terraform configuration.
    pub(crate) is_hcl: bool,
    pub(crate) provider_meta: Option<DynamicValue>,
    /// Whether the plugin has exited during one of this resource's read-only calls.
    pub(crate) has_crashed: AtomicBool,
}

/// The decoded state of an existing object, with the provider's private data.
pub(crate) struct ExistingObject {
    pub(crate) state: Value,
    /// The state that the object would have if the last update took effect despite failing. In that
    /// case, `state` holds the values from before the update.
    unconfirmed: Option<Value>,
    unfinished_update: Option<UnfinishedUpdate>,
    guard: Option<ReplaceGuard>,
    files: Vec<NamedFile>,
    private: Bytes,
    identity: Option<ResourceIdentityData>,
    is_tainted: bool,
    /// The idempotency key of the call that produced this state. Empty once the call's response has
    /// been persisted.
    key: String,
}

/// A change that the provider has planned.
pub(crate) struct ResourcePlan {
    pub(crate) state: Value,
    /// The planned state exactly as the provider encoded it. The apply request uses this form,
    /// because normalisation would change the meaning for the provider.
    wire_state: Option<DynamicValue>,
    private: Bytes,
    identity: Option<ResourceIdentityData>,
    /// The properties whose changes force a replacement.
    pub(crate) requires_replace: Vec<PropertyPath>,
    /// The state that the plan starts from; null for a create.
    prior: Value,
    pub(crate) config: Value,
}

impl Resource<'_> {
    fn provider(&self) -> &str {
        &self.session.program.name
    }

    /// Converts the error from a read-only call, and drops the session if the connection is broken.
    fn call_failure(&self, error: &CallError) -> Failure {
        let has_crashed = matches!(error, CallError::Gone { begun: true, .. });
        self.has_crashed.fetch_or(has_crashed, Ordering::Relaxed);
        self.sessions.drop_if_broken(&self.session, error);
        call_failure(self.provider(), error)
    }

    /// Returns whether the member of this call is shutting down, and so stops its plugins' changes.
    fn is_stopping(&self) -> bool {
        (self.ctx).is_some_and(|ctx| self.sessions.running.is_stopping(ctx))
    }

    fn malformed(&self, error: &Malformed) -> Failure {
        let message = format!("{}: {}: {error}", self.provider(), self.type_name);
        Failure::nothing_done(FailureClass::Permanent, message)
    }

    fn refused(&self, reason: &str) -> Failure {
        Failure::refused(format!("{}: {reason}", self.provider()))
    }

    fn wire(&self, value: &Value) -> Result<Option<DynamicValue>, Failure> {
        let value = value.to_wire(&self.state_type);
        value.map(Some).map_err(|error| self.malformed(&error))
    }

    fn read_wire(&self, value: Option<&DynamicValue>) -> Result<Value, Failure> {
        let value =
            Value::from_wire(value, &self.state_type).map_err(|error| self.malformed(&error))?;
        Ok(normalised(&self.schema.block, &value))
    }

    /// Converts template properties into the provider's configuration value.
    pub(crate) fn config(
        &self,
        properties: &Values,
        unknown: &[PropertyPath],
    ) -> Result<Value, Failure> {
        configuration(&self.schema.block, properties, unknown)
            .map_err(|found| Failure::refused(format_problems(&found)))
    }

    /// Decodes a stored object and upgrades the state to the provider's current schema.
    pub(crate) async fn load_stored(
        &self,
        stored: &StoredObject,
    ) -> Result<ExistingObject, Failure> {
        // Reject states written by a newer provider. An older provider would silently drop or
        // misread attributes, and then plan from the wrong state.
        if stored.schema_version > self.schema.version {
            return Err(self.refused(&format!(
                "the state of this {} was written by a newer provider version (schema version {}; \
                 this provider supports up to {}). Select the newer version in `providers`",
                self.type_name, stored.schema_version, self.schema.version
            )));
        }
        let state = self.upgrade(stored.schema_version, &stored.state).await?;
        let unconfirmed = if stored.unconfirmed.is_empty() {
            None
        } else {
            Some(
                self.upgrade(stored.schema_version, &stored.unconfirmed)
                    .await?,
            )
        };
        self.with_states(stored, state, unconfirmed).await
    }

    /// Completes the decoded states of `stored` with the rest of the record.
    async fn with_states(
        &self,
        stored: &StoredObject,
        state: Value,
        unconfirmed: Option<Value>,
    ) -> Result<ExistingObject, Failure> {
        if !stored.key.is_empty() {
            self.session.acknowledge(&stored.key).await;
        }
        Ok(ExistingObject {
            state,
            unconfirmed,
            unfinished_update: stored.unfinished_update.clone(),
            guard: stored.guard.clone(),
            files: stored.files.clone(),
            private: stored.private.clone(),
            identity: self.load_identity(stored).await?,
            is_tainted: stored.is_tainted,
            key: String::new(),
        })
    }

    async fn upgrade(&self, version: i64, state: &str) -> Result<Value, Failure> {
        let request = UpgradeResourceStateRequest {
            type_name: self.type_name.to_owned(),
            version,
            raw_state: Some(RawState::new(state.to_owned())),
        };
        let response = self.session.client.upgrade_state(&request).await;
        let response = response.map_err(|error| self.call_failure(&error))?;
        if let Some(provider_error) = error_summary(&response.diagnostics) {
            return Err(self.refused(&format!(
                "cannot upgrade the stored state: {provider_error}"
            )));
        }
        let upgraded = self.read_wire(response.upgraded_state.as_ref())?;
        // Fail if the provider upgraded a non-null state to null. A refresh that starts from a null
        // state would wrongly report the object as deleted.
        if upgraded.is_null() && state != "null" {
            return Err(
                self.refused("cannot upgrade the stored state: the provider returned a null state")
            );
        }
        Ok(upgraded)
    }

    /// Asks the provider to validate a fully known configuration.
    async fn validate(&self, config: &Value) -> Result<(), Failure> {
        let request = ValidateConfigRequest {
            type_name: self.type_name.to_owned(),
            config: self.wire(config)?,
            client_capabilities: Some(CLIENT_CAPABILITIES),
        };
        let response = self.session.client.validate_resource(&request).await;
        let response = response.map_err(|error| self.call_failure(&error))?;
        match error_summary(&response.diagnostics) {
            Some(provider_error) => Err(self.refused(&provider_error)),
            None => Ok(()),
        }
    }

    /// Asks the provider to plan the change from `prior`, which is null for a create, to `config`.
    async fn plan_from(
        &self,
        prior: &Value,
        object: Option<&ExistingObject>,
        config: Value,
    ) -> Result<ResourcePlan, Failure> {
        let proposed = proposed(&self.schema.block, prior, &config);
        let request = PlanResourceChangeRequest {
            type_name: self.type_name.to_owned(),
            prior_state: self.wire(prior)?,
            proposed_new_state: self.wire(&proposed)?,
            config: self.wire(&config)?,
            prior_private: object.map(|it| it.private.clone()).unwrap_or_default(),
            client_capabilities: Some(CLIENT_CAPABILITIES),
            provider_meta: self.provider_meta.clone(),
            prior_identity: object.and_then(|it| it.identity.clone()),
        };
        let response = self.session.client.plan(&request).await;
        let response = response.map_err(|error| self.call_failure(&error))?;
        if let Some(provider_error) = error_summary(&response.diagnostics) {
            return Err(provider_failure(self.provider(), &provider_error));
        }
        let state = self.read_wire(response.planned_state.as_ref())?;
        // Applying a null state would delete the object, so reject it even from legacy SDK
        // providers, whose other plan violations are tolerated.
        if state.is_null() || response.deferred.is_some() {
            return Err(self.refused("the provider returned no plan"));
        }
        let faults = plan_faults(&self.schema.block, prior, &config, &state);
        if let (false, Some(fault)) = (response.legacy_type_system, faults.first()) {
            return Err(self.refused(&format!("the provider produced an invalid plan: {fault}")));
        }
        let because = if prior.is_null() {
            Vec::new()
        } else {
            replacement_paths(
                &self.schema.block,
                prior,
                &state,
                &response.requires_replace,
            )
        };
        Ok(ResourcePlan {
            state,
            wire_state: response.planned_state,
            private: response.planned_private,
            identity: response.planned_identity.or(request.prior_identity),
            requires_replace: because,
            prior: prior.clone(),
            config,
        })
    }

    /// Classifies a plan as a create, update, replacement or no-op.
    pub(crate) fn preview(
        &self,
        object: Option<&ExistingObject>,
        planned: &ResourcePlan,
    ) -> PlannedAction {
        let Some(object) = object else {
            return PlannedAction::Create;
        };
        if self.is_moved {
            return PlannedAction::Replace {
                because: vec![realm_path()],
            };
        }
        if object.is_tainted {
            return PlannedAction::Replace {
                because: Vec::new(),
            };
        }
        if !planned.requires_replace.is_empty() {
            return PlannedAction::Replace {
                because: planned.requires_replace.clone(),
            };
        }
        let changed = differences(&self.schema.block, &planned.prior, &planned.state);
        if changed.is_empty() {
            PlannedAction::Nothing
        } else {
            PlannedAction::Update {
                changed: changed.into_iter().map(|(path, _, _)| path).collect(),
            }
        }
    }

    /// Returns the planned attributes that are already known and not secret. A preview uses these
    /// values for the resources that reference this resource.
    pub(crate) fn known_attributes(&self, planned: &ResourcePlan) -> Values {
        let Some(attributes) = planned.state.as_entries() else {
            return Values::new();
        };
        let secret = secret_attributes(&self.schema.block);
        let known = attributes
            .iter()
            .filter(|(name, it)| it.is_wholly_known() && !secret.iter().any(|it| **it == ***name));
        known
            .map(|(name, value)| (name.to_string(), value.to_json()))
            .collect()
    }

    pub(crate) async fn create(&self, key: &str, properties: &Values) -> Result<Applied, Failure> {
        let config = self.config(properties, &[])?;
        self.validate(&config).await?;
        let planned = self.plan(None, config).await?;
        let tagged = self.prepare_recovery(key, &planned).await?;
        let response = self.apply(key, tagged.as_ref().unwrap_or(&planned)).await?;
        (self.apply_result(key, None, &planned, &response)).map(Applied::Done)
    }

    pub(crate) async fn update(
        &self,
        key: &str,
        known: ExistingObject,
        properties: &Values,
    ) -> Result<Applied, Failure> {
        let config = self.config(properties, &[])?;
        self.validate(&config).await?;
        // For a tainted object, check that replacement is allowed before refreshing. The stored
        // state is inconsistent, so the refresh could wrongly report the object as gone. The engine
        // would then create a new object and leak the old object.
        if known.is_tainted {
            self.check_replaceable(&known, &config)?;
        }
        let Some((mut object, planned)) = self.plan_update(&known, config).await? else {
            return Ok(Applied::Gone);
        };
        let planned = self.plan_repeat(&object, planned).await?;
        match self.preview(Some(&object), &planned) {
            PlannedAction::Replace { because } => {
                self.check_replaceable(&object, &planned.config)?;
                // The old object may be deleted first, so check now that its replacement can be
                // planned.
                if !self.is_moved {
                    self.plan(None, planned.config).await?;
                }
                Ok(Applied::NeedsReplace { because })
            }
            PlannedAction::Nothing => {
                (object.unconfirmed, object.guard) = (None, None);
                Ok(Applied::Done(self.to_object(&object)?))
            }
            PlannedAction::Create | PlannedAction::Update { .. } => {
                let updated = self.apply_update(key, &known, &object, &planned).await;
                updated.map(Applied::Done)
            }
        }
    }

    /// Loads an object from its stored state, or imports the object by id if no state is stored.
    /// The latter happens when an operator has supplied only an id, with `anneal resource resolve`.
    /// Returns `None` if no object has that id.
    pub(crate) async fn load_or_import(
        &self,
        stored: Option<&StoredObject>,
        physical_id: Option<&str>,
    ) -> Result<Option<ExistingObject>, Failure> {
        match (stored, physical_id.map(shown_id)) {
            (Some(stored), _) => self.load_stored(stored).await.map(Some),
            (None, Some(id)) => self.find(id, None).await,
            (None, None) => Err(Failure::cannot_tell(
                "the object has no stored state or id, so the provider cannot locate it",
            )),
        }
    }

    pub(crate) async fn delete(
        &self,
        key: &str,
        object: &ExistingObject,
    ) -> Result<Applied, Failure> {
        // Read the object before deleting it in two cases: a failed update has left its state
        // uncertain, or recent deletes have not verified its AWS account. Ignore a read error, because
        // the delete may still succeed.
        let account = &self.session.account;
        let is_unverified = self.account(object).is_some_and(|own| !account.is(own));
        let refreshed = if object.unconfirmed.is_some() || is_unverified {
            self.refresh(object).await.ok().flatten()
        } else {
            None
        };
        self.check_account(object, refreshed.as_ref())?;
        if let Some(found) = refreshed.as_ref().and_then(|it| self.account(it)) {
            account.confirm(found);
        }
        // After a failed update, delete using the refreshed state, because the update may have
        // changed an attribute that the provider uses to locate the object.
        let refreshed = refreshed.filter(|_| object.unconfirmed.is_some());
        let object = refreshed.as_ref().unwrap_or(object);
        let mut private = object.private.clone();
        if self.session.program.plans_deletions {
            let request = PlanResourceChangeRequest {
                type_name: self.type_name.to_owned(),
                prior_state: self.wire(&object.state)?,
                proposed_new_state: self.wire(null())?,
                config: self.wire(null())?,
                prior_private: private,
                client_capabilities: Some(CLIENT_CAPABILITIES),
                provider_meta: self.provider_meta.clone(),
                prior_identity: object.identity.clone(),
            };
            let response = self.session.client.plan(&request).await;
            let response = response.map_err(|error| self.call_failure(&error))?;
            if let Some(provider_error) = error_summary(&response.diagnostics) {
                return Err(provider_failure(self.provider(), &provider_error));
            }
            private = response.planned_private;
        }
        let planned = ResourcePlan {
            state: null().clone(),
            wire_state: self.wire(null())?,
            private,
            identity: object.identity.clone(),
            requires_replace: Vec::new(),
            prior: object.state.clone(),
            config: null().clone(),
        };
        let response = self.apply(key, &planned).await?;
        self.check_not_stopped(object, &response)?;
        self.check_refused(object, &response).await?;
        self.check_deleted(&response)?;
        // The plugin supervisor normally keeps a response until the result has been persisted. A
        // delete can safely be repeated if its result is lost, so let the supervisor discard this
        // response now.
        self.session.acknowledge(key).await;
        Ok(Applied::Deleted)
    }

    /// Checks the provider's response to a delete. If the response is an error and the object still
    /// exists, reports a definite failure instead of an unknown outcome.
    ///
    /// The distinction matters for retries. A definite failure counts towards the retry limit and
    /// increases the backoff. An unknown outcome triggers a probe, which resets both.
    ///
    /// For a resource declared in a template, the failure is definite only if the object is
    /// unchanged. A changed object may be partly deleted, and a probe must record that state.
    ///
    /// For a resource declared in HCL, the failure is definite even if the object cannot be read.
    /// This is safe because the delete is no longer running. If the object is in fact gone, the
    /// next plan detects that.
    async fn check_refused(
        &self,
        object: &ExistingObject,
        response: &ApplyResourceChangeResponse,
    ) -> Result<(), Failure> {
        let Some(error) = error_summary(&response.diagnostics) else {
            return Ok(());
        };
        let is_refused = match self.refresh(object).await {
            Ok(Some(found)) => self.is_hcl || found.state == object.state,
            Ok(None) => false,
            Err(_) => self.is_hcl,
        };
        match is_refused {
            true if self.is_hcl => Err(provider_failure(self.provider(), &error).without_retry()),
            true => Err(provider_failure(self.provider(), &error)),
            false => Ok(()),
        }
    }

    async fn apply(
        &self,
        key: &str,
        planned: &ResourcePlan,
    ) -> Result<ApplyResourceChangeResponse, Failure> {
        let request = ApplyResourceChangeRequest {
            type_name: self.type_name.to_owned(),
            prior_state: self.wire(&planned.prior)?,
            planned_state: planned.wire_state.clone(),
            config: self.wire(&planned.config)?,
            planned_private: planned.private.clone(),
            provider_meta: self.provider_meta.clone(),
            planned_identity: planned.identity.clone(),
        };
        // A retry reuses the idempotency key, so the plugin supervisor would replay the previous
        // attempt's response instead of calling the provider. Discard that response first. This is
        // safe because the previous attempt has either failed or had its outcome checked by a
        // probe.
        let _ = self.session.client.acknowledge(key).await;
        let running = &self.sessions.running;
        if (self.ctx).is_some_and(|ctx| !ctx.may_act() || running.is_stopping(ctx)) {
            let message = "the action was cancelled, timed out or lost its lease before the provider was called";
            return Err(Failure::nothing_done(FailureClass::Aborted, message));
        }
        // Cancelling a create is harmful unless another host can recover it.
        let is_leased = |ctx: &&CallContext| {
            !planned.prior.is_null()
                || ctx
                    .progress
                    .as_ref()
                    .is_some_and(|it| it.recovery().is_some())
        };
        let call = ApplyCall {
            key,
            realm: &self.realm.to_stored(),
            lease: self.ctx.filter(is_leased).and_then(CallLease::of),
        };
        let response = (running.apply(self.ctx, &self.session.client, &call, &request)).await;
        response.map_err(|error| {
            self.sessions.drop_if_broken(&self.session, &error);
            apply_failure(self.provider(), &error)
        })
    }
}

/// Returns the path `provider.config`. A change to the provider's region, project or account is
/// reported as a difference at this path.
fn realm_path() -> PropertyPath {
    PropertyPath::property("provider").name("config")
}

/// Returns the names of the top-level attributes and blocks that contain secrets.
pub(crate) fn secret_attributes(block: &Block) -> Vec<String> {
    let attributes = block.attributes.iter();
    let attributes = attributes.filter(|(_, attribute)| attribute.has_secrets());
    let blocks = block.blocks.iter();
    let blocks = blocks.filter(|(_, nested)| nested.block.has_secrets());
    let names = attributes.map(|(name, _)| name);
    names.chain(blocks.map(|(name, _)| name)).cloned().collect()
}
