//! `OS::Cinder::QoSSpecs` and `OS::Cinder::QoSAssociation`: quality-of-service settings and their
//! association with volume types. Requires the admin role.

use std::collections::BTreeSet;

use anneal_provider_core::{Failure, Values};
use async_trait::async_trait;
use serde_json::{Value, json};

use crate::cloud::Service;
use crate::cloud::exchange::{ServiceRequest, url_encode};
use crate::cloud::find::ReferenceKind;
use crate::cloud::listing::Collection;
use crate::link_set::{LinkSet, TARGET};
use crate::object::compare::{Comparison, by_fields, mismatch};
use crate::object::descriptor::{
    Field, TypeDescriptor, fields, id, resolve_ids, set_name, string_set,
};
use crate::object::tag::{KEY, TagLocation};
use crate::object::{Call, ObjectRecord, ResourceType, UpdateOutcome};

const FIELDS: &[Field] = &[Field::entries("specs")];

const fn row(type_name: &'static str) -> TypeDescriptor {
    TypeDescriptor {
        type_name,
        collection: Collection::plain(Service::Volume, "qos-specs", "qos_specs", "qos_specs"),
        tag: TagLocation::None,
        status: None,
        fields: FIELDS,
        attributes: &[],
    }
}

const SPECS: TypeDescriptor = row("OS::Cinder::QoSSpecs");
const ASSOCIATION: TypeDescriptor = TypeDescriptor {
    fields: &[Field::id_of("qos_specs", TARGET, ReferenceKind::QosSpecs)],
    ..row("OS::Cinder::QoSAssociation")
};

/// The `OS::Cinder::QoSSpecs` type. The create request stores the ownership tag as an extra key in
/// `specs`. Storage drivers interpret those keys, so the tag is removed as soon as the object's ID
/// is known.
pub(super) struct QosSpecs;

async fn delete_keys(call: &Call<'_>, id: &str, keys: &[&str]) -> Result<(), Failure> {
    if keys.is_empty() {
        return Ok(());
    }
    let body = json!({ "keys": keys });
    let path = format!("{}/delete_keys", SPECS.collection.object_path(id));
    call.send(ServiceRequest::put(Service::Volume, path, &body))
        .await
        .map(drop)
}

#[async_trait]
impl ResourceType for QosSpecs {
    fn descriptor(&self) -> &TypeDescriptor {
        &SPECS
    }

    async fn create(&self, call: &Call<'_>, properties: &Values) -> Result<Value, Failure> {
        let mut body = fields(call, &SPECS, properties, None).await?;
        set_name(call, properties, &mut body);
        body.insert(KEY.to_owned(), call.ctx.instance_id.clone().into());
        let body = json!({ "qos_specs": body });
        let request = ServiceRequest::post(Service::Volume, SPECS.collection.path, &body);
        Ok(call.send(request).await?["qos_specs"].take())
    }

    async fn complete(
        &self,
        call: &Call<'_>,
        object: &Value,
        _properties: &Values,
        _changed: &BTreeSet<String>,
        _before: Option<&ObjectRecord>,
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
    ) -> Result<UpdateOutcome, Failure> {
        let wanted = fields(call, &SPECS, properties, Some(&["specs".to_owned()].into())).await?;
        let existing = object["specs"].as_object().into_iter().flatten();
        let gone = existing
            .map(|(key, _)| key.as_str())
            .filter(|key| !wanted.contains_key(*key));
        let gone: Vec<&str> = gone.collect();
        delete_keys(call, id(object)?, &gone).await?;
        if !wanted.is_empty() {
            let body = json!({ "qos_specs": wanted });
            let path = SPECS.collection.object_path(id(object)?);
            call.send(ServiceRequest::put(Service::Volume, path, &body))
                .await?;
        }
        Ok(UpdateOutcome::Applied)
    }

    async fn find(
        &self,
        call: &Call<'_>,
        properties: Option<&Values>,
    ) -> Result<Option<String>, Failure> {
        let all = call.cloud.list_all(&SPECS.collection, "").await?;
        let own = all
            .iter()
            .find(|specs| specs["specs"][KEY] == call.ctx.instance_id);
        if let Some(own) = own {
            return Ok(Some(id(own)?.to_owned()));
        }
        let mut names = Values::new();
        set_name(call, properties.unwrap_or(&Values::new()), &mut names);
        let same_name = all.iter().find(|specs| specs["name"] == names["name"]);
        match same_name {
            Some(specs) if properties.is_some_and(|given| given.contains_key("name")) => {
                let message = format!(
                    "QoS specs named {} exist but have no ownership tag; check whether they \
                     belong to this resource, then run `anneal resource resolve`",
                    specs["name"]
                );
                Err(Failure::cannot_tell(message))
            }
            Some(specs) => Ok(Some(id(specs)?.to_owned())),
            None => Ok(None),
        }
    }

    fn observed_value(&self, object: &Value, property: &str) -> Option<Value> {
        match property {
            "specs" => {
                let mut specs = object["specs"].clone();
                // Cinder reports `consumer` as a top-level field instead of inside `specs`.
                specs["consumer"] = object["consumer"].clone();
                Some(specs)
            }
            _ => crate::object::descriptor::field_value(&SPECS, object, property),
        }
    }

    async fn compare(
        &self,
        call: &Call<'_>,
        object: &Value,
        properties: &Values,
        name: &str,
    ) -> Comparison {
        match (
            name,
            properties.get(name),
            self.observed_value(object, name),
        ) {
            ("specs", Some(declared), Some(found)) => Ok(mismatch(name, declared, &found)),
            _ => by_fields(self, call, object, properties, name).await,
        }
    }
}

/// Associates QoS specs with volume types.
pub(super) struct QosAssociation;

impl QosAssociation {
    async fn send_action(
        call: &Call<'_>,
        act: &str,
        specs: &str,
        kind: &str,
    ) -> Result<(), Failure> {
        let specs_path = SPECS.collection.object_path(specs);
        let path = format!("{specs_path}/{act}?vol_type_id={}", url_encode(kind));
        let request = ServiceRequest::get(Service::Volume, path);
        let response = call.cloud.execute(call.ctx, request).await?;
        match act {
            "disassociate" => response.into_optional_body().map(drop),
            _ => response.into_body().map(drop),
        }
    }
}

#[async_trait]
impl LinkSet for QosAssociation {
    fn descriptor(&self) -> &TypeDescriptor {
        &ASSOCIATION
    }

    fn property(&self) -> &'static str {
        "volume_types"
    }

    fn has_random_heat_id(&self) -> bool {
        true
    }

    async fn target(&self, call: &Call<'_>, properties: &Values) -> Result<String, Failure> {
        let reference = properties.get("qos_specs").cloned().unwrap_or_default();
        let specs = resolve_ids(call, ReferenceKind::QosSpecs, &reference).await?;
        Ok(specs.as_str().unwrap_or_default().to_owned())
    }

    async fn declared_links(
        &self,
        call: &Call<'_>,
        properties: &Values,
    ) -> Result<BTreeSet<String>, Failure> {
        let declared = properties.get("volume_types").cloned().unwrap_or_default();
        Ok(string_set(Some(
            &resolve_ids(call, ReferenceKind::VolumeType, &declared).await?,
        )))
    }

    async fn existing_links(
        &self,
        call: &Call<'_>,
        target: &str,
    ) -> Result<Option<BTreeSet<String>>, Failure> {
        let path = format!("{}/associations", SPECS.collection.object_path(target));
        let request = ServiceRequest::get(Service::Volume, path);
        let found = call
            .cloud
            .execute(call.ctx, request)
            .await?
            .into_optional_body()?;
        Ok(found.map(|found| {
            let kinds = found["qos_associations"].as_array().into_iter().flatten();
            let id = |kind: &Value| kind["id"].as_str().map(str::to_owned);
            kinds.filter_map(id).collect()
        }))
    }

    async fn add_link(
        &self,
        call: &Call<'_>,
        target: &str,
        volume_type: &str,
    ) -> Result<(), Failure> {
        Self::send_action(call, "associate", target, volume_type).await
    }

    async fn remove_link(
        &self,
        call: &Call<'_>,
        target: &str,
        volume_type: &str,
    ) -> Result<(), Failure> {
        Self::send_action(call, "disassociate", target, volume_type).await
    }
}
