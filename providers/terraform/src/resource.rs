//! One resource with its provider: what it is to be, planned by the provider, and carried out.
//!
//! Whether anything differs is always for the provider's own plan to say: a state is full of values that it has put in or written
//! otherwise.

use std::sync::Arc;

use anneal_provider::{
    Applied, CallContext, Failure, FailureClass, Found, Made, Observed, PlannedAction,
    PropertyDifference, PropertyPath, Values, hosted_id, shown_id,
};
use bytes::Bytes;
use prost::Message as _;
use serde_json::Value as Json;

use crate::call_error::CallError;
use crate::kept::{Kept, ReplaceGuard};
use crate::plan::{differences, normalised, plan_faults, proposed, replacing, storable};
use crate::realm::Realm;
use crate::said::{complained, complaint, lost, problems, unanswered};
use crate::schema::{Block, ID, Schema};
use crate::session::{Session, Sessions};
use crate::typed::configuration;
use crate::value::{Malformed, Type, Value};
use crate::wire::{
    ApplyResourceChangeRequest, ApplyResourceChangeResponse, ClientCapabilities, DynamicValue,
    PlanResourceChangeRequest, RawState, ReadResourceRequest, UpgradeResourceStateRequest,
    ValidateConfigRequest,
};

mod account;
mod existing;
mod guard;
mod listed;
mod lost;
mod result;
mod retry;

/// Write-only values are given, and never kept. A provider that can't say yet must say so as an error.
pub(crate) const ABLE: ClientCapabilities = ClientCapabilities {
    deferral_allowed: false,
    write_only_attributes_allowed: true,
};

/// A type of a configured provider, and where its calls go.
pub(crate) struct Resource<'a> {
    pub(crate) sessions: &'a Sessions,
    pub(crate) session: Arc<Session>,
    /// As the provider calls it.
    pub(crate) type_name: &'a str,
    pub(crate) schema: Arc<Schema>,
    /// The type of its states.
    pub(crate) of: Type,
    /// Tells objects apart whose provider gives them the same id.
    pub(crate) instance: &'a str,
    /// The call that this is for; none: a preview.
    pub(crate) ctx: Option<&'a CallContext>,
    /// Where the provider leads.
    pub(crate) realm: Realm,
    /// Its configuration would lead elsewhere by now.
    pub(crate) is_moved: bool,
}

/// An object as it is known: its state, and the provider's own bytes.
pub(crate) struct There {
    pub(crate) state: Value,
    /// The state that the object has if its last update took effect despite failing.
    unconfirmed: Option<Value>,
    guard: Option<ReplaceGuard>,
    private: Bytes,
    is_half_made: bool,
    /// The call that made it so, until its answer is known to be safe.
    key: String,
}

/// What the provider would do.
pub(crate) struct Planned {
    pub(crate) state: Value,
    /// The same as the provider has said it. What is normalised for comparisons would mean something else to it.
    said: Option<DynamicValue>,
    private: Bytes,
    /// Which properties can only be had by a replacement.
    pub(crate) because: Vec<PropertyPath>,
    /// The state that the plan starts from; null for a create.
    prior: Value,
    pub(crate) config: Value,
}

impl Resource<'_> {
    fn provider(&self) -> &str {
        &self.session.program.name
    }

    /// A call that changes nothing has failed.
    fn unanswered(&self, error: &CallError) -> Failure {
        self.sessions.forget(&self.session, error);
        unanswered(self.provider(), error)
    }

    fn malformed(&self, error: &Malformed) -> Failure {
        let message = format!("{}: {}: {error}", self.provider(), self.type_name);
        Failure::nothing_done(FailureClass::Permanent, message)
    }

    fn refused(&self, why: &str) -> Failure {
        Failure::refused(format!("{}: {why}", self.provider()))
    }

    fn wire(&self, value: &Value) -> Result<Option<DynamicValue>, Failure> {
        let value = value.to_wire(&self.of);
        value.map(Some).map_err(|error| self.malformed(&error))
    }

    fn read_wire(&self, value: Option<&DynamicValue>) -> Result<Value, Failure> {
        let value = Value::from_wire(value, &self.of).map_err(|error| self.malformed(&error))?;
        Ok(normalised(&self.schema.block, &value))
    }

    /// What a template says, as the provider takes it.
    pub(crate) fn config(
        &self,
        properties: &Values,
        unknown: &[PropertyPath],
    ) -> Result<Value, Failure> {
        configuration(&self.schema.block, properties, unknown)
            .map_err(|found| Failure::refused(problems(&found)))
    }

    /// A stored object, upgraded to the provider's current schema.
    pub(crate) async fn there(&self, kept: &Kept) -> Result<There, Failure> {
        // An older provider silently drops or misreads attributes, and would plan from the result.
        if kept.schema_version > self.schema.version {
            return Err(self.refused(&format!(
                "the state of this {} was written by a newer provider version (schema version {}; \
                 this provider supports up to {}). Select the newer version in `providers`",
                self.type_name, kept.schema_version, self.schema.version
            )));
        }
        let state = self.upgrade(kept.schema_version, &kept.state).await?;
        let unconfirmed = match kept.unconfirmed.is_empty() {
            true => None,
            false => Some(self.upgrade(kept.schema_version, &kept.unconfirmed).await?),
        };
        if !kept.key.is_empty() {
            self.session.taken(&kept.key).await;
        }
        Ok(There {
            state,
            unconfirmed,
            guard: kept.guard.clone(),
            private: kept.private.clone(),
            is_half_made: kept.is_half_made,
            key: String::new(),
        })
    }

    async fn upgrade(&self, version: i64, state: &str) -> Result<Value, Failure> {
        let request = UpgradeResourceStateRequest {
            type_name: self.type_name.to_owned(),
            version,
            raw_state: Some(RawState {
                json: Bytes::from(state.to_owned()),
                ..RawState::default()
            }),
        };
        let answer = self.session.client.upgrade_state(&request).await;
        let answer = answer.map_err(|error| self.unanswered(&error))?;
        if let Some(complaint) = complaint(&answer.diagnostics) {
            return Err(self.refused(&format!("cannot upgrade the stored state: {complaint}")));
        }
        let upgraded = self.read_wire(answer.upgraded_state.as_ref())?;
        // Refreshing a null state would report the object as gone.
        if upgraded.is_null() && state != "null" {
            return Err(self.refused("cannot upgrade the stored state: the provider returned none"));
        }
        Ok(upgraded)
    }

    /// Reads the object `known`, starting from `state`. `None`: the object is gone.
    async fn read(&self, known: &There, state: &Value) -> Result<Option<There>, Failure> {
        let request = ReadResourceRequest {
            type_name: self.type_name.to_owned(),
            current_state: self.wire(state)?,
            private: known.private.clone(),
            client_capabilities: Some(ABLE),
            current_identity: None,
        };
        let answer = self.session.client.read(&request).await;
        let answer = answer.map_err(|error| self.unanswered(&error))?;
        if let Some(complaint) = complaint(&answer.diagnostics) {
            return Err(complained(self.provider(), &complaint));
        }
        if answer.deferred.is_some() {
            return Err(complained(
                self.provider(),
                "the provider deferred the refresh",
            ));
        }
        let state = self.read_wire(answer.new_state.as_ref())?;
        Ok((!state.is_null()).then(|| There {
            state,
            unconfirmed: None,
            guard: known.guard.clone(),
            private: answer.private,
            is_half_made: known.is_half_made,
            key: known.key.clone(),
        }))
    }

    /// Has the provider say what is wrong with a configuration that is known.
    async fn validate(&self, config: &Value) -> Result<(), Failure> {
        let request = ValidateConfigRequest {
            type_name: self.type_name.to_owned(),
            config: self.wire(config)?,
            client_capabilities: Some(ABLE),
        };
        let answer = self.session.client.validate_resource(&request).await;
        let answer = answer.map_err(|error| self.unanswered(&error))?;
        match complaint(&answer.diagnostics) {
            Some(complaint) => Err(self.refused(&complaint)),
            None => Ok(()),
        }
    }

    /// Asks the provider to plan the change from `prior`, which is null for a create, to `config`.
    async fn plan_from(
        &self,
        prior: &Value,
        private: &[u8],
        config: Value,
    ) -> Result<Planned, Failure> {
        let proposed = proposed(&self.schema.block, prior, &config);
        let request = PlanResourceChangeRequest {
            type_name: self.type_name.to_owned(),
            prior_state: self.wire(prior)?,
            proposed_new_state: self.wire(&proposed)?,
            config: self.wire(&config)?,
            prior_private: Bytes::copy_from_slice(private),
            client_capabilities: Some(ABLE),
            prior_identity: None,
        };
        let answer = self.session.client.plan(&request).await;
        let answer = answer.map_err(|error| self.unanswered(&error))?;
        if let Some(complaint) = complaint(&answer.diagnostics) {
            return Err(complained(self.provider(), &complaint));
        }
        let state = self.read_wire(answer.planned_state.as_ref())?;
        // Applying a null state deletes the object, so the legacy SDK's tolerance does not cover it.
        if state.is_null() || answer.deferred.is_some() {
            return Err(self.refused("the provider returned no plan"));
        }
        let faults = plan_faults(&self.schema.block, prior, &config, &state);
        if let (false, Some(fault)) = (answer.legacy_type_system, faults.first()) {
            return Err(self.refused(&format!("it has planned what was not asked for: {fault}")));
        }
        let because = match prior.is_null() {
            true => Vec::new(),
            false => replacing(&self.schema.block, prior, &state, &answer.requires_replace),
        };
        Ok(Planned {
            state,
            said: answer.planned_state,
            private: answer.planned_private,
            because,
            prior: prior.clone(),
            config,
        })
    }

    /// What a preview shows of a plan.
    pub(crate) fn preview(&self, there: Option<&There>, planned: &Planned) -> PlannedAction {
        let Some(there) = there else {
            return PlannedAction::Create;
        };
        if self.is_moved {
            return PlannedAction::Replace {
                because: vec![led()],
            };
        }
        if there.is_half_made {
            return PlannedAction::Replace {
                because: Vec::new(),
            };
        }
        if !planned.because.is_empty() {
            return PlannedAction::Replace {
                because: planned.because.clone(),
            };
        }
        let changed = differences(&self.schema.block, &planned.prior, &planned.state);
        match changed.is_empty() {
            true => PlannedAction::Nothing,
            false => PlannedAction::Update {
                changed: changed.into_iter().map(|(path, _, _)| path).collect(),
            },
        }
    }

    /// What a plan knows already of the attributes, for whatever refers to them.
    pub(crate) fn known(&self, planned: &Planned) -> Values {
        let Value::Map(attributes) = &planned.state else {
            return Values::new();
        };
        let secret = secret_attributes(&self.schema.block);
        let known = attributes
            .iter()
            .filter(|(name, it)| it.is_wholly_known() && !secret.contains(name));
        known
            .map(|(name, value)| (name.clone(), value.to_json()))
            .collect()
    }

    pub(crate) async fn create(&self, key: &str, properties: &Values) -> Result<Applied, Failure> {
        let config = self.config(properties, &[])?;
        self.validate(&config).await?;
        let planned = self.plan(None, config).await?;
        let answer = self.apply(key, &planned).await?;
        self.apply_result(key, None, &planned, &answer)
            .map(Applied::Done)
    }

    pub(crate) async fn update(
        &self,
        key: &str,
        known: There,
        properties: &Values,
    ) -> Result<Applied, Failure> {
        let config = self.config(properties, &[])?;
        self.validate(&config).await?;
        // A refresh from an inconsistent state may miss the object, which would then be leaked.
        if known.is_half_made {
            self.check_replaceable(&known, &config)?;
        }
        let Some(mut there) = self.refresh_owned(&known).await? else {
            return Ok(Applied::Gone);
        };
        let planned = self.plan(Some(&there), config).await?;
        match self.preview(Some(&there), &planned) {
            PlannedAction::Replace { because } => {
                self.check_replaceable(&there, &planned.config)?;
                // The old object may be deleted first, so its successor must be plannable.
                if !self.is_moved {
                    self.plan(None, planned.config).await?;
                }
                Ok(Applied::NeedsReplace { because })
            }
            PlannedAction::Nothing => {
                (there.unconfirmed, there.guard) = (None, None);
                Ok(Applied::Done(self.known_as(&there)?))
            }
            PlannedAction::Create | PlannedAction::Update { .. } => {
                let answer = self.apply(key, &planned).await?;
                self.apply_result(key, Some(&there), &planned, &answer)
                    .map(Applied::Done)
            }
        }
    }

    /// An object as it was kept; where a person has said that it is there, as it is found by its id. None: nothing has that.
    pub(crate) async fn known_by(
        &self,
        kept: Option<&Kept>,
        physical_id: Option<&str>,
    ) -> Result<Option<There>, Failure> {
        match (kept, physical_id.map(shown_id)) {
            (Some(kept), _) => self.there(kept).await.map(Some),
            (None, Some(id)) => self.find(id, None).await,
            (None, None) => Err(Failure::cannot_tell(
                "nothing was kept of it by which its provider could find it",
            )),
        }
    }

    pub(crate) async fn delete(&self, key: &str, there: &There) -> Result<Applied, Failure> {
        // An object that cannot be read may still be deletable, so a failed refresh is ignored.
        let refreshed = match there.unconfirmed.is_some() || there.account().is_some() {
            true => self.look(there).await.ok().flatten(),
            false => None,
        };
        self.check_account(there, refreshed.as_ref())?;
        // A failed update may have changed an attribute that the provider finds the object by.
        let refreshed = refreshed.filter(|_| there.unconfirmed.is_some());
        let there = refreshed.as_ref().unwrap_or(there);
        let mut private = there.private.clone();
        if self.session.program.plans_deletions {
            let request = PlanResourceChangeRequest {
                type_name: self.type_name.to_owned(),
                prior_state: self.wire(&there.state)?,
                proposed_new_state: self.wire(&Value::Null)?,
                config: self.wire(&Value::Null)?,
                prior_private: private,
                client_capabilities: Some(ABLE),
                prior_identity: None,
            };
            let answer = self.session.client.plan(&request).await;
            let answer = answer.map_err(|error| self.unanswered(&error))?;
            if let Some(complaint) = complaint(&answer.diagnostics) {
                return Err(complained(self.provider(), &complaint));
            }
            private = answer.planned_private;
        }
        let planned = Planned {
            state: Value::Null,
            said: self.wire(&Value::Null)?,
            private,
            because: Vec::new(),
            prior: there.state.clone(),
            config: Value::Null,
        };
        self.check_deleted(&self.apply(key, &planned).await?)?;
        // The stored response can be dropped: if the report is lost, repeating the delete is safe.
        self.session.taken(key).await;
        Ok(Applied::Deleted)
    }

    async fn apply(
        &self,
        key: &str,
        planned: &Planned,
    ) -> Result<ApplyResourceChangeResponse, Failure> {
        let request = ApplyResourceChangeRequest {
            type_name: self.type_name.to_owned(),
            prior_state: self.wire(&planned.prior)?,
            planned_state: planned.said.clone(),
            config: self.wire(&planned.config)?,
            planned_private: planned.private.clone(),
            planned_identity: None,
        };
        // An earlier attempt with this key has been looked at, or has failed: what it came to is known.
        let _ = self.session.client.taken(key).await;
        if self.ctx.is_some_and(|ctx| !ctx.may_act()) {
            let message = "the engine's time for it was over before it began";
            return Err(Failure::nothing_done(FailureClass::Aborted, message));
        }
        let realm = self.realm.written();
        let answer = self.session.client.apply_in(&realm, key, &request).await;
        answer.map_err(|error| {
            self.sessions.forget(&self.session, &error);
            lost(self.provider(), &error)
        })
    }

    /// An object as the engine keeps it.
    pub(crate) fn known_as(&self, there: &There) -> Result<Made, Failure> {
        let state = storable(&self.schema.block, &there.state);
        let written = state.to_state(&self.of);
        let unconfirmed = there.unconfirmed.as_ref();
        let unconfirmed = unconfirmed.map(|it| storable(&self.schema.block, it).to_state(&self.of));
        let unconfirmed = unconfirmed.transpose();
        let unconfirmed = unconfirmed.map_err(|error| self.malformed(&error))?;
        let kept = Kept {
            schema_version: self.schema.version,
            state: written.map_err(|error| self.malformed(&error))?,
            private: there.private.clone(),
            is_half_made: there.is_half_made,
            key: there.key.clone(),
            realm: self.realm.written(),
            unconfirmed: unconfirmed.unwrap_or_default(),
            guard: there.guard.clone(),
        };
        let attributes = match state.to_json() {
            Json::Object(attributes) => attributes,
            _ => Values::new(),
        };
        let id = attributes.get(ID).and_then(Json::as_str).map(str::to_owned);
        Ok(Made {
            physical_id: hosted_id(id.as_deref().unwrap_or_default(), self.instance),
            reference_id: id,
            attributes,
            secret_attributes: secret_attributes(&self.schema.block),
            private: kept.encode_to_vec().into(),
        })
    }

    /// What is there, compared with what these properties ask for; without them, with what was known of it.
    pub(crate) async fn observe(
        &self,
        mut there: There,
        properties: Option<&Values>,
    ) -> Result<Observed, Failure> {
        let mut found = Vec::new();
        if self.is_moved {
            // It may be secret where that is.
            let secret = || Json::from("******");
            found.push(PropertyDifference {
                path: led(),
                desired: secret(),
                found: secret(),
            });
        }
        // A tainted object must be recorded even if the provider cannot plan from its state.
        if let Some(properties) = properties.filter(|_| !there.is_half_made) {
            let config = self.config(properties, &[])?;
            let planned = self.plan(Some(&there), config).await?;
            let block = &self.schema.block;
            for (path, found_value, desired) in differences(block, &planned.prior, &planned.state) {
                let is_secret = block.is_secret(&path);
                let shown = |value: Value| match is_secret {
                    true => Json::from("******"),
                    false => value.to_json(),
                };
                found.push(PropertyDifference {
                    path,
                    desired: shown(desired),
                    found: shown(found_value),
                });
            }
            if found.is_empty() {
                (there.unconfirmed, there.guard) = (None, None);
            }
        }
        let made = self.known_as(&there)?;
        Ok(Observed::Present(Box::new(Found {
            made,
            as_aimed: found.is_empty() && !there.is_half_made,
            differences: found,
        })))
    }
}

/// What is said to differ if a provider leads elsewhere than before.
fn led() -> PropertyPath {
    PropertyPath::property("provider").name("config")
}

/// The attributes that have something secret in them.
pub(crate) fn secret_attributes(block: &Block) -> Vec<String> {
    let attributes = block.attributes.iter();
    let attributes = attributes.filter(|(_, attribute)| attribute.has_secrets());
    let blocks = block.blocks.iter();
    let blocks = blocks.filter(|(_, nested)| nested.block.has_secrets());
    let names = attributes.map(|(name, _)| name);
    names.chain(blocks.map(|(name, _)| name)).cloned().collect()
}
