//! A minimal OpenStack client for tests, benchmarks and chaos runs. Connects to the fake in
//! `tests/fakes/openstack` or to a real cloud, and sends plain HTTP requests with no extra logic.
//!
//! This module does not depend on Anneal.

mod clouds;
mod find;

use std::{
    net::{IpAddr, Ipv4Addr},
    sync::atomic::{AtomicUsize, Ordering},
};

use anneal_openstack_fake::{FakeOpenStack, Login, Options, ServiceType, Session};
use axum::http::Method;
use serde_json::Value;

pub use self::find::{FoundObject, NETWORK, ObjectKind, PORT, SERVER, SUBNET, VOLUME};
use crate::Variables;

/// Environment variable that selects a real cloud from `clouds.yaml` for tests that otherwise use
/// the fake.
pub const TEST_CLOUD: &str = "ANNEAL_TEST_CLOUD";

/// Maximum number of objects per page of a list request.
pub const PAGE: usize = 1_000;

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
    session: Session,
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
        let login = Login::new(variables.clone());
        Self::connect(Some(cloud), variables, login).await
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
        let login = match (value("OS_CLOUD"), value("OS_AUTH_URL")) {
            (Some(name), _) => return Self::named(&name).await,
            (None, Some(_)) => Login::new(variables.clone()),
            (None, None) => {
                let hint = "set OS_CLOUD to a cloud of clouds.yaml, or source an openrc file";
                return Err(format!("no OpenStack cloud is configured: {hint}"));
            }
        };
        Self::connect(None, variables, login).await
    }

    /// Connects to the cloud called `name` in `clouds.yaml`.
    ///
    /// # Errors
    ///
    /// Returns an error if the cloud is not defined or authentication fails.
    pub async fn named(name: &str) -> Result<Self, String> {
        let login = clouds::login(name)?;
        let mut variables = anneal_test_support::openstack_variables();
        variables.retain(|(variable, _)| variable != "OS_CLOUD");
        variables.push(("OS_CLOUD".to_owned(), name.to_owned()));
        Self::connect(None, variables, login).await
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
        login: Login,
    ) -> Result<Self, String> {
        let session = Session::connect(login).await;
        let session =
            session.map_err(|error| format!("failed to connect to OpenStack: {error}"))?;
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
        self.request_count.fetch_add(1, Ordering::Relaxed);
        self.session.request(method, *service, path, &body).await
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
