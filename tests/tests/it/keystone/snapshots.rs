//! Tests that snapshots taken through the Heat API save and restore volumes and servers.

use anneal_openstack_fake::{FakeOpenStack, Fault};
use anneal_tests::{TEST_TIMEOUT, eventually};
use reqwest::{Method, StatusCode};
use serde_json::{Value, json};

use super::{KeystoneUser, start_cloud, start_cluster};

const TEMPLATE: &str = "heat_template_version: 2021-04-16
parameters:
  password: { type: string, hidden: true }
resources:
  spare: { type: OS::Cinder::Volume, properties: { size: 1, name: spare } }
  data: { type: OS::Cinder::Volume, properties: { size: 1, name: data } }
  web:
    type: OS::Nova::Server
    properties:
      image: tiny
      flavor: m1.nano
      networks: [{ network: private }]
      metadata: { password: { get_param: password } }
  attachment:
    type: OS::Cinder::VolumeAttachment
    properties: { instance_uuid: { get_resource: web }, volume_id: { get_resource: data } }
";

/// Creates the stack `shop`, and returns its path.
fn create(user: &KeystoneUser) -> String {
    let parameters = json!({ "password": "correct horse" });
    let body = json!({ "stack_name": "shop", "template": TEMPLATE, "parameters": parameters });
    let (status, created) = user.call(Method::POST, "/stacks", body);
    assert_eq!(status, StatusCode::CREATED, "{created}");
    user.wait_for("shop", "CREATE_COMPLETE");
    format!("/stacks/shop/{}", created["stack"]["id"].as_str().unwrap())
}

/// Takes a snapshot, waits for the stack to reach `state`, and returns the snapshot's path.
fn take(user: &KeystoneUser, stack: &str, state: &str) -> String {
    let (status, taken) = user.call(Method::POST, &format!("{stack}/snapshots"), json!({}));
    assert_eq!(status, StatusCode::OK, "{taken}");
    user.wait_for("shop", state);
    format!("{stack}/snapshots/{}", taken["id"].as_str().unwrap())
}

fn restore(user: &KeystoneUser, snapshot: &str) -> (StatusCode, Value) {
    user.call(Method::POST, &format!("{snapshot}/restore"), json!({}))
}

fn physical_id(user: &KeystoneUser, stack: &str, resource: &str) -> Value {
    let path = format!("{stack}/resources/{resource}");
    user.call(Method::GET, &path, Value::Null).1["resource"]["physical_resource_id"].clone()
}

fn count(cloud: &FakeOpenStack, collection: &str) -> usize {
    cloud.inventory()[collection].as_array().unwrap().len()
}

fn restores_of(cloud: &FakeOpenStack, backup: &Value) -> usize {
    let path = format!("backups/{}/restore", backup.as_str().unwrap());
    let journal = cloud.journal().into_iter();
    journal.filter(|call| call.path.ends_with(&path)).count()
}

#[test]
fn snapshot_saves_restores_and_deletes_backups_and_images() {
    let cloud = start_cloud();
    let cluster = start_cluster(&cloud);
    let user = KeystoneUser::log_in(&cloud, "demo", cluster.members[0].address());
    let images = count(&cloud, "images");
    let stack = create(&user);
    let ids = || ["spare", "data", "web"].map(|name| physical_id(&user, &stack, name));
    let [spare, data, web] = ids();

    let snapshot = take(&user, &stack, "SNAPSHOT_COMPLETE");
    assert_eq!(count(&cloud, "backups"), 2);
    assert_eq!(count(&cloud, "images"), images + 1);
    let shown = user.call(Method::GET, &snapshot, Value::Null).1;
    assert_eq!(shown["snapshot"]["status"], "COMPLETE");
    let saved = |name: &str, key: &str| {
        shown["snapshot"]["data"]["resources"][name]["resource_data"][key].clone()
    };
    let listed = user.call(Method::GET, "/stacks", Value::Null).1;
    assert_eq!(listed["stacks"].as_array().unwrap().len(), 1, "{listed}");

    let (status, error) = restore(&user, &snapshot);
    assert_eq!(status, StatusCode::ACCEPTED, "{error}");
    user.wait_for("shop", "RESTORE_COMPLETE");
    let restored = ids();
    assert_eq!((&restored[0], &restored[2]), (&spare, &web));
    assert_ne!(restored[1], data, "an attached volume must be replaced");
    assert_eq!(count(&cloud, "volumes"), 2);
    assert_eq!(restores_of(&cloud, &saved("spare", "backup_id")), 1);
    assert_eq!(restores_of(&cloud, &saved("data", "backup_id")), 1);
    let server = cloud.inventory()["servers"][0].to_string();
    let image = saved("web", "snapshot_image_id");
    assert!(server.contains(image.as_str().unwrap()), "{server}");
    assert!(server.contains("correct horse"), "{server}");

    // The template no longer changes, but the data must be restored again.
    assert_eq!(restore(&user, &snapshot).0, StatusCode::ACCEPTED);
    user.wait_for("shop", "RESTORE_COMPLETE");
    assert_eq!(restores_of(&cloud, &saved("spare", "backup_id")), 2);

    user.call(Method::DELETE, &stack, Value::Null);
    eventually("the deletion", TEST_TIMEOUT, || {
        match ["backups", "volumes", "servers", "images"].map(|it| count(&cloud, it)) {
            left if left == [0, 0, 0, images] => Ok(()),
            left => Err(format!("{left:?}")),
        }
    });
}

#[test]
fn snapshot_fails_and_cannot_be_restored_if_a_backup_fails() {
    let cloud = start_cloud();
    let cluster = start_cluster(&cloud);
    let user = KeystoneUser::log_in(&cloud, "demo", cluster.members[0].address());
    let images = count(&cloud, "images");
    let stack = create(&user);
    cloud.fault(Fault::on("volume", "POST", "/backups$").refused(403));
    let snapshot = take(&user, &stack, "SNAPSHOT_FAILED");
    let shown = user.call(Method::GET, &snapshot, Value::Null).1;
    assert_eq!(shown["snapshot"]["status"], "FAILED");
    let listed = user.call(Method::GET, "/stacks", Value::Null).1;
    assert_eq!(listed["stacks"][0]["stack_status"], "SNAPSHOT_FAILED");
    assert_eq!(restore(&user, &snapshot).0, StatusCode::BAD_REQUEST);

    let deleted = user.call(Method::DELETE, &snapshot, Value::Null);
    assert_eq!(deleted.0, StatusCode::NO_CONTENT);
    eventually("the deletion", TEST_TIMEOUT, || {
        let all = user
            .call(Method::GET, "/stacks?show_hidden=true", Value::Null)
            .1;
        match all["stacks"].as_array().unwrap().len() {
            1 => Ok(()),
            _ => Err(all.to_string()),
        }
    });
    assert_eq!(count(&cloud, "images"), images);
}
