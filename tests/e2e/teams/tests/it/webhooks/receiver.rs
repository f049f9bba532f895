//! A webhook receiver on loopback that records every request.

use std::sync::{Arc, Mutex};
use std::time::{Instant, UNIX_EPOCH};

use anneal_test_support::eventually;
use axum::http::{HeaderMap, StatusCode};
use base64::{Engine, engine::general_purpose::STANDARD};
use ring::hmac;
use serde_json::Value;
use tokio::{net::TcpListener, runtime::Runtime};

use super::{SECRET, TIMEOUT};

#[derive(Clone, Debug)]
pub(super) struct Request {
    pub(super) body: String,
    pub(super) received_at: Instant,
    pub(super) status: u16,
    headers: HeaderMap,
}

impl Request {
    pub(super) fn json(&self) -> Value {
        serde_json::from_str(&self.body).unwrap()
    }

    pub(super) fn id(&self) -> &str {
        self.header("webhook-id")
    }

    pub(super) fn is_signed_with(&self, key: &str) -> bool {
        let decode = |text: &str, prefix| STANDARD.decode(text.strip_prefix(prefix).unwrap());
        let key = hmac::Key::new(hmac::HMAC_SHA256, &decode(key, "whsec_").unwrap());
        let timestamp: u64 = self.header("webhook-timestamp").parse().unwrap();
        assert!(UNIX_EPOCH.elapsed().unwrap().as_secs().abs_diff(timestamp) < 600);
        let content = format!("{}.{timestamp}.{}", self.id(), self.body);
        let signature = decode(self.header("webhook-signature"), "v1,").unwrap();
        hmac::verify(&key, content.as_bytes(), &signature).is_ok()
    }

    fn header(&self, name: &str) -> &str {
        self.headers[name].to_str().unwrap()
    }
}

struct State {
    status: u16,
    requests: Vec<Request>,
}

pub(super) struct Receiver {
    pub(super) url: String,
    state: Arc<Mutex<State>>,
    _runtime: Runtime,
}

impl Receiver {
    pub(super) fn start(status: u16) -> Self {
        let state = Arc::new(Mutex::new(State {
            status,
            requests: Vec::new(),
        }));
        let shared = Arc::clone(&state);
        let handler = move |headers: HeaderMap, body: String| async move {
            let mut state = shared.lock().unwrap();
            let status = state.status;
            state.requests.push(Request {
                body,
                received_at: Instant::now(),
                status,
                headers,
            });
            let headers = [("location", "/moved"), ("retry-after", "2")];
            (StatusCode::from_u16(status).unwrap(), headers, SECRET)
        };
        let runtime = Runtime::new().unwrap();
        let listener = runtime.block_on(TcpListener::bind("127.0.0.1:0")).unwrap();
        let url = format!("http://{}/{SECRET}", listener.local_addr().unwrap());
        runtime.spawn(axum::serve(listener, axum::Router::new().fallback(handler)).into_future());
        Self {
            url,
            state,
            _runtime: runtime,
        }
    }

    pub(super) fn respond_with(&self, status: u16) {
        self.state.lock().unwrap().status = status;
    }

    pub(super) fn requests(&self) -> Vec<Request> {
        self.state.lock().unwrap().requests.clone()
    }

    /// Waits until a notification has been accepted, and returns its `data`.
    #[track_caller]
    pub(super) fn wait_for(&self, kind: &str, stack: &str) -> Value {
        eventually(&format!("{kind} of {stack}"), TIMEOUT, || {
            let requests = self.requests();
            requests
                .iter()
                .filter(|request| request.status == 200)
                .map(Request::json)
                .find(|body| body["type"] == kind && body["data"]["stack"] == stack)
                .map(|body| body["data"].clone())
                .ok_or(format!("{requests:?}"))
        })
    }
}
