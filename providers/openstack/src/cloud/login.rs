//! Logs in to Keystone, and remembers rejected credentials.
//!
//! Keystone and its backing directories lock an account after a few failed logins. Every resource
//! needs a session, so retrying with an outdated password would lock the account within a second.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::{Duration, Instant};

use anneal_provider_core::{Failure, FailureClass};
use serde_json::json;
use sha2::{Digest as _, Sha256};

use crate::cloud::auth::{Connection, LoginError, connect};
use crate::cloud::config::settings::Settings;

/// Delay before retrying credentials after their first rejection. The delay is short, because the
/// user or role may be about to be created.
const FIRST_PAUSE: Duration = Duration::from_secs(60);
/// Factor by which the pause grows with each further rejection.
const PAUSE_GROWTH: u32 = 4;
/// Maximum delay between login attempts. If an account was locked and is later unlocked, the engine
/// logs in again within this time, without a restart.
const LONGEST_PAUSE: Duration = Duration::from_secs(60 * 60);
/// Delay before retrying a trust that Keystone rejected although the service user's password is
/// valid. Such a login cannot lock an account, so the delay only limits the load on Keystone.
const TRUST_PAUSE: Duration = Duration::from_secs(1);
/// How long a successful login counts as proof that an account's credentials are valid. During this
/// time, logins to the account may run concurrently instead of one at a time.
const VERIFIED_FOR: Duration = Duration::from_secs(60);
/// Maximum number of accounts whose login history is kept, to bound memory. At the limit, the
/// history is cleared. Only accounts that are still blocked after a rejected login are kept.
const MAX_ACCOUNTS: usize = 4096;

/// Digest of a set of credentials, including their secrets.
type CredentialsKey = [u8; 32];

/// Records that a login was rejected, and how long to wait before trying the same credentials
/// again.
#[derive(Clone, Debug)]
struct Rejection {
    reason: String,
    at: Instant,
    pause: Duration,
    /// The id of the trust, if Keystone rejected only the trust and not the trustee's password.
    dead_trust: Option<String>,
}

impl Rejection {
    /// Records a rejection. `previous` is the last rejection of the same credentials.
    fn after(previous: Option<&Self>, reason: String, now: Instant) -> Self {
        let pause = previous.map_or(FIRST_PAUSE, |previous| {
            (previous.pause * PAUSE_GROWTH).max(FIRST_PAUSE)
        });
        Self {
            reason,
            at: now,
            pause: pause.min(LONGEST_PAUSE),
            dead_trust: None,
        }
    }

    /// Returns whether the credentials are still blocked at `now`.
    fn is_active(&self, now: Instant) -> bool {
        now < self.at + self.pause
    }

    /// Returns the error message that callers receive while the credentials are blocked.
    fn message(&self) -> String {
        if self.dead_trust.is_some() {
            return format!(
                "{}. That user or the project is disabled or deleted, the user has lost a role, or \
                 the trust was deleted. To use your own credentials, update the stack",
                self.reason.trim_end_matches('.')
            );
        }
        format!(
            "{}. To avoid locking the account, these credentials are not sent again for {}. \
             Correct the credentials to retry immediately",
            self.reason.trim_end_matches('.'),
            humantime::format_duration(self.pause)
        )
    }
}

/// Tracks the login attempts made with one user and secret, such as a password. Logins to different
/// projects or trusts share the same `Account`.
#[derive(Default)]
struct Account {
    /// Serializes logins until one has succeeded, so that a wrong password is sent only once.
    turn: tokio::sync::Mutex<()>,
    history: Mutex<History>,
}

#[derive(Default)]
struct History {
    verified_at: Option<Instant>,
    /// Rejected logins, keyed by a digest of the credentials and the requested scope, such as a
    /// project. If a login without a scope is rejected, logins are blocked for every scope.
    rejections: HashMap<CredentialsKey, Rejection>,
}

impl History {
    fn active(&self, key: &CredentialsKey) -> Option<&Rejection> {
        let rejection = self.rejections.get(key);
        rejection.filter(|rejection| rejection.is_active(Instant::now()))
    }

    fn active_count(&self) -> usize {
        let keys = self.rejections.keys();
        keys.filter_map(|key| self.active(key)).count()
    }

    /// Shortens the pause of a rejected trust, and returns the error for its logins.
    fn excuse_trust(&mut self, key: &CredentialsKey, trust: Option<&str>) -> Option<Failure> {
        let rejection = self.rejections.get_mut(key)?;
        rejection.pause = TRUST_PAUSE;
        rejection.dead_trust = trust.map(str::to_owned);
        Some(Failure::refused(rejection.message()))
    }

    fn is_verified(&self) -> bool {
        self.verified_at
            .is_some_and(|at| at.elapsed() < VERIFIED_FOR)
    }
}

impl Account {
    fn history(&self) -> MutexGuard<'_, History> {
        self.history.lock().expect("lock poisoned")
    }

    /// Sends one login and records its outcome. A rejection is a permanent failure.
    async fn attempt(&self, settings: &Settings) -> Result<Connection, Failure> {
        let result = connect(settings).await;
        let (key, now) = (credentials_key(settings), Instant::now());
        let cloud = settings.cloud_name();
        let mut history = self.history();
        match result {
            Ok(connection) => {
                history.verified_at = Some(now);
                history.rejections.remove(&key);
                Ok(connection)
            }
            Err(LoginError::Rejected(reason)) => {
                let reason = format!("login to {cloud} was rejected: {reason}");
                let rejection = Rejection::after(history.rejections.get(&key), reason, now);
                let failure = Failure::refused(rejection.message());
                history.verified_at = None;
                history.rejections.insert(key, rejection);
                Err(failure)
            }
            Err(LoginError::Invalid(reason)) => Err(Failure::refused(format!(
                "invalid configuration of {cloud}: {reason}"
            ))),
            Err(LoginError::Unavailable(reason)) => Err(Failure::nothing_done(
                FailureClass::Transient,
                format!("cannot log in to {cloud}: {reason}"),
            )),
        }
    }
}

/// The login history of an engine.
#[derive(Default)]
pub(crate) struct Logins(Mutex<HashMap<CredentialsKey, Arc<Account>>>);

impl Logins {
    /// Logs in, unless the same credentials were rejected recently.
    pub(crate) async fn log_in(&self, settings: &Settings) -> Result<Connection, Failure> {
        let unscoped = settings.without_scope();
        let (account_key, scope_key) = (credentials_key(&unscoped), credentials_key(settings));
        let account = self.account(account_key);
        let turn = account.turn.lock().await;
        let _turn = {
            let history = account.history();
            let rejection = history.active(&account_key);
            if let Some(rejection) = rejection.or_else(|| history.active(&scope_key)) {
                return Err(Failure::refused(rejection.message()));
            }
            (!history.is_verified()).then_some(turn)
        };
        let result = account.attempt(settings).await;
        // Keystone returns the same 401 for a wrong password and for an inaccessible project. Once
        // a trust or two different scopes, such as projects, have been rejected, try a login
        // without a scope. If that login is rejected too, the password is wrong.
        let trust = settings.get("trust_id");
        let is_trust = trust.is_some();
        let is_rejected = |failure: &Failure| failure.class == FailureClass::Permanent;
        let needs_probe = result.as_ref().is_err_and(is_rejected) && {
            let history = account.history();
            (is_trust || history.active_count() > 1) && history.active(&account_key).is_none()
        };
        if !needs_probe {
            return result;
        }
        match account.attempt(&unscoped).await {
            Ok(_) if is_trust => account
                .history()
                .excuse_trust(&scope_key, trust)
                .map_or(result, Err),
            Ok(_) => result,
            Err(failure) => {
                tracing::debug!(%failure, "the unscoped login failed too");
                result
            }
        }
    }

    /// Returns whether the last login with `trust` failed because of the trust itself.
    pub(crate) fn is_dead_trust(&self, trust: &str) -> bool {
        let accounts = self.0.lock().expect("lock poisoned");
        accounts.values().any(|account| {
            let history = account.history();
            let mut rejections = history.rejections.values();
            rejections.any(|rejection| rejection.dead_trust.as_deref() == Some(trust))
        })
    }

    fn account(&self, key: CredentialsKey) -> Arc<Account> {
        let mut accounts = self.0.lock().expect("lock poisoned");
        if accounts.len() >= MAX_ACCOUNTS {
            accounts.retain(|_, account| {
                Arc::strong_count(account) > 1 || account.history().active_count() > 0
            });
        }
        Arc::clone(accounts.entry(key).or_default())
    }
}

fn credentials_key(settings: &Settings) -> CredentialsKey {
    Sha256::digest(json!(settings.credentials()).to_string()).into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pause_ends_and_grows_up_to_its_limit() {
        let now = Instant::now();
        let mut previous = None;
        for minutes in [1, 4, 16, 60, 60] {
            let rejection = Rejection::after(previous.as_ref(), String::new(), now);
            let end = now + Duration::from_secs(minutes * 60);
            assert!(rejection.is_active(end - Duration::from_secs(1)));
            assert!(!rejection.is_active(end));
            previous = Some(rejection);
        }
    }
}
