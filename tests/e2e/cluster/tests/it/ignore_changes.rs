//! Tests `ignore_changes` on HTTP objects and files, through real members.

use std::fs;
use std::os::unix::fs::PermissionsExt;

use anneal_test_harness::Cluster;
use serde_json::{Value, json};

use crate::rest_service::{RestService, write_template};

const POOL: &str = "/pools/1";

/// Converges the stack `s`, without background drift checks.
pub(crate) fn up(cluster: &Cluster, resources: &Value) {
    let file = write_template(cluster, "s", resources);
    let up = ["up", "s", "-f", &file, "--observe-interval=0", "--wait=60s"];
    cluster.anneal().ok(&up);
}

/// Checks the stack `s` without repairing it. Returns the output if any resource has drifted.
pub(crate) fn drift(cluster: &Cluster) -> Option<String> {
    let check = [
        "stack",
        "check",
        "s",
        "--report-only",
        "--detailed-exitcode",
    ];
    let result = cluster.anneal().run(&check);
    assert_ne!(result.code, 1, "{result:?}");
    (result.code != 0).then_some(result.out)
}

fn repair(cluster: &Cluster) {
    cluster.anneal().ok(&["stack", "check", "s", "--wait=60s"]);
}

/// Returns an HTTP resource named `pool`. `method` is the HTTP method for in-place updates. If
/// `method` is `None`, any change to the body replaces the object.
fn pool(service: &RestService, method: Option<&str>, ignored: &Value, body: Value) -> Value {
    let update = method.map(|method| json!({"method": method, "path": "/{id}"}));
    let mut pool = service.resource("pools", "", json!({"body": body, "update": update}));
    pool["ignore_changes"] = ignored.clone();
    json!({ "pool": pool })
}

#[test]
fn ignored_field_survives_repairs_and_updates_by_put_and_by_patch() {
    let cluster = Cluster::start(1, &[]);
    for method in ["PUT", "PATCH"] {
        let service = RestService::start();
        let declare = |ignored: Value, image: &str, desired: u32| {
            let body = json!({"image": image, "public": false, "desired": desired});
            up(&cluster, &pool(&service, Some(method), &ignored, body));
        };
        let state = || ["image", "public", "desired"].map(|name| service.get(POOL)[name].take());
        declare(json!(["body.desired"]), "v1", 3);
        assert_eq!(state(), [json!("v1"), json!(false), json!(3)]);

        service.edit(POOL, |pool| pool["desired"] = 7.into());
        assert_eq!(drift(&cluster), None);
        service.edit(POOL, |pool| pool["public"] = true.into());
        let found = drift(&cluster).expect("`public` has drifted");
        assert!(
            found.contains("public") && !found.contains("desired\""),
            "{found}"
        );
        repair(&cluster);
        assert_eq!(state(), [json!("v1"), json!(false), json!(7)], "{method}");

        service.edit(POOL, |pool| pool["desired"] = 9.into());
        declare(json!(["body.desired"]), "v2", 4);
        assert_eq!(state(), [json!("v2"), json!(false), json!(9)], "{method}");

        // Once `body.desired` is removed from `ignore_changes`, the template's value overwrites the
        // external edit.
        declare(json!([]), "v2", 4);
        assert_eq!(state(), [json!("v2"), json!(false), json!(4)], "{method}");
        cluster.anneal().ok(&["stack", "delete", "s", "--wait=60s"]);
    }
}

#[test]
fn ignored_template_change_replaces_nothing_but_applies_to_a_later_replacement() {
    let (cluster, service) = (Cluster::start(1, &[]), RestService::start());
    let declare = |name: &str, size: u32| {
        let body = json!({"name": name, "size": size});
        up(&cluster, &pool(&service, None, &json!(["body.size"]), body));
    };
    declare("a", 1);
    service.edit(POOL, |pool| pool["data"] = "precious".into());
    declare("a", 2);
    let original = json!({"id": 1, "name": "a", "size": 1, "data": "precious"});
    assert_eq!(service.get(POOL), original);
    declare("b", 2);
    assert_eq!(service.get(POOL), json!({"id": 1, "name": "b", "size": 2}));
}

#[test]
fn field_of_a_list_item_is_ignored_while_other_items_are_repaired() {
    let (cluster, service) = (Cluster::start(1, &[]), RestService::start());
    let body = json!({"rules": [{"port": 1}, {"port": 2}], "tags": {"a.b/c": "x"}});
    let ignored = json!(["body.rules[0].port", "body.tags[\"a.b/c\"]"]);
    up(&cluster, &pool(&service, Some("PUT"), &ignored, body));
    service.edit(POOL, |pool| {
        pool["rules"][0]["port"] = 8.into();
        pool["tags"]["a.b/c"] = "y".into();
    });
    assert_eq!(drift(&cluster), None);
    service.edit(POOL, |pool| pool["rules"][1]["port"] = 9.into());
    repair(&cluster);
    let repaired = json!({"rules": [{"port": 8}, {"port": 2}], "tags": {"a.b/c": "y"}});
    assert_eq!(service.get(POOL), repaired);
}

#[test]
fn ignoring_all_properties_survives_patch_and_rollback() {
    let (cluster, service) = (Cluster::start(1, &[]), RestService::start());
    let anneal = cluster.anneal();
    for size in [1, 2] {
        let body = json!({ "size": size });
        up(&cluster, &pool(&service, Some("PUT"), &json!("all"), body));
    }
    service.edit(POOL, |pool| pool["size"] = 5.into());
    let patch = json!({"resources": {"other": {"type": "OS::Heat::None"}}});
    fs::write(cluster.dir().join("patch.json"), patch.to_string()).expect("a patch");
    anneal.ok(&["stack", "patch", "s", "-f", "patch.json", "--wait=60s"]);
    anneal.ok(&["stack", "rollback", "s", "--to", "1", "--yes", "--wait=60s"]);
    assert_eq!(drift(&cluster), None);
    assert_eq!(service.get(POOL), json!({"id": 1, "size": 5}));
}

#[test]
fn ignored_secret_cannot_become_an_unmasked_value() {
    let (cluster, service) = (Cluster::start(1, &[]), RestService::start());
    let submit = |password: Value| {
        let body = json!({ "password": password });
        let template = json!({
            "heat_template_version": "2021-04-16",
            "parameters": {"secret": {"type": "string", "hidden": true, "default": "hunter2"}},
            "resources": pool(&service, Some("PUT"), &json!(["body.password"]), body),
        });
        fs::write(cluster.dir().join("s.json"), template.to_string()).expect("a template");
        cluster
            .anneal()
            .run(&["up", "s", "-f", "s.json", "--wait=60s"])
    };
    assert_eq!(submit(json!({"get_param": "secret"})).code, 0);
    let rejected = submit(json!("unused"));
    let output = format!("{}{}", rejected.out, rejected.err);
    assert_ne!(rejected.code, 0, "{output}");
    assert!(output.contains("/body/password"), "{output}");
    assert!(!output.contains("hunter2"), "{output}");
}

#[test]
fn edited_file_keeps_its_ignored_content_when_its_mode_changes() {
    let cluster = Cluster::start(1, &[]);
    let path = cluster.dir().join("settings");
    let declare = |content: &str, mode: &str| {
        let properties = json!({"path": path, "content": content, "mode": mode});
        let file = json!({"type": "Anneal::File", "ignore_changes": ["content"], "properties": properties});
        up(&cluster, &json!({ "file": file }));
    };
    declare("initial", "0644");
    fs::write(&path, b"edited \xff").expect("an edit");
    assert_eq!(drift(&cluster), None);
    declare("changed", "0600");
    assert_eq!(fs::read(&path).expect("the file"), b"edited \xff");
    let mode = fs::metadata(&path).expect("the file").permissions().mode();
    assert_eq!(mode & 0o777, 0o600);

    fs::remove_file(&path).expect("a removal");
    repair(&cluster);
    assert_eq!(fs::read(&path).expect("the file"), b"changed");
}
