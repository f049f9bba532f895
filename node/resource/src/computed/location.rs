//! Records the API endpoint at which an object was created or updated.
//!
//! A provider configuration can compute its endpoint from another resource, so the endpoint can
//! change while the object stays where it is. At the new endpoint, the same id may name an
//! unrelated object. A call for an existing object therefore uses the recorded endpoint, or fails
//! before reaching the provider.

use std::collections::BTreeMap;

use anneal_definition::provider::LOCATION_POINTERS;
use anneal_provider_core::Failure;
use anneal_statemachine::command::Value;
use anneal_statemachine::digest::value_digest;
use anneal_statemachine::id::{InstanceId, Text};
use anneal_store::replica::{Replica, Rows};
use serde_json::{Value as Json, json};

use super::ConfigError;
use crate::secrets::{SecretSet, texts_of};
use crate::values::reported_value;

/// The provider settings that determine where an object lives, such as an endpoint address, as of
/// the object's last create or update. Only settings computed by expressions are recorded.
///
/// Keys are JSON pointers. Each value is `{"value": ...}`, or `{"digest": ...}` for a secret. This
/// format is persisted.
#[derive(Clone, Debug, Default)]
pub struct AppliedLocation(BTreeMap<String, Json>);

impl AppliedLocation {
    /// Loads the location that was recorded for the object of `instance`. The result is empty if
    /// the provider's endpoint settings were all literal values.
    ///
    /// # Errors
    ///
    /// Returns an error if the stored location cannot be read.
    pub fn load(replica: &Replica, instance: InstanceId) -> Result<Self, ConfigError> {
        let name = Text::from(Rows::LOCATION_ATTRIBUTE);
        let row = replica.rows().newest().attribute(instance, Some(&name));
        let unreadable = |reason: String| {
            ConfigError::Invalid(format!("cannot read the object's address: {reason}"))
        };
        match row.map_err(|error| unreadable(error.to_string()))? {
            None => Ok(Self::default()),
            Some(row) => serde_json::from_slice(&row.bytes)
                .map(Self)
                .map_err(|error| unreadable(error.to_string())),
        }
    }

    /// Encodes this location as a reserved attribute, to be stored with the object's other
    /// attributes. Returns `None` if the location is empty.
    pub fn into_attribute(self) -> Option<Value> {
        let name = Some(Rows::LOCATION_ATTRIBUTE);
        (!self.0.is_empty()).then(|| reported_value(name, &json!(self.0), false))
    }

    /// Records the settings listed in `LOCATION_POINTERS`, such as the endpoint address. The values
    /// come from `computed`, the evaluated expressions of a provider configuration. Secret values
    /// are recorded only as digests.
    pub(super) fn record(&mut self, computed: &Json, is_secret: impl Fn(&Json) -> bool) {
        for pointer in LOCATION_POINTERS {
            let entry = match computed.pointer(pointer) {
                None | Some(Json::Null) => continue,
                Some(value) if is_secret(value) => json!({ "digest": digest(value) }),
                Some(value) => json!({ "value": value }),
            };
            self.0.insert(pointer.to_owned(), entry);
        }
    }

    /// Extracts the location settings from `computed`, the evaluated non-secret expressions of a
    /// provider configuration. A value that contains one of `secrets` is stored as a digest.
    pub(super) fn of_public(computed: &Json, secrets: &[String]) -> Self {
        let mut location = Self::default();
        let secrets = SecretSet::from_iter(secrets);
        // The keys come from the provider's schema, and so hold no secret.
        location.record(computed, |value| {
            texts_of(value).iter().any(|text| secrets.occurs_in(text))
        });
        location
    }

    /// Writes the recorded settings, such as the endpoint address, back into the provider
    /// configuration `computed`. Secret settings cannot be restored, because only their hashes are
    /// recorded.
    pub(super) fn restore(&self, computed: &mut Json) {
        for (pointer, entry) in &self.0 {
            if let Some((current, applied)) = computed.pointer_mut(pointer).zip(entry.get("value"))
            {
                current.clone_from(applied);
            }
        }
    }

    /// Checks that the fully resolved provider configuration `config` still points to the location
    /// that was recorded for the object. Fails if any recorded setting differs.
    pub(super) fn verify(&self, config: &Json) -> Result<(), Failure> {
        for (pointer, entry) in &self.0 {
            let applied = entry.get("value").map(digest);
            let applied = applied.as_deref().or_else(|| entry["digest"].as_str());
            if config.pointer(pointer).map(digest).as_deref() != applied {
                return Err(Failure::refused(format!(
                    "the provider setting {pointer} has changed and no longer points to where this \
                     object was created. Restore the previous value. To use the new location, \
                     restore the value, remove the resource (which deletes the object), then \
                     change the setting and add the resource again"
                )));
            }
        }
        Ok(())
    }
}

/// Normalizes a location, such as a URL, for comparison. Strings are lowercased and lose their
/// trailing slashes.
pub(super) fn normalized(value: &Json) -> String {
    match value {
        Json::String(text) => text.trim_end_matches('/').to_ascii_lowercase(),
        other => other.to_string(),
    }
}

fn digest(value: &Json) -> String {
    value_digest(normalized(value).as_bytes()).to_string()
}
