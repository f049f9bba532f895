//! Signs browsers in to the web UI, with a single-use code, a token or single sign-on.
//!
//! Half of the session secret is stored in a cookie, and the UI sends the other half in a header. A
//! cookie alone would be unsafe, because browsers send cookies to every port of a host. Web storage
//! is isolated by port, so a server on another port cannot obtain the second half. Users who have
//! access without credentials need no session.

use std::sync::Arc;

use anneal_api::access::{
    caller::{AUTHORIZATION, Authenticator, CallCredentials},
    connection_info::ConnectionInfo,
    credentials::BEARER,
    sessions::{SESSION_LIFETIME, Sessions},
};
use anneal_oidc::{Error, PendingLogin, Session};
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

use super::auth_layer::{AuthLayer, SignedIn};

const SESSION_PATH: &str = "/ui/session";
const SIGN_ON_PATH: &str = "/ui/sign-on";
/// A browser's session secret is split between a cookie and this header, which carries the second
/// half.
const SESSION_KEY_HEADER: &str = "x-anneal-key";

/// The credential that a browser submits to sign in.
#[derive(Deserialize)]
#[serde(rename_all = "snake_case")]
enum SignInCredential {
    /// A single-use code from `anneal ui`.
    Code(String),
    /// An access token.
    Token(String),
    /// The query string with which an identity provider redirected the browser.
    Oidc {
        issuer: String,
        pending: PendingLogin,
        query: String,
    },
}

/// A browser's request to start single sign-on.
///
/// The browser holds the state of the pending login, so unauthenticated requests use no memory on
/// the member. Letting the browser choose `redirect_uri` is safe, because the identity provider
/// accepts only registered URIs.
#[derive(Deserialize)]
struct SignOnRequest {
    issuer: String,
    redirect_uri: String,
}

#[derive(Clone)]
pub(super) struct BrowserAuth {
    auth: AuthLayer,
    sessions: Sessions,
    /// Name of the session cookie. Includes the port, so that members on the same host do not
    /// overwrite each other's cookies.
    cookie: Arc<str>,
}

impl BrowserAuth {
    pub(super) fn new(auth: AuthLayer, sessions: Sessions) -> Self {
        let port = auth.address.rsplit_once(':').map_or("", |(_, port)| port);
        Self {
            cookie: format!("anneal-{port}").into(),
            auth,
            sessions,
        }
    }

    pub(super) fn router(&self) -> Router {
        Router::new()
            .route(SESSION_PATH, post(sign_in).delete(sign_out))
            .route(SIGN_ON_PATH, post(begin_sign_on))
            .with_state(self.clone())
    }

    /// If a web UI request belongs to a session, attaches that session's credentials to the
    /// request.
    pub(super) fn apply_session(&self, request: &mut Request<Body>) {
        if !request.uri().path().starts_with(anneal_ui::PATH) {
            return;
        }
        let session = self.secret(request.headers());
        let session = session.and_then(|secret| self.sessions.find(&secret));
        if let Some(oidc) = session
            .as_ref()
            .and_then(|found| found.oidc_session.clone())
        {
            request.extensions_mut().insert(oidc);
        }
        let Some((presented, headers)) =
            session.and_then(|credentials| self.auth.authenticator.reverify(&credentials))
        else {
            return;
        };
        // If the session uses an external token, the identity service must validate that token
        // again.
        let external_user = presented
            .external_user
            .as_ref()
            .and_then(|external_user| external_user.authorization_header());
        if let Some(connection) = request.extensions_mut().get_mut::<ConnectionInfo>() {
            // Take the credentials from the session, but keep the addresses and the TLS flag of the
            // connection that sent this request.
            *connection = ConnectionInfo {
                addresses: connection.addresses.clone(),
                is_secure: connection.is_secure,
                external_user: None,
                ..presented
            };
        }
        request.headers_mut().extend(headers);
        if let Some(external_user) = external_user {
            request.headers_mut().insert(AUTHORIZATION, external_user);
        }
        request.extensions_mut().insert(SignedIn);
    }

    /// Verifies a credential, and returns the user and the credentials of the new session.
    async fn verify(
        &self,
        connection: &ConnectionInfo,
        presented: SignInCredential,
    ) -> Result<(String, Arc<CallCredentials>), Error> {
        let rejected = |reason: &str| Error::Rejected(reason.to_owned());
        let (token, oidc_session) = match presented {
            SignInCredential::Code(code) => {
                return self.sessions.redeem_code(&code).ok_or_else(|| {
                    rejected(
                        "the sign-in code has expired or was already used: run `anneal ui` to \
                         get a new code",
                    )
                });
            }
            SignInCredential::Token(token) => (token.trim().to_owned(), None),
            SignInCredential::Oidc {
                issuer,
                pending,
                query,
            } => {
                let client = self.auth.sign_on.login_client(&issuer).await?;
                let tokens = client.finish(&pending, &query).await?;
                (tokens.id_token.clone(), Some(Session::new(client, tokens)))
            }
        };
        self.auth.sign_on.load_key(&token).await?;
        let value = format!("{BEARER}{token}").parse().map_err(|_| {
            rejected("malformed access token: expected the format anneal_ID_SECRET")
        })?;
        let mut headers = HeaderMap::new();
        headers.insert(AUTHORIZATION, value);
        let caller = self.auth.authenticator.authenticate(connection, &headers);
        let caller = caller.map_err(|status| rejected(status.message()))?;
        let mut credentials = Authenticator::capture_credentials(connection.clone(), &headers);
        credentials.oidc_session = oidc_session;
        Ok((caller.name(), Arc::new(credentials)))
    }

    /// Reassembles the session secret from the cookie and the key header.
    fn secret(&self, headers: &HeaderMap) -> Option<String> {
        let key = headers.get(SESSION_KEY_HEADER)?.to_str().ok()?;
        let cookies = headers.get_all(COOKIE).iter();
        let cookies = cookies.filter_map(|cookies| cookies.to_str().ok());
        let mut cookies = cookies.flat_map(|cookies| cookies.split("; "));
        let join_halves = |cookie: &str| {
            let half = cookie.strip_prefix(&*self.cookie)?.strip_prefix('=')?;
            Some(format!("{half}{key}"))
        };
        cookies.find_map(join_halves)
    }

    /// Builds the `Set-Cookie` header for a session. The cookie holds only the first `half` of the
    /// session secret; the UI sends the rest in a header. An empty `half` deletes the cookie.
    fn cookie(
        &self,
        half: &str,
        is_secure: bool,
    ) -> AppendHeaders<Option<(HeaderName, HeaderValue)>> {
        let (name, seconds) = (&self.cookie, SESSION_LIFETIME.as_secs());
        let seconds = if half.is_empty() { 0 } else { seconds };
        let secure = if is_secure { "; Secure" } else { "" };
        let cookie = format!(
            "{name}={half}; Path=/ui; Max-Age={seconds}; HttpOnly; SameSite=Strict{secure}"
        );
        AppendHeaders(cookie.parse().ok().map(|cookie| (SET_COOKIE, cookie)))
    }
}

/// Whether a browser is requesting the root URL. Tests for XHTML in `Accept`, because some Heat
/// clients also accept HTML.
pub(super) fn is_browser_at_root(request: &Request<Body>) -> bool {
    let accept = request.headers().get(ACCEPT);
    let accept = accept.and_then(|accept| accept.to_str().ok());
    request.uri().path() == "/"
        && accept.is_some_and(|accept| accept.contains("application/xhtml+xml"))
}

pub(super) fn redirect_to_ui() -> Response {
    Redirect::to(anneal_ui::PATH).into_response()
}

fn error_response(error: &Error) -> Response {
    let status = match error {
        Error::Rejected(_) => StatusCode::UNAUTHORIZED,
        Error::Unavailable(_) | Error::Setup(_) => StatusCode::SERVICE_UNAVAILABLE,
    };
    (status, error.to_string()).into_response()
}

async fn begin_sign_on(
    State(browsers): State<BrowserAuth>,
    Json(request): Json<SignOnRequest>,
) -> Response {
    let client = browsers.auth.sign_on.login_client(&request.issuer).await;
    match client.and_then(|client| client.begin(request.redirect_uri)) {
        Ok(pending) => Json(pending).into_response(),
        Err(error) => error_response(&error),
    }
}

async fn sign_in(
    State(browsers): State<BrowserAuth>,
    axum::Extension(connection): axum::Extension<ConnectionInfo>,
    Json(presented): Json<SignInCredential>,
) -> Response {
    let (user, credentials) = match browsers.verify(&connection, presented).await {
        Ok(verified) => verified,
        Err(error) => return error_response(&error),
    };
    let secret = browsers.sessions.begin(user, credentials);
    let (half, key) = secret.split_at(secret.len() / 2);
    let key = Json(serde_json::json!({ "key": key }));
    (browsers.cookie(half, connection.is_secure), key).into_response()
}

async fn sign_out(
    State(browsers): State<BrowserAuth>,
    axum::Extension(connection): axum::Extension<ConnectionInfo>,
    headers: HeaderMap,
) -> Response {
    if let Some(secret) = browsers.secret(&headers) {
        browsers.sessions.end(&secret);
    }
    let expired_cookie = browsers.cookie("", connection.is_secure);
    (StatusCode::NO_CONTENT, expired_cookie).into_response()
}
