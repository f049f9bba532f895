//! A loopback HTTP server for tests, which serves fixed responses and records the requested paths.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use axum::Router;
use axum::extract::{Request, State};
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
use tokio::net::TcpListener;
use tokio::task::JoinHandle;

/// A fake HTTP server that stops when dropped.
pub(crate) struct FakeServer {
    pub(crate) address: String,
    state: Arc<Mutex<ServerState>>,
    server: JoinHandle<()>,
}

#[derive(Default)]
struct ServerState {
    pages: BTreeMap<String, Vec<u8>>,
    redirects: BTreeMap<String, String>,
    requested_paths: Vec<String>,
    /// The number of requests for a path that still fail with status 503.
    outages: BTreeMap<String, usize>,
    /// The `Authorization` header that every request must carry, if any.
    token: Option<String>,
}

impl FakeServer {
    pub(crate) async fn open() -> Self {
        let state = Arc::new(Mutex::new(ServerState::default()));
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let router = Router::new()
            .fallback(handle_request)
            .with_state(Arc::clone(&state));
        let server = tokio::spawn(async move { axum::serve(listener, router).await.unwrap() });
        Self {
            address,
            state,
            server,
        }
    }

    pub(crate) fn url(&self, path: &str) -> String {
        format!("http://{}{path}", self.address)
    }

    pub(crate) fn put(&self, path: &str, page: impl Into<Vec<u8>>) {
        let mut state = self.state.lock().unwrap();
        state.pages.insert(path.to_owned(), page.into());
    }

    pub(crate) fn redirect(&self, path: &str, to: &str) {
        let mut state = self.state.lock().unwrap();
        state.redirects.insert(path.to_owned(), to.to_owned());
    }

    pub(crate) fn fail(&self, path: &str, times: usize) {
        let mut state = self.state.lock().unwrap();
        state.outages.insert(path.to_owned(), times);
    }

    pub(crate) fn require_token(&self, token: &str) {
        self.state.lock().unwrap().token = Some(format!("Bearer {token}"));
    }

    /// Returns the paths requested since the last call, and clears the list.
    pub(crate) fn requested_paths(&self) -> Vec<String> {
        std::mem::take(&mut self.state.lock().unwrap().requested_paths)
    }
}

impl Drop for FakeServer {
    fn drop(&mut self) {
        self.server.abort();
    }
}

async fn handle_request(
    State(state): State<Arc<Mutex<ServerState>>>,
    request: Request,
) -> Response {
    let mut state = state.lock().unwrap();
    let path = request.uri().path().to_owned();
    state.requested_paths.push(path.clone());
    if !request.headers().contains_key(header::USER_AGENT) {
        return StatusCode::FORBIDDEN.into_response();
    }
    if let Some(left) = state.outages.get_mut(&path).filter(|left| **left > 0) {
        *left -= 1;
        return StatusCode::SERVICE_UNAVAILABLE.into_response();
    }
    let given = request.headers().get(header::AUTHORIZATION);
    let given = given.map(|value| value.to_str().unwrap().to_owned());
    if given != state.token {
        return StatusCode::UNAUTHORIZED.into_response();
    }
    if let Some(to) = state.redirects.get(&path) {
        return (StatusCode::FOUND, [(header::LOCATION, to.clone())]).into_response();
    }
    match state.pages.get(&path) {
        Some(page) => page.clone().into_response(),
        None => StatusCode::NOT_FOUND.into_response(),
    }
}
