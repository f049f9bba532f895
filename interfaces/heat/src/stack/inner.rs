//! The template of a nested stack, found in an export of the stack around it, or put together.

use anneal_proto::v1;
use anneal_template::{Limits, document, folder_of, path_from};
use serde_json::{Map, Value, json};

/// The resources that a property of a group describes.
const MEMBERS: [&str; 2] = ["resource_def", "resource"];

/// What is at a path. `None`: that is a group, which has no template of its own.
pub(super) fn template(export: &Value, path: &str) -> Option<Value> {
    let mut folder = String::new();
    let mut template = Some(export["template"].clone());
    let mut resource = Value::Null;
    for name in path.split_terminator('/') {
        resource = match &template {
            Some(template) => template["resources"][name].clone(),
            None => member(&resource, name)?,
        };
        template = within(export, &resource, &mut folder);
    }
    template
}

/// The template of a group: what its members are.
pub(super) fn of_members(members: &[v1::Output]) -> Value {
    let members = members.iter().map(|member| {
        let said = serde_json::from_str(&member.json).unwrap_or(Value::Null);
        (member.name.clone(), said)
    });
    json!({
        "heat_template_version": "2015-04-30",
        "resources": members.collect::<Map<String, Value>>(),
    })
}

/// What a member of a group is.
fn member(group: &Value, name: &str) -> Option<Value> {
    let properties = &group["properties"];
    let described = MEMBERS.iter().find_map(|key| properties.get(*key));
    described.cloned().or_else(|| {
        // A chain names the types alone.
        let types = properties["resources"].as_array()?;
        Some(json!({ "type": types.get(name.parse::<usize>().ok()?)? }))
    })
}

/// The template that a resource stands for, and the folder from which it names files.
fn within(export: &Value, resource: &Value, folder: &mut String) -> Option<Value> {
    let written = resource["type"].as_str()?;
    let alias = export["environment"]["resource_registry"][written].as_str();
    let inline = &resource["properties"]["template"];
    let file = match written {
        "OS::Heat::Stack" => match (inline["get_file"].as_str(), inline) {
            (Some(file), _) => file,
            (None, Value::String(text)) => return document(text, &Limits::default()).ok(),
            (None, inline) => return inline.is_object().then(|| inline.clone()),
        },
        written => alias.unwrap_or(written),
    };
    let files = &export["files"];
    let path = path_from(folder, file);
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
    fn a_template_is_found_through_aliases_groups_and_folders() {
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
        assert_eq!(template(&export, "web/disk/"), Some(disk.clone()));
        assert_eq!(template(&export, "all/1/disk/"), Some(disk));
        assert_eq!(template(&export, "all/"), None);
        let far = json!({ "resources": { "x": { "type": "T" } } });
        assert_eq!(template(&export, "far/"), Some(far));
    }
}
