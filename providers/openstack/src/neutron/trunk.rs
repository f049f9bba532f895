//! `OS::Neutron::Trunk`: a port that carries those of other networks. Which ones is changed by calls of their own.

use std::collections::BTreeSet;

use anneal_provider::{Failure, TypeSchema, Values};
use async_trait::async_trait;
use serde_json::{Value, json};

use crate::cloud::exchange::Ask;
use crate::cloud::find::Named;
use crate::cloud::listing::Collection;
use crate::object::mark::Mark;
use crate::object::row::{Field, Object, Wanted, fields, id, ids};
use crate::object::{Call, Change, ResourceType, put};

const TRUNK: Object = Object {
    type_name: "OS::Neutron::Trunk",
    collection: Collection::network("trunks", "trunk", "trunks"),
    mark: Mark::Description,
    status: None,
    fields: &[Field::id_of("port", "port_id", Named::Port)],
    attributes: &[],
};

/// A trunk.
pub(super) struct Trunk;

/// As Neutron has them.
async fn sub_ports(call: &Call<'_>, properties: &Values) -> Result<Vec<Value>, Failure> {
    let declared = properties.get("sub_ports").and_then(Value::as_array);
    let mut sub_ports = Vec::new();
    for declared in declared.into_iter().flatten() {
        sub_ports.push(json!({
            "port_id": ids(call, Named::Port, &declared["port"]).await?,
            "segmentation_type": declared["segmentation_type"],
            "segmentation_id": declared["segmentation_id"],
        }));
    }
    Ok(sub_ports)
}

#[async_trait]
impl ResourceType for Trunk {
    fn object(&self) -> &Object {
        &TRUNK
    }

    fn complete_schema(&self, schema: &mut TypeSchema) {
        schema.holds = vec![("sub_ports".to_owned(), "port".to_owned())];
    }

    async fn fields(
        &self,
        call: &Call<'_>,
        properties: &Values,
        wanted: Wanted<'_>,
    ) -> Result<Values, Failure> {
        let mut body = fields(call, &TRUNK, properties, wanted).await?;
        if body.contains_key("sub_ports") {
            let sub_ports = sub_ports(call, properties).await?;
            body.insert("sub_ports".to_owned(), sub_ports.into());
        }
        Ok(body)
    }

    async fn change(
        &self,
        call: &Call<'_>,
        object: &Value,
        properties: &Values,
        changed: &BTreeSet<String>,
    ) -> Result<Change, Failure> {
        let mut plain = changed.clone();
        if plain.remove("sub_ports") {
            let wanted = sub_ports(call, properties).await?;
            let there = object["sub_ports"].as_array().cloned().unwrap_or_default();
            let but = |these: &[Value], those: &[Value]| -> Vec<Value> {
                let others = these.iter().filter(|one| !those.contains(one));
                others.cloned().collect()
            };
            let place = TRUNK.collection.of(id(object)?);
            // One that carries another number from now on goes first.
            for (act, ports) in [
                ("remove_subports", but(&there, &wanted)),
                ("add_subports", but(&wanted, &there)),
            ] {
                if !ports.is_empty() {
                    let body = json!({ "sub_ports": ports });
                    let path = format!("{place}/{act}");
                    call.done(Ask::put(TRUNK.collection.service, path, &body))
                        .await?;
                }
            }
        }
        put(self, call, object, properties, &plain).await?;
        Ok(Change::Made)
    }

    fn seen(&self, object: &Value, property: &str) -> Option<Value> {
        let mut seen = crate::object::row::seen(&TRUNK, object, property)?;
        if let Some(sub_ports) = seen.as_array_mut() {
            sub_ports.sort_by_key(Value::to_string);
        }
        Some(seen)
    }
}
