//! Tests of importing and adopting existing objects. They run against the fake cloud or a real
//! cloud.

mod catalog;
mod untagged;

use std::collections::BTreeSet;

use anneal_provider::{
    ActionKind, Aim, FailureEffect, PlanRequest, PlannedAction, Prior, Provider, ReadRequest,
};
use serde_json::{Value, json};

use self::catalog::{Catalog, heat_id};
use crate::support::{Cloud, Fixtures, Resource, found, prior, values, writes_during};
use crate::types::contract::OPTIONAL_SERVICES;

const GROUP: &str = "OS::Neutron::SecurityGroup";
const SERVER: &str = "OS::Nova::Server";
const SUBNET: &str = "OS::Neutron::Subnet";
/// The types that only stack snapshots use.
const SNAPSHOT_TYPES: [&str; 2] = ["OS::Cinder::Backup", "OS::Nova::ServerImage"];
const NO_DRIFT: [&str; 0] = [];

/// Asserts that every write request of an import only sets an ownership tag. At most one write is
/// allowed, not counting writes to an imported server's ports.
fn assert_only_tagged(writes: &[String], type_name: &str) {
    let is_own = |write: &&String| type_name != SERVER || !write.contains("/ports/");
    let own = writes.iter().filter(is_own).count();
    assert!(own <= 1, "{type_name}: {writes:#?}");
    for write in writes {
        let is_tag = write.contains("newtest-") && !write.starts_with("DELETE");
        let is_one_field = !write.contains(',') || write.contains(r#""path":"/anneal""#);
        assert!(is_tag && is_one_field, "{type_name}: {write}");
    }
}

/// Returns whether the type's physical id has an instance-specific suffix. An import creates a new
/// instance, and therefore changes such an id.
fn has_generated_id(type_name: &str) -> bool {
    let suffixes = ["RoleAssignment", "ExtraRouteSet", "QoSAssociation"];
    suffixes.iter().any(|suffix| type_name.ends_with(suffix))
}

#[tokio::test]
async fn every_type_is_found_after_a_lost_cluster_and_imports_with_an_empty_plan() {
    let cloud = Cloud::start_as_admin().await;
    let originals = Catalog::create(&cloud).await.resources;
    if cloud.fake.is_some() {
        let covered: BTreeSet<&str> = originals.iter().map(|it| it.type_name).collect();
        let all = cloud.provider.schemas().iter().map(|it| it.name.as_str());
        let is_optional = |name: &str| OPTIONAL_SERVICES.iter().any(|it| name.starts_with(it));
        let all = all.filter(|name| !is_optional(name) && !SNAPSHOT_TYPES.contains(name));
        assert_eq!(covered, all.collect(), "every type needs a catalog entry");
    }
    let mut imported = Vec::new();
    for original in &originals {
        let (type_name, mut resource) = (original.type_name, original.in_new_cluster());
        let leftover = resource.leftover().await;
        let leftover = leftover.unwrap_or_else(|failure| panic!("{type_name}: {failure}"));
        let leftover = leftover.unwrap_or_else(|| panic!("{type_name} is not adopted"));
        for id in [heat_id(original), leftover, original.id()] {
            let writes = writes_during(&cloud, resource.import(&id)).await;
            assert_only_tagged(&writes, type_name);
            let is_alias = |id: &str| {
                cloud
                    .provider
                    .is_import_alias(type_name, id, &resource.id())
            };
            assert!(id == resource.id() || is_alias(&id), "{type_name}: {id}");
            let other = "5d0c1c7f-6a1c-4d53-9a43-0b6b5f0e2a10";
            assert_eq!(
                is_alias(other),
                type_name.ends_with("QoSAssociation"),
                "{type_name}"
            );
            assert_eq!(resource.drift().await, NO_DRIFT, "{type_name}");
            if !has_generated_id(type_name) {
                assert_eq!(resource.id(), original.id(), "{type_name}");
            }
        }
        imported.push(resource);
    }
    // These deletes also check for leaks. For example, if deleting a server left its port behind,
    // deleting the network would fail.
    for resource in imported.into_iter().rev() {
        resource.delete().await;
    }
}

#[tokio::test]
async fn adoption_ignores_the_floating_ip_of_another_resource() {
    let cloud = Cloud::start().await;
    let public = json!({ "floating_network": "public" });
    let theirs = Resource::create(&cloud, "theirs", "OS::Neutron::FloatingIP", public).await;
    let other = theirs.in_new_cluster().renamed("other");
    assert_eq!(other.leftover().await, Ok(None));
    theirs.delete().await;
}

#[tokio::test]
async fn an_object_in_error_is_refused_and_left_untouched() {
    let cloud = Cloud::start().await;
    let fake = cloud.require_fake();
    let declared =
        json!({ "image": "tiny", "flavor": "m1.nano", "networks": [{ "network": "private" }] });
    let healthy = Resource::create(&cloud, "healthy", SERVER, declared.clone()).await;
    fake.fail_servers("broken");
    let failure = cloud.try_create("broken", SERVER, &declared).await;
    let FailureEffect::LeftBehind(broken) =
        failure.expect_err("the server should fail to boot").verdict
    else {
        panic!("the server should be left behind in ERROR");
    };
    let mut resource = healthy.in_new_cluster();
    let writes = writes_during(&cloud, async {
        let refused = resource.try_import(&broken.physical_id).await;
        assert_eq!(
            refused.expect_err("refused").verdict,
            FailureEffect::NothingDone
        );
    });
    assert_eq!(writes.await, [""; 0]);
}

#[tokio::test]
async fn a_different_immutable_property_is_refused_by_the_import_and_its_preview() {
    let cloud = Cloud::start().await;
    let net = Resource::create(&cloud, "net", "OS::Neutron::Net", json!({})).await;
    let declared = json!({ "network": net.id(), "cidr": "10.94.0.0/24" });
    let subnet = Resource::create(&cloud, "subnet", SUBNET, declared).await;
    let preview = async |declared: &Value| {
        let properties = values(declared);
        let request = ReadRequest {
            type_name: SUBNET,
            prior: Prior {
                physical_id: Some(&subnet.made.physical_id),
                ..Prior::default()
            },
            aim: Some(Aim::new(ActionKind::Update, Some(&properties))),
        };
        let ctx = cloud.call("preview");
        let read = found(
            cloud
                .provider
                .read(&ctx, request)
                .await
                .expect("the read should succeed"),
        );
        let request = PlanRequest {
            type_name: SUBNET,
            prior: Some(prior(&read.made)),
            properties: &properties,
            unknown: &[],
            config: &ctx.config,
        };
        cloud
            .provider
            .plan(request)
            .await
            .expect("planning should succeed")
            .action
    };
    let mut resource = subnet.in_new_cluster();
    assert_eq!(preview(&resource.declared).await, PlannedAction::Nothing);
    resource.declared["cidr"] = json!("10.95.0.0/24");
    let planned = preview(&resource.declared).await;
    assert!(
        matches!(planned, PlannedAction::Replace { .. }),
        "{planned:?}"
    );
    let writes = writes_during(&cloud, async {
        let refused = resource.try_import(&subnet.id()).await;
        assert!(
            refused
                .expect_err("refused")
                .message
                .contains("10.94.0.0/24")
        );
    });
    assert_eq!(writes.await, [""; 0]);
    subnet.delete().await;
    net.delete().await;
}

#[tokio::test]
async fn a_composite_id_must_name_the_declared_link() {
    let cloud = Cloud::start().await;
    let mut fixtures = Fixtures::new(&cloud);
    let (net, subnet) = fixtures.network("10.96.0.0/24").await;
    let router = fixtures
        .add("router", "OS::Neutron::Router", json!({}))
        .await;
    let declared = json!({ "router": router, "subnet": subnet });
    let link = Resource::create(&cloud, "link", "OS::Neutron::RouterInterface", declared).await;
    let other = format!("{router}:subnet_id={net}");
    assert!(link.in_new_cluster().try_import(&other).await.is_err());
    link.delete().await;
    fixtures.clear().await;
}

#[tokio::test]
async fn an_imported_server_keeps_its_interfaces_password_and_flavor() {
    let cloud = Cloud::start().await;
    let mut fixtures = Fixtures::new(&cloud);
    let (_, subnet) = fixtures.network("10.97.0.0/24").await;
    let networks = json!([{ "subnet": subnet }, { "network": "private" }]);
    let declared = json!({ "image": "tiny", "flavor": "m1.nano", "networks": networks });
    let original = Resource::create(&cloud, "server", SERVER, declared).await;
    let addresses = original.attribute("networks").await;

    let mut server = original.in_new_cluster();
    server.declared["flavor"] = json!("m1.tiny");
    server.declared["admin_pass"] = json!("another");
    server.declared["networks"] = json!([{ "subnet": subnet }]);
    let writes = writes_during(&cloud, server.import(&original.id())).await;
    assert_only_tagged(&writes, SERVER);
    assert_eq!(server.drift().await, NO_DRIFT);

    // A later change keeps the imported port and the undeclared interface.
    let pairs = json!({ "allowed_address_pairs": [{ "ip_address": "10.97.0.100" }] });
    server.declared["networks"][0]["port_extra_properties"] = pairs;
    server.update().await;
    assert_eq!(server.attribute("networks").await, addresses);
    let flavor = &original.made.attributes["show"]["flavor"];
    assert_eq!(server.attribute("show").await["flavor"], *flavor);
    server.delete().await;
    fixtures.clear().await;
}

#[tokio::test]
async fn a_harmless_difference_is_drift_after_the_import() {
    let cloud = Cloud::start().await;
    let declared = json!({ "tags": ["old"] });
    let original = Resource::create(&cloud, "net", "OS::Neutron::Net", declared).await;
    let mut net = original.in_new_cluster();
    net.declared["tags"] = json!(["new"]);
    net.import(&original.id()).await;
    assert_eq!(net.attribute("show").await["tags"], json!(["old"]));
    assert_eq!(net.drift().await, ["tags"]);
    net.update().await;
    assert_eq!(net.attribute("show").await["tags"], json!(["new"]));
    assert_eq!(net.drift().await, NO_DRIFT);
    net.delete().await;
}

#[tokio::test]
async fn an_imported_rule_is_removed_when_it_leaves_the_template() {
    let cloud = Cloud::start().await;
    let rules = |ports: &[u16]| -> Value {
        let rule =
            |port| json!({ "protocol": "tcp", "port_range_min": port, "port_range_max": port });
        ports.iter().map(rule).collect()
    };
    let declared = json!({ "rules": rules(&[22, 80, 443]) });
    let mut original = Resource::create(&cloud, "group", GROUP, declared).await;
    let mut group = original.in_new_cluster();
    let open_ports = async |group: &Resource<'_>| -> BTreeSet<u64> {
        let group = group.attribute("show").await;
        let rules = group["security_group_rules"].as_array().expect("rules");
        rules
            .iter()
            .filter_map(|it| it["port_range_min"].as_u64())
            .collect()
    };
    group.declared["rules"] = rules(&[22, 443]);
    group.import(&original.id()).await;
    assert_eq!(open_ports(&group).await, BTreeSet::from([22, 80, 443]));

    group.declared["rules"] = rules(&[443]);
    group.update().await;
    assert_eq!(open_ports(&group).await, BTreeSet::from([80, 443]));
    assert_eq!(group.drift().await, NO_DRIFT);

    // Cause drift by deleting the rule for port 443. The test does that by updating `original`, the
    // resource that owned the security group before the import.
    //
    // The provider would normally refuse this update, because the import changed the ownership tag.
    // Copying the current attributes makes `original` expect the new tag.
    original.made.attributes.clone_from(&group.made.attributes);
    original.declared["rules"] = rules(&[80]);
    original.update().await;
    assert_eq!(group.drift().await, ["rules"]);
    group.delete().await;
}
