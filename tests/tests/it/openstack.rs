//! Stacks of OpenStack types, made by real members in a cloud that tells by itself what it has and what it was asked.
//!
//! The cloud is the stand-in of `tests/openstack`; what does not need its faults and its journal also runs on a real one, if
//! `ANNEAL_TEST_CLOUD` names one of `clouds.yaml`.

mod existing;

use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    path::Path,
    time::Duration,
};

use anneal_client::{Client, Read, StackName};
use anneal_openstack_stand_in::{Fault, StandIn};
use anneal_tests::{
    Anneal, Chance, Cluster, PATIENCE, eventually, openstack, openstack::OpenStack,
};
use serde_json::{Map, Value, json};

/// For all that a stack does: a real cloud takes minutes.
const WAIT: &str = "--wait=15m";
/// For a cluster that loses members all the time, on a machine that is shared.
const LONG: Duration = Duration::from_secs(300);

/// What it has of this cluster or stack.
async fn objects_of(cloud: &OpenStack, words: &[&str]) -> Vec<String> {
    let all = cloud.objects().await.expect("the cloud lists what it has");
    let is_own = |object: &String| words.iter().any(|word| object.contains(word));
    all.into_iter().filter(is_own).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn each_example_converges_and_is_left_alone_and_leaves_nothing() {
    let cloud = OpenStack::for_tests().await.expect("a cloud");
    let cluster = Cluster::start_with(cloud.variables.clone(), 1, &[]);
    let anneal = cluster.anneal();
    let status = anneal.json(&["cluster", "status"]).expect("a status");
    let cluster_id = status["cluster_id"].as_str().expect("an id").to_owned();
    let before = cloud.stand_in.as_ref().map(inventory);
    let examples = Path::new(env!("CARGO_MANIFEST_DIR")).join("../examples/openstack");
    let examples = fs::read_dir(examples).expect("the examples");
    for example in examples.map(|entry| entry.expect("an example").path()) {
        let name = example.file_stem().expect("a name").to_string_lossy();
        let stack = format!("{name}-{}", std::process::id());
        let file = example.to_string_lossy();
        let up = ["up", &stack, "-f", &file, "--observe-interval", "0", WAIT];
        anneal.ok(&up);
        let own = [stack.as_str(), cluster_id.as_str()];
        assert_ne!(objects_of(&cloud, &own).await, [""; 0], "{name} is there");

        // It is only looked at, and not even that where nobody wants to.
        let calls = |more: &[&str]| {
            let asked = cloud.stand_in.as_ref().map(StandIn::journal);
            anneal.ok(&[&up[..], more].concat());
            let asked_now = cloud.stand_in.as_ref().map(StandIn::journal);
            let before = asked.map_or(0, |asked| asked.len());
            asked_now.unwrap_or_default().split_off(before)
        };
        let looks = calls(&[]);
        assert!(looks.iter().all(|it| it.method == "GET"), "{looks:#?}");
        let more = calls(&["--no-look"]);
        assert!(more.is_empty(), "{name} is as declared already: {more:#?}");

        anneal.ok(&["stack", "delete", &stack, WAIT]);
        assert_eq!(objects_of(&cloud, &own).await, [""; 0], "{name} is gone");
    }
    let after = cloud.stand_in.as_ref().map(inventory);
    assert_eq!(after, before, "the cloud is as it was");
}

/// The ids of all objects, by kind.
type Inventory = BTreeMap<String, BTreeSet<String>>;

/// Without what the cloud makes by itself when a project is first heard of: a security group. Rules belong to their groups.
fn inventory(cloud: &StandIn) -> Inventory {
    let all = cloud.inventory();
    let kinds = all.as_object().expect("lists by kind").iter();
    kinds
        .filter(|(kind, _)| *kind != "security_group_rules")
        .map(|(kind, objects)| {
            let objects = objects.as_array().expect("a list").iter();
            let made = objects.filter(|object| object["name"] != "default");
            (kind.clone(), made.map(id).collect())
        })
        .collect()
}

/// A key pair's name is its id.
fn id(object: &Value) -> String {
    let object = object.get("keypair").unwrap_or(object);
    let id = object.get("id").filter(|id| id.is_string());
    let id = id.unwrap_or(&object["name"]).as_str();
    id.expect("an object has an id").to_owned()
}

/// Types whose instances are objects of their own, and where the inventory has them.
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

/// Groups of a network and what is on it.
const GROUPS: usize = 6;

/// Some fifty resources of every type that is made in a cloud.
fn one_of_everything() -> Map<String, Value> {
    let mut all = Map::new();
    let mut add = |name: &str, kind: &str, properties: Value| {
        let resource = json!({ "type": format!("OS::{kind}"), "properties": properties });
        all.insert(name.to_owned(), resource);
    };
    let of = |name: &str| json!({ "get_resource": name });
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
    let rule = json!({ "security_group": of("ssh"), "protocol": "tcp", "port_range_min": 22, "port_range_max": 22 });
    add("ssh_in", "Neutron::SecurityGroupRule", rule);
    let out = json!({ "external_gateway_info": { "network": "public" } });
    add("router", "Neutron::Router", out);
    add("spare", "Neutron::Router", json!({}));
    let gateway = json!({ "router_id": of("spare"), "network": "public" });
    add("way_out", "Neutron::RouterGateway", gateway);
    for n in 0..GROUPS {
        let name = |what: &str| format!("{what}{n}");
        let one = |what: &str| of(&name(what));
        add(&name("net"), "Neutron::Net", json!({}));
        let subnet = json!({ "network": one("net"), "cidr": format!("192.168.{n}.0/24") });
        add(&name("subnet"), "Neutron::Subnet", subnet);
        let port = json!({
            "network": one("net"), "fixed_ips": [{ "subnet": one("subnet") }],
            "security_groups": [of("web"), of("ssh")],
        });
        add(&name("port"), "Neutron::Port", port);
        let server = json!({
            "image": "tiny", "flavor": of("flavor"), "key_name": of("key"),
            "networks": [{ "port": one("port") }], "scheduler_hints": { "group": of("near") },
        });
        add(&name("server"), "Nova::Server", server);
        let volume = json!({ "size": 1, "volume_type": of("fast") });
        add(&name("volume"), "Cinder::Volume", volume);
        let disk = json!({ "instance_uuid": one("server"), "volume_id": one("volume") });
        add(&name("disk"), "Cinder::VolumeAttachment", disk);
    }
    let interface = json!({ "router": of("router"), "subnet": of("subnet0") });
    add("interface", "Neutron::RouterInterface", interface);
    add(
        "address",
        "Neutron::FloatingIP",
        json!({ "floating_network": "public" }),
    );
    let at_port = json!({ "floatingip_id": of("address"), "port_id": of("port0") });
    add("at_port", "Neutron::FloatingIPAssociation", at_port);
    // An address leads nowhere before there is a way to the port.
    all["at_port"]["depends_on"] = json!(["interface"]);
    all
}

/// Calls that make something, or end it: a service, a method, and what the path matches.
const MAKING: [(&str, &str, &str); 15] = [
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
const ENDING: [(&str, &str, &str); 4] = [
    ("network", "DELETE", "."),
    ("network", "PUT", "."),
    ("compute", "DELETE", "."),
    ("volume", "DELETE", "."),
];

/// Members that are killed while something is done, one after the other.
const KILLS: usize = 3;
/// What is done takes more calls than this that change something.
const CALLS: u64 = 40;

/// A cluster whose members die, and a cloud that lies about what it has done.
struct Trouble {
    cluster: Cluster,
    cloud: StandIn,
    chance: Chance,
}

impl Trouble {
    /// Calls that changed something.
    fn changes(&self) -> usize {
        let all = self.cloud.journal();
        let changes = |service: &str, method: &str| service != "identity" && method != "GET";
        let changed = all
            .iter()
            .filter(|call| changes(&call.service, &call.method));
        changed.count()
    }

    /// Some of these calls are carried out, and answered as if a gateway had lost them.
    fn lose_answers(&mut self, of: &[(&str, &str, &str)]) {
        for (service, method, path) in of {
            if self.chance.per_mille(500) {
                let times = u32::try_from(self.chance.between(1, 3)).expect("a few");
                let fault = Fault::on(service, method, path).denied(504).times(times);
                self.cloud.fault(fault);
            }
        }
    }

    /// Kills the leader, one that does not lead, and one of both, each in the midst of calls.
    fn kill_some(&mut self, calls: &[(&str, &str, &str)]) {
        let before = self.changes();
        let mut after: Vec<_> = (0..KILLS).map(|_| self.chance.between(1, CALLS)).collect();
        after.sort_unstable();
        let mut leads = vec![true, false, self.chance.per_mille(500)];
        self.chance.shuffle(&mut leads);
        for (after, leads) in after.into_iter().zip(leads) {
            self.lose_answers(calls);
            let wanted = before + usize::try_from(after).expect("a few");
            eventually("the cloud is asked for more", LONG, || {
                match self.changes() {
                    now if now >= wanted => Ok(()),
                    now => Err(format!("{now} of {wanted} calls")),
                }
            });
            let leader = self.cluster.leader();
            let others = usize::from(!leads);
            let victim = (leader + others) % self.cluster.members.len();
            println!("after {after} calls: member {victim} is killed, {leader} leads");
            self.cluster.members[victim].restart();
        }
    }

    /// What a stack does not have yet.
    fn unsettled(anneal: &Anneal) -> Result<String, String> {
        let stack = anneal.json(&["stack", "show", "work"])?;
        let why = anneal.run(&["stack", "explain", "work"]);
        Ok(format!("{stack}\n{}{}", why.out, why.err))
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn whoever_dies_and_whatever_is_not_answered_each_object_is_made_once_and_none_is_left() {
    let given = std::env::var("SEED")
        .ok()
        .and_then(|seed| seed.parse().ok());
    let seed: u64 = given.unwrap_or(1);
    println!("SEED={seed}");
    let cloud = StandIn::start().await;
    // Flavors and types of volumes are made by administrators.
    let variables = openstack::variables(cloud.admin_env());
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
    let mut trouble = Trouble {
        cluster,
        cloud,
        chance: Chance::of(seed),
    };

    anneal.ok(&[
        "stack",
        "create",
        "work",
        "-f",
        "work.json",
        "--observe-interval=0",
    ]);
    trouble.kill_some(&MAKING);
    eventually("the stack converges", LONG, || {
        let stack = anneal.json(&["stack", "show", "work"])?;
        let converged = stack["status"] == "converged" && stack["counts"]["settled"] == count;
        if converged {
            Ok(())
        } else {
            Err(Trouble::unsettled(&anneal)?)
        }
    });
    assert_each_once(&trouble, &empty).await;

    anneal.ok(&["stack", "delete", "work"]);
    trouble.kill_some(&ENDING);
    eventually("the stack is deleted", LONG, || {
        match anneal.json(&["stack", "list"])? {
            Value::Array(stacks) if stacks.is_empty() => Ok(()),
            _ => Err(Trouble::unsettled(&anneal)?),
        }
    });
    eventually("the cloud is as it was", PATIENCE, || {
        let now = inventory(&trouble.cloud);
        if now == empty {
            Ok(())
        } else {
            Err(format!("{:#?}", since(&now, &empty)))
        }
    });
}

/// What is there now and was not before, by kind.
fn since(now: &Inventory, before: &Inventory) -> Inventory {
    let new = now.iter().map(|(kind, ids)| {
        let old = before.get(kind).cloned().unwrap_or_default();
        (kind.clone(), ids - &old)
    });
    new.filter(|(_, ids)| !ids.is_empty()).collect()
}

/// What exists is what the stack knows, and what the services make of it.
async fn assert_each_once(trouble: &Trouble, empty: &Inventory) {
    let client = Client::connect(&trouble.cluster.endpoints()).expect("endpoints");
    let listed = client.list_resources(&StackName::new("work"), Read::default(), false);
    let known = listed.all().await.expect("the cluster lists them");
    let mut wanted = Inventory::new();
    for resource in &known {
        let kind = OBJECTS.iter().find(|(name, _)| *name == resource.r#type);
        if let Some((_, kind)) = kind {
            let ids = wanted.entry((*kind).to_owned()).or_default();
            ids.insert(resource.physical_id.clone());
        }
    }
    let mut exists = since(&inventory(&trouble.cloud), empty);
    // Ports of routers and addresses belong to those.
    let all = trouble.cloud.inventory();
    let ports = all["ports"].as_array().expect("ports").iter();
    let of_others = ports.filter(|port| {
        let owner = port["device_owner"].as_str().unwrap_or_default();
        owner.starts_with("network:")
    });
    for port in of_others {
        let device = port["device_id"].as_str().unwrap_or_default();
        let there = exists.values().any(|ids| ids.contains(device));
        assert!(there, "a port of something that is gone: {port}");
        if let Some(ports) = exists.get_mut("ports") {
            ports.remove(&id(port));
        }
    }
    exists.retain(|kind, _| OBJECTS.iter().any(|(_, known)| known == kind));
    assert_eq!(exists, wanted, "each object exists once");
    let disks = all["volumes"].as_array().expect("volumes").iter();
    let attached = disks.filter(|volume| volume["status"] == "in-use").count();
    assert_eq!(attached, GROUPS, "each volume is at its server");
}
