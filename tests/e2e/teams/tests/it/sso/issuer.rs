//! A fake identity provider that signs any claims, and approves every login immediately.

use std::sync::{Arc, Mutex, MutexGuard};
use std::time::{SystemTime, UNIX_EPOCH};

use axum::http::{StatusCode, Uri};
use axum::response::{IntoResponse as _, Redirect, Response};
use axum::{Json, Router};
use base64::{Engine as _, prelude::BASE64_URL_SAFE_NO_PAD as BASE64};
use ring::digest::{SHA256, digest};
use ring::signature::{Ed25519KeyPair, KeyPair as _};
use serde_json::{Value, json};

pub(super) struct FakeIssuer(Arc<Mutex<State>>);

#[derive(Default)]
pub(super) struct State {
    pub(super) url: String,
    /// The id of the issuer's only signing key. Also the seed from which the key is generated.
    pub(super) key: u8,
    pub(super) is_down: bool,
    /// Lifetime of new tokens, in seconds.
    pub(super) lifetime: u64,
    /// The only valid refresh token. Changes with every use.
    pub(super) refresh_token: u32,
    /// The parameters of the last authorization request.
    pub(super) authorization: Value,
}

pub(super) fn now() -> u64 {
    SystemTime::now()
        .duration_since(UNIX_EPOCH)
        .unwrap()
        .as_secs()
}

impl FakeIssuer {
    pub(super) async fn start() -> Self {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let state = Arc::new(Mutex::new(State {
            url,
            lifetime: 3600,
            ..State::default()
        }));
        let shared = Arc::clone(&state);
        let handler = move |uri: Uri, body: String| async move {
            shared.lock().unwrap().respond(&uri, &body)
        };
        tokio::spawn(axum::serve(listener, Router::new().fallback(handler)).into_future());
        Self(state)
    }

    pub(super) fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap()
    }

    /// Returns a signed token whose default claims grant the operator role in the namespace `web`.
    /// `changes` overrides claims, and a null value removes a claim.
    pub(super) fn token(&self, changes: Value) -> String {
        self.state().sign("EdDSA", &changes)
    }

    pub(super) fn config(&self, name: &str) -> String {
        let url = self.state().url.clone();
        format!(
            "[[issuer]]\nname = '{name}'\nurl = '{url}'\nclient-id = 'anneal'\n\
             [[issuer.rule]]\nclaims = {{ groups = 'web' }}\nroles = ['operator/web']\n"
        )
    }
}

impl State {
    fn key_pair(&self) -> Ed25519KeyPair {
        let seed = digest(&SHA256, format!("{} {}", self.url, self.key).as_bytes());
        Ed25519KeyPair::from_seed_unchecked(seed.as_ref()).unwrap()
    }

    pub(super) fn sign(&self, algorithm: &str, changes: &Value) -> String {
        let mut claims = json!({
            "iss": self.url, "aud": "anneal", "sub": "u1", "exp": now() + self.lifetime,
            "email": "dev@example.org", "groups": ["staff", "web"],
        });
        let fields = claims.as_object_mut().unwrap();
        fields.extend(changes.as_object().unwrap().clone());
        fields.retain(|_, value| !value.is_null());
        let header = json!({ "alg": algorithm, "kid": self.key.to_string() });
        let message = [header, claims]
            .map(|part| BASE64.encode(part.to_string()))
            .join(".");
        format!(
            "{message}.{}",
            BASE64.encode(self.key_pair().sign(message.as_bytes()))
        )
    }

    fn respond(&mut self, uri: &Uri, body: &str) -> Response {
        let url = self.url.clone();
        let form = reqwest::Url::parse(&format!("{url}?{}", uri.query().unwrap_or(body))).unwrap();
        let form: Value = form.query_pairs().collect();
        let field = |name: &str| form[name].as_str().unwrap_or_default();
        let challenge = BASE64.encode(digest(&SHA256, field("code_verifier").as_bytes()));
        let refresh_token = self.refresh_token.to_string();
        let is_granted = self.authorization["code_challenge"] == challenge
            || field("refresh_token") == refresh_token;
        let document = match uri.path() {
            _ if self.is_down => return StatusCode::BAD_GATEWAY.into_response(),
            "/.well-known/openid-configuration" => json!({
                "issuer": url,
                "jwks_uri": format!("{url}/keys"),
                "authorization_endpoint": format!("{url}/authorize"),
                "token_endpoint": format!("{url}/token"),
                "revocation_endpoint": format!("{url}/revoke"),
            }),
            "/keys" => json!({ "keys": [{ "kty": "unknown" }, {
                "kty": "OKP", "crv": "Ed25519", "kid": self.key.to_string(),
                "x": BASE64.encode(self.key_pair().public_key()),
            }] }),
            "/authorize" => {
                self.authorization = form.clone();
                let target = format!("{}?code=1&state={}", field("redirect_uri"), field("state"));
                return Redirect::to(&target).into_response();
            }
            "/token" if is_granted => {
                self.refresh_token += 1;
                let token = self.sign("EdDSA", &json!({ "nonce": self.authorization["nonce"] }));
                json!({ "id_token": token, "refresh_token": self.refresh_token.to_string() })
            }
            "/revoke" if field("token") == refresh_token => {
                self.refresh_token += 1;
                json!({})
            }
            _ => {
                return (
                    StatusCode::BAD_REQUEST,
                    Json(json!({ "error": "invalid_grant" })),
                )
                    .into_response();
            }
        };
        Json(document).into_response()
    }
}
