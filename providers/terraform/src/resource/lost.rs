//! Determines the outcome of a provider call after the engine that made the call has died.
//!
//! The plugin runs under a separate supervisor process, which survives the engine and stores the
//! response on disk. If that response is unavailable, this module searches for the object by its
//! configured identity or name.

use std::collections::BTreeMap;

use anneal_provider_core::{CallContext, Failure, FailureClass, Values};

use super::result::NO_STATE_RETURNED;
use super::{ExistingObject, Resource};
use crate::call_error::CallError;
use crate::client::Outcome;
use crate::diagnostics::{error_summary, is_authentication_error};
use crate::plan::{differences, storable};
use crate::schema::ID;
use crate::value::{Type, TypeExt as _, Value, ValueExt as _, null};
use crate::wire::{ApplyResourceChangeResponse, IdentityAttribute, ResourceIdentityData};

/// Properties to try as the import id if a type has no resource identity. The first of these that
/// the resource sets is used.
const NAME_PROPERTIES: [&str; 4] = ["name", "bucket", "identifier", "function_name"];

/// The result of searching for an object by its configuration.
enum SearchResult {
    Found(ExistingObject),
    /// The object matches, but also has the named argument, which the configuration does not set.
    /// That may be drift in an old object, but no create with this configuration has set it.
    Extended(ExistingObject, String),
    Absent,
    /// The search was inconclusive, for the given reason.
    Inconclusive(String),
    /// The provider's credentials were rejected, or the name belongs to another account.
    Denied(Failure),
}

impl Resource<'_> {
    /// Recovers the result of a create whose response was lost. Returns the created object, or
    /// `None` if no object was created. `wanted` holds the requested properties, if known.
    ///
    /// # Errors
    ///
    /// Returns an error if the outcome cannot be determined or a provider call fails.
    pub(crate) async fn lost_create(
        &self,
        ctx: &CallContext,
        wanted: Option<&Values>,
    ) -> Result<Option<ExistingObject>, Failure> {
        let key = &ctx.idempotency_key;
        let outcome = self.session.client.wait_for_outcome(key).await;
        let outcome = outcome.map_err(|error| self.call_failure(&error))?;
        let response = match outcome {
            Outcome::Answered(Ok(response)) => response,
            Outcome::Answered(Err(CallError::Gone { begun: false, .. })) => return Ok(None),
            // The create ran on this host, but produced no usable response. Report that the outcome
            // cannot be determined. Do not search by name here, because that could find another
            // owner's object. The search is used only when the probe is not tied to the host that
            // ran the create.
            Outcome::Answered(Err(error)) if ctx.host_bound => {
                let message = format!("{}: {error}", self.provider());
                return Err(Failure::cannot_tell(message));
            }
            Outcome::Answered(Err(error)) => {
                return match self.search_lost_create(wanted, &error.to_string()).await? {
                    // The plugin may have died before it could report that the name is taken.
                    Some(object) => Err(Failure::cannot_tell(format!(
                        "{}: {error}; the object {} matches the configuration, but may have \
                         existed before the create",
                        self.provider(),
                        object.state.part(ID).as_str().unwrap_or("with this name")
                    ))),
                    None => Ok(None),
                };
            }
            Outcome::Unknown | Outcome::Runs if ctx.host_bound => return Ok(None),
            Outcome::Unknown | Outcome::Runs => {
                let reason = "the host or cluster that started the create is gone, so the outcome is unknown";
                return self.search_lost_create(wanted, reason).await;
            }
        };
        let state = self.read_wire(response.new_state.as_ref())?;
        let has_failed = error_summary(&response.diagnostics).is_some();
        if state.is_null() && has_failed {
            return Ok(None);
        }
        if state.is_null() {
            // The provider reported success but returned no state, so search for the object. If the
            // search finds nothing, the outcome stays unknown, because the object may not be
            // visible yet.
            let Some(object) = self.search_lost_create(wanted, NO_STATE_RETURNED).await? else {
                let message = format!("{}: {NO_STATE_RETURNED}", self.provider());
                return Err(Failure::cannot_tell(message));
            };
            return Ok(Some(object));
        }
        let config = wanted.and_then(|wanted| self.config(wanted, &[]).ok());
        let config = config.filter(|_| !has_failed);
        // The provider's result must be checked against the plan, but the plan was lost with the
        // engine. Request the plan again. The plugin protocol requires the same input to produce
        // the same plan.
        let planned = match &config {
            Some(config) => self.plan(None, config.clone()).await.ok(),
            None => None,
        };
        let fault = self.inconsistency(planned.as_ref(), &state, &response);
        let guarded = config.as_ref().zip(fault.as_ref());
        Ok(Some(ExistingObject {
            state: storable(&self.schema.block, &state),
            unconfirmed: None,
            guard: guarded.map(|(config, fault)| self.replace_guard(config, fault)),
            private: response.private,
            identity: response.new_identity,
            is_tainted: has_failed || fault.is_some(),
            key: key.clone(),
        }))
    }

    /// Returns the realm (region, project or account) targeted by an earlier call whose result was
    /// lost. `key` is the call's idempotency key.
    ///
    /// Waits for the call to finish first. Returns `None` if this host did not record the realm.
    pub(crate) async fn lost_realm(&self, key: &str) -> Result<Option<String>, Failure> {
        self.wait_for_lost_call(key).await?;
        let realm = self.session.client.realm_of(key).await;
        realm.map_err(|error| self.call_failure(&error))
    }

    /// Finds an object for which only the id is stored. Returns `None` if the object does not
    /// exist.
    ///
    /// If an engine reports a result too late, after its assignment has ended, the cluster stores
    /// only the id from that result.
    pub(crate) async fn find_reported(&self, id: &str) -> Result<Option<ExistingObject>, Failure> {
        let cannot_tell = |reason: &str| {
            let message = format!("{}: {reason}", self.provider());
            Failure::cannot_tell(message)
        };
        if id.is_empty() {
            return Err(cannot_tell("the object has no id to search by"));
        }
        let found = self.find(id, None).await;
        found.map_err(|failure| match failure.class {
            FailureClass::Permanent => cannot_tell(&format!(
                "the search by id {id} failed: {}",
                failure.message
            )),
            _ => failure,
        })
    }

    /// A plugin call keeps running even if the engine that started it dies. Waits for the call with
    /// the idempotency key `key` to finish, and returns its response if this host has stored the
    /// response.
    pub(crate) async fn wait_for_lost_call(
        &self,
        key: &str,
    ) -> Result<Option<ApplyResourceChangeResponse>, Failure> {
        let ended = self.session.client.wait_for_outcome(key).await;
        Ok(match ended.map_err(|error| self.call_failure(&error))? {
            Outcome::Answered(response) => response.ok(),
            Outcome::Unknown | Outcome::Runs => None,
        })
    }

    /// Searches for an object that a previous cluster created before its state was lost, and
    /// returns the object's id.
    ///
    /// Objects of provider plugins have no ownership tag. An object therefore matches only if its
    /// identity and its properties agree with `wanted`. Without a match, the engine creates a new
    /// object, which the cloud rejects if the name is taken.
    pub(crate) async fn find_leftover(&self, wanted: &Values) -> Result<Option<String>, Failure> {
        // Skip the search if the properties do not form a valid configuration. This can happen
        // during a preview, when required properties may still be unknown.
        let Ok(config) = self.config(wanted, &[]) else {
            return Ok(None);
        };
        let object = match self.search(wanted, config).await? {
            SearchResult::Found(object) | SearchResult::Extended(object, _) => object,
            SearchResult::Denied(failure) => return Err(failure),
            SearchResult::Absent | SearchResult::Inconclusive(_) => return Ok(None),
        };
        Ok(object.state.part(ID).as_str().map(str::to_owned))
    }

    /// Searches for the object that an interrupted create may have produced. If the search is
    /// inconclusive, the error message includes `reason`, which explains why the create's outcome
    /// is unknown.
    async fn search_lost_create(
        &self,
        wanted: Option<&Values>,
        reason: &str,
    ) -> Result<Option<ExistingObject>, Failure> {
        let cannot_tell = |more: &str| {
            let message = format!("{}: {reason}{more}", self.provider());
            Err(Failure::cannot_tell(message))
        };
        let Some(wanted) = wanted else {
            return cannot_tell("");
        };
        let config = self.config(wanted, &[])?;
        let mut search = self.search(wanted, config.clone()).await?;
        // If the lookup by identity or name gave no clear result or was denied, list all objects of
        // the type and look for a match. If that fails too, the operator must state whether the
        // object exists.
        if matches!(
            search,
            SearchResult::Inconclusive(_) | SearchResult::Denied(_)
        ) && let Ok(Some(object)) = self.find_by_listing(&config).await
        {
            search = self.check_declared(object, wanted, config).await?;
        }
        match search {
            SearchResult::Found(object) => Ok(Some(object)),
            SearchResult::Extended(_, path) => cannot_tell(&format!(
                "; an object with this name exists but the configuration does not set its {path}, \
                 so it may not belong to this resource"
            )),
            SearchResult::Absent => Ok(None),
            SearchResult::Inconclusive(more) => cannot_tell(&format!("; {more}")),
            SearchResult::Denied(failure) => {
                cannot_tell(&format!("; the search failed: {failure}"))
            }
        }
    }

    /// Searches for an object by resource identity, falling back to its name. Not every type can be
    /// imported by name, so a name search that fails or finds no object does not prove absence.
    async fn search(&self, wanted: &Values, config: Value) -> Result<SearchResult, Failure> {
        let mut names = NAME_PROPERTIES.iter();
        let name = names.find_map(|key| Some((key, wanted.get(*key)?.as_str()?)));
        let object = match (self.identity(&config)?, name) {
            (Some(identity), _) => match self.find("", Some(identity)).await {
                Ok(Some(object)) => object,
                Ok(None) => return Ok(SearchResult::Absent),
                // Treat a permanent import error as inconclusive. Many providers return such an
                // error for a missing object, but the error could also have another cause.
                Err(failure) if failure.class == FailureClass::Permanent => {
                    return Ok(SearchResult::Inconclusive(format!(
                        "the search failed: {}",
                        failure.message
                    )));
                }
                Err(failure) => return Err(failure),
            },
            (None, Some((key, name))) => match self.find(name, None).await {
                Ok(Some(object)) if object.state.get(key) == config.get(key) => object,
                Err(failure) if failure.class == FailureClass::Quota => return Err(failure),
                Err(failure) if is_authentication_error(&failure.message) => {
                    return Ok(SearchResult::Denied(failure));
                }
                _ => {
                    return Ok(SearchResult::Inconclusive(format!(
                        "no object was found with the configured {key}"
                    )));
                }
            },
            (None, None) => {
                let reason = "cannot search for an existing object, because the resource's \
                              properties include no name or identity";
                return Ok(SearchResult::Inconclusive(reason.to_owned()));
            }
        };
        self.check_declared(object, wanted, config).await
    }

    /// Checks that an object found by a search matches the declared properties `wanted`. A matching
    /// name is not enough, because the object may have another owner.
    ///
    /// Attributes that are null on the object are ignored, since some values cannot be read back.
    async fn check_declared(
        &self,
        object: ExistingObject,
        wanted: &Values,
        config: Value,
    ) -> Result<SearchResult, Failure> {
        let planned = self.plan(Some(&object), config).await?;
        let differences = differences(&self.schema.block, &object.state, &planned.state);
        let contradiction = differences.iter().find(|(path, found, _)| {
            let is_declared = path.top().is_some_and(|name| wanted.contains_key(name));
            is_declared && !found.is_null()
        });
        let extra = (differences.iter()).find(|(_, found, planned)| is_cleared(found, planned));
        Ok(match (contradiction, extra) {
            (None, None) => SearchResult::Found(object),
            (None, Some((path, ..))) => SearchResult::Extended(object, path.to_string()),
            (Some((path, ..)), _) => SearchResult::Inconclusive(format!(
                "an object with this name exists but its {path} differs from the configuration, \
                 so it may not belong to this resource"
            )),
        })
    }

    /// Returns the object's resource identity, if the provider defines an identity for the type and
    /// `config` sets all required parts.
    fn identity(&self, config: &Value) -> Result<Option<ResourceIdentityData>, Failure> {
        let Some(schema) = self.session.identities.get(self.type_name) else {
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

/// Returns whether a plan removes text, such as a description or tags. Other values prove nothing,
/// because many providers read an omitted argument as zero, `false` or a block of defaults.
fn is_cleared(found: &Value, planned: &Value) -> bool {
    let is_text = |value: &Value| value.as_str().is_some_and(|text| !text.is_empty());
    let is_tags = found.as_entries().is_some()
        && found.children().next().is_some()
        && found.children().all(is_text);
    (is_text(found) || is_tags) && (planned.is_null() || planned.as_str() == Some(""))
}

/// Builds a resource identity by looking up each of `attributes` in `config` by name. Returns
/// `None` if a required attribute is unset or all attributes are null.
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
        let value = value.unwrap_or(null()).clone();
        values.insert(attribute.name.clone(), value);
    }
    let has_value = values.values().any(|value| !value.is_null());
    has_value.then_some((Type::object(types), Value::object(values)))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn only_undeclared_text_suggests_another_owner() {
        let is_foreign = |found| is_cleared(&Value::from_json(&found).expect("a value"), null());
        assert_eq!(
            [json!("theirs"), json!({"team": "b"})].map(is_foreign),
            [true; 2]
        );
        assert_eq!([json!(""), json!(0), json!({})].map(is_foreign), [false; 3]);
    }

    #[test]
    fn identity_needs_all_required_attributes() {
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
        let empty_identity = identity_of(&[], &Value::object(crate::value::Entries::new()));
        assert!(
            empty_identity.is_none(),
            "an identity without attributes identifies no object"
        );
    }
}
