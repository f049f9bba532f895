//! The asynchronous steps of single sign-on, which contact the identity provider to renew tokens
//! and download signing keys. They run before authentication, which is synchronous and uses only
//! cached keys.

use std::sync::Arc;

use anneal_api::access::{
    caller::AUTHORIZATION, credentials::BEARER, oidc::to_status, token::HEAT_HEADER,
};
use anneal_oidc::{Error, LoginClient, Session, Verifier, is_oidc_token};
use anneal_proto::v1::{self, sign_on_server};
use tonic::{
    Response, Status,
    body::Body,
    codegen::http::{HeaderMap, Request},
};

/// The member's OIDC verifier, or `None` if no issuer is configured.
#[derive(Clone)]
pub(super) struct SignOn(pub(super) Option<Arc<Verifier>>);

impl SignOn {
    /// Whether the request carries an OIDC token, and must pass through [`Self::prepare`].
    pub(super) fn applies_to(&self, request: &Request<Body>) -> bool {
        self.0.is_some() && presented_token(request.headers()).is_some_and(is_oidc_token)
    }

    /// Renews the token of a browser session, puts the token into the `Authorization` header, and
    /// loads its signing key.
    ///
    /// # Errors
    ///
    /// Fails only if the key cannot be downloaded. An invalid token is left to the authentication
    /// layer, so that a browser with an expired session can still sign in or out.
    pub(super) async fn prepare(&self, request: &mut Request<Body>) -> Result<(), Status> {
        let token = match request.extensions_mut().remove::<Arc<Session>>() {
            Some(session) => session.id_token().await,
            None => presented_token(request.headers())
                .unwrap_or_default()
                .to_owned(),
        };
        if let Ok(value) = format!("{BEARER}{token}").parse() {
            request.headers_mut().insert(AUTHORIZATION, value);
        }
        self.load_key(&token).await.map_err(to_status)
    }

    /// Downloads the issuer's keys if `token` is an OIDC token that no cached key verifies.
    pub(super) async fn load_key(&self, token: &str) -> Result<(), Error> {
        let Some(verifier) = &self.0 else {
            return Ok(());
        };
        match verifier.verify(token).await {
            Ok(_) | Err(Error::Rejected(_)) => Ok(()),
            Err(error) => Err(error),
        }
    }

    pub(super) async fn login_client(&self, issuer: &str) -> Result<LoginClient, Error> {
        match &self.0 {
            Some(verifier) => verifier.login_client(issuer).await,
            None => Err(Error::Rejected(
                "this member runs without --oidc-config".into(),
            )),
        }
    }
}

fn presented_token(headers: &HeaderMap) -> Option<&str> {
    match headers.get(AUTHORIZATION) {
        Some(value) => value.to_str().ok()?.strip_prefix(BEARER),
        None => headers.get(HEAT_HEADER)?.to_str().ok(),
    }
}

#[tonic::async_trait]
impl sign_on_server::SignOn for SignOn {
    async fn issuers(
        &self,
        _: tonic::Request<v1::ListIssuersRequest>,
    ) -> Result<Response<v1::ListIssuersReply>, Status> {
        let registrations = self.0.iter().flat_map(|verifier| verifier.registrations());
        let issuers = registrations.cloned().map(|issuer| v1::LoginIssuer {
            name: issuer.name,
            url: issuer.url,
            client_id: issuer.client_id,
            public_client_secret: issuer.public_client_secret,
            scopes: issuer.scopes,
            redirect_port: issuer.redirect_port.into(),
            ca_pem: issuer.ca_pem,
        });
        Ok(Response::new(v1::ListIssuersReply {
            issuers: issuers.collect(),
        }))
    }
}
