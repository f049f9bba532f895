//! Reads the member's encryption key from the environment. The variable is removed at startup so
//! that child processes do not inherit the key.

use std::{env, sync::OnceLock};

use anneal_node::member::KeySource;

const VARIABLE: &str = "ANNEAL_ENCRYPTION_KEY";

static ENV_KEY: OnceLock<String> = OnceLock::new();

/// Saves the encryption key from the environment, and then unsets the variable so that child
/// processes do not inherit the key. Must be called before any thread is spawned.
pub(crate) fn take() {
    let Some(key) = env::var_os(VARIABLE) else {
        return;
    };
    // Save the value even if it is empty. A user who sets the variable expects encryption, so an
    // empty key must cause an error later instead of disabling encryption.
    let _ = ENV_KEY.set(key.to_string_lossy().into_owned());
    #[allow(
        unsafe_code,
        reason = "no other thread exists yet that could read the environment"
    )]
    unsafe {
        env::remove_var(VARIABLE);
    }
}

/// Returns the key that was set in the environment, if any.
pub(crate) fn from_env() -> Option<KeySource> {
    ENV_KEY.get().cloned().map(KeySource::Text)
}

/// Returns the key that `anneal serve` would take from the environment, if any. That command also
/// reads each of its flags from a variable.
pub(crate) fn of_member_from_env() -> Option<KeySource> {
    let variable = |name| env::var_os(name).filter(|value| !value.is_empty());
    let file = variable("ANNEAL_ENCRYPTION_KEY_FILE").map(|path| KeySource::File(path.into()));
    let command = variable("ANNEAL_ENCRYPTION_KEY_COMMAND")
        .map(|command| KeySource::Command(command.to_string_lossy().into_owned()));
    file.or(command).or_else(from_env)
}
