//! What a template calls by a name or an id is looked for when it is submitted. On the stand-in only: what a real cloud has is not
//! known here.

use crate::support::Cloud;
use anneal_provider::Checked;
use serde_json::json;

#[tokio::test]
async fn an_id_fits_as_a_name_does() {
    let cloud = Cloud::start().await;
    let Some(stand_in) = &cloud.stand_in else {
        return;
    };
    let there = stand_in.inventory();
    for (constraint, kind) in [
        ("glance.image", "images"),
        ("neutron.network", "networks"),
        ("nova.flavor", "flavors"),
        ("cinder.vtype", "volume_types"),
    ] {
        let object = &there[kind][0];
        for called in [&object["id"], &object["name"]] {
            let checked = cloud.check(constraint, called).await;
            assert_eq!(checked, Checked::Fits, "{constraint}: {called}");
        }
        let nobodys = json!("6c33e42f-4e87-4e01-8bd8-4dc7f2b2c43a");
        let checked = cloud.check(constraint, &nobodys).await;
        assert!(
            matches!(checked, Checked::Refused(_)),
            "{constraint}: {checked:?}"
        );
    }
}
