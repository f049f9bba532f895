//! A minimal OpenStack client for tests, benchmarks and chaos runs. Connects to the fake in
//! `tests/openstack` or to a real cloud, and sends plain HTTP requests with no extra logic.
//!
//! This module does not depend on Anneal.

mod find;

use std::{
    net::{IpAddr, Ipv4Addr},
    sync::atomic::{AtomicUsize, Ordering},
};

use anneal_openstack_fake::{FakeOpenStack, Options};
use axum::http::{Method, Request, header::CONTENT_TYPE};
use openstack_sdk::{
    AsyncOpenStack,
    api::AsyncClient as _,
    config::{CloudConfig, ConfigFile},
    types::ServiceType,
};
use serde_json::{Map, Value, json};

pub use self::find::{FoundObject, NETWORK, ObjectKind, PORT, SERVER, SUBNET, VOLUME};
use crate::Variables;

/// Environment variable that selects a real cloud from `clouds.yaml` for tests that otherwise use
/// the fake.
pub const TEST_CLOUD: &str = "ANNEAL_TEST_CLOUD";

/// Maximum number of objects per page of a list request.
pub const PAGE: usize = 1_000;

/// Services whose endpoints are discovered when connecting.
static SERVICES: [ServiceType; 4] = [
    ServiceType::Compute,
    ServiceType::BlockStorage,
    ServiceType::Network,
    ServiceType::Image,
];

/// Object kinds in a project, as `(service, list path, JSON key in the response)`.
static KINDS: [(ServiceType, &str, &str); 10] = [
    (ServiceType::Compute, "servers/detail", "servers"),
    (ServiceType::Compute, "os-keypairs", "keypairs"),
    (ServiceType::Compute, "os-server-groups", "server_groups"),
    (ServiceType::BlockStorage, "volumes/detail", "volumes"),
    (ServiceType::Network, "networks", "networks"),
    (ServiceType::Network, "subnets", "subnets"),
    (ServiceType::Network, "ports", "ports"),
    (ServiceType::Network, "routers", "routers"),
    (ServiceType::Network, "floatingips", "floatingips"),
    (ServiceType::Network, "security-groups", "security_groups"),
];

/// An authenticated session with a real or fake OpenStack cloud.
pub struct OpenStack {
    /// The fake server, or `None` for a real cloud.
    pub fake: Option<FakeOpenStack>,
    /// Environment variables that connect a member to this cloud.
    pub variables: Variables,
    session: AsyncOpenStack,
    request_count: AtomicUsize,
}

/// Converts the fake OpenStack's environment variables to the `Variables` that members are started
/// with.
pub fn variables(pairs: Vec<(&'static str, String)>) -> Variables {
    let pairs = pairs.into_iter();
    pairs
        .map(|(name, value)| (name.to_owned(), value))
        .collect()
}

impl OpenStack {
    /// Starts a fake cloud on localhost and connects to it.
    ///
    /// # Errors
    ///
    /// Returns an error if the fake fails to start.
    pub async fn fake() -> Result<Self, String> {
        Self::fake_at(Ipv4Addr::LOCALHOST.into()).await
    }

    /// Starts a fake cloud on a free port of `host` and connects to it.
    ///
    /// # Errors
    ///
    /// Returns an error if the fake fails to start.
    pub async fn fake_at(host: IpAddr) -> Result<Self, String> {
        let options = Options {
            listen: (host, 0).into(),
            ..Options::default()
        };
        let cloud = FakeOpenStack::start_with(options).await;
        let cloud =
            cloud.map_err(|error| format!("failed to start the fake OpenStack: {error}"))?;
        let variables = variables(cloud.env());
        let config = serde_json::from_value(configuration(&variables));
        let config: CloudConfig = config.map_err(|error| error.to_string())?;
        Self::connect(Some(cloud), variables, &config).await
    }

    /// Connects to the cloud selected by `OS_CLOUD`, or by `OS_AUTH_URL` and the other openrc
    /// variables.
    ///
    /// # Errors
    ///
    /// Returns an error if no cloud is configured or authentication fails.
    pub async fn from_environment() -> Result<Self, String> {
        let variables = anneal_test_support::openstack_variables();
        let value = |wanted: &str| {
            let mut found = variables.iter().filter(|(name, _)| name == wanted);
            found.next().map(|(_, value)| value.clone())
        };
        let config = match (value("OS_CLOUD"), value("OS_AUTH_URL")) {
            (Some(name), _) => return Self::named(&name).await,
            (None, Some(_)) => CloudConfig::from_env().map_err(|error| error.to_string())?,
            (None, None) => {
                let hint = "set OS_CLOUD to a cloud of clouds.yaml, or source an openrc file";
                return Err(format!("no OpenStack cloud is configured: {hint}"));
            }
        };
        Self::connect(None, variables, &config).await
    }

    /// Connects to the cloud called `name` in `clouds.yaml`.
    ///
    /// # Errors
    ///
    /// Returns an error if the cloud is not defined or authentication fails.
    pub async fn named(name: &str) -> Result<Self, String> {
        let [clouds, secure] =
            ["OS_CLIENT_CONFIG_FILE", "OS_CLIENT_SECURE_FILE"].map(std::env::var_os);
        let file = ConfigFile::new_with_user_specified_configs(clouds, secure)
            .map_err(|error| error.to_string())?;
        let config = file.get_cloud_config(name);
        let config = config.map_err(|error| error.to_string())?;
        let config = config.ok_or_else(|| format!("cloud {name} is not defined in clouds.yaml"))?;
        let mut variables = anneal_test_support::openstack_variables();
        variables.retain(|(variable, _)| variable != "OS_CLOUD");
        variables.push(("OS_CLOUD".to_owned(), name.to_owned()));
        Self::connect(None, variables, &config).await
    }

    /// Connects to the real cloud selected by [`TEST_CLOUD`], or starts a fake if the variable is
    /// unset or empty.
    ///
    /// # Errors
    ///
    /// Returns an error if the connection fails or the fake fails to start.
    pub async fn for_tests() -> Result<Self, String> {
        match std::env::var(TEST_CLOUD) {
            Ok(name) if !name.is_empty() => Self::named(&name).await,
            _ => Self::fake().await,
        }
    }

    async fn connect(
        fake: Option<FakeOpenStack>,
        variables: Variables,
        config: &CloudConfig,
    ) -> Result<Self, String> {
        let session = AsyncOpenStack::builder(config).disable_auth_cache(true);
        let session = session.connect().await;
        let session =
            session.map_err(|error| format!("failed to connect to OpenStack: {error}"))?;
        for service in &SERVICES {
            let found = session.discover_service_endpoint(service).await;
            found.map_err(|error| format!("{service}: {error}"))?;
        }
        Ok(Self {
            fake,
            variables,
            session,
            request_count: AtomicUsize::new(0),
        })
    }

    /// Returns the number of requests sent through this session.
    pub fn request_count(&self) -> usize {
        self.request_count.load(Ordering::Relaxed)
    }

    /// Sends a request and returns the JSON response body.
    ///
    /// # Errors
    ///
    /// Returns an error if the request fails or the response status is not a success.
    pub async fn request(
        &self,
        method: Method,
        service: &ServiceType,
        path: &str,
        body: Value,
    ) -> Result<Value, String> {
        let description = format!("{method} {service} {path}");
        let endpoint = self.session.get_service_endpoint(service, None).await;
        let endpoint = endpoint.map_err(|error| format!("{description}: {error}"))?;
        let url = endpoint.build_request_url(path);
        let url = url.map_err(|error| format!("{description}: {error}"))?;
        let request = Request::builder().method(method).uri(url.as_str());
        let (request, body) = match body {
            Value::Null => (request, Vec::new()),
            body => {
                let request = request.header(CONTENT_TYPE, "application/json");
                (request, body.to_string().into_bytes())
            }
        };
        self.request_count.fetch_add(1, Ordering::Relaxed);
        let response = self.session.rest_async(request, body).await;
        let response = response.map_err(|error| format!("{description}: {error}"))?;
        if !response.status().is_success() {
            let message = String::from_utf8_lossy(response.body());
            return Err(format!("{description}: {} {message}", response.status()));
        }
        Ok(serde_json::from_slice(response.body()).unwrap_or_default())
    }

    /// Sends a list request and returns the objects under `key` in the response.
    ///
    /// # Errors
    ///
    /// Returns an error if the request fails or the response has no such list.
    pub async fn list(
        &self,
        service: &ServiceType,
        path: &str,
        key: &str,
    ) -> Result<Vec<Value>, String> {
        let mut response = self
            .request(Method::GET, service, path, Value::Null)
            .await?;
        match response[key].take() {
            // Nova briefly keeps listing a server after its deletion.
            Value::Array(mut objects) => {
                objects.retain(|object| object["status"] != "DELETED");
                Ok(objects)
            }
            _ => Err(format!("{path}: the response has no `{key}` list")),
        }
    }

    /// Returns a string representation of every object in the project.
    ///
    /// # Errors
    ///
    /// Returns an error if a list request fails.
    pub async fn objects(&self) -> Result<Vec<String>, String> {
        let mut all = Vec::new();
        for (service, path, key) in &KINDS {
            let objects = self.list(service, path, key).await?;
            all.extend(objects.iter().map(|object| format!("{key}: {object}")));
        }
        Ok(all)
    }
}

/// Converts `OS_*` environment variables to the equivalent `clouds.yaml` entry.
fn configuration(variables: &Variables) -> Value {
    let mut auth = Map::new();
    let mut region = Value::Null;
    for (name, value) in variables {
        match name.as_str() {
            "OS_REGION_NAME" => region = value.as_str().into(),
            name => {
                let key = name.trim_start_matches("OS_").to_lowercase();
                auth.insert(key, value.as_str().into());
            }
        }
    }
    json!({ "auth": auth, "region_name": region })
}
