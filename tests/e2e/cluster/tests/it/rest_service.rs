//! A fake REST service on loopback, and helpers for the tests that declare its objects.

use std::{
    collections::BTreeMap,
    fs,
    sync::{Arc, Mutex},
};

use anneal_test_harness::Cluster;
use axum::{
    Router,
    extract::{Request, State},
    http::{HeaderMap, Method, StatusCode, Uri},
    middleware::{Next, from_fn_with_state},
    response::Response,
    routing::any,
};
use serde_json::{Value, json};
use tokio::{net::TcpListener, runtime::Runtime, sync::watch};

/// Objects by tenant (the `X-Tenant` header) and path.
type Objects = Arc<Mutex<BTreeMap<(String, String), Value>>>;

/// The create request that the service fails instead of executing.
#[derive(Default)]
struct FailedCreate {
    /// The status for the next create request.
    status: Option<StatusCode>,
    /// The body of the request, once the request has arrived.
    body: Option<Value>,
}

/// How the service delays DELETE requests.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Hold {
    Nothing,
    /// The deletion has no effect yet.
    Request,
    /// The object is gone, but the caller does not know yet.
    Response,
}

/// Fake service that assigns ids starting at 1, separately for each collection and tenant. A POST
/// with an explicit `id` overwrites that object.
pub(crate) struct RestService {
    pub(crate) url: String,
    objects: Objects,
    failed_create: Arc<Mutex<FailedCreate>>,
    hold: watch::Sender<Hold>,
    _runtime: Runtime,
}

impl RestService {
    pub(crate) fn start() -> Self {
        let runtime = Runtime::new().expect("a runtime");
        let listener = runtime.block_on(TcpListener::bind("127.0.0.1:0"));
        let listener = listener.expect("a free port");
        let url = format!("http://{}", listener.local_addr().expect("an address"));
        let objects = Objects::default();
        let router = Router::new().fallback(any(respond));
        let failed_create = Arc::default();
        let router = router.with_state((Arc::clone(&objects), Arc::clone(&failed_create)));
        let hold = watch::Sender::new(Hold::Nothing);
        let router = router.layer(from_fn_with_state(hold.clone(), delay_deletes));
        runtime.spawn(async { axum::serve(listener, router).await });
        Self {
            url,
            objects,
            failed_create,
            hold,
            _runtime: runtime,
        }
    }

    pub(crate) fn hold_deletes(&self, hold: Hold) {
        self.hold.send_replace(hold);
    }

    pub(crate) fn is_holding_a_delete(&self) -> bool {
        !self.hold.is_closed()
    }

    /// Responds to the next POST with `status`, without executing the request.
    pub(crate) fn fail_next_create(&self, status: StatusCode) {
        self.failed_create.lock().expect("not poisoned").status = Some(status);
    }

    /// Executes the failed POST after all, as a service behind a gateway may do.
    pub(crate) fn complete_failed_create(&self, collection: &str, id: u64) {
        let body = self.failed_create.lock().expect("not poisoned").body.take();
        self.edit(&format!("/{collection}/{id}"), |object| {
            *object = body.expect("a failed create");
            object["id"] = id.into();
        });
    }

    /// Returns the sorted `name` fields of all objects.
    pub(crate) fn names(&self) -> Vec<String> {
        let objects = self.objects.lock().expect("not poisoned");
        let name = |object: &Value| object["name"].as_str().unwrap_or_default().to_owned();
        let mut names: Vec<String> = objects.values().map(name).collect();
        names.sort();
        names
    }

    /// Returns the default tenant's object at `path`, or null.
    pub(crate) fn get(&self, path: &str) -> Value {
        let objects = self.objects.lock().expect("not poisoned");
        let object = objects.get(&(String::new(), path.to_owned()));
        object.cloned().unwrap_or_default()
    }

    /// Creates or modifies the default tenant's object at `path`, as another client would.
    pub(crate) fn edit(&self, path: &str, edit: impl FnOnce(&mut Value)) {
        let mut objects = self.objects.lock().expect("not poisoned");
        edit(objects.entry((String::new(), path.to_owned())).or_default());
    }

    /// Atomically deletes all objects whose path starts with `prefix`.
    pub(crate) fn remove(&self, prefix: &str) {
        let mut objects = self.objects.lock().expect("not poisoned");
        objects.retain(|(_, path), _| !path.starts_with(prefix));
    }

    /// Returns an `Anneal::Http` resource in `collection`. `overrides` replaces properties, and a
    /// null value removes a property.
    pub(crate) fn resource(&self, collection: &str, name: &str, overrides: Value) -> Value {
        let mut properties = json!({
            "url": format!("{}/{collection}", self.url),
            "body": {"name": name},
            "create": {},
            "read": {"path": "/{id}"},
            "delete": {"path": "/{id}"},
        });
        let all = properties.as_object_mut().expect("a map");
        all.extend(overrides.as_object().expect("a map").clone());
        all.retain(|_, value| !value.is_null());
        json!({"type": "Anneal::Http", "properties": properties})
    }
}

async fn delay_deletes(
    State(hold): State<watch::Sender<Hold>>,
    request: Request,
    next: Next,
) -> Response {
    let is_delete = request.method() == Method::DELETE;
    let pass = async |point| {
        let mut hold = hold.subscribe();
        let released = hold.wait_for(|now| *now != point).await;
        released.expect("the sender is alive");
    };
    if is_delete {
        pass(Hold::Request).await;
    }
    let response = next.run(request).await;
    if is_delete {
        pass(Hold::Response).await;
    }
    response
}

async fn respond(
    State((objects, failed_create)): State<(Objects, Arc<Mutex<FailedCreate>>)>,
    method: Method,
    uri: Uri,
    headers: HeaderMap,
    body: String,
) -> (StatusCode, String) {
    let mut objects = objects.lock().expect("not poisoned");
    let tenant = headers.get("x-tenant").and_then(|it| it.to_str().ok());
    let (tenant, path) = (tenant.unwrap_or_default().to_owned(), uri.path().to_owned());
    let mut body: Value = serde_json::from_str(&body).unwrap_or_default();
    let mut failed_create = failed_create.lock().expect("not poisoned");
    if let Some(status) = failed_create.status.take_if(|_| method == Method::POST) {
        failed_create.body = Some(body);
        return (status, String::new());
    }
    let listed = objects.iter().filter(|((owner, at), _)| {
        *owner == tenant && at.rsplit_once('/').is_some_and(|it| it.0 == path)
    });
    let mut listed: Vec<Value> = listed.map(|(_, object)| object.clone()).collect();
    let found = match method.as_str() {
        "POST" => {
            if body["id"].is_null() {
                let last = listed.iter().filter_map(|it| it["id"].as_u64()).max();
                body["id"] = (last.unwrap_or(0) + 1).into();
            }
            objects.insert((tenant, format!("{path}/{}", body["id"])), body.clone());
            Some(body)
        }
        "PUT" => {
            objects.insert((tenant, path), body.clone());
            Some(body)
        }
        "PATCH" => objects.get_mut(&(tenant, path)).map(|object| {
            for (name, value) in body.as_object().into_iter().flatten() {
                object[name] = value.clone();
            }
            object.clone()
        }),
        "DELETE" => objects.remove(&(tenant, path)),
        _ if path.matches('/').count() == 1 => {
            if let Some((field, value)) = uri.query().and_then(|query| query.split_once('=')) {
                listed.retain(|object| object[field] == value);
            }
            Some(listed.into())
        }
        _ => objects.get(&(tenant, path)).cloned(),
    };
    match found {
        Some(object) => (StatusCode::OK, object.to_string()),
        None => (StatusCode::NOT_FOUND, String::new()),
    }
}

/// Serializes a template with the given resources.
pub(crate) fn template(resources: &Value) -> String {
    json!({"heat_template_version": "2021-04-16", "resources": resources}).to_string()
}

/// Writes a stack's template into the cluster's directory, and returns the file's name.
pub(crate) fn write_template(cluster: &Cluster, stack: &str, resources: &Value) -> String {
    let file = format!("{stack}.json");
    fs::write(cluster.dir().join(&file), template(resources)).expect("a template");
    file
}
