//! An authenticated OpenStack session, and the renewal of its token.
//!
//! A session's project, user and endpoints never change, so an operation cannot switch to another
//! project or endpoint halfway. If these values become outdated, the session is marked as retired,
//! and the next operation opens a new session.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use anneal_provider_core::{Failure, FailureClass, Sandbox};
use serde_json::Value;

use crate::cloud::auth::Connection;
use crate::cloud::catalog::{Catalog, Deployment};
use crate::cloud::config::settings::{REGION, Settings};
use crate::cloud::config::{self, CloudEntry, Environment};
use crate::cloud::delegation::Delegation;
use crate::cloud::login::Logins;
use crate::cloud::validation::Validator;
use crate::cloud::{Service, transport};

/// When a session's endpoints seem outdated, the session is replaced by logging in again. The
/// session must be at least this old, so that an outage does not cause a flood of logins.
const MIN_AGE_TO_RETIRE: Duration = Duration::from_secs(10);

/// The inputs of a login. Files are read again for each login, so rotated secrets are picked up.
pub(crate) struct Credentials {
    /// The stack's provider configuration.
    pub(crate) config: Value,
    /// The secrets and host access rules of the Anneal namespace that owns this session. Stored
    /// here because a background task may renew the token when no provider call is running to
    /// supply them.
    pub(crate) sandbox: Sandbox,
    pub(crate) trustee: Option<CloudEntry>,
    pub(crate) logins: Arc<Logins>,
}

impl Credentials {
    async fn log_in(&self) -> Result<(Connection, Catalog, Settings), Failure> {
        let environment = Environment::of(&self.sandbox);
        let resolve = |config: &Value| config::resolve(config, self.trustee.as_ref(), &environment);
        let mut settings = resolve(&self.config)?;
        let connection = match settings.user_token.take() {
            None => self.logins.log_in(&settings).await?,
            Some(token) => match self.connect_as_user(&settings, &token).await? {
                Some(connection) => connection,
                None => {
                    let trust = Delegation::of_config(&self.config).trust;
                    let remaining = trust.map(Delegation::of_trust).unwrap_or_default();
                    settings = resolve(&remaining.replace_in(&self.config))?;
                    self.logins.log_in(&settings).await?
                }
            },
        };
        let catalog = Catalog::from_token(&connection.description, &settings);
        Ok((connection, catalog, settings))
    }

    /// Returns `None` if the token has been revoked.
    async fn connect_as_user(
        &self,
        settings: &Settings,
        token: &str,
    ) -> Result<Option<Connection>, Failure> {
        let validator = Validator::new(settings.clone(), Arc::clone(&self.logins));
        let connection = validator.connect(token).await;
        connection.map_err(|reason| Failure::nothing_done(FailureClass::Transient, reason))
    }
}

/// An authenticated session with a cloud, scoped to a user and a project.
pub(crate) struct Session {
    pub(crate) catalog: Catalog,
    /// The region named by the configuration, if any.
    pub(crate) configured_region: Option<String>,
    /// The timeout of each request to a service.
    pub(crate) request_timeout: Duration,
    credentials: Credentials,
    /// The connection with the newest token.
    connection: Mutex<Arc<Connection>>,
    /// Held during renewal, so that concurrent 401 responses cause one login.
    renewal: tokio::sync::Mutex<()>,
    opened_at: Instant,
    /// Set if the session began with a user's token, and so must end when that token expires.
    user_token: Option<Delegation>,
    retired: AtomicBool,
}

impl Session {
    pub(crate) async fn open(credentials: Credentials) -> Result<Self, Failure> {
        let delegation = Some(Delegation::of_config(&credentials.config));
        let user_token = delegation.filter(Delegation::has_current_token);
        let (connection, catalog, settings) = credentials.log_in().await?;
        Ok(Self {
            user_token,
            catalog,
            configured_region: settings.get(REGION).map(str::to_owned),
            request_timeout: transport::request_timeout(&settings).map_err(Failure::refused)?,
            credentials,
            connection: Mutex::new(Arc::new(connection)),
            renewal: tokio::sync::Mutex::default(),
            opened_at: Instant::now(),
            retired: AtomicBool::new(false),
        })
    }

    /// The connection with the newest token.
    pub(crate) fn connection(&self) -> Arc<Connection> {
        Arc::clone(&self.connection.lock().expect("lock poisoned"))
    }

    /// Like [`Self::connection`], but first renews a token that is about to expire. If that renewal
    /// fails, the old token is used until a service rejects the token.
    pub(crate) async fn fresh_connection(&self) -> Arc<Connection> {
        let current = self.connection();
        if current.claim_renewal()
            && let Err(failure) = self.renew(&current).await
        {
            tracing::debug!(%failure, "cannot renew the token before its expiry");
        }
        self.connection()
    }

    /// Logs in again to replace the token of `expired`. Does nothing if another caller has already
    /// replaced the token.
    ///
    /// Every failure is reported as transient, even a rejected password. The password may be
    /// rotated while an operation waits for a server, and a permanent failure would make the
    /// operation abandon that server.
    pub(crate) async fn renew(&self, expired: &Arc<Connection>) -> Result<(), Failure> {
        let _renewal = self.renewal.lock().await;
        if !Arc::ptr_eq(&self.connection(), expired) {
            return Ok(());
        }
        let (connection, catalog, _) = self.credentials.log_in().await.map_err(|failure| {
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
        *self.connection.lock().expect("lock poisoned") = Arc::new(connection);
        Ok(())
    }

    /// Returns whether the session has been retired, so that new operations must open another.
    pub(crate) fn is_retired(&self) -> bool {
        let has_expired = |delegation: &Delegation| !delegation.has_current_token();
        self.retired.load(Ordering::Relaxed) || self.user_token.as_ref().is_some_and(has_expired)
    }

    fn retire(&self) {
        self.retired.store(true, Ordering::Relaxed);
    }

    /// Marks the session as stale, so that the next operation logs in again and gets a new service
    /// catalog. Called when a response suggests that the catalog is out of date. Does nothing if
    /// the session is younger than `MIN_AGE_TO_RETIRE`.
    pub(crate) fn suspect(&self) {
        if self.opened_at.elapsed() >= MIN_AGE_TO_RETIRE {
            self.retire();
        }
    }

    /// Returns the region and endpoints that this session uses for `service`.
    pub(crate) fn deployment(&self, service: Service) -> Result<&Deployment, Failure> {
        let deployment = self.catalog.deployments[&service].as_ref();
        deployment.map_err(|reason| {
            self.suspect();
            Failure::refused(reason.clone())
        })
    }

    /// Builds the URL of `path`, relative to the service's versioned endpoint.
    pub(crate) fn url(&self, service: Service, path: &str) -> Result<String, Failure> {
        let url = self.deployment(service)?.base_url.join(path);
        url.map(String::from)
            .map_err(|error| Failure::refused(format!("`{path}` is not a valid path: {error}")))
    }
}
