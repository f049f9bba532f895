//! Tests of how declared security group rules interact with the cloud operator's default rules.

use crate::support::{Cloud, Resource, done};
use anneal_openstack_fake::{FakeOpenStack, Fault, Login, ServiceType, Session};
use anneal_provider::{FailureEffect, ObjectState};
use http::Method;
use serde_json::{Value, json};

const GROUP: &str = "OS::Neutron::SecurityGroup";
/// Path of the collection of default rules for new security groups.
const DEFAULTS: &str = "default-security-group-rules";

/// A separate session with the cloud operator's credentials.
struct Operator(Session);

impl Operator {
    async fn connect(fake: &FakeOpenStack) -> Self {
        let session = Session::connect(Login::new(fake.admin_env())).await;
        Self(session.expect("the login should succeed"))
    }

    async fn send(&self, method: Method, path: &str, body: &Value) -> Value {
        let response = self.0.request(method, ServiceType::Network, path, body);
        response.await.expect("the request should succeed")
    }
}

/// Returns `port_range_min` of each egress rule. Null means all ports.
fn egress_ports(group: &ObjectState) -> Vec<Value> {
    let rules = group.attributes["show"]["security_group_rules"].as_array();
    let rules = rules.expect("rules").iter();
    let out = rules.filter(|rule| rule["direction"] == "egress");
    out.map(|rule| rule["port_range_min"].clone()).collect()
}

#[tokio::test]
async fn half_applied_update_is_reported_and_can_be_undone() {
    let cloud = Cloud::start().await;
    let fake = cloud.require_fake();
    let old = json!({ "rules": [{ "protocol": "icmp" }] });
    let mut group = Resource::create(&cloud, "group", GROUP, old.clone()).await;
    let rules = |group: &ObjectState| {
        group.attributes["show"]["security_group_rules"]
            .as_array()
            .map(Vec::len)
    };
    let count = rules(&group.made);
    group.declared["rules"][0]["direction"] = "egress".into();
    fake.fault(Fault::on("network", "POST", "security-group-rules").refused(400));
    let FailureEffect::LeftBehind(left) = group.try_update().await.unwrap_err().verdict else {
        panic!("the old rule was deleted");
    };
    fake.clear_faults();
    (group.made, group.declared) = (*left, old);
    group.update().await;
    assert_eq!(rules(&group.made), count);
    group.delete().await;
}

#[tokio::test]
async fn declared_egress_replaces_custom_default_rules() {
    let cloud = Cloud::start().await;
    let fake = cloud.require_fake();
    let operator = Operator::connect(fake).await;
    let query = format!("{DEFAULTS}?direction=egress&ethertype=IPv4");
    let before = operator.send(Method::GET, &query, &Value::Null).await;
    let before = &before["default_security_group_rules"][0]["id"];
    let before = format!(
        "{DEFAULTS}/{}",
        before.as_str().expect("the default rule has an ID")
    );
    operator.send(Method::DELETE, &before, &Value::Null).await;
    let anywhere = json!({ "default_security_group_rule": {
        "direction": "egress", "ethertype": "IPv4", "remote_ip_prefix": "0.0.0.0/0",
        "used_in_default_sg": false, "used_in_non_default_sg": true,
    } });
    operator.send(Method::POST, DEFAULTS, &anywhere).await;

    let https = json!({ "direction": "egress", "protocol": "tcp", "port_range_min": 443, "port_range_max": 443 });
    let declared = json!({ "rules": [https] });
    let group = cloud.create("group", GROUP, &declared).await;
    assert_eq!(egress_ports(&group), [443]);

    let open = cloud.create("later", GROUP, &json!({})).await;
    assert_eq!(egress_ports(&open), [Value::Null, Value::Null]);
    let closed = done(cloud.update("later", GROUP, &open, &declared).await);
    assert_eq!(egress_ports(&closed), [443]);

    cloud.delete("later", GROUP, &closed).await;
    cloud.delete("group", GROUP, &group).await;
}

#[tokio::test]
async fn imported_rules_are_recognized_in_the_form_that_neutron_stores() {
    let cloud = Cloud::start().await;
    let ssh = json!({ "protocol": "tcp", "port_range_min": 22, "port_range_max": 22 });
    let wide = json!({ "protocol": "tcp", "port_range_min": 1, "port_range_max": 65535 });
    let ping = json!({ "protocol": "icmp", "ethertype": "IPv6" });
    let original = Resource::create(
        &cloud,
        "group",
        GROUP,
        json!({ "rules": [ssh, wide, ping] }),
    )
    .await;
    let mut group = original.in_new_stack();
    group.import(&original.id()).await;
    assert_eq!(group.drift().await, [""; 0]);
    group.declared = json!({ "rules": [ssh] });
    group.update().await;
    let rules = group.attribute("show").await["security_group_rules"].take();
    let ingress = rules
        .as_array()
        .unwrap()
        .iter()
        .filter(|rule| rule["direction"] == "ingress");
    assert_eq!(
        Vec::from_iter(ingress.map(|rule| &rule["port_range_min"])),
        [22]
    );

    for mut properties in [wide, ping] {
        properties["security_group"] = group.id().into();
        let original =
            Resource::create(&cloud, "rule", "OS::Neutron::SecurityGroupRule", properties).await;
        original.in_new_cluster().import(&original.id()).await;
    }
    group.delete().await;
}
