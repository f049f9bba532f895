//! Reads and writes version 4 state files, the format of OpenTofu and of Terraform since 0.12.
//!
//! Attribute values are not interpreted, because that requires the provider's schema.

mod address;
mod detect;

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_json::Value as Json;
use serde_json::value::RawValue;

pub use address::{AddressParts, Provider, address};

/// The supported state format version.
const VERSION: u64 = 4;

/// The error for input that is not a supported state file.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct InvalidStateFile {
    /// A description of the problem with the input.
    pub message: String,
    /// The suggested fix, which may be empty.
    pub advice: String,
}

/// The contents of a state file.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct StateFile {
    version: u64,
    /// The version of Terraform or OpenTofu that wrote the file.
    #[serde(default)]
    pub terraform_version: String,
    /// A counter that increases with every change to the state.
    #[serde(default)]
    pub serial: u64,
    /// A unique id shared by all successive versions of the state.
    #[serde(default)]
    pub lineage: String,
    /// The root module's outputs by name.
    #[serde(default)]
    pub outputs: BTreeMap<String, Output>,
    /// Managed resources and data sources.
    #[serde(default)]
    pub resources: Vec<Resource>,
    #[serde(default)]
    check_results: Option<Json>,
    /// The stack that published this version. Terraform ignores the key, and drops it when writing.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub anneal_publisher: Option<Json>,
}

/// An output of the root module.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Output {
    /// The output's value, as raw JSON so that numbers keep their precision.
    pub value: Box<RawValue>,
    /// The output's type, in the JSON encoding of `value::Type`.
    #[serde(rename = "type")]
    pub kind: Json,
    /// Whether the value must be redacted in output.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub sensitive: bool,
}

impl Output {
    /// Parses the value. Very large or precise numbers lose digits.
    pub fn rounded_value(&self) -> Json {
        serde_json::from_str(self.value.get()).unwrap_or_default()
    }
}

/// A `resource` or `data` block with all of its instances.
#[derive(Debug, Serialize, Deserialize)]
pub struct Resource {
    /// The containing module, such as `module.net["a"]`. `None` for the root module.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub module: Option<String>,
    /// `managed` for a resource, or `data` for a data source.
    pub mode: String,
    /// The resource type, such as `aws_vpc`.
    #[serde(rename = "type")]
    pub kind: String,
    /// The resource's name in the configuration.
    pub name: String,
    /// Whether the resource uses `count` or `for_each`. Only old Terraform releases write this
    /// field.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub each: Option<String>,
    /// The provider configuration, such as `provider["registry.terraform.io/hashicorp/aws"].west`.
    /// Empty if each entry of `instances` has its own `provider` field instead.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub provider: String,
    /// The objects that belong to the resource.
    #[serde(default)]
    pub instances: Vec<Instance>,
}

impl Resource {
    /// Returns `true` for a data source.
    pub fn is_data_source(&self) -> bool {
        self.mode == "data"
    }

    /// Returns the address without instance keys, which is the form used in `dependencies`.
    pub fn address(&self) -> String {
        let data = if self.is_data_source() { "data." } else { "" };
        let own = format!("{data}{}.{}", self.kind, self.name);
        match &self.module {
            Some(module) => format!("{}.{own}", address::without_keys(module)),
            None => own,
        }
    }

    /// Returns the full address of `instance`.
    pub fn address_of(&self, instance: &Instance) -> String {
        let (module, key) = (self.module.as_deref(), instance.index_key.as_ref());
        address(module, &self.kind, &self.name, key)
    }
}

/// A single object of a resource.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Instance {
    /// The `count` index or `for_each` key, if any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub index_key: Option<Json>,
    /// `tainted` if the object must be replaced.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub status: Option<String>,
    /// Set if the object has been replaced and is awaiting deletion.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub deposed: Option<String>,
    /// The provider instance, if the provider configuration uses OpenTofu's `for_each`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub provider: Option<String>,
    /// The schema version that `attributes` conforms to.
    #[serde(default)]
    pub schema_version: i64,
    /// The state that the provider returned, as raw JSON so that numbers keep their precision.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub attributes: Option<Box<RawValue>>,
    /// The attributes in the flat format used before Terraform 0.12.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub attributes_flat: Option<Json>,
    /// The paths of sensitive values.
    #[serde(default)]
    pub sensitive_attributes: Json,
    /// The version of the schema that `identity` conforms to.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub identity_schema_version: Option<i64>,
    /// The resource identity, which Terraform records since 1.12.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub identity: Option<Box<RawValue>>,
    /// The provider's opaque private data, in base64.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub private: Option<String>,
    /// The addresses of direct and transitive dependencies.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub dependencies: Vec<String>,
    /// Whether a replacement is created before this object is deleted.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub create_before_destroy: bool,
    /// Whether the object has `destroy = false`. Only OpenTofu 1.12 and later read this field.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub skip_destroy: bool,
}

impl Instance {
    /// Parses the attributes. Very large or precise numbers lose digits.
    pub fn values(&self) -> serde_json::Map<String, Json> {
        let attributes = self.attributes.as_ref();
        let values = attributes.and_then(|it| serde_json::from_str(it.get()).ok());
        values.unwrap_or_default()
    }
}

impl StateFile {
    /// Creates an empty state.
    pub fn new(terraform_version: &str, lineage: String, serial: u64) -> Self {
        Self {
            version: VERSION,
            terraform_version: terraform_version.to_owned(),
            serial,
            lineage,
            ..Self::default()
        }
    }

    /// Parses a state file.
    ///
    /// # Errors
    ///
    /// Returns an error if `data` is not a version 4 state file. The message points out common
    /// mistakes, such as passing a plan file.
    pub fn read(data: &[u8]) -> Result<Self, InvalidStateFile> {
        let text = detect::text(data)?;
        let read: Result<Self, _> = match detect::check_format(&text) {
            Some(other) => return Err(other),
            None => serde_json::from_str(&text),
        };
        read.map_err(|error| InvalidStateFile {
            message: format!("the state file cannot be parsed: {error}"),
            advice: "export the state again with `terraform state pull`".to_owned(),
        })
    }

    /// Serializes the state in the same format as Terraform.
    pub fn write(&self) -> Result<String, serde_json::Error> {
        let mut text = serde_json::to_string_pretty(self)?;
        text.push('\n');
        Ok(text)
    }
}

/// Wraps JSON text for use as the attributes of an [`Instance`] or the value of an [`Output`].
///
/// # Errors
///
/// Returns an error if `json` is not valid JSON.
pub fn raw(json: String) -> Result<Box<RawValue>, serde_json::Error> {
    RawValue::from_string(json)
}

#[cfg(test)]
mod tests;
