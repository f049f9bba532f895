//! `OS::Nova::HostAggregate`: hosts that have something in common. For administrators.

use std::collections::BTreeSet;

use anneal_provider::{Failure, Values};
use async_trait::async_trait;
use serde_json::{Value, json};

use crate::cloud::Service;
use crate::cloud::exchange::Ask;
use crate::cloud::listing::Collection;
use crate::object::mark::Mark;
use crate::object::row::{Field, Object, id, texts};
use crate::object::{Call, Kept, ResourceType};

const AGGREGATE: Object = Object {
    type_name: "OS::Nova::HostAggregate",
    collection: Collection::plain(Service::Compute, "os-aggregates", "aggregate", "aggregates"),
    mark: Mark::Name,
    status: None,
    fields: &[
        Field::or_null("availability_zone"),
        Field::apart("hosts"),
        Field::apart("metadata"),
    ],
    attributes: &[],
};

/// An aggregate.
pub(super) struct HostAggregate;

async fn act(call: &Call<'_>, id: &str, act: &str, what: Value) -> Result<(), Failure> {
    let body = json!({ act: what });
    let path = format!("{}/action", AGGREGATE.collection.of(id));
    let ask = Ask::post(Service::Compute, path, &body);
    let answer = call.cloud.ask(call.ctx, ask).await?;
    match act {
        "remove_host" => answer.found().map(drop),
        _ => answer.done().map(drop),
    }
}

async fn put_hosts(
    call: &Call<'_>,
    aggregate: &Value,
    wanted: &BTreeSet<String>,
) -> Result<(), Failure> {
    let there = texts(aggregate.get("hosts"));
    for host in wanted.difference(&there) {
        act(call, id(aggregate)?, "add_host", json!({ "host": host })).await?;
    }
    for host in there.difference(wanted) {
        act(call, id(aggregate)?, "remove_host", json!({ "host": host })).await?;
    }
    Ok(())
}

/// Sets what is declared, and takes away what was declared before.
async fn put_metadata(
    call: &Call<'_>,
    aggregate: &Value,
    properties: &Values,
    before: Option<&Kept>,
) -> Result<(), Failure> {
    let declared = properties.get("metadata").and_then(Value::as_object);
    let mut metadata = declared.cloned().unwrap_or_default();
    let before = before.and_then(|kept| kept.own.as_object());
    for (key, _) in before.into_iter().flatten() {
        metadata.entry(key.clone()).or_insert(Value::Null);
    }
    if metadata.is_empty() {
        return Ok(());
    }
    let metadata = json!({ "metadata": metadata });
    act(call, id(aggregate)?, "set_metadata", metadata).await
}

#[async_trait]
impl ResourceType for HostAggregate {
    fn object(&self) -> &Object {
        &AGGREGATE
    }

    async fn complete(
        &self,
        call: &Call<'_>,
        object: &Value,
        properties: &Values,
        changed: &BTreeSet<String>,
        before: Option<&Kept>,
    ) -> Result<Option<Value>, Failure> {
        if changed.contains("metadata") {
            put_metadata(call, object, properties, before).await?;
        }
        if changed.contains("hosts") {
            put_hosts(call, object, &texts(properties.get("hosts"))).await?;
        }
        // Its creation does not tell all of it.
        self.look(call, id(object)?).await
    }

    fn is_complete(&self, _object: &Value, _properties: &Values) -> bool {
        false
    }

    async fn delete(&self, call: &Call<'_>, id: &str, _kept: Option<&Kept>) -> Result<(), Failure> {
        let Some(aggregate) = self.look(call, id).await? else {
            return Ok(());
        };
        // One with hosts can't go.
        put_hosts(call, &aggregate, &BTreeSet::new()).await?;
        let ask = Ask::delete(Service::Compute, AGGREGATE.collection.of(id));
        call.cloud.ask(call.ctx, ask).await?.found().map(drop)
    }

    fn keeps(&self, _object: &Value, properties: &Values, _before: Option<&Kept>) -> Value {
        properties.get("metadata").cloned().unwrap_or_default()
    }

    fn seen(&self, object: &Value, property: &str) -> Option<Value> {
        match property {
            "hosts" => Some(json!(texts(object.get("hosts")))),
            "metadata" => Some(object["metadata"].clone()),
            _ => crate::object::row::seen(&AGGREGATE, object, property),
        }
    }
}
