//! Tests of the Designate types.

use anneal_openstack_fake::Fault;
use anneal_provider::{ConstraintCheck, FailureEffect, Observed};
use serde_json::{Value, json};

use super::contract::{assert_none_left, cloud_with, errors};
use super::{lifecycle, unique_name, with};
use crate::support::{Cloud, Resource};

const ZONE: &str = "OS::Designate::Zone";
const RECORD_SET: &str = "OS::Designate::RecordSet";

fn zone(cloud: &Cloud) -> Value {
    let name = format!("{}.example.org.", unique_name(cloud, "zone"));
    json!({ "name": name, "email": "a@example.org" })
}

#[tokio::test]
async fn zone_keeps_the_contract() {
    let cloud = cloud_with(ZONE).await;
    // Use a description of Designate's maximum length, so that the provider must truncate the text
    // to fit the ownership tag.
    let initial = json!({ "ttl": 300, "description": "é".repeat(160) });
    let changed = json!({ "ttl": 600, "email": "b@example.org" });
    let zone = lifecycle(
        ZONE,
        with(&zone(&cloud), &initial),
        with(&changed, &json!({ "description": "short" })),
        changed,
        json!({ "name": "other.example.org." }),
    );
    zone.check_contract(&cloud, "dns").await;
    assert_none_left(&cloud, "dns");
    let missing = errors(&cloud, ZONE, json!({ "name": "a.", "type": "SECONDARY" })).await;
    assert!(missing.contains("primaries is required"), "{missing}");
}

#[tokio::test]
async fn record_set_keeps_the_contract() {
    let cloud = cloud_with(ZONE).await;
    let zone = Resource::create(&cloud, "zone", ZONE, zone(&cloud)).await;
    let name = zone.declared["name"].as_str().expect("the zone has a name");
    let set =
        json!({ "zone": name, "type": "A", "records": ["192.0.2.2", "192.0.2.1"], "ttl": 60 });
    let changed = json!({ "records": ["192.0.2.3"], "ttl": null });
    let expected = with(&changed, &json!({ "name": format!("www.{name}") }));
    let named = with(&set, &json!({ "name": "www" }));
    let replaced = json!({ "name": "ftp" });
    let named = lifecycle(RECORD_SET, named, changed, expected, replaced.clone());
    named.check_contract(&cloud, "dns").await;
    let unnamed = lifecycle(RECORD_SET, set, json!({}), json!({}), replaced);
    unnamed.check_contract(&cloud, "dns").await;
    zone.delete().await;
    assert_none_left(&cloud, "dns");
}

#[tokio::test]
async fn zone_with_the_same_name_is_not_taken_over() {
    let cloud = cloud_with(ZONE).await;
    let declared = zone(&cloud);
    let check = async || cloud.check("designate.zone", &declared["name"]).await;
    assert!(matches!(check().await, ConstraintCheck::Refused(_)));
    let first = Resource::create(&cloud, "first", ZONE, declared.clone()).await;
    assert_eq!(check().await, ConstraintCheck::Fits);
    let second = cloud.try_create("second", ZONE, &declared).await;
    let second = second.expect_err("the name is in use");
    assert_eq!(second.verdict, FailureEffect::NothingDone, "{second}");
    let probed = cloud.probe("second", ZONE, &declared).await;
    assert!(matches!(probed, Observed::Absent { .. }));
    first.delete().await;
}

#[tokio::test]
async fn zone_in_error_accepts_an_update() {
    let cloud = cloud_with(ZONE).await;
    cloud.require_fake();
    let mut zone = Resource::create(&cloud, "zone", ZONE, zone(&cloud)).await;
    let failed = with(&zone.attribute("show").await, &json!({ "status": "ERROR" }));
    cloud.fault(
        Fault::on("dns", "GET", &zone.id())
            .responds(200, failed)
            .times(1),
    );
    zone.declared["ttl"] = 600.into();
    zone.update().await;
    assert_eq!(zone.attribute("show").await["ttl"], 600);
    zone.delete().await;
}
