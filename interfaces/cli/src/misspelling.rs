//! Rejects a misspelt environment variable whose absence would select other state or credentials.
//!
//! Not every unknown `ANNEAL_` variable is an error, because Kubernetes and users' scripts set some.

use std::env;
use std::ffi::OsString;

/// The variables that select the state and the caller, each with the flag that replaces it.
const SELECTORS: [(&str, Option<&str>); 6] = [
    ("ANNEAL_ENDPOINTS", Some("--endpoints")),
    ("ANNEAL_NAMESPACE", Some("--namespace")),
    ("ANNEAL_TOKEN", Some("--token-file")),
    ("ANNEAL_TOKEN_FILE", Some("--token-file")),
    ("ANNEAL_STATE_DIR", None),
    ("ANNEAL_ENCRYPTION_KEY", None),
];

/// Fails if a variable resembles a selector that neither the environment nor `arguments` set.
pub(crate) fn check_selectors(arguments: &[OsString]) -> Result<(), String> {
    let is_given = |flag: &str| {
        (arguments.iter()).any(|word| word.as_encoded_bytes().starts_with(flag.as_bytes()))
    };
    (SELECTORS.iter())
        .filter(|(name, flag)| env::var_os(name).is_none() && !flag.is_some_and(is_given))
        .try_for_each(|(name, _)| check_unset(name))
}

/// Fails if a variable resembles `name`, whose setting has no value.
pub(crate) fn check_unset(name: &str) -> Result<(), String> {
    let set = env::vars_os().filter(|(_, value)| !value.is_empty());
    let mut names = set.filter_map(|(other, _)| other.into_string().ok());
    match names.find(|other| strsim::damerau_levenshtein(other, name) == 1) {
        Some(other) => Err(format!(
            "{other} is not a variable of Anneal; rename it to {name}, or unset it"
        )),
        None => Ok(()),
    }
}
