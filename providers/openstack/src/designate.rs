//! Designate (DNS) resource types: zones and record sets.
//!
//! Designate refuses a second zone or record set with the same name, so a create never takes over
//! an existing object. The physical ID of a record set is `ZONE:RECORD_SET`.

use std::collections::BTreeSet;

use anneal_provider_core::value::as_text;
use anneal_provider_core::{Diagnostic, Failure, PropertyPath, TypeSchema, Values};
use async_trait::async_trait;
use serde_json::{Value, json};

use crate::child::child_import_id;
use crate::cloud::Service;
use crate::cloud::exchange::{ServiceRequest, url_encode};
use crate::cloud::find::ReferenceKind;
use crate::cloud::listing::{Collection, malformed, with_parent_id};
use crate::label::{label, restore_name};
use crate::object::compare::{Comparison, by_fields};
use crate::object::descriptor::{
    Field, PropertyFilter, TypeDescriptor, field_value, fields, id, is_wanted, string_set,
};
use crate::object::status::Status;
use crate::object::tag::{self, TagLocation, strip_tag};
use crate::object::{Call, Leftovers, ResourceType, UpdateOutcome};

/// The limit of DNS on the length of a label.
const LABEL_MAX_BYTES: usize = 63;

const STATUS: Status = Status {
    field: "status",
    ready: &["ACTIVE"],
    failed: &["ERROR"],
    deletes_async: true,
};

const ZONES: Collection = Collection::plain(Service::Dns, "zones", "", "zones");
const RECORD_SETS: Collection =
    Collection::plain(Service::Dns, "zones/{}/recordsets", "", "recordsets");

const ZONE: TypeDescriptor = TypeDescriptor {
    status: Some(STATUS),
    fields: &[Field::renamed("primaries", "masters")],
    ..TypeDescriptor::plain("OS::Designate::Zone", ZONES, TagLocation::Description)
};

const RECORD_SET: TypeDescriptor = TypeDescriptor {
    status: Some(STATUS),
    fields: &[Field::custom("zone")],
    ..TypeDescriptor::plain(
        "OS::Designate::RecordSet",
        RECORD_SETS,
        TagLocation::Description,
    )
};

/// Returns the Designate resource types.
pub(crate) fn resource_types() -> Vec<Box<dyn ResourceType>> {
    vec![Box::new(Zone), Box::new(RecordSet)]
}

/// Removes any ownership tag from `description`, and leaves room for a new tag.
fn shortened(call: &Call<'_>, description: Option<&Value>) -> Value {
    let text = strip_tag(description.and_then(Value::as_str).unwrap_or_default());
    tag::shortened(call.ctx, Service::Dns, text)
        .trim_end()
        .into()
}

/// Converts the properties in `wanted` to request fields for a zone or record set. The description
/// is truncated to leave room for the ownership tag.
async fn common_fields(
    call: &Call<'_>,
    descriptor: &TypeDescriptor,
    properties: &Values,
    wanted: PropertyFilter<'_>,
) -> Result<Values, Failure> {
    let mut body = fields(call, descriptor, properties, wanted).await?;
    if is_wanted(wanted, "description") {
        let description = shortened(call, properties.get("description"));
        body.insert("description".to_owned(), description);
    }
    Ok(body)
}

/// Compares the template's value of the property `name` with its value on the object being
/// imported.
///
/// For `description`, both values are truncated first, because Anneal truncates descriptions to
/// make room for the ownership tag.
async fn compare(
    kind: &dyn ResourceType,
    call: &Call<'_>,
    object: &Value,
    properties: &Values,
    name: &str,
) -> Comparison {
    let is_same_description = || {
        let found = shortened(call, object.get("description"));
        found == shortened(call, properties.get("description"))
    };
    if name == "description" && is_same_description() {
        Ok(None)
    } else {
        by_fields(kind, call, object, properties, name).await
    }
}

async fn post(call: &Call<'_>, path: String, mut body: Values) -> Result<Value, Failure> {
    TagLocation::Description.add_to(call.ctx, &mut body);
    let body = Value::Object(body);
    call.send(ServiceRequest::post(Service::Dns, path, &body))
        .await
}

/// Updates a zone or record set with the fields in `body`. Anneal's ownership tag is stored in the
/// description, so the tag is added again if `body` replaces the description.
async fn update(
    call: &Call<'_>,
    collection: Collection,
    object: &Value,
    mut body: Values,
) -> Result<UpdateOutcome, Failure> {
    if body.contains_key("description") {
        TagLocation::Description.add_to(call.ctx, &mut body);
    }
    if !body.is_empty() {
        let (path, body) = (collection.object_path(id(object)?), Value::Object(body));
        call.send(if collection.path == ZONES.path {
            ServiceRequest::partial_update(Service::Dns, path, &body)
        } else {
            ServiceRequest::put(Service::Dns, path, &body)
        })
        .await?;
    }
    Ok(UpdateOutcome::Applied)
}

async fn write_tag(call: &Call<'_>, collection: Collection, object: &Value) -> Result<(), Failure> {
    let description = shortened(call, object.get("description"));
    let body = Values::from_iter([("description".to_owned(), description)]);
    update(call, collection, object, body).await.map(drop)
}

/// `OS::Designate::Zone`.
struct Zone;

fn is_secondary(properties: &Values) -> bool {
    properties.get("type").is_some_and(|it| *it == "SECONDARY")
}

#[async_trait]
impl ResourceType for Zone {
    fn descriptor(&self) -> &TypeDescriptor {
        &ZONE
    }

    fn check(&self, properties: &Values, unknown: &[PropertyPath]) -> Vec<Diagnostic> {
        let (name, zone_type) = if is_secondary(properties) {
            ("primaries", "SECONDARY")
        } else {
            ("email", "PRIMARY")
        };
        let is_relevant = |top| [name, "masters", "type"].contains(&top);
        let is_unknown = unknown.iter().any(|it| it.top().is_some_and(is_relevant));
        let value = properties.get(name);
        if is_unknown || value.is_some_and(|value| *value != "" && *value != json!([])) {
            return Vec::new();
        }
        vec![Diagnostic {
            message: format!("Property {name} is required for zone type {zone_type}"),
            path: PropertyPath::property(name),
        }]
    }

    async fn fields(
        &self,
        call: &Call<'_>,
        properties: &Values,
        wanted: PropertyFilter<'_>,
    ) -> Result<Values, Failure> {
        let mut body = common_fields(call, &ZONE, properties, wanted).await?;
        // Drop the fields that do not apply to this zone's type (primary or secondary), as Heat
        // does. Designate would reject them.
        let ignored: &[&str] = if is_secondary(properties) {
            &["email", "ttl"]
        } else {
            &["masters"]
        };
        body.retain(|field, _| !ignored.contains(&field.as_str()));
        Ok(body)
    }

    async fn create(&self, call: &Call<'_>, properties: &Values) -> Result<Value, Failure> {
        let body = self.fields(call, properties, None).await?;
        post(call, ZONES.path.to_owned(), body).await
    }

    async fn change(
        &self,
        call: &Call<'_>,
        object: &Value,
        properties: &Values,
        changed: &BTreeSet<String>,
    ) -> Result<UpdateOutcome, Failure> {
        let body = self.fields(call, properties, Some(changed)).await?;
        update(call, ZONES, object, body).await
    }

    async fn compare(
        &self,
        call: &Call<'_>,
        object: &Value,
        properties: &Values,
        name: &str,
    ) -> Comparison {
        let only = BTreeSet::from([name.to_owned()]);
        if self.fields(call, properties, Some(&only)).await?.is_empty() {
            Ok(None)
        } else {
            compare(self, call, object, properties, name).await
        }
    }

    async fn write_tag(&self, call: &Call<'_>, object: &Value) -> Result<(), Failure> {
        write_tag(call, ZONES, object).await
    }
}

/// `OS::Designate::RecordSet`.
struct RecordSet;

async fn zone_id(call: &Call<'_>, properties: &Values) -> Result<String, Failure> {
    let zone = properties.get("zone").and_then(Value::as_str);
    let zone = zone.filter(|zone| !zone.is_empty());
    let zone = zone.ok_or_else(|| Failure::refused("property `zone` must not be empty"))?;
    call.cloud.resolve_name(ReferenceKind::Zone, zone).await
}

fn declared_name(properties: &Values) -> Option<&str> {
    let name = properties.get("name").and_then(Value::as_str);
    name.filter(|name| !name.is_empty())
}

/// Returns the fully qualified name of the record set. A name without a trailing dot is relative to
/// the zone.
async fn full_name(call: &Call<'_>, properties: &Values) -> Result<String, Failure> {
    let name =
        declared_name(properties).map_or_else(|| label(call.ctx, LABEL_MAX_BYTES), str::to_owned);
    if name.ends_with('.') {
        return Ok(name);
    }
    let id = zone_id(call, properties).await?;
    let zone = call.cloud.read_cached(&ZONES, &id).await?;
    match zone.as_ref().and_then(|zone| zone["name"].as_str()) {
        Some(zone) => Ok(format!("{name}.{zone}")),
        None => Err(Failure::refused(format!("DNS zone `{id}` not found"))),
    }
}

/// Lists the record sets of the declared type in the declared zone. Returns an empty list if the
/// zone does not exist.
async fn record_sets(call: &Call<'_>, properties: &Values) -> Result<Vec<Value>, Failure> {
    let zone = zone_id(call, properties).await?;
    let kind = properties.get("type").and_then(Value::as_str);
    let kind = url_encode(kind.unwrap_or_default());
    let path = RECORD_SETS.children_path(&zone);
    let (mut all, mut marker) = (Vec::new(), String::new());
    loop {
        let path = format!("{path}?limit=max&type={kind}{marker}");
        let request = ServiceRequest::get(Service::Dns, path);
        let response = call.cloud.execute(call.ctx, request).await?;
        let Some(page) = response.into_optional_body()? else {
            return Ok(all);
        };
        let sets = page[RECORD_SETS.list_key].as_array();
        let sets = sets.ok_or_else(|| malformed(&RECORD_SETS, "the response is not a listing"))?;
        all.extend(sets.iter().map(|set| with_parent_id(&zone, set.clone())));
        match sets.last().filter(|_| page["links"]["next"].is_string()) {
            Some(last) => marker = format!("&marker={}", url_encode(id(last)?)),
            None => return Ok(all),
        }
    }
}

#[async_trait]
impl ResourceType for RecordSet {
    fn descriptor(&self) -> &TypeDescriptor {
        &RECORD_SET
    }

    fn complete_schema(&self, schema: &mut TypeSchema) {
        schema.stateful = false;
        // Delete the old record set before creating its replacement, because a CNAME cannot coexist
        // with another record set of the same name.
        schema.may_share_name = true;
    }

    async fn fields(
        &self,
        call: &Call<'_>,
        properties: &Values,
        wanted: PropertyFilter<'_>,
    ) -> Result<Values, Failure> {
        let mut body = common_fields(call, &RECORD_SET, properties, wanted).await?;
        if is_wanted(wanted, "name") {
            let name = full_name(call, properties).await?;
            body.insert("name".to_owned(), name.into());
        }
        if let Some(Value::Array(records)) = body.get_mut("records") {
            *records = records
                .iter()
                .filter_map(as_text)
                .map(Value::from)
                .collect();
        }
        Ok(body)
    }

    async fn create(&self, call: &Call<'_>, properties: &Values) -> Result<Value, Failure> {
        let zone = zone_id(call, properties).await?;
        let body = self.fields(call, properties, None).await?;
        let created = post(call, RECORD_SETS.children_path(&zone), body).await?;
        Ok(with_parent_id(&zone, created))
    }

    async fn change(
        &self,
        call: &Call<'_>,
        object: &Value,
        properties: &Values,
        changed: &BTreeSet<String>,
    ) -> Result<UpdateOutcome, Failure> {
        let mut body = self.fields(call, properties, Some(changed)).await?;
        if changed.contains("ttl") {
            // If `ttl` was removed from the template, send null, which makes the record set inherit
            // the TTL of its zone.
            body.entry("ttl").or_insert(Value::Null);
        }
        update(call, RECORD_SETS, object, body).await
    }

    async fn find(
        &self,
        call: &Call<'_>,
        properties: Option<&Values>,
    ) -> Result<Option<String>, Failure> {
        let sets = record_sets(call, tag::require_properties(properties)?).await?;
        tag::find_owned(self, call, properties, &sets).await
    }

    fn observed_value(&self, object: &Value, property: &str) -> Option<Value> {
        match property {
            // Compare the records as a set, because Designate returns them in no particular order.
            "records" => Some(json!(string_set(object.get("records")))),
            _ => field_value(&RECORD_SET, object, property),
        }
    }

    async fn import_id(
        &self,
        call: &Call<'_>,
        given: &str,
        properties: &Values,
    ) -> Result<Option<String>, Failure> {
        Ok(child_import_id(&zone_id(call, properties).await?, given))
    }

    fn is_import_alias(&self, given: &str, id: &str) -> bool {
        id.split_once(':').is_some_and(|(_, set)| set == given)
    }

    async fn compare(
        &self,
        call: &Call<'_>,
        object: &Value,
        properties: &Values,
        name: &str,
    ) -> Comparison {
        compare(self, call, object, properties, name).await
    }

    async fn write_tag(&self, call: &Call<'_>, object: &Value) -> Result<(), Failure> {
        write_tag(call, RECORD_SETS, object).await
    }

    async fn leftovers(&self, call: &Call<'_>, properties: &Values) -> Result<Leftovers, Failure> {
        let mut sets = record_sets(call, properties).await?;
        // Adoption matches record sets by name. Designate reports full names such as
        // `www.example.com.`, while the template may just say `www`. In that case, strip the zone
        // so that the names match.
        if !declared_name(properties).is_some_and(|name| name.ends_with('.')) {
            for set in &mut sets {
                let zone = format!(".{}", set["zone_name"].as_str().unwrap_or_default());
                let name = set["name"].as_str().unwrap_or_default();
                set["name"] = name.trim_end_matches(&zone).into();
                restore_name(call.ctx, set);
            }
        }
        Ok(Leftovers::Candidates(sets))
    }
}
