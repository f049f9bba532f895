//! Tests of volume types and attachments. These run only against the fake cloud, whose volume types
//! are known.

use crate::support::{Cloud, done, values};
use anneal_provider::{FailureClass, ImportRequest, ObjectState, Provider};
use serde_json::{Value, json};

const VOLUME: &str = "OS::Cinder::Volume";
const TYPE: &str = "OS::Cinder::VolumeType";
const ATTACHMENT: &str = "OS::Cinder::VolumeAttachment";
const SERVER: &str = "OS::Nova::Server";

#[tokio::test]
async fn volume_type_by_name_or_id_is_equivalent() {
    let cloud = Cloud::start().await;
    let fake = cloud.require_fake();
    let types = fake.inventory()["volume_types"].clone();
    let of_type = |reference: &Value| json!({ "size": 1, "volume_type": reference });
    let (first, other) = (&types[0], &types[1]);
    let object = cloud.create("volume", VOLUME, &of_type(&first["id"])).await;
    let by_name = of_type(&first["name"]);
    let object = done(cloud.update("volume", VOLUME, &object, &by_name).await);
    let by_id = of_type(&first["id"]);
    let object = done(cloud.update("volume", VOLUME, &object, &by_id).await);

    let request = ImportRequest {
        type_name: VOLUME,
        physical_id: &object.physical_id,
        properties: &values(&by_id),
        private: &[],
    };
    let taken = cloud.provider.import(&cloud.call("taken"), request).await;
    let taken = taken.unwrap_or_else(|failure| panic!("{failure}"));
    let taken = done(cloud.update("taken", VOLUME, &taken, &by_id).await);
    assert_eq!(taken.attributes["volume_type"], first["name"]);
    let changed = of_type(&other["id"]);
    let changed = done(cloud.update("taken", VOLUME, &taken, &changed).await);
    assert_eq!(changed.attributes["volume_type"], other["name"]);
    cloud.delete("taken", VOLUME, &changed).await;
}

/// Attaches a volume to a server, retrying after transient failures.
async fn attach_with_retry(
    cloud: &Cloud,
    name: &str,
    server: &ObjectState,
    volume: &ObjectState,
) -> ObjectState {
    let joined = json!({ "instance_uuid": server.physical_id, "volume_id": volume.physical_id });
    loop {
        match cloud.try_create(name, ATTACHMENT, &joined).await {
            Ok(object) => return object,
            Err(failure) => assert_eq!(failure.class, FailureClass::Transient, "{failure}"),
        }
    }
}

#[tokio::test]
async fn multiattach_volume_attaches_to_several_servers() {
    let cloud = Cloud::start_as_admin().await;
    cloud.require_fake();
    let shared = json!({ "name": "shared", "metadata": { "multiattach": "<is> True" } });
    let shared = cloud.create("shared", TYPE, &shared).await;
    let volume = json!({ "size": 1, "volume_type": shared.physical_id });
    let volume = cloud.create("volume", VOLUME, &volume).await;
    let server =
        json!({ "image": "tiny", "flavor": "m1.nano", "networks": [{ "network": "private" }] });
    let mut with_volume = server.clone();
    with_volume["block_device_mapping_v2"] = json!([{ "volume_id": volume.physical_id }]);
    let first = cloud.create("first", SERVER, &with_volume).await;
    let second = cloud.create("second", SERVER, &server).await;
    let third = cloud.create("third", SERVER, &server).await;
    // Attach concurrently, so that a request arrives while the other attachment is in progress.
    let (at_second, at_third) = tokio::join!(
        attach_with_retry(&cloud, "at-second", &second, &volume),
        attach_with_retry(&cloud, "at-third", &third, &volume),
    );
    let object = done(
        cloud
            .update(
                "volume",
                VOLUME,
                &volume,
                &json!({ "size": 1, "volume_type": "shared" }),
            )
            .await,
    );
    let servers = object.attributes["attachments_list"]
        .as_array()
        .map(Vec::len);
    assert_eq!(servers, Some(3));

    cloud.delete("at-second", ATTACHMENT, &at_second).await;
    cloud.delete("at-third", ATTACHMENT, &at_third).await;
    for (name, server) in [("first", first), ("second", second), ("third", third)] {
        cloud.delete(name, SERVER, &server).await;
    }
    cloud.delete("volume", VOLUME, &object).await;
    cloud.delete("shared", TYPE, &shared).await;
}
