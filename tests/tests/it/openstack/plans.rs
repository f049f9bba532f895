//! Tests the plans of OpenStack types.

use anneal_tests::openstack::OpenStack;
use serde_json::json;

use super::WAIT;
use super::existing::{Stack, resource};

#[tokio::test(flavor = "multi_thread")]
async fn server_whose_user_data_is_known_after_apply_may_be_replaced() {
    let cloud = OpenStack::for_tests().await.expect("a cloud");
    let stack = Stack::new(&cloud, "planned");
    let server = json!({
        "image": "tiny",
        "flavor": "m1.nano",
        "networks": [{ "network": "private" }],
        "user_data": { "get_resource": "net" },
    });
    let labelled = json!({ "network": "private", "name": { "get_resource": "net" } });
    let resources = json!({
        "net": resource("Neutron::Net", json!({})),
        "port": resource("Neutron::Port", labelled),
        "vm": resource("Nova::Server", server),
    });
    stack.converge(&resources, &[]);
    let (port, vm) = (stack.id("port"), stack.id("vm"));

    let replace = ["--stack", &stack.name, "--replace", "net"];
    let plan = stack.anneal.json(&[&["plan"], &replace[..]].concat());
    let plan = plan.expect("a plan");
    let resources = plan["resources"].as_array().expect("planned resources");
    let uncertain = resources.iter().filter(|it| it["may_be_replaced"] == true);
    let names: Vec<_> = uncertain.map(|it| &it["name"]).collect();
    assert_eq!(names, ["vm"], "{plan:#}");

    let apply = [&["apply", "--yes", WAIT], &replace[..]].concat();
    stack.anneal.ok(&apply);
    assert_eq!(stack.id("port"), port);
    assert_ne!(stack.id("vm"), vm);
    stack.delete(&cloud).await;
}
