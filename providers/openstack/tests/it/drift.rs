//! What others change in the cloud: seen property by property, mended in place, and never mixed up with what services do by themselves.

use crate::support::{Cloud, Ground, done, found, told, values};
use anneal_provider::{ImportRequest, Made, Observed, Provider};
use serde_json::{Value, json};

const GROUP: &str = "OS::Neutron::SecurityGroup";
const RULE: &str = "OS::Neutron::SecurityGroupRule";
const PORT: &str = "OS::Neutron::Port";
const SERVER: &str = "OS::Nova::Server";

/// Somebody else's hand on an object.
async fn taken(cloud: &Cloud, type_name: &str, physical_id: &str) -> Made {
    let properties = values(&json!({}));
    let request = ImportRequest {
        type_name,
        physical_id,
        properties: &properties,
        private: &[],
    };
    let taken = cloud.provider.import(&cloud.call("other"), request).await;
    taken.unwrap_or_else(|failure| panic!("{failure}"))
}

fn server() -> Value {
    json!({ "image": "tiny", "flavor": "m1.nano", "networks": [{ "network": "private" }] })
}

#[tokio::test]
async fn a_rule_that_somebody_removed_is_told_and_put_back() {
    let cloud = Cloud::start().await;
    let ssh = json!({ "protocol": "tcp", "port_range_min": 22, "port_range_max": 22 });
    let declared = json!({ "rules": [ssh, { "protocol": "icmp" }] });
    let group = cloud.create("group", GROUP, &declared).await;
    // A rule of another resource is no drift.
    let http = json!({ "security_group": group.physical_id, "protocol": "tcp", "port_range_min": 80, "port_range_max": 80 });
    let other = cloud.create("http", RULE, &http).await;
    assert_eq!(
        told(&found(cloud.read("group", GROUP, &group).await)),
        Vec::<String>::new()
    );

    let rules = group.attributes["show"]["security_group_rules"]
        .as_array()
        .expect("rules");
    let rule = rules
        .iter()
        .find(|rule| rule["port_range_min"] == 22)
        .expect("for ssh");
    let rule = taken(&cloud, RULE, rule["id"].as_str().expect("an id")).await;
    cloud.delete("other", RULE, &rule).await;
    let drifted = found(cloud.read("group", GROUP, &group).await);
    assert_eq!(drifted.differences.len(), 1, "{:?}", told(&drifted));
    let healed = done(cloud.update("group", GROUP, &group, &declared).await);
    assert_eq!(
        told(&found(cloud.read("group", GROUP, &healed).await)),
        Vec::<String>::new()
    );
    assert!(
        matches!(cloud.read("http", RULE, &other).await, Observed::Present(_)),
        "it was left alone"
    );

    cloud.delete("http", RULE, &other).await;
    cloud.delete("group", GROUP, &healed).await;
}

#[tokio::test]
async fn many_are_looked_at_by_one_listing() {
    let cloud = Cloud::start().await;
    let mut nets = Vec::new();
    for number in 0..20 {
        let name = format!("net-{number}");
        nets.push((
            name.clone(),
            cloud.create(&name, "OS::Neutron::Net", &json!({})).await,
        ));
    }
    let before = cloud
        .stand_in
        .as_ref()
        .map(|stand_in| stand_in.journal().len());
    let reads = nets
        .iter()
        .map(|(name, net)| cloud.read(name, "OS::Neutron::Net", net));
    for read in futures_util::future::join_all(reads).await {
        assert!(found(read).as_aimed);
    }
    if let (Some(before), Some(stand_in)) = (before, &cloud.stand_in) {
        assert_eq!(stand_in.journal().len(), before + 1, "one call for all");
    }
    for (name, net) in &nets {
        cloud.delete(name, "OS::Neutron::Net", net).await;
    }
}

#[tokio::test]
async fn an_interface_that_somebody_added_is_told_and_left_alone() {
    let cloud = Cloud::start().await;
    let mut ground = Ground::of(&cloud);
    let (net, _) = ground.network("10.82.0.0/24").await;
    let port = json!({ "network": net });
    let port = cloud.create("port", PORT, &port).await;
    let made = cloud.create("server", SERVER, &server()).await;
    let other = taken(&cloud, SERVER, &made.physical_id).await;
    let mut more = server();
    more["networks"] = json!([{ "network": "private" }, { "port": port.physical_id }]);
    done(cloud.update("other", SERVER, &other, &more).await);
    let server_of_port = async || {
        let read = found(cloud.read("port", PORT, &port).await);
        read.made.attributes["show"]["device_id"].clone()
    };

    let read = found(cloud.read("server", SERVER, &made).await);
    assert_eq!(read.differences.len(), 1, "{:?}", told(&read));
    let healed = done(cloud.update("server", SERVER, &made, &server()).await);
    assert_eq!(server_of_port().await, made.physical_id);
    let read = found(cloud.read("server", SERVER, &healed).await);
    assert_eq!(told(&read), Vec::<String>::new());
    let mut less = server();
    less["networks"] = json!([{ "allocate_network": "none" }]);
    let lessened = done(cloud.update("server", SERVER, &healed, &less).await);
    assert_eq!(lessened.attributes["networks"]["private"], Value::Null);
    assert_eq!(server_of_port().await, made.physical_id);

    cloud.delete("server", SERVER, &lessened).await;
    cloud.delete("port", PORT, &port).await;
    ground.clear().await;
}

#[tokio::test]
async fn a_server_that_somebody_deleted_is_gone_and_one_that_was_renamed_is_not() {
    let cloud = Cloud::start().await;
    let declared = server();
    let made = cloud.create("server", SERVER, &declared).await;
    let other = taken(&cloud, SERVER, &made.physical_id).await;
    let mut renamed = declared.clone();
    renamed["name"] = json!("renamed by hand");
    done(cloud.update("other", SERVER, &other, &renamed).await);
    let read = found(cloud.read("server", SERVER, &made).await);
    assert_eq!(
        told(&read),
        Vec::<String>::new(),
        "it was given no name of its own"
    );
    cloud.delete("other", SERVER, &other).await;
    assert!(matches!(
        cloud.read("server", SERVER, &made).await,
        Observed::Absent { .. }
    ));
}
