//! `OS::Nova::HostAggregate`: a named group of compute hosts. Requires the admin role.

use std::collections::BTreeSet;

use anneal_provider_core::{Failure, Values};
use async_trait::async_trait;
use serde_json::{Value, json};

use crate::cloud::Service;
use crate::cloud::exchange::ServiceRequest;
use crate::cloud::listing::Collection;
use crate::object::descriptor::{Field, TypeDescriptor, id, string_set};
use crate::object::tag::TagLocation;
use crate::object::{Call, ObjectRecord, ResourceType};

const AGGREGATE: TypeDescriptor = TypeDescriptor {
    type_name: "OS::Nova::HostAggregate",
    collection: Collection::plain(Service::Compute, "os-aggregates", "aggregate", "aggregates"),
    tag: TagLocation::Name,
    status: None,
    fields: &[
        Field::or_null("availability_zone"),
        Field::custom("hosts"),
        Field::custom("metadata"),
    ],
    attributes: &[],
};

pub(super) struct HostAggregate;

async fn send_action(
    call: &Call<'_>,
    id: &str,
    act: &str,
    arguments: Value,
) -> Result<(), Failure> {
    let body = json!({ act: arguments });
    let path = format!("{}/action", AGGREGATE.collection.object_path(id));
    let request = ServiceRequest::post(Service::Compute, path, &body);
    let response = call.cloud.execute(call.ctx, request).await?;
    match act {
        "remove_host" => response.into_optional_body().map(drop),
        _ => response.into_body().map(drop),
    }
}

async fn put_hosts(
    call: &Call<'_>,
    aggregate: &Value,
    wanted: &BTreeSet<String>,
) -> Result<(), Failure> {
    let existing = string_set(aggregate.get("hosts"));
    for host in wanted.difference(&existing) {
        send_action(call, id(aggregate)?, "add_host", json!({ "host": host })).await?;
    }
    for host in existing.difference(wanted) {
        send_action(call, id(aggregate)?, "remove_host", json!({ "host": host })).await?;
    }
    Ok(())
}

/// Sets the declared metadata and removes keys that are no longer declared.
async fn put_metadata(
    call: &Call<'_>,
    aggregate: &Value,
    properties: &Values,
    before: Option<&ObjectRecord>,
) -> Result<(), Failure> {
    let declared = properties.get("metadata").and_then(Value::as_object);
    let mut metadata = declared.cloned().unwrap_or_default();
    let before = before.and_then(|record| record.own.as_object());
    for (key, _) in before.into_iter().flatten() {
        metadata.entry(key.clone()).or_insert(Value::Null);
    }
    if metadata.is_empty() {
        return Ok(());
    }
    let metadata = json!({ "metadata": metadata });
    send_action(call, id(aggregate)?, "set_metadata", metadata).await
}

#[async_trait]
impl ResourceType for HostAggregate {
    fn descriptor(&self) -> &TypeDescriptor {
        &AGGREGATE
    }

    async fn complete(
        &self,
        call: &Call<'_>,
        object: &Value,
        properties: &Values,
        changed: &BTreeSet<String>,
        before: Option<&ObjectRecord>,
    ) -> Result<Option<Value>, Failure> {
        if changed.contains("metadata") {
            put_metadata(call, object, properties, before).await?;
        }
        if changed.contains("hosts") {
            put_hosts(call, object, &string_set(properties.get("hosts"))).await?;
        }
        // Read the aggregate again, because the create response omits some fields.
        self.read(call, id(object)?).await
    }

    fn is_complete(&self, _object: &Value, _properties: &Values) -> bool {
        false
    }

    async fn delete(
        &self,
        call: &Call<'_>,
        id: &str,
        _record: Option<&ObjectRecord>,
    ) -> Result<(), Failure> {
        let Some(aggregate) = self.read(call, id).await? else {
            return Ok(());
        };
        // Nova refuses to delete an aggregate that still has hosts.
        put_hosts(call, &aggregate, &BTreeSet::new()).await?;
        let request =
            ServiceRequest::delete(Service::Compute, AGGREGATE.collection.object_path(id));
        call.cloud
            .execute(call.ctx, request)
            .await?
            .into_optional_body()
            .map(drop)
    }

    fn type_data(
        &self,
        _object: &Value,
        properties: &Values,
        _before: Option<&ObjectRecord>,
    ) -> Value {
        properties.get("metadata").cloned().unwrap_or_default()
    }

    fn observed_value(&self, object: &Value, property: &str) -> Option<Value> {
        match property {
            "hosts" => Some(json!(string_set(object.get("hosts")))),
            "metadata" => Some(object["metadata"].clone()),
            _ => crate::object::descriptor::field_value(&AGGREGATE, object, property),
        }
    }
}
