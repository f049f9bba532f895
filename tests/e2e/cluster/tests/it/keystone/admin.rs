//! Tests for what a Keystone administrator can do beyond an ordinary user.

use reqwest::{Method, StatusCode};
use serde_json::{Value, json};

use super::{KeystoneUser, NETWORK, networks, start_cloud, start_cluster};

#[test]
fn administrator_updates_another_projects_stack_with_the_owners_credentials() {
    let cloud = start_cloud();
    let cluster = start_cluster(&cloud);
    let address = cluster.members[0].address();
    let demo = KeystoneUser::log_in(&cloud, "demo", address);
    let admin = KeystoneUser::log_in(&cloud, "admin", address);
    let path = |created: Value| format!("/stacks/s/{}", created["stack"]["id"].as_str().unwrap());
    let of_demo = path(demo.create("s", &NETWORK.replace("NAME", "first")).1);
    let of_admin = path(admin.create("s", &NETWORK.replace("NAME", "other")).1);
    demo.wait_for("s", "CREATE_COMPLETE");
    let before = networks(&cloud, "first");

    let added = "  more: { type: OS::Neutron::Net, properties: { name: added } }\n";
    let body = json!({ "template": NETWORK.replace("NAME", "first") + added });
    let (status, response) = admin.call(Method::PUT, &of_demo, body);
    assert_eq!(status, StatusCode::ACCEPTED, "{response}");
    demo.wait_for("s", "UPDATE_COMPLETE");
    assert_eq!(networks(&cloud, "first"), before);
    assert_eq!(networks(&cloud, "added")[0].1, demo.project);
    admin.wait_for("s", "CREATE_COMPLETE");

    let (status, _) = demo.call(Method::GET, &of_admin, Value::Null);
    assert_eq!(status, StatusCode::NOT_FOUND);
}

#[test]
fn only_administrators_see_administrative_resource_types() {
    let cloud = start_cloud();
    let cluster = start_cluster(&cloud);
    let lists = |user: &str, type_name: &str| {
        let user = KeystoneUser::log_in(&cloud, user, cluster.members[0].address());
        let (_, listed) = user.call(Method::GET, "/resource_types", Value::Null);
        let types = listed["resource_types"].as_array().unwrap();
        types.contains(&type_name.into())
    };
    assert!(lists("admin", "OS::Nova::Flavor"));
    assert!(!lists("demo", "OS::Nova::Flavor"));
    assert!(lists("demo", "OS::Nova::Server"));
}
