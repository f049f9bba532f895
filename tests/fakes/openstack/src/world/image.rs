//! Fake Glance: image metadata and image members.

use serde_json::{Value, json};

use crate::{
    api::{ApiRequest, ApiResponse, ApiResult},
    table::{Table, items, merge, text, to_query_value},
    time::{new_id, now},
    world::{World, compute::errors::plain_not_found},
};

/// Images by ID, and image members as `(image ID, project ID)`.
#[derive(Debug, Default)]
pub(crate) struct Images(pub(crate) Table, Vec<(String, String)>);

impl Images {
    /// Adds a public, active image.
    pub(crate) fn add(&mut self, name: &str, owner: &str, size: u64) -> Value {
        let (id, time) = (new_id(), now());
        self.0.add(json!({
            "id": id,
            "name": name,
            "status": "active",
            "visibility": "public",
            "protected": false,
            "os_hidden": false,
            "owner": owner,
            "owner_specified.openstack.md5": "",
            "owner_specified.openstack.sha256": "",
            "owner_specified.openstack.object": format!("images/{name}"),
            "disk_format": "raw",
            "container_format": "bare",
            "min_disk": 0,
            "min_ram": 0,
            "size": size,
            "virtual_size": size,
            "checksum": "0f343b0931126a20f133d67c2b018a3b",
            "os_hash_algo": "sha512",
            "os_hash_value": "8efb4f73c5655351c444eb109230c556d39e2c7624e9c11abc9e3fb4b9b9254218cc5085b454a9698d085cfa\
                              92198491f07a723be4574adc70617b73eb0b6461",
            "stores": "file",
            "tags": [],
            "created_at": time,
            "updated_at": time,
            "self": format!("/v2/images/{id}"),
            "file": format!("/v2/images/{id}/file"),
            "schema": "/v2/schemas/image",
        }))
    }

    /// Creates an image record in the `queued` state. The image data is imported later.
    fn create(&mut self, owner: &str, spec: &Value) -> Value {
        let (id, time) = (new_id(), now());
        let id = spec["id"].as_str().unwrap_or(&id).to_owned();
        let mut image = json!({
            "name": null, "status": "queued", "visibility": "shared", "protected": false, "os_hidden": false, "owner": owner,
            "disk_format": null, "container_format": null, "min_disk": 0, "min_ram": 0, "size": null, "virtual_size": null,
            "checksum": null, "os_hash_algo": null, "os_hash_value": null, "tags": [], "created_at": time, "updated_at": time,
            "self": format!("/v2/images/{id}"), "file": format!("/v2/images/{id}/file"), "schema": "/v2/schemas/image",
        });
        merge(&mut image, spec);
        image["id"] = id.into();
        self.0.add(image)
    }

    pub(crate) fn inventory(&self, all: &mut Value) {
        all["images"] = self.0.list();
    }
}

pub(crate) fn handle(world: &mut World, mut request: ApiRequest) -> ApiResult {
    let (method, path) = request.route();
    if let ("GET", [] | ["versions"]) = (method, path.as_slice()) {
        let status = if path.is_empty() { 300 } else { 200 };
        return Ok(ApiResponse::new(status, versions(&world.url)));
    }
    request.caller = world.identity.authenticate(&world.url, &request)?;
    let (method, path) = request.route();
    match (method, path.as_slice()) {
        ("GET", ["v2", "images"]) => Ok(list(&world.images, &request)),
        ("GET", ["v2", "images", id]) => match world.images.0.get(id) {
            Some(image) => Ok(ApiResponse::new(200, image.clone())),
            None => Err(plain_not_found(&format!("No image found with ID {id}"))),
        },
        ("POST", ["v2", "images"]) => {
            let owner = request.caller.project.clone();
            Ok(ApiResponse::new(
                201,
                world.images.create(&owner, &request.body),
            ))
        }
        (_, ["v2", "images", id, rest @ ..]) if !rest.is_empty() || method == "PATCH" => {
            match world.images.0.get(id).cloned() {
                Some(image) => handle_image(world, &request, image, rest),
                None => Err(plain_not_found(&format!("No image found with ID {id}"))),
            }
        }
        ("DELETE", ["v2", "images", id]) => match world.images.0.remove(id) {
            Some(_) => Ok(ApiResponse::empty(204)),
            None => Err(plain_not_found(&format!(
                "Failed to find image {id} to delete"
            ))),
        },
        _ => Err(plain_not_found("The resource could not be found.")),
    }
}

/// Handles updates, data import, activation changes and member requests for an image.
fn handle_image(
    world: &mut World,
    request: &ApiRequest,
    mut image: Value,
    path: &[&str],
) -> ApiResult {
    let id = text(&image["id"]).to_owned();
    match (request.method.as_str(), path) {
        ("PATCH", []) => {
            for change in items(&request.body) {
                let name = text(&change["path"]).trim_start_matches('/');
                match text(&change["op"]) {
                    "remove" => drop(image.as_object_mut().map(|image| image.shift_remove(name))),
                    _ => image[name] = change["value"].clone(),
                }
            }
            Ok(ApiResponse::new(200, world.images.0.add(image)))
        }
        ("POST", ["import"]) => {
            world.images.0.set(&id, &json!({ "status": "importing" }));
            world.schedule(2, move |world| {
                world
                    .images
                    .0
                    .set(&id, &json!({ "status": "active", "size": 512 }))
            });
            Ok(ApiResponse::empty(202))
        }
        ("POST", ["actions", action @ ("deactivate" | "reactivate")]) => {
            let status = if *action == "deactivate" {
                "deactivated"
            } else {
                "active"
            };
            world.images.0.set(&id, &json!({ "status": status }));
            Ok(ApiResponse::empty(204))
        }
        (method, ["members", rest @ ..]) => {
            let pair = |member: &str| (id.clone(), member.to_owned());
            let members = &mut world.images.1;
            match (method, rest) {
                ("GET", []) => {
                    let own = members.iter().filter(|(image, _)| *image == id);
                    let own = own.map(|(_, member)| json!({ "member_id": member, "image_id": id }));
                    Ok(ApiResponse::new(
                        200,
                        json!({ "members": own.collect::<Value>() }),
                    ))
                }
                ("POST", []) => {
                    let member = pair(text(&request.body["member"]));
                    if members.contains(&member) {
                        return Ok(ApiResponse::empty(409));
                    }
                    members.push(member);
                    let time = now();
                    Ok(ApiResponse::new(
                        200,
                        json!({
                            "member_id": request.body["member"], "image_id": id, "status": "pending", "created_at": time,
                            "updated_at": time, "schema": "/v2/schemas/member",
                        }),
                    ))
                }
                ("DELETE", [member]) => {
                    members.retain(|item| *item != pair(member));
                    Ok(ApiResponse::empty(204))
                }
                _ => Ok(ApiResponse::empty(405)),
            }
        }
        _ => Err(plain_not_found("The resource could not be found.")),
    }
}

fn versions(url: &str) -> Value {
    let version = |id: &str, status: &str| {
        json!({
            "id": id,
            "status": status,
            "links": [{ "rel": "self", "href": format!("{url}/image/v2/") }],
        })
    };
    json!({ "versions": [version("v2.17", "CURRENT"), version("v2.16", "SUPPORTED"), version("v2.0", "SUPPORTED")] })
}

fn list(images: &Images, request: &ApiRequest) -> ApiResponse {
    let matches = |image: &Value| {
        request
            .query
            .iter()
            .all(|(name, wanted)| match name.as_str() {
                "limit" | "marker" | "sort" | "sort_key" | "sort_dir" | "member_status" => true,
                "tag" => image["tags"]
                    .as_array()
                    .is_some_and(|tags| tags.iter().any(|tag| tag == wanted)),
                _ => {
                    let wanted = wanted.strip_prefix("in:").unwrap_or(wanted);
                    let value = to_query_value(&image[name.as_str()]);
                    wanted.split(',').any(|item| item == value)
                }
            })
    };
    let limit = request
        .query_param("limit")
        .and_then(|limit| limit.parse().ok())
        .unwrap_or(25);
    let mut found = images
        .0
        .all()
        .rev()
        .filter(|image| matches(image))
        .skip_while({
            let mut reached = request.query_param("marker").is_none();
            move |image| {
                let skip = !reached;
                reached |= request
                    .query_param("marker")
                    .is_some_and(|marker| image["id"] == marker);
                skip
            }
        });
    let page: Vec<Value> = found.by_ref().take(limit).cloned().collect();
    let query = request.query_with_marker("");
    let first = if query.is_empty() {
        "/v2/images".to_owned()
    } else {
        format!("/v2/images?{query}")
    };
    let mut body = json!({ "first": first, "schema": "/v2/schemas/images" });
    if found.next().is_some()
        && let Some(last) = page.last()
    {
        let rest = request.query_with_marker(last["id"].as_str().unwrap_or_default());
        body["next"] = format!("/v2/images?{rest}").into();
    }
    body["images"] = page.into();
    ApiResponse::new(200, body)
}
