//! Lists of servers: filters and pages.

use std::time::SystemTime;

use regex::Regex;
use serde_json::{Value, json};

use super::{refusal::bad, server::Server};
use crate::{
    call::{Answer, Call, Outcome},
    table::{items, text},
    world::World,
};

/// `GET /servers` and `GET /servers/detail`, the newest first.
pub(super) fn list(world: &World, call: &Call, detailed: bool) -> Outcome {
    let everybody =
        call.who.admin && flag(call.asked("all_tenants").or(call.asked("all_projects")));
    let name = match call.asked("name").map(Regex::new) {
        Some(Ok(pattern)) => Some(pattern),
        Some(Err(_)) => {
            return Err(bad(
                "Invalid input for query parameters name. Value is no regular expression",
            ));
        }
        None => None,
    };
    let since = match call.asked("changes-since").map(moment) {
        Some(None) => {
            let said = call.asked("changes-since").unwrap_or_default();
            return Err(bad(format!(
                "Invalid input for query parameters changes-since. Value: {said}. '{said}' is not a 'date-time'"
            )));
        }
        since => since.flatten(),
    };
    let mut found: Vec<&Server> = Vec::new();
    for server in world.compute.servers.values().rev() {
        let fits = server.state != "soft-delete"
            && (everybody || server.project == call.who.project)
            && name
                .as_ref()
                .is_none_or(|name| name.is_match(text(&server.name)))
            && since.is_none_or(|since| moment(&server.updated).is_some_and(|time| time >= since))
            && call
                .query
                .iter()
                .all(|(name, wanted)| matches(server, call, name, wanted));
        if fits {
            found.push(server);
        }
    }
    page(world, call, &found, detailed)
}

/// A time, whose zone may be missing.
fn moment(said: &str) -> Option<SystemTime> {
    let said = said.trim_end_matches("+00:00").trim_end_matches('Z');
    humantime::parse_rfc3339(&format!("{said}Z")).ok()
}

fn flag(said: Option<&str>) -> bool {
    said.is_some_and(|word| ["", "1", "true"].contains(&word.to_lowercase().as_str()))
}

fn matches(server: &Server, call: &Call, name: &str, wanted: &str) -> bool {
    let tags = || items(&server.tags);
    let mut asked = wanted.split(',');
    match name {
        "status" => server.status().eq_ignore_ascii_case(wanted),
        "vm_state" => server.state == wanted,
        "image" => server.image.as_deref() == Some(wanted),
        "flavor" => server.flavor["id"] == wanted,
        "uuid" => server.id == wanted,
        "tags" if call.version >= 26 => asked.all(|tag| tags().iter().any(|one| one == tag)),
        "tags-any" if call.version >= 26 => asked.any(|tag| tags().iter().any(|one| one == tag)),
        "project_id" | "tenant_id" if call.who.admin => server.project == wanted,
        "user_id" if call.who.admin => server.user == wanted,
        "metadata" => serde_json::from_str::<Value>(wanted).is_ok_and(|wanted| {
            let mut wanted = wanted.as_object().into_iter().flatten();
            wanted.all(|(key, value)| server.metadata[key.as_str()] == *value)
        }),
        _ => true,
    }
}

fn page(world: &World, call: &Call, found: &[&Server], detailed: bool) -> Outcome {
    let start = match call.asked("marker") {
        None => 0,
        Some(marker) => {
            let at = found.iter().position(|server| server.id == marker);
            1 + at.ok_or_else(|| bad(format!("marker [{marker}] not found")))?
        }
    };
    let asked = call.asked("limit").map(str::parse::<usize>);
    let limit = match asked {
        None => None,
        Some(Ok(limit)) => Some(limit),
        Some(Err(_)) => {
            let said = call.asked("limit").unwrap_or_default();
            return Err(bad(format!(
                "Invalid input for query parameters limit. Value: {said}. '{said}' does not match '^[0-9]*$'"
            )));
        }
    };
    let most = limit.filter(|limit| *limit > 0).unwrap_or(1000).min(1000);
    let page: Vec<&&Server> = found.iter().skip(start).take(most).collect();
    let shown = page.iter().map(|server| match detailed {
        true => {
            let mut shown = server.show(world, call);
            if let Some(fields) = shown.as_object_mut() {
                fields.shift_remove("server_groups");
            }
            shown
        }
        false => json!({ "id": server.id, "name": server.name, "links": server.links(&world.url) }),
    });
    let mut body = json!({ "servers": shown.collect::<Value>() });
    if let (true, Some(last)) = (page.len() == most, page.last()) {
        let rest = call.query_after(&last.id);
        let href = format!("{}/compute/{}?{rest}", world.url, call.path.join("/"));
        body["servers_links"] = json!([{ "rel": "next", "href": href }]);
    }
    Ok(Answer::new(200, body))
}
