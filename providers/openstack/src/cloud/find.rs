//! Names and ids: templates call networks, images and flavors by either.
//!
//! Also answers Heat's custom constraints, which ask whether something of a name is there.

use std::collections::BTreeMap;
use std::sync::Mutex;
use std::time::{Duration, Instant};

use anneal_provider::{Checked, Failure};
use serde_json::{Value, json};

use crate::cloud::exchange::in_query;
use crate::cloud::listing::Collection;
use crate::cloud::{Cloud, Service, listed};

/// Something that is called by its name or its id.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Named {
    Network,
    Subnet,
    Port,
    Router,
    SecurityGroup,
    QosPolicy,
    SubnetPool,
    Segment,
    Image,
    Flavor,
    KeyPair,
    Server,
    Volume,
    Snapshot,
    VolumeType,
    Backup,
    Project,
    User,
    Group,
    Role,
    Domain,
    Region,
    Service,
    AddressScope,
    Host,
    QosSpecs,
    LoadBalancer,
    Listener,
    Pool,
    L7Policy,
    BalancerFlavor,
    FlavorProfile,
}

/// How those of one kind are found.
struct Kind {
    named: Named,
    /// Heat's constraint.
    constraint: &'static str,
    /// In a sentence: "no network `x`".
    word: &'static str,
    collection: Collection,
    /// A listing takes `name=`; otherwise all are listed, and there are few.
    takes_name: bool,
}

const fn listed_in(
    service: Service,
    path: &'static str,
    key: &'static str,
    list_key: &'static str,
    details: &'static str,
) -> Collection {
    Collection {
        service,
        path,
        key,
        list_key,
        details,
        takes_ids: false,
        version: None,
    }
}

macro_rules! kinds {
    ($($named:ident $constraint:literal $word:literal $takes_name:literal $collection:expr;)*) => {
        &[$(Kind {
            named: Named::$named,
            constraint: $constraint,
            word: $word,
            takes_name: $takes_name,
            collection: $collection,
        }),*]
    };
}

const KINDS: &[Kind] = kinds! {
    Network "neutron.network" "network" true Collection::network("networks", "network", "networks");
    Subnet "neutron.subnet" "subnet" true Collection::network("subnets", "subnet", "subnets");
    Port "neutron.port" "port" true Collection::network("ports", "port", "ports");
    Router "neutron.router" "router" true Collection::network("routers", "router", "routers");
    SecurityGroup "neutron.security_group" "security group" true
        Collection::network("security-groups", "security_group", "security_groups");
    QosPolicy "neutron.qos_policy" "QoS policy" true Collection::network("qos/policies", "policy", "policies");
    SubnetPool "neutron.subnetpool" "subnet pool" true Collection::network("subnetpools", "subnetpool", "subnetpools");
    Segment "neutron.segment" "segment" true Collection::network("segments", "segment", "segments");
    Image "glance.image" "image" true listed_in(Service::Image, "images", "", "images", "images");
    Flavor "nova.flavor" "flavor" false listed_in(Service::Compute, "flavors", "flavor", "flavors", "flavors/detail");
    KeyPair "nova.keypair" "key pair" false listed_in(Service::Compute, "os-keypairs", "keypair", "keypairs", "os-keypairs");
    Server "nova.server" "server" true listed_in(Service::Compute, "servers", "server", "servers", "servers/detail");
    Volume "cinder.volume" "volume" true listed_in(Service::Volume, "volumes", "volume", "volumes", "volumes/detail");
    Snapshot "cinder.snapshot" "volume snapshot" true
        listed_in(Service::Volume, "snapshots", "snapshot", "snapshots", "snapshots/detail");
    VolumeType "cinder.vtype" "volume type" false listed_in(Service::Volume, "types", "volume_type", "volume_types", "types");
    Backup "cinder.backup" "volume backup" true
        listed_in(Service::Volume, "backups", "backup", "backups", "backups/detail");
    Project "keystone.project" "project" true listed_in(Service::Identity, "projects", "project", "projects", "projects");
    User "keystone.user" "user" true listed_in(Service::Identity, "users", "user", "users", "users");
    Group "keystone.group" "group" true listed_in(Service::Identity, "groups", "group", "groups", "groups");
    Role "keystone.role" "role" true listed_in(Service::Identity, "roles", "role", "roles", "roles");
    Domain "keystone.domain" "domain" false listed_in(Service::Identity, "domains", "domain", "domains", "domains");
    Region "keystone.region" "region" false listed_in(Service::Identity, "regions", "region", "regions", "regions");
    Service "keystone.service" "service" true listed_in(Service::Identity, "services", "service", "services", "services");
    AddressScope "neutron.address_scope" "address scope" true
        Collection::network("address-scopes", "address_scope", "address_scopes");
    Host "nova.host" "host" false
        listed_in(Service::Compute, "os-services", "service", "services", "os-services");
    QosSpecs "cinder.qos_specs" "QoS specs" false listed_in(Service::Volume, "qos-specs", "qos_specs", "qos_specs", "qos-specs");
    LoadBalancer "octavia.loadbalancer" "load balancer" true
        Collection::balancer("lbaas/loadbalancers", "loadbalancer", "loadbalancers");
    Listener "octavia.listener" "listener" true Collection::balancer("lbaas/listeners", "listener", "listeners");
    Pool "octavia.pool" "pool" true Collection::balancer("lbaas/pools", "pool", "pools");
    L7Policy "octavia.l7policy" "L7 policy" true Collection::balancer("lbaas/l7policies", "l7policy", "l7policies");
    BalancerFlavor "octavia.flavor" "flavor of load balancers" true Collection::balancer("lbaas/flavors", "flavor", "flavors");
    FlavorProfile "octavia.flavorprofile" "flavor profile" true
        Collection::balancer("lbaas/flavorprofiles", "flavorprofile", "flavorprofiles");
};

fn kind(named: Named) -> &'static Kind {
    KINDS
        .iter()
        .find(|kind| kind.named == named)
        .expect("every one stands in the table")
}

/// How long an id that a name led to is used again.
const REMEMBERED: Duration = Duration::from_secs(30);
/// So many names are told when there is none of the one that was meant.
const NAMES_TOLD: usize = 12;

/// Ids that names led to lately.
#[derive(Default)]
pub(crate) struct Found(Mutex<BTreeMap<(Named, String), (String, Instant)>>);

impl Found {
    fn get(&self, key: &(Named, String)) -> Option<String> {
        let found = self.0.lock().expect("no holder panics");
        let (id, since) = found.get(key)?;
        (since.elapsed() < REMEMBERED).then(|| id.clone())
    }

    fn put(&self, key: (Named, String), id: String) {
        let mut found = self.0.lock().expect("no holder panics");
        found.retain(|_, (_, since)| since.elapsed() < REMEMBERED);
        found.insert(key, (id, Instant::now()));
    }

    /// Something was refused: the name may stand for another object by now.
    pub(crate) fn forget(&self) {
        self.0.lock().expect("no holder panics").clear();
    }
}

impl Cloud {
    /// The id of what is called by a name or an id.
    pub(crate) async fn id_of(&self, named: Named, called: &str) -> Result<String, Failure> {
        if is_uuid(called) || named == Named::KeyPair {
            return Ok(called.to_owned());
        }
        let key = (named, called.to_owned());
        if let Some(id) = self.found.get(&key) {
            return Ok(id);
        }
        let id = match self.search(kind(named), called).await? {
            Searched::One(id) => id,
            Searched::Wrong(message) => return Err(Failure::refused(message)),
        };
        self.found.put(key, id.clone());
        Ok(id)
    }

    async fn search(&self, kind: &Kind, called: &str) -> Result<Searched, Failure> {
        let query = match kind.takes_name {
            true => format!("name={}", in_query(called)),
            // Private ones too, for who may see them.
            false if ["flavors", "types"].contains(&kind.collection.path) => {
                "is_public=None".to_owned()
            }
            false => String::new(),
        };
        let objects = self.page(&kind.collection, &query).await?;
        let objects: Vec<Value> = objects.into_iter().map(unwrapped).collect();
        let is_it = |object: &&Value| name(object) == called || object["id"] == called;
        let mut found: Vec<&Value> = objects.iter().filter(is_it).collect();
        if found.len() > 1 {
            // An administrator sees those of all projects.
            let project = self.project_id();
            let is_own = |object: &&Value| object["project_id"].as_str() == project.as_deref();
            let own: Vec<&Value> = found.iter().copied().filter(is_own).collect();
            if own.len() == 1 {
                found = own;
            }
        }
        let ids: Vec<String> = found.into_iter().map(id).collect();
        let word = kind.word;
        Ok(match &ids[..] {
            [id] => Searched::One(id.clone()),
            [] => {
                let there = self.page(&kind.collection, "").await.unwrap_or_default();
                let names: Vec<String> = there
                    .into_iter()
                    .map(unwrapped)
                    .map(|object| name(&object).to_owned())
                    .filter(|name| !name.is_empty())
                    .collect();
                let meant = anneal_provider::nearest(called, names.iter().map(String::as_str));
                if let Some(meant) = meant.filter(|_| names.len() > NAMES_TOLD) {
                    return Ok(Searched::Wrong(format!(
                        "there is no {word} `{called}`; did you mean `{meant}`?"
                    )));
                }
                Searched::Wrong(match names.len() {
                    0 => format!("there is no {word} `{called}`, and no other that could be meant"),
                    few if few <= NAMES_TOLD => {
                        format!(
                            "there is no {word} `{called}`; there are {}",
                            listed(&names)
                        )
                    }
                    _ => format!(
                        "there is no {word} `{called}`; there are {} and more",
                        listed(&names[..NAMES_TOLD])
                    ),
                })
            }
            several => Searched::Wrong(format!(
                "{} {word}s are called `{called}`: say which by its id, {}",
                several.len(),
                listed(several)
            )),
        })
    }

    /// Whether there is what a constraint asks for.
    pub(crate) async fn check(&self, constraint: &str, called: &str) -> Checked {
        let Some(kind) = KINDS.iter().find(|kind| kind.constraint == constraint) else {
            return Checked::NotKnown(format!("nobody checks {constraint}"));
        };
        let searched = if is_uuid(called) {
            let answer = self
                .exchange(crate::cloud::exchange::Ask::get(
                    kind.collection.service,
                    kind.collection.of(called),
                ))
                .await;
            match answer.and_then(crate::cloud::exchange::Answer::found) {
                Ok(Some(_)) => return Checked::Fits,
                Ok(None) => self.search(kind, called).await,
                Err(failure) => Err(failure),
            }
        } else {
            self.search(kind, called).await
        };
        match searched {
            Ok(Searched::One(_)) => Checked::Fits,
            Ok(Searched::Wrong(message)) => Checked::Refused(message),
            Err(failure) => Checked::NotKnown(failure.message),
        }
    }
}

enum Searched {
    One(String),
    Wrong(String),
}

/// The constraints that ask a cloud.
pub(crate) fn constraints() -> Vec<&'static str> {
    KINDS.iter().map(|kind| kind.constraint).collect()
}

/// Key pairs are listed one level deeper than everything else, and hosts by what runs there.
fn unwrapped(mut object: Value) -> Value {
    if object["binary"] == "nova-compute" {
        return json!({ "name": object["host"] });
    }
    match object.get_mut("keypair") {
        Some(keypair) => keypair.take(),
        None => object,
    }
}

fn name(object: &Value) -> &str {
    object["name"].as_str().unwrap_or_default()
}

fn id(object: &Value) -> String {
    let id = object["id"].as_str();
    id.unwrap_or_else(|| name(object)).to_owned()
}

/// Whether a text is an id as services make them, with or without dashes. Those of users whom Keystone knows from elsewhere are
/// longer.
pub(crate) fn is_uuid(text: &str) -> bool {
    let digits = text.bytes().filter(|byte| *byte != b'-');
    matches!(
        (text.len(), digits.clone().count()),
        (32 | 36, 32) | (64, 64)
    ) && digits.into_iter().all(|byte| byte.is_ascii_hexdigit())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_id_is_told_from_a_name() {
        assert!(is_uuid("6c33e42f-4e87-4e01-8bd8-4dc7f2b2c43a"));
        assert!(is_uuid("6c33e42f4e874e018bd84dc7f2b2c43a"));
        assert!(is_uuid(&"6c33e42f4e874e01".repeat(4)));
        for name in [
            "public",
            "",
            "6c33e42f-4e87-4e01-8bd8-4dc7f2b2c43",
            "zc33e42f4e874e018bd84dc7f2b2c43a",
        ] {
            assert!(!is_uuid(name), "{name}");
        }
    }

    #[test]
    fn every_kind_stands_in_the_table_once() {
        let mut named: Vec<Named> = KINDS.iter().map(|kind| kind.named).collect();
        named.dedup();
        assert_eq!(named.len(), KINDS.len());
        assert_eq!(kind(Named::Backup).constraint, "cinder.backup");
    }
}
