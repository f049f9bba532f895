//! The OpenStack services that the provider calls, and how to find each of them in a catalog.

use reqwest::Url;

/// An OpenStack service that the provider sends requests to.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Service {
    /// The networking service, Neutron.
    Network,
    /// The compute service, Nova.
    Compute,
    /// The block storage service, Cinder.
    Volume,
    /// The image service, Glance.
    Image,
    /// The identity service, Keystone.
    Identity,
    /// The load balancer service, Octavia.
    LoadBalancer,
    /// The alarming service, Aodh.
    Alarming,
    /// The DNS service, Designate.
    Dns,
    /// The key manager service, Barbican.
    KeyManager,
    /// The object storage service, Swift.
    ObjectStore,
    /// The orchestration service, Heat.
    Orchestration,
}

impl Service {
    pub(crate) const ALL: [Self; 11] = [
        Self::Network,
        Self::Compute,
        Self::Volume,
        Self::Image,
        Self::Identity,
        Self::LoadBalancer,
        Self::Alarming,
        Self::Dns,
        Self::KeyManager,
        Self::ObjectStore,
        Self::Orchestration,
    ];

    /// Returns the type names under which a catalog or `clouds.yaml` may list the service: the
    /// official name, then its aliases in order of preference.
    pub(crate) fn catalog_types(self) -> &'static [&'static str] {
        match self {
            Self::Network => &["network"],
            Self::Compute => &["compute"],
            Self::Volume => &[
                "block-storage",
                "volumev3",
                "volumev2",
                "volume",
                "block-store",
            ],
            Self::Image => &["image"],
            Self::Identity => &["identity"],
            Self::LoadBalancer => &["load-balancer"],
            Self::Alarming => &["alarm", "alarming"],
            Self::Dns => &["dns"],
            Self::KeyManager => &["key-manager"],
            Self::ObjectStore => &["object-store"],
            Self::Orchestration => &["orchestration"],
        }
    }

    /// Returns the official type name, such as `block-storage`.
    pub(crate) fn service_type(self) -> &'static str {
        self.catalog_types()[0]
    }

    /// Returns the service's base URL, including the API version, or `None` if `endpoint` is not an
    /// HTTP URL.
    ///
    /// OpenStack's version discovery is not used. Each service has only one current major version.
    /// Discovery also tends to return the public URL, even if the user configured another interface
    /// or endpoint.
    pub(crate) fn base_url(self, endpoint: &str, project: Option<&str>) -> Option<Url> {
        let mut url = Url::parse(endpoint).ok()?;
        let segments = url.path_segments()?.filter(|it| !it.is_empty());
        let mut segments: Vec<&str> = segments.collect();
        let current = match self {
            Self::Network => Some("v2.0"),
            Self::Compute => Some("v2.1"),
            Self::Volume | Self::Identity => Some("v3"),
            Self::Image | Self::LoadBalancer | Self::Alarming | Self::Dns => Some("v2"),
            Self::KeyManager => Some("v1"),
            Self::ObjectStore | Self::Orchestration => None,
        };
        // Drop the version from Keystone and Glance URLs, because old catalogs list API versions
        // that no longer exist. The current version is appended below.
        if matches!(self, Self::Identity | Self::Image) {
            segments.pop_if(|last| is_version(last));
        }
        // Append the API version unless the URL has a version. Check the last two segments, because
        // a project ID may follow the version, as in `/v3/PROJECT`.
        if !segments.iter().rev().take(2).any(|it| is_version(it)) {
            segments.extend(current);
            segments.extend(project.filter(|_| self == Self::Volume));
        }
        segments.push("");
        let path = segments.join("/");
        url.set_path(&path);
        matches!(url.scheme(), "http" | "https").then_some(url)
    }
}

/// Returns whether a path segment is an API version, such as `v2.1`.
pub(crate) fn is_version(segment: &str) -> bool {
    let number = segment.strip_prefix('v').unwrap_or_default();
    !number.is_empty() && number.chars().all(|c| c.is_ascii_digit() || c == '.')
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn base_url_has_exactly_one_version() {
        let cases = [
            (Service::Network, "", "/v2.0/"),
            (Service::Network, "/networking/v2.0/", "/networking/v2.0/"),
            (Service::Compute, "/v2.1/p1", "/v2.1/p1/"),
            (Service::Volume, "/volume", "/volume/v3/p1/"),
            (Service::Volume, "/v3", "/v3/"),
            (Service::Identity, "/identity/", "/identity/v3/"),
            (Service::Identity, "/v2.0", "/v3/"),
            (Service::Image, "/v2", "/v2/"),
            (Service::ObjectStore, "/swift", "/swift/"),
        ];
        for (service, path, expected) in cases {
            let url = service.base_url(&format!("https://host{path}"), Some("p1"));
            assert_eq!(url.as_ref().map(Url::path), Some(expected));
        }
        assert_eq!(Service::Network.base_url("file:///etc", None), None);
        assert_eq!(Service::Network.base_url("host:9696", None), None);
    }
}
