//! `OS::Cinder::EncryptedVolumeType`: how volumes of a type are encrypted. A type has one such object or none, so it is known as the
//! type. For administrators.

use std::collections::BTreeSet;

use anneal_provider::{Failure, Values};
use async_trait::async_trait;
use serde_json::{Value, json};

use crate::cloud::Service;
use crate::cloud::exchange::Ask;
use crate::cloud::find::Named;
use crate::cloud::listing::Collection;
use crate::flow::{link_id, names_only};
use crate::object::Leftovers;
use crate::object::mark::{Mark, known};
use crate::object::row::{Field, Object, fields, id, ids};
use crate::object::{Call, Change, Kept, ResourceType};

const ENCRYPTION: Object = Object {
    type_name: "OS::Cinder::EncryptedVolumeType",
    collection: Collection::plain(Service::Volume, "types", "encryption", ""),
    mark: Mark::None,
    status: None,
    fields: &[Field::apart("volume_type"), Field::or_null("cipher")],
    attributes: &[],
};

/// The encryption of a volume type.
pub(super) struct EncryptedVolumeType;

async fn kind(call: &Call<'_>, properties: &Values) -> Result<String, Failure> {
    let called = properties.get("volume_type").cloned().unwrap_or_default();
    let kind = ids(call, Named::VolumeType, &called).await?;
    Ok(kind.as_str().unwrap_or_default().to_owned())
}

fn place(kind: &str) -> String {
    format!("{}/encryption", ENCRYPTION.collection.of(kind))
}

#[async_trait]
impl ResourceType for EncryptedVolumeType {
    fn object(&self) -> &Object {
        &ENCRYPTION
    }

    async fn create(&self, call: &Call<'_>, properties: &Values) -> Result<Value, Failure> {
        let kind = kind(call, properties).await?;
        let body = json!({ "encryption": fields(call, &ENCRYPTION, properties, None).await? });
        let ask = Ask::post(Service::Volume, place(&kind), &body);
        let mut made = call.done(ask).await?["encryption"].take();
        made["id"] = kind.into();
        Ok(made)
    }

    async fn change(
        &self,
        call: &Call<'_>,
        object: &Value,
        properties: &Values,
        _changed: &BTreeSet<String>,
    ) -> Result<Change, Failure> {
        let body = json!({ "encryption": fields(call, &ENCRYPTION, properties, None).await? });
        let own = object["encryption_id"].as_str().unwrap_or_default();
        let path = format!("{}/{own}", place(id(object)?));
        call.done(Ask::put(Service::Volume, path, &body)).await?;
        Ok(Change::Made)
    }

    async fn delete(&self, call: &Call<'_>, id: &str, _kept: Option<&Kept>) -> Result<(), Failure> {
        let Some(there) = self.look(call, id).await? else {
            return Ok(());
        };
        let own = there["encryption_id"].as_str().unwrap_or_default();
        let ask = Ask::delete(Service::Volume, format!("{}/{own}", place(id)));
        call.cloud.ask(call.ctx, ask).await?.found().map(drop)
    }

    async fn look(&self, call: &Call<'_>, id: &str) -> Result<Option<Value>, Failure> {
        let ask = Ask::get(Service::Volume, place(id));
        let found = call.cloud.ask(call.ctx, ask).await?.found()?;
        let found = found.filter(|found| found["encryption_id"].is_string());
        Ok(found.map(|mut found| {
            found["id"] = id.into();
            found
        }))
    }

    async fn find(
        &self,
        call: &Call<'_>,
        properties: Option<&Values>,
    ) -> Result<Option<String>, Failure> {
        let kind = kind(call, known(properties)?).await?;
        Ok(self.look(call, &kind).await?.map(|_| kind))
    }

    fn is_import_alias(&self, given: &str, id: &str) -> bool {
        names_only(given, id)
    }

    async fn import_id(
        &self,
        call: &Call<'_>,
        given: &str,
        properties: &Values,
    ) -> Result<Option<String>, Failure> {
        link_id(self, call, given, properties).await
    }

    async fn leftovers(&self, call: &Call<'_>, properties: &Values) -> Result<Leftovers, Failure> {
        Ok(Leftovers::Identified(
            self.find(call, Some(properties)).await?,
        ))
    }
}
