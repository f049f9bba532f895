//! Resolves names to IDs. Templates may refer to networks, images, flavors and other objects by
//! either.
//!
//! Also checks Heat's custom constraints, which require that a named object exists.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use anneal_provider_core::{ConstraintCheck, Failure};
use futures_util::future::BoxFuture;
use serde_json::{Value, json};
use tokio::sync::OnceCell;

use crate::cloud::exchange::url_encode;
use crate::cloud::listing::Collection;
use crate::cloud::{Cloud, Service, format_names};

/// A kind of object that a template can refer to by name or by ID.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum ReferenceKind {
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
    Zone,
}

/// Describes how to look up a kind of object by name.
struct Kind {
    named: ReferenceKind,
    /// Name of the corresponding custom constraint in Heat.
    constraint: &'static str,
    /// The noun for this kind in error messages, such as "security group".
    word: &'static str,
    collection: Collection,
    /// Whether the listing supports a `name` filter. Collections without the filter are small and
    /// are listed in full.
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
            named: ReferenceKind::$named,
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
    BalancerFlavor "octavia.flavor" "load balancer flavor" true Collection::balancer("lbaas/flavors", "flavor", "flavors");
    FlavorProfile "octavia.flavorprofile" "flavor profile" true
        Collection::balancer("lbaas/flavorprofiles", "flavorprofile", "flavorprofiles");
    Zone "designate.zone" "DNS zone" true listed_in(Service::Dns, "zones", "", "zones", "zones");
};

fn kind(named: ReferenceKind) -> &'static Kind {
    KINDS
        .iter()
        .find(|kind| kind.named == named)
        .expect("every `ReferenceKind` has an entry in `KINDS`")
}

/// How long a resolved name stays in the cache. A burst of creates shares a lookup, but a name that
/// is given to another object must reach every member before the user's next update does.
const NAME_CACHE_TTL: Duration = Duration::from_secs(3);
/// Maximum number of existing names to list in a "not found" error.
const MAX_LISTED_NAMES: usize = 12;
/// Maximum number of objects to list in search of a similar name, for a "not found" error.
const MAX_SUGGESTED_OBJECTS: usize = 100;

/// The ID that a name resolves to. Concurrent lookups of the name wait for the first lookup.
type ResolvedName = Arc<OnceCell<String>>;

/// Cache of recently resolved names and their IDs.
#[derive(Default)]
pub(crate) struct NameCache(Mutex<BTreeMap<(ReferenceKind, String), (ResolvedName, Instant)>>);

impl NameCache {
    fn entry(&self, named: ReferenceKind, reference: &str) -> ResolvedName {
        let mut found = self.0.lock().expect("lock poisoned");
        found.retain(|_, (_, since)| since.elapsed() < NAME_CACHE_TTL);
        let entry = found.entry((named, reference.to_owned()));
        Arc::clone(&entry.or_insert_with(|| (Arc::default(), Instant::now())).0)
    }

    /// Replaces what is cached for a name with the result of a newer lookup.
    fn replace(&self, named: ReferenceKind, reference: &str, id: Option<String>) {
        let resolved = (Arc::new(OnceCell::new_with(id)), Instant::now());
        let mut found = self.0.lock().expect("lock poisoned");
        found.retain(|_, (_, since)| since.elapsed() < NAME_CACHE_TTL);
        found.insert((named, reference.to_owned()), resolved);
    }

    /// Empties the cache. Called after a failed create, because a cached name may now refer to a
    /// different object.
    pub(crate) fn clear(&self) {
        self.0.lock().expect("lock poisoned").clear();
    }
}

impl Cloud {
    /// Resolves a name or an ID to an ID.
    pub(crate) fn resolve_name<'a>(
        &'a self,
        named: ReferenceKind,
        reference: &'a str,
    ) -> BoxFuture<'a, Result<String, Failure>> {
        Box::pin(async move {
            if is_uuid(reference) || named == ReferenceKind::KeyPair {
                return Ok(reference.to_owned());
            }
            let search = async || match self.search(kind(named), reference).await? {
                NameLookup::Unique(id) => Ok(id),
                NameLookup::Unresolved(message) => Err(Failure::refused(message)),
            };
            let entry = self.name_cache.entry(named, reference);
            entry.get_or_try_init(search).await.cloned()
        })
    }

    async fn search(&self, kind: &Kind, reference: &str) -> Result<NameLookup, Failure> {
        let query = match kind.takes_name {
            true => format!("name={}", url_encode(reference)),
            // Include private flavors and volume types if the user may see them.
            false if ["flavors", "types"].contains(&kind.collection.path) => {
                "is_public=None".to_owned()
            }
            false => String::new(),
        };
        let objects = self.list(&kind.collection, &query).await?;
        let objects: Vec<Value> = self.candidates(kind, objects).collect();
        let is_match = |object: &&Value| name(object) == reference || object["id"] == reference;
        let mut found: Vec<&Value> = objects.iter().filter(is_match).collect();
        if found.len() > 1 {
            // An administrator sees the objects of all projects, so prefer the session's project.
            let project = self.project_id();
            let is_own = |object: &&Value| object["project_id"].as_str() == project.as_deref();
            let own: Vec<&Value> = found.iter().copied().filter(is_own).collect();
            if own.len() == 1 {
                found = own;
            }
        }
        let ids: Vec<String> = found.into_iter().map(id).collect();
        if ids.is_empty()
            && let ReferenceKind::User
            | ReferenceKind::Group
            | ReferenceKind::Project
            | ReferenceKind::Role = kind.named
            && let Some(qualified) = reference.strip_suffix('}')
            && let Some((name, domain)) = qualified.split_once('{')
        {
            return self.search_in_domain(kind, name, domain).await;
        }
        let noun = kind.word;
        Ok(match &ids[..] {
            [id] => NameLookup::Unique(id.clone()),
            [] => {
                let is_paged = kind.takes_name && kind.collection.service != Service::Identity;
                let existing = if is_paged {
                    self.sample(&kind.collection, MAX_SUGGESTED_OBJECTS).await
                } else {
                    self.list(&kind.collection, "").await
                };
                let names: Vec<String> = self
                    .candidates(kind, existing.unwrap_or_default())
                    .map(|object| name(&object).to_owned())
                    .filter(|name| !name.is_empty())
                    .collect();
                let suggestion =
                    anneal_provider_core::nearest(reference, names.iter().map(String::as_str));
                if let Some(suggestion) = suggestion.filter(|_| names.len() > MAX_LISTED_NAMES) {
                    return Ok(NameLookup::Unresolved(format!(
                        "{noun} `{reference}` not found; did you mean `{suggestion}`?"
                    )));
                }
                NameLookup::Unresolved(match names.len() {
                    0 => {
                        format!("{noun} `{reference}` not found; check the name or ID")
                    }
                    few if few <= MAX_LISTED_NAMES => {
                        format!(
                            "{noun} `{reference}` not found; available: {}",
                            format_names(&names)
                        )
                    }
                    _ => format!(
                        "{noun} `{reference}` not found; available: {} and more",
                        format_names(&names[..MAX_LISTED_NAMES])
                    ),
                })
            }
            several => NameLookup::Unresolved(format!(
                "{} {noun}s are named `{reference}`; specify one by ID: {}",
                several.len(),
                format_names(several)
            )),
        })
    }

    /// Returns the entries of a listing that a name may refer to.
    ///
    /// Neutron lists the security groups of all projects for an administrator. Using another
    /// project's group by accident would let that project control the firewall of a port.
    fn candidates(&self, kind: &Kind, listed: Vec<Value>) -> impl Iterator<Item = Value> {
        let is_group = kind.named == ReferenceKind::SecurityGroup;
        let project = self.owner.as_deref().filter(|_| is_group);
        listed
            .into_iter()
            .map(normalize_entry)
            .filter(move |object| {
                project.is_none_or(|project| {
                    object["project_id"] == project || object["shared"] == true
                })
            })
    }

    /// Looks up a Keystone object that is written as `NAME{DOMAIN}`.
    async fn search_in_domain(
        &self,
        of: &Kind,
        wanted: &str,
        domain: &str,
    ) -> Result<NameLookup, Failure> {
        let domains = self
            .list(&kind(ReferenceKind::Domain).collection, "")
            .await?;
        let is_match = |it: &&Value| name(it) == domain || it["id"] == domain;
        let Some(domain_id) = domains.iter().find(is_match).map(id) else {
            return Ok(NameLookup::Unresolved(format!(
                "domain `{domain}` not found"
            )));
        };
        let (wanted_name, domain_id) = (url_encode(wanted), url_encode(&domain_id));
        let query = format!("name={wanted_name}&domain_id={domain_id}");
        Ok(match &self.list(&of.collection, &query).await?[..] {
            [object] => NameLookup::Unique(id(object)),
            _ => NameLookup::Unresolved(format!(
                "{} `{wanted}` not found in domain `{domain}`",
                of.word
            )),
        })
    }

    /// Checks a custom constraint: `reference` must identify exactly one object.
    pub(crate) async fn check(&self, constraint: &str, reference: &str) -> ConstraintCheck {
        let Some(kind) = KINDS.iter().find(|kind| kind.constraint == constraint) else {
            return ConstraintCheck::NotKnown(format!("constraint {constraint} is not supported"));
        };
        let searched = if is_uuid(reference) {
            let response = self
                .exchange(crate::cloud::exchange::ServiceRequest::get(
                    kind.collection.service,
                    kind.collection.object_path(reference),
                ))
                .await;
            match response.and_then(crate::cloud::exchange::ServiceResponse::into_optional_body) {
                Ok(Some(_)) => return ConstraintCheck::Fits,
                Ok(None) => self.search(kind, reference).await,
                Err(failure) => Err(failure),
            }
        } else {
            self.search(kind, reference).await
        };
        match searched {
            Ok(NameLookup::Unique(id)) => {
                self.name_cache.replace(kind.named, reference, Some(id));
                ConstraintCheck::Fits
            }
            Ok(NameLookup::Unresolved(message)) => {
                self.name_cache.replace(kind.named, reference, None);
                ConstraintCheck::Refused(message)
            }
            Err(failure) => ConstraintCheck::NotKnown(failure.message),
        }
    }
}

enum NameLookup {
    Unique(String),
    Unresolved(String),
}

/// Returns the names of the custom constraints that are checked against the cloud.
pub(crate) fn constraints() -> Vec<&'static str> {
    KINDS.iter().map(|kind| kind.constraint).collect()
}

/// Normalizes a listing entry. Nova nests key pairs in an envelope, and lists hosts as
/// `nova-compute` services.
fn normalize_entry(mut object: Value) -> Value {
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

/// Returns whether `text` is a generated ID: a UUID with or without hyphens, or the 64 hex digits
/// that Keystone assigns to users from an external directory.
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
    fn is_uuid_distinguishes_ids_from_names() {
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
    fn each_kind_has_one_table_entry() {
        let mut named: Vec<ReferenceKind> = KINDS.iter().map(|kind| kind.named).collect();
        named.dedup();
        assert_eq!(named.len(), KINDS.len());
        assert_eq!(kind(ReferenceKind::Backup).constraint, "cinder.backup");
    }
}
