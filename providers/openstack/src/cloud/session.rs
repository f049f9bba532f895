//! An authenticated session: token renewal and API version discovery.
//!
//! A session's project, user and endpoints never change, so all requests of one operation reach
//! the same place. A session that no longer matches the cloud is retired, and the next operation
//! opens a new session.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use anneal_provider::{Failure, FailureClass};
use openstack_sdk::AsyncOpenStack;
use openstack_sdk::api::AsyncClient as _;
use openstack_sdk::config::CloudConfig;
use reqwest::Url;
use serde_json::Value;

use crate::cloud::catalog::{Catalog, Deployment};
use crate::cloud::login::Logins;
use crate::cloud::{Service, configuration, error_chain};

/// Minimum age before a session may be retired because its endpoints look stale. Limits the rate of
/// logins during an outage.
const MIN_AGE_TO_RETIRE: Duration = Duration::from_secs(10);

/// The inputs of a login. Files are read again for each login, so rotated secrets are picked up.
pub(crate) struct Credentials {
    /// The stack's provider configuration.
    pub(crate) config: Value,
    pub(crate) trustee: Option<CloudConfig>,
    pub(crate) logins: Arc<Logins>,
}

impl Credentials {
    async fn log_in(&self) -> Result<(AsyncOpenStack, Catalog), Failure> {
        let config = configuration(&self.config, self.trustee.as_ref())?;
        let client = self.logins.log_in(&config).await?;
        if client.get_token_catalog().is_none()
            && let Err(error) = client.fetch_auth_catalog(false).await
        {
            tracing::debug!(%error, "the token has no service catalog");
        }
        let catalog = Catalog::from_client(&client, &config);
        Ok((client, catalog))
    }
}

/// An authenticated session with a cloud, scoped to a user and a project.
pub(crate) struct Session {
    pub(crate) catalog: Catalog,
    /// The region named by the configuration, if any.
    pub(crate) configured_region: Option<String>,
    credentials: Credentials,
    /// The client with the newest token.
    client: Mutex<Arc<AsyncOpenStack>>,
    /// Held during renewal, so that concurrent 401 responses cause one login.
    renewal: tokio::sync::Mutex<()>,
    /// The client from the first login, from which `catalog` was read. Locked during discovery,
    /// because a concurrent catalog refresh in the SDK would discard the discovered versions.
    discovery: tokio::sync::Mutex<Arc<AsyncOpenStack>>,
    /// Base URLs, including the API version.
    base_urls: Mutex<BTreeMap<Service, Url>>,
    opened_at: Instant,
    retired: AtomicBool,
}

impl Session {
    pub(crate) async fn open(credentials: Credentials) -> Result<Self, Failure> {
        let (client, catalog) = credentials.log_in().await?;
        let client = Arc::new(client);
        Ok(Self {
            catalog,
            configured_region: client.get_region_name(),
            credentials,
            client: Mutex::new(Arc::clone(&client)),
            renewal: tokio::sync::Mutex::default(),
            discovery: tokio::sync::Mutex::new(client),
            base_urls: Mutex::default(),
            opened_at: Instant::now(),
            retired: AtomicBool::new(false),
        })
    }

    /// The client with the newest token.
    pub(crate) fn client(&self) -> Arc<AsyncOpenStack> {
        Arc::clone(&self.client.lock().expect("lock poisoned"))
    }

    /// Logs in again after a service rejected the token of `expired`.
    ///
    /// All failures are transient, so that a password rotation does not make an operation abandon
    /// the server it is waiting for.
    pub(crate) async fn renew(&self, expired: &Arc<AsyncOpenStack>) -> Result<(), Failure> {
        let _renewal = self.renewal.lock().await;
        if !Arc::ptr_eq(&self.client(), expired) {
            return Ok(());
        }
        let (client, catalog) = self.credentials.log_in().await.map_err(|failure| {
            self.retire();
            Failure::nothing_done(FailureClass::Transient, failure.message)
        })?;
        if catalog != self.catalog {
            self.retire();
        }
        if (&catalog.project, &catalog.user) != (&self.catalog.project, &self.catalog.user) {
            let message = "the credentials changed to another project or user during the operation";
            return Err(Failure::nothing_done(FailureClass::Transient, message));
        }
        *self.client.lock().expect("lock poisoned") = Arc::new(client);
        Ok(())
    }

    /// Returns whether the session has been retired, so that new operations must open another.
    pub(crate) fn is_retired(&self) -> bool {
        self.retired.load(Ordering::Relaxed)
    }

    fn retire(&self) {
        self.retired.store(true, Ordering::Relaxed);
    }

    /// Retires the session unless it was opened very recently. Called when a response suggests that
    /// the catalog or a discovered URL is out of date.
    pub(crate) fn suspect(&self) {
        if self.opened_at.elapsed() >= MIN_AGE_TO_RETIRE {
            self.retire();
        }
    }

    /// Returns the region and endpoints that this session uses for `service`.
    pub(crate) fn deployment(&self, service: Service) -> Result<&Deployment, Failure> {
        self.catalog.deployments.get(&service).ok_or_else(|| {
            self.suspect();
            let region = self.configured_region.as_ref();
            Failure::refused(format!(
                "the service catalog has no {} endpoint{}; check `openstack catalog list`",
                service.service_type(),
                region.map_or_else(String::new, |region| format!(" in region {region}"))
            ))
        })
    }

    /// Builds the URL of `path`, relative to the service's versioned endpoint.
    pub(crate) async fn url(&self, service: Service, path: &str) -> Result<String, Failure> {
        let url = self.base_url(service).await?.join(path);
        url.map(String::from)
            .map_err(|error| Failure::refused(format!("`{path}` is not a valid path: {error}")))
    }

    async fn base_url(&self, service: Service) -> Result<Url, Failure> {
        let base_urls = || self.base_urls.lock().expect("lock poisoned");
        let cached = || base_urls().get(&service).cloned();
        if let Some(url) = cached() {
            return Ok(url);
        }
        self.deployment(service)?;
        let client = self.discovery.lock().await;
        if let Some(url) = cached() {
            return Ok(url);
        }
        let url = discover(&client, service).await;
        let url = url.inspect_err(|_| self.suspect())?;
        base_urls().insert(service, url.clone());
        Ok(url)
    }
}

/// Finds the versioned base URL of a service.
async fn discover(client: &AsyncOpenStack, service: Service) -> Result<Url, Failure> {
    let kind = service.service_type();
    let refused =
        |error: &dyn std::error::Error| Failure::refused(format!("{kind}: {}", error_chain(error)));
    let discovery = client.discover_service_endpoint(&kind).await;
    let endpoint = client.get_service_endpoint(&kind, None).await;
    let endpoint = endpoint.map_err(|error| refused(&error))?;
    // If discovery fails, the SDK falls back to the URL in the catalog. Reject that URL unless it
    // includes an API version, because every object would appear to be missing.
    if discovery.is_err() && endpoint.version().major == 0 {
        let message = format!(
            "cannot discover the API version of the {kind} service at {}: the service is \
             unavailable or did not return a version document",
            endpoint.url()
        );
        return Err(Failure::nothing_done(FailureClass::Transient, message));
    }
    endpoint
        .build_request_url("./")
        .map_err(|error| refused(&error))
}
