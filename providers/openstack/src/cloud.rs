//! Caches the engine's session for each provider configuration.
//!
//! This module knows nothing about resource types.
//!
//! The most widely used methods of [`Cloud`] return boxed futures. With `async fn`, the compiler
//! would analyze their whole call trees again for every caller, which adds minutes to the build.

pub(crate) mod absence;
pub(crate) mod auth;
pub(crate) mod batch;
pub(crate) mod catalog;
pub(crate) mod config;
pub(crate) mod delegation;
pub(crate) mod exchange;
pub(crate) mod filter;
pub(crate) mod find;
pub(crate) mod limiter;
pub(crate) mod listing;
pub(crate) mod login;
pub(crate) mod servers;
pub(crate) mod service;
pub(crate) mod session;
pub(crate) mod token_cipher;
pub(crate) mod transport;
pub(crate) mod validation;
pub(crate) mod waiting;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Deref;
use std::sync::{Arc, Mutex};

use anneal_provider_core::{Failure, Sandbox};
use futures_util::future::BoxFuture;
use serde_json::{Value, json};
use tokio::sync::OnceCell;

use crate::cloud::config::CloudEntry;
use crate::cloud::delegation::Delegation;
use crate::cloud::exchange::ReadBackoff;
use crate::cloud::find::NameCache;
use crate::cloud::limiter::WriteLimiter;
use crate::cloud::listing::{ObjectCache, PendingReads};
use crate::cloud::login::Logins;
use crate::cloud::servers::TransitionChecks;
use crate::cloud::session::{Credentials, Session};

pub(crate) use crate::cloud::service::Service;

/// A session with a cloud, scoped to a region, project and user, together with its caches and rate
/// limits.
pub(crate) struct Cloud {
    /// The session, behind a trait object to reduce build time. With the concrete type, each of
    /// this crate's hundreds of async methods would make the compiler check the whole HTTP client
    /// for `Send` and `Sync`.
    pub(crate) session: Box<dyn Deref<Target = Session> + Send + Sync>,
    /// A human-readable description of the session's OpenStack project and configured region. Shown
    /// in messages, and saved with each object in `ObjectRecord::place`.
    pub(crate) place: String,
    /// The project that owns the objects. Differs from the session's project only while an
    /// administrator deletes or checks another project's stack.
    pub(crate) owner: Option<String>,
    pub(crate) former_endpoints: FormerEndpoints,
    pub(crate) backoff: ReadBackoff,
    pub(crate) write_limiter: WriteLimiter,
    pub(crate) pending_reads: PendingReads,
    pub(crate) transition_checks: TransitionChecks,
    pub(crate) name_cache: NameCache,
    pub(crate) object_cache: ObjectCache,
}

impl Cloud {
    async fn connect(credentials: Credentials) -> Result<Self, Failure> {
        let foreign = Delegation::of_config(&credentials.config).for_project;
        let session = Session::open(credentials).await?;
        let foreign = foreign.filter(|_| session.catalog.is_admin);
        let owner = foreign.or_else(|| session.catalog.project.clone());
        Ok(Self {
            place: description(owner.as_deref(), session.configured_region.as_deref()),
            owner,
            session: Box::new(Box::new(session)),
            former_endpoints: FormerEndpoints::default(),
            backoff: ReadBackoff::default(),
            write_limiter: WriteLimiter::default(),
            pending_reads: PendingReads::default(),
            transition_checks: TransitionChecks::default(),
            name_cache: NameCache::default(),
            object_cache: ObjectCache::default(),
        })
    }

    /// Returns a future that completes once reads are allowed. Reads are paused after a 429 or 503
    /// response.
    fn after_backoff(self: &Arc<Self>) -> impl Future<Output = ()> + use<> {
        let cloud = Arc::clone(self);
        async move { cloud.backoff.wait().await }
    }

    /// Returns the ID of the project that the session is scoped to.
    pub(crate) fn project_id(&self) -> Option<String> {
        self.session.catalog.project.clone()
    }
}

/// Formats an error and its chain of sources, omitting repeated messages.
pub(crate) fn error_chain(error: &dyn std::error::Error) -> String {
    let mut message = error.to_string();
    let mut cause = error.source();
    while let Some(error) = cause {
        let text = error.to_string();
        if !message.contains(&text) {
            message = format!("{message}: {text}");
        }
        cause = error.source();
    }
    message
}

/// An engine's sessions, keyed by provider configuration.
#[derive(Default)]
pub(crate) struct Clouds {
    /// Credentials of the trustee, the user to whom Keystone users delegate their roles.
    pub(crate) trustee: Option<CloudEntry>,
    pub(crate) logins: Arc<Logins>,
    sessions: Mutex<BTreeMap<String, Arc<OnceCell<Arc<Cloud>>>>>,
}

/// Maximum number of cached sessions. A stack usually needs a single session.
const MAX_SESSIONS: usize = 4096;

impl Clouds {
    /// Returns the cloud that `config` selects, reusing a cached session if possible.
    pub(crate) fn cloud<'a>(
        &'a self,
        config: &'a Value,
    ) -> BoxFuture<'a, Result<Arc<Cloud>, Failure>> {
        Box::pin(async move {
            let sandbox = Sandbox::current();
            let key = session_key(config, &sandbox);
            let cell = {
                let mut sessions = self.sessions.lock().expect("lock poisoned");
                if sessions.len() >= MAX_SESSIONS && !sessions.contains_key(&key) {
                    sessions.clear();
                }
                let is_retired = |cell: &Arc<OnceCell<Arc<Cloud>>>| {
                    cell.get().is_some_and(|cloud| cloud.session.is_retired())
                };
                if sessions.get(&key).is_some_and(is_retired) {
                    sessions.remove(&key);
                }
                Arc::clone(sessions.entry(key).or_default())
            };
            let connect = async || {
                let credentials = Credentials {
                    config: config.clone(),
                    sandbox: sandbox.clone(),
                    trustee: self.trustee.clone(),
                    logins: Arc::clone(&self.logins),
                };
                Ok(Arc::new(Cloud::connect(credentials).await?))
            };
            cell.get_or_try_init(connect).await.map(Arc::clone)
        })
    }
}

/// Returns the cache key for a Keystone session. The key is normally just `config`.
///
/// For an Anneal namespace with a policy or secrets, the key also includes the namespace's name,
/// secrets and access rules. Rotating a secret or withdrawing host access then forces a new login.
fn session_key(config: &Value, sandbox: &Sandbox) -> String {
    let Some(namespace) = sandbox.namespace() else {
        return config.to_string();
    };
    let rules = (
        sandbox.has_policy(),
        sandbox.has_user(),
        sandbox.allows_host_access(),
    );
    // Sessions that are not specific to a namespace use plain JSON as their cache key. JSON cannot
    // start with `#`, so the prefix prevents collisions with those keys.
    format!("#{}", json!([namespace, rules, sandbox.secrets(), config]))
}

/// Formats names as a sorted, comma-separated list.
pub(crate) fn format_names(names: &[String]) -> String {
    let mut names: Vec<&str> = names.iter().map(String::as_str).collect();
    names.sort_unstable();
    names.join(", ")
}

/// Formats a project and region, for example as `project 1f3a, region RegionOne`. The string is
/// saved with each object as [`ObjectRecord::place`](crate::object::ObjectRecord::place). The
/// format must not change, because a record without a location is compared by this string.
pub(crate) fn description(project: Option<&str>, configured_region: Option<&str>) -> String {
    format!(
        "project {}, region {}",
        project.unwrap_or("none"),
        configured_region.unwrap_or("none")
    )
}

/// Old URLs of OpenStack services that have moved.
///
/// Anneal stores the service's URL with each object. Finding the object at a different URL shows
/// that the service has moved, so the stored URL is added to this set.
#[derive(Default)]
pub(crate) struct FormerEndpoints(Mutex<BTreeSet<(Service, String)>>);

impl FormerEndpoints {
    pub(crate) fn contains_any(&self, service: Service, endpoints: &BTreeSet<String>) -> bool {
        let known = self.0.lock().expect("lock poisoned");
        let mut endpoints = endpoints.iter();
        endpoints.any(|endpoint| known.contains(&(service, endpoint.clone())))
    }

    pub(crate) fn add(&self, service: Service, endpoints: &BTreeSet<String>) {
        let mut known = self.0.lock().expect("lock poisoned");
        known.extend(endpoints.iter().map(|it| (service, it.clone())));
    }
}
