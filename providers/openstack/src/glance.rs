//! `OS::Glance::WebImage`: an image that Glance fetches by itself. Its metadata are fields of its own, and so is its mark.

use std::collections::BTreeSet;

use anneal_provider::{Diagnostic, Failure, FailureClass, PropertyPath, Values};
use async_trait::async_trait;
use serde_json::{Value, json};

use crate::cloud::Service;
use crate::cloud::exchange::{Ask, in_query};
use crate::cloud::find::is_uuid;
use crate::cloud::listing::Collection;
use crate::object::OWN;
use crate::object::compare::{Compared, by_fields, mismatch, missing};
use crate::object::mark::{KEY, Mark};
use crate::object::row::{Field, Object, fields, id, named, texts};
use crate::object::status::{Status, until};
use crate::object::{Call, Change, Kept, ResourceType};

const IMAGE: Object = Object {
    type_name: "OS::Glance::WebImage",
    collection: Collection::plain(Service::Image, "images", "", "images"),
    mark: Mark::None,
    status: Some(Status {
        field: "status",
        // One without data has yet to be fetched.
        ready: &["queued", "active", "deactivated"],
        failed: &["killed"],
        lingers: false,
    }),
    fields: &[
        Field::entries("extra_properties"),
        Field::apart("active"),
        Field::apart("location"),
        Field::apart("members"),
    ],
    attributes: &[],
};

/// All types of Glance.
pub(crate) fn kinds() -> Vec<Box<dyn ResourceType>> {
    vec![Box::new(WebImage)]
}

/// An image.
struct WebImage;

fn place(image: &Value) -> Result<String, Failure> {
    Ok(IMAGE.collection.of(id(image)?))
}

/// Has Glance fetch the image, and waits until it has.
async fn fetch(call: &Call<'_>, image: &Value, properties: &Values) -> Result<Value, Failure> {
    let from = properties.get("location").cloned().unwrap_or_default();
    let body = json!({ "method": { "name": "web-download", "uri": from } });
    let path = format!("{}/import", place(image)?);
    call.done(Ask::post(Service::Image, path, &body)).await?;
    let failed = |image: &Value| {
        let stores = image["os_glance_failed_import"].as_str();
        stores.is_some_and(|stores| !stores.is_empty()) || image["status"] == "killed"
    };
    let is_over = |image: &Value| image["status"] == "active" || failed(image);
    let image = until(call, &WebImage, id(image)?, is_over).await?;
    if failed(&image) {
        let message = format!("Glance could not fetch {from}: its log tells why");
        return Err(Failure::nothing_done(FailureClass::Transient, message));
    }
    Ok(image)
}

fn removed(name: &str) -> Value {
    json!({ "op": "remove", "path": format!("/{name}") })
}

async fn patch(call: &Call<'_>, image: &Value, changes: Vec<Value>) -> Result<(), Failure> {
    if changes.is_empty() {
        return Ok(());
    }
    let body = Value::Array(changes);
    call.done(Ask::change(Service::Image, place(image)?, &body))
        .await
        .map(drop)
}

async fn members(call: &Call<'_>, image: &Value) -> Result<BTreeSet<String>, Failure> {
    let path = format!("{}/members", place(image)?);
    let response = call.done(Ask::get(Service::Image, path)).await?;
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
    let place = format!("{}/members", place(image)?);
    for member in wanted.difference(before) {
        let body = json!({ "member": member });
        let ask = Ask::post(Service::Image, place.clone(), &body);
        let answer = call.cloud.ask(call.ctx, ask).await?;
        // Who is a member already stays one.
        if answer.status != http::StatusCode::CONFLICT {
            answer.done()?;
        }
    }
    for member in before.difference(wanted) {
        let ask = Ask::delete(Service::Image, format!("{place}/{}", in_query(member)));
        call.cloud.ask(call.ctx, ask).await?.found()?;
    }
    Ok(())
}

#[async_trait]
impl ResourceType for WebImage {
    fn object(&self) -> &Object {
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
        named(call, properties, &mut body);
        body.insert(KEY.to_owned(), call.ctx.instance_id.clone().into());
        let body = Value::Object(body);
        call.done(Ask::post(Service::Image, IMAGE.collection.path, &body))
            .await
    }

    async fn complete(
        &self,
        call: &Call<'_>,
        object: &Value,
        properties: &Values,
        changed: &BTreeSet<String>,
        before: Option<&Kept>,
    ) -> Result<Option<Value>, Failure> {
        let mut image = object.clone();
        if image["status"] == "queued" {
            image = fetch(call, &image, properties).await?;
        }
        let is_active = properties.get("active") != Some(&Value::Bool(false));
        if is_active != (image["status"] == "active") {
            let act = match is_active {
                true => "reactivate",
                false => "deactivate",
            };
            let path = format!("{}/actions/{act}", place(&image)?);
            call.done(Ask::post(Service::Image, path, &json!({})))
                .await?;
            image["status"] = json!(if is_active { "active" } else { "deactivated" });
        }
        let mut own = before.map(|kept| kept.own.clone()).unwrap_or_default();
        if changed.contains("members") {
            let wanted = texts(properties.get("members"));
            put_members(call, &image, &wanted, &texts(own.get("members"))).await?;
            own["members"] = json!(wanted);
        }
        let extra = properties.get("extra_properties").cloned();
        let extra = extra.unwrap_or_default();
        // What else stands there is Glance's, or somebody else's.
        let before = own["properties"].as_object().into_iter().flatten();
        let gone = before
            .map(|(name, _)| name)
            .filter(|name| extra.get(*name).is_none() && image.get(*name).is_some());
        let gone: Vec<Value> = gone.map(|name| removed(name)).collect();
        patch(call, &image, gone).await?;
        own["properties"] = extra;
        image[OWN] = own;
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
    ) -> Result<Change, Failure> {
        let wanted = fields(call, &IMAGE, properties, Some(changed)).await?;
        let gone = changed
            .iter()
            .filter(|name| !properties.contains_key(*name) && object.get(*name).is_some());
        let gone = gone.map(|name| removed(name));
        let said = wanted.iter().map(
            |(name, value)| json!({ "op": "add", "path": format!("/{name}"), "value": value }),
        );
        patch(call, object, gone.chain(said).collect()).await?;
        Ok(Change::Made)
    }

    async fn find(
        &self,
        call: &Call<'_>,
        _properties: Option<&Values>,
    ) -> Result<Option<String>, Failure> {
        let query = format!("{KEY}={}", in_query(&call.ctx.instance_id));
        let images = call.cloud.page(&IMAGE.collection, &query).await?;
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
    ) -> Compared {
        match (name, properties.get(name)) {
            ("members", Some(declared)) => Ok(missing(
                &texts(Some(declared)),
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
        let declared = texts(properties.get("members"));
        let mut shared = BTreeSet::new();
        if !declared.is_empty() {
            shared = &declared & &members(call, object).await?;
        }
        object[OWN] =
            json!({ "members": shared, "properties": properties.get("extra_properties") });
        Ok(())
    }

    async fn write_mark(&self, call: &Call<'_>, object: &Value) -> Result<(), Failure> {
        let tag = json!({ "op": "add", "path": format!("/{KEY}"), "value": call.ctx.instance_id });
        patch(call, object, vec![tag]).await
    }

    fn has_own_mark(&self) -> bool {
        true
    }
}
