//! The result of converting a state file.

use serde_json::{Map, Value as Json, json};

use crate::properties::SecretParameter;

/// A generated template with its secrets and notes.
#[derive(Debug, Default)]
pub struct GeneratedTemplate {
    /// The template as YAML.
    pub text: String,
    /// Values of the template's hidden parameters.
    pub secrets: Vec<SecretParameter>,
    /// Notes for the user about omitted items and values that must be supplied.
    pub notes: Vec<String>,
}

impl GeneratedTemplate {
    /// Returns an environment that sets the hidden parameters.
    pub fn environment(&self) -> Json {
        let secrets = self.secrets.iter();
        let secrets = secrets.map(|it| (it.parameter.clone(), it.value.clone()));
        json!({ "parameters": secrets.collect::<Map<_, _>>() })
    }
}
