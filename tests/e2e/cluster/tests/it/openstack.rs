//! Tests that create OpenStack stacks through real members and verify the result against the
//! cloud's own inventory and request journal.
//!
//! The cloud is the fake from `tests/fakes/openstack`. Tests that need neither fault injection nor
//! the journal run against a real cloud if `ANNEAL_TEST_CLOUD` names an entry of `clouds.yaml`.

mod existing;
mod ignore_changes;
mod plans;

use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    path::Path,
    time::Duration,
};

use anneal_client::{Client, Read, StackName};
use anneal_openstack_fake::{FakeOpenStack, Fault};
use anneal_test_harness::{
    Anneal, Cluster, SeededRng, TEST_TIMEOUT, eventually, openstack, openstack::OpenStack,
};
use anneal_test_support::outlast_leases;
use serde_json::{Map, Value, json};

/// Wait flag for every stack operation. A real cloud can take minutes.
const WAIT: &str = "--wait=15m";
/// Timeout for tests that kill members repeatedly, long enough for a shared machine.
const FAULT_TIMEOUT: Duration = Duration::from_secs(300);

/// Returns the cloud's objects whose description contains any of `markers`, such as a cluster id or
/// stack name.
async fn objects_of(cloud: &OpenStack, markers: &[&str]) -> Vec<String> {
    let all = cloud.objects().await.expect("the cloud lists its objects");
    let is_own = |object: &String| markers.iter().any(|word| object.contains(word));
    all.into_iter().filter(is_own).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn examples_converge_are_idempotent_and_delete_cleanly() {
    let cloud = OpenStack::for_tests().await.expect("a cloud");
    let cluster = Cluster::start_with(cloud.variables.clone(), 1, &[]);
    let anneal = cluster.anneal();
    let status = anneal.json(&["cluster", "status"]).expect("a status");
    let cluster_id = status["cluster_id"].as_str().expect("an id").to_owned();
    let before = cloud.fake.as_ref().map(inventory);
    let examples = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../../examples/openstack");
    let examples = fs::read_dir(examples).expect("the examples");
    for example in examples.map(|entry| entry.expect("an example").path()) {
        let name = example.file_stem().expect("a name").to_string_lossy();
        let stack = format!("{name}-{}", std::process::id());
        let file = example.to_string_lossy();
        let up = ["up", &stack, "-f", &file, "--observe-interval", "0", WAIT];
        anneal.ok(&up);
        let markers = [stack.as_str(), cluster_id.as_str()];
        assert_ne!(
            objects_of(&cloud, &markers).await,
            [""; 0],
            "{name} must have objects in the cloud"
        );

        // Repeating `up` sends only reads, and `--no-refresh` sends no requests at all.
        let calls = |more: &[&str]| {
            let journal = cloud.fake.as_ref().map(FakeOpenStack::journal);
            anneal.ok(&[&up[..], more].concat());
            let journal_after = cloud.fake.as_ref().map(FakeOpenStack::journal);
            let before = journal.map_or(0, |journal| journal.len());
            journal_after.unwrap_or_default().split_off(before)
        };
        let reads = calls(&[]);
        assert!(reads.iter().all(|it| it.method == "GET"), "{reads:#?}");
        let more = calls(&["--no-refresh"]);
        assert!(
            more.is_empty(),
            "{name} is up to date, so no requests are expected: {more:#?}"
        );

        anneal.ok(&["stack", "delete", &stack, WAIT]);
        assert_eq!(
            objects_of(&cloud, &markers).await,
            [""; 0],
            "{name} must leave no objects behind"
        );
    }
    let after = cloud.fake.as_ref().map(inventory);
    assert_eq!(after, before, "the cloud must return to its initial state");
}

/// Object ids, grouped by kind.
type Inventory = BTreeMap<String, BTreeSet<String>>;

/// Returns the cloud's objects, excluding the default security group that the cloud creates for
/// each new project. Security group rules count as part of their group.
fn inventory(cloud: &FakeOpenStack) -> Inventory {
    let all = cloud.inventory();
    let kinds = all.as_object().expect("lists by kind").iter();
    kinds
        .filter(|(kind, _)| *kind != "security_group_rules")
        .map(|(kind, objects)| {
            let objects = objects.as_array().expect("a list").iter();
            let created = objects.filter(|object| object["name"] != "default");
            (kind.clone(), created.map(id).collect())
        })
        .collect()
}

/// Returns an object's id. Key pairs are identified by name.
fn id(object: &Value) -> String {
    let object = object.get("keypair").unwrap_or(object);
    let id = object.get("id").filter(|id| id.is_string());
    let id = id.unwrap_or(&object["name"]).as_str();
    id.expect("an object has an id").to_owned()
}

/// Resource types that map to a standalone cloud object, with the inventory key for each type.
const OBJECTS: [(&str, &str); 13] = [
    ("OS::Neutron::Net", "networks"),
    ("OS::Neutron::ProviderNet", "networks"),
    ("OS::Neutron::Subnet", "subnets"),
    ("OS::Neutron::Port", "ports"),
    ("OS::Neutron::Router", "routers"),
    ("OS::Neutron::SecurityGroup", "security_groups"),
    ("OS::Neutron::FloatingIP", "floatingips"),
    ("OS::Nova::Server", "servers"),
    ("OS::Nova::KeyPair", "keypairs"),
    ("OS::Nova::ServerGroup", "server_groups"),
    ("OS::Nova::Flavor", "flavors"),
    ("OS::Cinder::Volume", "volumes"),
    ("OS::Cinder::VolumeType", "volume_types"),
];

/// Number of networks in the test stack. Each network has a subnet, a port, a server and a volume.
const GROUPS: usize = 6;

/// Returns about fifty resources that cover every type that creates a cloud object.
fn one_of_everything() -> Map<String, Value> {
    let mut all = Map::new();
    let mut add = |name: &str, kind: &str, properties: Value| {
        let resource = json!({ "type": format!("OS::{kind}"), "properties": properties });
        all.insert(name.to_owned(), resource);
    };
    let reference = |name: &str| json!({ "get_resource": name });
    add(
        "flavor",
        "Nova::Flavor",
        json!({ "ram": 64, "vcpus": 1, "disk": 1 }),
    );
    add("key", "Nova::KeyPair", json!({ "name": "work-key" }));
    add(
        "near",
        "Nova::ServerGroup",
        json!({ "policies": ["soft-affinity"] }),
    );
    add("fast", "Cinder::VolumeType", json!({ "name": "fast" }));
    add(
        "wide",
        "Neutron::ProviderNet",
        json!({ "network_type": "vxlan" }),
    );
    let rules = json!([{ "protocol": "tcp", "port_range_min": 80, "port_range_max": 80 }]);
    add("web", "Neutron::SecurityGroup", json!({ "rules": rules }));
    add("ssh", "Neutron::SecurityGroup", json!({}));
    let rule = json!({ "security_group": reference("ssh"), "protocol": "tcp", "port_range_min": 22, "port_range_max": 22 });
    add("ssh_in", "Neutron::SecurityGroupRule", rule);
    let out = json!({ "external_gateway_info": { "network": "public" } });
    add("router", "Neutron::Router", out);
    add("spare", "Neutron::Router", json!({}));
    let gateway = json!({ "router_id": reference("spare"), "network": "public" });
    add("way_out", "Neutron::RouterGateway", gateway);
    for n in 0..GROUPS {
        let name = |prefix: &str| format!("{prefix}{n}");
        let indexed_reference = |prefix: &str| reference(&name(prefix));
        add(&name("net"), "Neutron::Net", json!({}));
        let subnet =
            json!({ "network": indexed_reference("net"), "cidr": format!("192.168.{n}.0/24") });
        add(&name("subnet"), "Neutron::Subnet", subnet);
        let port = json!({
            "network": indexed_reference("net"), "fixed_ips": [{ "subnet": indexed_reference("subnet") }],
            "security_groups": [reference("web"), reference("ssh")],
        });
        add(&name("port"), "Neutron::Port", port);
        let server = json!({
            "image": "tiny", "flavor": reference("flavor"), "key_name": reference("key"),
            "networks": [{ "port": indexed_reference("port") }], "scheduler_hints": { "group": reference("near") },
        });
        add(&name("server"), "Nova::Server", server);
        let volume = json!({ "size": 1, "volume_type": reference("fast") });
        add(&name("volume"), "Cinder::Volume", volume);
        let disk = json!({ "instance_uuid": indexed_reference("server"), "volume_id": indexed_reference("volume") });
        add(&name("disk"), "Cinder::VolumeAttachment", disk);
    }
    let interface = json!({ "router": reference("router"), "subnet": reference("subnet0") });
    add("interface", "Neutron::RouterInterface", interface);
    add(
        "address",
        "Neutron::FloatingIP",
        json!({ "floating_network": "public" }),
    );
    let at_port = json!({ "floatingip_id": reference("address"), "port_id": reference("port0") });
    add("at_port", "Neutron::FloatingIPAssociation", at_port);
    // A floating IP can only be associated once the router is connected to the port's subnet.
    all["at_port"]["depends_on"] = json!(["interface"]);
    all
}

/// The requests sent during stack creation, as `(service, HTTP method, path pattern)`. See
/// `DELETE_REQUESTS` for deletion.
const CREATE_REQUESTS: [(&str, &str, &str); 15] = [
    ("network", "POST", "/networks$"),
    ("network", "POST", "/subnets$"),
    ("network", "POST", "/ports$"),
    ("network", "POST", "/routers$"),
    ("network", "POST", "/security-groups$"),
    ("network", "POST", "/security-group-rules$"),
    ("network", "POST", "/floatingips$"),
    ("network", "PUT", "."),
    ("compute", "POST", "/servers$"),
    ("compute", "POST", "/os-keypairs$"),
    ("compute", "POST", "/os-server-groups$"),
    ("compute", "POST", "/flavors$"),
    ("compute", "POST", "/os-volume_attachments$"),
    ("volume", "POST", "/volumes$"),
    ("volume", "POST", "/types$"),
];
const DELETE_REQUESTS: [(&str, &str, &str); 4] = [
    ("network", "DELETE", "."),
    ("network", "PUT", "."),
    ("compute", "DELETE", "."),
    ("volume", "DELETE", "."),
];

/// Number of members to kill in sequence during each stack operation.
const KILLS: usize = 3;
/// Lower bound on the number of mutating requests in a stack operation.
const MIN_MUTATIONS: u64 = 40;

/// Injects faults by killing members and making the cloud report errors for requests that
/// succeeded.
struct FaultInjector {
    cluster: Cluster,
    cloud: FakeOpenStack,
    chance: SeededRng,
}

impl FaultInjector {
    /// Returns the number of mutating requests that the cloud has received.
    fn mutation_count(&self) -> usize {
        let all = self.cloud.journal();
        let changes = |service: &str, method: &str| service != "identity" && method != "GET";
        let changed = all
            .iter()
            .filter(|call| changes(&call.service, &call.method));
        changed.count()
    }

    /// Makes a random subset of `requests` take effect but return 504 Gateway Timeout.
    fn drop_responses(&mut self, requests: &[(&str, &str, &str)]) {
        for (service, method, path) in requests {
            if self.chance.per_mille(500) {
                let times = u32::try_from(self.chance.between(1, 3)).expect("a small number");
                let fault = Fault::on(service, method, path)
                    .fail_after(504)
                    .times(times);
                self.cloud.fault(fault);
            }
        }
    }

    /// Kills a member three times while cloud requests are in flight. In random order, the victims
    /// are the leader, a follower, and a member with a randomly chosen role.
    fn kill_members(&mut self, calls: &[(&str, &str, &str)]) {
        let before = self.mutation_count();
        let mut after: Vec<_> = (0..KILLS)
            .map(|_| self.chance.between(1, MIN_MUTATIONS))
            .collect();
        after.sort_unstable();
        let mut kills_leader = vec![true, false, self.chance.per_mille(500)];
        self.chance.shuffle(&mut kills_leader);
        for (after, kills_leader) in after.into_iter().zip(kills_leader) {
            self.drop_responses(calls);
            let expected = before + usize::try_from(after).expect("a small number");
            eventually(
                "the cloud receives more requests",
                FAULT_TIMEOUT,
                || match self.mutation_count() {
                    now if now >= expected => Ok(()),
                    now => Err(format!("{now} of {expected} calls")),
                },
            );
            let leader = self.cluster.leader();
            let others = usize::from(!kills_leader);
            let victim = (leader + others) % self.cluster.members.len();
            println!("after {after} calls: member {victim} is killed, {leader} leads");
            self.cluster.members[victim].restart();
        }
    }

    /// Returns the stack's status and explanation, for use in a timeout message.
    fn describe_stack(anneal: &Anneal) -> Result<String, String> {
        let stack = anneal.json(&["stack", "show", "work"])?;
        let explanation = anneal.run(&["stack", "explain", "work"]);
        Ok(format!("{stack}\n{}{}", explanation.out, explanation.err))
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn request_outlasts_leases() {
    let cloud = FakeOpenStack::start().await;
    outlast_leases(|flags, time| {
        let slow = Fault::on("network", "POST", "/networks$").delayed(time);
        cloud.fault(slow.times(1));
        let cluster = Cluster::start_with(openstack::variables(cloud.admin_env()), 1, flags);
        let resources = json!({ "net": { "type": "OS::Neutron::Net" } });
        let file = crate::rest_service::write_template(&cluster, "work", &resources);
        let anneal = cluster.anneal();
        let created = anneal.run(&["up", "work", "-f", &file, "--wait=60s"]);
        let events = anneal.ok(&["stack", "events", "work"]).out;
        let is_interrupted = created.code != 0 || events.contains("unknown");
        (!is_interrupted).then_some(()).ok_or(events)
    });
}

#[tokio::test(flavor = "multi_thread")]
async fn crashes_and_lost_responses_cause_no_duplicates_or_leaks() {
    let configured = std::env::var("SEED")
        .ok()
        .and_then(|seed| seed.parse().ok());
    let seed: u64 = configured.unwrap_or(1);
    println!("SEED={seed}");
    let cloud = FakeOpenStack::start().await;
    // Creating flavors and volume types requires admin credentials.
    let mut variables = openstack::variables(cloud.admin_env());
    // After a lost create, Anneal waits for the whole request timeout.
    variables.push(("OS_API_TIMEOUT".to_owned(), "5".to_owned()));
    let flags = [
        "--engine-heartbeat=300ms",
        "--engine-lease=2s",
        "--engine-margin=500ms",
    ];
    let cluster = Cluster::start_with(variables, 3, &flags);
    let anneal = cluster.anneal();
    let resources = one_of_everything();
    let count = resources.len();
    let template = json!({ "heat_template_version": "2021-04-16", "resources": resources });
    fs::write(cluster.dir().join("work.json"), template.to_string()).expect("a template");
    let empty = inventory(&cloud);
    let mut injector = FaultInjector {
        cluster,
        cloud,
        chance: SeededRng::from_seed(seed),
    };

    anneal.submit(&["work", "-f", "work.json", "--observe-interval=0"]);
    injector.kill_members(&CREATE_REQUESTS);
    eventually("the stack converges", FAULT_TIMEOUT, || {
        let stack = anneal.json(&["stack", "show", "work"])?;
        let converged = stack["status"] == "converged" && stack["counts"]["settled"] == count;
        if converged {
            Ok(())
        } else {
            Err(FaultInjector::describe_stack(&anneal)?)
        }
    });
    assert_no_duplicates(&injector, &empty).await;

    anneal.ok(&["stack", "delete", "work"]);
    injector.kill_members(&DELETE_REQUESTS);
    eventually("the stack is deleted", FAULT_TIMEOUT, || {
        match anneal.json(&["stack", "list"])? {
            Value::Array(stacks) if stacks.is_empty() => Ok(()),
            _ => Err(FaultInjector::describe_stack(&anneal)?),
        }
    });
    eventually(
        "the cloud returns to its initial state",
        TEST_TIMEOUT,
        || {
            let now = inventory(&injector.cloud);
            if now == empty {
                Ok(())
            } else {
                Err(format!("{:#?}", created_since(&now, &empty)))
            }
        },
    );
}

/// Returns the objects in `now` that are not in `before`, grouped by kind.
fn created_since(now: &Inventory, before: &Inventory) -> Inventory {
    let new = now.iter().map(|(kind, ids)| {
        let old = before.get(kind).cloned().unwrap_or_default();
        (kind.clone(), ids - &old)
    });
    new.filter(|(_, ids)| !ids.is_empty()).collect()
}

/// Asserts that the cloud contains exactly the stack's objects, plus the ports that Neutron creates
/// for them.
async fn assert_no_duplicates(injector: &FaultInjector, empty: &Inventory) {
    let client = Client::connect(&injector.cluster.endpoints()).expect("endpoints");
    let listed = client.list_resources(&StackName::new("work"), Read::default(), false);
    let known = listed.all().await.expect("the cluster lists the resources");
    let mut expected = Inventory::new();
    for resource in &known {
        let kind = OBJECTS.iter().find(|(name, _)| *name == resource.r#type);
        if let Some((_, kind)) = kind {
            let ids = expected.entry((*kind).to_owned()).or_default();
            ids.insert(resource.physical_id.clone());
        }
    }
    let mut exists = created_since(&inventory(&injector.cloud), empty);
    // Leave out the ports that Neutron creates by itself for routers and floating IPs, because they
    // are not stack resources. Each such port must belong to an existing device.
    let all = injector.cloud.inventory();
    let ports = all["ports"].as_array().expect("ports").iter();
    let service_ports = ports.filter(|port| {
        let owner = port["device_owner"].as_str().unwrap_or_default();
        owner.starts_with("network:")
    });
    for port in service_ports {
        let device = port["device_id"].as_str().unwrap_or_default();
        let has_device = exists.values().any(|ids| ids.contains(device));
        assert!(has_device, "orphaned port: {port}");
        if let Some(ports) = exists.get_mut("ports") {
            ports.remove(&id(port));
        }
    }
    exists.retain(|kind, _| OBJECTS.iter().any(|(_, known)| known == kind));
    assert_eq!(exists, expected, "each object exists once");
    let disks = all["volumes"].as_array().expect("volumes").iter();
    let attached = disks.filter(|volume| volume["status"] == "in-use").count();
    assert_eq!(attached, GROUPS, "every volume must be attached");
}
