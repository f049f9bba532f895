//! Glance: images to look up.

use serde_json::{Value, json};

use crate::{
    call::{Answer, Call, Outcome},
    table::{Table, items, merge, text, written},
    time::{new_id, now},
    world::{World, compute::refusal::gone},
};

/// Images by id, and which project is a member of which.
#[derive(Debug, Default)]
pub(crate) struct Images(pub(crate) Table, Vec<(String, String)>);

impl Images {
    /// Adds an image that anybody may use.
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

    /// One that is made by its fields alone: its data come later.
    fn make(&mut self, owner: &str, said: &Value) -> Value {
        let (id, time) = (new_id(), now());
        let id = said["id"].as_str().unwrap_or(&id).to_owned();
        let mut image = json!({
            "name": null, "status": "queued", "visibility": "shared", "protected": false, "os_hidden": false, "owner": owner,
            "disk_format": null, "container_format": null, "min_disk": 0, "min_ram": 0, "size": null, "virtual_size": null,
            "checksum": null, "os_hash_algo": null, "os_hash_value": null, "tags": [], "created_at": time, "updated_at": time,
            "self": format!("/v2/images/{id}"), "file": format!("/v2/images/{id}/file"), "schema": "/v2/schemas/image",
        });
        merge(&mut image, said);
        image["id"] = id.into();
        self.0.add(image)
    }

    pub(crate) fn inventory(&self, all: &mut Value) {
        all["images"] = self.0.list();
    }
}

pub(crate) fn answer(world: &mut World, mut call: Call) -> Outcome {
    let (method, path) = call.route();
    if let ("GET", [] | ["versions"]) = (method, path.as_slice()) {
        let status = if path.is_empty() { 300 } else { 200 };
        return Ok(Answer::new(status, versions(&world.url)));
    }
    call.who = world.identity.who(&world.url, &call)?;
    let (method, path) = call.route();
    match (method, path.as_slice()) {
        ("GET", ["v2", "images"]) => Ok(list(&world.images, &call)),
        ("GET", ["v2", "images", id]) => match world.images.0.get(id) {
            Some(image) => Ok(Answer::new(200, image.clone())),
            None => Err(gone(&format!("No image found with ID {id}"))),
        },
        ("POST", ["v2", "images"]) => {
            let owner = call.who.project.clone();
            Ok(Answer::new(201, world.images.make(&owner, &call.body)))
        }
        (_, ["v2", "images", id, rest @ ..]) if !rest.is_empty() || method == "PATCH" => {
            match world.images.0.get(id).cloned() {
                Some(image) => change(world, &call, image, rest),
                None => Err(gone(&format!("No image found with ID {id}"))),
            }
        }
        ("DELETE", ["v2", "images", id]) => match world.images.0.remove(id) {
            Some(_) => Ok(Answer::empty(204)),
            None => Err(gone(&format!("Failed to find image {id} to delete"))),
        },
        _ => Err(gone("The resource could not be found.")),
    }
}

/// Fetches the data of an image, or changes what is said of it.
fn change(world: &mut World, call: &Call, mut image: Value, path: &[&str]) -> Outcome {
    let id = text(&image["id"]).to_owned();
    match (call.method.as_str(), path) {
        ("PATCH", []) => {
            for change in items(&call.body) {
                let name = text(&change["path"]).trim_start_matches('/');
                match text(&change["op"]) {
                    "remove" => drop(image.as_object_mut().map(|image| image.shift_remove(name))),
                    _ => image[name] = change["value"].clone(),
                }
            }
            Ok(Answer::new(200, world.images.0.add(image)))
        }
        ("POST", ["import"]) => {
            world.images.0.set(&id, &json!({ "status": "importing" }));
            world.later(2, move |world| {
                world
                    .images
                    .0
                    .set(&id, &json!({ "status": "active", "size": 512 }))
            });
            Ok(Answer::empty(202))
        }
        ("POST", ["actions", act @ ("deactivate" | "reactivate")]) => {
            let status = if *act == "deactivate" {
                "deactivated"
            } else {
                "active"
            };
            world.images.0.set(&id, &json!({ "status": status }));
            Ok(Answer::empty(204))
        }
        (method, ["members", rest @ ..]) => {
            let pair = |member: &str| (id.clone(), member.to_owned());
            let members = &mut world.images.1;
            match (method, rest) {
                ("GET", []) => {
                    let own = members.iter().filter(|(image, _)| *image == id);
                    let own = own.map(|(_, member)| json!({ "member_id": member, "image_id": id }));
                    Ok(Answer::new(
                        200,
                        json!({ "members": own.collect::<Value>() }),
                    ))
                }
                ("POST", []) => {
                    let member = pair(text(&call.body["member"]));
                    if members.contains(&member) {
                        return Ok(Answer::empty(409));
                    }
                    members.push(member);
                    let time = now();
                    Ok(Answer::new(
                        200,
                        json!({
                            "member_id": call.body["member"], "image_id": id, "status": "pending", "created_at": time,
                            "updated_at": time, "schema": "/v2/schemas/member",
                        }),
                    ))
                }
                ("DELETE", [member]) => {
                    members.retain(|one| *one != pair(member));
                    Ok(Answer::empty(204))
                }
                _ => Ok(Answer::empty(405)),
            }
        }
        _ => Err(gone("The resource could not be found.")),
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

fn list(images: &Images, call: &Call) -> Answer {
    let matches = |image: &Value| {
        call.query.iter().all(|(name, wanted)| match name.as_str() {
            "limit" | "marker" | "sort" | "sort_key" | "sort_dir" | "member_status" => true,
            "tag" => image["tags"]
                .as_array()
                .is_some_and(|tags| tags.iter().any(|tag| tag == wanted)),
            _ => {
                let wanted = wanted.strip_prefix("in:").unwrap_or(wanted);
                let value = written(&image[name.as_str()]);
                wanted.split(',').any(|one| one == value)
            }
        })
    };
    let limit = call
        .asked("limit")
        .and_then(|limit| limit.parse().ok())
        .unwrap_or(25);
    let mut found = images
        .0
        .all()
        .rev()
        .filter(|image| matches(image))
        .skip_while({
            let mut reached = call.asked("marker").is_none();
            move |image| {
                let skip = !reached;
                reached |= call
                    .asked("marker")
                    .is_some_and(|marker| image["id"] == marker);
                skip
            }
        });
    let page: Vec<Value> = found.by_ref().take(limit).cloned().collect();
    let query = call.query_after("");
    let first = if query.is_empty() {
        "/v2/images".to_owned()
    } else {
        format!("/v2/images?{query}")
    };
    let mut body = json!({ "first": first, "schema": "/v2/schemas/images" });
    if found.next().is_some()
        && let Some(last) = page.last()
    {
        let rest = call.query_after(last["id"].as_str().unwrap_or_default());
        body["next"] = format!("/v2/images?{rest}").into();
    }
    body["images"] = page.into();
    Answer::new(200, body)
}
