//! `OS::Nova::Flavor`. Requires the admin role.
//!
//! The flavor ID is known in advance: the template sets it, or Anneal derives it from the resource
//! instance. If the create response is lost, the flavor can therefore be looked up by ID.

use std::collections::BTreeSet;

use anneal_provider_core::value::as_text;
use anneal_provider_core::{Failure, TypeSchema, Values, physical_name};
use async_trait::async_trait;
use serde_json::{Value, json};

use crate::cloud::Service;
use crate::cloud::exchange::{ServiceRequest, url_encode};
use crate::cloud::listing::Collection;
use crate::object::access::{AccessApi, projects};
use crate::object::compare::{Comparison, by_access, by_fields, mismatch};
use crate::object::descriptor::{
    Field, TypeDescriptor, attributes, field_value, fields, id, set_name_and_tag,
};
use crate::object::tag::TagLocation;
use crate::object::{Call, ObjectRecord, ResourceType, UpdateOutcome};

/// First Nova microversion with flavor descriptions, which hold the ownership tag.
const DESCRIPTION_VERSION: &str = "2.55";

const FLAVOR: TypeDescriptor = TypeDescriptor {
    type_name: "OS::Nova::Flavor",
    collection: Collection {
        service: Service::Compute,
        path: "flavors",
        key: "flavor",
        list_key: "flavors",
        details: "flavors/detail",
        takes_ids: false,
        version: Some(DESCRIPTION_VERSION),
    },
    tag: TagLocation::Description,
    status: None,
    fields: &[
        Field::renamed("flavorid", "id"),
        Field::renamed("ephemeral", "OS-FLV-EXT-DATA:ephemeral"),
        Field::renamed("is_public", "os-flavor-access:is_public"),
        Field::custom("extra_specs"),
        Field::custom("tenants"),
    ],
    attributes: &[("is_public", "os-flavor-access:is_public")],
};

/// The `flavorid` that asks for a generated ID.
const AUTOMATIC_ID: &str = "auto";

pub(super) struct Flavor;

fn flavor_id(call: &Call<'_>, properties: &Values) -> String {
    let given = properties.get("flavorid").and_then(Value::as_str);
    let given = given.filter(|id| *id != AUTOMATIC_ID);
    given.map_or_else(|| physical_name(call.ctx), str::to_owned)
}

#[async_trait]
impl ResourceType for Flavor {
    fn descriptor(&self) -> &TypeDescriptor {
        &FLAVOR
    }

    fn complete_schema(&self, schema: &mut TypeSchema) {
        schema.may_share_name = true;
    }

    async fn create(&self, call: &Call<'_>, properties: &Values) -> Result<Value, Failure> {
        let mut body = fields(call, &FLAVOR, properties, None).await?;
        body.insert("id".to_owned(), flavor_id(call, properties).into());
        set_name_and_tag(call, &FLAVOR, properties, &mut body);
        let body = json!({ "flavor": body });
        let request = ServiceRequest::post(Service::Compute, "flavors", &body)
            .with_version(DESCRIPTION_VERSION);
        Ok(call.send(request).await?["flavor"].take())
    }

    async fn complete(
        &self,
        call: &Call<'_>,
        object: &Value,
        properties: &Values,
        changed: &BTreeSet<String>,
        _before: Option<&ObjectRecord>,
    ) -> Result<Option<Value>, Failure> {
        let flavor = url_encode(id(object)?);
        if changed.contains("extra_specs") {
            put_specs(call, &flavor, properties).await?;
        }
        if changed.contains("tenants") {
            put_tenants(call, &flavor, properties).await?;
        }
        Ok(None)
    }

    fn is_complete(&self, _object: &Value, properties: &Values) -> bool {
        !properties.contains_key("extra_specs") && !is_private(properties)
    }

    async fn change(
        &self,
        _call: &Call<'_>,
        _object: &Value,
        _properties: &Values,
        _changed: &BTreeSet<String>,
    ) -> Result<UpdateOutcome, Failure> {
        // No request is needed here. Only extra specs and project access can change in place, and
        // the `complete` step applies both after this method returns.
        Ok(UpdateOutcome::Applied)
    }

    async fn find(
        &self,
        call: &Call<'_>,
        properties: Option<&Values>,
    ) -> Result<Option<String>, Failure> {
        let Some(properties) = properties else {
            return crate::object::tag::find(self, call, None).await;
        };
        let known = flavor_id(call, properties);
        let found = self.read(call, &known).await?;
        Ok(found
            .filter(|flavor| FLAVOR.tag.is_on(call.ctx, flavor))
            .map(|_| known))
    }

    fn observed_value(&self, object: &Value, property: &str) -> Option<Value> {
        match property {
            "swap" if object["swap"] == "" => Some(0.into()),
            _ => field_value(&FLAVOR, object, property),
        }
    }

    async fn attributes(
        &self,
        call: &Call<'_>,
        object: &Value,
        _record: &crate::object::ObjectRecord,
    ) -> Result<Values, Failure> {
        let mut values = attributes(&FLAVOR, object);
        let path = format!("flavors/{}/os-extra_specs", url_encode(id(object)?));
        let specs = call
            .send(ServiceRequest::get(Service::Compute, path))
            .await?;
        values.insert("extra_specs".to_owned(), specs["extra_specs"].clone());
        Ok(values)
    }

    async fn compare(
        &self,
        call: &Call<'_>,
        object: &Value,
        properties: &Values,
        name: &str,
    ) -> Comparison {
        match (name, properties.get(name)) {
            ("tenants", _) => by_access(&ACCESS, call, object, properties, name).await,
            ("flavorid", Some(declared)) if declared == AUTOMATIC_ID => Ok(None),
            ("extra_specs", Some(declared)) => {
                let path = format!("flavors/{}/os-extra_specs", url_encode(id(object)?));
                let response = call
                    .send(ServiceRequest::get(Service::Compute, path))
                    .await?;
                Ok(mismatch(name, declared, &response[name]))
            }
            _ => by_fields(self, call, object, properties, name).await,
        }
    }

    async fn write_tag(&self, call: &Call<'_>, object: &Value) -> Result<(), Failure> {
        let description = FLAVOR.tag.strip("description", &object["description"]);
        let mut body = Values::from_iter([("description".to_owned(), description)]);
        FLAVOR.tag.add_to(call.ctx, &mut body);
        let body = json!({ "flavor": body });
        let request = ServiceRequest::put(
            Service::Compute,
            FLAVOR.collection.object_path(id(object)?),
            &body,
        );
        call.send(request.with_version(DESCRIPTION_VERSION))
            .await
            .map(drop)
    }
}

async fn put_specs(call: &Call<'_>, flavor: &str, properties: &Values) -> Result<(), Failure> {
    let path = format!("flavors/{flavor}/os-extra_specs");
    let declared = properties.get("extra_specs").and_then(Value::as_object);
    let wanted: Values = declared
        .into_iter()
        .flatten()
        .map(|(key, value)| {
            (
                key.clone(),
                as_text(value).unwrap_or_else(|| value.to_string()).into(),
            )
        })
        .collect();
    let existing = call
        .send(ServiceRequest::get(Service::Compute, path.clone()))
        .await?;
    for key in existing["extra_specs"]
        .as_object()
        .into_iter()
        .flatten()
        .map(|(key, _)| key)
    {
        if !wanted.contains_key(key) {
            let request =
                ServiceRequest::delete(Service::Compute, format!("{path}/{}", url_encode(key)));
            call.cloud
                .execute(call.ctx, request)
                .await?
                .into_optional_body()?;
        }
    }
    if !wanted.is_empty() {
        let body = json!({ "extra_specs": wanted });
        call.send(ServiceRequest::post(Service::Compute, path, &body))
            .await?;
    }
    Ok(())
}

fn is_private(properties: &Values) -> bool {
    properties.get("is_public") == Some(&Value::Bool(false))
}

const ACCESS: AccessApi = AccessApi {
    service: Service::Compute,
    path: "flavors",
    list: "os-flavor-access",
    list_key: "flavor_access",
    project: "tenant",
    add: "addTenantAccess",
    remove: "removeTenantAccess",
};

async fn put_tenants(call: &Call<'_>, flavor: &str, properties: &Values) -> Result<(), Failure> {
    if !is_private(properties) {
        return Ok(());
    }
    let mut wanted = projects(call, properties, "tenants").await?;
    if wanted.is_empty() {
        // Default to the session's project, because a private flavor without projects is unusable.
        wanted.extend(call.cloud.project_id());
    }
    ACCESS.set_projects(call, flavor, &wanted).await
}
