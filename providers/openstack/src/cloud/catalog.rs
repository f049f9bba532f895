//! Reads a token's service catalog to determine the region and endpoints that a configuration
//! resolves to.
//!
//! The values come from Keystone, so equivalent configurations yield the same result.

use std::collections::{BTreeMap, BTreeSet};

use openstack_sdk::AsyncOpenStack;
use openstack_sdk::config::CloudConfig;
use openstack_sdk_auth_core::types::ServiceEndpoints;
use reqwest::Url;

use crate::cloud::Service;

/// The region and endpoints at which a session reaches a service.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Deployment {
    /// `None` if neither the configuration nor the catalog names a region.
    pub(crate) region: Option<String>,
    /// The normalized URLs of all the service's interfaces, or the endpoint override. Never empty.
    pub(crate) endpoints: BTreeSet<String>,
    /// All regions that offer the service, with the default region first.
    pub(crate) regions: Vec<String>,
}

/// The identity of a session, and the region and endpoints that it uses for each service.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Catalog {
    pub(crate) project: Option<String>,
    pub(crate) user: Option<String>,
    /// Whether the token has the `admin` role, and can therefore see the objects of all projects.
    pub(crate) is_admin: bool,
    pub(crate) deployments: BTreeMap<Service, Deployment>,
}

impl Catalog {
    /// Reads the catalog from the token of a client that logged in with `config`.
    pub(crate) fn from_client(client: &AsyncOpenStack, config: &CloudConfig) -> Self {
        let token = client.get_auth_info().map(|info| info.token);
        let entries = client.get_token_catalog().unwrap_or_default();
        let resolve = |service| Some((service, deployment(service, &entries, config)?));
        let roles = token.as_ref().and_then(|token| token.roles.as_ref());
        Self {
            is_admin: roles.is_some_and(|roles| roles.iter().any(|role| role.name == "admin")),
            project: token.as_ref().and_then(|it| it.project.clone()?.id),
            user: token.map(|token| token.user.id),
            deployments: Service::ALL.into_iter().filter_map(resolve).collect(),
        }
    }
}

/// Returns the type names under which the catalog may list `service`: the official name, then its
/// aliases in order of preference.
fn catalog_types(service: Service) -> &'static [&'static str] {
    match service {
        Service::Network => &["network"],
        Service::Compute => &["compute"],
        Service::Volume => &[
            "block-storage",
            "volumev3",
            "volumev2",
            "volume",
            "block-store",
        ],
        Service::Image => &["image"],
        Service::Identity => &["identity"],
        Service::LoadBalancer => &["load-balancer"],
    }
}

/// Selects the region and endpoints of a service, following the rules that the SDK uses to route
/// requests.
fn deployment(
    service: Service,
    entries: &[ServiceEndpoints],
    config: &CloudConfig,
) -> Option<Deployment> {
    let types = catalog_types(service);
    let interface = config.interface.as_deref().unwrap_or("public");
    let mut listed = Vec::new();
    for name in types {
        let of_type = entries.iter().filter(|entry| entry.service_type == *name);
        let start = listed.len();
        listed.extend(of_type.flat_map(|entry| &entry.endpoints));
        // Sort by interface only for the official type. For an alias, the SDK takes the first
        // endpoint regardless of its interface when no region is configured.
        if *name == types[0] {
            listed[start..].sort_by_key(|endpoint| endpoint.interface != interface);
        }
    }
    let mut regions = Vec::new();
    for region in listed.iter().filter_map(|it| it.region.as_ref()) {
        if !regions.contains(region) {
            regions.push(region.clone());
        }
    }
    let default_region = || listed.first()?.region.clone();
    let region = config.region_name.clone().or_else(default_region);
    let overridden = |name: &&str| {
        let key = format!("{}_endpoint_override", name.replace('-', "_"));
        config.options.get(&key).map(ToString::to_string)
    };
    let in_region = listed.iter().filter(|it| it.region == region);
    let mut endpoints: BTreeSet<String> = in_region.map(|it| normalize(&it.url)).collect();
    if service == Service::Identity {
        // Keystone serves all regions, and is reachable even if the catalog omits it.
        endpoints.extend(listed.iter().map(|it| normalize(&it.url)));
        let auth_url = config.auth.as_ref().and_then(|it| it.auth_url.as_deref());
        endpoints.extend(auth_url.map(normalize));
    }
    let url = match endpoints.is_empty() {
        true => types.iter().find_map(overridden),
        false => overridden(&types[0]),
    };
    if let Some(url) = url.map(|url| normalize(&url))
        && !endpoints.contains(&url)
    {
        endpoints = BTreeSet::from([url]);
    }
    (!endpoints.is_empty()).then_some(Deployment {
        region,
        endpoints,
        regions,
    })
}

/// Reduces a URL to its host, port and the path before the API version. The scheme, version and
/// project suffix are dropped, because they can differ between URLs of the same service.
fn normalize(url: &str) -> String {
    let Ok(parsed) = Url::parse(url) else {
        return url.to_owned();
    };
    let is_version = |segment: &str| {
        let number = segment.strip_prefix('v').unwrap_or_default();
        !number.is_empty() && number.chars().all(|c| c.is_ascii_digit() || c == '.')
    };
    let mut normalized = parsed.host_str().unwrap_or_default().to_owned();
    if let Some(port) = parsed.port() {
        normalized.push_str(&format!(":{port}"));
    }
    let segments = parsed.path().split('/').filter(|it| !it.is_empty());
    for segment in segments.take_while(|segment| !is_version(segment)) {
        normalized.push_str(&format!("/{segment}"));
    }
    normalized
}
