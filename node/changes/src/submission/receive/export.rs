//! Parses a stack in Heat's export format into a template, its environment and files, and the ids
//! of the objects to adopt.

mod state;

use std::{collections::BTreeMap, sync::Arc};

use anneal_mask::MASK;
use anneal_proto::v1;
use anneal_template::as_json;
use serde::Deserialize;
use serde_json::{Map, Value};

pub(crate) use self::state::ExportedState;
use crate::submission::{error::SubmitError, receive::SubmittedFile};

/// An exported stack. The other fields of the format are informational and ignored.
#[derive(Debug, Deserialize)]
pub(crate) struct Export {
    template: Value,
    /// The environment, including the parameters.
    #[serde(default)]
    environment: Option<Map<String, Value>>,
    /// File contents by name.
    #[serde(default)]
    files: Option<BTreeMap<String, Value>>,
    /// The exact contents of the `files` that are not text.
    #[serde(default)]
    binary_files: BTreeMap<String, Vec<u8>>,
    #[serde(default)]
    tags: Option<Vec<String>>,
    #[serde(default)]
    drift: Option<String>,
    #[serde(default)]
    observe_interval_ms: Option<u64>,
    #[serde(default)]
    resources: Option<BTreeMap<String, Value>>,
    /// The stateful objects of an unfinished change that `resources` lacks.
    #[serde(default)]
    omitted_objects: Vec<Value>,
    /// The hidden `parameter_defaults` of nested templates that `environment` lacks.
    #[serde(default)]
    omitted_parameter_defaults: Vec<String>,
    /// Whether the export was made for a viewer, and has a mask in the place of a value.
    #[serde(default)]
    is_masked: bool,
}

impl Export {
    /// Parses an exported stack.
    ///
    /// # Errors
    /// Returns an error if `text` is not JSON in the export format, or omits objects or secrets.
    pub(crate) fn parse(text: &SubmittedFile) -> Result<Self, SubmitError> {
        let read: Result<Self, _> = serde_json::from_slice(&text.data);
        let export = read.map_err(|error| {
            SubmitError::Argument(format!(
                "{} is not a stack export as written by `openstack stack export` or `anneal \
                 stack export`: {error}",
                text.name
            ))
        })?;
        if let Some(first) = export.omitted_objects.first() {
            return Err(SubmitError::Argument(format!(
                "{} was exported during an unfinished change, so adopting it could duplicate or \
                 leave behind an object of resource {}: finish or roll back the change, and export \
                 again. If the stack is already abandoned, look up each object in \
                 `omitted_objects`, enter those that you need as `resource_id` under `resources`, \
                 and remove `omitted_objects`",
                text.name, first["name"]
            )));
        }
        export.check_secrets(&text.name)?;
        Ok(export)
    }

    /// Fails if adopting the export, which is called `name`, would replace or lose a secret.
    fn check_secrets(&self, name: &str) -> Result<(), SubmitError> {
        let again =
            "export the stack again as an operator, with `anneal stack export --show-secrets`";
        let mut resources = self.resources.iter().flatten();
        if let Some(path) = resources.find_map(|(path, it)| lacking_secrets(path, it)) {
            return Err(SubmitError::Argument(format!(
                "{name} lacks the generated secrets of resource {path}, which adopting it would \
                 replace or lose: {again}. If the stack is already abandoned, enter the secrets as \
                 the resource's `resource_data` and remove its `omits_secrets`, or remove its entry \
                 under `resources` to create it again"
            )));
        }
        if self.is_masked {
            return Err(SubmitError::Argument(format!(
                "{name} has masked values, which adopting it would deploy: {again}. If the stack \
                 is already abandoned, replace each `{MASK}`, and remove `is_masked`"
            )));
        }
        Ok(())
    }

    /// Fails unless `environments` set every hidden value that the export omits. A nested template
    /// would otherwise replace the deployed secret with its own default.
    pub(crate) fn check_omitted_defaults(
        &self,
        environments: &[SubmittedFile],
    ) -> Result<(), SubmitError> {
        if self.omitted_parameter_defaults.is_empty() {
            return Ok(());
        }
        let parse = |file: &SubmittedFile| -> Option<Value> {
            let json = as_json(str::from_utf8(&file.data).ok()?).ok()?;
            serde_json::from_str(&json).ok()
        };
        let given: Vec<Value> = environments.iter().filter_map(parse).collect();
        for name in &self.omitted_parameter_defaults {
            let lacks_value = |it: &Value| it["parameter_defaults"][name].is_null();
            if given.iter().all(lacks_value) {
                return Err(SubmitError::Argument(format!(
                    "the export lacks the hidden parameter {name} of a nested template, which \
                     adopting it would replace with the template's default: pass an environment \
                     that sets {name} under `parameter_defaults`"
                )));
            }
        }
        Ok(())
    }

    /// Returns the template as a document called `name`.
    pub(crate) fn document(&self, name: &str) -> SubmittedFile {
        let data = match &self.template {
            Value::String(text) => text.clone(),
            other => other.to_string(),
        };
        SubmittedFile {
            name: name.to_owned(),
            data: data.into(),
        }
    }

    /// Returns the environment without empty sections. Heat exports every section, even unused
    /// ones.
    pub(crate) fn environment(&self, name: &str) -> Option<SubmittedFile> {
        let mut environment = self.environment.clone()?;
        environment.retain(|_, section| !is_empty_value(section));
        // Drop the list of parameters that Heat stored in encrypted form, which is irrelevant
        // outside Heat.
        environment.shift_remove("encrypted_param_names");
        if let Some(Value::Object(registry)) = environment.get_mut("resource_registry") {
            // Drop empty entries, and entries that map a name to itself. Heat adds such an entry
            // for every template file that it has loaded.
            registry.retain(|name, entry| !is_empty_value(entry) && entry != name);
        }
        Some(SubmittedFile {
            name: name.to_owned(),
            data: Value::Object(environment).to_string().into(),
        })
    }

    pub(crate) fn files(&self) -> impl Iterator<Item = (String, Arc<[u8]>)> + '_ {
        self.files.iter().flatten().map(|(name, content)| {
            if let Some(bytes) = self.binary_files.get(name) {
                return (name.clone(), Arc::from(&bytes[..]));
            }
            let content = match content {
                Value::String(text) => text.clone(),
                other => other.to_string(),
            };
            (name.clone(), Arc::from(content.into_bytes()))
        })
    }

    pub(crate) fn tags(&self) -> Option<v1::Tags> {
        let tags = self.tags.clone().filter(|tags| !tags.is_empty())?;
        Some(v1::Tags { tags })
    }

    /// Fills in the drift options that the submission omits.
    pub(crate) fn complete_options(&self, options: &mut v1::StackOptions) {
        if options.drift() == v1::DriftPolicy::Unspecified {
            options.set_drift(match self.drift.as_deref() {
                None => v1::DriftPolicy::Unspecified,
                Some("heal") => v1::DriftPolicy::Heal,
                Some("repair") => v1::DriftPolicy::Repair,
                Some(_) => v1::DriftPolicy::Report,
            });
        }
        options.observe_interval_ms = options.observe_interval_ms.or(self.observe_interval_ms);
    }

    /// Collects the objects and resource data of the export, including nested stacks.
    pub(crate) fn state(&self) -> ExportedState {
        let template = match &self.template {
            Value::String(text) => as_json(text).ok(),
            other => Some(other.to_string()),
        };
        let template = template.and_then(|text| serde_json::from_str(&text).ok());
        let resources = nest_by_path(self.resources.iter().flatten());
        ExportedState::collect(&template.unwrap_or_default(), &resources)
    }
}

/// Returns the path of `resource`, or of a resource nested in it, whose secrets the export omits.
fn lacking_secrets(path: &str, resource: &Value) -> Option<String> {
    // The exports of earlier releases have no `omits_secrets`.
    let lacks_string = resource["type"] == "OS::Heat::RandomString"
        && resource["status"] == "COMPLETE"
        && resource["resource_id"]
            .as_str()
            .is_some_and(|id| !id.is_empty())
        && resource["resource_data"]["value"].is_null();
    if lacks_string || resource["omits_secrets"] == true {
        return Some(path.to_owned());
    }
    let mut members = resource["resources"].as_object()?.iter();
    members.find_map(|(name, member)| lacking_secrets(&format!("{path}/{name}"), member))
}

/// Converts Anneal's flat, path-keyed resources to Heat's nested structure.
fn nest_by_path<'a>(
    resources: impl Iterator<Item = (&'a String, &'a Value)>,
) -> Map<String, Value> {
    let mut all = Value::Null;
    // Parents sort before their children. Paths with `//` are skipped, because they name a group's
    // internal resources, such as pauses, rather than its members.
    for (path, resource) in resources.filter(|(path, _)| !path.contains("//")) {
        let mut slot = &mut all;
        for (depth, name) in path.split('/').enumerate() {
            if depth > 0 {
                slot = &mut slot["resources"];
            }
            slot = &mut slot[name];
        }
        slot.clone_from(resource);
    }
    match all {
        Value::Object(all) => all,
        _ => Map::new(),
    }
}

fn is_empty_value(value: &Value) -> bool {
    match value {
        Value::Null => true,
        Value::Array(items) => items.is_empty(),
        Value::Object(entries) => entries.is_empty(),
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn internal_resources_of_a_group_are_not_members() {
        let data = r#"{
            "template": {"resources": {"g": {"type": "OS::Heat::AutoScalingGroup"}}},
            "resources": {"g": {}, "g//pause1": {"resource_id": "p"}, "g/3": {"resource_id": "s"}}
        }"#;
        let text = SubmittedFile {
            name: "web.json".to_owned(),
            data: data.into(),
        };
        let imports = Export::parse(&text).unwrap().state().imports;
        let names: Vec<&str> = imports.iter().map(|import| &*import.resource).collect();
        assert_eq!(names, ["g/3"]);
    }

    #[test]
    fn export_without_its_secrets_is_refused() {
        let refusal = |fields: &str| {
            let text = SubmittedFile {
                name: "web.json".to_owned(),
                data: format!(r#"{{"template": {{}}, {fields}}}"#).into(),
            };
            Export::parse(&text).err().map(|error| error.to_string())
        };
        let string = |rest: &str| {
            let key =
                format!(r#"{{"type": "OS::Heat::RandomString", "status": "COMPLETE", {rest}}}"#);
            format!(r#""resources": {{"db": {{"resources": {{"key": {key}}}}}}}"#)
        };
        for (fields, phrase) in [
            (&*string(r#""resource_id": "k""#), "resource db/key"),
            (
                r#""resources": {"db": {"omits_secrets": true}}"#,
                "resource db,",
            ),
            (r#""is_masked": true"#, "has masked values"),
        ] {
            assert!(refusal(fields).unwrap().contains(phrase), "{fields}");
        }
        // The string is in the export, or was never generated.
        let complete = r#""resource_id": "k", "resource_data": {"value": "x"}"#;
        for rest in [complete, r#""resource_id": null"#] {
            assert_eq!(refusal(&string(rest)), None);
        }
    }

    #[test]
    fn heat_export_is_parsed() {
        let text = SubmittedFile {
            name: "web.json".to_owned(),
            data: r#"{
                "name": "web", "id": "1-2", "action": "CREATE", "status": "COMPLETE", "project_id": "p",
                "stack_user_project_id": "u", "tags": ["blue"],
                "template": {"heat_template_version": "2021-04-16", "resources": {
                    "scaled": {"type": "OS::Heat::AutoScalingGroup"},
                    "deployed": {"type": "OS::Heat::SoftwareDeploymentGroup"}
                }},
                "files": {"page.html": "hello"},
                "environment": {
                    "parameters": {"size": 2}, "parameter_defaults": {}, "event_sinks": [],
                    "encrypted_param_names": [], "resource_registry": {"resources": {}}
                },
                "resources": {
                    "server": {"type": "OS::Nova::Server", "resource_id": "s-1", "resource_data": {}},
                    "never": {"type": "OS::Nova::Server", "resource_id": null},
                    "group": {"name": "g", "resources": {"0": {"resource_id": "s-2"}}},
                    "group/1": {"resource_id": "s-3"},
                    "scaled": {"resources": {"x7qk": {"resource_id": "s-4", "status": "FAILED"}}},
                    "deployed": {"resources": {"a": {"resource_id": "d-1", "status": "COMPLETE"}}},
                    "secret": {"resource_id": "r", "status": "COMPLETE", "resource_data": {"value": "x"}}
                }
            }"#
            .into(),
        };
        let export = Export::parse(&text).unwrap();
        let import = |resource: &str, physical_id: &str| v1::Import {
            resource: resource.to_owned(),
            physical_id: physical_id.to_owned(),
        };
        let state = export.state();
        let imports = [
            import("deployed/a", "d-1"),
            import("group/0", "s-2"),
            import("group/1", "s-3"),
            import("scaled/x7qk", "s-4"),
            import("secret", "r"),
            import("server", "s-1"),
        ];
        assert_eq!(state.imports, imports);
        let known: Vec<(&str, &[u8])> = state
            .resource_data
            .iter()
            .map(|(k, v)| (&**k, &**v))
            .collect();
        let secret: &[u8] = b"{\"value\":\"x\"}";
        assert!(known.contains(&("deployed/a", b"{}")) && known.contains(&("secret", secret)));
        assert!(!state.resource_data.contains_key("scaled/x7qk"));
        for name in ["$group.group", "$group.scaled", "$known.deployed"] {
            assert!(state.groups.contains_key(name), "{name}");
        }
        let environment = export.environment("e").unwrap();
        let environment: Value = serde_json::from_slice(&environment.data).unwrap();
        let expected = serde_json::json!({"parameters": {"size": 2}, "resource_registry": {}});
        assert_eq!(environment, expected);
        assert_eq!(export.files().count(), 1);
        assert_eq!(export.tags().unwrap().tags, ["blue"]);
        let other = SubmittedFile {
            data: "heat_template_version: 2021-04-16".into(),
            ..text
        };
        assert!(Export::parse(&other).is_err());
    }
}
