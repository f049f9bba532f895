//! The key of a member that is given in the environment. It is taken out of there at once, so that no process that the member
//! starts inherits it.

use std::{env, sync::OnceLock};

use anneal_node::member::KeySource;

/// The variable.
const VARIABLE: &str = "ANNEAL_ENCRYPTION_KEY";

static GIVEN: OnceLock<String> = OnceLock::new();

/// Takes it. Before any thread is started.
pub(crate) fn take() {
    let Some(key) = env::var_os(VARIABLE) else {
        return;
    };
    // An empty one too: who sets it means to encrypt, and is told.
    let _ = GIVEN.set(key.to_string_lossy().into_owned());
    #[allow(unsafe_code, reason = "no other thread runs yet that could look at it")]
    unsafe {
        env::remove_var(VARIABLE);
    }
}

/// What was in the environment.
pub(crate) fn given() -> Option<KeySource> {
    GIVEN.get().cloned().map(KeySource::Text)
}
