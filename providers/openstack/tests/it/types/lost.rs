//! Calls that were carried out and never answered: what they made is found, and made no second time. On the stand-in only.

use anneal_openstack_stand_in::Fault;
use anneal_provider::{Observed, Verdict};
use serde_json::{Value, json};

use super::{own, with};
use crate::support::{Cloud, done, found, told};

/// What is made, and by which call.
fn lost(cloud: &Cloud) -> Vec<(&'static str, Value, &'static str, &'static str)> {
    let named = |word: &str| json!({ "name": own(cloud, word) });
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
async fn what_was_made_without_an_answer_is_found_and_made_once() {
    let cloud = Cloud::start_as_admin().await;
    let Some(stand_in) = &cloud.stand_in else {
        return;
    };
    // Whoever calls Neutron for the first time gets a security group.
    cloud.check("neutron.network", &json!("public")).await;
    for (number, (type_name, made_of, service, call)) in lost(&cloud).into_iter().enumerate() {
        let name = format!("lost-{number}");
        let before = stand_in.inventory();
        let (method, path) = call.split_once(' ').expect("a method and a path");
        cloud.fault(Fault::on(service, method, path).denied(504).times(1));
        let failure = cloud.try_create(&name, type_name, &made_of).await;
        let failure = failure.expect_err("it is not answered");
        let there = match failure.verdict {
            // What has an id is known by that.
            Verdict::LeftBehind(made) => *made,
            Verdict::Unknown => found(cloud.look(&name, type_name, &made_of).await).made,
            verdict => panic!("{type_name}: {verdict:?}"),
        };
        let whole = done(cloud.update(&name, type_name, &there, &made_of).await);
        let read = found(cloud.read(&name, type_name, &whole).await);
        assert_eq!(told(&read), Vec::<String>::new(), "{type_name}");
        cloud.delete(&name, type_name, &whole).await;
        let again = cloud.look(&name, type_name, &made_of).await;
        assert!(
            matches!(again, Observed::Absent { .. }),
            "{type_name} was made once"
        );
        assert_eq!(stand_in.inventory(), before, "{type_name} has left nothing");
    }
}
