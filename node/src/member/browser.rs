//! Browsers: somebody signs one in, by a code that they were given or with a token. From then on it shows a cookie, and its pages a
//! key: browsers send a cookie to every port of a host, and let only the pages of one port read what these have put aside. Whoever
//! needs to show nothing needs neither.

use std::sync::Arc;

use anneal_api::access::{
    caller::{AUTHORIZATION, BEARER, Callers},
    line::Line,
    sessions::{SESSION_HOLDS, Sessions},
};
use axum::{
    Json, Router,
    extract::State,
    http::{
        HeaderMap, HeaderName, HeaderValue, Request, StatusCode,
        header::{ACCEPT, COOKIE, SET_COOKIE},
    },
    response::{AppendHeaders, IntoResponse as _, Redirect, Response},
    routing::post,
};
use serde::Deserialize;
use tonic::body::Body;

use super::door::Door;

const SESSION: &str = "/ui/session";
/// The header with the key.
const KEY: &str = "x-anneal-key";

/// An extension of requests that come with a session: no page of somebody else's has it.
#[derive(Clone, Copy)]
pub(super) struct SignedIn;

/// What a browser shows once.
#[derive(Deserialize)]
#[serde(rename_all = "snake_case")]
enum Shown {
    /// Of `anneal ui`.
    Code(String),
    /// An access token.
    Token(String),
}

#[derive(Clone)]
pub(super) struct Browsers {
    door: Door,
    sessions: Sessions,
    /// Its name has the port, so that one member's does not replace another's.
    cookie: Arc<str>,
}

impl Browsers {
    pub(super) fn new(door: Door, sessions: Sessions) -> Self {
        let port = door.address.rsplit_once(':').map_or("", |(_, port)| port);
        Self {
            cookie: format!("anneal-{port}").into(),
            door,
            sessions,
        }
    }

    pub(super) fn router(&self) -> Router {
        Router::new()
            .route(SESSION, post(sign_in).delete(sign_out))
            .with_state(self.clone())
    }

    /// Has a request of a page show what its session stands for.
    pub(super) fn recognise(&self, request: &mut Request<Body>) {
        if !request.uri().path().starts_with(anneal_ui::PATH) {
            return;
        }
        let session = self.secret(request.headers());
        let session = session.and_then(|secret| self.sessions.find(&secret));
        let Some((shown, headers)) = session.and_then(|proof| self.door.callers.shown(&proof))
        else {
            return;
        };
        // Whoever knows the token of another service is asked anew what it is good for.
        let visitor = shown.visitor.as_ref().and_then(|visitor| visitor.shown());
        if let Some(line) = request.extensions_mut().get_mut::<Line>() {
            // Where the call comes from stays true.
            *line = Line {
                ends: line.ends.clone(),
                is_secure: line.is_secure,
                visitor: None,
                ..shown
            };
        }
        request.headers_mut().extend(headers);
        if let Some(visitor) = visitor {
            request.headers_mut().insert(AUTHORIZATION, visitor);
        }
        request.extensions_mut().insert(SignedIn);
    }

    /// That of the session: a half of it is in the cookie, and the other is the key.
    fn secret(&self, headers: &HeaderMap) -> Option<String> {
        let key = headers.get(KEY)?.to_str().ok()?;
        let cookies = headers.get_all(COOKIE).iter();
        let cookies = cookies.filter_map(|cookies| cookies.to_str().ok());
        let mut cookies = cookies.flat_map(|cookies| cookies.split("; "));
        let whole = |cookie: &str| {
            let half = cookie.strip_prefix(&*self.cookie)?.strip_prefix('=')?;
            Some(format!("{half}{key}"))
        };
        cookies.find_map(whole)
    }

    /// The cookie with a half of a session's secret. With an empty one, the browser forgets the one that it has.
    fn cookie(
        &self,
        half: &str,
        is_secure: bool,
    ) -> AppendHeaders<Option<(HeaderName, HeaderValue)>> {
        let (name, seconds) = (&self.cookie, SESSION_HOLDS.as_secs());
        let seconds = if half.is_empty() { 0 } else { seconds };
        let secure = if is_secure { "; Secure" } else { "" };
        let cookie = format!(
            "{name}={half}; Path=/ui; Max-Age={seconds}; HttpOnly; SameSite=Strict{secure}"
        );
        AppendHeaders(cookie.parse().ok().map(|cookie| (SET_COOKIE, cookie)))
    }
}

/// Somebody who opens the port's address in a browser, and no client of Heat: some of these would take HTML too.
pub(super) fn wants_pages(request: &Request<Body>) -> bool {
    let accept = request.headers().get(ACCEPT);
    let accept = accept.and_then(|accept| accept.to_str().ok());
    request.uri().path() == "/"
        && accept.is_some_and(|accept| accept.contains("application/xhtml+xml"))
}

pub(super) fn to_pages() -> Response {
    Redirect::to(anneal_ui::PATH).into_response()
}

async fn sign_in(
    State(browsers): State<Browsers>,
    axum::Extension(line): axum::Extension<Line>,
    Json(shown): Json<Shown>,
) -> Response {
    let refuse = |why: &str| (StatusCode::UNAUTHORIZED, why.to_owned()).into_response();
    let (who, proof) = match shown {
        Shown::Code(code) => match browsers.sessions.take(&code) {
            Some(shown) => shown,
            None => {
                return refuse(
                    "this code was used already, or is too old: `anneal ui` gives another",
                );
            }
        },
        Shown::Token(token) => {
            let mut headers = HeaderMap::new();
            let Ok(value) = format!("{BEARER}{}", token.trim()).parse() else {
                return refuse("this is no token: one looks like anneal_ID_SECRET");
            };
            headers.insert(AUTHORIZATION, value);
            match browsers.door.callers.find(&line, &headers) {
                Ok(caller) => {
                    let proof = Callers::proof(line.clone(), &headers);
                    (caller.name(), Arc::new(proof))
                }
                Err(refused) => return refuse(refused.message()),
            }
        }
    };
    let secret = browsers.sessions.begin(who, proof);
    let (half, key) = secret.split_at(secret.len() / 2);
    let key = Json(serde_json::json!({ "key": key }));
    (browsers.cookie(half, line.is_secure), key).into_response()
}

async fn sign_out(
    State(browsers): State<Browsers>,
    axum::Extension(line): axum::Extension<Line>,
    headers: HeaderMap,
) -> Response {
    if let Some(secret) = browsers.secret(&headers) {
        browsers.sessions.end(&secret);
    }
    let forgotten = browsers.cookie("", line.is_secure);
    (StatusCode::NO_CONTENT, forgotten).into_response()
}
