//! Converts an object's resource identity between its stored form and the wire encoding.

use anneal_provider_core::Failure;

use super::Resource;
use crate::diagnostics::error_summary;
use crate::stored::StoredObject;
use crate::wire::{ResourceIdentityData, UpgradeResourceIdentityRequest};

impl Resource<'_> {
    /// Converts a resource identity from the provider into its stored form, `(identity schema
    /// version, JSON)`. Returns `None` if the type has no identity schema, or if the identity is
    /// missing, unknown or entirely null.
    pub(super) fn identity_to_store(
        &self,
        identity: Option<&ResourceIdentityData>,
    ) -> Option<(i64, String)> {
        let schema = self.session.identities.get(self.type_name)?;
        Some((schema.version, schema.to_state(identity?)?))
    }

    /// Decodes the stored identity, and upgrades it to the provider's current identity schema.
    pub(super) async fn load_identity(
        &self,
        stored: &StoredObject,
    ) -> Result<Option<ResourceIdentityData>, Failure> {
        if stored.identity.is_empty() {
            return Ok(None);
        }
        // The stored identity may have a newer schema version than this provider supports. Omit the
        // identity in that case. The provider then locates the object from its state.
        let (schema, version) = (
            self.session.identities.get(self.type_name),
            stored.identity_schema_version,
        );
        let Some(schema) = schema.filter(|schema| schema.version >= version) else {
            return Ok(None);
        };
        if schema.version == version {
            return Ok(schema.to_wire(&stored.identity));
        }
        let request =
            UpgradeResourceIdentityRequest::new(self.type_name, version, &stored.identity);
        let response = self.session.client.upgrade_identity(&request).await;
        let response = response.map_err(|error| self.call_failure(&error))?;
        match error_summary(&response.diagnostics) {
            Some(error) => Err(self.refused(&format!(
                "cannot upgrade the resource identity to the provider's current schema: \
                     {error}"
            ))),
            None => Ok(response.upgraded_identity),
        }
    }
}
