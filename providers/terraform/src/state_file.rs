//! State files of Terraform and OpenTofu, version 4: all releases since Terraform 0.12 write it.
//!
//! Knows their form, and nothing of what the values mean: only a provider's schema does.

mod address;
mod other;

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_json::Value as Json;
use serde_json::value::RawValue;

pub use address::{Parts, Provider, address};

/// The version of the form.
const VERSION: u64 = 4;

/// Something that is no such file: what it is, and what to do.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct NoState {
    /// What it is.
    pub message: String,
    /// What to do; may be empty.
    pub advice: String,
}

/// All that a state file says.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct StateFile {
    version: u64,
    /// Who wrote it.
    #[serde(default)]
    pub terraform_version: String,
    /// Grows with each change.
    #[serde(default)]
    pub serial: u64,
    /// The same for all states that follow from one another.
    #[serde(default)]
    pub lineage: String,
    /// What the configuration gave out, by name.
    #[serde(default)]
    pub outputs: BTreeMap<String, Output>,
    /// Resources and data sources.
    #[serde(default)]
    pub resources: Vec<Resource>,
    #[serde(default)]
    check_results: Option<Json>,
}

/// A value that the configuration gave out.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Output {
    /// What it was.
    pub value: Json,
    /// In the words of `schema::Type`.
    #[serde(rename = "type")]
    pub kind: Json,
    /// Nobody should see it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub sensitive: bool,
}

/// A block of the configuration, with all objects that it stands for.
#[derive(Debug, Serialize, Deserialize)]
pub struct Resource {
    /// The module that has it, `module.net["a"]`; none: the configuration itself.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub module: Option<String>,
    /// `managed`, or `data` for what is only read.
    pub mode: String,
    /// Its type.
    #[serde(rename = "type")]
    pub kind: String,
    /// Its name.
    pub name: String,
    /// Only old releases write it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub each: Option<String>,
    /// As `provider["registry.terraform.io/hashicorp/aws"].west`.
    pub provider: String,
    /// Its objects.
    #[serde(default)]
    pub instances: Vec<Instance>,
}

impl Resource {
    /// Whether it is only read.
    pub fn is_data_source(&self) -> bool {
        self.mode == "data"
    }

    /// As dependencies name it: without what tells its objects apart.
    pub fn address(&self) -> String {
        let data = if self.is_data_source() { "data." } else { "" };
        let own = format!("{data}{}.{}", self.kind, self.name);
        match &self.module {
            Some(module) => format!("{}.{own}", address::without_keys(module)),
            None => own,
        }
    }

    /// The address of one of its objects.
    pub fn address_of(&self, instance: &Instance) -> String {
        let (module, key) = (self.module.as_deref(), instance.index_key.as_ref());
        address(module, &self.kind, &self.name, key)
    }
}

/// One object.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Instance {
    /// Its number or key, with `count` and `for_each`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub index_key: Option<Json>,
    /// `tainted`: it is to be replaced.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub status: Option<String>,
    /// It was replaced, and is still to be deleted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub deposed: Option<String>,
    /// The version of its type's schema.
    #[serde(default)]
    pub schema_version: i64,
    /// Its state, as the provider has given it. Numbers keep every digit.
    #[serde(default)]
    pub attributes: Option<Box<RawValue>>,
    /// The same in the form of releases before 0.12.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub attributes_flat: Option<Json>,
    /// Paths to what nobody should see.
    #[serde(default)]
    pub sensitive_attributes: Json,
    /// The provider's own bytes, in base64.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub private: Option<String>,
    /// Addresses of what it refers to, also by way of others.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub dependencies: Vec<String>,
    /// Its successor is made before it is deleted.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub create_before_destroy: bool,
}

impl Instance {
    /// The attributes as values: long numbers lose digits.
    pub fn values(&self) -> serde_json::Map<String, Json> {
        let attributes = self.attributes.as_ref();
        let values = attributes.and_then(|it| serde_json::from_str(it.get()).ok());
        values.unwrap_or_default()
    }

    /// The names of attributes that are sensitive, or have something in them that is.
    pub fn sensitive(&self) -> Vec<&str> {
        let paths = self.sensitive_attributes.as_array().into_iter().flatten();
        let first = paths.filter_map(|path| path.get(0)?.get("value")?.as_str());
        first.collect()
    }
}

impl StateFile {
    /// A state with these resources.
    pub fn new(terraform_version: &str, lineage: String, serial: u64) -> Self {
        Self {
            version: VERSION,
            terraform_version: terraform_version.to_owned(),
            serial,
            lineage,
            ..Self::default()
        }
    }

    /// Reads one.
    ///
    /// # Errors
    /// What it is instead.
    pub fn read(data: &[u8]) -> Result<Self, NoState> {
        let text = other::text(data)?;
        let read: Result<Self, _> = match other::refuse(&text) {
            Some(other) => return Err(other),
            None => serde_json::from_str(&text),
        };
        read.map_err(|error| NoState {
            message: format!("it is a state file that can't be read: {error}"),
            advice: "have it written anew: `terraform state pull`".to_owned(),
        })
    }

    /// As Terraform writes it.
    pub fn write(&self) -> Result<String, serde_json::Error> {
        let mut text = serde_json::to_string_pretty(self)?;
        text.push('\n');
        Ok(text)
    }
}

/// A state as JSON text, for an [`Instance`].
///
/// # Errors
/// If it is no JSON.
pub fn raw(json: String) -> Result<Box<RawValue>, serde_json::Error> {
    RawValue::from_string(json)
}

#[cfg(test)]
mod tests;
