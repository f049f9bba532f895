//! Keystone objects managed by administrators: domains, projects, users, groups, roles, regions,
//! services and endpoints.

use serde_json::{Value, json};

use super::{Identity, error_response, list, not_found, render};
use crate::{
    api::{ApiRequest, ApiResponse, ApiResult, json_response, ok_response},
    table::{Table, merge, text},
    time::new_short_id,
};

/// A Keystone resource type, with its default field values as JSON.
#[derive(Debug)]
struct KeystoneKind {
    plural: &'static str,
    singular: &'static str,
    defaults: &'static str,
}

const fn kind(
    plural: &'static str,
    singular: &'static str,
    defaults: &'static str,
) -> KeystoneKind {
    KeystoneKind {
        plural,
        singular,
        defaults,
    }
}

const KINDS: &[KeystoneKind] = &[
    kind(
        "domains",
        "domain",
        r#"{"description": "", "enabled": true, "tags": [], "options": {}}"#,
    ),
    kind(
        "projects",
        "project",
        r#"{"domain_id": "default", "description": "", "enabled": true, "parent_id": null, "is_domain": false, "tags": [], "options": {}}"#,
    ),
    kind(
        "users",
        "user",
        r#"{"domain_id": "default", "enabled": true, "password_expires_at": null, "options": {}}"#,
    ),
    kind(
        "groups",
        "group",
        r#"{"domain_id": "default", "description": ""}"#,
    ),
    kind(
        "roles",
        "role",
        r#"{"domain_id": null, "description": null, "options": {}}"#,
    ),
    kind(
        "regions",
        "region",
        r#"{"description": "", "parent_region_id": null}"#,
    ),
    kind("services", "service", r#"{"enabled": true}"#),
    kind("endpoints", "endpoint", r#"{"enabled": true}"#),
];

/// Built-in fields of users and projects. An update response repeats all other fields under
/// `extra`.
const BUILTIN_FIELDS: &[&str] = &[
    "id",
    "name",
    "description",
    "domain_id",
    "enabled",
    "default_project_id",
    "parent_id",
    "is_domain",
    "password_expires_at",
    "options",
    "tags",
    "password",
    "granted",
];

impl Identity {
    pub(super) fn table(&mut self, plural: &'static str) -> &mut Table {
        match plural {
            "projects" => &mut self.projects,
            "users" => &mut self.users,
            _ => self.other_tables.entry(plural).or_default(),
        }
    }

    fn check_unique_name(
        &mut self,
        kind: &KeystoneKind,
        object: &Value,
    ) -> Result<(), Box<ApiResponse>> {
        let same = |other: &&Value| {
            other["id"] != object["id"]
                && other["name"] == object["name"]
                && other["domain_id"] == object["domain_id"]
        };
        let has_name = ["domains", "projects", "users", "groups", "roles"].contains(&kind.plural);
        let (singular, name) = (kind.singular, text(&object["name"]));
        if !has_name || self.table(kind.plural).all().find(same).is_none() {
            return Ok(());
        }
        let reason = match kind.plural {
            "projects" => format!(
                "it is not permitted to have two projects with either the same name or same id in the same domain: name is {name}, project id {}",
                text(&object["id"])
            ),
            _ => format!("Duplicate entry found with name {name}"),
        };
        let message = format!("Conflict occurred attempting to store {singular} - {reason}.");
        Err(Box::new(error_response(409, "Conflict", &message)))
    }

    fn create(&mut self, kind: &KeystoneKind, spec: &Value) -> Result<Value, Box<ApiResponse>> {
        let mut object: Value = serde_json::from_str(kind.defaults).unwrap_or_default();
        merge(&mut object, spec);
        if object["id"].is_null() {
            object["id"] = new_short_id().into();
        } else if self.table(kind.plural).get(text(&object["id"])).is_some() {
            let message = format!(
                "Conflict occurred attempting to store {} - Duplicate ID, {}..",
                kind.singular,
                text(&object["id"])
            );
            return Err(Box::new(error_response(409, "Conflict", &message)));
        }
        self.check_unique_name(kind, &object)?;
        match kind.plural {
            "projects" if object["parent_id"].is_null() => {
                object["parent_id"] = object["domain_id"].clone();
            }
            "endpoints" => object["region"] = object["region_id"].clone(),
            _ => {}
        }
        Ok(self.table(kind.plural).add(object))
    }

    fn before_delete(
        &mut self,
        kind: &KeystoneKind,
        object: &Value,
    ) -> Result<(), Box<ApiResponse>> {
        let id = text(&object["id"]).to_owned();
        let forbidden = |message: &str| Err(Box::new(error_response(403, "Forbidden", message)));
        match kind.plural {
            "domains" if object["enabled"] == true => {
                forbidden("Cannot delete a domain that is enabled, please disable it first.")
            }
            "domains" => {
                for many in ["projects", "users", "groups", "roles"] {
                    let table = self.table(many);
                    let within = table
                        .filter_by("domain_id", &id)
                        .map(|item| text(&item["id"]).to_owned());
                    for item in within.collect::<Vec<_>>() {
                        table.remove(&item);
                    }
                }
                Ok(())
            }
            "regions"
                if self
                    .table("endpoints")
                    .filter_by("region_id", &id)
                    .next()
                    .is_some() =>
            {
                forbidden(&format!(
                    "Unable to delete region {id} because it or its child regions have associated endpoints."
                ))
            }
            _ => Ok(()),
        }
    }
}

/// Handles an administrator's request, or returns `None` if the path is not handled here.
pub(super) fn handle(
    identity: &mut Identity,
    url: &str,
    request: &ApiRequest,
    path: &[&str],
) -> Option<ApiResult> {
    match path {
        ["role_assignments"] => return Some(list_assignments(identity, url, request)),
        [
            scope_type @ ("projects" | "domains"),
            scope_id,
            actor_type @ ("users" | "groups"),
            actor_id,
            "roles",
            role,
        ] => {
            let grant = [*scope_type, *scope_id, *actor_type, *actor_id, *role].map(str::to_owned);
            return Some(handle_grant(identity, request, grant));
        }
        ["groups", group, "users", user] => {
            return Some(handle_membership(identity, request, group, user));
        }
        ["users", user, "groups"] => return Some(groups_of(identity, url, request, user)),
        _ => {}
    }
    let kind = KINDS
        .iter()
        .find(|kind| Some(&kind.plural) == path.first())?;
    Some(match (request.method.as_str(), path) {
        ("GET", [_]) => {
            // Domain-specific roles are listed only when `domain_id` is given.
            let domain = match kind.plural {
                "roles" => Some(
                    request
                        .query_param("domain_id")
                        .map_or(Value::Null, Value::from),
                ),
                _ => None,
            };
            let is_match = |item: &&Value| {
                domain
                    .as_ref()
                    .is_none_or(|domain| item["domain_id"] == *domain)
                    && request.query.iter().all(|(name, wanted)| {
                        name == "name" || item.get(name).is_none_or(|value| value == wanted)
                    })
            };
            let objects = identity.table(kind.plural).all().filter(is_match);
            Ok(list(url, request, kind.plural, objects))
        }
        ("POST", [_]) => {
            let created = identity.create(kind, &request.body[kind.singular]);
            created.and_then(|created| {
                json_response(201, kind.singular, render(url, kind.plural, &created))
            })
        }
        (method, [_, id]) => match identity.table(kind.plural).get(id).cloned() {
            None => Err(not_found(kind.singular, id)),
            Some(object) => handle_object(identity, url, request, kind, method, object),
        },
        _ => return None,
    })
}

fn handle_object(
    identity: &mut Identity,
    url: &str,
    request: &ApiRequest,
    kind: &KeystoneKind,
    method: &str,
    mut object: Value,
) -> ApiResult {
    match method {
        "GET" => ok_response(kind.singular, render(url, kind.plural, &object)),
        "PATCH" => {
            merge(&mut object, &request.body[kind.singular]);
            identity.check_unique_name(kind, &object)?;
            identity.table(kind.plural).add(object.clone());
            let mut rendered = render(url, kind.plural, &object);
            if ["users", "projects"].contains(&kind.plural) {
                let mut extra = object;
                if let Some(fields) = extra.as_object_mut() {
                    fields.retain(|name, _| !BUILTIN_FIELDS.contains(&name.as_str()));
                }
                rendered["extra"] = extra;
            }
            ok_response(kind.singular, rendered)
        }
        "DELETE" => {
            identity.before_delete(kind, &object)?;
            identity.table(kind.plural).remove(text(&object["id"]));
            Ok(ApiResponse::empty(204))
        }
        _ => Ok(ApiResponse::empty(405)),
    }
}

/// Adds or removes a role assignment, given as `[scope type, scope ID, actor type, actor ID, role
/// ID]`.
fn handle_grant(identity: &mut Identity, request: &ApiRequest, grant: [String; 5]) -> ApiResult {
    let known = identity.grants.contains(&grant);
    match request.method.as_str() {
        "PUT" => {
            if !known {
                identity.grants.push(grant);
            }
            Ok(ApiResponse::empty(204))
        }
        "DELETE" if known => {
            identity.grants.retain(|item| *item != grant);
            Ok(ApiResponse::empty(204))
        }
        _ => {
            let [_, scope_id, _, actor_id, role] = grant;
            let message = format!(
                "Could not find role assignment with role: {role}, user or group: {actor_id}, project, domain, or system: {scope_id}."
            );
            Err(Box::new(error_response(404, "Not Found", &message)))
        }
    }
}

fn list_assignments(identity: &Identity, url: &str, request: &ApiRequest) -> ApiResult {
    let is_match = |actor_type: &str, actor_id: &str| {
        let requested = request.query_param(&format!("{}.id", actor_type.trim_end_matches('s')));
        requested == Some(actor_id)
    };
    let render_assignment = |[scope_type, place, actor_type, actor_id, role]: &[String; 5]| {
        let (scope, actor) = (
            scope_type.trim_end_matches('s'),
            actor_type.trim_end_matches('s'),
        );
        let link =
            format!("{url}/identity/v3/{scope_type}/{place}/{actor_type}/{actor_id}/roles/{role}");
        json!({
            "links": { "assignment": link }, "scope": { scope: { "id": place } }, actor: { "id": actor_id }, "role": { "id": role },
        })
    };
    let granted = identity.grants.iter();
    let granted = granted.filter(|[_, _, actor_type, actor_id, _]| is_match(actor_type, actor_id));
    let place = format!(
        "{url}/identity/v3/role_assignments?{}",
        request.query_with_marker("")
    );
    Ok(ApiResponse::new(
        200,
        json!({
            "role_assignments": granted.map(render_assignment).collect::<Value>(),
            "links": { "next": null, "self": place, "previous": null },
        }),
    ))
}

fn handle_membership(
    identity: &mut Identity,
    request: &ApiRequest,
    group: &str,
    user: &str,
) -> ApiResult {
    let pair = (group.to_owned(), user.to_owned());
    let known = identity.members.contains(&pair);
    match request.method.as_str() {
        "PUT" => {
            if !known {
                identity.members.push(pair);
            }
        }
        "DELETE" if known => identity.members.retain(|item| *item != pair),
        _ => {
            let message = format!("User '{user}' not found in group '{group}'");
            return Err(Box::new(error_response(404, "Not Found", &message)));
        }
    }
    Ok(ApiResponse::empty(204))
}

fn groups_of(identity: &mut Identity, url: &str, request: &ApiRequest, user: &str) -> ApiResult {
    if identity.users.get(user).is_none() {
        return Err(not_found("user", user));
    }
    let members = identity.members.clone();
    let is_in = |group: &&Value| {
        let mut members = members.iter();
        members.any(|(item, member)| group["id"] == item.as_str() && member == user)
    };
    let groups = identity.table("groups").all().filter(is_in);
    let groups: Vec<Value> = groups
        .map(|group| {
            let mut group = group.clone();
            group["membership_expires_at"] = Value::Null;
            group
        })
        .collect();
    Ok(list(url, request, "groups", groups.iter()))
}
