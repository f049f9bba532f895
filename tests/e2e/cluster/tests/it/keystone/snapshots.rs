//! Tests that snapshots taken through the Heat API save and restore volumes and servers.

use anneal_client::RequestId;
use anneal_client::v1::{self, stacks_client::StacksClient};
use anneal_openstack_fake::{FakeOpenStack, Fault};
use anneal_test_harness::{TEST_TIMEOUT, eventually};
use reqwest::{Method, StatusCode};
use serde_json::{Value, json};

use super::{KeystoneUser, start_cloud, start_cluster};

const TEMPLATE: &str = "heat_template_version: 2021-04-16
parameters:
  password: { type: string, hidden: true }
resources:
  spare: { type: OS::Cinder::Volume, properties: { size: 1, name: spare, image: tiny } }
  data: { type: OS::Cinder::Volume, properties: { size: 1, name: data, image: tiny } }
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

fn original_request() -> Value {
    let parameters = json!({ "password": "correct horse" });
    json!({ "stack_name": "shop", "template": TEMPLATE, "parameters": parameters })
}

/// Creates the stack `shop`, and returns its path.
fn create(user: &KeystoneUser) -> String {
    let (status, created) = user.call(Method::POST, "/stacks", original_request());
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

/// Returns the API paths of the data stacks. A data stack is a hidden stack that holds the saved
/// data of a snapshot, such as volume backups.
fn data_stacks(user: &KeystoneUser) -> Vec<String> {
    let listed = user.call(Method::GET, "/stacks?show_hidden=true", Value::Null);
    let stacks = listed.1["stacks"].as_array().unwrap().iter();
    let stacks = stacks.filter(|stack| stack["stack_name"] != "shop");
    let path = |stack: &Value| {
        let [name, id] = ["stack_name", "id"].map(|key| stack[key].as_str().unwrap());
        format!("/stacks/{name}/{id}")
    };
    stacks.map(path).collect()
}

fn wait_until_data_stacks_are_deleted(user: &KeystoneUser) {
    eventually("the deletion", TEST_TIMEOUT, || match data_stacks(user) {
        left if left.is_empty() => Ok(()),
        left => Err(format!("{left:?}")),
    });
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

    // Updating the stack with its original template must keep the restored volumes and server.
    let updated = user.call(Method::PUT, &stack, original_request());
    assert_eq!(updated.0, StatusCode::ACCEPTED, "{updated:?}");
    user.wait_for("shop", "UPDATE_COMPLETE");
    assert_eq!(ids(), restored);
    assert_eq!(cloud.inventory()["servers"][0]["image"]["id"], image);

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
fn deletions_outside_the_heat_api_name_the_data_that_they_keep() {
    let cloud = start_cloud();
    let cluster = start_cluster(&cloud);
    let address = cluster.members[0].address();
    let user = KeystoneUser::log_in(&cloud, "demo", address);
    let stack = create(&user);
    let ids = [(); 3].map(|()| {
        let path = take(&user, &stack, "SNAPSHOT_COMPLETE");
        path.rsplit('/').next().unwrap().to_owned()
    });
    let token = vec![("ANNEAL_TOKEN".to_owned(), user.token.clone())];
    let anneal = cluster.anneal().with_variables(token);
    let namespace = ["--namespace", &user.project];
    let run = |args: &[&str]| anneal.ok(&[args, &namespace].concat()).err;
    let named = |text: &str| {
        let command = |id| {
            format!(
                "`anneal destroy snapshot-{id} --namespace {}`",
                user.project
            )
        };
        ids.each_ref().map(|id| text.contains(&command(id)))
    };

    let deleted = run(&["stack", "snapshot", "delete", "shop", &ids[0]]);
    assert_eq!(named(&deleted), [true, false, false], "{deleted}");

    let mut request = tonic::Request::new(v1::SnapshotRequest {
        request_id: RequestId::fresh().to_string(),
        namespace: user.project.clone(),
        name: "shop".to_owned(),
        snapshot: ids[1].clone(),
        ..Default::default()
    });
    let bearer = format!("Bearer {}", user.token).parse().unwrap();
    request.metadata_mut().insert("authorization", bearer);
    let reply = user.runtime.block_on(async {
        let mut client = StacksClient::connect(format!("http://{address}"))
            .await
            .unwrap();
        client.delete_snapshot(request).await.unwrap()
    });
    let warning = reply.metadata().get("anneal-warning").unwrap();
    assert_eq!(named(warning.to_str().unwrap()), [false, true, false]);

    let planned = run(&["plan", "--stack", "shop", "--destroy"]);
    assert_eq!(named(&planned), [false, false, true], "{planned}");
    let deleted = run(&["stack", "delete", "shop", "--wait"]);
    assert_eq!(named(&deleted), [false, false, true], "{deleted}");

    assert_eq!(count(&cloud, "backups"), 6);
    run(&["destroy", &format!("snapshot-{}", ids[2]), "--yes"]);
    assert_eq!(count(&cloud, "backups"), 4);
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
    wait_until_data_stacks_are_deleted(&user);
    assert_eq!(count(&cloud, "images"), images);
}

#[test]
fn snapshot_whose_data_stack_is_lost_cannot_be_restored() {
    let cloud = start_cloud();
    let cluster = start_cluster(&cloud);
    let user = KeystoneUser::log_in(&cloud, "demo", cluster.members[0].address());
    let stack = create(&user);
    let snapshot = take(&user, &stack, "SNAPSHOT_COMPLETE");
    let deleted = user.call(Method::DELETE, &data_stacks(&user)[0], Value::Null);
    assert_eq!(deleted.0, StatusCode::NO_CONTENT);
    wait_until_data_stacks_are_deleted(&user);

    let shown = user.call(Method::GET, &snapshot, Value::Null).1;
    assert_eq!(shown["snapshot"]["status"], "FAILED");
    let (status, error) = restore(&user, &snapshot);
    assert_eq!(status, StatusCode::BAD_REQUEST);
    assert!(error.to_string().contains("no longer available"), "{error}");
    let deleted = user.call(Method::DELETE, &snapshot, Value::Null);
    assert_eq!(deleted.0, StatusCode::NO_CONTENT);
}

#[test]
fn rejected_snapshot_leaves_neither_a_record_nor_data() {
    let cloud = start_cloud();
    let cluster = start_cluster(&cloud);
    let address = cluster.members[0].address();
    let user = KeystoneUser::log_in(&cloud, "demo", address);
    let admin = KeystoneUser::log_in(&cloud, "admin", address);
    let path = format!("{}/snapshots", create(&user));

    // An administrator cannot take a snapshot of the user's stack, because the backups would belong
    // to the administrator's project.
    let (status, error) = admin.call_in(&user.project, Method::POST, &path, json!({}));
    assert!(status.is_client_error(), "{status} {error}");
    assert!(error.to_string().contains("as a member"), "{error}");
    assert_eq!(data_stacks(&user), [""; 0]);
    assert_eq!(count(&cloud, "backups"), 0);

    // A snapshot with an invalid name must leave nothing behind. Anneal creates a hidden stack for
    // the snapshot's data before it validates the name, so Anneal has to delete that stack again.
    let (status, error) = user.call(Method::POST, &path, json!({ "name": "two\nlines" }));
    assert_eq!(status, StatusCode::BAD_REQUEST, "{error}");
    wait_until_data_stacks_are_deleted(&user);
    assert_eq!(count(&cloud, "backups"), 0);

    let listed = user.call(Method::GET, &path, Value::Null).1;
    assert_eq!(listed["snapshots"], json!([]));
}
