//! Web UI sessions. A session grants exactly the access of the credentials that were used to sign
//! in.
//!
//! Sessions are held in the memory of a single member and are lost when that member stops. The
//! underlying credentials are revalidated on every call.

use std::{
    collections::HashMap,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::{Duration, Instant},
};

use anneal_statemachine::digest::Digest;
use sha2::{Digest as _, Sha256};

use super::caller::CallCredentials;

/// Lifetime of a sign-in code. Codes are normally redeemed immediately.
const CODE_LIFETIME: Duration = Duration::from_secs(5 * 60);
/// Lifetime of a session, long enough for a working day.
pub const SESSION_LIFETIME: Duration = Duration::from_secs(12 * 60 * 60);
/// Maximum number of entries, applied separately to codes and to sessions. At the limit, the oldest
/// entry is evicted.
const MAX_ENTRIES: usize = 10_000;
/// Maximum number of codes or sessions per user, so that a single user cannot evict other users'
/// entries.
const MAX_ENTRIES_PER_USER: usize = 20;
/// Length of a secret. The browser holds half of a session secret in a cookie and sends the other
/// half in a header, so each half must be unguessable on its own.
const SECRET_BYTES: usize = 48;

/// The member's sign-in codes and sessions. Clones share the same store.
#[derive(Clone, Debug, Default)]
pub struct Sessions(Arc<Mutex<Inner>>);

/// Codes and sessions, keyed by the digest of their secret.
#[derive(Debug, Default)]
struct Inner {
    codes: SessionTable,
    sessions: SessionTable,
}

type SessionTable = HashMap<Digest, SessionEntry>;

#[derive(Debug)]
struct SessionEntry {
    credentials: Arc<CallCredentials>,
    /// Display name of the user who owns the entry.
    user: String,
    created_at: Instant,
}

impl Sessions {
    /// Issues a single-use code that signs a browser in with the given credentials.
    pub(crate) fn issue_code(&self, user: String, credentials: Arc<CallCredentials>) -> String {
        insert_with_new_secret(&mut self.inner().codes, user, credentials, CODE_LIFETIME)
    }

    /// Consumes a sign-in code and returns its user and credentials, or `None` if the code is
    /// unknown or expired.
    pub fn redeem_code(&self, code: &str) -> Option<(String, Arc<CallCredentials>)> {
        let entry = self.inner().codes.remove(&digest(code))?;
        (entry.created_at.elapsed() < CODE_LIFETIME).then_some((entry.user, entry.credentials))
    }

    /// Starts a session and returns its secret.
    pub fn begin(&self, user: String, credentials: Arc<CallCredentials>) -> String {
        insert_with_new_secret(
            &mut self.inner().sessions,
            user,
            credentials,
            SESSION_LIFETIME,
        )
    }

    /// Returns the credentials of the session with this secret, unless the session has expired.
    pub fn find(&self, secret: &str) -> Option<Arc<CallCredentials>> {
        let inner = self.inner();
        let entry = inner.sessions.get(&digest(secret))?;
        (entry.created_at.elapsed() < SESSION_LIFETIME).then(|| Arc::clone(&entry.credentials))
    }

    pub fn end(&self, secret: &str) {
        self.inner().sessions.remove(&digest(secret));
    }

    fn inner(&self) -> MutexGuard<'_, Inner> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn insert_with_new_secret(
    table: &mut SessionTable,
    user: String,
    credentials: Arc<CallCredentials>,
    lifetime: Duration,
) -> String {
    table.retain(|_, entry| entry.created_at.elapsed() < lifetime);
    let user_count = table.values().filter(|entry| entry.user == user).count();
    let is_evictable =
        |entry: &SessionEntry| user_count < MAX_ENTRIES_PER_USER || entry.user == user;
    if user_count >= MAX_ENTRIES_PER_USER || table.len() >= MAX_ENTRIES {
        let oldest = table.iter().filter(|(_, entry)| is_evictable(entry));
        let oldest = oldest.min_by_key(|(_, entry)| entry.created_at);
        let oldest = oldest.map(|(digest, _)| *digest);
        oldest.map(|oldest| table.remove(&oldest));
    }
    let random_bytes: [u8; SECRET_BYTES] = rand::random();
    let secret: String = random_bytes
        .iter()
        .map(|byte| format!("{byte:02x}"))
        .collect();
    let entry = SessionEntry {
        credentials,
        user,
        created_at: Instant::now(),
    };
    table.insert(digest(&secret), entry);
    secret
}

fn digest(secret: &str) -> Digest {
    Digest(Sha256::digest(secret).into())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ann() -> String {
        "ann".to_owned()
    }

    #[test]
    fn code_is_single_use_and_session_lasts_until_ended() {
        let sessions = Sessions::default();
        let code = sessions.issue_code(ann(), Arc::default());
        assert!(
            sessions.find(&code).is_none(),
            "a sign-in code must not work as a session secret"
        );
        let (user, credentials) = sessions
            .redeem_code(&code)
            .expect("the code was just issued");
        assert!(sessions.redeem_code(&code).is_none());
        let secret = sessions.begin(user, credentials);
        assert!(sessions.find(&secret).is_some());
        sessions.end(&secret);
        assert!(sessions.find(&secret).is_none());
    }

    #[test]
    fn repeated_sign_ins_do_not_evict_other_users() {
        let sessions = Sessions::default();
        let user_count = sessions.begin("bob".to_owned(), Arc::default());
        let first = sessions.begin(ann(), Arc::default());
        for _ in 0..MAX_ENTRIES_PER_USER {
            sessions.begin(ann(), Arc::default());
        }
        assert!(sessions.find(&first).is_none());
        assert!(sessions.find(&user_count).is_some());
        assert_eq!(sessions.inner().sessions.len(), MAX_ENTRIES_PER_USER + 1);
    }
}
