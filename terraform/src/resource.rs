//! One resource with its provider: what it is to be, planned by the provider, and carried out.
//!
//! Whether anything differs is always for the provider's own plan to say: a state is full of values that it has put in or written
//! otherwise.

use std::sync::Arc;

use anneal_provider::{
    Applied, CallContext, Failure, FailureClass, Found, Made, Observed, PlannedAction,
    PropertyDifference, PropertyPath, Values, Verdict, hosted_id, shown_id,
};
use bytes::Bytes;
use prost::Message as _;
use serde_json::Value as Json;

use crate::client::CallError;
use crate::kept::Kept;
use crate::plan::{
    differences, normalised, plan_faults, proposed, replacing, result_faults, storable,
};
use crate::realm::Realm;
use crate::said::{class, complained, complaint, lost, problems, unanswered};
use crate::schema::{Block, Schema};
use crate::session::{Session, Sessions};
use crate::typed::configuration;
use crate::value::{Malformed, Type, Value};
use crate::wire::{
    ApplyResourceChangeRequest, ApplyResourceChangeResponse, ClientCapabilities, DynamicValue,
    PlanResourceChangeRequest, RawState, ReadResourceRequest, UpgradeResourceStateRequest,
    ValidateConfigRequest,
};

mod existing;
mod listed;
mod lost;

/// Write-only values are given, and never kept. A provider that can't say yet must say so as an error.
pub(crate) const ABLE: ClientCapabilities = ClientCapabilities {
    deferral_allowed: false,
    write_only_attributes_allowed: true,
};
/// The attribute that names an object, in nearly all types.
pub(crate) const ID: &str = "id";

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
    is_legacy: bool,
    config: Value,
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

    /// What was kept of an object, in the form of the present schema.
    pub(crate) async fn there(&self, kept: &Kept) -> Result<There, Failure> {
        let request = UpgradeResourceStateRequest {
            type_name: self.type_name.to_owned(),
            version: kept.schema_version,
            raw_state: Some(RawState {
                json: Bytes::from(kept.state.clone()),
                ..RawState::default()
            }),
        };
        let answer = self.session.client.upgrade_state(&request).await;
        let answer = answer.map_err(|error| self.unanswered(&error))?;
        if let Some(complaint) = complaint(&answer.diagnostics) {
            return Err(self.refused(&format!("what was kept of it can't be read: {complaint}")));
        }
        if !kept.key.is_empty() {
            self.session.taken(&kept.key).await;
        }
        Ok(There {
            state: self.read_wire(answer.upgraded_state.as_ref())?,
            private: kept.private.clone(),
            is_half_made: kept.is_half_made,
            key: String::new(),
        })
    }

    /// The object as it is outside; none: it is gone.
    pub(crate) async fn look(&self, known: There) -> Result<Option<There>, Failure> {
        let request = ReadResourceRequest {
            type_name: self.type_name.to_owned(),
            current_state: self.wire(&known.state)?,
            private: known.private,
            client_capabilities: Some(ABLE),
            current_identity: None,
        };
        let answer = self.session.client.read(&request).await;
        let answer = answer.map_err(|error| self.unanswered(&error))?;
        if let Some(complaint) = complaint(&answer.diagnostics) {
            return Err(complained(self.provider(), &complaint));
        }
        let state = self.read_wire(answer.new_state.as_ref())?;
        Ok((!state.is_null()).then_some(There {
            state,
            private: answer.private,
            is_half_made: known.is_half_made,
            key: known.key,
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

    /// What the provider would do to bring about a configuration.
    pub(crate) async fn plan(
        &self,
        there: Option<&There>,
        config: Value,
    ) -> Result<Planned, Failure> {
        let (prior, prior_private) = match there {
            Some(there) => (&there.state, there.private.clone()),
            None => (&Value::Null, Bytes::new()),
        };
        let proposed = proposed(&self.schema.block, prior, &config);
        let request = PlanResourceChangeRequest {
            type_name: self.type_name.to_owned(),
            prior_state: self.wire(prior)?,
            proposed_new_state: self.wire(&proposed)?,
            config: self.wire(&config)?,
            prior_private,
            client_capabilities: Some(ABLE),
            prior_identity: None,
        };
        let answer = self.session.client.plan(&request).await;
        let answer = answer.map_err(|error| self.unanswered(&error))?;
        if let Some(complaint) = complaint(&answer.diagnostics) {
            return Err(complained(self.provider(), &complaint));
        }
        let state = self.read_wire(answer.planned_state.as_ref())?;
        let faults = plan_faults(&self.schema.block, prior, &config, &state);
        if let (false, Some(fault)) = (answer.legacy_type_system, faults.first()) {
            return Err(self.refused(&format!("it has planned what was not asked for: {fault}")));
        }
        let because = match there {
            Some(there) => {
                let block = &self.schema.block;
                replacing(block, &there.state, &state, &answer.requires_replace)
            }
            None => Vec::new(),
        };
        Ok(Planned {
            state,
            said: answer.planned_state,
            private: answer.planned_private,
            because,
            is_legacy: answer.legacy_type_system,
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
        let changed = differences(&self.schema.block, &there.state, &planned.state);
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
        let answer = self.apply(key, None, &planned).await?;
        self.made(key, None, &planned, &answer).map(Applied::Done)
    }

    pub(crate) async fn update(
        &self,
        key: &str,
        known: There,
        properties: &Values,
    ) -> Result<Applied, Failure> {
        let config = self.config(properties, &[])?;
        self.validate(&config).await?;
        let Some(there) = self.look(known).await? else {
            return Ok(Applied::Gone);
        };
        let planned = self.plan(Some(&there), config).await?;
        match self.preview(Some(&there), &planned) {
            PlannedAction::Replace { because } => Ok(Applied::NeedsReplace { because }),
            PlannedAction::Nothing => Ok(Applied::Done(self.known_as(&there)?)),
            PlannedAction::Create | PlannedAction::Update { .. } => {
                let answer = self.apply(key, Some(&there), &planned).await?;
                self.made(key, Some(&there), &planned, &answer)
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
            is_legacy: true,
            config: Value::Null,
        };
        let answer = self.apply(key, Some(there), &planned).await?;
        match complaint(&answer.diagnostics) {
            Some(complaint) => Err(self.unsure(&complaint)),
            None => {
                // Should this not come to be known, it is deleted again.
                self.session.taken(key).await;
                Ok(Applied::Deleted)
            }
        }
    }

    async fn apply(
        &self,
        key: &str,
        there: Option<&There>,
        planned: &Planned,
    ) -> Result<ApplyResourceChangeResponse, Failure> {
        let request = ApplyResourceChangeRequest {
            type_name: self.type_name.to_owned(),
            prior_state: self.wire(there.map_or(&Value::Null, |there| &there.state))?,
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

    /// Something went wrong on the way, and the object may be as it was or not.
    fn unsure(&self, complaint: &str) -> Failure {
        let message = format!("{}: {complaint}", self.provider());
        Failure::no_verdict(class(complaint), message)
    }

    /// What an answer says of a create or an update.
    fn made(
        &self,
        key: &str,
        before: Option<&There>,
        planned: &Planned,
        answer: &ApplyResourceChangeResponse,
    ) -> Result<Made, Failure> {
        let complaint = complaint(&answer.diagnostics);
        // It has been done, whatever is wrong with the answer.
        let state = self.read_wire(answer.new_state.as_ref());
        let state = state.map_err(|failure| Failure {
            verdict: Verdict::Unknown,
            ..failure
        })?;
        let there = There {
            state,
            private: answer.private.clone(),
            // An object that was whole before is changed again, and not made anew.
            is_half_made: complaint.is_some() && before.is_none_or(|it| it.is_half_made),
            key: key.to_owned(),
        };
        match complaint {
            Some(complaint) if there.state.is_null() => {
                return Err(complained(self.provider(), &complaint));
            }
            Some(complaint) => {
                let left = self.known_as(&there)?;
                let message = format!("{}: {complaint}", self.provider());
                return Err(Failure::left_behind(class(&complaint), left, message));
            }
            None => {}
        }
        let faults = result_faults(&self.schema.block, &planned.state, &there.state);
        match faults.first() {
            // It is there all the same, and the next look tells how it is.
            Some(fault) if !planned.is_legacy && !answer.legacy_type_system => {
                tracing::warn!(
                    provider = self.provider(),
                    type_name = self.type_name,
                    fault,
                    "a provider has made something else than it had planned"
                );
            }
            _ => {}
        }
        self.known_as(&there)
    }

    /// An object as the engine keeps it.
    pub(crate) fn known_as(&self, there: &There) -> Result<Made, Failure> {
        let state = storable(&self.schema.block, &there.state);
        let written = state.to_state(&self.of);
        let kept = Kept {
            schema_version: self.schema.version,
            state: written.map_err(|error| self.malformed(&error))?,
            private: there.private.clone(),
            is_half_made: there.is_half_made,
            key: there.key.clone(),
            realm: self.realm.written(),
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
        there: There,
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
        if let Some(properties) = properties {
            let config = self.config(properties, &[])?;
            let planned = self.plan(Some(&there), config).await?;
            let block = &self.schema.block;
            for (path, found_value, desired) in differences(block, &there.state, &planned.state) {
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
