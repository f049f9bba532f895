//! Holds and renews the OIDC tokens of a web UI session. The tokens stay in the member's memory,
//! and are never sent to the browser.

use std::{fmt, sync::Arc, time::Duration};

use tokio::{
    sync::{Mutex, watch},
    time::Instant,
};

use crate::{error::Error, login::LoginClient, token::Tokens};

/// Delay before retrying a token renewal that failed because the identity provider was unavailable.
const RETRY_INTERVAL: Duration = Duration::from_secs(5);

/// The OIDC tokens of a signed-in web UI user. Calling `Session::id_token` renews the tokens if
/// they are about to expire.
pub struct Session {
    client: LoginClient,
    tokens: watch::Sender<Tokens>,
    /// Earliest time of the next renewal. The lock is held during a renewal to prevent concurrent
    /// renewals, because providers invalidate a login if its refresh token is used twice.
    next_attempt: Arc<Mutex<Instant>>,
}

impl Session {
    pub fn new(client: LoginClient, tokens: Tokens) -> Arc<Self> {
        Arc::new(Self {
            client,
            tokens: watch::Sender::new(tokens),
            next_attempt: Arc::new(Mutex::new(Instant::now())),
        })
    }

    /// Returns the current ID token, and starts renewing the token in the background if a renewal
    /// is due.
    ///
    /// If the token has already expired, waits for the renewal first. If that renewal fails,
    /// returns the expired token.
    pub async fn id_token(self: &Arc<Self>) -> String {
        if let Ok(mut next_attempt) = Arc::clone(&self.next_attempt).try_lock_owned()
            && *next_attempt <= Instant::now()
            && self.tokens.borrow().needs_renewal()
        {
            // Renew in a separate task. The provider may replace the refresh token, and the new
            // token would be lost if cancelling this request also cancelled the renewal.
            let session = Arc::clone(self);
            tokio::spawn(async move { session.renew(&mut next_attempt).await });
        }
        if self.tokens.borrow().is_expired() {
            drop(self.next_attempt.lock().await);
        }
        self.tokens.borrow().id_token.clone()
    }

    async fn renew(&self, next_attempt: &mut Instant) {
        let old = self.tokens.borrow().clone();
        match self.client.refresh(&old).await {
            Ok(new) => self.tokens.send_modify(|tokens| *tokens = new),
            Err(Error::Rejected(_)) => self
                .tokens
                .send_modify(|tokens| tokens.refresh_token = None),
            Err(error) => {
                tracing::warn!(%error, "failed to renew a web UI session");
                *next_attempt = Instant::now() + RETRY_INTERVAL;
            }
        }
    }
}

impl fmt::Debug for Session {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Session").finish_non_exhaustive()
    }
}
