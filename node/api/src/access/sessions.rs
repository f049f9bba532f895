//! Browsers that somebody has signed in: a cookie stands for what that person had shown, and for no more.
//!
//! A member knows its own sessions only, and forgets them when it ends. What was shown is judged anew at each call.

use std::{
    collections::HashMap,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::{Duration, Instant},
};

use anneal_statemachine::digest::Digest;
use sha2::{Digest as _, Sha256};

use super::caller::Proof;

/// Whoever asked for a code is about to use it.
const CODE_HOLDS: Duration = Duration::from_secs(5 * 60);
/// A working day.
pub const SESSION_HOLDS: Duration = Duration::from_secs(12 * 60 * 60);
/// Of each kind. The oldest goes for a new one,
const KEPT: usize = 10_000;
/// and of one person's, so that nobody drives out others.
const KEPT_OF_ONE: usize = 20;
/// As many as nobody guesses, also who knows a half.
const SECRET_BYTES: usize = 48;

/// Clones share them.
#[derive(Clone, Debug, Default)]
pub struct Sessions(Arc<Mutex<Inner>>);

/// By the digests of their secrets.
#[derive(Debug, Default)]
struct Inner {
    codes: Kept,
    sessions: Kept,
}

type Kept = HashMap<Digest, Entry>;

#[derive(Debug)]
struct Entry {
    proof: Arc<Proof>,
    /// For whom it stands, in words.
    who: String,
    since: Instant,
}

impl Sessions {
    /// A code with which one browser is signed in as whoever has shown this.
    pub(crate) fn invite(&self, who: String, proof: Arc<Proof>) -> String {
        keep(&mut self.inner().codes, who, proof, CODE_HOLDS)
    }

    /// What somebody had shown who was given this code, and who that is. It is good for once.
    pub fn take(&self, code: &str) -> Option<(String, Arc<Proof>)> {
        let entry = self.inner().codes.remove(&digest(code))?;
        (entry.since.elapsed() < CODE_HOLDS).then_some((entry.who, entry.proof))
    }

    /// The secret of a new session.
    pub fn begin(&self, who: String, proof: Arc<Proof>) -> String {
        keep(&mut self.inner().sessions, who, proof, SESSION_HOLDS)
    }

    /// What whoever has this secret has shown.
    pub fn find(&self, secret: &str) -> Option<Arc<Proof>> {
        let inner = self.inner();
        let entry = inner.sessions.get(&digest(secret))?;
        (entry.since.elapsed() < SESSION_HOLDS).then(|| Arc::clone(&entry.proof))
    }

    pub fn end(&self, secret: &str) {
        self.inner().sessions.remove(&digest(secret));
    }

    fn inner(&self) -> MutexGuard<'_, Inner> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn keep(kept: &mut Kept, who: String, proof: Arc<Proof>, holds: Duration) -> String {
    kept.retain(|_, entry| entry.since.elapsed() < holds);
    let own = kept.values().filter(|entry| entry.who == who).count();
    let goes = |entry: &Entry| own < KEPT_OF_ONE || entry.who == who;
    if own >= KEPT_OF_ONE || kept.len() >= KEPT {
        let oldest = kept.iter().filter(|(_, entry)| goes(entry));
        let oldest = oldest.min_by_key(|(_, entry)| entry.since);
        let oldest = oldest.map(|(digest, _)| *digest);
        oldest.map(|oldest| kept.remove(&oldest));
    }
    let drawn: [u8; SECRET_BYTES] = rand::random();
    let secret: String = drawn.iter().map(|byte| format!("{byte:02x}")).collect();
    let entry = Entry {
        proof,
        who,
        since: Instant::now(),
    };
    kept.insert(digest(&secret), entry);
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
    fn a_code_is_good_for_once_and_a_session_until_it_is_ended() {
        let sessions = Sessions::default();
        let code = sessions.invite(ann(), Arc::default());
        assert!(sessions.find(&code).is_none(), "a code is no session");
        let (who, proof) = sessions.take(&code).expect("it was given");
        assert!(sessions.take(&code).is_none());
        let secret = sessions.begin(who, proof);
        assert!(sessions.find(&secret).is_some());
        sessions.end(&secret);
        assert!(sessions.find(&secret).is_none());
    }

    #[test]
    fn who_signs_in_often_drives_out_nobody_else() {
        let sessions = Sessions::default();
        let own = sessions.begin("bob".to_owned(), Arc::default());
        let first = sessions.begin(ann(), Arc::default());
        for _ in 0..KEPT_OF_ONE {
            sessions.begin(ann(), Arc::default());
        }
        assert!(sessions.find(&first).is_none());
        assert!(sessions.find(&own).is_some());
        assert_eq!(sessions.inner().sessions.len(), KEPT_OF_ONE + 1);
    }
}
