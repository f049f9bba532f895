//! Tests that volumes, interfaces and links survive operations that are not meant to remove them.

use anneal_openstack_fake::Fault;
use anneal_provider::{Applied, FailureEffect, HandoverStep, Provider};
use serde_json::{Value, json};

use crate::support::{Cloud, Fixtures, Resource, writes_during};

const NET: &str = "OS::Neutron::Net";
const PORT: &str = "OS::Neutron::Port";
const SERVER: &str = "OS::Nova::Server";
const VOLUME: &str = "OS::Cinder::Volume";

fn server(networks: Value) -> Value {
    json!({ "image": "tiny", "flavor": "m1.nano", "networks": networks })
}

fn booted_from(volume: &str, delete_on_termination: bool) -> Value {
    let disk = json!({ "volume_id": volume, "delete_on_termination": delete_on_termination });
    json!({ "flavor": "m1.nano", "networks": [{ "network": "private" }], "block_device_mapping_v2": [disk] })
}

async fn root_volume<'a>(cloud: &'a Cloud, name: &str) -> Resource<'a> {
    let declared = json!({ "size": 1, "image": "tiny", "name": name });
    Resource::create(cloud, "root", VOLUME, declared).await
}

#[tokio::test]
async fn deleting_a_tainted_server_keeps_its_existing_volume() {
    let cloud = Cloud::start().await;
    let root = root_volume(&cloud, "").await;
    let mut declared = booted_from(&root.id(), true);
    // Nova rejects this tag after the server has booted.
    declared["tags"] = json!(["a/b"]);
    cloud.fault(Fault::on("compute", "PUT", "/tags$").refused(400));
    let failure = cloud.try_create("vm", SERVER, &declared).await;
    let FailureEffect::LeftBehind(tainted) =
        failure.expect_err("Nova should reject the tag").verdict
    else {
        panic!("the server must be tainted");
    };
    cloud.delete("vm", SERVER, &tainted).await;
    assert_eq!(root.attribute("status").await, "available");
    root.delete().await;
}

#[tokio::test]
async fn an_imported_server_follows_the_templates_delete_on_termination() {
    let cloud = Cloud::start().await;
    let root = root_volume(&cloud, "").await;
    let original = Resource::create(&cloud, "vm", SERVER, booted_from(&root.id(), true)).await;
    let mut imported = original.in_new_cluster();
    imported.declared = booted_from(&root.id(), false);
    imported.import(&original.id()).await;
    if cloud.fault(
        Fault::on("compute", "PUT", "attachments/")
            .refused(406)
            .times(1),
    ) {
        let refused = imported.hand_over(HandoverStep::Preserve).await;
        assert!(
            refused
                .expect_err("an old Nova should refuse to clear the flag")
                .message
                .contains(&root.id())
        );
    }
    imported.delete().await;
    assert_eq!(root.attribute("status").await, "available");
    root.delete().await;
}

#[tokio::test]
async fn a_renamed_volume_survives_the_replacement_of_its_server() {
    let cloud = Cloud::start().await;
    let name = format!("root-{}", std::process::id());
    let mut root = root_volume(&cloud, &name).await;
    let mut vm = Resource::create(&cloud, "vm", SERVER, booted_from(&root.id(), true)).await;
    vm.declared = booted_from(&name, true);
    let mut imported = vm.in_new_cluster();
    imported.import(&vm.id()).await;
    root.declared["name"] = json!("renamed");
    root.update().await;
    cloud.forget_names().await;
    assert_eq!(imported.hand_over(HandoverStep::Preserve).await, Ok(()));
    imported.delete().await;
    assert_eq!(root.attribute("status").await, "available");
    root.delete().await;
}

#[tokio::test]
async fn a_reused_network_name_detaches_no_interface() {
    let cloud = Cloud::start().await;
    let mut fixtures = Fixtures::new(&cloud);
    let name = format!("lan-{}", std::process::id());
    let mut old = Resource::create(&cloud, "old", NET, json!({ "name": name })).await;
    let mut new = Resource::create(&cloud, "new", NET, json!({})).await;
    for (resource, net, cidr) in [("a", &old, "10.103.0.0/24"), ("b", &new, "10.104.0.0/24")] {
        let subnet = json!({ "network": net.id(), "cidr": cidr });
        fixtures.add(resource, "OS::Neutron::Subnet", subnet).await;
    }
    let mut vm = Resource::create(&cloud, "vm", SERVER, server(json!([{ "network": name }]))).await;
    let address = vm.attribute("first_address").await;
    (old.declared["name"], new.declared["name"]) = (json!("retired"), json!(name));
    old.update().await;
    new.update().await;
    cloud.forget_names().await;

    assert_eq!(vm.hand_over(HandoverStep::Restore).await, Ok(()));
    assert_eq!(vm.attribute("first_address").await, address);
    vm.declared["networks"] = json!([{ "network": name }, { "network": "private" }]);
    let failure = vm
        .try_update()
        .await
        .expect_err("the reused name should be rejected");
    assert!(failure.message.contains(&old.id()), "{failure}");
    vm.declared["networks"] = json!([{ "network": old.id() }]);
    vm.update().await;
    assert_eq!(vm.attribute("first_address").await, address);

    vm.delete().await;
    fixtures.clear().await;
    old.delete().await;
    new.delete().await;
}

#[tokio::test]
async fn a_restore_outlasts_a_transient_error_and_a_lost_response() {
    let cloud = Cloud::start().await;
    cloud.require_fake();
    let port = Resource::create(&cloud, "port", PORT, json!({ "network": "private" })).await;
    let vm = Resource::create(&cloud, "vm", SERVER, server(json!([{ "port": port.id() }]))).await;
    let attach = || Fault::on("compute", "POST", "/os-interface$").times(1);
    for fault in [attach().refused(503), attach().fail_after(504)] {
        let successor = &crate::support::values(&vm.declared);
        assert_eq!(
            vm.hand_over(HandoverStep::Release { successor }).await,
            Ok(())
        );
        cloud.fault(fault);
        assert_eq!(vm.hand_over(HandoverStep::Restore).await, Ok(()));
        assert_eq!(port.attribute("device_id").await, vm.id());
    }
    vm.delete().await;
    port.delete().await;
}

#[tokio::test]
async fn an_undeclared_interface_without_an_address_stays_attached() {
    let cloud = Cloud::start().await;
    cloud.require_fake();
    let declared = json!({ "network": "private" });
    let mut port = Resource::create(&cloud, "port", PORT, declared).await;
    let networks = json!([{ "network": "private" }, { "port": port.id() }]);
    let original = Resource::create(&cloud, "vm", SERVER, server(networks)).await;
    port.declared["no_fixed_ips"] = json!(true);
    port.update().await;
    let mut vm = original.in_new_cluster();
    vm.declared = server(json!([{ "network": "private" }]));
    vm.import(&original.id()).await;
    vm.declared["networks"] = json!([{ "network": "private" }, { "subnet": "private-subnet" }]);
    vm.update().await;
    assert_eq!(port.attribute("device_id").await, vm.id());
}

#[tokio::test]
async fn an_implicit_port_that_another_server_uses_is_not_deleted() {
    let cloud = Cloud::start().await;
    let mut fixtures = Fixtures::new(&cloud);
    let (net, subnet) = fixtures.network("10.105.0.0/24").await;
    let first = Resource::create(
        &cloud,
        "first",
        SERVER,
        server(json!([{ "subnet": subnet }])),
    )
    .await;
    let port = first.made.attributes["addresses"][&net][0]["port"].clone();
    let declared = server(json!([{ "port": port }]));
    let successor = &crate::support::values(&declared);
    assert_eq!(
        first.hand_over(HandoverStep::Release { successor }).await,
        Ok(())
    );
    let second = Resource::create(&cloud, "second", SERVER, declared).await;
    let mut object = first.made.clone();
    first.delete().await;
    object.physical_id = port.as_str().expect("the address has a port ID").to_owned();
    let found = crate::support::found(cloud.read("port", PORT, &object).await);
    assert_eq!(found.made.attributes["device_id"], second.id());
    second.delete().await;
    cloud.delete("first", PORT, &object).await;
    fixtures.clear().await;
}

#[tokio::test]
async fn a_role_assignment_is_replaced_only_for_another_user_or_group() {
    let cloud = Cloud::start_as_admin().await;
    for (kind, property) in [("User", "user"), ("Group", "group")] {
        let (holder, assignment) = match kind {
            "User" => ("OS::Keystone::User", "OS::Keystone::UserRoleAssignment"),
            _ => ("OS::Keystone::Group", "OS::Keystone::GroupRoleAssignment"),
        };
        let first = Resource::create(&cloud, "first", holder, json!({})).await;
        let second = Resource::create(&cloud, "second", holder, json!({})).await;
        let roles = json!([{ "role": "member", "project": "demo" }]);
        let declared = json!({ property: first.id(), "roles": roles });
        let mut grant = Resource::create(&cloud, "grant", assignment, declared).await;
        grant.declared[property] = first.made.attributes["show"]["name"].clone();
        assert_eq!(writes_during(&cloud, grant.update()).await, [""; 0]);
        grant.declared[property] = json!(second.id());
        let updated = grant.try_update().await;
        assert!(
            matches!(updated, Ok(Applied::NeedsReplace { .. })),
            "{updated:?}"
        );
        let mut schemas = cloud.provider.schemas().iter();
        assert!(schemas.any(|it| it.name == assignment && it.may_share_name));
        for resource in [grant, first, second] {
            resource.delete().await;
        }
    }
}

#[tokio::test]
async fn naming_the_router_of_routes_by_name_keeps_the_routes() {
    let cloud = Cloud::start().await;
    let mut fixtures = Fixtures::new(&cloud);
    let (_, subnet) = fixtures.network("10.106.0.0/24").await;
    let name = format!("router-{}", std::process::id());
    let router = fixtures
        .add("router", "OS::Neutron::Router", json!({ "name": name }))
        .await;
    let interface = json!({ "router": router, "subnet": subnet });
    fixtures
        .add("link", "OS::Neutron::RouterInterface", interface)
        .await;
    let route = json!({ "destination": "10.107.0.0/24", "nexthop": "10.106.0.9" });
    for (type_name, property, mut declared) in [
        (
            "OS::Neutron::ExtraRouteSet",
            "router",
            json!({ "routes": [route] }),
        ),
        ("OS::Neutron::ExtraRoute", "router_id", route.clone()),
    ] {
        declared[property] = json!(router);
        let mut routes = Resource::create(&cloud, "routes", type_name, declared).await;
        routes.declared[property] = json!(name);
        assert_eq!(writes_during(&cloud, routes.update()).await, [""; 0]);
        routes.delete().await;
    }
    fixtures.clear().await;
}

#[tokio::test]
async fn a_server_is_not_deleted_while_nova_would_take_a_managed_volume() {
    let cloud = Cloud::start().await;
    let fake = cloud.require_fake();
    let root = root_volume(&cloud, "").await;
    let vm = Resource::create(&cloud, "vm", SERVER, booted_from(&root.id(), true)).await;
    // Nova rejects the change of the flag (406), or ignores the change (202).
    for status in [406, 202] {
        fake.fault(Fault::on("compute", "PUT", "attachments/").responds(status, json!({})));
        let failure = vm.try_delete().await.expect_err("the flag is still set");
        assert!(failure.message.contains(&root.id()), "{failure}");
        fake.clear_faults();
    }
    vm.delete().await;
    assert_eq!(root.attribute("status").await, "available");
}
