//! Records the location in which an object was created, and checks that a session is connected to
//! that location.
//!
//! From any other project, region or cloud, an object appears to be deleted. Every operation on a
//! stored object therefore starts with [`locate`].

use std::collections::BTreeSet;
use std::fmt;

use anneal_provider_core::{Failure, ObjectState, Prior, TypeSchema, Values};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::cloud::absence::uuids;
use crate::cloud::{Cloud, Clouds, Service};
use crate::object::{Call, ObjectRecord, ResourceType};
use crate::ownership::last_reported;

/// Key of the [`Location`] in an instance's private data, next to the fields of [`ObjectRecord`].
const KEY: &str = "location";

/// Configuration keys that select a cloud. Changing the cloud may also change the project and the
/// region.
const CLOUD_KEYS: [&str; 3] = ["cloud", "profile", "auth_url"];
/// Configuration keys that select a project.
const PROJECT_KEYS: [&str; 4] = [
    "project_id",
    "project_name",
    "project_domain_id",
    "project_domain_name",
];
/// The configuration key that selects a region.
const REGION_KEY: &str = "region_name";

/// The project, region and endpoints of an object, as Keystone reports them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Location {
    /// ID of the project that owns the object.
    pub(crate) project: Option<String>,
    region: Option<String>,
    /// Normalized URLs of the object's service. Empty for older records that stored only
    /// [`ObjectRecord::place`].
    endpoints: BTreeSet<String>,
    /// Whether Anneal was logged in with the `admin` role when it stored this location. If so, the
    /// object may be invisible to a later login without that role.
    ///
    /// `None` for records from older releases, which stored only [`ObjectRecord::place`].
    admin: Option<bool>,
    /// Id of the user who owns the object. Only key pairs belong to a user.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) user: Option<String>,
    /// The trust through which `user` created the object, which other users cannot reach.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) trust: Option<String>,
}

impl Location {
    /// Returns the location in which `cloud` creates objects of `service`.
    pub(crate) fn of_session(cloud: &Cloud, service: Service) -> Result<Self, Failure> {
        let deployment = cloud.session.deployment(service)?;
        Ok(Self {
            project: cloud.owner.clone(),
            region: deployment.region.clone(),
            endpoints: deployment.endpoints.clone(),
            admin: Some(cloud.session.catalog.is_admin),
            user: None,
            trust: None,
        })
    }

    /// Reads the location from an instance's private data.
    pub(crate) fn stored(private: &[u8]) -> Option<Self> {
        let mut data: Values = serde_json::from_slice(private).ok()?;
        match data.remove(KEY) {
            Some(location) => serde_json::from_value(location).ok(),
            None => Self::from_description(data.get("place")?.as_str()?),
        }
    }

    /// Parses a location in the format of older records, `project PROJECT, region REGION` (see
    /// [`description`](crate::cloud::description)). The region is `none` if no region was
    /// configured.
    fn from_description(place: &str) -> Option<Self> {
        let (project, region) = place.strip_prefix("project ")?.split_once(", region ")?;
        let known = |value: &str| (value != "none").then(|| value.to_owned());
        Some(Self {
            project: known(project),
            region: known(region),
            ..Self::default()
        })
    }

    /// Returns the service URL that sorts first.
    ///
    /// Every release must choose the same URL. The URL is stored as part of an `IdScope`, which
    /// decides whether two equal IDs refer to the same object.
    pub(crate) fn endpoint(&self) -> Option<&str> {
        self.endpoints.first().map(String::as_str)
    }

    /// Saves this `Location` in `made.private`, the provider's own data about the object.
    pub(crate) fn store(&self, object: &mut ObjectState) {
        if let Ok(mut data) = serde_json::from_slice::<Values>(&object.private) {
            data.insert(KEY.to_owned(), json!(self));
            object.private = Value::Object(data).to_string().into();
        }
    }
}

impl fmt::Display for Location {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "project {}", self.project.as_deref().unwrap_or("none"))?;
        if let Some(region) = &self.region {
            write!(f, ", region {region}")?;
        }
        match self.endpoints.first() {
            Some(endpoint) => write!(f, " ({endpoint})"),
            None => Ok(()),
        }
    }
}

/// Flattens a stack's provider configuration and drops its credentials. Of the `auth` section, only
/// the URL and the project settings are kept.
pub(crate) fn declared(config: &Value) -> Values {
    let mut config = config.as_object().cloned().unwrap_or_default();
    if let Some(Value::Object(auth)) = config.remove("auth") {
        let is_place = |key: &str| key == "auth_url" || PROJECT_KEYS.contains(&key);
        config.extend(auth.into_iter().filter(|(key, _)| is_place(key)));
    }
    config.retain(|_, value| !value.is_object());
    config
}

/// Changes to the stack's provider configuration since the last operation on the object. Each flag
/// is set if a setting that selects the project or region, respectively, has changed.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct DeclaredChange {
    project: bool,
    region: bool,
}

impl DeclaredChange {
    pub(crate) fn between(schema: &TypeSchema, private: &[u8], config: &Value) -> Self {
        let Some(record) = ObjectRecord::from_bytes(private) else {
            return Self::default();
        };
        let changed = record.asked.changed(schema, &declared(config));
        let any_of = |keys: &[&str]| {
            let mut changed = changed.iter().filter_map(|path| path.top());
            changed.any(|key| keys.contains(&key))
        };
        Self {
            project: any_of(&CLOUD_KEYS) || any_of(&PROJECT_KEYS),
            region: any_of(&CLOUD_KEYS) || any_of(&[REGION_KEY]),
        }
    }

    /// Returns whether the configured project or region changed, so that objects may now belong in
    /// a different location.
    pub(crate) fn is_any(self) -> bool {
        self.project || self.region
    }
}

/// Reports that an object was created in a different cloud, region or project than the current
/// session is connected to.
#[derive(Debug)]
pub(crate) struct Mismatch {
    /// Whether the user moved the stack to another cloud, region or project by editing its provider
    /// configuration. If so, the object should be replaced.
    ///
    /// Otherwise, the engine is merely using the wrong credentials, and a replacement would lose
    /// the object's data.
    pub(crate) is_declared: bool,
    /// The error that describes the mismatch. Not returned if the object is being replaced because
    /// the user moved the stack.
    pub(crate) failure: Failure,
}

/// Checks that `call` is logged in to the cloud, region and project that hold the existing object.
/// Returns the mismatch, if any.
///
/// Normally, compares the `Location` stored in `prior` with that of the login. That is inconclusive
/// if a region was renamed or an endpoint has a new URL. In that case, tries to read the object,
/// and reports a mismatch if it is missing.
pub(crate) async fn locate(
    clouds: &Clouds,
    call: &Call<'_>,
    kind: &dyn ResourceType,
    prior: Prior<'_>,
) -> Result<Option<Mismatch>, Failure> {
    let Some(mut stored) = Location::stored(prior.private) else {
        return Ok(None);
    };
    let service = kind.descriptor().collection.service;
    let current = Location::of_session(&call.cloud, service)?;
    let regions = &call.cloud.session.deployment(service)?.regions;
    let change = DeclaredChange::between(call.schema, prior.private, &call.ctx.config);
    let id = prior.physical_id.unwrap_or_default();
    let mismatch = |stored: &Location, is_declared| {
        let failure = Failure::refused(format!(
            "{} {id} was created in {stored}, but this engine's credentials are for {current}. \
             The object was left untouched. Use credentials for its project and region, or set \
             `deletion_policy: retain` to stop managing it",
            call.schema.name
        ));
        Ok(Some(Mismatch {
            is_declared,
            failure,
        }))
    };
    // Keystone's objects belong to no project and to no region.
    let is_global = service == Service::Identity;
    let is_same_project = stored.project == current.project;
    if !is_global {
        if !is_same_project {
            return mismatch(&stored, change.project);
        }
        if stored.region.is_none() && stored.endpoints.is_empty() {
            match search_regions(clouds, call, kind, id, regions).await? {
                Some(region) => stored.region = Some(region),
                None => return Ok(None),
            }
        }
        let is_listed = |region: &String| regions.contains(region);
        if stored.region != current.region && stored.region.as_ref().is_some_and(is_listed) {
            return mismatch(&stored, change.region);
        }
    }
    let former = &call.cloud.former_endpoints;
    let is_same_deployment = if stored.endpoints.is_empty() {
        is_same_project && (is_global || stored.region == current.region)
    } else {
        !stored.endpoints.is_disjoint(&current.endpoints)
            || former.contains_any(service, &stored.endpoints)
    };
    if is_same_deployment {
        return Ok(None);
    }
    if id.is_empty() || kind.read(call, id).await?.is_none() {
        return mismatch(&stored, change.region);
    }
    // The object exists at the new URL, so the service has probably moved. Only a UUID proves that:
    // an unrelated cloud could have an object with the same name or project ID. So record the move
    // only if the ID contains a UUID.
    if uuids(id).next().is_some() {
        former.add(service, &stored.endpoints);
    }
    Ok(None)
}

/// Fails if the object appears to be missing but may only be hidden from a non-admin session.
///
/// Without the admin role, another project's objects, private flavors and private volume types are
/// indistinguishable from deleted objects.
pub(crate) async fn require_visible(
    call: &Call<'_>,
    kind: &dyn ResourceType,
    prior: Prior<'_>,
) -> Result<(), Failure> {
    let catalog = &call.cloud.session.catalog;
    let (Some(id), Some(object)) = (prior.physical_id, last_reported(prior)) else {
        return Ok(());
    };
    let is_other = |project: &str| Some(project) != catalog.project.as_deref();
    let is_restricted = object["project_id"].as_str().is_some_and(is_other)
        || object["is_public"] == false
        || object["os-flavor-access:is_public"] == false;
    let was_admin = || Location::stored(prior.private).is_some_and(|it| it.admin != Some(false));
    if catalog.is_admin || !is_restricted || !was_admin() || kind.read(call, id).await?.is_some() {
        return Ok(());
    }
    Err(Failure::refused(format!(
        "{} {id} is private or belongs to another project, so this engine's user cannot tell \
         whether it exists. Use an administrator's credentials, or set `deletion_policy: retain` \
         to stop managing it",
        call.schema.name
    )))
}

/// Searches the regions for an object whose region was not recorded. Returns `None` if the catalog
/// has at most one region, or if the object is not found.
async fn search_regions(
    clouds: &Clouds,
    call: &Call<'_>,
    kind: &dyn ResourceType,
    id: &str,
    regions: &[String],
) -> Result<Option<String>, Failure> {
    if regions.len() <= 1 || id.is_empty() {
        return Ok(None);
    }
    // Choose the search order. A UUID can exist in only one region, so try the session's region
    // first. A name can exist in several regions, so start with the default region, where the
    // object was most likely created.
    let service = kind.descriptor().collection.service;
    let current = call.cloud.session.deployment(service)?.region.as_ref();
    let mut regions: Vec<&String> = regions.iter().collect();
    if uuids(id).next().is_some() {
        regions.sort_by_key(|region| Some(*region) != current);
    }
    for region in regions {
        let mut config = call.ctx.config.as_object().cloned().unwrap_or_default();
        config.insert(REGION_KEY.to_owned(), region.as_str().into());
        let call = Call {
            cloud: clouds.cloud(&config.into()).await?,
            ctx: call.ctx,
            schema: call.schema,
        };
        if kind.read(&call, id).await?.is_some() {
            return Ok(Some(region.clone()));
        }
    }
    Ok(None)
}
