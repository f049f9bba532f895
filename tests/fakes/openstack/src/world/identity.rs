//! Fake Keystone: authentication and the service catalog.

mod objects;
mod trust;

use std::{
    collections::BTreeMap,
    time::{Duration, SystemTime},
};

use serde_json::{Value, json};

use crate::{
    api::{ApiRequest, ApiResponse, ApiResult, Caller, json_response, ok_response},
    table::{Table, items, text},
    time::{new_id, new_short_id},
    world::World,
};

/// Token lifetime reported in `expires_at`.
const TOKEN_LIFETIME: Duration = Duration::from_secs(3600);
const UNAUTHORIZED_MESSAGE: &str = "The request you have made requires authentication.";

/// An issued token.
#[derive(Debug)]
struct Session {
    caller: Caller,
    /// Body of the login response, returned again when the token is validated.
    response_body: Value,
}

/// Projects, users, application credentials and tokens.
#[derive(Debug, Default)]
pub(crate) struct Identity {
    pub(crate) projects: Table,
    /// Users, including their `password` and their roles (`granted`). Responses omit both fields.
    pub(crate) users: Table,
    credentials: Table,
    trusts: Table,
    /// All other objects that administrators create, keyed by collection name.
    other_tables: BTreeMap<&'static str, Table>,
    /// Role assignments, as `[scope type, scope ID, actor type, actor ID, role ID]`.
    grants: Vec<[String; 5]>,
    /// Group memberships, as `(group ID, user ID)`.
    members: Vec<(String, String)>,
    sessions: BTreeMap<String, Session>,
    /// IDs of the catalog's services and endpoints, cached so that they stay the same across
    /// logins.
    catalog_ids: BTreeMap<String, String>,
    /// Additional regions, which the catalog lists before the default region.
    pub(crate) regions: Vec<String>,
}

impl Identity {
    /// Returns the role called `name`, creating the role if necessary.
    pub(crate) fn role(&mut self, name: &str) -> Value {
        let roles = self.table("roles");
        if let Some(role) = roles.filter_by("name", name).next() {
            return role.clone();
        }
        roles.add(json!({
            "id": new_short_id(), "name": name, "domain_id": null, "description": null, "options": { "immutable": true },
        }))
    }

    /// Creates the default domain and region.
    pub(crate) fn seed_defaults(&mut self) {
        self.table("domains").add(json!({
            "id": "default", "name": "Default", "description": "The default domain", "enabled": true, "tags": [], "options": {},
        }));
        let region = json!({ "id": crate::world::seed::REGION, "description": "", "parent_region_id": null });
        self.table("regions").add(region);
    }

    pub(crate) fn inventory(&self, all: &mut Value) {
        let others = self.other_tables.iter();
        let others = others.filter(|(_, table)| table.all().next().is_some());
        for (plural, table) in others {
            all[*plural] = table.list();
        }
        all["projects"] = self.projects.list();
        all["grants"] = json!(self.grants);
        all["trusts"] = self.trusts.list();
    }

    /// Adds a copy of the user `original` with a new ID and name.
    pub(crate) fn copy_user(&mut self, original: &str, name: &str) {
        let user = self.users.filter_by("name", original).next().cloned();
        let mut user = user.unwrap_or_default();
        user["id"] = new_short_id().into();
        user["name"] = name.into();
        self.users.add(user);
    }

    /// Disables or enables a user. Disabling revokes the user's tokens.
    pub(crate) fn set_enabled(&mut self, name: &str, is_enabled: bool) {
        for user in self.users.all_mut().filter(|user| user["name"] == name) {
            user["enabled"] = is_enabled.into();
            (self.sessions).retain(|_, session| is_enabled || user["id"] != session.caller.user);
        }
    }

    /// Returns whether the request's token has the key `kind`, such as `application_credential`.
    fn is_token_of(&self, request: &ApiRequest, kind: &str) -> bool {
        let token = request.headers.get("x-auth-token");
        let session = token.and_then(|token| self.sessions.get(token.to_str().ok()?));
        session.is_some_and(|session| session.response_body["token"].get(kind).is_some())
    }

    pub(crate) fn expire_tokens(&mut self) {
        self.sessions.clear();
    }

    /// Resolves the request's token to a caller, or returns the 401 response of Keystone's auth
    /// middleware.
    pub(crate) fn authenticate(
        &self,
        url: &str,
        request: &ApiRequest,
    ) -> Result<Caller, Box<ApiResponse>> {
        let token = request
            .headers
            .get("x-auth-token")
            .and_then(|value| value.to_str().ok());
        let session = token.and_then(|token| self.sessions.get(token));
        session
            .map(|session| session.caller.clone())
            .ok_or_else(|| {
                let location = format!("Keystone uri=\"{url}/identity\"");
                Box::new(unauthorized().with_header("www-authenticate", location))
            })
    }

    fn find_user(&self, input: &Value) -> Option<&Value> {
        self.users
            .all()
            .find(|user| input["id"] == user["id"] || input["name"] == user["name"])
    }

    /// Builds the `token` object of a login response.
    fn build_token(&mut self, url: &str, user: &Value, project: &Value, roles: &Value) -> Value {
        let domain = json!({ "id": "default", "name": "Default" });
        let timestamp = |at: SystemTime| humantime::format_rfc3339_micros(at).to_string();
        let now = SystemTime::now();
        json!({
            "methods": ["password"],
            "user": { "domain": domain, "id": user["id"], "name": user["name"], "password_expires_at": null },
            "audit_ids": [new_short_id()],
            "expires_at": timestamp(now + TOKEN_LIFETIME),
            "issued_at": timestamp(now),
            "project": { "domain": domain, "id": project["id"], "name": project["name"] },
            "is_domain": false,
            "roles": roles,
            "catalog": self.catalog(url, text(&project["id"])),
        })
    }

    fn issue_token(&mut self, caller: Caller, token: Value) -> ApiResponse {
        let body = json!({ "token": token });
        let id = format!("gAAAA{}{}", new_short_id(), new_short_id());
        let session = Session {
            caller,
            response_body: body.clone(),
        };
        self.sessions.insert(id.clone(), session);
        ApiResponse::new(201, body)
            .with_header("x-subject-token", id)
            .with_header("vary", "X-Auth-Token")
    }

    fn catalog(&mut self, url: &str, project: &str) -> Value {
        let services = [
            ("identity", "keystone", "/identity/v3".to_owned()),
            ("image", "glance", "/image".to_owned()),
            ("compute", "nova", "/compute/v2.1".to_owned()),
            ("network", "neutron", "/network".to_owned()),
            ("block-storage", "cinder", format!("/volume/v3/{project}")),
            ("load-balancer", "octavia", "/load-balancer".to_owned()),
            ("alarming", "aodh", "/alarming".to_owned()),
            ("dns", "designate", "/dns".to_owned()),
            ("key-manager", "barbican", "/key-manager".to_owned()),
            (
                "object-store",
                "swift",
                format!("/object-store/v1/AUTH_{project}"),
            ),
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

fn error_response(status: u16, title: &str, message: &str) -> ApiResponse {
    let error = json!({ "code": status, "message": message, "title": title });
    ApiResponse::new(status, json!({ "error": error }))
}

fn unauthorized() -> ApiResponse {
    error_response(401, "Unauthorized", UNAUTHORIZED_MESSAGE)
}

fn not_found(kind: &str, id: &str) -> Box<ApiResponse> {
    let message = format!("Could not find {kind}: {id}.");
    Box::new(error_response(404, "Not Found", &message))
}

pub(crate) fn handle(world: &mut World, mut request: ApiRequest) -> ApiResult {
    let (method, path) = request.route();
    match (method, path.as_slice()) {
        ("GET", []) => {
            let version = version(&world.url);
            let body = json!({ "versions": { "values": [version] } });
            return Ok(ApiResponse::new(300, body));
        }
        ("GET", ["v3"]) => return ok_response("version", version(&world.url)),
        ("POST", ["v3", "auth", "tokens"]) => return log_in(world, &request),
        _ => {}
    }
    request.caller = world.identity.authenticate(&world.url, &request)?;
    let (method, path) = request.route();
    let (url, caller) = (world.url.clone(), &request.caller);
    let identity = &mut world.identity;
    let forbidden = |action: &str| {
        let message =
            format!("You are not authorized to perform the requested action: identity:{action}.");
        Box::new(error_response(403, "Forbidden", &message))
    };
    if let ["v3", objects @ ..] = path.as_slice()
        && caller.admin
        && let Some(outcome) = objects::handle(identity, &url, &request, objects)
    {
        return outcome;
    }
    let is_trust = identity.is_token_of(&request, "OS-TRUST:trust");
    let is_restricted =
        (is_trust && method == "POST") || identity.is_token_of(&request, "application_credential");
    match (method, path.as_slice()) {
        ("GET", ["v3", "auth", "tokens"]) if is_trust && !caller.admin => {
            Err(forbidden("validate_token"))
        }
        (_, ["v3", "OS-TRUST", "trusts", ..]) if is_restricted => Err(forbidden("manage_trusts")),
        (_, ["v3", "auth", "tokens"]) => handle_token(identity, &request),
        ("GET", ["v3", "auth", "catalog"]) => {
            let location = format!("{url}/identity/v3/auth/catalog");
            let catalog = identity.catalog(&url, &caller.project);
            Ok(ApiResponse::new(
                200,
                json!({ "catalog": catalog, "links": { "self": location } }),
            ))
        }
        ("GET", ["v3", "auth", "projects"]) => Ok(list(
            &url,
            &request,
            "projects",
            identity.projects.filter_by("id", &caller.project),
        )),
        ("GET", ["v3", "projects"]) if !caller.admin => Err(forbidden("list_projects")),
        ("GET", ["v3", "projects"]) => {
            Ok(list(&url, &request, "projects", identity.projects.all()))
        }
        ("GET", ["v3", "projects", id]) => match identity.projects.get(id) {
            Some(_) if !caller.admin && *id != caller.project => Err(forbidden("get_project")),
            Some(project) => ok_response("project", render(&url, "projects", project)),
            None => Err(not_found("project", id)),
        },
        ("GET", ["v3", "users"]) if !caller.admin => Err(forbidden("list_users")),
        ("GET", ["v3", "users"]) => Ok(list(&url, &request, "users", identity.users.all())),
        ("GET", ["v3", "users", id]) => match identity.users.get(id) {
            Some(_) if !caller.admin && *id != caller.user => Err(forbidden("get_user")),
            Some(user) => ok_response("user", render(&url, "users", user)),
            None => Err(not_found("user", id)),
        },
        (_, ["v3", "OS-TRUST", "trusts", rest @ ..]) => {
            trust::handle(identity, &url, &request, rest.first().copied())
        }
        (_, ["v3", "users", user, "application_credentials", ..]) if *user != caller.user => {
            Err(forbidden("list_application_credentials"))
        }
        (_, ["v3", "users", _, "application_credentials", rest @ ..]) => {
            handle_credentials(identity, &url, &request, rest.first().copied())
        }
        _ => {
            let page = "<!doctype html>\n<html lang=en>\n<title>404 Not Found</title>\n<h1>Not Found</h1>\n<p>The requested URL \
                        was not found on the server. If you entered the URL manually please check your spelling and try \
                        again.</p>\n";
            Ok(ApiResponse::new(404, page.into()))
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

/// Returns `object` with secrets removed and a `self` link added.
fn render(url: &str, plural: &str, object: &Value) -> Value {
    let mut rendered = object.clone();
    if let Some(fields) = rendered.as_object_mut() {
        fields.retain(|name, _| !["password", "secret", "granted"].contains(&name.as_str()));
    }
    let location = format!("{url}/identity/v3/{plural}/{}", text(&object["id"]));
    rendered["links"] = json!({ "self": location });
    rendered
}

/// Builds a list response, filtered by the `name` query parameter.
fn list<'a>(
    url: &str,
    request: &ApiRequest,
    plural: &str,
    objects: impl Iterator<Item = &'a Value>,
) -> ApiResponse {
    let name = request.query_param("name");
    let found = objects.filter(|item| name.is_none_or(|name| item["name"] == name));
    let found: Vec<Value> = found.map(|item| render(url, plural, item)).collect();
    let (location, query) = (request.path.join("/"), request.query_with_marker(""));
    let separator = if query.is_empty() { "" } else { "?" };
    let location = format!("{url}/identity/{location}{separator}{query}");
    ApiResponse::new(
        200,
        json!({ plural: found, "links": { "next": null, "self": location, "previous": null } }),
    )
}

/// Verifies login credentials. Returns the user and, if one was used to log in, the application
/// credential.
fn verify_credentials(identity: &Identity, input: &Value) -> Option<(Value, Option<Value>)> {
    for method in items(&input["methods"]) {
        match text(method) {
            "password" => {
                let claimed = &input["password"]["user"];
                let user = identity.find_user(claimed)?;
                return (user["password"] == claimed["password"]).then(|| (user.clone(), None));
            }
            "application_credential" => {
                let claimed = &input["application_credential"];
                let user = identity.find_user(&claimed["user"]);
                let credential = identity.credentials.all().find(|item| {
                    claimed["id"] == item["id"]
                        || (claimed["name"] == item["name"]
                            && user.is_some_and(|user| user["id"] == item["user_id"]))
                })?;
                let user = identity.users.get(text(&credential["user_id"]))?;
                return (credential["secret"] == claimed["secret"])
                    .then(|| (user.clone(), Some(credential.clone())));
            }
            "token" => {
                let session = identity.sessions.get(text(&input["token"]["id"]))?;
                return Some((identity.users.get(&session.caller.user)?.clone(), None));
            }
            _ => {}
        }
    }
    None
}

fn log_in(world: &mut World, request: &ApiRequest) -> ApiResult {
    let input = &request.body["auth"];
    if !input["identity"]["methods"].is_array() {
        let message = "Expecting to find auth in request body. The server could not comply with the request since it \
                       is either malformed or otherwise incorrect. The client is assumed to be in error.";
        return Err(Box::new(error_response(400, "Bad Request", message)));
    }
    let identity = &mut world.identity;
    let (user, credential) =
        verify_credentials(identity, &input["identity"]).ok_or_else(|| Box::new(unauthorized()))?;
    let trust = &input["scope"]["OS-TRUST:trust"]["id"];
    if let Some(id) = trust.as_str() {
        return log_in_by_trust(identity, &world.url, &user, id);
    }
    let wanted = &input["scope"]["project"];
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
        return Err(Box::new(unauthorized()));
    }
    let caller = Caller {
        user: text(&user["id"]).to_owned(),
        project: text(&project["id"]).to_owned(),
        admin,
    };
    let mut token = identity.build_token(&world.url, &user, &project, &user["granted"]);
    token["methods"] = input["identity"]["methods"].clone();
    if let Some(credential) = credential {
        token["application_credential"] =
            json!({ "id": credential["id"], "name": credential["name"], "restricted": true });
    }
    Ok(identity.issue_token(caller, token))
}

/// Issues a trust-scoped token, which lets the trustee impersonate the trustor.
fn log_in_by_trust(identity: &mut Identity, url: &str, trustee: &Value, id: &str) -> ApiResult {
    let trust = identity.trusts.get(id).cloned();
    let trust = trust.ok_or_else(|| not_found("trust", id))?;
    if trust["trustee_user_id"] != trustee["id"] {
        let message = "User is not a trustee.";
        return Err(Box::new(error_response(403, "Forbidden", message)));
    }
    let trustor = identity.users.get(text(&trust["trustor_user_id"]));
    let trustor = trustor.cloned().unwrap_or_default();
    if trustor["enabled"] == false {
        return Err(Box::new(error_response(
            403,
            "Forbidden",
            "Trustor is disabled.",
        )));
    }
    let project = identity.projects.get(text(&trust["project_id"]));
    let project = project.cloned().unwrap_or_default();
    let caller = Caller {
        user: text(&trustor["id"]).to_owned(),
        project: text(&project["id"]).to_owned(),
        admin: items(&trust["roles"])
            .iter()
            .any(|role| role["name"] == "admin"),
    };
    let mut token = identity.build_token(url, &trustor, &project, &trust["roles"]);
    token["OS-TRUST:trust"] = json!({
        "id": id,
        "impersonation": true,
        "trustor_user": { "id": trustor["id"] },
        "trustee_user": { "id": trustee["id"] },
    });
    Ok(identity.issue_token(caller, token))
}

/// Validates or revokes the token in the `X-Subject-Token` header.
fn handle_token(identity: &mut Identity, request: &ApiRequest) -> ApiResult {
    let subject = request
        .headers
        .get("x-subject-token")
        .and_then(|value| value.to_str().ok());
    let subject = subject.unwrap_or_default().to_owned();
    let Some(session) = identity.sessions.get(&subject) else {
        return Err(not_found("token", &subject));
    };
    if request.method == "DELETE" {
        identity.sessions.remove(&subject);
        return Ok(ApiResponse::empty(204));
    }
    Ok(
        ApiResponse::new(200, session.response_body.clone())
            .with_header("x-subject-token", subject),
    )
}

/// Handles requests for the caller's own application credentials.
fn handle_credentials(
    identity: &mut Identity,
    url: &str,
    request: &ApiRequest,
    id: Option<&str>,
) -> ApiResult {
    let plural = "application_credentials";
    let user = &request.caller.user;
    match (request.method.as_str(), id) {
        ("GET", None) => Ok(list(
            url,
            request,
            plural,
            identity.credentials.filter_by("user_id", user),
        )),
        ("POST", None) => {
            let input = &request.body["application_credential"];
            let mut own = identity.credentials.filter_by("user_id", user);
            if own.any(|item| item["name"] == input["name"]) {
                let message = format!(
                    "Conflict occurred attempting to store application_credential - Duplicate entry found with name {}.",
                    text(&input["name"])
                );
                return Err(Box::new(error_response(409, "Conflict", &message)));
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
                "name": input["name"],
                "description": input["description"],
                "project_id": request.caller.project,
                "user_id": user,
                "expires_at": input["expires_at"],
                "unrestricted": input["unrestricted"],
                "system": null,
                "roles": roles.collect::<Value>(),
                "secret": input["secret"].as_str().map_or_else(new_id, str::to_owned),
            });
            let created = identity.credentials.add(credential);
            let mut body = render(url, plural, &created);
            body["secret"] = created["secret"].clone();
            json_response(201, "application_credential", body)
        }
        ("GET", Some(id)) => match identity.credentials.get(id) {
            Some(credential) => {
                ok_response("application_credential", render(url, plural, credential))
            }
            None => Err(not_found("Application Credential", id)),
        },
        ("DELETE", Some(id)) => match identity.credentials.remove(id) {
            Some(_) => Ok(ApiResponse::empty(204)),
            None => Err(not_found("Application Credential", id)),
        },
        _ => Ok(ApiResponse::empty(405)),
    }
}
