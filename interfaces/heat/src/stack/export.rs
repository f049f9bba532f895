//! An exported stack as Heat writes it: each nested stack is an export of its own.

use serde_json::{Value, json};

use crate::{call::Object, nested::Stack, uid::Uids};

/// Puts what is in nested stacks into them. `resources`: all of the whole stack, by their paths.
pub(super) fn nest(uids: Uids, stack: &Stack, resources: Object) -> Object {
    let mut nested = Object::new();
    for (path, resource) in resources {
        // Inside there is one that only the cluster knows.
        if !path.contains("//") {
            put(&mut nested, &path, resource);
        }
    }
    describe(uids, stack, &mut nested);
    nested
}

/// What stands for others comes before them, and has nothing of its own that anybody could take over.
fn put(level: &mut Object, path: &str, mut resource: Value) {
    let Some((first, rest)) = path.split_once('/') else {
        if !level.contains_key(path) {
            resource["name"] = path.into();
            level.insert(path.to_owned(), resource);
        }
        return;
    };
    let around = level.entry(first).or_insert_with(|| json!({}));
    if !around["resources"].is_object() {
        *around = json!({ "type": around["type"], "resources": {} });
    }
    if let Some(inner) = around["resources"].as_object_mut() {
        put(inner, rest, resource);
    }
}

/// Says of each nested stack what it is called, and how it is.
fn describe(uids: Uids, around: &Stack, resources: &mut Object) {
    for (name, resource) in resources {
        let inner = resource.get_mut("resources");
        let Some(inner) = inner.and_then(Value::as_object_mut) else {
            continue;
        };
        let own = around.inside(uids, name);
        describe(uids, &own, inner);
        let has_failed = inner
            .values()
            .any(|resource| resource["status"] == "FAILED");
        let about = json!({
            "name": own.name,
            "id": own.uid,
            "action": "CREATE",
            "status": if has_failed { "FAILED" } else { "COMPLETE" },
            "template": {},
            "files": {},
            "environment": {},
            "project_id": around.namespace,
            "stack_user_project_id": around.namespace,
            "tags": [],
        });
        if let (Value::Object(about), Some(resource)) = (about, resource.as_object_mut()) {
            resource.extend(about);
        }
    }
}

#[cfg(test)]
mod tests {
    use anneal_proto::v1;

    use super::*;

    #[test]
    fn each_nested_stack_is_an_export_of_its_own() {
        let uids = Uids::of("");
        let whole = v1::Stack {
            name: "shop".to_owned(),
            id: 7,
            ..Default::default()
        };
        let stack = Stack::new(uids, whole);
        let Value::Object(flat) = json!({
            "all": { "name": "all", "type": "Anneal::Nested", "resource_id": "x" },
            "all//known": {},
            "all/0/disk": { "name": "all/0/disk", "status": "FAILED", "resource_id": "d" },
            "plain": { "name": "plain", "status": "COMPLETE", "resource_id": "p" },
        }) else {
            unreachable!("it is an object");
        };
        let nested = nest(uids, &stack, flat);
        assert_eq!(nested["plain"]["resource_id"], "p");
        assert_eq!(nested["plain"].get("resources"), None);
        let group = &nested["all"];
        assert_eq!(group["id"], stack.inside(uids, "all").uid);
        assert_eq!(group["status"], "FAILED");
        assert_eq!(group.get("resource_id"), None);
        let disk = &group["resources"]["0"]["resources"]["disk"];
        assert_eq!(
            (&disk["name"], &disk["resource_id"]),
            (&"disk".into(), &"d".into())
        );
    }
}
