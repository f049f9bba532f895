//! Keystone: who may call, and where the services are.

mod objects;
mod trust;

use std::{
    collections::BTreeMap,
    time::{Duration, SystemTime},
};

use serde_json::{Value, json};

use crate::{
    call::{Answer, Call, Outcome, Who, answered, told},
    table::{Table, items, text},
    time::{new_id, new_short_id},
    world::World,
};

/// How long a token is good for.
const TOKEN_LIFE: Duration = Duration::from_secs(3600);
const NO_ENTRY: &str = "The request you have made requires authentication.";

/// One token that was handed out.
#[derive(Debug)]
struct Session {
    who: Who,
    /// What the answer to the login said.
    told: Value,
}

/// Projects, users, application credentials and tokens.
#[derive(Debug, Default)]
pub(crate) struct Identity {
    pub(crate) projects: Table,
    /// With `password` and the `granted` roles, which nobody is shown.
    pub(crate) users: Table,
    credentials: Table,
    trusts: Table,
    /// Everything else that administrators make, by kind.
    others: BTreeMap<&'static str, Table>,
    /// Roles that somebody has somewhere.
    grants: Vec<[String; 5]>,
    /// Groups and who is in them.
    members: Vec<(String, String)>,
    sessions: BTreeMap<String, Session>,
    /// Ids of catalog entries by what they are of: they stay the same.
    catalog_ids: BTreeMap<String, String>,
    /// Additional regions, which the catalog lists before the first region.
    pub(crate) regions: Vec<String>,
}

impl Identity {
    /// The role of that name.
    pub(crate) fn role(&mut self, name: &str) -> Value {
        let roles = self.table("roles");
        if let Some(role) = roles.of("name", name).next() {
            return role.clone();
        }
        roles.add(json!({
            "id": new_short_id(), "name": name, "domain_id": null, "description": null, "options": { "immutable": true },
        }))
    }

    /// What there is before anybody makes anything.
    pub(crate) fn begin(&mut self) {
        self.table("domains").add(json!({
            "id": "default", "name": "Default", "description": "The default domain", "enabled": true, "tags": [], "options": {},
        }));
        let region = json!({ "id": crate::world::seed::REGION, "description": "", "parent_region_id": null });
        self.table("regions").add(region);
    }

    pub(crate) fn inventory(&self, all: &mut Value) {
        let others = self.others.iter();
        let others = others.filter(|(_, table)| table.all().next().is_some());
        for (many, table) in others {
            all[*many] = table.list();
        }
        all["projects"] = self.projects.list();
        all["grants"] = json!(self.grants);
        all["trusts"] = self.trusts.list();
    }

    /// Adds a user who differs from `original` only in id and name.
    pub(crate) fn copy_user(&mut self, original: &str, name: &str) {
        let user = self.users.of("name", original).next().cloned();
        let mut user = user.unwrap_or_default();
        user["id"] = new_short_id().into();
        user["name"] = name.into();
        self.users.add(user);
    }

    pub(crate) fn expire_tokens(&mut self) {
        self.sessions.clear();
    }

    /// Who calls; a refusal as the services' common gate words it.
    pub(crate) fn who(&self, url: &str, call: &Call) -> Result<Who, Box<Answer>> {
        let token = call
            .headers
            .get("x-auth-token")
            .and_then(|value| value.to_str().ok());
        let session = token.and_then(|token| self.sessions.get(token));
        session.map(|session| session.who.clone()).ok_or_else(|| {
            let place = format!("Keystone uri=\"{url}/identity\"");
            Box::new(no_entry().with("www-authenticate", place))
        })
    }

    fn user_named(&self, said: &Value) -> Option<&Value> {
        self.users
            .all()
            .find(|user| said["id"] == user["id"] || said["name"] == user["name"])
    }

    /// What a login is answered with.
    fn token_of(&mut self, url: &str, user: &Value, project: &Value, roles: &Value) -> Value {
        let domain = json!({ "id": "default", "name": "Default" });
        let moment = |at: SystemTime| humantime::format_rfc3339_micros(at).to_string();
        let now = SystemTime::now();
        json!({
            "methods": ["password"],
            "user": { "domain": domain, "id": user["id"], "name": user["name"], "password_expires_at": null },
            "audit_ids": [new_short_id()],
            "expires_at": moment(now + TOKEN_LIFE),
            "issued_at": moment(now),
            "project": { "domain": domain, "id": project["id"], "name": project["name"] },
            "is_domain": false,
            "roles": roles,
            "catalog": self.catalog(url, text(&project["id"])),
        })
    }

    fn hand_out(&mut self, who: Who, token: Value) -> Answer {
        let told = json!({ "token": token });
        let id = format!("gAAAA{}{}", new_short_id(), new_short_id());
        let session = Session {
            who,
            told: told.clone(),
        };
        self.sessions.insert(id.clone(), session);
        Answer::new(201, told)
            .with("x-subject-token", id)
            .with("vary", "X-Auth-Token")
    }

    fn catalog(&mut self, url: &str, project: &str) -> Value {
        let services = [
            ("identity", "keystone", "/identity/v3".to_owned()),
            ("image", "glance", "/image".to_owned()),
            ("compute", "nova", "/compute/v2.1".to_owned()),
            ("network", "neutron", "/network".to_owned()),
            ("block-storage", "cinder", format!("/volume/v3/{project}")),
            ("load-balancer", "octavia", "/load-balancer".to_owned()),
        ];
        let mut id = |of: String| {
            let id = self.catalog_ids.entry(of).or_insert_with(new_short_id);
            id.clone()
        };
        let mut catalog = Vec::new();
        for (kind, name, path) in services {
            let added = self.regions.iter().filter(|_| kind != "identity");
            let added = added.map(|region| (region.as_str(), format!("{url}/{region}")));
            let mut endpoints = Vec::new();
            for (region, url) in added.chain([(crate::world::seed::REGION, url.to_owned())]) {
                endpoints.extend(["public", "internal", "admin"].map(|interface| {
                    json!({
                        "id": id(format!("{kind} {region} {interface}")),
                        "interface": interface,
                        "region": region,
                        "region_id": region,
                        "url": format!("{url}{path}"),
                    })
                }));
            }
            catalog.push(json!({
                "endpoints": endpoints,
                "id": id(kind.to_owned()),
                "type": kind,
                "name": name,
            }));
        }
        catalog.into()
    }
}

fn problem(status: u16, title: &str, message: &str) -> Answer {
    let error = json!({ "code": status, "message": message, "title": title });
    Answer::new(status, json!({ "error": error }))
}

fn no_entry() -> Answer {
    problem(401, "Unauthorized", NO_ENTRY)
}

fn not_found(what: &str, id: &str) -> Box<Answer> {
    let message = format!("Could not find {what}: {id}.");
    Box::new(problem(404, "Not Found", &message))
}

pub(crate) fn answer(world: &mut World, mut call: Call) -> Outcome {
    let (method, path) = call.route();
    match (method, path.as_slice()) {
        ("GET", []) => {
            let version = version(&world.url);
            let body = json!({ "versions": { "values": [version] } });
            return Ok(Answer::new(300, body));
        }
        ("GET", ["v3"]) => return told("version", version(&world.url)),
        ("POST", ["v3", "auth", "tokens"]) => return log_in(world, &call),
        _ => {}
    }
    call.who = world.identity.who(&world.url, &call)?;
    let (method, path) = call.route();
    let (url, who) = (world.url.clone(), &call.who);
    let identity = &mut world.identity;
    let barred = |act: &str| {
        let message =
            format!("You are not authorized to perform the requested action: identity:{act}.");
        Box::new(problem(403, "Forbidden", &message))
    };
    if let ["v3", objects @ ..] = path.as_slice()
        && who.admin
        && let Some(outcome) = objects::answer(identity, &url, &call, objects)
    {
        return outcome;
    }
    match (method, path.as_slice()) {
        (_, ["v3", "auth", "tokens"]) => token(identity, &call),
        ("GET", ["v3", "auth", "catalog"]) => {
            let place = format!("{url}/identity/v3/auth/catalog");
            let catalog = identity.catalog(&url, &who.project);
            Ok(Answer::new(
                200,
                json!({ "catalog": catalog, "links": { "self": place } }),
            ))
        }
        ("GET", ["v3", "auth", "projects"]) => Ok(list(
            &url,
            &call,
            "projects",
            identity.projects.of("id", &who.project),
        )),
        ("GET", ["v3", "projects"]) if !who.admin => Err(barred("list_projects")),
        ("GET", ["v3", "projects"]) => Ok(list(&url, &call, "projects", identity.projects.all())),
        ("GET", ["v3", "projects", id]) => match identity.projects.get(id) {
            Some(_) if !who.admin && *id != who.project => Err(barred("get_project")),
            Some(project) => told("project", shown(&url, "projects", project)),
            None => Err(not_found("project", id)),
        },
        ("GET", ["v3", "users"]) if !who.admin => Err(barred("list_users")),
        ("GET", ["v3", "users"]) => Ok(list(&url, &call, "users", identity.users.all())),
        ("GET", ["v3", "users", id]) => match identity.users.get(id) {
            Some(_) if !who.admin && *id != who.user => Err(barred("get_user")),
            Some(user) => told("user", shown(&url, "users", user)),
            None => Err(not_found("user", id)),
        },
        (_, ["v3", "OS-TRUST", "trusts", rest @ ..]) => {
            trust::answer(identity, &url, &call, rest.first().copied())
        }
        (_, ["v3", "users", user, "application_credentials", ..]) if *user != who.user => {
            Err(barred("list_application_credentials"))
        }
        (_, ["v3", "users", _, "application_credentials", rest @ ..]) => {
            credentials(identity, &url, &call, rest.first().copied())
        }
        _ => {
            let page = "<!doctype html>\n<html lang=en>\n<title>404 Not Found</title>\n<h1>Not Found</h1>\n<p>The requested URL \
                        was not found on the server. If you entered the URL manually please check your spelling and try \
                        again.</p>\n";
            Ok(Answer::new(404, page.into()))
        }
    }
}

fn version(url: &str) -> Value {
    json!({
        "id": "v3.14",
        "status": "stable",
        "updated": "2020-04-07T00:00:00Z",
        "links": [{ "rel": "self", "href": format!("{url}/identity/v3/") }],
        "media-types": [{ "base": "application/json", "type": "application/vnd.openstack.identity-v3+json" }],
    })
}

/// An object without its secrets, and with a link to itself.
fn shown(url: &str, many: &str, object: &Value) -> Value {
    let mut shown = object.clone();
    if let Some(fields) = shown.as_object_mut() {
        fields.retain(|name, _| !["password", "secret", "granted"].contains(&name.as_str()));
    }
    let place = format!("{url}/identity/v3/{many}/{}", text(&object["id"]));
    shown["links"] = json!({ "self": place });
    shown
}

/// Those of the objects that have the name that was asked for.
fn list<'a>(
    url: &str,
    call: &Call,
    many: &str,
    objects: impl Iterator<Item = &'a Value>,
) -> Answer {
    let name = call.asked("name");
    let found = objects.filter(|one| name.is_none_or(|name| one["name"] == name));
    let found: Vec<Value> = found.map(|one| shown(url, many, one)).collect();
    let (place, query) = (call.path.join("/"), call.query_after(""));
    let mark = if query.is_empty() { "" } else { "?" };
    let place = format!("{url}/identity/{place}{mark}{query}");
    Answer::new(
        200,
        json!({ many: found, "links": { "next": null, "self": place, "previous": null } }),
    )
}

/// What someone who logs in is: the user, and the application credential if it was one.
fn proven(identity: &Identity, said: &Value) -> Option<(Value, Option<Value>)> {
    for method in items(&said["methods"]) {
        match text(method) {
            "password" => {
                let claimed = &said["password"]["user"];
                let user = identity.user_named(claimed)?;
                return (user["password"] == claimed["password"]).then(|| (user.clone(), None));
            }
            "application_credential" => {
                let claimed = &said["application_credential"];
                let user = identity.user_named(&claimed["user"]);
                let credential = identity.credentials.all().find(|one| {
                    claimed["id"] == one["id"]
                        || (claimed["name"] == one["name"]
                            && user.is_some_and(|user| user["id"] == one["user_id"]))
                })?;
                let user = identity.users.get(text(&credential["user_id"]))?;
                return (credential["secret"] == claimed["secret"])
                    .then(|| (user.clone(), Some(credential.clone())));
            }
            "token" => {
                let session = identity.sessions.get(text(&said["token"]["id"]))?;
                return Some((identity.users.get(&session.who.user)?.clone(), None));
            }
            _ => {}
        }
    }
    None
}

fn log_in(world: &mut World, call: &Call) -> Outcome {
    let said = &call.body["auth"];
    if !said["identity"]["methods"].is_array() {
        let message = "Expecting to find auth in request body. The server could not comply with the request since it \
                       is either malformed or otherwise incorrect. The client is assumed to be in error.";
        return Err(Box::new(problem(400, "Bad Request", message)));
    }
    let identity = &mut world.identity;
    let (user, credential) =
        proven(identity, &said["identity"]).ok_or_else(|| Box::new(no_entry()))?;
    let trust = &said["scope"]["OS-TRUST:trust"]["id"];
    if let Some(id) = trust.as_str() {
        return log_in_by_trust(identity, &world.url, &user, id);
    }
    let wanted = &said["scope"]["project"];
    let project = identity.projects.all().find(|project| match &credential {
        Some(credential) => credential["project_id"] == project["id"],
        None if wanted.is_null() => project["id"] == user["default_project_id"],
        None => wanted["id"] == project["id"] || wanted["name"] == project["name"],
    });
    let project = project.cloned().unwrap_or_default();
    let admin = items(&user["granted"])
        .iter()
        .any(|role| role["name"] == "admin");
    if !admin && project["id"] != user["default_project_id"] {
        return Err(Box::new(no_entry()));
    }
    let who = Who {
        user: text(&user["id"]).to_owned(),
        project: text(&project["id"]).to_owned(),
        admin,
    };
    let mut token = identity.token_of(&world.url, &user, &project, &user["granted"]);
    token["methods"] = said["identity"]["methods"].clone();
    if let Some(credential) = credential {
        token["application_credential"] =
            json!({ "id": credential["id"], "name": credential["name"], "restricted": true });
    }
    Ok(identity.hand_out(who, token))
}

/// The trustee is let in as whoever has handed on their rights.
fn log_in_by_trust(identity: &mut Identity, url: &str, trustee: &Value, id: &str) -> Outcome {
    let trust = identity.trusts.get(id).cloned();
    let trust = trust.ok_or_else(|| not_found("trust", id))?;
    if trust["trustee_user_id"] != trustee["id"] {
        let message = "User is not a trustee.";
        return Err(Box::new(problem(403, "Forbidden", message)));
    }
    let trustor = identity.users.get(text(&trust["trustor_user_id"]));
    let trustor = trustor.cloned().unwrap_or_default();
    let project = identity.projects.get(text(&trust["project_id"]));
    let project = project.cloned().unwrap_or_default();
    let who = Who {
        user: text(&trustor["id"]).to_owned(),
        project: text(&project["id"]).to_owned(),
        admin: items(&trust["roles"])
            .iter()
            .any(|role| role["name"] == "admin"),
    };
    let mut token = identity.token_of(url, &trustor, &project, &trust["roles"]);
    token["OS-TRUST:trust"] = json!({
        "id": id,
        "impersonation": true,
        "trustor_user": { "id": trustor["id"] },
        "trustee_user": { "id": trustee["id"] },
    });
    Ok(identity.hand_out(who, token))
}

/// Looks at a token, or ends it.
fn token(identity: &mut Identity, call: &Call) -> Outcome {
    let subject = call
        .headers
        .get("x-subject-token")
        .and_then(|value| value.to_str().ok());
    let subject = subject.unwrap_or_default().to_owned();
    let Some(session) = identity.sessions.get(&subject) else {
        return Err(not_found("token", &subject));
    };
    if call.method == "DELETE" {
        identity.sessions.remove(&subject);
        return Ok(Answer::empty(204));
    }
    Ok(Answer::new(200, session.told.clone()).with("x-subject-token", subject))
}

/// The caller's own application credentials.
fn credentials(identity: &mut Identity, url: &str, call: &Call, id: Option<&str>) -> Outcome {
    let many = "application_credentials";
    let user = &call.who.user;
    match (call.method.as_str(), id) {
        ("GET", None) => Ok(list(
            url,
            call,
            many,
            identity.credentials.of("user_id", user),
        )),
        ("POST", None) => {
            let said = &call.body["application_credential"];
            let mut own = identity.credentials.of("user_id", user);
            if own.any(|one| one["name"] == said["name"]) {
                let message = format!(
                    "Conflict occurred attempting to store application_credential - Duplicate entry found with name {}.",
                    text(&said["name"])
                );
                return Err(Box::new(problem(409, "Conflict", &message)));
            }
            drop(own);
            let granted = identity.users.get(user).map(|user| items(&user["granted"]));
            let roles = granted.unwrap_or_default().iter().map(|role| {
                json!({
                    "id": role["id"], "name": role["name"], "domain_id": null, "description": null,
                    "options": { "immutable": true },
                })
            });
            let credential = json!({
                "id": new_short_id(),
                "name": said["name"],
                "description": said["description"],
                "project_id": call.who.project,
                "user_id": user,
                "expires_at": said["expires_at"],
                "unrestricted": said["unrestricted"],
                "system": null,
                "roles": roles.collect::<Value>(),
                "secret": said["secret"].as_str().map_or_else(new_id, str::to_owned),
            });
            let made = identity.credentials.add(credential);
            let mut told = shown(url, many, &made);
            told["secret"] = made["secret"].clone();
            answered(201, "application_credential", told)
        }
        ("GET", Some(id)) => match identity.credentials.get(id) {
            Some(credential) => told("application_credential", shown(url, many, credential)),
            None => Err(not_found("Application Credential", id)),
        },
        ("DELETE", Some(id)) => match identity.credentials.remove(id) {
            Some(_) => Ok(Answer::empty(204)),
            None => Err(not_found("Application Credential", id)),
        },
        _ => Ok(Answer::empty(405)),
    }
}
