//! Renews the tokens of a browser session, which never leave the member's memory.

use std::{fmt, sync::Arc, time::Duration};

use tokio::{
    sync::{Mutex, watch},
    time::Instant,
};

use crate::{error::Error, login::LoginClient, token::Tokens};

/// Pause after a renewal that failed because the provider was unavailable.
const RETRY_INTERVAL: Duration = Duration::from_secs(5);

/// A login that is renewed on use.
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

    /// Returns the newest ID token, and starts a renewal if one is due. Waits for the renewal only
    /// if the token has expired. After a failed renewal, the result is the expired token.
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
