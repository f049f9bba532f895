//! A reverse proxy in front of the fake cloud. The proxy records its traffic, and also mocks an
//! OpenID Connect provider and Keystone's federation endpoint.
//!
//! Two path prefixes are special. `/moved/PATH` redirects to `/PATH`. A login through `/expiring`
//! returns a token that is about to expire.

use std::sync::{Arc, Mutex};

use anneal_openstack_fake::FakeOpenStack;
use axum::Router;
use axum::body::Bytes;
use axum::extract::State;
use axum::http::header::{CONTENT_LENGTH, LOCATION};
use axum::http::{HeaderMap, Method, StatusCode, Uri};
use axum::response::{IntoResponse as _, Response};
use serde_json::{Value, json};
use tokio::net::TcpListener;

use crate::support::config_of;

/// The only access token that the federation endpoint accepts.
pub(crate) const ACCESS_TOKEN: &str = "access-1";
const FEDERATION_PATH: &str =
    "/identity/v3/OS-FEDERATION/identity_providers/sso/protocols/openid/auth";

/// A request that passed through the proxy, and the body of its response.
#[derive(Clone, Debug)]
pub(crate) struct Exchange {
    pub(crate) path: String,
    pub(crate) authorization: String,
    pub(crate) request: String,
    pub(crate) response: Value,
}

#[derive(Clone)]
pub(crate) struct Front {
    pub(crate) url: String,
    upstream: String,
    /// Password of the user `demo`, to whom federated logins are mapped.
    password: Value,
    http: reqwest::Client,
    exchanges: Arc<Mutex<Vec<Exchange>>>,
}

impl Front {
    /// Starts the proxy, which runs until the test's runtime stops.
    pub(crate) async fn start(fake: &FakeOpenStack) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
        let front = Self {
            url: format!("http://{}", listener.local_addr().expect("an address")),
            upstream: fake.auth_url().replace("/identity/v3", ""),
            password: config_of(fake.env())["auth"]["password"].take(),
            http: anneal_test_support::http_client(),
            exchanges: Arc::default(),
        };
        let router = Router::new().fallback(handle).with_state(front.clone());
        tokio::spawn(async { axum::serve(listener, router).await });
        front
    }

    /// Returns the requests and responses recorded since the previous call.
    pub(crate) fn take_exchanges(&self) -> Vec<Exchange> {
        std::mem::take(&mut self.exchanges.lock().expect("lock poisoned"))
    }

    async fn forward(&self, method: Method, path: &str, headers: HeaderMap, body: Bytes) -> Reply {
        let request = self
            .http
            .request(method, format!("{}{path}", self.upstream));
        let response = request.headers(headers).body(body).send().await;
        let response = response.expect("the fake cloud responds");
        let (status, headers) = (response.status(), response.headers().clone());
        (status, headers, response.bytes().await.expect("a body"))
    }
}

type Reply = (StatusCode, HeaderMap, Bytes);

async fn handle(
    State(front): State<Front>,
    method: Method,
    uri: Uri,
    headers: HeaderMap,
    body: Bytes,
) -> Response {
    let authorization = headers.get("authorization").and_then(|it| it.to_str().ok());
    let authorization = authorization.unwrap_or_default().to_owned();
    let request = String::from_utf8_lossy(&body).into_owned();
    let own = |status, body: Value| (status, HeaderMap::new(), body.to_string().into());
    let reply: Reply = match uri.path() {
        "/sso/discovery" => own(
            StatusCode::OK,
            json!({ "token_endpoint": format!("{}/sso/token", front.url) }),
        ),
        "/sso/token" if request.contains("password=wrong") => {
            own(StatusCode::BAD_REQUEST, json!({ "error": "invalid_grant" }))
        }
        "/sso/token" => own(StatusCode::OK, json!({ "access_token": ACCESS_TOKEN })),
        FEDERATION_PATH if authorization == format!("Bearer {ACCESS_TOKEN}") => {
            let user = json!({ "name": "demo", "password": front.password });
            let identity = json!({ "methods": ["password"], "password": { "user": user } });
            let login = json!({ "auth": { "identity": identity } }).to_string();
            let path = "/identity/v3/auth/tokens";
            (front.forward(method, path, HeaderMap::new(), login.into())).await
        }
        path if path.starts_with("/moved/") => {
            let target = uri.to_string().replacen("/moved", "", 1);
            let headers = HeaderMap::from_iter([(LOCATION, target.parse().expect("a path"))]);
            (StatusCode::MOVED_PERMANENTLY, headers, Bytes::new())
        }
        "/expiring/identity/v3/auth/tokens" => {
            let path = "/identity/v3/auth/tokens";
            let (status, mut headers, body) = front.forward(method, path, headers, body).await;
            let mut body: Value = serde_json::from_slice(&body).expect("JSON");
            body["token"]["expires_at"] = body["token"]["issued_at"].clone();
            headers.remove(CONTENT_LENGTH);
            (status, headers, body.to_string().into())
        }
        _ => front.forward(method, &uri.to_string(), headers, body).await,
    };
    let exchange = Exchange {
        path: uri.to_string(),
        authorization,
        request,
        response: serde_json::from_slice(&reply.2).unwrap_or_default(),
    };
    (front.exchanges.lock().expect("lock poisoned")).push(exchange);
    reply.into_response()
}
