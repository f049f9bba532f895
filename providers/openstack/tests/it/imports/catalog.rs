//! Creates one object of every type.

use anneal_provider::ConstraintCheck;
use serde_json::{Value, json};

use crate::support::{Cloud, Resource};

const PUBLIC_KEY: &str =
    "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIJ1dBkv1mSPbfb8T9Wvk0P7yEJt1wYbQWn3vQF4xS2Qk me@here";

/// The objects in the order of their creation.
pub(super) struct Catalog<'a> {
    cloud: &'a Cloud,
    pub(super) resources: Vec<Resource<'a>>,
}

impl<'a> Catalog<'a> {
    /// Creates the test objects. On a real cloud, skips the types of any service that is not
    /// installed.
    pub(super) async fn create(cloud: &'a Cloud) -> Self {
        let mut catalog = Self {
            cloud,
            resources: Vec::new(),
        };
        let project = catalog.identity().await;
        let (net, subnet) = catalog.networks().await;
        catalog.network_policies(&net, &project).await;
        catalog.ports(&net, &subnet).await;
        catalog.routes().await;
        catalog.servers_and_volumes(&net, &subnet).await;
        for (type_name, limit) in [
            ("OS::Nova::Quota", "instances"),
            ("OS::Cinder::Quota", "volumes"),
            ("OS::Neutron::Quota", "port"),
        ] {
            let quota = json!({ "project": project, limit: 77 });
            catalog.add(type_name, quota).await;
        }
        let octavia = cloud.check("octavia.loadbalancer", &json!("any")).await;
        if !matches!(octavia, ConstraintCheck::NotKnown(_)) {
            catalog.load_balancer(&project, &subnet).await;
        }
        let location = std::env::var("ANNEAL_TEST_IMAGE_URL").ok();
        let fake = cloud.fake.as_ref().map(|_| "http://127.0.0.1/image");
        if let Some(location) = fake.or(location.as_deref()) {
            let image = json!({
                "location": location, "disk_format": "raw", "container_format": "bare", "tags": ["a"],
                "extra_properties": { "team": "web" }, "visibility": "shared", "members": [project],
            });
            catalog.add("OS::Glance::WebImage", image).await;
        }
        catalog
    }

    /// Creates an object and returns the value of `get_resource`.
    async fn add(&mut self, type_name: &'static str, declared: Value) -> String {
        let name = format!("r{}", self.resources.len());
        let resource = Resource::create(self.cloud, &name, type_name, declared).await;
        let reference = resource.made.reference_id.clone();
        let reference = reference.unwrap_or_else(|| resource.id());
        self.resources.push(resource);
        reference
    }

    fn unique(&self, word: &str) -> String {
        self.cloud.call(word).instance_id
    }

    async fn identity(&mut self) -> String {
        let domain = self.add("OS::Keystone::Domain", json!({})).await;
        let project = json!({ "domain": domain, "tags": ["a"] });
        let project = self.add("OS::Keystone::Project", project).await;
        let role = self.add("OS::Keystone::Role", json!({})).await;
        self.add("OS::Keystone::Role", json!({ "domain": domain }))
            .await;
        let on_project = json!([{ "role": role, "project": project }]);
        let on_domain = json!([{ "role": role, "domain": domain }]);
        let group = json!({ "domain": domain, "roles": on_project });
        let group = self.add("OS::Keystone::Group", group).await;
        let user = json!({ "domain": domain, "password": "Secret-1", "groups": [group], "roles": on_project });
        let user = self.add("OS::Keystone::User", user).await;
        let roles = json!({ "user": user, "roles": on_domain });
        self.add("OS::Keystone::UserRoleAssignment", roles).await;
        let roles = json!({ "group": group, "roles": on_domain });
        self.add("OS::Keystone::GroupRoleAssignment", roles).await;
        let region = json!({ "id": self.unique("region") });
        let region = self.add("OS::Keystone::Region", region).await;
        let service = self
            .add("OS::Keystone::Service", json!({ "type": "test" }))
            .await;
        let endpoint = json!({ "service": service, "region": region, "interface": "public", "url": "http://127.0.0.1/1" });
        self.add("OS::Keystone::Endpoint", endpoint).await;
        let key = json!({ "name": self.unique("theirs"), "user": user, "public_key": PUBLIC_KEY });
        self.add("OS::Nova::KeyPair", key).await;
        project
    }

    async fn networks(&mut self) -> (String, String) {
        let net = self
            .add("OS::Neutron::Net", json!({ "tags": ["b", "a"] }))
            .await;
        let subnet =
            json!({ "network_id": net, "cidr": "10.90.0.0/24", "dns_nameservers": ["192.0.2.1"] });
        let subnet = self.add("OS::Neutron::Subnet", subnet).await;
        let router = self.add("OS::Neutron::Router", json!({})).await;
        let gateway = json!({ "router_id": router, "network": "public" });
        self.add("OS::Neutron::RouterGateway", gateway).await;
        let interface = json!({ "router": router, "subnet": subnet });
        self.add("OS::Neutron::RouterInterface", interface).await;
        let gateway = json!({ "external_gateway_info": { "network": "public" } });
        self.add("OS::Neutron::Router", gateway).await;
        let vlan = json!({ "network_type": "vlan", "physical_network": "physnet1", "segmentation_id": "3011", "shared": false });
        let vlan = self.add("OS::Neutron::ProviderNet", vlan).await;
        let segment = json!({ "network": vlan, "network_type": "vlan", "physical_network": "physnet1", "segmentation_id": 3012 });
        self.add("OS::Neutron::Segment", segment).await;
        let scope = json!({ "name": self.unique("scope") });
        let scope = self.add("OS::Neutron::AddressScope", scope).await;
        let pool = json!({ "prefixes": ["10.91.0.0/16"], "address_scope": scope, "default_prefixlen": 25 });
        self.add("OS::Neutron::SubnetPool", pool).await;
        (net, subnet)
    }

    async fn network_policies(&mut self, net: &str, project: &str) {
        let shared = json!({ "object_type": "network", "object_id": net, "action": "access_as_shared", "target_tenant": project });
        self.add("OS::Neutron::RBACPolicy", shared).await;
        let policy = self
            .add("OS::Neutron::QoSPolicy", json!({ "description": "slow" }))
            .await;
        for (type_name, limit, value) in [
            ("OS::Neutron::QoSBandwidthLimitRule", "max_kbps", 9_000),
            ("OS::Neutron::QoSDscpMarkingRule", "dscp_mark", 16),
            ("OS::Neutron::QoSMinimumBandwidthRule", "min_kbps", 1_000),
            ("OS::Neutron::QoSMinimumPacketRateRule", "min_kpps", 1_000),
        ] {
            self.add(type_name, json!({ "policy": policy, limit: value }))
                .await;
        }
        let rules =
            json!({ "rules": [{ "protocol": "tcp", "port_range_min": 80, "port_range_max": 80 }] });
        let group = self.add("OS::Neutron::SecurityGroup", rules).await;
        let mut rule =
            json!({ "security_group": group, "port_range_min": 22, "port_range_max": 22 });
        self.add("OS::Neutron::SecurityGroupRule", rule.clone())
            .await;
        rule["remote_ip_prefix"] = json!("10.0.0.0/8");
        self.add("OS::Neutron::SecurityGroupRule", rule).await;
    }

    async fn ports(&mut self, net: &str, subnet: &str) {
        let mut ports = Vec::new();
        for address in ["10.90.0.11", "10.90.0.12", "10.90.0.13"] {
            let port = json!({ "network": net, "fixed_ips": [{ "subnet": subnet, "ip_address": address }] });
            ports.push(self.add("OS::Neutron::Port", port).await);
        }
        let child = json!({ "port": ports[1], "segmentation_type": "vlan", "segmentation_id": 7 });
        let trunk = json!({ "port": ports[0], "sub_ports": [child] });
        self.add("OS::Neutron::Trunk", trunk).await;
        let public = json!({ "floating_network": "public" });
        let address = self.add("OS::Neutron::FloatingIP", public.clone()).await;
        let association = json!({ "floatingip_id": address, "port_id": ports[2] });
        self.add("OS::Neutron::FloatingIPAssociation", association)
            .await;
        let address = self.add("OS::Neutron::FloatingIP", public).await;
        let forward = json!({
            "floating_ip": address, "internal_port": ports[0], "internal_ip_address": "10.90.0.11",
            "protocol": "tcp", "external_port": 80, "internal_port_number": 8080,
        });
        self.add("OS::Neutron::FloatingIPPortForward", forward)
            .await;
    }

    async fn routes(&mut self) {
        let net = self.add("OS::Neutron::Net", json!({})).await;
        let subnet = json!({ "network": net, "cidr": "10.89.0.0/24" });
        let subnet = self.add("OS::Neutron::Subnet", subnet).await;
        let router = self.add("OS::Neutron::Router", json!({})).await;
        let interface = json!({ "router": router, "subnet": subnet });
        self.add("OS::Neutron::RouterInterface", interface).await;
        let route =
            json!({ "router_id": router, "destination": "10.92.0.0/24", "nexthop": "10.89.0.99" });
        self.add("OS::Neutron::ExtraRoute", route).await;
        let routes = json!({ "router": router, "routes": [{ "destination": "10.93.0.0/24", "nexthop": "10.89.0.99" }] });
        self.add("OS::Neutron::ExtraRouteSet", routes).await;
    }

    async fn servers_and_volumes(&mut self, net: &str, subnet: &str) {
        let flavor = json!({ "ram": 64, "vcpus": 1, "disk": 1, "is_public": false, "tenants": ["admin"], "extra_specs": { "a": 1 } });
        self.add("OS::Nova::Flavor", flavor).await;
        let key = json!({ "name": self.unique("key"), "save_private_key": true });
        let key = self.add("OS::Nova::KeyPair", key).await;
        let group = json!({ "policies": ["soft-affinity"] });
        let group = self.add("OS::Nova::ServerGroup", group).await;
        let aggregate = json!({ "name": self.unique("hosts"), "metadata": { "ssd": "yes" } });
        self.add("OS::Nova::HostAggregate", aggregate).await;
        let server = json!({
            "image": "tiny", "flavor": "m1.nano", "key_name": key, "admin_pass": "first", "tags": ["a"],
            "user_data": "#!/bin/sh\n", "metadata": { "n": 3 }, "scheduler_hints": { "group": group },
            "networks": [{ "subnet": subnet }, { "network": net }],
        });
        let server = self.add("OS::Nova::Server", server).await;
        let address = self
            .add("OS::Nova::FloatingIP", json!({ "pool": "public" }))
            .await;
        let association = json!({ "floating_ip": address, "server_id": server });
        self.add("OS::Nova::FloatingIPAssociation", association)
            .await;
        let volume =
            json!({ "size": 1, "image": "tiny", "volume_type": "fake", "metadata": { "a": "b" } });
        let volume = self.add("OS::Cinder::Volume", volume).await;
        let attachment = json!({ "instance_uuid": server, "volume_id": volume });
        self.add("OS::Cinder::VolumeAttachment", attachment).await;
        let private = json!({ "name": self.unique("type"), "is_public": false, "projects": ["admin"], "metadata": { "a": "b" } });
        let private = self.add("OS::Cinder::VolumeType", private).await;
        let encryption = json!({ "volume_type": private, "provider": "luks", "key_size": 256 });
        self.add("OS::Cinder::EncryptedVolumeType", encryption)
            .await;
        let specs = json!({ "specs": { "consumer": "front-end", "read_iops_sec": "10" } });
        let specs = self.add("OS::Cinder::QoSSpecs", specs).await;
        let association = json!({ "qos_specs": specs, "volume_types": [private] });
        self.add("OS::Cinder::QoSAssociation", association).await;
    }

    async fn load_balancer(&mut self, project: &str, subnet: &str) {
        self.add(
            "OS::Octavia::Quota",
            json!({ "project": project, "pool": 77 }),
        )
        .await;
        let profile = json!({ "provider_name": "octavia", "flavor_data": "{}" });
        let profile = self.add("OS::Octavia::FlavorProfile", profile).await;
        let flavor = self
            .add("OS::Octavia::Flavor", json!({ "flavor_profile": profile }))
            .await;
        let balancer = json!({ "vip_subnet": subnet, "flavor": flavor });
        let balancer = self.add("OS::Octavia::LoadBalancer", balancer).await;
        let listener = json!({ "loadbalancer": balancer, "protocol": "HTTP", "protocol_port": 80 });
        let listener = self.add("OS::Octavia::Listener", listener).await;
        let pool =
            json!({ "listener": listener, "protocol": "HTTP", "lb_algorithm": "ROUND_ROBIN" });
        let pool = self.add("OS::Octavia::Pool", pool).await;
        let member =
            json!({ "pool": pool, "address": "10.90.0.7", "protocol_port": 80, "subnet": subnet });
        self.add("OS::Octavia::PoolMember", member).await;
        let monitor =
            json!({ "pool": pool, "type": "HTTP", "delay": 5, "timeout": 3, "max_retries": 2 });
        self.add("OS::Octavia::HealthMonitor", monitor).await;
        let policy = json!({ "listener": listener, "action": "REJECT" });
        let policy = self.add("OS::Octavia::L7Policy", policy).await;
        let rule = json!({ "l7policy": policy, "type": "PATH", "compare_type": "STARTS_WITH", "value": "/a" });
        self.add("OS::Octavia::L7Rule", rule).await;
    }
}

/// Returns the ID that Heat would export for the object.
pub(super) fn heat_id(resource: &Resource<'_>) -> String {
    let get = |name: &str| resource.declared[name].as_str().unwrap_or_default();
    let kind = resource.type_name.rsplit("::").next().unwrap_or_default();
    match kind {
        "RouterInterface" => format!("{}:subnet_id={}", get("router"), get("subnet")),
        "ExtraRoute" => [get("router_id"), get("destination"), get("nexthop")].join(":"),
        "ExtraRouteSet" => get("router").to_owned(),
        "VolumeAttachment" => get("volume_id").to_owned(),
        "FloatingIPAssociation" => "4711".to_owned(),
        "QoSAssociation" => "0b6b5f0e-6a1c-4d53-9a43-5d0c1c7f2a10".to_owned(),
        "Quota" | "UserRoleAssignment" | "GroupRoleAssignment" => "stack-name-k3j5h2".to_owned(),
        _ => resource
            .made
            .reference_id
            .clone()
            .unwrap_or_else(|| resource.id()),
    }
}
