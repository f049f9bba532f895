//! The rules for requests that members enforce, and that clients check in advance.
//!
//! This crate knows nothing about the API or about stored stacks.

/// Maximum total size of the provider state of all objects that one change imports, in bytes. The
/// state must fit in a single log entry.
pub const MAX_IMPORT_STATE_BYTES: usize = 36 << 20;

/// Maximum length of a name in characters, as in Heat.
const NAME_LIMIT: usize = 255;

/// A name breaks the rules, which the message states.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct InvalidName(String);

/// Validates a name by Heat's rules for stack names. `subject` describes the name in the error.
///
/// # Errors
/// Returns an error if the name does not start with a letter, is too long, or contains characters
/// other than letters, digits, `_`, `.` and `-`.
pub fn check_name(subject: &str, name: &str) -> Result<(), InvalidName> {
    check(subject, name, |first| first.is_ascii_alphabetic())
}

/// Like [`check_name`], but allows a leading digit, because a namespace can be an OpenStack project
/// id. The empty string is valid, and selects the default namespace.
///
/// # Errors
/// Returns an error if `name` is not a valid namespace.
pub fn check_namespace(name: &str) -> Result<(), InvalidName> {
    if name.is_empty() {
        return Ok(());
    }
    check("namespace", name, |first| first.is_ascii_alphanumeric())
}

fn check(subject: &str, name: &str, is_valid_first: fn(char) -> bool) -> Result<(), InvalidName> {
    let starts_valid = name.chars().next().is_some_and(is_valid_first);
    let chars_valid = name
        .chars()
        .all(|c| c.is_ascii_alphanumeric() || matches!(c, '_' | '.' | '-'));
    if starts_valid && chars_valid && name.len() <= NAME_LIMIT {
        return Ok(());
    }
    let shown: String = name.chars().take(NAME_LIMIT).collect();
    let first = if is_valid_first('0') {
        "a letter or digit"
    } else {
        "a letter"
    };
    Err(InvalidName(format!(
        "invalid {subject} `{shown}`: the name must start with {first}, contain only letters, \
         digits, `_`, `.` or `-`, and have at most {NAME_LIMIT} characters"
    )))
}
