//! Adds the compiled resource details that a client needs to convert an export into a Terraform
//! state file.
//!
//! The client cannot derive these details from the exported template. The template omits the
//! resources of nested templates and groups, and its functions and environments have not been
//! evaluated.

use std::collections::BTreeSet;

use anneal_changes::submission::{StackReader as _, SubmitError, read_parameters};
use anneal_statemachine::{
    command::ReplacementPolicy,
    digest::Digest,
    id::{StackId, Text},
};
use anneal_store::replica::Replica;
use anneal_template::{
    KnownValue, Lookup, PLUGIN_KEY, ParameterValues, ProviderConfig, evaluate_output,
    evaluate_partial, external_id,
};
use serde_json::{Value, json};

/// Describes the resources of a stack that uses Terraform providers.
pub(super) struct TerraformFacts {
    replica: Replica,
    stack: StackId,
    parameters: ParameterValues,
}

impl TerraformFacts {
    /// Loads the stack's parameters, which include the settings of its Terraform providers. Returns
    /// `None` if no parameter names a provider plugin.
    pub(super) fn read(
        replica: &Replica,
        stack: StackId,
        parameters: Option<Digest>,
    ) -> Result<Option<Self>, SubmitError> {
        let Some(digest) = parameters else {
            return Ok(None);
        };
        let parameters = read_parameters(&replica.blob(digest)?)?;
        let is_used = parameters
            .values()
            .any(|it| it.value.get(PLUGIN_KEY).is_some());
        Ok(is_used.then(|| Self {
            replica: replica.clone(),
            stack,
            parameters,
        }))
    }

    /// Returns the details of the resource `name`, or null if it has no definition. `metadata` is
    /// the resource's compiled metadata.
    pub(super) fn describe(&self, name: &str, metadata: &[u8]) -> Result<Value, SubmitError> {
        let Some(desired) = self.replica.desired(self.stack, name) else {
            return Ok(Value::Null);
        };
        let created_from = self.replica.read(|state| {
            let resource = state.resource(state.resource_named(self.stack, name)?)?;
            Some(resource.current?.row.definition)
        });
        let Some(wanted) = desired.definition.or(created_from) else {
            return Ok(Value::Null);
        };
        // Read the provider configuration from the definition that was last applied. Until an
        // update succeeds, the object still belongs to that definition's provider.
        let actual = self.replica.definition(created_from.unwrap_or(wanted))?;
        let wanted = self.replica.definition(wanted)?;
        let config = ProviderConfig::of(&actual.body).map_err(SubmitError::storage)?;
        let secrets = config.as_ref().and_then(|it| it.secrets(&self.parameters));
        let referenced = wanted.references.iter().map(|it| &it.resource);
        let requires: BTreeSet<&Text> = referenced.chain(&desired.depends_on).collect();
        let metadata = evaluate_output(metadata, &NoValues).ok();
        let properties = evaluate_partial(&actual.body, &NoValues).ok();
        let policy = desired.policy.as_ref().map(|it| it.replacement);
        Ok(json!({
            "external": external_id(&actual.body).or(external_id(&wanted.body)).is_some(),
            "address": metadata.as_ref().and_then(|it| it.value["terraform"].as_str()),
            "provider": config.as_ref().and_then(ProviderConfig::name),
            "source": secrets.and_then(|it| it[PLUGIN_KEY]["source"].as_str()),
            "requires": requires.into_iter().map(|it| &**it).collect::<Vec<&str>>(),
            "create_first": policy == Some(ReplacementPolicy::CreateFirst),
            "sensitive": properties.map(|it| it.sensitive).unwrap_or_default(),
        }))
    }
}

/// A lookup that treats every reference to another resource as unknown.
struct NoValues;

impl Lookup for NoValues {
    fn stack_id(&self) -> Option<String> {
        None
    }

    fn reference_id(&self, _: &str) -> Option<KnownValue> {
        None
    }

    fn attribute(&self, _: &str, _: &str) -> Option<KnownValue> {
        None
    }
}
