//! Tests the `restore` property of volumes and servers. These tests run only against the fake
//! cloud, whose journal shows each restore.

use anneal_provider::PlannedAction;
use serde_json::{Value, json};

use crate::support::{Cloud, Resource, writes_during};

/// Sets the `restore` property to `request`, or removes the property if `request` is null. Then
/// updates the resource, and returns the write requests that were sent to the cloud.
async fn declare(resource: &mut Resource<'_>, cloud: &Cloud, request: &Value) -> Vec<String> {
    let declared = resource.declared.as_object_mut().expect("a map");
    match request {
        Value::Null => declared.remove("restore"),
        _ => declared.insert("restore".to_owned(), request.clone()),
    };
    let plan = resource.plan().await;
    assert!(!matches!(plan, PlannedAction::Replace { .. }), "{plan:?}");
    writes_during(cloud, resource.update()).await
}

/// Checks that a restore runs exactly once for each new request ID in the `restore` property.
/// `copy` is the ID of the backup or image to restore.
async fn check_restores(resource: &mut Resource<'_>, cloud: &Cloud, copy: &str) {
    let [first, second] = ["1", "2"].map(|request| json!({ "from": copy, "request": request }));
    for request in [&first, &second] {
        let writes = declare(resource, cloud, request).await;
        let restores = writes.iter().filter(|write| write.contains(copy));
        assert_eq!(restores.count(), 1, "{writes:?}");
        // Later updates must not write to the cloud, whether they remove the `restore` property
        // (null) or repeat an earlier request ID.
        for later in [&Value::Null, request, &first, &Value::Null] {
            assert_eq!(declare(resource, cloud, later).await, [""; 0], "{later}");
        }
    }
}

#[tokio::test]
async fn volume_keeps_restored_data_whichever_source_the_template_declares() {
    let cloud = Cloud::start().await;
    cloud.require_fake();
    let volume = "OS::Cinder::Volume";
    let seed = cloud.create("seed", volume, &json!({ "size": 1 })).await;
    let of_seed = json!({ "volume_id": seed.physical_id });
    let old = cloud.create("old", "OS::Cinder::Backup", &of_seed).await;
    let copy = cloud.create("copy", "OS::Cinder::Backup", &of_seed).await;
    for declared in [
        json!({ "size": 1, "image": "tiny" }),
        json!({ "source_volid": seed.physical_id }),
        json!({ "backup_id": old.physical_id }),
    ] {
        let mut resource = Resource::create(&cloud, "data", volume, declared).await;
        check_restores(&mut resource, &cloud, &copy.physical_id).await;
        resource.delete().await;
    }

    // A new volume with `restore` takes its data from the snapshot's backup alone. The create
    // succeeds even if the declared `image` and `backup_id` no longer exist.
    let request = json!({ "from": copy.physical_id, "request": "1" });
    let declared = json!({ "image": "deleted", "backup_id": "deleted", "restore": request });
    let mut created = None;
    let create = async { created = Some(Resource::create(&cloud, "new", volume, declared).await) };
    let writes = writes_during(&cloud, create).await;
    let restores = writes.iter().filter(|it| it.contains(&copy.physical_id));
    assert_eq!(restores.count(), 1, "{writes:?}");
    let mut created = created.expect("the volume was created");
    assert_eq!(declare(&mut created, &cloud, &Value::Null).await, [""; 0]);
}

#[tokio::test]
async fn server_keeps_restored_data_even_if_a_new_image_would_replace_it() {
    let cloud = Cloud::start().await;
    cloud.require_fake();
    let mut declared = json!({
        "image": "tiny", "flavor": "m1.nano", "networks": [{ "network": "private" }],
        "image_update_policy": "REPLACE",
    });
    let mut server = Resource::create(&cloud, "web", "OS::Nova::Server", declared.clone()).await;
    let of_server = json!({ "server_id": server.id() });
    let copy = cloud.create("copy", "OS::Nova::ServerImage", &of_server);
    let copy = copy.await.physical_id;
    check_restores(&mut server, &cloud, &copy).await;

    declared["restore"] = json!({ "from": copy, "request": "1" });
    let mut created = Resource::create(&cloud, "new", "OS::Nova::Server", declared).await;
    assert_eq!(declare(&mut created, &cloud, &Value::Null).await, [""; 0]);
    assert_eq!(created.attribute("show").await["image"]["id"], copy);
}
