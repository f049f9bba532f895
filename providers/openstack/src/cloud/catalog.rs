//! Determines a session's region and service endpoints from the service catalog in its Keystone
//! token.
//!
//! The values come from Keystone, so two configurations that describe the same cloud in different
//! ways get the same result.

use std::collections::{BTreeMap, BTreeSet};

use reqwest::Url;
use serde_json::Value;

use crate::cloud::config::settings::{REGION, Settings};
use crate::cloud::service::{Service, is_version};

/// The region and endpoints at which a session reaches a service.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Deployment {
    /// The region in which the session uses the service. `None` if neither the configuration nor
    /// Keystone's catalog names a region.
    pub(crate) region: Option<String>,
    /// The service's normalized URLs for all catalog interfaces, such as `public` and `internal`.
    /// If the settings override the endpoint with another URL, holds only that URL. Never empty.
    pub(crate) endpoints: BTreeSet<String>,
    /// All regions that offer the service, with the default region first.
    pub(crate) regions: Vec<String>,
    /// The URL to which request paths are relative, including the API version.
    pub(crate) base_url: Url,
}

/// The identity of a session, and the region and endpoints that it uses for each service.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Catalog {
    pub(crate) project: Option<String>,
    pub(crate) user: Option<String>,
    /// Whether the token has the `admin` role, and can therefore see the objects of all projects.
    pub(crate) is_admin: bool,
    /// For each service, its region and endpoints, or a message that explains why the service
    /// cannot be reached.
    pub(crate) deployments: BTreeMap<Service, Result<Deployment, String>>,
}

impl Catalog {
    /// Extracts the project, user, admin role and service endpoints from Keystone's JSON
    /// description of a token. `settings` are the settings that were used to log in.
    pub(crate) fn from_token(token: &Value, settings: &Settings) -> Self {
        let id = |owner: &str| token[owner]["id"].as_str().map(str::to_owned);
        let mut roles = items(&token["roles"]).filter_map(|role| role["name"].as_str());
        let resolve = |service| (service, deployment(service, token, settings));
        Self {
            project: id("project"),
            user: id("user"),
            is_admin: roles.any(|name| name.eq_ignore_ascii_case("admin")),
            deployments: Service::ALL.into_iter().map(resolve).collect(),
        }
    }
}

/// An endpoint in a token's catalog.
struct Endpoint<'a> {
    interface: &'a str,
    region: Option<&'a str>,
    url: &'a str,
}

fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

/// Returns the endpoints that the token's service catalog lists for `service`. The region of the
/// first endpoint is used if the configuration names no region.
fn listed_endpoints<'a>(service: Service, token: &'a Value, interface: &str) -> Vec<Endpoint<'a>> {
    let mut listed = Vec::new();
    for name in service.catalog_types() {
        let entries = items(&token["catalog"]).filter(|entry| entry["type"] == *name);
        let endpoints = entries.flat_map(|entry| items(&entry["endpoints"]));
        listed.extend(endpoints.map(|endpoint| Endpoint {
            interface: endpoint["interface"].as_str().unwrap_or_default(),
            region: (endpoint["region"].as_str()).or(endpoint["region_id"].as_str()),
            url: endpoint["url"].as_str().unwrap_or_default(),
        }));
        // The first endpoint determines the default region, so move endpoints with the requested
        // interface to the front.
        //
        // Endpoints listed under an alias of the service type are not sorted. Such an endpoint
        // could otherwise end up first, and change the default region of existing objects.
        if *name == service.service_type() {
            listed.sort_by_key(|endpoint| endpoint.interface != interface);
        }
    }
    listed
}

/// Returns the URL that the settings give for a service, in place of the catalog's URL.
fn endpoint_override(service: Service, token: &Value, settings: &Settings) -> Option<String> {
    let url = settings.of_service(service, "endpoint_override");
    let mut url = url.or(settings.of_service(service, "endpoint"))?.to_owned();
    for (name, owner) in [
        ("project", "project"),
        ("tenant", "project"),
        ("user", "user"),
    ] {
        let id = token[owner]["id"].as_str().unwrap_or_default();
        url = url.replace(&format!("%({name}_id)s"), id);
    }
    Some(url)
}

/// Selects the region and endpoints of a service.
fn deployment(service: Service, token: &Value, settings: &Settings) -> Result<Deployment, String> {
    let setting = |key| settings.of_service(service, key).or(settings.get(key));
    let interfaces = setting("interface").unwrap_or("public").split(',');
    let interfaces: Vec<&str> = interfaces.map(|it| it.trim_end_matches("URL")).collect();
    let listed = listed_endpoints(service, token, interfaces[0]);
    let mut regions: Vec<String> = Vec::new();
    for region in listed.iter().filter_map(|it| it.region) {
        if !regions.iter().any(|known| known == region) {
            regions.push(region.to_owned());
        }
    }
    let region = setting(REGION).or_else(|| listed.first()?.region);
    let in_region = || listed.iter().filter(|it| it.region == region);
    let mut endpoints: BTreeSet<String> = in_region().map(|it| normalize(it.url)).collect();
    let with_interface = |name: &&str| in_region().find(|it| it.interface == *name);
    let mut url = interfaces.iter().find_map(with_interface).map(|it| it.url);
    if service == Service::Identity {
        // Keystone serves all regions, and is reachable even if the catalog omits it.
        url = settings.get("auth_url");
        endpoints.extend(listed.iter().map(|it| it.url).chain(url).map(normalize));
    }
    let kind = service.service_type();
    let overridden = endpoint_override(service, token, settings);
    let url = overridden.as_deref().or(url).ok_or_else(|| {
        format!(
            "the service catalog has no {kind} endpoint with the interface `{}`{}; check \
             `openstack catalog list`",
            interfaces.join("` or `"),
            region.map_or_else(String::new, |region| format!(" in region {region}"))
        )
    })?;
    // `url` is missing from the catalog if the settings override the endpoint. The catalog may then
    // describe a different installation of the service, so keep only `url`.
    if !endpoints.contains(&normalize(url)) {
        endpoints = BTreeSet::from([normalize(url)]);
    }
    let base_url = service.base_url(url, token["project"]["id"].as_str());
    Ok(Deployment {
        region: region.map(str::to_owned),
        endpoints,
        regions,
        base_url: base_url
            .ok_or_else(|| format!("the {kind} endpoint `{url}` is not an HTTP or HTTPS URL"))?,
    })
}

/// Reduces a URL to its host, port and the path before the API version. The scheme, version and
/// project suffix are dropped, because they can differ between URLs of the same service.
fn normalize(url: &str) -> String {
    let Ok(parsed) = Url::parse(url) else {
        return url.to_owned();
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

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn catalog(settings: &Value) -> Catalog {
        let endpoint = |(region, interface): (&str, &str)| {
            let url = format!("https://{interface}.{region}");
            json!({ "region": region, "interface": interface, "url": url })
        };
        let places = [("a", "internal"), ("a", "public"), ("b", "public")];
        let endpoints = places.map(endpoint);
        let token = json!({
            "project": { "id": "p1" },
            "roles": [{ "name": "Admin" }],
            "catalog": [{ "type": "volumev3", "endpoints": endpoints }],
        });
        Catalog::from_token(&token, &Settings::from_json(settings))
    }

    fn cinder(settings: &Value) -> Result<Deployment, String> {
        catalog(settings).deployments[&Service::Volume].clone()
    }

    #[test]
    fn interface_selects_the_url_but_not_the_location() {
        let public = cinder(&json!({})).expect("a public endpoint");
        assert_eq!(public.base_url.as_str(), "https://public.a/v3/p1/");
        for settings in [
            json!({ "interface": "internal" }),
            json!({ "endpoint_type": "internalURL" }),
            json!({ "interface": ["admin", "internal", "public"] }),
            json!({ "interface": "public", "block_storage_interface": "internal" }),
        ] {
            let internal = cinder(&settings).expect("an internal endpoint");
            assert_eq!(internal.base_url.as_str(), "https://internal.a/v3/p1/");
            assert_eq!(internal.endpoints, public.endpoints);
            assert_eq!(internal.region, public.region);
        }
        let missing = cinder(&json!({ "interface": "internal", "region_name": "b" }));
        assert!(missing.is_err_and(|reason| reason.contains("`internal` in region b")));
    }

    #[test]
    fn admin_role_is_case_insensitive() {
        assert!(catalog(&json!({})).is_admin);
    }
}
