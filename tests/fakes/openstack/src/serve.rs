//! HTTP server: routes each request to a service, applies injected faults and records the request
//! in the journal.

use std::{
    collections::BTreeMap,
    mem,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::{Duration, SystemTime},
};

use axum::{
    Router,
    body::{Body, Bytes},
    extract::{ConnectInfo, State},
    http::{HeaderMap, Method, Response, StatusCode, Uri, header},
};
use serde_json::{Value, json};
use tokio::time::sleep;

use crate::{
    Fault, JournalEntry,
    api::{ApiRequest, ApiResponse, ApiResult, parse_query, percent_decode},
    connection::{DisconnectHandle, FaultyListener},
    fault::apply_faults,
    world::{
        World, alarming, balancer, compute, dns, identity, image, key_manager, network,
        object_store, volume,
    },
};

/// State shared by all request handlers.
#[derive(Debug)]
pub(crate) struct CloudState {
    pub(crate) world: World,
    /// Additional regions by name, each served under the path `/NAME`. All regions share the
    /// Keystone service in `world`.
    pub(crate) regions: BTreeMap<String, World>,
    pub(crate) faults: Vec<Fault>,
    pub(crate) journal: Vec<JournalEntry>,
    pub(crate) latency: Duration,
}

pub(crate) type SharedState = Arc<Mutex<CloudState>>;

pub(crate) fn lock(state: &SharedState) -> MutexGuard<'_, CloudState> {
    state.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Serves requests until the runtime shuts down.
pub(crate) async fn serve(listener: FaultyListener, state: SharedState) -> std::io::Result<()> {
    let router = Router::new().fallback(handle_request).with_state(state);
    axum::serve(
        listener,
        router.into_make_service_with_connect_info::<DisconnectHandle>(),
    )
    .await
}

async fn handle_request(
    State(state): State<SharedState>,
    ConnectInfo(disconnect): ConnectInfo<DisconnectHandle>,
    method: Method,
    uri: Uri,
    headers: HeaderMap,
    body: Bytes,
) -> Response<Body> {
    let full_path = uri.path().trim_start_matches('/');
    let in_region = full_path.split_once('/');
    let in_region = in_region.filter(|(name, _)| lock(&state).regions.contains_key(*name));
    let region = in_region.map(|(name, _)| name.to_owned());
    let full_path = in_region.map_or(full_path, |(_, rest)| rest);
    let (service, path) = full_path.split_once('/').unwrap_or((full_path, ""));
    let service = service.to_owned();
    if let Some(reply) = handle_control(&state, &method, &service, &body) {
        return to_http_response(reply, &method);
    }
    let entry = JournalEntry {
        service: service.clone(),
        method: method.to_string(),
        path: format!("/{path}"),
        query: uri.query().unwrap_or_default().to_owned(),
        body: serde_json::from_slice(&body).unwrap_or_default(),
        status: 0,
        time: SystemTime::now(),
    };
    let request = ApiRequest {
        method: entry.method.clone(),
        path: path
            .split('/')
            .filter(|part| !part.is_empty())
            .map(percent_decode)
            .collect(),
        query: parse_query(&entry.query),
        headers,
        body: entry.body.clone(),
        text: String::from_utf8_lossy(&body).into_owned(),
        ..ApiRequest::default()
    };
    // Spawn a task so that the request still executes if the client disconnects.
    let result = tokio::spawn(execute_with_faults(
        state, region, entry, request, disconnect,
    ))
    .await;
    let reply = result.unwrap_or_else(|error| {
        ApiResponse::new(500, json!({ "stand-in": { "message": error.to_string() } }))
    });
    to_http_response(reply, &method)
}

async fn execute_with_faults(
    state: SharedState,
    region: Option<String>,
    mut entry: JournalEntry,
    mut request: ApiRequest,
    disconnect: DisconnectHandle,
) -> ApiResponse {
    let (effects, latency) = {
        let mut state = lock(&state);
        let effects = apply_faults(
            &mut state.faults,
            &entry.service,
            &entry.method,
            &entry.path,
        );
        (effects, state.latency)
    };
    sleep(latency + effects.delay).await;
    if effects.ignores_filters {
        request
            .query
            .retain(|(name, _)| name == "limit" || name == "marker");
    }
    if let Some(size) = effects.page_size {
        request.query.retain(|(name, _)| name != "limit");
        request.query.push(("limit".to_owned(), size.to_string()));
    }
    let mut state = lock(&state);
    let mut response = match (effects.before, effects.body) {
        // Clients recognize a response from Swift by its `x-trans-id` header, not by its body. Add
        // that header, so that the injected response appears to come from Swift itself.
        (Some(status), Some(body)) if entry.service == "object-store" => {
            ApiResponse::new(status, body).with_header("x-trans-id", "tx0")
        }
        (Some(status), Some(body)) => ApiResponse::new(status, body),
        (Some(status), None) => injected_error(status),
        (None, _) => state.dispatch(region.as_deref(), &entry.service, request),
    };
    if let Some(status) = effects.after {
        response = injected_error(status);
    }
    if let Some(seconds) = effects.retry_after {
        response = response.with_header("retry-after", seconds.to_string());
    }
    if effects.disconnect {
        disconnect.trigger();
    } else {
        entry.status = response.status;
    }
    state.journal.push(entry);
    response
}

fn injected_error(status: u16) -> ApiResponse {
    let text = "This request failed because of an injected fault.";
    ApiResponse::new(
        status,
        json!({ "error": { "code": status, "message": text } }),
    )
}

fn call_service(world: &mut World, service: &str, request: ApiRequest) -> ApiResponse {
    world.run_due_transitions();
    let outcome: ApiResult = match service {
        "identity" => identity::handle(world, request),
        "compute" => compute::handle(world, request),
        "network" => network::handle(world, request),
        "volume" => volume::handle(world, request),
        "image" => image::handle(world, request),
        "load-balancer" => balancer::handle(world, request),
        "alarming" => alarming::handle(world, &request),
        "dns" => dns::handle(world, &request),
        "key-manager" => key_manager::handle(world, &request),
        "object-store" => object_store::handle(world, &request),
        _ => Ok(ApiResponse::empty(404)),
    };
    outcome.unwrap_or_else(|error| *error)
}

/// Handles the test control endpoints (`/journal`, `/inventory` and `/faults`). Returns `None` for
/// other requests.
fn handle_control(
    state: &SharedState,
    method: &Method,
    path: &str,
    body: &[u8],
) -> Option<ApiResponse> {
    let response = match (method.as_str(), path) {
        ("GET", "journal") => {
            let entries: Vec<Value> = lock(state)
                .journal
                .iter()
                .map(JournalEntry::to_json)
                .collect();
            ApiResponse::new(200, entries.into())
        }
        ("GET", "inventory") => {
            let mut state = lock(state);
            state.world.run_due_transitions();
            ApiResponse::new(200, state.world.inventory())
        }
        ("DELETE", "faults") => {
            lock(state).clear_faults();
            ApiResponse::empty(204)
        }
        ("POST", "faults") => {
            let spec: Value = serde_json::from_slice(body).unwrap_or_default();
            match lock(state).add_fault(&spec) {
                Ok(()) => ApiResponse::empty(204),
                Err(message) => ApiResponse::new(400, json!({ "message": message })),
            }
        }
        _ => return None,
    };
    Some(response)
}

impl CloudState {
    /// Executes a request in the named additional region, or in the default region.
    fn dispatch(
        &mut self,
        region: Option<&str>,
        service: &str,
        request: ApiRequest,
    ) -> ApiResponse {
        let Some(world) = region.and_then(|name| self.regions.get_mut(name)) else {
            return call_service(&mut self.world, service, request);
        };
        mem::swap(&mut world.identity, &mut self.world.identity);
        let response = call_service(world, service, request);
        mem::swap(&mut world.identity, &mut self.world.identity);
        response
    }

    pub(crate) fn clear_faults(&mut self) {
        self.faults.clear();
        self.world.failing_servers.clear();
    }

    /// Handles `POST /faults`. The body is a `Fault`, `{"servers_fail": REGEX}` or
    /// `{"expire_tokens": true}`.
    fn add_fault(&mut self, spec: &Value) -> Result<(), String> {
        if spec["expire_tokens"] == true {
            self.world.identity.expire_tokens();
        } else if let Some(name) = spec["servers_fail"].as_str() {
            let name = regex::Regex::new(name).map_err(|error| error.to_string())?;
            self.world.failing_servers.push(name);
        } else {
            self.faults.push(Fault::from_json(spec)?);
        }
        Ok(())
    }
}

fn to_http_response(reply: ApiResponse, method: &Method) -> Response<Body> {
    let mut response = Response::new(Body::empty());
    *response.status_mut() =
        StatusCode::from_u16(reply.status).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
    for (name, value) in reply.headers {
        if let (Ok(name), Ok(value)) = (name.parse::<header::HeaderName>(), value.parse()) {
            response.headers_mut().append(name, value);
        }
    }
    let (kind, body) = match reply.body {
        Value::Null => return response,
        // Keystone responds to unknown paths with an HTML page.
        Value::String(page) => ("text/html; charset=UTF-8", page),
        body => ("application/json", body.to_string()),
    };
    let kind = header::HeaderValue::from_static(kind);
    response.headers_mut().insert(header::CONTENT_TYPE, kind);
    if method != Method::HEAD {
        *response.body_mut() = Body::from(body);
    }
    response
}
