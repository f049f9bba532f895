//! Finds the template of a nested stack in the root stack's export, or synthesizes the template of
//! a group.

use anneal_proto::v1;
use anneal_template::{Limits, document, folder_of, override_file, resolve_path};
use serde_json::{Map, Value, json};

/// The properties in which a group declares the resource to replicate: `resource_def` for
/// `OS::Heat::ResourceGroup`, and `resource` for `OS::Heat::AutoScalingGroup`.
const MEMBER_PROPERTIES: [&str; 2] = ["resource_def", "resource"];

/// Returns the template of the nested stack at `path`. Returns `None` for a group, which has no
/// template of its own.
pub(super) fn find_template(export: &Value, path: &str) -> Option<Value> {
    let names = path.split_terminator('/');
    let level = names.fold(NestingLevel::root(export), |level, name| {
        level.child(export, name)
    });
    level.template
}

/// A single level in an exported stack's hierarchy: the root stack, a nested template or a resource
/// group.
pub(super) struct NestingLevel {
    /// The stack's template. `None` for a group such as `OS::Heat::ResourceGroup`, which has no
    /// template of its own.
    pub(super) template: Option<Value>,
    /// The resource definition that declares this nested stack in its parent.
    resource: Value,
    /// The base directory for relative file names.
    folder: String,
    /// The prefix of the stack's resource names, such as `web/`.
    prefix: String,
}

impl NestingLevel {
    pub(super) fn root(export: &Value) -> Self {
        Self {
            template: Some(export["template"].clone()),
            resource: Value::Null,
            folder: String::new(),
            prefix: String::new(),
        }
    }

    /// Returns the nested stack `name` directly below this stack. `name` is normally a resource
    /// name. If this stack is a resource group, `name` identifies an element of the group.
    pub(super) fn child(&self, export: &Value, name: &str) -> Self {
        let resource = match &self.template {
            Some(template) => match template.get("Resources") {
                Some(cloudformation) => json!({ "type": cloudformation[name]["Type"] }),
                None => template["resources"][name].clone(),
            },
            None => member_definition(&self.resource, name).unwrap_or_default(),
        };
        let mut folder = self.folder.clone();
        let declared = resolve_template(export, &resource, &mut folder);
        let path = format!("{}{name}", self.prefix);
        // If a client has updated this nested stack directly, the new template is stored in an
        // override file, which takes precedence over the declared template.
        let replaced = export["files"][override_file(&path)].as_str();
        Self {
            template: replaced.map_or(declared, |text| document(text, &Limits::default()).ok()),
            resource,
            folder,
            prefix: path + "/",
        }
    }

    /// Returns the type of the resource that declares this nested stack. If the environment's
    /// `resource_registry` maps that type to another name, returns the mapped name.
    pub(super) fn type_name<'a>(&'a self, export: &'a Value) -> &'a str {
        let declared = self.resource["type"].as_str().unwrap_or_default();
        let alias = export["environment"]["resource_registry"][declared].as_str();
        alias.unwrap_or(declared)
    }
}

/// Builds a template for a resource group, which Heat clients see as a nested stack. Each element
/// of the group becomes a resource in the template.
pub(super) fn group_template(members: &[v1::Output]) -> Value {
    let members = members.iter().map(|member| {
        let definition = serde_json::from_str(&member.json).unwrap_or(Value::Null);
        (member.name.clone(), definition)
    });
    json!({
        "heat_template_version": "2015-04-30",
        "resources": members.collect::<Map<String, Value>>(),
    })
}

/// Returns the resource definition of the element `name` in `group`, a resource such as
/// `OS::Heat::ResourceGroup`.
fn member_definition(group: &Value, name: &str) -> Option<Value> {
    let properties = &group["properties"];
    let definition = MEMBER_PROPERTIES
        .iter()
        .find_map(|key| properties.get(*key));
    definition.cloned().or_else(|| {
        // An `OS::Heat::ResourceChain` has no member definition, only a list of member types. The
        // member's name is its index in that list.
        let types = properties["resources"].as_array()?;
        Some(json!({ "type": types.get(name.parse::<usize>().ok()?)? }))
    })
}

/// Returns the nested template that `resource` expands to. Also sets `folder` to the base directory
/// for relative file names in that template.
fn resolve_template(export: &Value, resource: &Value, folder: &mut String) -> Option<Value> {
    let type_name = resource["type"].as_str()?;
    let alias = export["environment"]["resource_registry"][type_name].as_str();
    let inline = &resource["properties"]["template"];
    let file = match type_name {
        "OS::Heat::Stack" => match (inline["get_file"].as_str(), inline) {
            (Some(file), _) => file,
            (None, Value::String(text)) => return document(text, &Limits::default()).ok(),
            (None, inline) => return inline.is_object().then(|| inline.clone()),
        },
        type_name => alias.unwrap_or(type_name),
    };
    let files = &export["files"];
    let path = resolve_path(folder, file);
    let path = if files.get(&path).is_some() {
        &path
    } else {
        file
    };
    let template = document(files.get(path)?.as_str()?, &Limits::default()).ok()?;
    *folder = folder_of(path).to_owned();
    Some(template)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn template_is_found_through_aliases_groups_and_folders() {
        let export = json!({
            "environment": { "resource_registry": { "My::Web": "lib/web.yaml" } },
            "template": { "resources": {
                "web": { "type": "My::Web" },
                "all": { "type": "OS::Heat::ResourceGroup", "properties": { "resource_def": { "type": "My::Web" } } },
                "far": { "type": "OS::Heat::Stack", "properties": { "template": "resources: {x: {type: T}}" } },
            }},
            "files": {
                "lib/web.yaml": "resources: {disk: {type: disk.yaml}}",
                "lib/disk.yaml": "description: a disk",
            },
        });
        let disk = json!({ "description": "a disk" });
        assert_eq!(find_template(&export, "web/disk/"), Some(disk.clone()));
        assert_eq!(find_template(&export, "all/1/disk/"), Some(disk));
        assert_eq!(find_template(&export, "all/"), None);
        let far = json!({ "resources": { "x": { "type": "T" } } });
        assert_eq!(find_template(&export, "far/"), Some(far));
    }
}
