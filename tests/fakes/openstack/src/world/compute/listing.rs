//! Server listings, with filtering and pagination.

use std::time::SystemTime;

use regex::Regex;
use serde_json::{Value, json};

use super::{errors::bad_request, server::Server};
use crate::{
    api::{ApiRequest, ApiResponse, ApiResult},
    table::{items, text},
    world::World,
};

/// Handles `GET /servers` and `GET /servers/detail`. Servers are listed newest first.
pub(super) fn list(world: &World, request: &ApiRequest, detailed: bool) -> ApiResult {
    let all_projects = request.caller.admin
        && is_true(
            request
                .query_param("all_tenants")
                .or(request.query_param("all_projects")),
        );
    let name = match request.query_param("name").map(Regex::new) {
        Some(Ok(pattern)) => Some(pattern),
        Some(Err(_)) => {
            return Err(bad_request(
                "Invalid input for query parameters name. Value is no regular expression",
            ));
        }
        None => None,
    };
    let since = match request.query_param("changes-since").map(parse_timestamp) {
        Some(None) => {
            let raw = request.query_param("changes-since").unwrap_or_default();
            return Err(bad_request(format!(
                "Invalid input for query parameters changes-since. Value: {raw}. '{raw}' is not a 'date-time'"
            )));
        }
        since => since.flatten(),
    };
    let mut found: Vec<&Server> = Vec::new();
    for server in world.compute.servers.values().rev() {
        let is_match = server.state != "soft-delete"
            && (all_projects || server.project == request.caller.project)
            && name
                .as_ref()
                .is_none_or(|name| name.is_match(text(&server.name)))
            && since.is_none_or(|since| {
                parse_timestamp(&server.updated).is_some_and(|time| time >= since)
            })
            && request
                .query
                .iter()
                .all(|(name, wanted)| matches(server, request, name, wanted));
        if is_match {
            found.push(server);
        }
    }
    paginate(world, request, &found, detailed)
}

/// Parses an RFC 3339 timestamp in UTC. The time zone suffix is optional.
fn parse_timestamp(raw: &str) -> Option<SystemTime> {
    let raw = raw.trim_end_matches("+00:00").trim_end_matches('Z');
    humantime::parse_rfc3339(&format!("{raw}Z")).ok()
}

fn is_true(raw: Option<&str>) -> bool {
    raw.is_some_and(|word| ["", "1", "true"].contains(&word.to_lowercase().as_str()))
}

fn matches(server: &Server, request: &ApiRequest, name: &str, wanted: &str) -> bool {
    let tags = || items(&server.tags);
    let mut requested = wanted.split(',');
    match name {
        "status" => server.status().eq_ignore_ascii_case(wanted),
        "vm_state" => server.state == wanted,
        "task_state" if request.version >= 83 => server.task == Some(wanted),
        "image" => server.image.as_deref() == Some(wanted),
        "flavor" => server.flavor["id"] == wanted,
        "uuid" => server.id == wanted,
        "tags" if request.version >= 26 => {
            requested.all(|tag| tags().iter().any(|item| item == tag))
        }
        "tags-any" if request.version >= 26 => {
            requested.any(|tag| tags().iter().any(|item| item == tag))
        }
        "project_id" | "tenant_id" if request.caller.admin => server.project == wanted,
        "user_id" if request.caller.admin => server.user == wanted,
        "metadata" => serde_json::from_str::<Value>(wanted).is_ok_and(|wanted| {
            let mut wanted = wanted.as_object().into_iter().flatten();
            wanted.all(|(key, value)| server.metadata[key.as_str()] == *value)
        }),
        _ => true,
    }
}

fn paginate(world: &World, request: &ApiRequest, found: &[&Server], detailed: bool) -> ApiResult {
    let start = match request.query_param("marker") {
        None => 0,
        Some(marker) => {
            let at = found.iter().position(|server| server.id == marker);
            1 + at.ok_or_else(|| bad_request(format!("marker [{marker}] not found")))?
        }
    };
    let requested = request.query_param("limit").map(str::parse::<usize>);
    let limit = match requested {
        None => None,
        Some(Ok(limit)) => Some(limit),
        Some(Err(_)) => {
            let raw = request.query_param("limit").unwrap_or_default();
            return Err(bad_request(format!(
                "Invalid input for query parameters limit. Value: {raw}. '{raw}' does not match '^[0-9]*$'"
            )));
        }
    };
    let page_size = limit.filter(|limit| *limit > 0).unwrap_or(1000).min(1000);
    let page: Vec<&&Server> = found.iter().skip(start).take(page_size).collect();
    let rendered = page.iter().map(|server| {
        if detailed {
            let mut rendered = server.render(world, request);
            if let Some(fields) = rendered.as_object_mut() {
                fields.shift_remove("server_groups");
            }
            rendered
        } else {
            json!({ "id": server.id, "name": server.name, "links": server.links(&world.url) })
        }
    });
    let mut body = json!({ "servers": rendered.collect::<Value>() });
    if let (true, Some(last)) = (page.len() == page_size, page.last()) {
        let rest = request.query_with_marker(&last.id);
        let href = format!("{}/compute/{}?{rest}", world.url, request.path.join("/"));
        body["servers_links"] = json!([{ "rel": "next", "href": href }]);
    }
    Ok(ApiResponse::new(200, body))
}
