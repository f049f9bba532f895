//! Receives the provider's redirect on a loopback port (RFC 8252).

use std::{net::Ipv4Addr, sync::Arc, time::Duration};

use axum::{
    Router,
    http::{StatusCode, Uri},
    routing::get,
};
use tokio::{
    net::TcpListener,
    sync::SetOnce,
    time::{sleep, timeout},
};

use crate::{
    error::Error,
    login::{LOGIN_TIMEOUT, LoginClient, PendingLogin, parse_query, timed_out},
    token::Tokens,
};

const CALLBACK_PATH: &str = "/callback";
/// How long the local HTTP server waits for the browser to close its connections after the login
/// redirect has arrived.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(1);

/// A browser login in progress. Listens on a loopback port, to which the identity provider
/// redirects the browser after the user signs in.
pub struct Loopback<'a> {
    client: &'a LoginClient,
    listener: TcpListener,
    pending: PendingLogin,
}

impl<'a> Loopback<'a> {
    /// Starts a login, and listens on the loopback port to which the identity provider will
    /// redirect the browser.
    ///
    /// # Errors
    ///
    /// Returns an error if the port is in use, or the provider has no authorization endpoint.
    pub async fn begin(client: &'a LoginClient) -> Result<Self, Error> {
        let port = client.registration.redirect_port;
        let failed = |error| Error::Setup(format!("cannot listen on 127.0.0.1:{port}: {error}"));
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, port))
            .await
            .map_err(failed)?;
        let address = listener.local_addr().map_err(failed)?;
        let pending = client.begin(format!("http://{address}{CALLBACK_PATH}"))?;
        Ok(Self {
            client,
            listener,
            pending,
        })
    }

    /// Returns the page at which the user signs in.
    pub fn url(&self) -> &str {
        &self.pending.url
    }

    /// Waits for the identity provider to redirect the browser to the local listener, then
    /// exchanges the authorization code for tokens. Ignores requests whose OAuth `state` parameter
    /// does not match this login.
    ///
    /// # Errors
    ///
    /// Returns an error if the login times out or the provider denies access.
    pub async fn finish(self) -> Result<Tokens, Error> {
        let redirect = Arc::new(SetOnce::new());
        let (received, state) = (Arc::clone(&redirect), self.pending.state.clone());
        let callback = move |uri: Uri| async move {
            let query = uri.query().unwrap_or_default();
            if parse_query(query)["state"] != state {
                return (
                    StatusCode::BAD_REQUEST,
                    "This link belongs to another login attempt.\n",
                );
            }
            let _ = received.set(query.to_owned());
            (
                StatusCode::OK,
                "Close this tab and return to the terminal.\n",
            )
        };
        let received = Arc::clone(&redirect);
        let server = axum::serve(
            self.listener,
            Router::new().route(CALLBACK_PATH, get(callback)),
        )
        .with_graceful_shutdown(async move {
            received.wait().await;
        });
        let deadline = async {
            let _ = timeout(LOGIN_TIMEOUT, redirect.wait()).await;
            sleep(SHUTDOWN_TIMEOUT).await;
        };
        tokio::select! {
            _ = server => {}
            () = deadline => {}
        }
        self.client
            .finish(&self.pending, redirect.get().ok_or_else(timed_out)?)
            .await
    }
}
