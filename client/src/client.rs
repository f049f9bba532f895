//! [`Client`] and its builder. The RPC methods are defined in a separate module for each service.

use std::{sync::Arc, time::Duration};

use anneal_proto::v1;
use tokio::sync::watch;
use tonic::transport::ClientTlsConfig;

use crate::{
    call::{Caller, ResponseTimeout, SideEffect},
    endpoint::{Connection, EndpointError, Headers, parse_endpoints},
    error::Error,
    token::{SharedToken, TokenError},
};

/// Default deadline for a call, including retries. The deadline does not interrupt streams,
/// submissions or waits.
const DEFAULT_CALL_DEADLINE: Duration = Duration::from_secs(10);

/// Maximum size of a gRPC response, in bytes. A resource may hold a value of up to 16 MiB, and a
/// response needs room for that value and its digests.
pub(crate) const MAX_RESPONSE_BYTES: usize = 64 * 1024 * 1024;

/// A client for an Anneal cluster that fails over between members. Cheap to clone; clones share
/// connections.
#[derive(Debug, Clone)]
pub struct Client {
    pub(crate) caller: Arc<Caller>,
    /// Author recorded with each change. Empty if not specified.
    pub(crate) by: Arc<str>,
    note: Option<Arc<v1::ChangeNote>>,
    /// Receives the progress of plans.
    pub(crate) plan_progress: Option<watch::Sender<v1::PlanProgress>>,
}

/// Builder for a [`Client`] with custom settings.
#[derive(Debug, Clone)]
pub struct ClientBuilder {
    endpoints: Vec<String>,
    tls: Option<ClientTlsConfig>,
    headers: Headers,
    call_deadline: Duration,
    by: String,
    note: Option<v1::ChangeNote>,
}

impl Client {
    /// Adds this client's note, if any, to `header`.
    pub(crate) fn annotate(&self, mut header: v1::SubmitHeader) -> v1::SubmitHeader {
        header.note = self.note.as_deref().cloned().or(header.note);
        header
    }

    /// Creates a client with default settings. Connections are established on first use.
    ///
    /// # Errors
    ///
    /// Returns an error if `endpoints` is not a comma-separated list of `HOST:PORT`.
    pub fn connect(endpoints: &str) -> Result<Self, EndpointError> {
        Self::builder(endpoints)?.build()
    }

    /// Returns a builder for a client with custom settings.
    ///
    /// # Errors
    ///
    /// Returns an error if `endpoints` is not a comma-separated list of `HOST:PORT`.
    pub fn builder(endpoints: &str) -> Result<ClientBuilder, EndpointError> {
        Ok(ClientBuilder {
            endpoints: parse_endpoints(endpoints)?,
            tls: None,
            headers: Headers::default(),
            call_deadline: DEFAULT_CALL_DEADLINE,
            by: String::new(),
            note: None,
        })
    }

    /// Returns a client whose plans and previews write what they are waiting for to `progress`. Fast
    /// plans report nothing.
    #[must_use]
    pub fn with_plan_progress(&self, progress: watch::Sender<v1::PlanProgress>) -> Self {
        Self {
            plan_progress: Some(progress),
            ..self.clone()
        }
    }

    /// Sends a read-only request whose response is expected immediately.
    pub(crate) async fn read<T, F>(&self, send: impl Fn(Connection) -> F + Sync) -> Result<T, Error>
    where
        T: Send + 'static,
        F: Future<Output = Result<tonic::Response<T>, tonic::Status>> + Send,
    {
        let response = self
            .caller
            .call(ResponseTimeout::Bounded, SideEffect::None, send)
            .await?;
        Ok(response.into_inner())
    }

    /// Sends a read-only or idempotent request without a timeout on the response.
    pub(crate) async fn read_unbounded<T, F>(
        &self,
        send: impl Fn(Connection) -> F + Sync,
    ) -> Result<T, Error>
    where
        T: Send + 'static,
        F: Future<Output = Result<T, tonic::Status>> + Send,
    {
        self.caller
            .call(ResponseTimeout::Unbounded, SideEffect::None, send)
            .await
    }

    /// Sends a mutating request. Retries reuse `request_id`, so the change is applied at most once.
    pub(crate) async fn change<T, F>(
        &self,
        request_id: &crate::RequestId,
        send: impl Fn(Connection) -> F + Sync,
    ) -> Result<T, Error>
    where
        T: Send + 'static,
        F: Future<Output = Result<tonic::Response<T>, tonic::Status>> + Send,
    {
        let effect = SideEffect::Mutation(request_id);
        let response = self
            .caller
            .call(ResponseTimeout::Bounded, effect, send)
            .await?;
        Ok(response.into_inner())
    }
}

impl ClientBuilder {
    /// Sets the deadline for each call, including retries. The default is 10 seconds.
    #[must_use]
    pub fn call_deadline(mut self, deadline: Duration) -> Self {
        self.call_deadline = deadline;
        self
    }

    /// Sets the author, such as `user@host`, that is recorded with every revision this client
    /// creates. Must be a single line of at most 255 characters.
    #[must_use]
    pub fn by(mut self, by: impl Into<String>) -> Self {
        self.by = by.into();
        self
    }

    /// Sets the message and the commit that are recorded with every submission and review of this
    /// client.
    #[must_use]
    pub fn note(mut self, note: v1::ChangeNote) -> Self {
        self.note = Some(note).filter(|note| *note != v1::ChangeNote::default());
        self
    }

    /// Authenticates every call with a bearer token. The token is sent only over TLS, or to a
    /// loopback address that belongs to root, this process's user, the packaged service, or a user
    /// that the variable `ANNEAL_MEMBER_USER` names.
    ///
    /// # Errors
    ///
    /// Returns an error if `token` is malformed.
    pub fn token(self, token: &str) -> Result<Self, TokenError> {
        Ok(self.shared_token(SharedToken::new(token)?))
    }

    /// Like [`Self::token`], but the token can be replaced later.
    #[must_use]
    pub fn shared_token(mut self, token: SharedToken) -> Self {
        self.headers.set_token(token);
        self
    }

    /// Attaches a W3C `traceparent` header to every call. Members that have tracing enabled add
    /// their spans to this trace, including the spans of their calls to providers.
    #[must_use]
    pub fn trace(mut self, traceparent: &str) -> Self {
        self.headers.set_traceparent(traceparent);
        self
    }

    /// Enables TLS, with a client certificate if `tls` contains an identity.
    #[must_use]
    pub fn tls(mut self, tls: ClientTlsConfig) -> Self {
        self.tls = Some(tls);
        self
    }

    /// Builds the client. Connections are established on first use.
    ///
    /// # Errors
    ///
    /// Returns an error if the TLS settings are invalid for an endpoint.
    pub fn build(self) -> Result<Client, EndpointError> {
        let caller = Caller::new(self.endpoints, self.tls, self.headers, self.call_deadline)?;
        Ok(Client {
            caller: Arc::new(caller),
            by: self.by.into(),
            note: self.note.map(Arc::new),
            plan_progress: None,
        })
    }
}
