//! `OS::Nova::Flavor`: for administrators. Its id is made from the instance, so a lost one is found by that.

use std::collections::BTreeSet;

use anneal_provider::value::as_text;
use anneal_provider::{Failure, TypeSchema, Values, physical_name};
use async_trait::async_trait;
use serde_json::{Value, json};

use crate::cloud::Service;
use crate::cloud::exchange::{Ask, in_query};
use crate::cloud::listing::Collection;
use crate::object::access::{Access, projects};
use crate::object::compare::{Compared, by_access, by_fields, mismatch};
use crate::object::mark::Mark;
use crate::object::row::{Field, Object, attributes, fields, id, named_and_marked, seen};
use crate::object::{Call, Change, Kept, ResourceType};

/// Flavors have a description, in which the mark stands, since this version.
const DESCRIBED: &str = "2.55";

const FLAVOR: Object = Object {
    type_name: "OS::Nova::Flavor",
    collection: Collection {
        service: Service::Compute,
        path: "flavors",
        key: "flavor",
        list_key: "flavors",
        details: "flavors/detail",
        takes_ids: false,
        version: Some(DESCRIBED),
    },
    mark: Mark::Description,
    status: None,
    fields: &[
        Field::renamed("flavorid", "id"),
        Field::renamed("ephemeral", "OS-FLV-EXT-DATA:ephemeral"),
        Field::renamed("is_public", "os-flavor-access:is_public"),
        Field::apart("extra_specs"),
        Field::apart("tenants"),
    ],
    attributes: &[("is_public", "os-flavor-access:is_public")],
};

/// A flavor.
pub(super) struct Flavor;

fn known_as(call: &Call<'_>, properties: &Values) -> String {
    let given = properties.get("flavorid").and_then(Value::as_str);
    given.map_or_else(|| physical_name(call.ctx), str::to_owned)
}

#[async_trait]
impl ResourceType for Flavor {
    fn object(&self) -> &Object {
        &FLAVOR
    }

    fn complete_schema(&self, schema: &mut TypeSchema) {
        schema.may_share_name = true;
    }

    async fn create(&self, call: &Call<'_>, properties: &Values) -> Result<Value, Failure> {
        let mut body = fields(call, &FLAVOR, properties, None).await?;
        body.insert("id".to_owned(), known_as(call, properties).into());
        named_and_marked(call, &FLAVOR, properties, &mut body);
        let body = json!({ "flavor": body });
        let ask = Ask::post(Service::Compute, "flavors", &body).at(DESCRIBED);
        Ok(call.done(ask).await?["flavor"].take())
    }

    async fn complete(
        &self,
        call: &Call<'_>,
        object: &Value,
        properties: &Values,
        changed: &BTreeSet<String>,
        _before: Option<&Kept>,
    ) -> Result<Option<Value>, Failure> {
        let flavor = in_query(id(object)?);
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
    ) -> Result<Change, Failure> {
        // What can change is beside the flavor.
        Ok(Change::Made)
    }

    async fn find(
        &self,
        call: &Call<'_>,
        properties: Option<&Values>,
    ) -> Result<Option<String>, Failure> {
        let Some(properties) = properties else {
            return crate::object::mark::find(self, call, None).await;
        };
        let known = known_as(call, properties);
        let found = self.look(call, &known).await?;
        Ok(found
            .filter(|flavor| FLAVOR.mark.is_on(call.ctx, flavor))
            .map(|_| known))
    }

    fn seen(&self, object: &Value, property: &str) -> Option<Value> {
        match property {
            "swap" if object["swap"] == "" => Some(0.into()),
            _ => seen(&FLAVOR, object, property),
        }
    }

    async fn attributes(
        &self,
        call: &Call<'_>,
        object: &Value,
        _kept: &crate::object::Kept,
    ) -> Result<Values, Failure> {
        let mut told = attributes(&FLAVOR, object);
        let path = format!("flavors/{}/os-extra_specs", in_query(id(object)?));
        let specs = call.done(Ask::get(Service::Compute, path)).await?;
        told.insert("extra_specs".to_owned(), specs["extra_specs"].clone());
        Ok(told)
    }

    async fn compare(
        &self,
        call: &Call<'_>,
        object: &Value,
        properties: &Values,
        name: &str,
    ) -> Compared {
        match (name, properties.get(name)) {
            ("tenants", _) => by_access(&ACCESS, call, object, properties, name).await,
            ("extra_specs", Some(declared)) => {
                let path = format!("flavors/{}/os-extra_specs", in_query(id(object)?));
                let response = call.done(Ask::get(Service::Compute, path)).await?;
                Ok(mismatch(name, declared, &response[name]))
            }
            _ => by_fields(self, call, object, properties, name).await,
        }
    }

    async fn write_mark(&self, call: &Call<'_>, object: &Value) -> Result<(), Failure> {
        let description = FLAVOR.mark.without("description", &object["description"]);
        let mut body = Values::from_iter([("description".to_owned(), description)]);
        FLAVOR.mark.put(call.ctx, &mut body);
        let body = json!({ "flavor": body });
        let request = Ask::put(Service::Compute, FLAVOR.collection.of(id(object)?), &body);
        call.done(request.at(DESCRIBED)).await.map(drop)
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
    let there = call.done(Ask::get(Service::Compute, path.clone())).await?;
    for key in there["extra_specs"]
        .as_object()
        .into_iter()
        .flatten()
        .map(|(key, _)| key)
    {
        if !wanted.contains_key(key) {
            let ask = Ask::delete(Service::Compute, format!("{path}/{}", in_query(key)));
            call.cloud.ask(call.ctx, ask).await?.found()?;
        }
    }
    if !wanted.is_empty() {
        let body = json!({ "extra_specs": wanted });
        call.done(Ask::post(Service::Compute, path, &body)).await?;
    }
    Ok(())
}

fn is_private(properties: &Values) -> bool {
    properties.get("is_public") == Some(&Value::Bool(false))
}

const ACCESS: Access = Access {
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
        // A flavor of nobody would be of no use.
        wanted.extend(call.cloud.project_id());
    }
    ACCESS.put(call, flavor, &wanted).await
}
