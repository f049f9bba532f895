//! Tests the plans of OpenStack types.

use anneal_openstack_fake::ServiceType;
use anneal_test_harness::openstack::OpenStack;
use serde_json::json;

use super::WAIT;
use super::existing::{Stack, get, resource};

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
    let mut declared = json!({
        "net": resource("Neutron::Net", json!({})),
        "port": resource("Neutron::Port", labelled),
        "vm": resource("Nova::Server", server),
    });
    stack.converge(&declared, &[]);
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

    for (policy, erases) in [("IGNORE", false), ("REBUILD", true)] {
        let properties = &mut declared["vm"]["properties"];
        properties["user_data"] = "new".into();
        properties["user_data_update_policy"] = policy.into();
        stack.write(&declared);
        let plan = stack
            .anneal
            .json(&["plan", "s.json", "--stack", &stack.name]);
        let plan = plan.expect("a plan").to_string();
        assert_eq!(plan.contains("erases its root disk"), erases, "{plan}");
    }
    stack.delete(&cloud).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn objects_in_use_are_replaced_on_request_before_they_are_deleted() {
    let cloud = OpenStack::for_tests().await.expect("a cloud");
    let stack = Stack::new(&cloud, "in-use");
    let port = json!({ "network": "private", "security_groups": [{ "get_resource": "group" }] });
    let server = json!({
        "image": "tiny",
        "flavor": "m1.nano",
        "networks": [{ "port": { "get_resource": "port" } }],
    });
    let attachment = json!({
        "instance_uuid": { "get_resource": "vm" },
        "volume_id": { "get_resource": "disk" },
    });
    let resources = json!({
        "group": resource("Neutron::SecurityGroup", json!({})),
        "port": resource("Neutron::Port", port),
        "vm": resource("Nova::Server", server),
        "disk": resource("Cinder::Volume", json!({ "name": "data", "size": 1 })),
        "attachment": resource("Cinder::VolumeAttachment", attachment),
    });
    stack.converge(&resources, &[]);
    let (vm, group, first) = (stack.id("vm"), stack.id("group"), stack.id("disk"));

    let apply = ["apply", "--yes", WAIT, "--stack", &stack.name];
    let replace = ["--replace", "disk", "--replace", "group"];
    stack.anneal.ok(&[&apply[..], &replace[..]].concat());
    let second = stack.id("disk");
    assert_ne!(second, first);
    assert_ne!(stack.id("group"), group);
    assert_eq!(stack.id("attachment"), format!("{vm}:{second}"));

    stack.anneal.ok(&["resource", "mark", &stack.name, "disk"]);
    stack.converge(&resources, &[]);
    let third = stack.id("disk");
    assert_ne!(third, second);
    assert_eq!(stack.id("attachment"), format!("{vm}:{third}"));
    stack.delete(&cloud).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn refused_rename_keeps_a_generated_key_pair() {
    let cloud = OpenStack::for_tests().await.expect("a cloud");
    let stack = Stack::new(&cloud, "key");
    let pair = |properties| json!({ "key": resource("Nova::KeyPair", properties) });
    stack.converge(
        &pair(json!({ "name": stack.name, "save_private_key": true })),
        &[],
    );
    let read = || {
        get(
            &cloud,
            ServiceType::Compute,
            format!("os-keypairs/{}", stack.name),
        )
    };
    let before = read().await;
    let edited = pair(json!({ "name": stack.name, "public_key": "~/.ssh/id_rsa.pub" }));
    let (succeeded, output) = stack.up(&edited, &["--yes"]);
    assert!(!succeeded && output.contains("was kept"), "{output}");
    let (succeeded, output) = stack.up(
        &pair(json!({ "name": "other", "public_key": "typo AAAABHR5cG8AAAADa2V5" })),
        &["--yes"],
    );
    assert!(
        !succeeded && output.contains("Keypair data is invalid"),
        "{output}"
    );
    assert_eq!(read().await, before);
    stack.delete(&cloud).await;
}
