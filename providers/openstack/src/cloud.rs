//! The clouds that an engine is connected to, and the resolution of their configurations.
//!
//! Knows no resource types. A configuration has the keys of a `clouds.yaml` entry, or names one.

pub(crate) mod absence;
pub(crate) mod catalog;
pub(crate) mod exchange;
pub(crate) mod filter;
pub(crate) mod find;
pub(crate) mod listing;
pub(crate) mod login;
pub(crate) mod session;
pub(crate) mod turns;
pub(crate) mod waiting;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};

use anneal_provider::Failure;
use openstack_sdk::config::{CloudConfig, ConfigFile};
use openstack_sdk::types::ServiceType;
use serde_json::Value;
use tokio::sync::OnceCell;

use crate::cloud::exchange::Pace;
use crate::cloud::find::Found;
use crate::cloud::listing::{Listings, Recalled};
use crate::cloud::login::Logins;
use crate::cloud::session::{Credentials, Session};
use crate::cloud::turns::Turns;
use crate::trust::by_trust;

/// The services whose objects are made here.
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

/// A session with one cloud, region and project, as one user.
pub(crate) struct Cloud {
    pub(crate) session: Session,
    /// The project and the configured region, for messages and for `Kept::place`.
    pub(crate) place: String,
    pub(crate) former_endpoints: FormerEndpoints,
    pub(crate) pace: Pace,
    pub(crate) turns: Turns,
    pub(crate) listings: Listings,
    pub(crate) found: Found,
    pub(crate) recalled: Recalled,
}

impl Cloud {
    async fn connect(credentials: Credentials) -> Result<Self, Failure> {
        let session = Session::open(credentials).await?;
        let project = session.catalog.project.as_deref();
        Ok(Self {
            place: description(project, session.configured_region.as_deref()),
            session,
            former_endpoints: FormerEndpoints::default(),
            pace: Pace::default(),
            turns: Turns::default(),
            listings: Listings::default(),
            found: Found::default(),
            recalled: Recalled::default(),
        })
    }

    /// The project that the session is for.
    pub(crate) fn project_id(&self) -> Option<String> {
        self.session.catalog.project.clone()
    }
}

/// An error with its causes, each once.
pub(crate) fn told_whole(error: &dyn std::error::Error) -> String {
    let mut told = error.to_string();
    let mut cause = error.source();
    while let Some(error) = cause {
        let words = error.to_string();
        if !told.contains(&words) {
            told = format!("{told}: {words}");
        }
        cause = error.source();
    }
    told
}

/// All sessions of an engine, by configuration.
#[derive(Default)]
pub(crate) struct Clouds {
    /// The user to whom others hand on their rights.
    pub(crate) trustee: Option<CloudConfig>,
    logins: Arc<Logins>,
    sessions: Mutex<BTreeMap<String, Arc<OnceCell<Arc<Cloud>>>>>,
}

/// Sessions that are kept: a stack has one, rarely a few, and those that one person has declared have the same.
const MAX_SESSIONS: usize = 4096;

impl Clouds {
    /// The cloud that a configuration means; an earlier session is used again.
    pub(crate) async fn cloud(&self, config: &Value) -> Result<Arc<Cloud>, Failure> {
        let cell = {
            let mut sessions = self.sessions.lock().expect("no holder panics");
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

/// From what a template says to what the client library takes.
pub(crate) fn configuration(
    given: &Value,
    trustee: Option<&CloudConfig>,
) -> Result<CloudConfig, Failure> {
    let refused = |error: &dyn std::error::Error| {
        Failure::refused(format!("the cloud's configuration: {}", told_whole(error)))
    };
    let own: CloudConfig = match given {
        Value::Null => CloudConfig::default(),
        given => serde_json::from_value(given.clone()).map_err(|error| refused(&error))?,
    };
    let named = given.get("cloud").and_then(Value::as_str);
    if let Some(delegated) = given.get("delegated") {
        return with_rights_of_others(own, named, delegated, trustee);
    }
    if own.auth.is_some() && named.is_none() {
        return Ok(own);
    }
    let file = || ConfigFile::new().map_err(|error| refused(&error));
    let mut config = match named.map(str::to_owned).or_else(|| variable("OS_CLOUD")) {
        Some(name) => from_file(&file()?, &name)?,
        None if variable("OS_AUTH_URL").is_some() => {
            CloudConfig::from_env().map_err(|error| refused(&error))?
        }
        None => {
            let file = file()?;
            match &file.get_available_clouds()[..] {
                [only] => from_file(&file, only)?,
                [] => {
                    return Err(Failure::refused(
                        "this engine knows no cloud: set OS_CLOUD or OS_AUTH_URL and the like for `anneal serve` or `anneal up`, or give it a clouds.yaml",
                    ));
                }
                several => {
                    return Err(Failure::refused(format!(
                        "which cloud? clouds.yaml has {}: say `config: {{cloud: NAME}}` under `providers`, or set OS_CLOUD",
                        listed(several)
                    )));
                }
            }
        }
    };
    // What the template says itself comes before what stands in the file.
    let mut merged = own;
    merged.update(&config);
    merged.name = config.name.take().or(merged.name);
    Ok(merged)
}

/// For whoever is known to the cloud and not to this cluster: with the rights that they have handed on, or with credentials that they
/// give, and never with those of the engine.
fn with_rights_of_others(
    own: CloudConfig,
    named: Option<&str>,
    delegated: &Value,
    trustee: Option<&CloudConfig>,
) -> Result<CloudConfig, Failure> {
    if let Some(name) = named {
        return Err(Failure::refused(format!(
            "the cloud `{name}` of the engines is not for you: say under `providers` who you are there (`auth`), or leave `cloud` out"
        )));
    }
    if own.auth.is_some() {
        return Ok(own);
    }
    let trustee = trustee.ok_or_else(|| {
        Failure::refused(
            "this engine can't act with the rights of others: start its member with --keystone, as the others",
        )
    })?;
    let trust = delegated.get("trust").and_then(Value::as_str);
    let mut config = by_trust(trustee, trust.unwrap_or_default());
    config.region_name = own.region_name.or(config.region_name);
    config.name = Some("the cloud, with the rights of whoever declared this".to_owned());
    Ok(config)
}

fn from_file(file: &ConfigFile, name: &str) -> Result<CloudConfig, Failure> {
    let found = file
        .get_cloud_config(name)
        .map_err(|error| Failure::refused(told_whole(&error)))?;
    found.ok_or_else(|| {
        let known = file.get_available_clouds();
        let known = if known.is_empty() {
            "there is no clouds.yaml, or none with clouds".to_owned()
        } else {
            format!("clouds.yaml has {}", listed(&known))
        };
        Failure::refused(format!("this engine knows no cloud `{name}`: {known}"))
    })
}

fn variable(name: &str) -> Option<String> {
    std::env::var(name).ok().filter(|value| !value.is_empty())
}

/// Names for people, in order.
pub(crate) fn listed(names: &[String]) -> String {
    let mut names: Vec<&str> = names.iter().map(String::as_str).collect();
    names.sort_unstable();
    names.join(", ")
}

/// The value of [`Kept::place`](crate::object::Kept::place). Engines of release `4b966fbe` compare this exact string.
pub(crate) fn description(project: Option<&str>, configured_region: Option<&str>) -> String {
    format!(
        "project {}, region {}",
        project.unwrap_or("none"),
        configured_region.unwrap_or("none")
    )
}

/// Former endpoints of a session's services, each proven by an object that was found again.
#[derive(Default)]
pub(crate) struct FormerEndpoints(Mutex<BTreeSet<(Service, String)>>);

impl FormerEndpoints {
    pub(crate) fn contains_any(&self, service: Service, endpoints: &BTreeSet<String>) -> bool {
        let known = self.0.lock().expect("no holder panics");
        let mut endpoints = endpoints.iter();
        endpoints.any(|endpoint| known.contains(&(service, endpoint.clone())))
    }

    pub(crate) fn add(&self, service: Service, endpoints: &BTreeSet<String>) {
        let mut known = self.0.lock().expect("no holder panics");
        known.extend(endpoints.iter().map(|it| (service, it.clone())));
    }
}
