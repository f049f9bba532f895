//! What became of a call whose engine was lost.
//!
//! The process that carried it out has outlived the engine, and keeps the answer on its host. Where that is not known any more, an
//! object is looked for by what names it for good, as far as the configuration gives that.

use std::collections::BTreeMap;

use anneal_provider::{CallContext, Failure, FailureClass, Values};

use super::result::NO_STATE_RETURNED;
use super::{Resource, There};
use crate::call_error::CallError;
use crate::client::Outcome;
use crate::plan::{differences, storable};
use crate::said::{complaint, is_authentication_error};
use crate::schema::ID;
use crate::value::{Type, Value};
use crate::wire::{ApplyResourceChangeResponse, IdentityAttribute, ResourceIdentityData};

/// Where a type has no identity, the first of these that is declared is tried as the id to import by.
const NAMES: [&str; 4] = ["name", "bucket", "identifier", "function_name"];

/// What a search by an object's declaration has come to.
enum Search {
    Found(There),
    Absent,
    /// Why nobody can tell.
    Open(String),
    /// The provider's credentials were rejected, or the name belongs to another account.
    Denied(Failure),
}

impl Resource<'_> {
    /// What a lost create has made; none if there is nothing. `wanted`: what it was to make, if that is known.
    ///
    /// # Errors
    /// If nobody can know, among others.
    pub(crate) async fn lost_create(
        &self,
        ctx: &CallContext,
        wanted: Option<&Values>,
    ) -> Result<Option<There>, Failure> {
        let key = &ctx.idempotency_key;
        let outcome = self.session.client.ended(key).await;
        let outcome = outcome.map_err(|error| self.unanswered(&error))?;
        let answer = match outcome {
            Outcome::Answered(Ok(answer)) => answer,
            Outcome::Answered(Err(CallError::Gone { begun: false, .. })) => return Ok(None),
            // What has its name may be somebody else's. Who holds it is asked only once its own host has nothing to tell.
            Outcome::Answered(Err(error)) if ctx.host_bound => {
                let message = format!("{}: {error}", self.provider());
                return Err(Failure::cannot_tell(message));
            }
            Outcome::Answered(Err(error)) => {
                return self.sought(wanted, &error.to_string()).await;
            }
            Outcome::Unknown | Outcome::Runs if ctx.host_bound => return Ok(None),
            Outcome::Unknown | Outcome::Runs => {
                let why = "the host or the cluster that was to make it is gone, and with it what has become of that";
                return self.sought(wanted, why).await;
            }
        };
        let state = self.read_wire(answer.new_state.as_ref())?;
        let has_failed = complaint(&answer.diagnostics).is_some();
        if state.is_null() && has_failed {
            return Ok(None);
        }
        if state.is_null() {
            // After a reported success, an object that cannot be found may only be invisible so far.
            let Some(there) = self.sought(wanted, NO_STATE_RETURNED).await? else {
                let message = format!("{}: {NO_STATE_RETURNED}", self.provider());
                return Err(Failure::cannot_tell(message));
            };
            return Ok(Some(there));
        }
        let config = wanted.and_then(|wanted| self.config(wanted, &[]).ok());
        let config = config.filter(|_| !has_failed);
        // The original plan is not stored, but the protocol requires plans to be repeatable.
        let planned = match &config {
            Some(config) => self.plan(None, config.clone()).await.ok(),
            None => None,
        };
        let fault = self.inconsistency(planned.as_ref(), &state, &answer);
        let guarded = config.as_ref().zip(fault.as_ref());
        Ok(Some(There {
            state: storable(&self.schema.block, &state),
            unconfirmed: None,
            guard: guarded.map(|(config, fault)| self.replace_guard(config, fault)),
            private: answer.private,
            is_half_made: has_failed || fault.is_some(),
            key: key.clone(),
        }))
    }

    /// Where the provider led when a lost call was begun, once that has ended and if its host knows.
    pub(crate) async fn lost_realm(&self, key: &str) -> Result<Option<String>, Failure> {
        self.lost_ended(key).await?;
        let realm = self.session.client.realm_of(key).await;
        realm.map_err(|error| self.unanswered(&error))
    }

    /// What a late report has told of: made by this resource, though nothing was kept of it. None: it is not there.
    pub(crate) async fn heard_of(&self, id: &str) -> Result<Option<There>, Failure> {
        let cannot_tell = |why: &str| {
            let message = format!("{}: {why}", self.provider());
            Failure::cannot_tell(message)
        };
        if id.is_empty() {
            return Err(cannot_tell("it has no id by which it could be found"));
        }
        let found = self.find(id, None).await;
        found.map_err(|failure| match failure.class {
            FailureClass::Permanent => {
                cannot_tell(&format!("looked for by its id {id}: {}", failure.message))
            }
            _ => failure,
        })
    }

    /// Waits for the end of a call that outlived its engine, and returns its response if this host
    /// has one.
    pub(crate) async fn lost_ended(
        &self,
        key: &str,
    ) -> Result<Option<ApplyResourceChangeResponse>, Failure> {
        let ended = self.session.client.ended(key).await;
        Ok(match ended.map_err(|error| self.unanswered(&error))? {
            Outcome::Answered(response) => response.ok(),
            Outcome::Unknown | Outcome::Runs => None,
        })
    }

    /// The id of the object that a lost cluster has made for these properties. Nothing marks it as that cluster's, so it counts only if
    /// it has their identity and contradicts none of them. Otherwise a create follows, which the cloud refuses if the name is taken.
    pub(crate) async fn left_over(&self, wanted: &Values) -> Result<Option<String>, Failure> {
        // A preview may not know all that is required.
        let Ok(config) = self.config(wanted, &[]) else {
            return Ok(None);
        };
        let there = match self.search(wanted, config).await? {
            Search::Found(there) => there,
            Search::Denied(failure) => return Err(failure),
            Search::Absent | Search::Open(_) => return Ok(None),
        };
        Ok(match there.state.get(ID) {
            Some(Value::String(id)) => Some(id.clone()),
            _ => None,
        })
    }

    /// The object that a create was to make, by its identity. `why` nobody knows otherwise.
    async fn sought(&self, wanted: Option<&Values>, why: &str) -> Result<Option<There>, Failure> {
        let cannot_tell = |more: &str| {
            let message = format!("{}: {why}{more}", self.provider());
            Err(Failure::cannot_tell(message))
        };
        let Some(wanted) = wanted else {
            return cannot_tell("");
        };
        let config = self.config(wanted, &[])?;
        let mut search = self.search(wanted, config.clone()).await?;
        // If the last resort fails too, a person looks.
        if matches!(search, Search::Open(_) | Search::Denied(_))
            && let Ok(Some(there)) = self.listed(&config).await
        {
            search = self.if_as_declared(there, wanted, config).await?;
        }
        match search {
            Search::Found(there) => Ok(Some(there)),
            Search::Absent => Ok(None),
            Search::Open(more) => cannot_tell(&format!("; {more}")),
            Search::Denied(failure) => cannot_tell(&format!("; the search failed: {failure}")),
        }
    }

    /// Looks for an object by its identity, or else by its name. A name may not be what the type is imported by: that nothing is found
    /// by it proves nothing, and neither does an error.
    async fn search(&self, wanted: &Values, config: Value) -> Result<Search, Failure> {
        let mut names = NAMES.iter();
        let name = names.find_map(|key| Some((key, wanted.get(*key)?.as_str()?)));
        let there = match (self.identity(&config).await?, name) {
            (Some(identity), _) => match self.find("", Some(identity)).await {
                Ok(Some(there)) => there,
                Ok(None) => return Ok(Search::Absent),
                // Many providers say by an error that there is nothing to import.
                Err(failure) if failure.class == FailureClass::Permanent => {
                    return Ok(Search::Open(format!("looked for: {}", failure.message)));
                }
                Err(failure) => return Err(failure),
            },
            (None, Some((key, name))) => match self.find(name, None).await {
                Ok(Some(there)) if there.state.get(key) == config.get(key) => there,
                Err(failure) if failure.class == FailureClass::Quota => return Err(failure),
                Err(failure) if is_authentication_error(&failure.message) => {
                    return Ok(Search::Denied(failure));
                }
                _ => return Ok(Search::Open(format!("nothing is found by its {key}"))),
            },
            (None, None) => {
                let why = "what is declared of it does not say by what it could be found";
                return Ok(Search::Open(why.to_owned()));
            }
        };
        self.if_as_declared(there, wanted, config).await
    }

    /// Somebody else may have made an object of that name. Of some attributes nobody can know how they were made, so what says nothing
    /// is no contradiction.
    async fn if_as_declared(
        &self,
        there: There,
        wanted: &Values,
        config: Value,
    ) -> Result<Search, Failure> {
        let planned = self.plan(Some(&there), config).await?;
        let differences = differences(&self.schema.block, &there.state, &planned.state);
        let contradiction = differences.iter().find(|(path, found, _)| {
            let is_declared = path.top().is_some_and(|name| wanted.contains_key(name));
            is_declared && !found.is_null()
        });
        Ok(match contradiction {
            None => Search::Found(there),
            Some((path, ..)) => Search::Open(format!(
                "something has its name, with another {path}: it may be somebody else's"
            )),
        })
    }

    /// What names the object for good, if the provider says what that is, and all of it is declared.
    async fn identity(&self, config: &Value) -> Result<Option<ResourceIdentityData>, Failure> {
        let schemas = match self.session.client.identity_schemas().await {
            Ok(schemas) => schemas.identity_schemas,
            // It is older than that.
            Err(CallError::Refused { .. }) => return Ok(None),
            Err(error) => return Err(self.unanswered(&error)),
        };
        let Some(schema) = schemas.get(self.type_name) else {
            return Ok(None);
        };
        let Some((of, identity)) = identity_of(&schema.identity_attributes, config) else {
            return Ok(None);
        };
        let identity = identity.to_wire(&of);
        Ok(Some(ResourceIdentityData {
            identity_data: Some(identity.map_err(|error| self.malformed(&error))?),
        }))
    }
}

/// The identity of what is configured so: attributes of a resource have the same names there. None: some of it is not said.
fn identity_of(attributes: &[IdentityAttribute], config: &Value) -> Option<(Type, Value)> {
    let mut types = BTreeMap::new();
    let mut values = BTreeMap::new();
    for attribute in attributes {
        let value = config.get(&attribute.name).filter(|it| !it.is_null());
        if value.is_none() && attribute.required_for_import {
            return None;
        }
        types.insert(
            attribute.name.clone(),
            Type::from_json(&attribute.r#type).ok()?,
        );
        let value = value.cloned().unwrap_or(Value::Null);
        values.insert(attribute.name.clone(), value);
    }
    let says_something = values.values().any(|value| !value.is_null());
    says_something.then_some((Type::Object(types), Value::Map(values)))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn an_identity_is_known_if_all_that_it_needs_is_declared() {
        let attribute = |name: &str, is_required| IdentityAttribute {
            name: name.to_owned(),
            r#type: "\"string\"".into(),
            required_for_import: is_required,
            optional_for_import: !is_required,
        };
        let attributes = [attribute("bucket", true), attribute("region", false)];
        let identity = |config| {
            let config = Value::from_json(&config).expect("a value");
            identity_of(&attributes, &config).map(|(_, identity)| identity.to_json())
        };
        assert_eq!(
            identity(json!({"bucket": "logs", "tags": {}})),
            Some(json!({"bucket": "logs", "region": null}))
        );
        assert_eq!(identity(json!({"bucket": null, "region": "eu"})), None);
        let nothing = identity_of(&[], &Value::Map(BTreeMap::new()));
        assert!(nothing.is_none(), "nothing names nothing");
    }
}
