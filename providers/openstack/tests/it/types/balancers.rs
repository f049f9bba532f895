//! Load balancers.

use anneal_provider::Checked;
use serde_json::json;

use super::{NOBODY, life, own};
use crate::support::{Cloud, Ground};

#[tokio::test]
async fn a_load_balancer_with_all_that_belongs_to_it() {
    let Some(cloud) = Cloud::of_admin().await else {
        return;
    };
    if let Checked::NotKnown(_) = cloud.check("octavia.loadbalancer", &json!("any")).await {
        assert!(cloud.stand_in.is_none(), "the stand-in has load balancers");
        return;
    }
    let mut ground = Ground::of(&cloud);
    let (_, subnet) = ground.network("10.88.0.0/24").await;
    let profile = life(
        "OS::Octavia::FlavorProfile",
        json!({ "name": own(&cloud, "profile"), "provider_name": "octavia", "flavor_data": "{}" }),
        json!({ "name": own(&cloud, "profile-2") }),
        json!({ "name": own(&cloud, "profile-2") }),
        json!({}),
    );
    let profiled = profile.lived(&cloud).await;
    let flavor = life(
        "OS::Octavia::Flavor",
        json!({ "flavor_profile": own(&cloud, "profile-2"), "name": own(&cloud, "flavor") }),
        json!({ "description": "plain" }),
        json!({ "flavor_profile_id": profiled.physical_id }),
        json!({ "flavor_profile": NOBODY }),
    );
    let flavored = flavor.lived(&cloud).await;
    let balancer = life(
        "OS::Octavia::LoadBalancer",
        json!({ "vip_subnet": subnet, "flavor": own(&cloud, "flavor") }),
        json!({ "description": "for the web" }),
        json!({ "vip_subnet_id": subnet, "flavor_id": flavored.physical_id, "provisioning_status": "ACTIVE" }),
        json!({ "vip_subnet": NOBODY }),
    );
    let balanced = balancer.lived(&cloud).await;
    let listener = life(
        "OS::Octavia::Listener",
        json!({ "loadbalancer": balanced.physical_id, "protocol": "HTTP", "protocol_port": 80 }),
        json!({ "connection_limit": 100, "allowed_cidrs": ["10.0.0.0/8"] }),
        json!({ "connection_limit": 100, "allowed_cidrs": ["10.0.0.0/8"] }),
        json!({ "protocol_port": 81 }),
    );
    let listening = listener.lived(&cloud).await;
    let pool = life(
        "OS::Octavia::Pool",
        json!({ "listener": listening.physical_id, "protocol": "HTTP", "lb_algorithm": "ROUND_ROBIN", "session_persistence": { "type": "SOURCE_IP" } }),
        json!({ "lb_algorithm": "LEAST_CONNECTIONS" }),
        json!({ "lb_algorithm": "LEAST_CONNECTIONS", "session_persistence": { "type": "SOURCE_IP" } }),
        json!({ "protocol": "TCP" }),
    );
    let pooled = pool.lived(&cloud).await;
    let member = life(
        "OS::Octavia::PoolMember",
        json!({ "pool": pooled.physical_id, "address": "10.88.0.7", "protocol_port": 80, "subnet": subnet }),
        json!({ "weight": 7 }),
        json!({ "weight": 7, "address": "10.88.0.7" }),
        json!({ "address": "10.88.0.8" }),
    );
    let monitor = life(
        "OS::Octavia::HealthMonitor",
        json!({ "pool": pooled.physical_id, "type": "HTTP", "delay": 5, "timeout": 3, "max_retries": 2, "url_path": "/up" }),
        json!({ "delay": 7 }),
        json!({ "delay": 7, "url_path": "/up" }),
        json!({ "type": "TCP" }),
    );
    // All of these wait for each other, since a load balancer takes one change at a time.
    tokio::join!(member.live(&cloud), monitor.live(&cloud));
    let policy = life(
        "OS::Octavia::L7Policy",
        json!({ "listener": listening.physical_id, "action": "REDIRECT_TO_POOL", "redirect_pool": pooled.physical_id }),
        json!({ "description": "some" }),
        json!({ "action": "REDIRECT_TO_POOL", "redirect_pool_id": pooled.physical_id }),
        json!({ "listener": NOBODY }),
    );
    let redirected = policy.lived(&cloud).await;
    life(
        "OS::Octavia::L7Rule",
        json!({ "l7policy": redirected.physical_id, "type": "PATH", "compare_type": "STARTS_WITH", "value": "/a" }),
        json!({ "value": "/b" }),
        json!({ "value": "/b", "type": "PATH" }),
        json!({ "l7policy": NOBODY }),
    )
    .live(&cloud)
    .await;
    policy.end(&cloud, &redirected).await;
    pool.end(&cloud, &pooled).await;
    listener.end(&cloud, &listening).await;
    balancer.end(&cloud, &balanced).await;
    flavor.end(&cloud, &flavored).await;
    profile.end(&cloud, &profiled).await;
    let quota = life(
        "OS::Octavia::Quota",
        json!({ "project": "demo", "pool": 70_000 }),
        json!({ "pool": 70_001 }),
        json!({ "pool": 70_001 }),
        json!({ "project": "admin" }),
    );
    let made = quota.lived(&cloud).await;
    cloud.delete(quota.type_name, quota.type_name, &made).await;
    ground.clear().await;
}
