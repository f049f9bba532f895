//! Converts Terraform resource identities between the planner's format and the plugin protocol. An
//! identity is a set of provider-defined attributes that identifies a remote object.

use anneal_terraform::CallError;
use anneal_terraform::wire::{
    IdentitySchema, ResourceIdentityData, UpgradeResourceIdentityRequest,
};
use anneal_tf_plan::{ProviderObject, ResourceIdentity};
use anneal_tf_value::Value;

use super::response::Reporter;
use super::session::Session;

impl Session {
    /// Encodes the identity of `object`, upgraded to the provider's current identity schema.
    pub(super) async fn encode_identity(
        &self,
        type_name: &str,
        object: &ProviderObject,
        reporter: &mut Reporter,
    ) -> Result<Option<ResourceIdentityData>, String> {
        let Some(ResourceIdentity {
            schema_version,
            json,
        }) = &object.identity
        else {
            return Ok(None);
        };
        // The provider cannot interpret the stored identity if its identity schema is missing or
        // has an older version. Send no identity in that case. The provider then locates the object
        // from the object's state.
        let schema = self.identity_schema(type_name).await?;
        let Some(schema) = schema.filter(|schema| schema.version >= *schema_version) else {
            return Ok(None);
        };
        if schema.version == *schema_version {
            return Ok(schema.to_wire(json));
        }
        let request = UpgradeResourceIdentityRequest::new(type_name, *schema_version, json);
        let response = self.process.client().upgrade_identity(&request).await;
        let response = self.response(response).await?;
        reporter.check(&response.diagnostics)?;
        Ok(response.upgraded_identity)
    }

    /// Decodes an identity that the provider has returned.
    pub(super) async fn decode_identity(
        &self,
        type_name: &str,
        identity: Option<&ResourceIdentityData>,
    ) -> Result<Option<ResourceIdentity>, String> {
        let Some(identity) = identity else {
            return Ok(None);
        };
        let schema = self.identity_schema(type_name).await?;
        Ok(schema.and_then(|schema| {
            Some(ResourceIdentity {
                schema_version: schema.version,
                json: schema.to_state(identity)?.into(),
            })
        }))
    }

    /// Encodes the `identity` of an `import` block.
    pub(super) async fn import_identity(
        &self,
        type_name: &str,
        given: &Value,
        reporter: &mut Reporter,
    ) -> Result<ResourceIdentityData, String> {
        let Some(schema) = self.identity_schema(type_name).await? else {
            let summary = format!("`{type_name}` cannot be imported by `identity`");
            let detail = "The provider defines no identity for the type. Set `id` instead.";
            return Err(reporter.error(&summary, detail.to_owned()));
        };
        schema.for_import(given).map_err(|reason| {
            let detail = format!("The identity does not fit `{type_name}`: {reason}.");
            reporter.error("invalid import identity", detail)
        })
    }

    async fn identity_schema(&self, type_name: &str) -> Result<Option<&IdentitySchema>, String> {
        let request = async || match self.process.client().identity_schemas().await {
            // An older provider does not implement this RPC, so treat the provider as having no
            // identity schemas.
            Err(CallError::Refused { .. }) => Ok(Default::default()),
            response => self.response(response).await.map(|it| it.identity_schemas),
        };
        Ok(self
            .build
            .identities
            .get_or_try_init(request)
            .await?
            .get(type_name))
    }
}
