//! Lifecycle tests of the Octavia resource types.

use anneal_provider::ConstraintCheck;
use anneal_test_support::skip;
use serde_json::json;

use super::{UNKNOWN_ID, lifecycle, unique_name};
use crate::support::{Cloud, Fixtures};

#[tokio::test]
async fn load_balancer_resources_lifecycle() {
    let cloud = Cloud::start_as_admin().await;
    if let ConstraintCheck::NotKnown(_) = cloud.check("octavia.loadbalancer", &json!("any")).await {
        assert!(
            cloud.fake.is_none(),
            "the fake cloud should support Octavia"
        );
        skip("needs a cloud with Octavia");
    }
    let mut fixtures = Fixtures::new(&cloud);
    let (_, subnet) = fixtures.network("10.88.0.0/24").await;
    let profile = lifecycle(
        "OS::Octavia::FlavorProfile",
        json!({ "name": unique_name(&cloud, "profile"), "provider_name": "octavia", "flavor_data": "{}" }),
        json!({ "name": unique_name(&cloud, "profile-2") }),
        json!({ "name": unique_name(&cloud, "profile-2") }),
        json!({}),
    );
    let profiled = profile.create_and_update(&cloud).await;
    let flavor = lifecycle(
        "OS::Octavia::Flavor",
        json!({ "flavor_profile": unique_name(&cloud, "profile-2"), "name": unique_name(&cloud, "flavor") }),
        json!({ "description": "plain" }),
        json!({ "flavor_profile_id": profiled.physical_id }),
        json!({ "flavor_profile": UNKNOWN_ID }),
    );
    let flavored = flavor.create_and_update(&cloud).await;
    let balancer = lifecycle(
        "OS::Octavia::LoadBalancer",
        json!({ "vip_subnet": subnet, "flavor": unique_name(&cloud, "flavor") }),
        json!({ "description": "for the web" }),
        json!({ "vip_subnet_id": subnet, "flavor_id": flavored.physical_id, "provisioning_status": "ACTIVE" }),
        json!({ "vip_subnet": UNKNOWN_ID }),
    );
    let balanced = balancer.create_and_update(&cloud).await;
    let listener = lifecycle(
        "OS::Octavia::Listener",
        json!({ "loadbalancer": balanced.physical_id, "protocol": "HTTP", "protocol_port": 80 }),
        json!({ "connection_limit": 100, "allowed_cidrs": ["10.0.0.0/8"] }),
        json!({ "connection_limit": 100, "allowed_cidrs": ["10.0.0.0/8"] }),
        json!({ "protocol_port": 81 }),
    );
    let listening = listener.create_and_update(&cloud).await;
    let pool = lifecycle(
        "OS::Octavia::Pool",
        json!({ "listener": listening.physical_id, "protocol": "HTTP", "lb_algorithm": "ROUND_ROBIN", "session_persistence": { "type": "SOURCE_IP" } }),
        json!({ "lb_algorithm": "LEAST_CONNECTIONS" }),
        json!({ "lb_algorithm": "LEAST_CONNECTIONS", "session_persistence": { "type": "SOURCE_IP" } }),
        json!({ "protocol": "TCP" }),
    );
    let pooled = pool.create_and_update(&cloud).await;
    let member = lifecycle(
        "OS::Octavia::PoolMember",
        json!({ "pool": pooled.physical_id, "address": "10.88.0.7", "protocol_port": 80, "subnet": subnet }),
        json!({ "weight": 7 }),
        json!({ "weight": 7, "address": "10.88.0.7" }),
        json!({ "address": "10.88.0.8" }),
    );
    let monitor = lifecycle(
        "OS::Octavia::HealthMonitor",
        json!({ "pool": pooled.physical_id, "type": "HTTP", "delay": 5, "timeout": 3, "max_retries": 2, "url_path": "/up" }),
        json!({ "delay": 7 }),
        json!({ "delay": 7, "url_path": "/up" }),
        json!({ "type": "TCP" }),
    );
    // These concurrent changes must wait for each other, because a load balancer accepts a single
    // change at a time.
    tokio::join!(member.run(&cloud), monitor.run(&cloud));
    let policy = lifecycle(
        "OS::Octavia::L7Policy",
        json!({ "listener": listening.physical_id, "action": "REDIRECT_TO_POOL", "redirect_pool": pooled.physical_id }),
        json!({ "description": "some" }),
        json!({ "action": "REDIRECT_TO_POOL", "redirect_pool_id": pooled.physical_id }),
        json!({ "listener": UNKNOWN_ID }),
    );
    let redirected = policy.create_and_update(&cloud).await;
    lifecycle(
        "OS::Octavia::L7Rule",
        json!({ "l7policy": redirected.physical_id, "type": "PATH", "compare_type": "STARTS_WITH", "value": "/a" }),
        json!({ "value": "/b" }),
        json!({ "value": "/b", "type": "PATH" }),
        json!({ "l7policy": UNKNOWN_ID }),
    )
    .run(&cloud)
    .await;
    policy.delete(&cloud, &redirected).await;
    pool.delete(&cloud, &pooled).await;
    listener.delete(&cloud, &listening).await;
    balancer.delete(&cloud, &balanced).await;
    flavor.delete(&cloud, &flavored).await;
    profile.delete(&cloud, &profiled).await;
    let quota = lifecycle(
        "OS::Octavia::Quota",
        json!({ "project": "demo", "pool": 70_000 }),
        json!({ "pool": 70_001 }),
        json!({ "pool": 70_001 }),
        json!({ "project": "admin" }),
    );
    let object = quota.create_and_update(&cloud).await;
    cloud
        .delete(quota.type_name, quota.type_name, &object)
        .await;
    fixtures.clear().await;
}
