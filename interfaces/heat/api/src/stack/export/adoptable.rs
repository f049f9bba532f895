//! Completes an export with the details that Heat needs to adopt the stack: the templates of nested
//! stacks, Heat's physical ids, and the signals of wait conditions.

use serde_json::{Value, json};

use super::into_tree;
use crate::{call::JsonObject, stack::nested_template::NestingLevel};

/// Types whose physical id is `PARENT:CHILD` in Anneal, and only the child's id in Heat.
const CHILD_TYPES: [&str; 9] = [
    "OS::Cinder::VolumeAttachment",
    "OS::Designate::RecordSet",
    "OS::Neutron::FloatingIPPortForward",
    "OS::Neutron::QoSBandwidthLimitRule",
    "OS::Neutron::QoSDscpMarkingRule",
    "OS::Neutron::QoSMinimumBandwidthRule",
    "OS::Neutron::QoSMinimumPacketRateRule",
    "OS::Octavia::L7Rule",
    "OS::Octavia::PoolMember",
];

/// Converts a stack export from Anneal's gRPC API into Heat's format. Both Heat and Anneal can
/// adopt a stack from the result.
///
/// Each nested stack gets the `type` declared in its parent, after applying any `resource_registry`
/// mapping.
pub fn to_heat_format(export: &mut Value) {
    let Some(Value::Object(resources)) = export.get_mut("resources").map(Value::take) else {
        return;
    };
    let mut resources = into_tree(resources);
    complete_level(export, &NestingLevel::root(export), &mut resources);
    export["resources"] = resources.into();
}

fn complete_level(export: &Value, level: &NestingLevel, resources: &mut JsonObject) {
    let mut signals = Vec::new();
    for (name, resource) in resources.iter_mut() {
        let Some(inner) = resource.get_mut("resources").and_then(Value::as_object_mut) else {
            translate_id(resource);
            signals.extend(handle_metadata(level, name, resource));
            continue;
        };
        let child = level.child(export, name);
        complete_level(export, &child, inner);
        resource["type"] = child.type_name(export).into();
        if let Some(template) = child.template {
            resource["template"] = template;
        }
    }
    for (handle, metadata) in signals {
        if let Some(handle) = resources.get_mut(&handle) {
            handle["metadata"] = metadata;
        }
    }
}

fn translate_id(resource: &mut Value) {
    let id = resource["resource_id"].as_str();
    let id = id.and_then(|id| heat_id(resource["type"].as_str()?, id));
    if let Some(id) = id {
        resource["resource_id"] = id.into();
    }
}

/// Converts an object's physical id from Anneal's format to Heat's. Returns `None` if no conversion
/// is needed.
fn heat_id(type_name: &str, id: &str) -> Option<String> {
    if type_name == "OS::Nova::KeyPair" {
        return Some(id.split_once('/')?.1.to_owned());
    }
    let (parent, child) = id.split_once(':')?;
    match type_name {
        "OS::Neutron::RouterInterface" => Some(match child.split_once(':') {
            Some((_, subnet)) => format!("{parent}:subnet_id={subnet}"),
            None => format!("{parent}:port_id={child}"),
        }),
        "OS::Neutron::ExtraRoute" => Some(id.replace(" via ", ":")),
        "OS::Neutron::ExtraRouteSet" => Some(parent.to_owned()),
        _ => CHILD_TYPES.contains(&type_name).then(|| child.to_owned()),
    }
}

/// Exports the signals that a wait condition has received.
///
/// Heat stores these signals in the metadata of a separate `WaitConditionHandle` resource. Returns
/// the name and metadata of that resource, or `None` if `resource` is not a wait condition.
fn handle_metadata(level: &NestingLevel, name: &str, resource: &Value) -> Option<(String, Value)> {
    let keys = match resource["type"].as_str()? {
        "OS::Heat::WaitCondition" => ["handle", "data", "status", "reason"],
        "AWS::CloudFormation::WaitCondition" => ["Handle", "Data", "Status", "Reason"],
        _ => return None,
    };
    let [handle, data, status, reason] = keys;
    let declared = &level.template.as_ref()?["resources"][name];
    let handle = declared["properties"][handle]["get_resource"].as_str()?;
    let signals = resource["resource_data"]["data"].as_str()?;
    let signals: JsonObject = serde_json::from_str(signals).ok()?;
    let signals = signals.into_iter().map(|(id, value)| {
        let text = format!("Signal {id} received");
        (id, json!({ data: value, status: "SUCCESS", reason: text }))
    });
    Some((handle.to_owned(), Value::Object(signals.collect())))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn links_get_the_ids_that_heat_parses() {
        for (type_name, id, expected) in [
            ("Neutron::RouterInterface", "r:p:s", Some("r:subnet_id=s")),
            ("Neutron::RouterInterface", "r:p", Some("r:port_id=p")),
            ("Neutron::ExtraRoute", "r:d/8 via n", Some("r:d/8:n")),
            ("Neutron::RouterGateway", "r:n", None),
            ("Cinder::VolumeAttachment", "s:v", Some("v")),
            ("Nova::KeyPair", "user/key", Some("key")),
            ("Nova::KeyPair", "key", None),
        ] {
            let found = heat_id(&format!("OS::{type_name}"), id);
            assert_eq!(found.as_deref(), expected, "{type_name} {id}");
        }
    }

    #[test]
    fn nested_stacks_get_their_templates_and_handles_their_signals() {
        let inner = json!({ "resources": {
            "ready": { "properties": { "handle": { "get_resource": "handle" } } },
        }});
        let mut export = json!({
            "environment": { "resource_registry": { "My::Group": "OS::Heat::ResourceGroup" } },
            "template": { "resources": {
                "all": { "type": "My::Group", "properties": { "resource_def": { "type": "a.yaml" } } },
            }},
            "files": { "a.yaml": inner.to_string() },
            "resources": {
                "all/0/handle": { "type": "OS::Heat::WaitConditionHandle" },
                "all/0/ready": {
                    "type": "OS::Heat::WaitCondition",
                    "resource_data": { "data": r#"{"1":"up"}"# },
                },
            },
        });
        to_heat_format(&mut export);
        let group = &export["resources"]["all"];
        assert_eq!(group["type"], "OS::Heat::ResourceGroup");
        let member = &group["resources"]["0"];
        assert_eq!(member["template"], inner);
        assert_eq!(member["resources"]["handle"]["metadata"]["1"]["data"], "up");
    }
}
