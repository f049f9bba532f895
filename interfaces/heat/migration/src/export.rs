//! Traverses a stack export in Heat's format, in which each nested stack is an export of its own.

use serde_json::Value;

/// Returns every resource and nested stack with its path, parents first.
pub(crate) fn entries(export: &Value) -> Vec<(String, &Value)> {
    let mut found = Vec::new();
    for (name, resource) in export["resources"].as_object().into_iter().flatten() {
        found.push((name.clone(), resource));
        let inner = entries(resource).into_iter();
        found.extend(inner.map(|(path, it)| (format!("{name}/{path}"), it)));
    }
    found
}

/// Returns the resources that have a physical id and whose type satisfies `is_wanted`.
pub(crate) fn objects_mut(export: &mut Value, is_wanted: fn(&str) -> bool) -> Vec<&mut Value> {
    let resources = export.get_mut("resources").and_then(Value::as_object_mut);
    let mut found = Vec::new();
    for resource in resources.into_iter().flat_map(|it| it.values_mut()) {
        if is_nested_stack(resource) {
            found.extend(objects_mut(resource, is_wanted));
        } else if is_wanted(type_name(resource)) && !physical_id(resource).is_empty() {
            found.push(resource);
        }
    }
    found
}

/// Copies each literal `external_id` of a cloud object from the template to the resource's entry.
/// Heat needs an id to adopt a resource, even an external resource.
pub(crate) fn add_external_ids(export: &mut Value) {
    let declared = export["template"]["resources"].clone();
    let resources = export.get_mut("resources").and_then(Value::as_object_mut);
    for (name, resource) in resources.into_iter().flatten() {
        if is_nested_stack(resource) {
            add_external_ids(resource);
        } else if let Some(id) = declared[name]["external_id"].as_str()
            && !type_name(resource).starts_with("OS::Heat::")
        {
            resource["resource_id"] = id.into();
        }
    }
}

pub(crate) fn is_nested_stack(resource: &Value) -> bool {
    resource["resources"].is_object()
}

pub(crate) fn type_name(resource: &Value) -> &str {
    resource["type"].as_str().unwrap_or_default()
}

pub(crate) fn physical_id(resource: &Value) -> &str {
    resource["resource_id"].as_str().unwrap_or_default()
}

/// Parses the string in `resource["resource_data"][key]` as JSON. Returns null if the entry is
/// missing or invalid.
pub(crate) fn decoded_data(resource: &Value, key: &str) -> Value {
    let text = resource["resource_data"][key].as_str();
    serde_json::from_str(text.unwrap_or_default()).unwrap_or_default()
}

pub(crate) fn is_deployment(type_name: &str) -> bool {
    [
        "OS::Heat::SoftwareDeployment",
        "OS::Heat::StructuredDeployment",
    ]
    .contains(&type_name)
}

/// Returns whether `name` is safe to use as a file name and as a segment of a URL.
pub(crate) fn is_plain_name(name: &str) -> bool {
    let is_plain = |c: char| c.is_ascii_alphanumeric() || "_.-".contains(c);
    name.starts_with(|c: char| c.is_ascii_alphanumeric()) && name.chars().all(is_plain)
}
