//! Rules of security groups: a template's, people's, and those that a cloud's operator has every group begin with.

use crate::support::{Cloud, config_of, done};
use anneal_openstack_stand_in::StandIn;
use anneal_provider::Made;
use http::{Method, Request, header::CONTENT_TYPE};
use openstack_sdk::{
    AsyncOpenStack, api::AsyncClient as _, config::CloudConfig, types::ServiceType,
};
use serde_json::{Value, json};

const GROUP: &str = "OS::Neutron::SecurityGroup";
/// Where the rules are that new groups begin with.
const DEFAULTS: &str = "default-security-group-rules";

static NETWORK: ServiceType = ServiceType::Network;

/// The operator of the cloud, in a session of their own.
struct Operator(AsyncOpenStack);

impl Operator {
    async fn of(stand_in: &StandIn) -> Self {
        let config = config_of(stand_in.admin_env());
        let config: CloudConfig = serde_json::from_value(config).expect("a configuration");
        let session = AsyncOpenStack::builder(&config).disable_auth_cache(true);
        let session = session.connect().await.expect("a session");
        let found = session.discover_service_endpoint(&NETWORK);
        found.await.expect("versions");
        Self(session)
    }

    async fn ask(&self, method: Method, path: &str, body: &Value) -> Value {
        let endpoint = self.0.get_service_endpoint(&NETWORK, None);
        let endpoint = endpoint.await.expect("an endpoint");
        let url = endpoint.build_request_url(path).expect("a URL");
        let request = Request::builder().method(method).uri(url.as_str());
        let request = request.header(CONTENT_TYPE, "application/json");
        let body = match body {
            Value::Null => Vec::new(),
            body => body.to_string().into_bytes(),
        };
        let answer = self.0.rest_async(request, body).await;
        let answer = answer.expect("an answer");
        assert!(answer.status().is_success(), "{answer:?}");
        serde_json::from_slice(answer.body()).unwrap_or_default()
    }
}

/// The first ports of what may go out; null is every port.
fn ways_out(group: &Made) -> Vec<Value> {
    let rules = group.attributes["show"]["security_group_rules"].as_array();
    let rules = rules.expect("rules").iter();
    let out = rules.filter(|rule| rule["direction"] == "egress");
    out.map(|rule| rule["port_range_min"].clone()).collect()
}

#[tokio::test]
async fn only_what_a_group_lets_out_goes_out_whatever_its_cloud_has_groups_begin_with() {
    let cloud = Cloud::start().await;
    let Some(stand_in) = &cloud.stand_in else {
        return;
    };
    let operator = Operator::of(stand_in).await;
    let query = format!("{DEFAULTS}?direction=egress&ethertype=IPv4");
    let before = operator.ask(Method::GET, &query, &Value::Null).await;
    let before = &before["default_security_group_rules"][0]["id"];
    let before = format!("{DEFAULTS}/{}", before.as_str().expect("an id"));
    operator.ask(Method::DELETE, &before, &Value::Null).await;
    let anywhere = json!({ "default_security_group_rule": {
        "direction": "egress", "ethertype": "IPv4", "remote_ip_prefix": "0.0.0.0/0",
        "used_in_default_sg": false, "used_in_non_default_sg": true,
    } });
    operator.ask(Method::POST, DEFAULTS, &anywhere).await;

    let https = json!({ "direction": "egress", "protocol": "tcp", "port_range_min": 443, "port_range_max": 443 });
    let declared = json!({ "rules": [https] });
    let group = cloud.create("group", GROUP, &declared).await;
    assert_eq!(ways_out(&group), [443]);

    let open = cloud.create("later", GROUP, &json!({})).await;
    assert_eq!(ways_out(&open), [Value::Null, Value::Null]);
    let closed = done(cloud.update("later", GROUP, &open, &declared).await);
    assert_eq!(ways_out(&closed), [443]);

    cloud.delete("later", GROUP, &closed).await;
    cloud.delete("group", GROUP, &group).await;
}
