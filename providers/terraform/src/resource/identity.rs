//! Converts an object's resource identity between its stored form and the wire encoding.

use anneal_provider::Failure;

use super::Resource;
use crate::diagnostics::error_summary;
use crate::stored::StoredObject;
use crate::value::{Type, TypeExt as _, Value, ValueExt as _};
use crate::wire::{RawState, ResourceIdentityData, UpgradeResourceIdentityRequest};

impl Resource<'_> {
    /// Returns the version and the type of the identity, if the provider defines an identity.
    fn identity_schema(&self) -> Option<(i64, Type)> {
        let schema = self.session.identities.get(self.type_name)?;
        let attributes = schema.identity_attributes.iter();
        let types = attributes.map(|it| Some((&*it.name, Type::from_json(&it.r#type).ok()?)));
        let types: Vec<_> = types.collect::<Option<_>>()?;
        Some((schema.version, Type::object(types)))
    }

    /// Returns the schema version and the JSON of an identity. An identity that is unknown or
    /// entirely null, as after a failed create, is not stored: the provider would reject the real
    /// identity as a change.
    pub(super) fn identity_to_store(
        &self,
        identity: Option<&ResourceIdentityData>,
    ) -> Option<(i64, String)> {
        let data = identity?.identity_data.as_ref();
        let (version, of) = self.identity_schema()?;
        let value = Value::from_wire(data, &of).ok()?;
        let is_set = value.entries().values().any(|it| !it.is_null());
        Some((version, value.to_state(&of).ok().filter(|_| is_set)?))
    }

    /// Decodes the stored identity, and upgrades it to the provider's current identity schema.
    pub(super) async fn load_identity(
        &self,
        stored: &StoredObject,
    ) -> Result<Option<ResourceIdentityData>, Failure> {
        if stored.identity.is_empty() {
            return Ok(None);
        }
        // An older provider cannot use the identity, and locates the object by its state.
        let schema = self.identity_schema();
        let Some((version, of)) = schema.filter(|it| it.0 >= stored.identity_schema_version) else {
            return Ok(None);
        };
        if version == stored.identity_schema_version {
            // Providers have changed identity schemas without a new version. The next read then
            // supplies the identity again.
            let value = Value::from_state(stored.identity.as_bytes(), &of);
            let identity_data = value.and_then(|value| value.to_wire(&of)).ok();
            return Ok(identity_data.map(|data| ResourceIdentityData {
                identity_data: Some(data),
            }));
        }
        let request = UpgradeResourceIdentityRequest {
            type_name: self.type_name.to_owned(),
            version: stored.identity_schema_version,
            raw_identity: Some(RawState {
                json: stored.identity.clone().into(),
                ..RawState::default()
            }),
        };
        let response = self.session.client.upgrade_identity(&request).await;
        let response = response.map_err(|error| self.call_failure(&error))?;
        match error_summary(&response.diagnostics) {
            Some(error) => {
                Err(self.refused(&format!("cannot upgrade the stored identity: {error}")))
            }
            None => Ok(response.upgraded_identity),
        }
    }
}
