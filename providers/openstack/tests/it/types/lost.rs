//! Tests that objects of the less common types are found again and not duplicated after a lost
//! response. These run only against the fake cloud.

use anneal_openstack_fake::Fault;
use anneal_provider::{FailureEffect, Observed};
use serde_json::{Value, json};

use super::{unique_name, with};
use crate::support::{Cloud, done, format_differences, found};

/// Returns the test cases as `(resource type, properties, service, request pattern)`. The test
/// drops the response to the matching request.
fn lost(cloud: &Cloud) -> Vec<(&'static str, Value, &'static str, &'static str)> {
    let named = |word: &str| json!({ "name": unique_name(cloud, word) });
    let typed = |word: &str| with(&named(word), &json!({ "type": "test" }));
    vec![
        (
            "OS::Neutron::AddressScope",
            named("scope"),
            "network",
            "POST .*/address-scopes$",
        ),
        (
            "OS::Neutron::AddressScope",
            named("scope"),
            "network",
            "PUT .*/address-scopes/",
        ),
        (
            "OS::Neutron::SubnetPool",
            json!({ "prefixes": ["10.82.0.0/16"] }),
            "network",
            "POST .*/subnetpools$",
        ),
        (
            "OS::Neutron::QoSPolicy",
            named("policy"),
            "network",
            "POST .*/policies$",
        ),
        (
            "OS::Neutron::RBACPolicy",
            json!({ "object_type": "network", "object_id": "private", "action": "access_as_shared", "target_tenant": "x" }),
            "network",
            "POST .*/rbac-policies$",
        ),
        (
            "OS::Nova::HostAggregate",
            named("hosts"),
            "compute",
            "POST .*/os-aggregates$",
        ),
        (
            "OS::Nova::HostAggregate",
            named("hosts"),
            "compute",
            "PUT .*/os-aggregates/",
        ),
        (
            "OS::Cinder::QoSSpecs",
            with(&named("specs"), &json!({ "specs": { "a": "b" } })),
            "volume",
            "POST .*/qos-specs$",
        ),
        (
            "OS::Cinder::EncryptedVolumeType",
            json!({ "volume_type": "fake", "provider": "luks" }),
            "volume",
            "POST .*/encryption$",
        ),
        (
            "OS::Keystone::Domain",
            named("domain"),
            "identity",
            "POST .*/domains$",
        ),
        (
            "OS::Keystone::Project",
            named("project"),
            "identity",
            "POST .*/projects$",
        ),
        (
            "OS::Keystone::Group",
            named("group"),
            "identity",
            "POST .*/groups$",
        ),
        (
            "OS::Keystone::User",
            named("user"),
            "identity",
            "POST .*/users$",
        ),
        (
            "OS::Keystone::Role",
            named("role"),
            "identity",
            "POST .*/roles$",
        ),
        (
            "OS::Keystone::Region",
            json!({ "id": "far" }),
            "identity",
            "POST .*/regions$",
        ),
        (
            "OS::Keystone::Service",
            typed("service"),
            "identity",
            "POST .*/services$",
        ),
        (
            "OS::Keystone::UserRoleAssignment",
            json!({ "user": "demo", "roles": [{ "role": "reader", "project": "admin" }] }),
            "identity",
            "PUT .*/roles/",
        ),
        (
            "OS::Glance::WebImage",
            json!({ "location": "http://127.0.0.1/image", "disk_format": "raw", "container_format": "bare" }),
            "image",
            "POST .*/images$",
        ),
        (
            "OS::Octavia::LoadBalancer",
            json!({ "vip_subnet": "private-subnet" }),
            "load-balancer",
            "POST .*/loadbalancers$",
        ),
    ]
}

#[tokio::test]
async fn lost_create_is_found_and_not_duplicated() {
    let cloud = Cloud::start_as_admin().await;
    let fake = cloud.require_fake();
    // Neutron creates a default security group on a project's first request, so trigger that before
    // taking an inventory.
    cloud.check("neutron.network", &json!("public")).await;
    for (number, (type_name, properties, service, call)) in lost(&cloud).into_iter().enumerate() {
        let name = format!("lost-{number}");
        let before = fake.inventory();
        let (method, path) = call
            .split_once(' ')
            .expect("the pattern has a method and a path");
        cloud.fault(Fault::on(service, method, path).fail_after(504).times(1));
        let failure = cloud.try_create(&name, type_name, &properties).await;
        let failure = failure.expect_err("the response should be lost");
        let existing = match failure.verdict {
            // This failure carries the ID of the partially created object, so the test need not
            // probe for the object.
            FailureEffect::LeftBehind(object) => *object,
            FailureEffect::Unknown => found(cloud.probe(&name, type_name, &properties).await).made,
            verdict => panic!("{type_name}: {verdict:?}"),
        };
        let completed = done(cloud.update(&name, type_name, &existing, &properties).await);
        let read = found(cloud.read(&name, type_name, &completed).await);
        assert_eq!(
            format_differences(&read),
            Vec::<String>::new(),
            "{type_name}"
        );
        cloud.delete(&name, type_name, &completed).await;
        let again = cloud.probe(&name, type_name, &properties).await;
        assert!(
            matches!(again, Observed::Absent { .. }),
            "{type_name} should have been created only once"
        );
        assert_eq!(
            fake.inventory(),
            before,
            "{type_name} should leave no objects behind"
        );
    }
}
