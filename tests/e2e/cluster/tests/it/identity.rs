//! Tests for resources whose physical ids collide. Unrelated objects must coexist, and no resource
//! may adopt or delete another resource's object.

use std::{fs, os::unix::fs::symlink, path::Path};

use anneal_test_harness::{Anneal, Cluster, TEST_TIMEOUT, eventually};
use serde_json::{Value, json};

use crate::rest_service::{Hold, RestService, template, write_template};

fn up(cluster: &Cluster, stack: &str, resources: Value) {
    let file = write_template(cluster, stack, &resources);
    cluster.anneal().ok(&["up", stack, "-f", &file]);
}

/// Submits a stack that the cluster accepts, and waits until an event shows that a resource's
/// create failed with `reason`.
fn assert_create_rejected(cluster: &Cluster, stack: &str, resources: Value, reason: &str) {
    let file = write_template(cluster, stack, &resources);
    let anneal = cluster.anneal();
    anneal.submit(&[stack, "-f", &file]);
    eventually("the create is rejected", TEST_TIMEOUT, || {
        let events = anneal.ok(&["stack", "events", stack]).out;
        events.contains(reason).then_some(()).ok_or(events)
    });
}

fn delete(cluster: &Cluster, stack: &str) {
    cluster.anneal().ok(&["stack", "delete", stack, "--wait"]);
}

fn read(path: &Path) -> String {
    fs::read_to_string(path).unwrap_or_default()
}

/// Returns a command resource that appends to `file`, prints the id 42, and removes `file` on
/// delete.
fn command(file: &str, environment: Value) -> Value {
    let create = format!(r#"echo created >> {file}; echo '{{"id": "42"}}'"#);
    let properties =
        json!({"create": create, "delete": format!("rm {file}"), "environment": environment});
    json!({"type": "Anneal::Command", "properties": properties})
}

fn file(path: &Path, content: &str) -> Value {
    let properties = json!({"path": path, "content": content, "overwrite": true});
    json!({"file": {"type": "Anneal::File", "properties": properties}})
}

#[test]
fn equal_ids_across_services_collections_and_tenants_do_not_collide() {
    let (cluster, one, two) = (
        Cluster::start(1, &[]),
        RestService::start(),
        RestService::start(),
    );
    let tenant = |name: &str| json!({"headers": {"X-Tenant": name}});
    let resources = json!({
        "a": one.resource("users", "a", json!({})),
        "b": one.resource("groups", "b", json!({})),
        "c": two.resource("users", "c", tenant("north")),
        "d": two.resource("users", "d", tenant("south")),
    });
    up(&cluster, "all", resources);
    assert_eq!([one.names(), two.names()], [["a", "b"], ["c", "d"]]);
    for name in ["a", "b", "c", "d"] {
        let shown = cluster.anneal().json(&["resource", "show", "all", name]);
        assert_eq!(shown.expect("the resource")["physical_id"], "1");
    }
    delete(&cluster, "all");
    assert!(one.names().is_empty() && two.names().is_empty());
}

#[test]
fn two_resources_may_read_the_same_url() {
    let (cluster, service) = (Cluster::start(1, &[]), RestService::start());
    let reads = json!({"create": null, "delete": null, "body": null, "read": {}});
    let reader = service.resource("users", "", reads);
    up(&cluster, "readers", json!({"a": reader, "b": reader}));
}

#[test]
fn the_same_object_at_the_same_url_is_still_a_conflict() {
    let (cluster, service) = (Cluster::start(1, &[]), RestService::start());
    let fixed = service.resource("users", "", json!({"body": {"name": "fixed", "id": 7}}));
    up(&cluster, "owner", json!({"user": fixed}));
    assert_create_rejected(
        &cluster,
        "second",
        json!({"user": fixed}),
        "physical id 7 is held",
    );
    delete(&cluster, "second");
    assert_eq!(service.names(), ["fixed"]);
}

#[test]
fn adopt_does_not_overwrite_the_url_of_a_live_stack() {
    let (cluster, service) = (Cluster::start(1, &[]), RestService::start());
    let page = |name| {
        let put = json!({"create": {"method": "PUT"}, "read": {}, "delete": {}, "adopt": true});
        json!({"page": service.resource("pages/home", name, put)})
    };
    up(&cluster, "owner", page("first"));
    assert_create_rejected(&cluster, "second", page("second"), "of stack owner");
    assert_eq!(service.names(), ["first"]);
}

#[test]
fn create_that_reuses_the_id_of_a_running_deletion_ends_with_its_object() {
    let cluster = Cluster::start(1, &[]);
    let anneal = cluster.anneal();
    // The PUT refuses to replace an object, and the POST replaces the object with its id.
    let put = json!({"create": {"method": "PUT"}, "read": {}, "delete": {}});
    let post = json!({"create": {}});
    let cases = [
        ("put", Hold::Response, "pages/home", put.clone()),
        ("edited", Hold::Response, "pages/home", put),
        ("post", Hold::Request, "pages", post),
    ];
    for (index, (case, hold, path, requests)) in cases.into_iter().enumerate() {
        let service = RestService::start();
        let page = |name: &str| {
            let mut properties = requests.clone();
            properties["body"] = json!({"name": name, "id": 7});
            json!({"page": service.resource(path, name, properties)})
        };
        let (old, new) = (format!("old-{case}"), format!("new-{case}"));
        up(&cluster, &old, page("old"));
        service.hold_deletes(hold);
        anneal.ok(&["stack", "delete", &old]);
        eventually("the deletion is held", TEST_TIMEOUT, || {
            let is_due = hold == Hold::Request || service.names().is_empty();
            (is_due && service.is_holding_a_delete())
                .then_some(())
                .ok_or_else(|| case.to_owned())
        });
        let file = write_template(&cluster, &new, &page("new"));
        anneal.submit(&[&new, "-f", &file]);
        eventually("the create waits", TEST_TIMEOUT, || {
            let log = cluster.members[0].log();
            let is_waiting = log.matches("waiting for the deletion").count() > index;
            is_waiting.then_some(()).ok_or(log)
        });
        assert_eq!(service.names(), ["new"], "{case}");
        // A service may store another value than it was given.
        let name = if case == "edited" { "NEW" } else { "new" };
        if case == "edited" {
            service.edit("/pages/home", |page| page["name"] = name.into());
        }
        service.hold_deletes(Hold::Nothing);
        eventually("the stack converges", TEST_TIMEOUT, || {
            let events = anneal.ok(&["stack", "events", &new]).out;
            events.contains("converged").then_some(()).ok_or(events)
        });
        assert_eq!(service.names(), [name], "{case}");
        delete(&cluster, &new);
        assert!(service.names().is_empty(), "{case}");
    }
}

#[test]
fn commands_that_print_the_same_id_are_each_created_and_deleted_once() {
    let cluster = Cluster::start(1, &[]);
    let at = |name: &str| cluster.dir().join(name);
    let by_name = format!("{}/$ANNEAL_RESOURCE", cluster.dir().display());
    let resources = json!({
        "a": command("$OUT", json!({"OUT": at("a")})),
        "b": command("$OUT", json!({"OUT": at("b")})),
        "c": command(&by_name, json!({})),
        "d": command(&by_name, json!({})),
    });
    up(&cluster, "rows", resources);
    let files = ["a", "b", "c", "d"].map(at);
    assert_eq!(files.clone().map(|file| read(&file)), ["created\n"; 4]);
    delete(&cluster, "rows");
    assert!(files.iter().all(|file| !file.exists()));
}

#[test]
fn an_object_of_two_identical_commands_is_deleted_with_the_last() {
    let cluster = Cluster::start(1, &[]);
    let path = cluster.dir().join("shared");
    let row = command("$OUT", json!({"OUT": path}));
    up(&cluster, "one", json!({"row": row}));
    up(&cluster, "two", json!({"row": row}));
    delete(&cluster, "one");
    assert!(path.exists());
    // Rename the resource without declaring the rename with `moved`. Anneal then creates `renamed`
    // and deletes `row`. Both resources refer to the same file, so the delete must not remove the
    // file.
    up(&cluster, "two", json!({"renamed": row}));
    assert!(path.exists());
    delete(&cluster, "two");
    assert!(!path.exists());
}

#[test]
fn overwrite_adopts_file_only_after_owner_abandons_it() {
    let cluster = Cluster::start(1, &[]);
    let (real, link) = (cluster.dir().join("real"), cluster.dir().join("link"));
    fs::create_dir(&real).expect("a directory");
    symlink(&real, &link).expect("a link");
    let path = real.join("config");
    up(&cluster, "owner", file(&path, "first"));
    for (stack, path) in [("direct", &path), ("linked", &link.join("config"))] {
        assert_create_rejected(&cluster, stack, file(path, stack), "of stack owner");
        delete(&cluster, stack);
        assert_eq!(read(path), "first");
    }
    cluster
        .anneal()
        .ok(&["stack", "abandon", "owner", "--wait=60s"]);
    up(&cluster, "heir", file(&path, "second"));
    assert_eq!(read(&path), "second");
}

#[test]
fn adopt_does_not_take_the_directory_of_a_live_stack() {
    let cluster = Cluster::start(1, &[]);
    let path = cluster.dir().join("data");
    let properties = json!({"path": path, "adopt": true, "force": true});
    let directory = json!({"data": {"type": "Anneal::Directory", "properties": properties}});
    up(&cluster, "owner", directory.clone());
    let reason = "of stack owner, and was left unchanged. Remove it from that stack first (";
    assert_create_rejected(&cluster, "second", directory, reason);
    delete(&cluster, "second");
    assert!(path.exists());
}

/// Returns a directory resource that is deleted together with its contents.
fn forced_directory(path: &Path) -> Value {
    json!({"type": "Anneal::Directory", "properties": {"path": path, "force": true}})
}

/// Waits until the stack's events report that a directory cannot be deleted because it contains
/// `inner`, which Anneal manages separately.
fn await_blocked_by(cluster: &Cluster, stack: &str, inner: &Path) {
    let reason = format!("{}, which Anneal manages separately", inner.display());
    eventually("the deletion is refused", TEST_TIMEOUT, || {
        let events = cluster.anneal().ok(&["stack", "events", stack]).out;
        events.contains(&reason).then_some(()).ok_or(events)
    });
}

#[test]
fn forced_delete_spares_retained_objects_and_objects_of_other_stacks() {
    let cluster = Cluster::start(1, &[]);
    for (kind, is_retained) in [
        ("Directory", true),
        ("Directory", false),
        ("File", true),
        ("File", false),
    ] {
        let stack = format!("{kind}-{is_retained}").to_lowercase();
        let top = cluster.dir().join(&stack);
        let path = top.join("plain/inner");
        let outer = forced_directory(&top);
        up(&cluster, &stack, json!({"top": outer}));
        fs::create_dir(top.join("plain")).expect("a directory");
        fs::write(top.join("unmanaged"), "rows").expect("a file");
        let mut inner = json!({"type": format!("Anneal::{kind}"), "properties": {"path": path}});
        if kind == "File" {
            inner["properties"]["content"] = json!("rows");
        }
        if is_retained {
            inner["deletion_policy"] = json!("retain");
            up(&cluster, &stack, json!({"top": outer, "inner": inner}));
        } else {
            up(&cluster, &format!("other-{stack}"), json!({"inner": inner}));
        }
        cluster.anneal().ok(&["stack", "delete", &stack]);
        await_blocked_by(&cluster, &stack, &path);
        assert!(path.exists() && top.join("unmanaged").exists(), "{stack}");
    }
}

#[test]
fn forced_delete_spares_its_own_replacement() {
    let cluster = Cluster::start(1, &[]);
    let (old, new) = (cluster.dir().join("m"), cluster.dir().join("m/sub"));
    let at = |path: &Path| {
        let mut directory = forced_directory(path);
        directory["replacement_policy"] = json!("create_first");
        json!({"data": directory})
    };
    up(&cluster, "moved", at(&old));
    let file = write_template(&cluster, "moved", &at(&new));
    let anneal = cluster.anneal();
    anneal.submit(&["moved", "-f", &file]);
    await_blocked_by(&cluster, "moved", &new);
    assert!(new.exists());

    // Set `deletion_policy: retain`, as the error message advises.
    let mut retained = at(&new);
    retained["data"]["deletion_policy"] = json!("retain");
    up(&cluster, "moved", retained);
    assert!(new.exists());
}

#[test]
fn forced_delete_removes_plain_files_of_its_own_stack() {
    let cluster = Cluster::start(1, &[]);
    let top = cluster.dir().join("site");
    let mut resources = file(&top.join("page"), "text");
    resources["file"]["depends_on"] = json!("top");
    resources["top"] = forced_directory(&top);
    up(&cluster, "site", resources);
    // Changing the path of the directory `top` deletes the old directory, which must also remove
    // the file inside. The file stays declared at its old path, so that Anneal does not delete the
    // file separately.
    let mut remaining = file(&top.join("page"), "text");
    remaining["top"] = forced_directory(&cluster.dir().join("elsewhere"));
    remaining["file"]["drift"] = json!("report");
    up(&cluster, "site", remaining);
    assert!(!top.exists());
}

#[test]
fn overwrite_spares_the_file_of_another_local_cluster_while_its_state_exists() {
    let root = tempfile::tempdir().expect("a directory");
    let path = root.path().join("config");
    let host_dir = root.path().join("host").display().to_string();
    let up_in = |project: &str| {
        let dir = root.path().join(project);
        fs::create_dir_all(&dir).expect("a directory");
        fs::write(dir.join("t.json"), template(&file(&path, project))).expect("a template");
        let host = vec![("ANNEAL_HOST_DIR".to_owned(), host_dir.clone())];
        let anneal = Anneal::in_dir(&dir).with_variables(host);
        anneal.run(&["up", "site", "-f", "t.json"])
    };
    assert_eq!(up_in("one").code, 0);
    let rejected = up_in("two");
    assert!(rejected.out.contains("one/.anneal"), "{rejected:?}");
    assert_eq!(read(&path), "one");
    fs::remove_dir_all(root.path().join("one")).expect("the path exists");
    assert_eq!(up_in("three").code, 0);
    assert_eq!(read(&path), "three");
}

#[test]
fn objects_that_one_rpc_endpoint_deletes_do_not_collide() {
    let (cluster, service) = (Cluster::start(1, &[]), RestService::start());
    let object = |collection: &str| {
        let call = json!({"collection": collection, "target": "{id}"});
        let requests = json!({
            "url": service.url,
            "create": {"path": format!("/{collection}")},
            "read": null,
            "delete": {"method": "POST", "path": "/rpc", "body": call},
        });
        service.resource(collection, collection, requests)
    };
    let resources = json!({"user": object("users"), "group": object("groups")});
    up(&cluster, "rpc", resources);
    assert_eq!(service.names(), ["groups", "users"]);
}

#[test]
fn external_files_and_directories_are_read_regardless_of_owner() {
    let cluster = Cluster::start(1, &[]);
    let at = |name: &str| cluster.dir().join(name);
    fs::write(at("plain"), "text").expect("a file");
    fs::create_dir(at("directory")).expect("a directory");
    up(&cluster, "owner", file(&at("owned"), "text"));
    let external =
        |type_name: &str, name: &str| json!({"type": type_name, "external_id": at(name)});
    let mut resources = json!({
        "plain": external("Anneal::File", "plain"),
        "owned": external("Anneal::File", "owned"),
        "directory": external("Anneal::Directory", "directory"),
    });
    resources["owned"]["properties"] = json!({"content": "text"});
    up(&cluster, "reader", resources);

    let anneal = cluster.anneal();
    let attribute = |stack, resource, name: &str| {
        let shown = anneal.json(&["resource", "show", stack, resource]);
        shown.expect("the resource")["attributes"][name].take()
    };
    let (digest, path) = (attribute("owner", "file", "digest"), at("directory"));
    assert_eq!(attribute("reader", "plain", "digest"), digest);
    assert_eq!(attribute("reader", "directory", "path"), json!(path));
    let check = || anneal.run(&["stack", "check", "reader"]).out;
    assert!(check().contains("3 resources read, 0 drifted, 0 could"));
    up(&cluster, "owner", file(&at("owned"), "changed"));
    assert!(check().contains("1 drifted"));

    delete(&cluster, "reader");
    assert_eq!(
        [read(&at("plain")), read(&at("owned"))],
        ["text", "changed"]
    );
    assert!(path.exists());
    let missing = json!({"file": external("Anneal::File", "missing")});
    assert_create_rejected(&cluster, "missing", missing, "exists with the external_id");
}
