//! An OpenStack cloud as tests, the benchmark and chaos runs have it: the stand-in of `tests/openstack`, or a real one. What they
//! ask it goes straight over HTTP, with nothing around the calls.
//!
//! Knows nothing of Anneal.

mod find;

use std::{
    net::{IpAddr, Ipv4Addr},
    sync::atomic::{AtomicUsize, Ordering},
};

use anneal_openstack_stand_in::{Options, StandIn};
use axum::http::{Method, Request, header::CONTENT_TYPE};
use openstack_sdk::{
    AsyncOpenStack,
    api::AsyncClient as _,
    config::{CloudConfig, ConfigFile},
    types::ServiceType,
};
use serde_json::{Map, Value, json};

pub(crate) use self::find::{Kind, NETWORK, PORT, SERVER, SUBNET, VOLUME};
use crate::Variables;

/// Names a cloud of `clouds.yaml`, for tests that otherwise use the stand-in.
pub const TEST_CLOUD: &str = "ANNEAL_TEST_CLOUD";

/// Objects on one page of a listing, at most.
pub const PAGE: usize = 1_000;

/// The services that are asked.
static SERVICES: [ServiceType; 4] = [
    ServiceType::Compute,
    ServiceType::BlockStorage,
    ServiceType::Network,
    ServiceType::Image,
];

/// Kinds of objects that a project has: the service, the path of a listing, and what leads to them there.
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

/// A cloud, and a session with it.
pub struct OpenStack {
    /// None: the cloud is a real one.
    pub stand_in: Option<StandIn>,
    /// By which a member knows it.
    pub variables: Variables,
    session: AsyncOpenStack,
    asked: AtomicUsize,
}

/// What the stand-in says, as members take it.
pub fn variables(told: Vec<(&'static str, String)>) -> Variables {
    let told = told.into_iter();
    told.map(|(name, value)| (name.to_owned(), value)).collect()
}

impl OpenStack {
    /// A fresh stand-in.
    ///
    /// # Errors
    /// When it does not start.
    pub async fn stand_in() -> Result<Self, String> {
        Self::stand_in_at(Ipv4Addr::LOCALHOST.into()).await
    }

    /// One on a free port of this address.
    ///
    /// # Errors
    /// When it does not start.
    pub async fn stand_in_at(host: IpAddr) -> Result<Self, String> {
        let options = Options {
            listen: (host, 0).into(),
            ..Options::default()
        };
        let cloud = StandIn::start_with(options).await;
        let cloud = cloud.map_err(|error| format!("the stand-in does not start: {error}"))?;
        let variables = variables(cloud.env());
        let config = serde_json::from_value(configuration(&variables));
        let config: CloudConfig = config.map_err(|error| error.to_string())?;
        Self::connect(Some(cloud), variables, &config).await
    }

    /// The cloud that the environment names: by `OS_CLOUD`, or by `OS_AUTH_URL` and the rest of an openrc file.
    ///
    /// # Errors
    /// When it names none, or that one lets nobody in.
    pub async fn of_environment() -> Result<Self, String> {
        let variables = anneal_test_support::openstack_variables();
        let value = |wanted: &str| {
            let mut found = variables.iter().filter(|(name, _)| name == wanted);
            found.next().map(|(_, value)| value.clone())
        };
        let config = match (value("OS_CLOUD"), value("OS_AUTH_URL")) {
            (Some(name), _) => return Self::named(&name).await,
            (None, Some(_)) => CloudConfig::from_env().map_err(|error| error.to_string())?,
            (None, None) => {
                let needed = "set OS_CLOUD to a cloud of clouds.yaml, or source an openrc file";
                return Err(format!("which cloud? {needed}"));
            }
        };
        Self::connect(None, variables, &config).await
    }

    /// A cloud of `clouds.yaml`.
    ///
    /// # Errors
    /// When there is none of that name, or it lets nobody in.
    pub async fn named(name: &str) -> Result<Self, String> {
        let file = ConfigFile::new().map_err(|error| error.to_string())?;
        let config = file.get_cloud_config(name);
        let config = config.map_err(|error| error.to_string())?;
        let config = config.ok_or_else(|| format!("clouds.yaml has no cloud {name}"))?;
        let mut variables = anneal_test_support::openstack_variables();
        variables.retain(|(variable, _)| variable != "OS_CLOUD");
        variables.push(("OS_CLOUD".to_owned(), name.to_owned()));
        Self::connect(None, variables, &config).await
    }

    /// The real cloud that [`TEST_CLOUD`] names, else a fresh stand-in.
    ///
    /// # Errors
    /// As those say.
    pub async fn for_tests() -> Result<Self, String> {
        match std::env::var(TEST_CLOUD) {
            Ok(name) if !name.is_empty() => Self::named(&name).await,
            _ => Self::stand_in().await,
        }
    }

    async fn connect(
        stand_in: Option<StandIn>,
        variables: Variables,
        config: &CloudConfig,
    ) -> Result<Self, String> {
        let session = AsyncOpenStack::builder(config).disable_auth_cache(true);
        let session = session.connect().await;
        let session = session.map_err(|error| format!("no session with the cloud: {error}"))?;
        for service in &SERVICES {
            let found = session.discover_service_endpoint(service).await;
            found.map_err(|error| format!("{service}: {error}"))?;
        }
        Ok(Self {
            stand_in,
            variables,
            session,
            asked: AtomicUsize::new(0),
        })
    }

    /// Calls that went through [`ask`](Self::ask).
    pub fn asked(&self) -> usize {
        self.asked.load(Ordering::Relaxed)
    }

    /// Makes one call; what its answer says.
    ///
    /// # Errors
    /// When there is no answer, or one that is no success.
    pub async fn ask(
        &self,
        method: Method,
        service: &ServiceType,
        path: &str,
        body: Value,
    ) -> Result<Value, String> {
        let what = format!("{method} {service} {path}");
        let endpoint = self.session.get_service_endpoint(service, None).await;
        let endpoint = endpoint.map_err(|error| format!("{what}: {error}"))?;
        let url = endpoint.build_request_url(path);
        let url = url.map_err(|error| format!("{what}: {error}"))?;
        let request = Request::builder().method(method).uri(url.as_str());
        let (request, body) = match body {
            Value::Null => (request, Vec::new()),
            body => {
                let request = request.header(CONTENT_TYPE, "application/json");
                (request, body.to_string().into_bytes())
            }
        };
        self.asked.fetch_add(1, Ordering::Relaxed);
        let answer = self.session.rest_async(request, body).await;
        let answer = answer.map_err(|error| format!("{what}: {error}"))?;
        if !answer.status().is_success() {
            let words = String::from_utf8_lossy(answer.body());
            return Err(format!("{what}: {} {words}", answer.status()));
        }
        Ok(serde_json::from_slice(answer.body()).unwrap_or_default())
    }

    /// The objects of a listing.
    ///
    /// # Errors
    /// As [`ask`](Self::ask).
    pub async fn list(
        &self,
        service: &ServiceType,
        path: &str,
        key: &str,
    ) -> Result<Vec<Value>, String> {
        let mut answer = self.ask(Method::GET, service, path, Value::Null).await?;
        match answer[key].take() {
            // Nova lists a server for a moment after it has ended.
            Value::Array(mut objects) => {
                objects.retain(|object| object["status"] != "DELETED");
                Ok(objects)
            }
            _ => Err(format!("{path}: the answer has no {key}")),
        }
    }

    /// Everything that the project has, as text, one object each.
    ///
    /// # Errors
    /// As [`ask`](Self::ask).
    pub async fn objects(&self) -> Result<Vec<String>, String> {
        let mut all = Vec::new();
        for (service, path, key) in &KINDS {
            let objects = self.list(service, path, key).await?;
            all.extend(objects.iter().map(|object| format!("{key}: {object}")));
        }
        Ok(all)
    }
}

/// What `clouds.yaml` would say of a cloud that these variables name.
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
