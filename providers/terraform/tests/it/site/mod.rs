//! A server on loopback for one test, with pages and a record of who asked for what.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use axum::Router;
use axum::extract::{Request, State};
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
use tokio::net::TcpListener;
use tokio::task::JoinHandle;

/// Ends when dropped.
pub(crate) struct Site {
    pub(crate) address: String,
    state: Arc<Mutex<Pages>>,
    server: JoinHandle<()>,
}

#[derive(Default)]
struct Pages {
    pages: BTreeMap<String, Vec<u8>>,
    detours: BTreeMap<String, String>,
    asked: Vec<String>,
    /// Asked for with every page if there is one.
    token: Option<String>,
}

impl Site {
    pub(crate) async fn open() -> Self {
        let state = Arc::new(Mutex::new(Pages::default()));
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let router = Router::new()
            .fallback(answer)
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

    pub(crate) fn refer(&self, path: &str, to: &str) {
        let mut state = self.state.lock().unwrap();
        state.detours.insert(path.to_owned(), to.to_owned());
    }

    pub(crate) fn ask_for_token(&self, token: &str) {
        self.state.lock().unwrap().token = Some(format!("Bearer {token}"));
    }

    /// The paths that were asked for since the last look.
    pub(crate) fn asked(&self) -> Vec<String> {
        std::mem::take(&mut self.state.lock().unwrap().asked)
    }
}

impl Drop for Site {
    fn drop(&mut self) {
        self.server.abort();
    }
}

async fn answer(State(state): State<Arc<Mutex<Pages>>>, request: Request) -> Response {
    let mut state = state.lock().unwrap();
    let path = request.uri().path().to_owned();
    state.asked.push(path.clone());
    let given = request.headers().get(header::AUTHORIZATION);
    let given = given.map(|value| value.to_str().unwrap().to_owned());
    if given != state.token {
        return StatusCode::UNAUTHORIZED.into_response();
    }
    if let Some(to) = state.detours.get(&path) {
        return (StatusCode::FOUND, [(header::LOCATION, to.clone())]).into_response();
    }
    match state.pages.get(&path) {
        Some(page) => page.clone().into_response(),
        None => StatusCode::NOT_FOUND.into_response(),
    }
}
