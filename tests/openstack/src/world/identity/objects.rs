//! What administrators make in Keystone: domains, projects, people, roles, and where the services are.

use serde_json::{Value, json};

use super::{Identity, list, not_found, problem, shown};
use crate::{
    call::{Answer, Call, Outcome, answered, told},
    table::{Table, merge, text},
    time::new_short_id,
};

/// One kind, and what its objects say if nobody did, in JSON.
#[derive(Debug)]
struct Kind {
    many: &'static str,
    one: &'static str,
    usual: &'static str,
}

const fn kind(many: &'static str, one: &'static str, usual: &'static str) -> Kind {
    Kind { many, one, usual }
}

const KINDS: &[Kind] = &[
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

/// What users and projects have of their own; everything else that is said of them is told once more after a change.
const OWN: &[&str] = &[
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
    pub(super) fn table(&mut self, many: &'static str) -> &mut Table {
        match many {
            "projects" => &mut self.projects,
            "users" => &mut self.users,
            _ => self.others.entry(many).or_default(),
        }
    }

    fn check(&mut self, kind: &Kind, object: &Value) -> Result<(), Box<Answer>> {
        let same = |other: &&Value| {
            other["id"] != object["id"]
                && other["name"] == object["name"]
                && other["domain_id"] == object["domain_id"]
        };
        let has_name = ["domains", "projects", "users", "groups", "roles"].contains(&kind.many);
        let (one, name) = (kind.one, text(&object["name"]));
        if !has_name || self.table(kind.many).all().find(same).is_none() {
            return Ok(());
        }
        let why = match kind.many {
            "projects" => format!(
                "it is not permitted to have two projects with either the same name or same id in the same domain: name is {name}, project id {}",
                text(&object["id"])
            ),
            _ => format!("Duplicate entry found with name {name}"),
        };
        let message = format!("Conflict occurred attempting to store {one} - {why}.");
        Err(Box::new(problem(409, "Conflict", &message)))
    }

    fn make(&mut self, kind: &Kind, said: &Value) -> Result<Value, Box<Answer>> {
        let mut object: Value = serde_json::from_str(kind.usual).unwrap_or_default();
        merge(&mut object, said);
        if object["id"].is_null() {
            object["id"] = new_short_id().into();
        } else if self.table(kind.many).get(text(&object["id"])).is_some() {
            let message = format!(
                "Conflict occurred attempting to store {} - Duplicate ID, {}..",
                kind.one,
                text(&object["id"])
            );
            return Err(Box::new(problem(409, "Conflict", &message)));
        }
        self.check(kind, &object)?;
        match kind.many {
            "projects" if object["parent_id"].is_null() => {
                object["parent_id"] = object["domain_id"].clone();
            }
            "endpoints" => object["region"] = object["region_id"].clone(),
            _ => {}
        }
        Ok(self.table(kind.many).add(object))
    }

    fn before_it_goes(&mut self, kind: &Kind, object: &Value) -> Result<(), Box<Answer>> {
        let id = text(&object["id"]).to_owned();
        let barred = |message: &str| Err(Box::new(problem(403, "Forbidden", message)));
        match kind.many {
            "domains" if object["enabled"] == true => {
                barred("Cannot delete a domain that is enabled, please disable it first.")
            }
            "domains" => {
                for many in ["projects", "users", "groups", "roles"] {
                    let table = self.table(many);
                    let within = table
                        .of("domain_id", &id)
                        .map(|one| text(&one["id"]).to_owned());
                    for one in within.collect::<Vec<_>>() {
                        table.remove(&one);
                    }
                }
                Ok(())
            }
            "regions"
                if self
                    .table("endpoints")
                    .of("region_id", &id)
                    .next()
                    .is_some() =>
            {
                barred(&format!(
                    "Unable to delete region {id} because it or its child regions have associated endpoints."
                ))
            }
            _ => Ok(()),
        }
    }
}

/// Answers if the path is of these objects, and who calls is the administrator.
pub(super) fn answer(
    identity: &mut Identity,
    url: &str,
    call: &Call,
    path: &[&str],
) -> Option<Outcome> {
    match path {
        ["role_assignments"] => return Some(assignments(identity, url, call)),
        [
            places @ ("projects" | "domains"),
            place,
            holders @ ("users" | "groups"),
            holder,
            "roles",
            role,
        ] => {
            let grant = [*places, *place, *holders, *holder, *role].map(str::to_owned);
            return Some(grants(identity, call, grant));
        }
        ["groups", group, "users", user] => return Some(member(identity, call, group, user)),
        ["users", user, "groups"] => return Some(groups_of(identity, url, call, user)),
        _ => {}
    }
    let kind = KINDS.iter().find(|kind| Some(&kind.many) == path.first())?;
    Some(match (call.method.as_str(), path) {
        ("GET", [_]) => {
            // Roles of a domain are listed by themselves.
            let domain = match kind.many {
                "roles" => Some(call.asked("domain_id").map_or(Value::Null, Value::from)),
                _ => None,
            };
            let fits = |one: &&Value| {
                domain
                    .as_ref()
                    .is_none_or(|domain| one["domain_id"] == *domain)
                    && call.query.iter().all(|(name, wanted)| {
                        name == "name" || one.get(name).is_none_or(|value| value == wanted)
                    })
            };
            let objects = identity.table(kind.many).all().filter(fits);
            Ok(list(url, call, kind.many, objects))
        }
        ("POST", [_]) => {
            let made = identity.make(kind, &call.body[kind.one]);
            made.and_then(|made| answered(201, kind.one, shown(url, kind.many, &made)))
        }
        (method, [_, id]) => match identity.table(kind.many).get(id).cloned() {
            None => Err(not_found(kind.one, id)),
            Some(object) => one(identity, url, call, kind, method, object),
        },
        _ => return None,
    })
}

fn one(
    identity: &mut Identity,
    url: &str,
    call: &Call,
    kind: &Kind,
    method: &str,
    mut object: Value,
) -> Outcome {
    match method {
        "GET" => told(kind.one, shown(url, kind.many, &object)),
        "PATCH" => {
            merge(&mut object, &call.body[kind.one]);
            identity.check(kind, &object)?;
            identity.table(kind.many).add(object.clone());
            let mut shown = shown(url, kind.many, &object);
            if ["users", "projects"].contains(&kind.many) {
                let mut more = object;
                if let Some(fields) = more.as_object_mut() {
                    fields.retain(|name, _| !OWN.contains(&name.as_str()));
                }
                shown["extra"] = more;
            }
            told(kind.one, shown)
        }
        "DELETE" => {
            identity.before_it_goes(kind, &object)?;
            identity.table(kind.many).remove(text(&object["id"]));
            Ok(Answer::empty(204))
        }
        _ => Ok(Answer::empty(405)),
    }
}

/// A role that somebody has somewhere: projects or domains, which; users or groups, which; the role.
fn grants(identity: &mut Identity, call: &Call, grant: [String; 5]) -> Outcome {
    let known = identity.grants.contains(&grant);
    match call.method.as_str() {
        "PUT" => {
            if !known {
                identity.grants.push(grant);
            }
            Ok(Answer::empty(204))
        }
        "DELETE" if known => {
            identity.grants.retain(|one| *one != grant);
            Ok(Answer::empty(204))
        }
        _ => {
            let [_, place, _, holder, role] = grant;
            let message = format!(
                "Could not find role assignment with role: {role}, user or group: {holder}, project, domain, or system: {place}."
            );
            Err(Box::new(problem(404, "Not Found", &message)))
        }
    }
}

fn assignments(identity: &Identity, url: &str, call: &Call) -> Outcome {
    let fits = |holders: &str, holder: &str| {
        let asked = call.asked(&format!("{}.id", holders.trim_end_matches('s')));
        asked == Some(holder)
    };
    let one = |[places, place, holders, holder, role]: &[String; 5]| {
        let (scope, who) = (places.trim_end_matches('s'), holders.trim_end_matches('s'));
        let link = format!("{url}/identity/v3/{places}/{place}/{holders}/{holder}/roles/{role}");
        json!({
            "links": { "assignment": link }, "scope": { scope: { "id": place } }, who: { "id": holder }, "role": { "id": role },
        })
    };
    let granted = identity.grants.iter();
    let granted = granted.filter(|[_, _, holders, holder, _]| fits(holders, holder));
    let place = format!(
        "{url}/identity/v3/role_assignments?{}",
        call.query_after("")
    );
    Ok(Answer::new(
        200,
        json!({
            "role_assignments": granted.map(one).collect::<Value>(),
            "links": { "next": null, "self": place, "previous": null },
        }),
    ))
}

fn member(identity: &mut Identity, call: &Call, group: &str, user: &str) -> Outcome {
    let pair = (group.to_owned(), user.to_owned());
    let known = identity.members.contains(&pair);
    match call.method.as_str() {
        "PUT" => {
            if !known {
                identity.members.push(pair);
            }
        }
        "DELETE" if known => identity.members.retain(|one| *one != pair),
        _ => {
            let message = format!("User '{user}' not found in group '{group}'");
            return Err(Box::new(problem(404, "Not Found", &message)));
        }
    }
    Ok(Answer::empty(204))
}

fn groups_of(identity: &mut Identity, url: &str, call: &Call, user: &str) -> Outcome {
    if identity.users.get(user).is_none() {
        return Err(not_found("user", user));
    }
    let members = identity.members.clone();
    let is_in = |group: &&Value| {
        let mut members = members.iter();
        members.any(|(one, member)| group["id"] == one.as_str() && member == user)
    };
    let groups = identity.table("groups").all().filter(is_in);
    let groups: Vec<Value> = groups
        .map(|group| {
            let mut group = group.clone();
            group["membership_expires_at"] = Value::Null;
            group
        })
        .collect();
    Ok(list(url, call, "groups", groups.iter()))
}
