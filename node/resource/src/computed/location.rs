//! Records the address at which an object was applied.
//!
//! The source of an address can change in place, and an id can name an unrelated object at the new
//! address. Calls for an existing object therefore use the recorded address, or are not made.

use std::collections::BTreeMap;

use anneal_definition::provider::LOCATION_POINTERS;
use anneal_provider::Failure;
use anneal_statemachine::command::Value;
use anneal_statemachine::digest::value_digest;
use anneal_statemachine::id::{InstanceId, Text};
use anneal_store::replica::{Replica, Rows};
use serde_json::{Value as Json, json};

use super::ConfigError;
use crate::secrets::contains_secret;
use crate::values::reported_value;

/// The location keys that expressions set, by JSON pointer. Each entry is `{"value": ...}`, or
/// `{"digest": ...}` for a secret. This format is stored.
#[derive(Clone, Debug, Default)]
pub struct AppliedLocation(BTreeMap<String, Json>);

impl AppliedLocation {
    /// Reads the record of an instance, which is empty if no expression has set its location.
    ///
    /// # Errors
    ///
    /// Returns an error if the record cannot be read.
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

    /// Returns the reserved attribute that stores the record, unless the record is empty.
    pub fn into_attribute(self) -> Option<Value> {
        let name = Some(Rows::LOCATION_ATTRIBUTE);
        (!self.0.is_empty()).then(|| reported_value(name, &json!(self.0), false))
    }

    /// Adds the location keys of `computed`, which holds the values of expressions. A value that
    /// satisfies `is_secret` is recorded as a digest.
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

    /// Returns the record for the values of a configuration's public expressions.
    pub(super) fn of_public(computed: &Json, secrets: &[String]) -> Self {
        let mut location = Self::default();
        location.record(computed, |value| contains_secret(value, secrets));
        location
    }

    /// Replaces the location keys of `computed` with their recorded values.
    pub(super) fn restore(&self, computed: &mut Json) {
        for (pointer, entry) in &self.0 {
            if let Some((current, applied)) = computed.pointer_mut(pointer).zip(entry.get("value"))
            {
                current.clone_from(applied);
            }
        }
    }

    /// Fails unless the complete configuration `config` selects the recorded location.
    pub(super) fn verify(&self, config: &Json) -> Result<(), Failure> {
        for (pointer, entry) in &self.0 {
            let applied = entry.get("value").map(digest);
            let applied = applied.as_deref().or_else(|| entry["digest"].as_str());
            if config.pointer(pointer).map(digest).as_deref() != applied {
                return Err(Failure::refused(format!(
                    "the provider was not called, because {pointer} in its configuration is no \
                     longer the address of this object. Restore the previous value. To move the \
                     object, remove the resource before you change the address"
                )));
            }
        }
        Ok(())
    }
}

/// Returns a form of `value` that is equal for different spellings of a location.
pub(super) fn normalized(value: &Json) -> String {
    match value {
        Json::String(text) => text.trim_end_matches('/').to_ascii_lowercase(),
        other => other.to_string(),
    }
}

fn digest(value: &Json) -> String {
    value_digest(normalized(value).as_bytes()).to_string()
}
