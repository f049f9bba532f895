//! `OS::Nova::KeyPair`. Its name is its id, after that of its user if this is another one; its mark is a comment in the public key.
//!
//! Without a public key a pair is made here: Nova's newer versions make none, and a private key in an answer that is lost would be lost.
//!
//! Nova stores key pairs by user, and shows a pair only to its owner and to administrators. For any
//! other member of the project, the pair counts as unchanged and cannot be deleted.

use anneal_provider::{Failure, FailureClass, Kind, Prior, TypeSchema, Values};
use async_trait::async_trait;
use http::StatusCode;
use serde_json::{Value, json};
use ssh_key::private::{Ed25519Keypair, PrivateKey};

use crate::cloud::exchange::{Ask, in_query};
use crate::cloud::find::Named;
use crate::cloud::listing::Collection;
use crate::cloud::listing::REFERENCE;
use crate::cloud::{Cloud, Service};
use crate::location::Location;
use crate::object::Leftovers;
use crate::object::mark;
use crate::object::mark::Mark;
use crate::object::row::{Field, Object, ids};
use crate::object::{Call, Kept, ResourceType};
use crate::ownership::last_reported;

const PAIR: Object = Object {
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
    mark: Mark::None,
    status: None,
    fields: &[Field::id_of("user", "user_id", Named::User)],
    attributes: &[],
};

/// Kinds of keys are told since this version, and another user since this.
const KINDS: &str = "2.2";
const USERS: &str = "2.10";

/// A key pair, with the stored facts that identify the pair across users.
#[derive(Default)]
pub(crate) struct KeyPair {
    /// Id of the user who created the pair. `None` if the stored data does not say.
    owner: Option<String>,
    /// The pair as the last create, import or update reported it.
    last_reported: Option<Value>,
}

/// The outcome of reading a key pair.
enum Lookup {
    Found(Value),
    Absent,
    /// The session's user cannot tell whether the pair exists.
    Hidden,
}

impl KeyPair {
    pub(crate) const TYPE_NAME: &'static str = "OS::Nova::KeyPair";

    /// The key pair of an instance. A pair that is not stored yet belongs to the session's user.
    pub(crate) fn of(cloud: &Cloud, prior: Prior<'_>) -> Self {
        let last_reported = last_reported(prior).cloned();
        let reported_user = || Some(last_reported.as_ref()?["user_id"].as_str()?.to_owned());
        let owner = match Location::stored(prior.private) {
            Some(location) => location.user.or_else(reported_user),
            None => cloud.session.catalog.user.clone(),
        };
        Self {
            owner,
            last_reported,
        }
    }

    /// The user to store with the pair.
    pub(crate) fn owner(&self) -> Option<String> {
        self.owner.clone()
    }

    /// Splits a physical id into the pair's user, if known, and its name.
    fn address<'a>(&'a self, id: &'a str) -> (Option<&'a str>, &'a str) {
        match id.split_once(OF) {
            Some((user, name)) => (Some(user), name),
            None => (self.owner.as_deref(), id),
        }
    }

    async fn lookup(&self, call: &Call<'_>, id: &str) -> Result<Lookup, Failure> {
        let (user, name) = self.address(id);
        let ask = for_user(
            call,
            Ask::get(Service::Compute, PAIR.collection.of(name)),
            user,
        );
        let is_own = user == call.cloud.session.catalog.user.as_deref();
        let answer = call.cloud.exchange(ask).await?;
        if !is_own && answer.status == StatusCode::FORBIDDEN {
            return Ok(Lookup::Hidden);
        }
        // A Nova that ignores `user_id` searches the caller's pairs. Its error names that user.
        let searched_owner = is_own || user.is_some_and(|user| answer.message().contains(user));
        let Some(mut body) = answer.found()? else {
            return Ok(match searched_owner {
                true => Lookup::Absent,
                false => Lookup::Hidden,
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
        Ok(match is_owners {
            true => Lookup::Found(pair),
            false => Lookup::Hidden,
        })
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

/// Between a user and the name of a pair; neither has one within.
const OF: char = '/';

/// The id of the pair that is declared.
async fn id_of(call: &Call<'_>, properties: &Values) -> Result<String, Failure> {
    let name = text(properties, "name");
    let user = properties.get("user").cloned().unwrap_or_default();
    let user = ids(call, Named::User, &user).await?;
    Ok(match user.as_str() {
        None | Some("") => name.to_owned(),
        Some(user) => format!("{user}{OF}{name}"),
    })
}

/// A pair as it is known here.
fn known(mut pair: Value, id: &str) -> Value {
    pair["id"] = id.into();
    if id.contains(OF) {
        pair[REFERENCE] = pair["name"].clone();
    }
    pair
}

/// Addresses a request to the pairs of `user`, unless that is the session's own user.
fn for_user<'a>(call: &Call<'_>, ask: Ask<'a>, user: Option<&str>) -> Ask<'a> {
    let caller = call.cloud.session.catalog.user.as_deref();
    let Some(user) = user.filter(|user| Some(*user) != caller) else {
        return ask;
    };
    let path = format!("{}?user_id={}", ask.path, in_query(user));
    Ask { path, ..ask }.at(USERS)
}

#[async_trait]
impl ResourceType for KeyPair {
    fn object(&self) -> &Object {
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

    async fn create(&self, call: &Call<'_>, properties: &Values) -> Result<Value, Failure> {
        let mut private_key = Value::Null;
        let public_key = match text(properties, "public_key").trim() {
            "" => {
                let pair = PrivateKey::from(Ed25519Keypair::from_seed(&rand::random()));
                let written = |error: ssh_key::Error| {
                    Failure::refused(format!("a key pair can't be written: {error}"))
                };
                private_key = pair
                    .to_openssh(ssh_key::LineEnding::LF)
                    .map_err(written)?
                    .as_str()
                    .into();
                pair.public_key().to_openssh().map_err(written)?
            }
            given => given.to_owned(),
        };
        let mut body = json!({
            "name": text(properties, "name"),
            "public_key": format!("{public_key} {}", mark::text(call.ctx)),
        });
        let mut version = None;
        if let Some(kind) = properties.get("type") {
            body["type"] = kind.clone();
            version = Some(KINDS);
        }
        let id = id_of(call, properties).await?;
        if let Some((user, _)) = id.split_once(OF) {
            body["user_id"] = user.into();
            version = Some(USERS);
        }
        let body = json!({ "keypair": body });
        let ask = Ask::post(Service::Compute, PAIR.collection.path, &body);
        let mut made = call.done(Ask { version, ..ask }).await?["keypair"].take();
        if properties.get("save_private_key") == Some(&Value::Bool(true)) {
            made["private_key"] = private_key;
        }
        Ok(known(made, &id))
    }

    async fn look(&self, call: &Call<'_>, id: &str) -> Result<Option<Value>, Failure> {
        let pair = match self.lookup(call, id).await? {
            Lookup::Found(pair) => pair,
            Lookup::Absent => return Ok(None),
            // Key pairs are immutable, so the stored copy is accurate while the pair exists.
            Lookup::Hidden => self.last_reported.clone().ok_or_else(|| self.hidden(id))?,
        };
        Ok(Some(known(pair, id)))
    }

    async fn delete(&self, call: &Call<'_>, id: &str, _kept: Option<&Kept>) -> Result<(), Failure> {
        match self.lookup(call, id).await? {
            Lookup::Found(_) => {}
            Lookup::Absent => return Ok(()),
            Lookup::Hidden => return Err(self.hidden(id)),
        }
        let (user, name) = self.address(id);
        let ask = Ask::delete(Service::Compute, PAIR.collection.of(name));
        let ask = for_user(call, ask, user);
        call.cloud.ask(call.ctx, ask).await?.found().map(drop)
    }

    async fn find(
        &self,
        call: &Call<'_>,
        properties: Option<&Values>,
    ) -> Result<Option<String>, Failure> {
        let properties = properties.ok_or_else(|| {
            Failure::cannot_tell("the name of the key pair is not known any more: look whether it is there, and say so")
        })?;
        let id = id_of(call, properties).await?;
        let found = self.look(call, &id).await?;
        let is_own = |pair: &Value| {
            let key = pair["public_key"].as_str().unwrap_or_default();
            key.trim_end().ends_with(&mark::text(call.ctx))
        };
        if found.as_ref().is_none_or(|pair| !is_own(pair)) {
            return Ok(None);
        }
        if text(properties, "public_key").is_empty() {
            // Its private key went with the answer: nobody can use it.
            self.delete(call, &id, None).await?;
            return Ok(None);
        }
        Ok(Some(id))
    }

    fn seen(&self, object: &Value, property: &str) -> Option<Value> {
        (property == "public_key").then(|| object["public_key"].clone())
    }

    fn keeps(&self, object: &Value, _properties: &Values, before: Option<&Kept>) -> Value {
        match &object["private_key"] {
            Value::Null => before.map(|kept| kept.own.clone()).unwrap_or_default(),
            private_key => private_key.clone(),
        }
    }

    async fn attributes(
        &self,
        _call: &Call<'_>,
        object: &Value,
        kept: &Kept,
    ) -> Result<Values, Failure> {
        let mut told = Values::new();
        let public_key = object["public_key"].as_str().unwrap_or_default();
        told.insert("public_key".to_owned(), mark::without(public_key).into());
        told.insert(
            "private_key".to_owned(),
            kept.own.as_str().unwrap_or_default().into(),
        );
        Ok(told)
    }

    fn is_import_alias(&self, given: &str, id: &str) -> bool {
        id.split_once(OF).is_some_and(|(_, name)| name == given)
    }

    async fn import_id(
        &self,
        call: &Call<'_>,
        given: &str,
        properties: &Values,
    ) -> Result<Option<String>, Failure> {
        // Heat exports the name alone, also for a key pair of another user.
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
        let pair = self.look(call, &id).await?.unwrap_or_default();
        let comment = json!({ "description": pair["public_key"].as_str().map(str::trim_end) });
        let owner = Mark::Description.instance_on(&comment);
        let is_left = owner
            .is_some_and(|it| it == call.ctx.instance_id || call.ctx.is_of_another_cluster(it));
        Ok(Leftovers::Identified(is_left.then_some(id)))
    }
}
