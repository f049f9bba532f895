//! `OS::Cinder::QoSSpecs` and `QoSAssociation`: how well volumes are served, and those of which types. For administrators.

use std::collections::BTreeSet;

use anneal_provider::{Failure, Values};
use async_trait::async_trait;
use serde_json::{Value, json};

use crate::cloud::Service;
use crate::cloud::exchange::{Ask, in_query};
use crate::cloud::find::Named;
use crate::cloud::listing::Collection;
use crate::joined::{Joins, TARGET};
use crate::object::compare::{Compared, by_fields, mismatch};
use crate::object::mark::{KEY, Mark};
use crate::object::row::{Field, Object, fields, id, ids, named, texts};
use crate::object::{Call, Change, Kept, ResourceType};

const FIELDS: &[Field] = &[Field::entries("specs")];

const fn row(type_name: &'static str) -> Object {
    Object {
        type_name,
        collection: Collection::plain(Service::Volume, "qos-specs", "qos_specs", "qos_specs"),
        mark: Mark::None,
        status: None,
        fields: FIELDS,
        attributes: &[],
    }
}

const SPECS: Object = row("OS::Cinder::QoSSpecs");
const ASSOCIATION: Object = Object {
    fields: &[Field::id_of("qos_specs", TARGET, Named::QosSpecs)],
    ..row("OS::Cinder::QoSAssociation")
};

/// QoS specs. Drivers read their keys, so the mark is one of those only until the specs are known.
pub(super) struct QosSpecs;

async fn delete_keys(call: &Call<'_>, id: &str, keys: &[&str]) -> Result<(), Failure> {
    if keys.is_empty() {
        return Ok(());
    }
    let body = json!({ "keys": keys });
    let path = format!("{}/delete_keys", SPECS.collection.of(id));
    call.done(Ask::put(Service::Volume, path, &body))
        .await
        .map(drop)
}

#[async_trait]
impl ResourceType for QosSpecs {
    fn object(&self) -> &Object {
        &SPECS
    }

    async fn create(&self, call: &Call<'_>, properties: &Values) -> Result<Value, Failure> {
        let mut body = fields(call, &SPECS, properties, None).await?;
        named(call, properties, &mut body);
        body.insert(KEY.to_owned(), call.ctx.instance_id.clone().into());
        let body = json!({ "qos_specs": body });
        let ask = Ask::post(Service::Volume, SPECS.collection.path, &body);
        Ok(call.done(ask).await?["qos_specs"].take())
    }

    async fn complete(
        &self,
        call: &Call<'_>,
        object: &Value,
        _properties: &Values,
        _changed: &BTreeSet<String>,
        _before: Option<&Kept>,
    ) -> Result<Option<Value>, Failure> {
        if object["specs"].get(KEY).is_none() {
            return Ok(None);
        }
        delete_keys(call, id(object)?, &[KEY]).await?;
        let mut object = object.clone();
        if let Some(specs) = object["specs"].as_object_mut() {
            specs.remove(KEY);
        }
        Ok(Some(object))
    }

    fn is_complete(&self, _object: &Value, _properties: &Values) -> bool {
        false
    }

    async fn change(
        &self,
        call: &Call<'_>,
        object: &Value,
        properties: &Values,
        _changed: &BTreeSet<String>,
    ) -> Result<Change, Failure> {
        let wanted = fields(call, &SPECS, properties, Some(&["specs".to_owned()].into())).await?;
        let there = object["specs"].as_object().into_iter().flatten();
        let gone = there
            .map(|(key, _)| key.as_str())
            .filter(|key| !wanted.contains_key(*key));
        let gone: Vec<&str> = gone.collect();
        delete_keys(call, id(object)?, &gone).await?;
        if !wanted.is_empty() {
            let body = json!({ "qos_specs": wanted });
            let path = SPECS.collection.of(id(object)?);
            call.done(Ask::put(Service::Volume, path, &body)).await?;
        }
        Ok(Change::Made)
    }

    async fn find(
        &self,
        call: &Call<'_>,
        properties: Option<&Values>,
    ) -> Result<Option<String>, Failure> {
        let all = call.cloud.all(&SPECS.collection, "").await?;
        let own = all
            .iter()
            .find(|specs| specs["specs"][KEY] == call.ctx.instance_id);
        if let Some(own) = own {
            return Ok(Some(id(own)?.to_owned()));
        }
        let mut names = Values::new();
        named(call, properties.unwrap_or(&Values::new()), &mut names);
        let called_so = all.iter().find(|specs| specs["name"] == names["name"]);
        match called_so {
            Some(specs) if properties.is_some_and(|given| given.contains_key("name")) => {
                let message = format!(
                    "there are QoS specs called {}, and nothing tells whose they are: say whether they are this resource's",
                    specs["name"]
                );
                Err(Failure::cannot_tell(message))
            }
            Some(specs) => Ok(Some(id(specs)?.to_owned())),
            None => Ok(None),
        }
    }

    fn seen(&self, object: &Value, property: &str) -> Option<Value> {
        match property {
            "specs" => {
                let mut specs = object["specs"].clone();
                // Which side heeds them stands beside them.
                specs["consumer"] = object["consumer"].clone();
                Some(specs)
            }
            _ => crate::object::row::seen(&SPECS, object, property),
        }
    }

    async fn compare(
        &self,
        call: &Call<'_>,
        object: &Value,
        properties: &Values,
        name: &str,
    ) -> Compared {
        match (name, properties.get(name), self.seen(object, name)) {
            ("specs", Some(declared), Some(found)) => Ok(mismatch(name, declared, &found)),
            _ => by_fields(self, call, object, properties, name).await,
        }
    }
}

/// The volume types that QoS specs hold for.
pub(super) struct QosAssociation;

impl QosAssociation {
    async fn act(call: &Call<'_>, act: &str, specs: &str, kind: &str) -> Result<(), Failure> {
        let place = SPECS.collection.of(specs);
        let path = format!("{place}/{act}?vol_type_id={}", in_query(kind));
        let ask = Ask::get(Service::Volume, path);
        let answer = call.cloud.ask(call.ctx, ask).await?;
        match act {
            "disassociate" => answer.found().map(drop),
            _ => answer.done().map(drop),
        }
    }
}

#[async_trait]
impl Joins for QosAssociation {
    fn object(&self) -> &Object {
        &ASSOCIATION
    }

    fn property(&self) -> &'static str {
        "volume_types"
    }

    fn has_random_heat_id(&self) -> bool {
        true
    }

    async fn target(&self, call: &Call<'_>, properties: &Values) -> Result<String, Failure> {
        let called = properties.get("qos_specs").cloned().unwrap_or_default();
        let specs = ids(call, Named::QosSpecs, &called).await?;
        Ok(specs.as_str().unwrap_or_default().to_owned())
    }

    async fn wanted(
        &self,
        call: &Call<'_>,
        properties: &Values,
    ) -> Result<BTreeSet<String>, Failure> {
        let declared = properties.get("volume_types").cloned().unwrap_or_default();
        Ok(texts(Some(&ids(call, Named::VolumeType, &declared).await?)))
    }

    async fn there(
        &self,
        call: &Call<'_>,
        target: &str,
    ) -> Result<Option<BTreeSet<String>>, Failure> {
        let path = format!("{}/associations", SPECS.collection.of(target));
        let ask = Ask::get(Service::Volume, path);
        let found = call.cloud.ask(call.ctx, ask).await?.found()?;
        Ok(found.map(|found| {
            let kinds = found["qos_associations"].as_array().into_iter().flatten();
            let id = |kind: &Value| kind["id"].as_str().map(str::to_owned);
            kinds.filter_map(id).collect()
        }))
    }

    async fn join(&self, call: &Call<'_>, target: &str, one: &str) -> Result<(), Failure> {
        Self::act(call, "associate", target, one).await
    }

    async fn part(&self, call: &Call<'_>, target: &str, one: &str) -> Result<(), Failure> {
        Self::act(call, "disassociate", target, one).await
    }
}
