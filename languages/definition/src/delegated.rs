//! Rights that whoever declares a stack has handed on. Knows no service that does so.

use serde::{Deserialize, Serialize};
use serde_json::{Value as Json, json};

use crate::definition::ParameterValues;

/// The name under which a stack keeps them among its hidden parameters. Those of secrets that are declared end with a digest.
pub const NAME: &str = "$provider.delegated";
/// The key under which a provider's configuration has them.
pub const KEY: &str = "delegated";

/// Rights that whoever declares a stack has handed on, so that its resources are made with them.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Delegated {
    /// Of which providers' calls.
    pub source: String,
    /// What those are told of it, under `delegated` in their configuration.
    pub config: Json,
}

impl Delegated {
    /// What the values of a stack keep of it.
    pub fn kept(values: &ParameterValues) -> Option<Self> {
        serde_json::from_value(values.get(NAME)?.value.clone()).ok()
    }

    /// The configuration of a provider that is told nothing else.
    pub fn as_config(&self) -> Json {
        json!({ KEY: self.config })
    }
}
