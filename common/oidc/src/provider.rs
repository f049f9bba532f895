//! HTTP requests to an identity provider, and discovery of its endpoints.

use std::{net::IpAddr, time::Duration};

use reqwest::{
    Certificate, Client, RequestBuilder, StatusCode, Url,
    header::{ACCEPT, CONTENT_TYPE},
    redirect,
};
use serde_json::Value;

use crate::{
    crypto,
    error::{Error, quoted},
};

/// Total timeout for an HTTP request to the identity provider.
///
/// A web UI call may have to renew its token at the provider first. This timeout must therefore fit
/// within the timeout of that call.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(8);
/// Maximum size of a response, in bytes. Key sets with certificate chains reach tens of kilobytes.
const MAX_RESPONSE_BYTES: usize = 1024 * 1024;

/// Parses a URL that is safe for credentials: HTTPS, or HTTP on a loopback address.
pub(crate) fn secure_url(text: &str) -> Option<Url> {
    let url = Url::parse(text).ok()?;
    (url.scheme() == "https" || (url.scheme() == "http" && is_loopback(&url))).then_some(url)
}

fn is_loopback(url: &Url) -> bool {
    let host = url.host_str().unwrap_or_default().trim_matches(['[', ']']);
    host == "localhost" || host.parse().is_ok_and(|ip: IpAddr| ip.is_loopback())
}

/// The HTTP client for an OIDC identity provider. Clones share connections.
#[derive(Clone, Debug)]
pub(crate) struct Provider {
    pub(crate) issuer: String,
    http: Client,
}

/// An identity provider's OIDC discovery document, which lists the provider's endpoints.
#[derive(Clone, Debug)]
pub(crate) struct Metadata(Value);

impl Provider {
    /// Creates a client that trusts only `ca_pem`, or the system's roots if `ca_pem` is empty.
    pub(crate) fn new(issuer: &str, ca_pem: &str) -> Result<Self, Error> {
        crypto::install();
        let invalid = |reason: &str| Error::Setup(format!("issuer {}: {reason}", quoted(issuer)));
        let url = secure_url(issuer).filter(|_| !issuer.contains(['?', '#']));
        let url = url.ok_or_else(|| {
            invalid(
                "expected an https URL without a query or fragment (http works only on loopback)",
            )
        })?;
        let mut builder = Client::builder()
            .user_agent("anneal")
            .timeout(REQUEST_TIMEOUT)
            .redirect(redirect::Policy::none())
            .https_only(url.scheme() == "https");
        if is_loopback(&url) {
            builder = builder.no_proxy();
        }
        let roots = Certificate::from_pem_bundle(ca_pem.as_bytes()).unwrap_or_default();
        if roots.is_empty() && !ca_pem.is_empty() {
            return Err(invalid("the CA file contains no PEM certificate"));
        }
        if !roots.is_empty() || url.scheme() == "http" {
            builder = builder.tls_certs_only(roots);
        }
        let http = builder
            .build()
            .map_err(|error| invalid(&root_cause(&error)))?;
        Ok(Self {
            issuer: issuer.to_owned(),
            http,
        })
    }

    pub(crate) async fn discover(&self) -> Result<Metadata, Error> {
        let base = self.issuer.trim_end_matches('/');
        let document = self
            .get(&format!("{base}/.well-known/openid-configuration"))
            .await?;
        match document["issuer"].as_str().unwrap_or_default() {
            issuer if issuer == self.issuer => Ok(Metadata(document)),
            other => Err(self.unavailable(&format!(
                "`url` must exactly match the issuer in the discovery document, which is {}",
                quoted(other)
            ))),
        }
    }

    pub(crate) async fn get(&self, url: &str) -> Result<Value, Error> {
        match self.send(self.http.get(url)).await? {
            (StatusCode::OK, document) if document.is_object() => Ok(document),
            (StatusCode::OK, _) => Err(self.unavailable(&format!("{url} is not a JSON object"))),
            (status, _) => Err(self.unavailable(&format!("{url} returned HTTP {status}"))),
        }
    }

    /// Posts a form, and returns either a successful response or an OAuth error response.
    pub(crate) async fn post(&self, url: Url, form: &[(&str, &str)]) -> Result<Value, Error> {
        let body = form_urlencoded::Serializer::new(String::new())
            .extend_pairs(form)
            .finish();
        let request = self.http.post(url.clone()).body(body);
        let request = request.header(CONTENT_TYPE, "application/x-www-form-urlencoded");
        let (status, response) = self.send(request).await?;
        let is_rejection = status.is_client_error()
            && status != StatusCode::TOO_MANY_REQUESTS
            && response["error"].is_string();
        if status.is_success() || is_rejection {
            Ok(response)
        } else {
            Err(self.unavailable(&format!("{url} returned HTTP {status}")))
        }
    }

    /// Returns the status and the body, which is null unless the response is JSON.
    async fn send(&self, request: RequestBuilder) -> Result<(StatusCode, Value), Error> {
        let failed = |error: reqwest::Error| self.unavailable(&root_cause(&error));
        let mut response = request
            .header(ACCEPT, "application/json")
            .send()
            .await
            .map_err(failed)?;
        let mut body = Vec::new();
        while let Some(chunk) = response.chunk().await.map_err(failed)? {
            body.extend_from_slice(&chunk);
            if body.len() > MAX_RESPONSE_BYTES {
                return Err(
                    self.unavailable(&format!("a response exceeds {MAX_RESPONSE_BYTES} bytes"))
                );
            }
        }
        Ok((
            response.status(),
            serde_json::from_slice(&body).unwrap_or_default(),
        ))
    }

    pub(crate) fn unavailable(&self, reason: &str) -> Error {
        Error::Unavailable(format!(
            "the identity provider {} is unavailable: {reason}",
            self.issuer
        ))
    }
}

impl Metadata {
    /// Returns `true` unless the provider lists its scopes and omits `scope`.
    pub(crate) fn supports_scope(&self, scope: &str) -> bool {
        let listed = self.0["scopes_supported"].as_array();
        listed.is_none_or(|scopes| scopes.iter().any(|listed| listed == scope))
    }

    pub(crate) fn endpoint(&self, name: &str) -> Result<Url, Error> {
        self.0[name].as_str().and_then(secure_url).ok_or_else(|| {
            Error::Unavailable(format!(
                "the discovery document of identity provider {} has no https URL for `{name}`",
                self.0["issuer"]
            ))
        })
    }
}

fn root_cause(error: &dyn std::error::Error) -> String {
    error.source().map_or_else(|| error.to_string(), root_cause)
}
