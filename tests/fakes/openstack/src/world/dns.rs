//! Fake Designate: zones and record sets. Every change stays `PENDING` for one tick.

use serde_json::{Value, json};

use crate::{
    api::{ApiRequest, ApiResponse, ApiResult},
    table::{Table, merge, text},
    time::new_id,
    world::World,
};

/// Designate's limit on the length of a description.
const DESCRIPTION_MAX_CHARS: usize = 160;

fn error(status: u16, kind: &str, message: &str) -> Box<ApiResponse> {
    let body = json!({ "code": status, "type": kind, "message": message });
    Box::new(ApiResponse::new(status, body))
}

/// Returns a zone or record set of the caller's project.
fn find(objects: &Table, project: &str, kind: &str, id: &str) -> Result<Value, Box<ApiResponse>> {
    let found = objects.get(id).filter(|it| it["project_id"] == project);
    let kind = format!("{kind}_not_found");
    let missing = || error(404, &kind, "Could not find the object");
    found.cloned().ok_or_else(missing)
}

pub(crate) fn handle(world: &mut World, request: &ApiRequest) -> ApiResult {
    let project = world.identity.authenticate(&world.url, request)?.project;
    if text(&request.body["description"]).chars().count() > DESCRIPTION_MAX_CHARS {
        return Err(error(
            400,
            "invalid_object",
            "Value too long for description",
        ));
    }
    let (method, path) = request.route();
    let zone = |id| find(&world.dns, &project, "zone", id);
    let (object, update) = match (method, path.as_slice()) {
        ("GET", ["v2", "zones"]) => {
            let zones = world.dns.filter_by("project_id", &project);
            return list(request, "zones", zones.filter(|it| it["zone_id"].is_null()));
        }
        ("GET", ["v2", "zones", id, "recordsets"]) => {
            zone(id)?;
            return list(request, "recordsets", world.dns.filter_by("zone_id", id));
        }
        ("POST", ["v2", "zones"]) => {
            let zone = json!({
                "project_id": project, "ttl": 3600, "serial": 1, "type": "PRIMARY", "masters": [], "attributes": {},
            });
            return create(world, "zone", zone, &request.body);
        }
        ("POST", ["v2", "zones", id, "recordsets"]) => {
            let name = zone(id)?["name"].take();
            if text(&request.body["name"]).contains([':', '/']) {
                return Err(error(400, "invalid_object", "Host name is invalid"));
            }
            if !text(&request.body["name"]).ends_with(text(&name)) {
                let message = "RecordSet is not contained within it's parent zone";
                return Err(error(400, "invalid_recordset_location", message));
            }
            let set =
                json!({ "project_id": project, "zone_id": id, "zone_name": name, "ttl": null });
            return create(world, "recordset", set, &request.body);
        }
        (_, ["v2", "zones", id]) => (zone(id)?, "PATCH"),
        (_, ["v2", "zones", _, "recordsets", id]) => {
            (find(&world.dns, &project, "recordset", id)?, "PUT")
        }
        _ => return Err(error(404, "not_found", "resource not found")),
    };
    match method {
        "GET" => Ok(ApiResponse::new(200, object)),
        "DELETE" => begin(world, object, &Value::Null, "DELETE"),
        _ if method == update => begin(world, object, &request.body, "UPDATE"),
        _ => Ok(ApiResponse::empty(405)),
    }
}

fn list<'a>(
    request: &ApiRequest,
    key: &str,
    objects: impl Iterator<Item = &'a Value>,
) -> ApiResult {
    let matches = |object: &&Value| {
        let is_match = |field| {
            request
                .query_param(field)
                .is_none_or(|it| object[field] == it)
        };
        is_match("name") && is_match("type")
    };
    let mut objects: Vec<&Value> = objects.filter(matches).collect();
    if let Some(marker) = request.query_param("marker") {
        let position = objects.iter().position(|it| it["id"] == marker);
        objects.drain(..position.map_or(0, |at| at + 1));
    }
    let limit = request.query_param("limit").and_then(|it| it.parse().ok());
    objects.truncate(limit.unwrap_or(usize::MAX));
    let mut links = json!({});
    if let Some(last) = objects.last().filter(|_| Some(objects.len()) == limit) {
        links["next"] = format!("?{}", request.query_with_marker(text(&last["id"]))).into();
    }
    Ok(ApiResponse::new(
        200,
        json!({ key: objects, "links": links }),
    ))
}

fn create(world: &mut World, kind: &str, mut object: Value, body: &Value) -> ApiResult {
    let is_duplicate = |other: &Value| {
        other["name"] == body["name"]
            && other["zone_id"] == object["zone_id"]
            && (kind == "zone" || other["type"] == body["type"])
    };
    if world.dns.all().any(is_duplicate) {
        return Err(error(409, &format!("duplicate_{kind}"), "Duplicate"));
    }
    object["id"] = new_id().into();
    object["description"] = Value::Null;
    begin(world, object, body, "CREATE")
}

/// Applies `changes` to a zone or record set, and sets its status to `PENDING`. One tick later, the
/// object becomes `ACTIVE`, or is removed if `action` is `DELETE`.
fn begin(world: &mut World, mut object: Value, changes: &Value, action: &'static str) -> ApiResult {
    merge(&mut object, changes);
    merge(
        &mut object,
        &json!({ "status": "PENDING", "action": action }),
    );
    let id = text(&object["id"]).to_owned();
    world.schedule(1, move |world| {
        if action != "DELETE" {
            let active = json!({ "status": "ACTIVE", "action": "NONE" });
            return world.dns.set(&id, &active);
        }
        let sets: Vec<Value> = world.dns.filter_by("zone_id", &id).cloned().collect();
        for set in sets {
            world.dns.remove(text(&set["id"]));
        }
        world.dns.remove(&id);
    });
    Ok(ApiResponse::new(202, world.dns.add(object)))
}
