//! Converts resource identities between the JSON of a state file and the wire encoding.

use crate::value::{Type, TypeExt as _, Value, ValueExt as _};
use crate::wire::{IdentitySchema, RawState, ResourceIdentityData, UpgradeResourceIdentityRequest};

impl IdentitySchema {
    /// Converts an identity to the JSON to store. Returns `None` if the identity is unknown or
    /// entirely null, as after a failed create. If such an identity were stored, the provider would
    /// later see the real identity as a change and reject it.
    pub fn to_state(&self, identity: &ResourceIdentityData) -> Option<String> {
        let ty = self.implied_type()?;
        let value = Value::from_wire(identity.identity_data.as_ref(), &ty).ok()?;
        let is_set = value.entries().values().any(|it| !it.is_null());
        value.to_state(&ty).ok().filter(|_| is_set)
    }

    /// Encodes a stored identity that has this schema's version.
    ///
    /// Returns `None` if `json` does not match the schema, which happens when a provider changes
    /// the schema without raising its version. The next read then supplies the identity again.
    pub fn to_wire(&self, json: &str) -> Option<ResourceIdentityData> {
        let ty = self.implied_type()?;
        let value = Value::from_state(json.as_bytes(), &ty).ok()?;
        Some(ResourceIdentityData {
            identity_data: Some(value.to_wire(&ty).ok()?),
        })
    }

    fn implied_type(&self) -> Option<Type> {
        let attributes = self.identity_attributes.iter();
        let types = attributes.map(|it| Some((&*it.name, Type::from_json(&it.r#type).ok()?)));
        Some(Type::object(types.collect::<Option<Vec<_>>>()?))
    }
}

impl UpgradeResourceIdentityRequest {
    /// Returns a request to upgrade `json`, which conforms to the identity schema `version`.
    pub fn new(type_name: &str, version: i64, json: &str) -> Self {
        Self {
            type_name: type_name.to_owned(),
            version,
            raw_identity: Some(RawState {
                json: json.to_owned().into(),
                ..RawState::default()
            }),
        }
    }
}
