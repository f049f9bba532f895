//! `OS::Glance::WebImage`: an image that Glance downloads from a URL.
//!
//! Glance stores image metadata as top-level fields, so the ownership tag is a top-level field too.

use std::collections::BTreeSet;

use anneal_provider_core::{Diagnostic, Failure, FailureClass, PropertyPath, Values};
use async_trait::async_trait;
use serde_json::{Value, json};

use crate::cloud::Service;
use crate::cloud::exchange::{ServiceRequest, url_encode};
use crate::cloud::find::is_uuid;
use crate::cloud::listing::Collection;
use crate::object::TYPE_DATA;
use crate::object::compare::{Comparison, by_fields, mismatch, missing};
use crate::object::descriptor::{Field, TypeDescriptor, fields, id, set_name, string_set};
use crate::object::status::{Status, poll_until};
use crate::object::tag::{KEY, TagLocation};
use crate::object::{Call, ObjectRecord, ResourceType, UpdateOutcome};

const IMAGE: TypeDescriptor = TypeDescriptor {
    type_name: "OS::Glance::WebImage",
    collection: Collection::plain(Service::Image, "images", "", "images"),
    tag: TagLocation::None,
    status: Some(Status {
        field: "status",
        // A `queued` image has no data yet, but must count as ready. The download is started by
        // `complete`, which runs only once the image is ready.
        ready: &["queued", "active", "deactivated"],
        failed: &["killed"],
        deletes_async: false,
    }),
    fields: &[
        Field::entries("extra_properties"),
        Field::custom("active"),
        Field::custom("location"),
        Field::custom("members"),
    ],
    attributes: &[],
};

/// Returns the Glance resource types.
pub(crate) fn resource_types() -> Vec<Box<dyn ResourceType>> {
    vec![Box::new(WebImage)]
}

struct WebImage;

fn image_path(image: &Value) -> Result<String, Failure> {
    Ok(IMAGE.collection.object_path(id(image)?))
}

/// Starts a `web-download` import and waits until the import finishes.
async fn fetch(call: &Call<'_>, image: &Value, properties: &Values) -> Result<Value, Failure> {
    let from = properties.get("location").cloned().unwrap_or_default();
    let body = json!({ "method": { "name": "web-download", "uri": from } });
    let path = format!("{}/import", image_path(image)?);
    call.send(ServiceRequest::post(Service::Image, path, &body))
        .await?;
    let failed = |image: &Value| {
        let stores = image["os_glance_failed_import"].as_str();
        stores.is_some_and(|stores| !stores.is_empty()) || image["status"] == "killed"
    };
    let is_over = |image: &Value| image["status"] == "active" || failed(image);
    let image = poll_until(call, &WebImage, id(image)?, is_over).await?;
    if failed(&image) {
        let message = format!("Glance failed to download {from}; see the Glance log for details");
        return Err(Failure::nothing_done(FailureClass::Transient, message));
    }
    Ok(image)
}

fn remove_operation(name: &str) -> Value {
    json!({ "op": "remove", "path": format!("/{name}") })
}

async fn patch(call: &Call<'_>, image: &Value, changes: Vec<Value>) -> Result<(), Failure> {
    if changes.is_empty() {
        return Ok(());
    }
    let body = Value::Array(changes);
    call.send(ServiceRequest::partial_update(
        Service::Image,
        image_path(image)?,
        &body,
    ))
    .await
    .map(drop)
}

async fn members(call: &Call<'_>, image: &Value) -> Result<BTreeSet<String>, Failure> {
    let path = format!("{}/members", image_path(image)?);
    let response = call.send(ServiceRequest::get(Service::Image, path)).await?;
    let members = response["members"].as_array().into_iter().flatten();
    Ok(members
        .filter_map(|it| it["member_id"].as_str().map(str::to_owned))
        .collect())
}

async fn put_members(
    call: &Call<'_>,
    image: &Value,
    wanted: &BTreeSet<String>,
    before: &BTreeSet<String>,
) -> Result<(), Failure> {
    let place = format!("{}/members", image_path(image)?);
    for member in wanted.difference(before) {
        let body = json!({ "member": member });
        let request = ServiceRequest::post(Service::Image, place.clone(), &body);
        let response = call.cloud.execute(call.ctx, request).await?;
        // Treat 409 as success: the image is already shared with this project.
        if response.status != http::StatusCode::CONFLICT {
            response.into_body()?;
        }
    }
    for member in before.difference(wanted) {
        let request =
            ServiceRequest::delete(Service::Image, format!("{place}/{}", url_encode(member)));
        call.cloud
            .execute(call.ctx, request)
            .await?
            .into_optional_body()?;
    }
    Ok(())
}

#[async_trait]
impl ResourceType for WebImage {
    fn descriptor(&self) -> &TypeDescriptor {
        &IMAGE
    }

    fn check(&self, properties: &Values, _unknown: &[PropertyPath]) -> Vec<Diagnostic> {
        let wrong = ["kernel_id", "ramdisk_id"].into_iter().filter(|name| {
            let id = properties.get(*name).and_then(Value::as_str);
            id.is_some_and(|id| !id.is_empty() && !is_uuid(id))
        });
        let diagnostic = |name: &str| Diagnostic {
            path: PropertyPath::property(name),
            message: format!("`{name}` must be the id of an image"),
        };
        wrong.map(diagnostic).collect()
    }

    async fn create(&self, call: &Call<'_>, properties: &Values) -> Result<Value, Failure> {
        let mut body = fields(call, &IMAGE, properties, None).await?;
        set_name(call, properties, &mut body);
        body.insert(KEY.to_owned(), call.ctx.instance_id.clone().into());
        let body = Value::Object(body);
        call.send(ServiceRequest::post(
            Service::Image,
            IMAGE.collection.path,
            &body,
        ))
        .await
    }

    async fn complete(
        &self,
        call: &Call<'_>,
        object: &Value,
        properties: &Values,
        changed: &BTreeSet<String>,
        before: Option<&ObjectRecord>,
    ) -> Result<Option<Value>, Failure> {
        let mut image = object.clone();
        if image["status"] == "queued" {
            image = fetch(call, &image, properties).await?;
        }
        let is_active = properties.get("active") != Some(&Value::Bool(false));
        if is_active != (image["status"] == "active") {
            let action = if is_active {
                "reactivate"
            } else {
                "deactivate"
            };
            let path = format!("{}/actions/{action}", image_path(&image)?);
            call.send(ServiceRequest::post(Service::Image, path, &json!({})))
                .await?;
            image["status"] = json!(if is_active { "active" } else { "deactivated" });
        }
        let mut type_data = before.map(|record| record.own.clone()).unwrap_or_default();
        if changed.contains("members") {
            let wanted = string_set(properties.get("members"));
            put_members(call, &image, &wanted, &string_set(type_data.get("members"))).await?;
            type_data["members"] = json!(wanted);
        }
        let extra = properties.get("extra_properties").cloned();
        let extra = extra.unwrap_or_default();
        // Remove the `extra_properties` that the template used to declare but no longer does. Keep
        // all other image fields, which Glance or other users have set.
        let before = type_data["properties"].as_object().into_iter().flatten();
        let gone = before
            .map(|(name, _)| name)
            .filter(|name| extra.get(*name).is_none() && image.get(*name).is_some());
        let gone: Vec<Value> = gone.map(|name| remove_operation(name)).collect();
        patch(call, &image, gone).await?;
        type_data["properties"] = extra;
        image[TYPE_DATA] = type_data;
        Ok(Some(image))
    }

    fn is_complete(&self, object: &Value, properties: &Values) -> bool {
        object["status"] == "active" && !properties.contains_key("members")
    }

    async fn change(
        &self,
        call: &Call<'_>,
        object: &Value,
        properties: &Values,
        changed: &BTreeSet<String>,
    ) -> Result<UpdateOutcome, Failure> {
        let wanted = fields(call, &IMAGE, properties, Some(changed)).await?;
        let gone = changed
            .iter()
            .filter(|name| !properties.contains_key(*name) && object.get(*name).is_some());
        let gone = gone.map(|name| remove_operation(name));
        let additions = wanted.iter().map(
            |(name, value)| json!({ "op": "add", "path": format!("/{name}"), "value": value }),
        );
        patch(call, object, gone.chain(additions).collect()).await?;
        Ok(UpdateOutcome::Applied)
    }

    async fn tagged_objects(
        &self,
        call: &Call<'_>,
        _properties: Option<&Values>,
    ) -> Result<Vec<Value>, Failure> {
        let query = format!("{KEY}={}", url_encode(&call.ctx.instance_id));
        let mut images = call.cloud.list(&IMAGE.collection, &query).await?;
        images.retain(|image| image[KEY] == call.ctx.instance_id);
        Ok(images)
    }

    async fn find(
        &self,
        call: &Call<'_>,
        _properties: Option<&Values>,
    ) -> Result<Option<String>, Failure> {
        let query = format!("{KEY}={}", url_encode(&call.ctx.instance_id));
        let images = call.cloud.list(&IMAGE.collection, &query).await?;
        images
            .first()
            .map(|image| id(image).map(str::to_owned))
            .transpose()
    }

    async fn compare(
        &self,
        call: &Call<'_>,
        object: &Value,
        properties: &Values,
        name: &str,
    ) -> Comparison {
        match (name, properties.get(name)) {
            ("members", Some(declared)) => Ok(missing(
                &string_set(Some(declared)),
                &members(call, object).await?,
            )),
            ("active", Some(declared)) => Ok(mismatch(
                name,
                declared,
                &(object["status"] == "active").into(),
            )),
            ("extra_properties", Some(declared)) => {
                Ok(mismatch(name, declared, object).map(|mut it| {
                    it.found = Value::Null;
                    it
                }))
            }
            _ => by_fields(self, call, object, properties, name).await,
        }
    }

    async fn annotate_import(
        &self,
        call: &Call<'_>,
        object: &mut Value,
        properties: &Values,
    ) -> Result<(), Failure> {
        let declared = string_set(properties.get("members"));
        let mut shared = BTreeSet::new();
        if !declared.is_empty() {
            shared = &declared & &members(call, object).await?;
        }
        object[TYPE_DATA] =
            json!({ "members": shared, "properties": properties.get("extra_properties") });
        Ok(())
    }

    async fn write_tag(&self, call: &Call<'_>, object: &Value) -> Result<(), Failure> {
        let tag = json!({ "op": "add", "path": format!("/{KEY}"), "value": call.ctx.instance_id });
        patch(call, object, vec![tag]).await
    }

    fn has_custom_tag(&self) -> bool {
        true
    }
}
