//! Tests that out-of-band changes are detected per property and repaired in place, and that changes
//! made by the services themselves are not drift.

use crate::support::{Cloud, Fixtures, done, format_differences, found, values};
use anneal_provider::{ImportRequest, ObjectState, Observed, Provider};
use serde_json::{Value, json};

const GROUP: &str = "OS::Neutron::SecurityGroup";
const RULE: &str = "OS::Neutron::SecurityGroupRule";
const PORT: &str = "OS::Neutron::Port";
const SERVER: &str = "OS::Nova::Server";

/// Imports an object as the instance `name`, so that a test can modify the object out of band.
async fn import_as(cloud: &Cloud, name: &str, type_name: &str, physical_id: &str) -> ObjectState {
    let properties = values(&json!({}));
    let request = ImportRequest {
        type_name,
        physical_id,
        properties: &properties,
        private: &[],
    };
    let taken = cloud.provider.import(&cloud.call(name), request).await;
    taken.unwrap_or_else(|failure| panic!("{failure}"))
}

fn server() -> Value {
    json!({ "image": "tiny", "flavor": "m1.nano", "networks": [{ "network": "private" }] })
}

#[tokio::test]
async fn removed_rule_is_detected_and_restored() {
    let cloud = Cloud::start().await;
    let ssh = json!({ "protocol": "tcp", "port_range_min": 22, "port_range_max": 22 });
    let declared = json!({ "rules": [ssh, { "protocol": "icmp" }] });
    let group = cloud.create("group", GROUP, &declared).await;
    // A rule that belongs to another resource is not drift.
    let http = json!({ "security_group": group.physical_id, "protocol": "tcp", "port_range_min": 80, "port_range_max": 80 });
    let other = cloud.create("http", RULE, &http).await;
    assert_eq!(
        format_differences(&found(cloud.read("group", GROUP, &group).await)),
        Vec::<String>::new()
    );

    let rules = group.attributes["show"]["security_group_rules"]
        .as_array()
        .expect("rules");
    let rule = rules
        .iter()
        .find(|rule| rule["port_range_min"] == 22)
        .expect("the SSH rule exists");
    let rule = import_as(
        &cloud,
        "other",
        RULE,
        rule["id"].as_str().expect("the rule has an ID"),
    )
    .await;
    cloud.delete("other", RULE, &rule).await;
    let drifted = found(cloud.read("group", GROUP, &group).await);
    assert_eq!(
        drifted.differences.len(),
        1,
        "{:?}",
        format_differences(&drifted)
    );
    let healed = done(cloud.update("group", GROUP, &group, &declared).await);
    assert_eq!(
        format_differences(&found(cloud.read("group", GROUP, &healed).await)),
        Vec::<String>::new()
    );
    assert!(
        matches!(cloud.read("http", RULE, &other).await, Observed::Present(_)),
        "the other resource's rule should be untouched"
    );

    cloud.delete("http", RULE, &other).await;
    cloud.delete("group", GROUP, &healed).await;
}

#[tokio::test]
async fn concurrent_reads_share_one_listing() {
    let cloud = Cloud::start().await;
    let mut nets = Vec::new();
    for number in 0..20 {
        let name = format!("net-{number}");
        nets.push((
            name.clone(),
            cloud.create(&name, "OS::Neutron::Net", &json!({})).await,
        ));
    }
    let before = cloud.fake.as_ref().map(|fake| fake.journal().len());
    let reads = nets
        .iter()
        .map(|(name, net)| cloud.read(name, "OS::Neutron::Net", net));
    for read in futures_util::future::join_all(reads).await {
        assert!(found(read).as_aimed);
    }
    if let (Some(before), Some(fake)) = (before, &cloud.fake) {
        assert_eq!(
            fake.journal().len(),
            before + 1,
            "all reads should share one request"
        );
    }
    for (name, net) in &nets {
        cloud.delete(name, "OS::Neutron::Net", net).await;
    }
}

#[tokio::test]
async fn externally_attached_interface_is_reported_but_not_detached() {
    let cloud = Cloud::start().await;
    let mut fixtures = Fixtures::new(&cloud);
    let (net, _) = fixtures.network("10.82.0.0/24").await;
    let port = json!({ "network": net });
    let port = cloud.create("port", PORT, &port).await;
    let created = cloud.create("server", SERVER, &server()).await;
    let other = import_as(&cloud, "other", SERVER, &created.physical_id).await;
    let mut more = server();
    more["networks"] = json!([{ "network": "private" }, { "port": port.physical_id }]);
    done(cloud.update("other", SERVER, &other, &more).await);
    // The steps above imitate a manual change by importing the server into a second resource,
    // `other`. As a side effect, that changed the ownership tag. Import the server back to restore
    // the tag.
    import_as(&cloud, "server", SERVER, &created.physical_id).await;
    let server_of_port = async || {
        let read = found(cloud.read("port", PORT, &port).await);
        read.made.attributes["show"]["device_id"].clone()
    };

    let read = found(cloud.read("server", SERVER, &created).await);
    assert_eq!(read.differences.len(), 1, "{:?}", format_differences(&read));
    let healed = done(cloud.update("server", SERVER, &created, &server()).await);
    assert_eq!(server_of_port().await, created.physical_id);
    let read = found(cloud.read("server", SERVER, &healed).await);
    assert_eq!(format_differences(&read), Vec::<String>::new());
    let mut less = server();
    less["networks"] = json!([{ "allocate_network": "none" }]);
    let lessened = done(cloud.update("server", SERVER, &healed, &less).await);
    assert_eq!(lessened.attributes["networks"]["private"], Value::Null);
    assert_eq!(server_of_port().await, created.physical_id);

    cloud.delete("server", SERVER, &lessened).await;
    cloud.delete("port", PORT, &port).await;
    fixtures.clear().await;
}

#[tokio::test]
async fn external_rename_is_ignored_and_deletion_is_detected() {
    let cloud = Cloud::start().await;
    let declared = server();
    let created = cloud.create("server", SERVER, &declared).await;
    let other = import_as(&cloud, "other", SERVER, &created.physical_id).await;
    let mut renamed = declared.clone();
    renamed["name"] = json!("renamed by hand");
    done(cloud.update("other", SERVER, &other, &renamed).await);
    let read = found(cloud.read("server", SERVER, &created).await);
    assert_eq!(
        format_differences(&read),
        Vec::<String>::new(),
        "an undeclared name should not cause drift"
    );
    cloud.delete("other", SERVER, &other).await;
    assert!(matches!(
        cloud.read("server", SERVER, &created).await,
        Observed::Absent { .. }
    ));
}
