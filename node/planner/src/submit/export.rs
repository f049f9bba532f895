//! A stack as Heat exports it: taken apart into a template with what goes with it, and the ids of the objects that its resources
//! take over. Knows nothing of how it was come by.

use std::{collections::BTreeMap, sync::Arc};

use anneal_definition::ParameterValues;
use anneal_proto::v1;
use anneal_template::{as_json, note_group};
use bytes::Bytes;
use serde::Deserialize;
use serde_json::{Map, Value};

use super::{receive::Text, refusal::Refused};

/// An exported stack. What is not here is for people.
#[derive(Debug, Deserialize)]
pub(crate) struct Export {
    /// The template.
    template: Value,
    /// The environment, with the parameters.
    #[serde(default)]
    environment: Option<Map<String, Value>>,
    /// Names and contents.
    #[serde(default)]
    files: Option<BTreeMap<String, Value>>,
    #[serde(default)]
    tags: Option<Vec<String>>,
    #[serde(default)]
    resources: Option<BTreeMap<String, Value>>,
}

impl Export {
    /// Reads one.
    ///
    /// # Errors
    /// If it is no such thing.
    pub(crate) fn read(text: &Text) -> Result<Self, Refused> {
        let read: Result<Self, _> = serde_json::from_slice(&text.data);
        read.map_err(|error| {
            Refused::Argument(format!(
                "{} is no exported stack, as `openstack stack export` or `anneal stack export` writes it: {error}",
                text.name
            ))
        })
    }

    /// The template as a document of this name.
    pub(crate) fn document(&self, name: &str) -> Text {
        let data = match &self.template {
            Value::String(text) => text.clone(),
            other => other.to_string(),
        };
        Text {
            name: name.to_owned(),
            data: data.into(),
        }
    }

    /// The environment, without what says nothing: Heat writes all of its sections.
    pub(crate) fn environment(&self, name: &str) -> Option<Text> {
        let mut environment = self.environment.clone()?;
        environment.retain(|_, section| !says_nothing(section));
        if let Some(Value::Object(registry)) = environment.get_mut("resource_registry") {
            registry.retain(|_, entry| !says_nothing(entry));
        }
        Some(Text {
            name: name.to_owned(),
            data: Value::Object(environment).to_string().into(),
        })
    }

    pub(crate) fn files(&self) -> impl Iterator<Item = (String, Arc<[u8]>)> + '_ {
        self.files.iter().flatten().map(|(name, content)| {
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

    /// What its resources have, also in nested stacks.
    pub(crate) fn left(&self) -> Left {
        let template = match &self.template {
            Value::String(text) => as_json(text).ok(),
            other => Some(other.to_string()),
        };
        let template = template.and_then(|text| serde_json::from_str(&text).ok());
        let mut left = Left::default();
        let template: Value = template.unwrap_or_default();
        for (name, resource) in within_each_other(self.resources.iter().flatten()) {
            let type_name = template["resources"][&name]["type"].as_str();
            left.gather(name, type_name.unwrap_or_default(), &resource);
        }
        left
    }
}

/// What an exported stack has left of its resources, by their names here.
#[derive(Debug, Clone, Default)]
pub struct Left {
    /// Their objects.
    pub(crate) imports: Vec<v1::Import>,
    /// What else was known of those that were complete: a JSON object.
    pub(crate) known: BTreeMap<String, Bytes>,
    /// What groups had, as the parameter values of a stack before.
    pub(crate) groups: ParameterValues,
}

impl Left {
    fn gather(&mut self, path: String, type_name: &str, resource: &Value) {
        let Some(inner) = resource["resources"].as_object() else {
            if let Some(id) = resource["resource_id"].as_str().filter(|id| !id.is_empty()) {
                self.imports.push(v1::Import {
                    resource: path.clone(),
                    physical_id: id.to_owned(),
                });
            }
            if resource["status"] == "COMPLETE" && resource["action"] != "INIT" {
                let data = resource["resource_data"].as_object().cloned();
                let data = Value::from(data.unwrap_or_default());
                self.known.insert(path, data.to_string().into());
            }
            return;
        };
        // One resource here.
        if type_name.ends_with("DeploymentGroup") {
            if inner.values().all(|it| it["status"] == "COMPLETE") {
                self.known.insert(path, Bytes::from_static(b"{}"));
            }
            return;
        }
        let names: Vec<String> = inner.keys().cloned().collect();
        let here = note_group(&mut self.groups, &path, type_name, &names);
        let declared = &resource["template"]["resources"];
        for ((name, resource), here) in inner.iter().zip(here) {
            let type_name = declared[name]["type"].as_str().unwrap_or_default();
            self.gather(format!("{path}/{here}"), type_name, resource);
        }
    }
}

/// Resources that are side by side and have paths, as this cluster exports them, each in the one that it belongs to, as Heat does.
fn within_each_other<'a>(
    resources: impl Iterator<Item = (&'a String, &'a Value)>,
) -> Map<String, Value> {
    let mut all = Value::Null;
    // Whatever others are within comes before them.
    // A path with `//` is a group's internal resource, such as a pause, and not a member.
    for (path, resource) in resources.filter(|(path, _)| !path.contains("//")) {
        let mut place = &mut all;
        for (depth, name) in path.split('/').enumerate() {
            if depth > 0 {
                place = &mut place["resources"];
            }
            place = &mut place[name];
        }
        place.clone_from(resource);
    }
    match all {
        Value::Object(all) => all,
        _ => Map::new(),
    }
}

fn says_nothing(value: &Value) -> bool {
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
        let text = Text {
            name: "web.json".to_owned(),
            data: data.into(),
        };
        let imports = Export::read(&text).unwrap().left().imports;
        let names: Vec<&str> = imports.iter().map(|import| &*import.resource).collect();
        assert_eq!(names, ["g/3"]);
    }

    #[test]
    fn what_heat_exports_is_taken_apart() {
        let text = Text {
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
        let export = Export::read(&text).unwrap();
        let import = |resource: &str, physical_id: &str| v1::Import {
            resource: resource.to_owned(),
            physical_id: physical_id.to_owned(),
        };
        let left = export.left();
        let imports = [
            import("group/0", "s-2"),
            import("group/1", "s-3"),
            import("scaled/0", "s-4"),
            import("secret", "r"),
            import("server", "s-1"),
        ];
        assert_eq!(left.imports, imports);
        let known: Vec<(&str, &[u8])> = left.known.iter().map(|(k, v)| (&**k, &**v)).collect();
        let secret: &[u8] = b"{\"value\":\"x\"}";
        assert_eq!(known, [("deployed", &b"{}"[..]), ("secret", secret)]);
        assert!(left.groups.keys().eq(["$group.group", "$group.scaled"]));
        let environment = export.environment("e").unwrap();
        let environment: Value = serde_json::from_slice(&environment.data).unwrap();
        let said = serde_json::json!({"parameters": {"size": 2}, "resource_registry": {}});
        assert_eq!(environment, said);
        assert_eq!(export.files().count(), 1);
        assert_eq!(export.tags().unwrap().tags, ["blue"]);
        let other = Text {
            data: "heat_template_version: 2021-04-16".into(),
            ..text
        };
        assert!(Export::read(&other).is_err());
    }
}
