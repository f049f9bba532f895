//! Merges the environment files of a `POST /validate` request into the single environment that the
//! response contains.

use anneal_client::Text;
use anneal_template::{Limits, document};
use serde_json::{Value, json};

use crate::call::JsonObject;

/// The sections of all environments, in which later environments take precedence.
#[derive(Default)]
pub(super) struct MergedEnvironment {
    pub(super) parameters: JsonObject,
    pub(super) defaults: JsonObject,
    pub(super) registry: JsonObject,
}

impl MergedEnvironment {
    /// Merges the environments, skipping invalid documents. The compiler reports their errors.
    pub(super) fn of(environments: &[Text]) -> Self {
        let mut merged = Self::default();
        for environment in environments {
            let text = String::from_utf8_lossy(&environment.data);
            let parsed = document(&text, &Limits::default()).unwrap_or_default();
            for (name, section) in [
                ("parameters", &mut merged.parameters),
                ("parameter_defaults", &mut merged.defaults),
                ("resource_registry", &mut merged.registry),
            ] {
                let entries = parsed[name].as_object().into_iter().flatten();
                let entries = entries.filter(|(_, value)| !value.is_null());
                section.extend(entries.map(|(key, value)| (key.clone(), value.clone())));
            }
        }
        merged
    }

    /// Returns the merged environment as JSON.
    ///
    /// If `template` uses a file as a resource type, such as `type: web.yaml`, adds `web.yaml:
    /// web.yaml` to `resource_registry`, as Heat does.
    pub(super) fn render(&self, template: &Value) -> Value {
        let mut registry = self.registry.clone();
        registry.entry("resources").or_insert_with(|| json!({}));
        let resources = template["resources"].as_object().into_iter().flatten();
        let types = resources.filter_map(|(_, resource)| resource["type"].as_str());
        for file in types.filter(|name| name.ends_with(".yaml") || name.ends_with(".template")) {
            registry.entry(file).or_insert_with(|| file.into());
        }
        json!({
            "parameters": self.parameters,
            "parameter_defaults": self.defaults,
            "resource_registry": registry,
            "event_sinks": [],
        })
    }
}
