//! Converts a flat stack export into Heat's format, in which each nested stack is an export of its
//! own.

mod adoptable;

use serde_json::{Value, json};

pub use self::adoptable::to_heat_format;
use crate::{call::JsonObject, nested::HeatStack, uid::UuidCodec};

/// Groups the root stack's `resources`, which are keyed by full path, into a tree of nested stacks.
pub(super) fn nest(uids: UuidCodec, stack: &HeatStack, resources: JsonObject) -> JsonObject {
    let mut nested = into_tree(resources);
    annotate_nested_stacks(uids, stack, &mut nested);
    nested
}

/// Converts a flat map with keys such as `group/0/server` into a tree with a level for each path
/// segment. Input that is already a tree is returned unchanged.
fn into_tree(resources: JsonObject) -> JsonObject {
    let mut nested = JsonObject::new();
    for (path, resource) in resources {
        // Paths that contain `//` belong to internal resources, which Heat clients never see.
        if !path.contains("//") {
            insert_resource(&mut nested, &path, resource);
        }
    }
    nested
}

/// Inserts a resource into the tree at `path`, such as `group/0/server`.
///
/// Resources arrive in sorted order, so `group` may already be in the tree as a leaf. That leaf is
/// then replaced by a nested stack with the same `type`. The other fields are dropped, because a
/// nested stack has no cloud object of its own.
fn insert_resource(level: &mut JsonObject, path: &str, mut resource: Value) {
    let Some((first, rest)) = path.split_once('/') else {
        if !level.contains_key(path) {
            if resource.get("resources").is_none() {
                resource["name"] = path.into();
            }
            level.insert(path.to_owned(), resource);
        }
        return;
    };
    let parent = level.entry(first).or_insert_with(|| json!({}));
    if !parent["resources"].is_object() {
        *parent = json!({ "type": parent["type"], "resources": {} });
    }
    if let Some(inner) = parent["resources"].as_object_mut() {
        insert_resource(inner, rest, resource);
    }
}

/// Adds the name, id and status to each nested stack in the tree.
fn annotate_nested_stacks(uids: UuidCodec, parent: &HeatStack, resources: &mut JsonObject) {
    for (name, resource) in resources {
        let inner = resource.get_mut("resources");
        let Some(inner) = inner.and_then(Value::as_object_mut) else {
            continue;
        };
        let child = parent.child_named(uids, name);
        annotate_nested_stacks(uids, &child, inner);
        let has_failed = inner
            .values()
            .any(|resource| resource["status"] == "FAILED");
        let fields = json!({
            "name": child.name,
            "id": child.uid,
            "action": "CREATE",
            "status": if has_failed { "FAILED" } else { "COMPLETE" },
            "template": {},
            "files": {},
            "environment": {},
            "project_id": parent.namespace,
            "stack_user_project_id": parent.namespace,
            "tags": [],
        });
        if let (Value::Object(fields), Some(resource)) = (fields, resource.as_object_mut()) {
            resource.extend(fields);
        }
    }
}

#[cfg(test)]
mod tests {
    use anneal_proto::v1;

    use super::*;

    #[test]
    fn nested_stacks_are_exported_as_a_tree() {
        let uids = UuidCodec::for_cluster("");
        let root = v1::Stack {
            name: "shop".to_owned(),
            id: 7,
            ..Default::default()
        };
        let stack = HeatStack::new(uids, root);
        let Value::Object(flat) = json!({
            "all": { "name": "all", "type": "Anneal::Nested", "resource_id": "x" },
            "all//known": {},
            "all/0/disk": { "name": "all/0/disk", "status": "FAILED", "resource_id": "d" },
            "plain": { "name": "plain", "status": "COMPLETE", "resource_id": "p" },
        }) else {
            unreachable!("the literal is an object");
        };
        let nested = nest(uids, &stack, flat);
        assert_eq!(nested["plain"]["resource_id"], "p");
        assert_eq!(nested["plain"].get("resources"), None);
        let group = &nested["all"];
        assert_eq!(group["id"], stack.child_named(uids, "all").uid);
        assert_eq!(group["status"], "FAILED");
        assert_eq!(group.get("resource_id"), None);
        let disk = &group["resources"]["0"]["resources"]["disk"];
        assert_eq!(
            (&disk["name"], &disk["resource_id"]),
            (&"disk".into(), &"d".into())
        );
    }
}
