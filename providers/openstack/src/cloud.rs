//! Resolves provider configurations and caches the engine's session for each of them.
//!
//! A configuration either has the same keys as a `clouds.yaml` entry, or names such an entry. This
//! module knows nothing about resource types.

pub(crate) mod absence;
pub(crate) mod catalog;
pub(crate) mod exchange;
pub(crate) mod filter;
pub(crate) mod find;
pub(crate) mod limiter;
pub(crate) mod listing;
pub(crate) mod login;
pub(crate) mod session;
pub(crate) mod waiting;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};

use anneal_provider::Failure;
use openstack_sdk::config::{CloudConfig, ConfigFile};
use openstack_sdk::types::ServiceType;
use serde_json::Value;
use tokio::sync::OnceCell;

use crate::cloud::exchange::ReadBackoff;
use crate::cloud::find::NameCache;
use crate::cloud::limiter::WriteLimiter;
use crate::cloud::listing::{ObjectCache, PendingReads};
use crate::cloud::login::Logins;
use crate::cloud::session::{Credentials, Session};
use crate::trust::trust_config;

/// An OpenStack service that the provider sends requests to.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Service {
    /// Neutron.
    Network,
    /// Nova.
    Compute,
    /// Cinder.
    Volume,
    /// Glance.
    Image,
    /// Keystone.
    Identity,
    /// Octavia.
    LoadBalancer,
}

impl Service {
    pub(crate) const ALL: [Self; 6] = [
        Self::Network,
        Self::Compute,
        Self::Volume,
        Self::Image,
        Self::Identity,
        Self::LoadBalancer,
    ];

    pub(crate) fn service_type(self) -> ServiceType {
        match self {
            Self::Network => ServiceType::Network,
            Self::Compute => ServiceType::Compute,
            Self::Volume => ServiceType::BlockStorage,
            Self::Image => ServiceType::Image,
            Self::Identity => ServiceType::Identity,
            Self::LoadBalancer => ServiceType::LoadBalancer,
        }
    }
}

/// A session with a cloud, scoped to a region, project and user, together with its caches and rate
/// limits.
pub(crate) struct Cloud {
    pub(crate) session: Session,
    /// Describes the project and the configured region. Used in messages and stored as
    /// `ObjectRecord::place`.
    pub(crate) place: String,
    pub(crate) former_endpoints: FormerEndpoints,
    pub(crate) backoff: ReadBackoff,
    pub(crate) write_limiter: WriteLimiter,
    pub(crate) pending_reads: PendingReads,
    pub(crate) name_cache: NameCache,
    pub(crate) object_cache: ObjectCache,
}

impl Cloud {
    async fn connect(credentials: Credentials) -> Result<Self, Failure> {
        let session = Session::open(credentials).await?;
        let project = session.catalog.project.as_deref();
        Ok(Self {
            place: description(project, session.configured_region.as_deref()),
            session,
            former_endpoints: FormerEndpoints::default(),
            backoff: ReadBackoff::default(),
            write_limiter: WriteLimiter::default(),
            pending_reads: PendingReads::default(),
            name_cache: NameCache::default(),
            object_cache: ObjectCache::default(),
        })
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
    pub(crate) trustee: Option<CloudConfig>,
    logins: Arc<Logins>,
    sessions: Mutex<BTreeMap<String, Arc<OnceCell<Arc<Cloud>>>>>,
}

/// Maximum number of cached sessions. A stack usually needs a single session, and stacks submitted
/// by the same user share that session.
const MAX_SESSIONS: usize = 4096;

impl Clouds {
    /// Returns the cloud that `config` selects, reusing a cached session if possible.
    pub(crate) async fn cloud(&self, config: &Value) -> Result<Arc<Cloud>, Failure> {
        let cell = {
            let mut sessions = self.sessions.lock().expect("lock poisoned");
            let key = config.to_string();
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
                trustee: self.trustee.clone(),
                logins: Arc::clone(&self.logins),
            };
            Ok(Arc::new(Cloud::connect(credentials).await?))
        };
        cell.get_or_try_init(connect).await.map(Arc::clone)
    }
}

/// Resolves a template's provider configuration to an SDK configuration.
pub(crate) fn configuration(
    given: &Value,
    trustee: Option<&CloudConfig>,
) -> Result<CloudConfig, Failure> {
    let refused = |error: &dyn std::error::Error| {
        Failure::refused(format!(
            "invalid cloud configuration: {}",
            error_chain(error)
        ))
    };
    let inline: CloudConfig = match given {
        Value::Null => CloudConfig::default(),
        given => serde_json::from_value(given.clone()).map_err(|error| refused(&error))?,
    };
    let named = given.get("cloud").and_then(Value::as_str);
    if let Some(delegated) = given.get("delegated") {
        return delegated_config(inline, named, delegated, trustee);
    }
    if inline.auth.is_some() && named.is_none() {
        return Ok(inline);
    }
    let file = || ConfigFile::new().map_err(|error| refused(&error));
    let mut config = match named.map(str::to_owned).or_else(|| env_var("OS_CLOUD")) {
        Some(name) => from_file(&file()?, &name)?,
        None if env_var("OS_AUTH_URL").is_some() => {
            CloudConfig::from_env().map_err(|error| refused(&error))?
        }
        None => {
            let file = file()?;
            match &file.get_available_clouds()[..] {
                [only] => from_file(&file, only)?,
                [] => {
                    return Err(Failure::refused(
                        "no cloud is configured on this engine; set OS_CLOUD, or OS_AUTH_URL \
                         and the related variables, for `anneal serve` or `anneal up`, or \
                         provide a clouds.yaml",
                    ));
                }
                several => {
                    return Err(Failure::refused(format!(
                        "clouds.yaml defines several clouds ({}); select one with `config: \
                         {{cloud: NAME}}` under `providers`, or set OS_CLOUD",
                        format_names(several)
                    )));
                }
            }
        }
    };
    // Settings in the template take precedence over settings in `clouds.yaml`.
    let mut merged = inline;
    merged.update(&config);
    merged.name = config.name.take().or(merged.name);
    Ok(merged)
}

/// Builds the configuration for a stack submitted by a Keystone user. Uses the user's trust or the
/// credentials in the template, and never the engine's own credentials.
fn delegated_config(
    inline: CloudConfig,
    named: Option<&str>,
    delegated: &Value,
    trustee: Option<&CloudConfig>,
) -> Result<CloudConfig, Failure> {
    if let Some(name) = named {
        return Err(Failure::refused(format!(
            "Keystone users cannot use the engine's cloud `{name}`; remove `cloud` from \
             `providers`, and set `auth` if you need different credentials"
        )));
    }
    if inline.auth.is_some() {
        return Ok(inline);
    }
    let trustee = trustee.ok_or_else(|| {
        Failure::refused(
            "this engine cannot use a Keystone trust; start its member with --keystone, like \
             the other members",
        )
    })?;
    let trust = delegated.get("trust").and_then(Value::as_str);
    let mut config = trust_config(trustee, trust.unwrap_or_default());
    config.region_name = inline.region_name.or(config.region_name);
    config.name =
        Some("the cloud (using the trust of the user who submitted the stack)".to_owned());
    Ok(config)
}

fn from_file(file: &ConfigFile, name: &str) -> Result<CloudConfig, Failure> {
    let found = file
        .get_cloud_config(name)
        .map_err(|error| Failure::refused(error_chain(&error)))?;
    found.ok_or_else(|| {
        let known = file.get_available_clouds();
        let known = if known.is_empty() {
            "clouds.yaml is missing or defines no clouds".to_owned()
        } else {
            format!("clouds.yaml defines {}", format_names(&known))
        };
        Failure::refused(format!(
            "cloud `{name}` is not configured on this engine: {known}"
        ))
    })
}

fn env_var(name: &str) -> Option<String> {
    std::env::var(name).ok().filter(|value| !value.is_empty())
}

/// Formats names as a sorted, comma-separated list.
pub(crate) fn format_names(names: &[String]) -> String {
    let mut names: Vec<&str> = names.iter().map(String::as_str).collect();
    names.sort_unstable();
    names.join(", ")
}

/// Formats the value of [`ObjectRecord::place`](crate::object::ObjectRecord::place). The format
/// must not change, because engines of release `4b966fbe` compare the exact string.
pub(crate) fn description(project: Option<&str>, configured_region: Option<&str>) -> String {
    format!(
        "project {}, region {}",
        project.unwrap_or("none"),
        configured_region.unwrap_or("none")
    )
}

/// Old URLs of the session's services. A URL is added when an object that was stored with that URL
/// is found at the service's current URL.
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
