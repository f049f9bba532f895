//! `OS::Nova::KeyPair`. The physical ID is the name, or `USER/NAME` if `user` is set. The ownership
//! tag is a comment in the public key.
//!
//! If the template has no public key, the provider generates the key pair. Recent Nova versions do
//! not generate keys. Older versions return the private key only in the create response, which
//! could be lost.
//!
//! Nova shows a key pair only to its owner and to administrators. When Anneal runs as any other
//! user, it assumes that the key pair is unchanged, and cannot delete it.

use anneal_provider_core::{Failure, FailureClass, Kind, Prior, TypeSchema, Values};
use async_trait::async_trait;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use http::StatusCode;
use serde_json::{Value, json};
use ssh_key::private::{Ed25519Keypair, PrivateKey};

use crate::cloud::exchange::{ServiceRequest, url_encode};
use crate::cloud::find::ReferenceKind;
use crate::cloud::listing::Collection;
use crate::cloud::listing::REFERENCE;
use crate::cloud::{Cloud, Service};
use crate::location::Location;
use crate::object::Leftovers;
use crate::object::descriptor::{Field, TypeDescriptor, resolve_ids};
use crate::object::tag;
use crate::object::tag::TagLocation;
use crate::object::{Call, ObjectRecord, ResourceType};
use crate::ownership::last_reported;

const PAIR: TypeDescriptor = TypeDescriptor {
    type_name: KeyPair::TYPE_NAME,
    collection: Collection {
        service: Service::Compute,
        path: "os-keypairs",
        key: "keypair",
        list_key: "keypairs",
        details: "os-keypairs",
        takes_ids: false,
        version: None,
    },
    tag: TagLocation::None,
    status: None,
    fields: &[Field::id_of("user", "user_id", ReferenceKind::User)],
    attributes: &[],
};

/// Nova accepts a key pair's `type` from microversion 2.2, and its `user_id` from 2.10.
const KEY_TYPE_VERSION: &str = "2.2";
const USER_ID_VERSION: &str = "2.10";

/// The `OS::Nova::KeyPair` type. Nova stores key pairs per user, so the fields identify a key pair
/// even when Anneal is logged in as a user other than its owner.
#[derive(Default)]
pub(crate) struct KeyPair {
    /// ID of the user who created the pair, or `None` if the owner was not recorded.
    owner: Option<String>,
    /// The key pair as Nova reported it at the last create, import or update.
    last_reported: Option<Value>,
    has_private_key: bool,
}

/// The outcome of reading a key pair.
enum Lookup {
    Found(Value),
    Absent,
    /// The logged-in user is not allowed to see whether the key pair exists.
    Hidden,
}

impl KeyPair {
    pub(crate) const TYPE_NAME: &'static str = "OS::Nova::KeyPair";

    /// Loads the key pair's owner and last known JSON from the instance's stored state. Without
    /// stored state, assumes that the logged-in user owns the key pair.
    pub(crate) fn from_prior(cloud: &Cloud, prior: Prior<'_>) -> Self {
        let last_reported = last_reported(prior).cloned();
        let reported_user = || Some(last_reported.as_ref()?["user_id"].as_str()?.to_owned());
        let owner = match Location::stored(prior.private) {
            Some(location) => location.user.or_else(reported_user),
            None => cloud.session.catalog.user.clone(),
        };
        Self {
            owner,
            last_reported,
            has_private_key: has_private_key(prior),
        }
    }

    /// Keeps a saved private key until a successor exists, which requires another name.
    pub(crate) fn creates_replacement_first(prior: Prior<'_>, properties: &Values) -> bool {
        has_private_key(prior)
            && prior.properties.is_some_and(|previous| {
                ADDRESS
                    .iter()
                    .any(|name| previous.get(*name) != properties.get(*name))
            })
    }

    /// Returns the ID of the user who owns the key pair, to be saved in the instance's state.
    pub(crate) fn owner(&self) -> Option<String> {
        self.owner.clone()
    }

    /// Splits a physical id of the form `USER/NAME`. For a plain `NAME`, the user is the recorded
    /// owner, if any.
    fn address<'a>(&'a self, id: &'a str) -> (Option<&'a str>, &'a str) {
        match id.split_once(USER_SEPARATOR) {
            Some((user, name)) => (Some(user), name),
            None => (self.owner.as_deref(), id),
        }
    }

    async fn lookup(&self, call: &Call<'_>, id: &str) -> Result<Lookup, Failure> {
        let (user, name) = self.address(id);
        let request = for_user(
            call,
            ServiceRequest::get(Service::Compute, PAIR.collection.object_path(name)),
            user,
        );
        let is_own = user == call.cloud.session.catalog.user.as_deref();
        let response = call.cloud.exchange(request).await?;
        if !is_own && response.status == StatusCode::FORBIDDEN {
            return Ok(Lookup::Hidden);
        }
        // A 404 proves absence only if Nova searched the owner's key pairs. Nova may ignore
        // `user_id` and search the caller's pairs instead, so check that the error message names
        // the owner.
        let searched_owner = is_own || user.is_some_and(|user| response.message().contains(user));
        let Some(mut body) = response.into_optional_body()? else {
            return Ok(if searched_owner {
                Lookup::Absent
            } else {
                Lookup::Hidden
            });
        };
        let pair = body["keypair"].take();
        let public_key = pair["public_key"].as_str().ok_or_else(|| {
            let message = format!("Nova's response for key pair {name} has no public key");
            Failure::nothing_done(FailureClass::Transient, message)
        })?;
        let has_same_key = |reported: &Value| reported["public_key"] == public_key;
        let is_owners = is_own
            || user.is_some_and(|user| pair["user_id"] == user)
            || self.last_reported.as_ref().is_some_and(has_same_key);
        Ok(if is_owners {
            Lookup::Found(pair)
        } else {
            Lookup::Hidden
        })
    }

    /// Returns why the logged-in user cannot delete the key pair, if that is so.
    pub(crate) async fn unreachable_reason(
        &self,
        call: &Call<'_>,
        id: &str,
    ) -> Result<Option<String>, Failure> {
        let owner = self.address(id).0.unwrap_or("another user");
        let reason = || format!("only its owner ({owner}) or an administrator can delete it");
        Ok(matches!(self.lookup(call, id).await?, Lookup::Hidden).then(reason))
    }

    fn hidden(&self, id: &str) -> Failure {
        let (user, name) = self.address(id);
        let owner = user.map_or_else(|| "another user".to_owned(), |id| format!("user {id}"));
        Failure::refused(format!(
            "key pair {name} belongs to {owner}, and this engine's user cannot access it. Use \
             the credentials of its owner or of an administrator, or set `deletion_policy: retain` \
             to stop managing it"
        ))
    }
}

fn text<'a>(properties: &'a Values, name: &str) -> &'a str {
    properties
        .get(name)
        .and_then(Value::as_str)
        .unwrap_or_default()
}

/// Checks how the keys of all algorithms begin: with the algorithm's name, and then with the length
/// of that name and the name again in Base64.
fn is_ssh_key(key: &str) -> bool {
    let mut words = key.split_whitespace();
    let algorithm = words.next().unwrap_or_default();
    let bytes = BASE64.decode(words.next().unwrap_or_default());
    bytes.is_ok_and(|bytes| {
        (bytes.get(size_of::<u32>()..)).is_some_and(|rest| rest.starts_with(algorithm.as_bytes()))
    })
}

fn has_private_key(prior: Prior<'_>) -> bool {
    ObjectRecord::from_bytes(prior.private).is_some_and(|record| record.own.is_string())
}

/// The properties that identify a key pair. Two pairs can coexist only if one of these differs.
const ADDRESS: [&str; 2] = ["name", "user"];

/// Separates the user from the key pair name in a physical ID. Neither part can contain this
/// character.
const USER_SEPARATOR: char = '/';

/// Returns the physical ID of the declared key pair.
async fn id_of(call: &Call<'_>, properties: &Values) -> Result<String, Failure> {
    let name = text(properties, "name");
    let user = properties.get("user").cloned().unwrap_or_default();
    let user = resolve_ids(call, ReferenceKind::User, &user).await?;
    Ok(match user.as_str() {
        None | Some("") => name.to_owned(),
        Some(user) => format!("{user}{USER_SEPARATOR}{name}"),
    })
}

/// Adds the physical ID to a key pair's JSON. If the ID is `USER/NAME`, also makes the template
/// function `get_resource` return only `NAME`.
fn with_physical_id(mut pair: Value, id: &str) -> Value {
    pair["id"] = id.into();
    if id.contains(USER_SEPARATOR) {
        pair[REFERENCE] = pair["name"].clone();
    }
    pair
}

/// Adds a `user_id` query parameter, so that the request accesses the key pairs of `user`. Does
/// nothing if `user` is the logged-in user.
fn for_user<'a>(
    call: &Call<'_>,
    request: ServiceRequest<'a>,
    user: Option<&str>,
) -> ServiceRequest<'a> {
    let caller = call.cloud.session.catalog.user.as_deref();
    let Some(user) = user.filter(|user| Some(*user) != caller) else {
        return request;
    };
    let path = format!("{}?user_id={}", request.path, url_encode(user));
    ServiceRequest { path, ..request }.with_version(USER_ID_VERSION)
}

#[async_trait]
impl ResourceType for KeyPair {
    fn descriptor(&self) -> &TypeDescriptor {
        &PAIR
    }

    fn complete_schema(&self, schema: &mut TypeSchema) {
        schema.may_share_name = true;
        for attribute in &mut schema.attributes {
            if attribute.name == "private_key" {
                attribute.secret = true;
                attribute.kind = Kind::String;
            }
        }
    }

    fn screen_changes(
        &self,
        previous: &Values,
        properties: &Values,
        changed: &mut Vec<String>,
    ) -> Result<(), Failure> {
        let is_ssh = |properties: &Values| text(properties, "type") != "x509";
        changed.retain(|name| name != "type" || is_ssh(previous) != is_ssh(properties));
        let is_renamed = changed.iter().any(|name| ADDRESS.contains(&name.as_str()));
        let key = text(properties, "public_key").trim();
        // Under the same name, the saved private key is deleted before Nova sees the new key.
        let problem = if !self.has_private_key || changed.is_empty() || is_renamed {
            None
        } else if is_ssh(properties) {
            (!key.is_empty() && !is_ssh_key(key)).then_some("an OpenSSH public key")
        } else {
            (!key.contains("CERTIFICATE-----")).then_some("a certificate, which `type: x509` needs")
        };
        if let Some(expected) = problem {
            return Err(Failure::refused(format!(
                "the key pair was kept, because `public_key` is not {expected}"
            )));
        }
        Ok(())
    }

    async fn create(&self, call: &Call<'_>, properties: &Values) -> Result<Value, Failure> {
        let mut private_key = Value::Null;
        let public_key = match text(properties, "public_key").trim() {
            "" => {
                let pair = PrivateKey::from(Ed25519Keypair::from_seed(&rand::random()));
                let encoding_error = |error: ssh_key::Error| {
                    Failure::refused(format!("failed to encode the generated key pair: {error}"))
                };
                private_key = pair
                    .to_openssh(ssh_key::LineEnding::LF)
                    .map_err(encoding_error)?
                    .as_str()
                    .into();
                pair.public_key().to_openssh().map_err(encoding_error)?
            }
            given => given.to_owned(),
        };
        let mut body = json!({
            "name": text(properties, "name"),
            "public_key": format!("{public_key} {}", tag::format_tag(call.ctx)),
        });
        let mut version = None;
        if let Some(kind) = properties.get("type") {
            body["type"] = kind.clone();
            version = Some(KEY_TYPE_VERSION);
        }
        let id = id_of(call, properties).await?;
        if let Some((user, _)) = id.split_once(USER_SEPARATOR) {
            body["user_id"] = user.into();
            version = Some(USER_ID_VERSION);
        }
        let body = json!({ "keypair": body });
        let request = ServiceRequest::post(Service::Compute, PAIR.collection.path, &body);
        let mut created = call.send(ServiceRequest { version, ..request }).await?["keypair"].take();
        if properties.get("save_private_key") == Some(&Value::Bool(true)) {
            created["private_key"] = private_key;
        }
        Ok(with_physical_id(created, &id))
    }

    async fn read(&self, call: &Call<'_>, id: &str) -> Result<Option<Value>, Failure> {
        let pair = match self.lookup(call, id).await? {
            Lookup::Found(pair) => pair,
            Lookup::Absent => return Ok(None),
            // This user cannot see the owner's key pair, so return the stored copy. Key pairs are
            // immutable, so the copy is accurate as long as the pair exists.
            Lookup::Hidden => self.last_reported.clone().ok_or_else(|| self.hidden(id))?,
        };
        Ok(Some(with_physical_id(pair, id)))
    }

    async fn delete(
        &self,
        call: &Call<'_>,
        id: &str,
        _record: Option<&ObjectRecord>,
    ) -> Result<(), Failure> {
        match self.lookup(call, id).await? {
            Lookup::Found(_) => {}
            Lookup::Absent => return Ok(()),
            Lookup::Hidden => return Err(self.hidden(id)),
        }
        let (user, name) = self.address(id);
        let request = ServiceRequest::delete(Service::Compute, PAIR.collection.object_path(name));
        let request = for_user(call, request, user);
        call.cloud
            .execute(call.ctx, request)
            .await?
            .into_optional_body()
            .map(drop)
    }

    async fn find(
        &self,
        call: &Call<'_>,
        properties: Option<&Values>,
    ) -> Result<Option<String>, Failure> {
        let properties = properties.ok_or_else(|| {
            Failure::cannot_tell(
                "cannot look up the key pair because its name is unknown; check whether it \
             exists, then run `anneal resource resolve`",
            )
        })?;
        let id = id_of(call, properties).await?;
        let found = self.read(call, &id).await?;
        let is_own = |pair: &Value| {
            let key = pair["public_key"].as_str().unwrap_or_default();
            key.trim_end().ends_with(&tag::format_tag(call.ctx))
        };
        if found.as_ref().is_none_or(|pair| !is_own(pair)) {
            return Ok(None);
        }
        if text(properties, "public_key").is_empty() {
            // The provider generated this pair, and the private key was lost with the result of the
            // create. Delete the unusable pair and report it as absent.
            self.delete(call, &id, None).await?;
            return Ok(None);
        }
        Ok(Some(id))
    }

    fn observed_value(&self, object: &Value, property: &str) -> Option<Value> {
        (property == "public_key").then(|| object["public_key"].clone())
    }

    fn type_data(
        &self,
        object: &Value,
        _properties: &Values,
        before: Option<&ObjectRecord>,
    ) -> Value {
        match &object["private_key"] {
            Value::Null => before.map(|record| record.own.clone()).unwrap_or_default(),
            private_key => private_key.clone(),
        }
    }

    async fn attributes(
        &self,
        _call: &Call<'_>,
        object: &Value,
        record: &ObjectRecord,
    ) -> Result<Values, Failure> {
        let mut values = Values::new();
        let public_key = object["public_key"].as_str().unwrap_or_default();
        values.insert("public_key".to_owned(), tag::strip_tag(public_key).into());
        values.insert(
            "private_key".to_owned(),
            record.own.as_str().unwrap_or_default().into(),
        );
        Ok(values)
    }

    fn is_import_alias(&self, given: &str, id: &str) -> bool {
        id.split_once(USER_SEPARATOR)
            .is_some_and(|(_, name)| name == given)
    }

    async fn import_id(
        &self,
        call: &Call<'_>,
        given: &str,
        properties: &Values,
    ) -> Result<Option<String>, Failure> {
        // The ID of another user's key pair is `USER/NAME`, but a Heat export gives only the name.
        // If `given` equals the name in the template, build the full ID from the template's
        // properties.
        let declared = id_of(call, properties).await?;
        let is_declared = given == text(properties, "name");
        Ok(Some(if is_declared {
            declared
        } else {
            given.to_owned()
        }))
    }

    async fn leftovers(&self, call: &Call<'_>, properties: &Values) -> Result<Leftovers, Failure> {
        let id = id_of(call, properties).await?;
        let pair = self.read(call, &id).await?.unwrap_or_default();
        let comment = json!({ "description": pair["public_key"].as_str().map(str::trim_end) });
        let owner = TagLocation::Description.instance_on(&comment);
        let is_left = owner
            .is_some_and(|it| it == call.ctx.instance_id || call.ctx.is_of_another_cluster(it));
        Ok(Leftovers::Identified(is_left.then_some(id)))
    }
}
