//! Tests that a stack's cloud objects survive an import, the loss of the cluster, and a failed
//! replacement.

use std::fs;

use anneal_openstack_fake::ServiceType;
use anneal_test_harness::{Anneal, Cluster, openstack::OpenStack};
use axum::http::Method;
use serde_json::{Value, json};

use super::{WAIT, objects_of};

/// A stack together with its dedicated cluster.
pub(super) struct Stack {
    cluster: Cluster,
    pub(super) anneal: Anneal,
    pub(super) name: String,
}

impl Stack {
    pub(super) fn new(cloud: &OpenStack, name: &str) -> Self {
        let cluster = Cluster::start_with(cloud.variables.clone(), 1, &[]);
        Self {
            anneal: cluster.anneal(),
            cluster,
            name: format!("{name}-{}", std::process::id()),
        }
    }

    /// Writes the template `s.json`.
    pub(super) fn write(&self, resources: &Value) {
        let template = json!({ "heat_template_version": "2021-04-16", "resources": resources });
        fs::write(self.cluster.dir().join("s.json"), template.to_string()).expect("a template");
    }

    /// Runs `up`, and returns whether the command succeeded along with its combined output.
    pub(super) fn up(&self, resources: &Value, flags: &[&str]) -> (bool, String) {
        self.write(resources);
        let up = [
            "up",
            &self.name,
            "-f",
            "s.json",
            "--observe-interval=0",
            WAIT,
        ];
        let result = self.anneal.run(&[&up[..], flags].concat());
        (result.code == 0, format!("{}{}", result.out, result.err))
    }

    pub(super) fn converge(&self, resources: &Value, flags: &[&str]) {
        let (succeeded, output) = self.up(resources, flags);
        assert!(succeeded, "{output}");
    }

    pub(super) fn id(&self, resource: &str) -> String {
        let shown = self
            .anneal
            .json(&["resource", "show", &self.name, resource]);
        let shown = shown.expect("the resource");
        let id = shown["physical_id"].as_str();
        id.unwrap_or_else(|| panic!("no id: {shown}")).to_owned()
    }

    pub(super) async fn delete(self, cloud: &OpenStack) {
        self.anneal.ok(&["stack", "delete", &self.name, WAIT]);
        assert_eq!(objects_of(cloud, &[&self.name]).await, [""; 0]);
    }
}

pub(super) fn resource(kind: &str, properties: Value) -> Value {
    json!({ "type": format!("OS::{kind}"), "properties": properties })
}

fn reference(name: &str) -> Value {
    json!({ "get_resource": name })
}

fn server_with_port() -> Value {
    let vm = json!({ "image": "tiny", "flavor": "m1.nano", "user_data": "one", "networks": [{ "port": reference("port") }] });
    json!({
        "port": resource("Neutron::Port", json!({ "network": "private" })),
        "vm": resource("Nova::Server", vm),
    })
}

pub(super) async fn get(cloud: &OpenStack, service: ServiceType, path: String) -> Value {
    let response = cloud
        .request(Method::GET, &service, &path, Value::Null)
        .await;
    response.expect("the object exists")
}

async fn device_of(cloud: &OpenStack, port: &str) -> Value {
    get(cloud, ServiceType::Network, format!("ports/{port}")).await["port"]["device_id"].take()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_rollback_returns_the_port_to_the_old_server() {
    let cloud = OpenStack::for_tests().await.expect("a cloud");
    let stack = Stack::new(&cloud, "handover");
    let mut resources = server_with_port();
    stack.converge(&resources, &[]);
    let (old, port) = (stack.id("vm"), stack.id("port"));

    // Make the server's replacement fail after the port has been detached from the old server. The
    // new `user_data` forces a replacement, and Nova rejects the unknown availability zone. The
    // rollback must reattach the port.
    resources["vm"]["properties"]["user_data"] = json!("two");
    let mut rejected = resources.clone();
    rejected["vm"]["properties"]["availability_zone"] = json!("nowhere");
    let (succeeded, output) = stack.up(&rejected, &["--on-failure=rollback"]);
    assert!(!succeeded, "{output}");
    assert_eq!(device_of(&cloud, &port).await, old, "{output}");
    stack.converge(&server_with_port(), &[]);
    assert_eq!(stack.id("vm"), old);

    // Test a rollback that starts after the replacement server has booted. The update fails in
    // `watcher`, which depends on the server.
    let watcher = |fail: bool| json!({ "type": "OS::Heat::TestResource", "properties": { "value": reference("vm"), "fail": fail } });
    let (mut working, mut failing) = (server_with_port(), resources.clone());
    (working["watcher"], failing["watcher"]) = (watcher(false), watcher(true));
    stack.converge(&working, &[]);
    let (succeeded, output) = stack.up(&failing, &["--on-failure=rollback"]);
    assert!(!succeeded, "{output}");
    stack.converge(&working, &["--no-refresh"]);
    assert_eq!(stack.id("vm"), old, "{output}");
    assert_eq!(device_of(&cloud, &port).await, old, "{output}");

    stack.converge(&resources, &[]);
    assert_ne!(stack.id("vm"), old);
    assert_eq!(device_of(&cloud, &port).await, stack.id("vm"));
    stack.delete(&cloud).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn old_server_regains_port_when_successor_fails() {
    let cloud = OpenStack::fake().await.expect("a cloud");
    let stack = Stack::new(&cloud, "no-host");
    let mut resources = server_with_port();
    stack.converge(&resources, &[]);
    let (old, port) = (stack.id("vm"), stack.id("port"));
    cloud.fake.as_ref().expect("a fake").fail_servers(".");
    resources["vm"]["properties"]["user_data"] = json!("two");
    let (succeeded, output) = stack.up(&resources, &["--on-failure=rollback"]);
    assert!(!succeeded, "{output}");
    stack.converge(&server_with_port(), &["--no-refresh"]);
    assert_eq!(stack.id("vm"), old);
    assert_eq!(device_of(&cloud, &port).await, old);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_boot_volume_is_never_deleted_by_a_replacement() {
    let cloud = OpenStack::for_tests().await.expect("a cloud");
    let stack = Stack::new(&cloud, "boot");
    let disk = json!({ "volume_id": reference("root"), "delete_on_termination": true });
    let vm = json!({ "flavor": "m1.nano", "networks": [{ "network": "private" }], "block_device_mapping_v2": [disk] });
    let mut resources = json!({
        "root": resource("Cinder::Volume", json!({ "size": 1, "image": "tiny" })),
        "vm": resource("Nova::Server", vm),
    });
    stack.converge(&resources, &[]);
    let (old, root) = (stack.id("vm"), stack.id("root"));
    let server_of_root = async || {
        let volume = get(&cloud, ServiceType::BlockStorage, format!("volumes/{root}")).await;
        volume["volume"]["attachments"][0]["server_id"].clone()
    };

    resources["vm"]["properties"]["user_data"] = json!("changed");
    let (succeeded, output) = stack.up(&resources, &[]);
    assert!(!succeeded && output.contains("delete_first"), "{output}");
    assert_eq!(server_of_root().await, old);

    resources["vm"]["replacement_policy"] = json!("delete_first");
    stack.converge(&resources, &[]);
    assert_ne!(stack.id("vm"), old);
    assert_eq!(server_of_root().await, stack.id("vm"));

    // Replace the server with a server that boots from an image. The old boot volume `root` is
    // still declared, so the volume must be detached but not deleted.
    let vm =
        json!({ "image": "tiny", "flavor": "m1.nano", "networks": [{ "network": "private" }] });
    resources["vm"] = resource("Nova::Server", vm);
    stack.converge(&resources, &[]);
    assert_eq!(server_of_root().await, Value::Null);
    assert_eq!(stack.id("root"), root);
    stack.delete(&cloud).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_removed_server_leaves_the_volumes_of_other_resources() {
    let cloud = OpenStack::fake().await.expect("a cloud");
    let stack = Stack::new(&cloud, "kept");
    let body = json!({ "volume": { "size": 1 } });
    let external = cloud.request(Method::POST, &ServiceType::BlockStorage, "volumes", body);
    let external = external.await.expect("a volume")["volume"]["id"].take();
    let mut volumes = json!({
        "root": resource("Cinder::Volume", json!({ "size": 1, "image": "tiny" })),
        "data": resource("Cinder::Volume", json!({ "size": 1 })),
        "external": { "type": "OS::Cinder::Volume", "external_id": external },
    });
    volumes["root"]["protect"] = json!(true);
    let disks = [("root", 0), ("data", -1), ("external", -1)].map(|(name, boot_index)| {
        json!({ "volume_id": reference(name), "boot_index": boot_index, "delete_on_termination": true })
    });
    let vm = json!({ "flavor": "m1.nano", "networks": [{ "network": "private" }], "block_device_mapping_v2": disks });
    let mut resources = volumes.clone();
    resources["vm"] = resource("Nova::Server", vm);
    stack.converge(&resources, &[]);
    let external = external.as_str().expect("an id").to_owned();
    let ids = [stack.id("root"), stack.id("data"), external];

    stack.converge(&volumes, &["--yes"]);
    for id in ids {
        let volume = get(&cloud, ServiceType::BlockStorage, format!("volumes/{id}")).await;
        assert_eq!(volume["volume"]["status"], "available", "{volume}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn up_adopt_recovers_a_whole_stack_after_a_lost_cluster() {
    let cloud = OpenStack::for_tests().await.expect("a cloud");
    let lost = Stack::new(&cloud, "adopt");
    let vm = json!({
        "image": "tiny", "flavor": "m1.nano", "key_name": reference("key"),
        "networks": [{ "port": reference("port") }, { "subnet": reference("subnet") }],
    });
    let mut resources = json!({
        "net": resource("Neutron::Net", json!({})),
        "subnet": resource("Neutron::Subnet", json!({ "network": reference("net"), "cidr": "10.102.0.0/24" })),
        "router": resource("Neutron::Router", json!({ "external_gateway_info": { "network": "public" } })),
        "link": resource("Neutron::RouterInterface", json!({ "router": reference("router"), "subnet": reference("subnet") })),
        "port": resource("Neutron::Port", json!({ "network": reference("net") })),
        "key": resource("Nova::KeyPair", json!({ "name": lost.name })),
        "vm": resource("Nova::Server", vm),
        "volume": resource("Cinder::Volume", json!({ "size": 1 })),
        "disk": resource("Cinder::VolumeAttachment", json!({ "instance_uuid": reference("vm"), "volume_id": reference("volume") })),
        "address": resource("Neutron::FloatingIP", json!({ "floating_network": "public" })),
        "at": resource("Neutron::FloatingIPAssociation", json!({ "floatingip_id": reference("address"), "port_id": reference("port") })),
    });
    resources["at"]["depends_on"] = json!(["link"]);
    lost.converge(&resources, &[]);
    let names = resources.as_object().expect("a map").keys();
    let ids = |stack: &Stack| names.clone().map(|it| stack.id(it)).collect::<Vec<_>>();
    let before = ids(&lost);
    drop(lost);

    let stack = Stack::new(&cloud, "adopt");
    stack.converge(&resources, &["--adopt"]);
    assert_eq!(ids(&stack), before);
    stack.converge(&resources, &[]);
    assert_eq!(ids(&stack), before);
    stack.delete(&cloud).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_failure_beside_an_import_does_not_roll_back_the_imported_object() {
    let cloud = OpenStack::for_tests().await.expect("a cloud");
    let lost = Stack::new(&cloud, "import");
    let mut resources = json!({ "data": resource("Cinder::Volume", json!({ "size": 1 })) });
    lost.converge(&resources, &[]);
    let volume = lost.id("data");
    drop(lost);

    let stack = Stack::new(&cloud, "import");
    let import = format!("--import=data={volume}");
    resources["broken"] = json!({ "type": "OS::Heat::TestResource", "properties": { "fail": true }, "depends_on": "data" });
    let (succeeded, output) = stack.up(&resources, &[&import, "--on-failure=rollback"]);
    assert!(!succeeded, "{output}");
    assert_eq!(stack.id("data"), volume, "{output}");
    get(
        &cloud,
        ServiceType::BlockStorage,
        format!("volumes/{volume}"),
    )
    .await;
    stack.delete(&cloud).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn repeating_an_import_with_heats_id_changes_nothing() {
    let cloud = OpenStack::for_tests().await.expect("a cloud");
    let lost = Stack::new(&cloud, "again");
    let resources = json!({
        "net": resource("Neutron::Net", json!({})),
        "subnet": resource("Neutron::Subnet", json!({ "network": reference("net"), "cidr": "10.108.0.0/24" })),
        "router": resource("Neutron::Router", json!({})),
        "link": resource("Neutron::RouterInterface", json!({ "router": reference("router"), "subnet": reference("subnet") })),
    });
    lost.converge(&resources, &[]);
    let [net, subnet, router, link] = ["net", "subnet", "router", "link"].map(|it| lost.id(it));
    drop(lost);

    let stack = Stack::new(&cloud, "again");
    let flags = [
        format!("--import=net={net}"),
        format!("--import=subnet={subnet}"),
        format!("--import=router={router}"),
        format!("--import=link={router}:subnet_id={subnet}"),
    ];
    let flags = flags.each_ref().map(String::as_str);
    for _ in 0..2 {
        stack.converge(&resources, &flags);
        assert_eq!(stack.id("link"), link);
    }
    let other = format!("--import=link={router}:subnet_id={net}");
    let (succeeded, output) = stack.up(&resources, &[&other]);
    assert!(!succeeded, "{output}");
    stack.delete(&cloud).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_retained_volume_outlives_the_server_that_uses_it() {
    let cloud = OpenStack::for_tests().await.expect("a cloud");
    let stack = Stack::new(&cloud, "retain");
    let disk = json!({ "volume_id": reference("root") });
    let vm = json!({ "flavor": "m1.nano", "networks": [{ "network": "private" }], "block_device_mapping_v2": [disk] });
    let mut resources = json!({
        "root": resource("Cinder::Volume", json!({ "size": 1, "image": "tiny" })),
        "vm": resource("Nova::Server", vm),
    });
    resources["root"]["deletion_policy"] = json!("retain");
    stack.converge(&resources, &[]);
    let path = format!("volumes/{}", stack.id("root"));
    stack.anneal.ok(&["stack", "delete", &stack.name, WAIT]);
    let volume = get(&cloud, ServiceType::BlockStorage, path.clone()).await;
    assert_eq!(volume["volume"]["status"], "available");
    let service = ServiceType::BlockStorage;
    let deleted = cloud
        .request(Method::DELETE, &service, &path, Value::Null)
        .await;
    deleted.expect("the volume is deleted");
}
