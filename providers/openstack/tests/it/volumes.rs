//! Volumes: their types, and the servers that they are at. On the stand-in only: a real cloud has types of its own.

use crate::support::{Cloud, done, values};
use anneal_provider::{FailureClass, ImportRequest, Made, Provider};
use serde_json::{Value, json};

const VOLUME: &str = "OS::Cinder::Volume";
const TYPE: &str = "OS::Cinder::VolumeType";
const ATTACHMENT: &str = "OS::Cinder::VolumeAttachment";
const SERVER: &str = "OS::Nova::Server";

#[tokio::test]
async fn a_volume_keeps_its_type_however_that_is_called() {
    let cloud = Cloud::start().await;
    let Some(stand_in) = &cloud.stand_in else {
        return;
    };
    let types = stand_in.inventory()["volume_types"].clone();
    let of_type = |called: &Value| json!({ "size": 1, "volume_type": called });
    let (first, other) = (&types[0], &types[1]);
    let made = cloud.create("volume", VOLUME, &of_type(&first["id"])).await;
    let by_name = of_type(&first["name"]);
    let made = done(cloud.update("volume", VOLUME, &made, &by_name).await);
    let by_id = of_type(&first["id"]);
    let made = done(cloud.update("volume", VOLUME, &made, &by_id).await);

    let request = ImportRequest {
        type_name: VOLUME,
        physical_id: &made.physical_id,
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

/// Gives a volume to a server, as often as that is worth another attempt.
async fn joined(cloud: &Cloud, name: &str, server: &Made, volume: &Made) -> Made {
    let joined = json!({ "instance_uuid": server.physical_id, "volume_id": volume.physical_id });
    loop {
        match cloud.try_create(name, ATTACHMENT, &joined).await {
            Ok(made) => return made,
            Err(failure) => assert_eq!(failure.class, FailureClass::Transient, "{failure}"),
        }
    }
}

#[tokio::test]
async fn several_servers_have_one_volume() {
    let cloud = Cloud::start_as_admin().await;
    if cloud.stand_in.is_none() {
        return;
    }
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
    // One of the two comes while the other is on its way.
    let (at_second, at_third) = tokio::join!(
        joined(&cloud, "at-second", &second, &volume),
        joined(&cloud, "at-third", &third, &volume),
    );
    let made = done(
        cloud
            .update(
                "volume",
                VOLUME,
                &volume,
                &json!({ "size": 1, "volume_type": "shared" }),
            )
            .await,
    );
    let servers = made.attributes["attachments_list"].as_array().map(Vec::len);
    assert_eq!(servers, Some(3));

    cloud.delete("at-second", ATTACHMENT, &at_second).await;
    cloud.delete("at-third", ATTACHMENT, &at_third).await;
    for (name, server) in [("first", first), ("second", second), ("third", third)] {
        cloud.delete(name, SERVER, &server).await;
    }
    cloud.delete("volume", VOLUME, &made).await;
    cloud.delete("shared", TYPE, &shared).await;
}
