//! Decodes stored provisioners, and evaluates their blocks once the object exists.

use anneal_definition::{Evaluator, KnownValue, Lookup};
use anneal_hcl_compile::HclEvaluator;
use anneal_provider::Failure;
use anneal_terraform::ProvisionRequest;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::Value;

#[derive(Deserialize)]
pub(crate) struct Provisioner {
    #[serde(rename = "type")]
    pub(crate) type_name: String,
    /// Whether the block sets `when = destroy`.
    pub(crate) destroy: bool,
    /// Whether the block sets `on_failure = continue`.
    pub(crate) optional: bool,
    pub(crate) arguments: Block,
    #[cfg(feature = "ssh")]
    pub(crate) connection: Option<Block>,
}

/// The unevaluated arguments of a `provisioner` or `connection` block.
#[derive(Deserialize)]
pub(crate) struct Block {
    body: String,
    /// The name of the resource being provisioned. In `body`, a reference to this name means
    /// Terraform's `self`.
    #[serde(rename = "self")]
    own_name: String,
    /// The attributes of other resources that `body` references, as resolved by the engine.
    inputs: Vec<Input>,
}

#[derive(Deserialize)]
struct Input {
    resource: String,
    attribute: String,
    value: Value,
    sensitive: bool,
}

impl Block {
    /// Returns the arguments, and whether any argument is sensitive.
    pub(crate) fn evaluate<T: DeserializeOwned>(
        &self,
        own: &ProvisionRequest<'_>,
    ) -> Result<(T, bool), Failure> {
        let scope = Scope { own, block: self };
        let mut evaluated = HclEvaluator
            .evaluate_output(self.body.as_bytes(), &scope)
            .map_err(|error| Failure::refused(error.to_string()))?;
        if let Some(path) = evaluated.unknown.first() {
            let name = path.trim_start_matches('/');
            return Err(Failure::refused(format!("`{name}` is not known")));
        }
        if let Value::Object(arguments) = &mut evaluated.value {
            arguments.retain(|_, value| !value.is_null());
        }
        // Replace the decoding error with a fixed message, because the original could quote a
        // secret.
        let arguments = serde_json::from_value(evaluated.value)
            .map_err(|_| Failure::refused("a required argument or a list element is null"))?;
        Ok((arguments, !evaluated.sensitive.is_empty()))
    }
}

struct Scope<'a> {
    own: &'a ProvisionRequest<'a>,
    block: &'a Block,
}

impl Lookup for Scope<'_> {
    fn stack_id(&self) -> Option<String> {
        None
    }

    fn reference_id(&self, _resource: &str) -> Option<KnownValue> {
        None
    }

    fn attribute(&self, resource: &str, attribute: &str) -> Option<KnownValue> {
        if resource == self.block.own_name {
            let value = self.own.attributes.get(attribute);
            return Some(KnownValue {
                value: value.cloned().unwrap_or_default(),
                sensitive: self.own.secret_attributes.iter().any(|it| it == attribute),
            });
        }
        let mut inputs = self.block.inputs.iter();
        let input = inputs.find(|it| it.resource == resource && it.attribute == attribute)?;
        Some(KnownValue {
            value: input.value.clone(),
            sensitive: input.sensitive,
        })
    }
}
