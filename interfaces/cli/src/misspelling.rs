//! Warns about a misspelt environment variable whose absence selects other state or credentials.
//!
//! An unknown `ANNEAL_` variable is never an error, because Kubernetes and users' scripts set some.

use std::env;
use std::ffi::OsString;

use crate::output;

/// The variables that select the state and the caller, each with the flag that replaces it.
const SELECTORS: [(&str, Option<&str>); 6] = [
    ("ANNEAL_ENDPOINTS", Some("--endpoints")),
    ("ANNEAL_NAMESPACE", Some("--namespace")),
    ("ANNEAL_TOKEN", Some("--token-file")),
    ("ANNEAL_TOKEN_FILE", Some("--token-file")),
    ("ANNEAL_STATE_DIR", None),
    ("ANNEAL_ENCRYPTION_KEY", None),
];

/// Warns if a variable resembles a selector that neither the environment nor `arguments` set.
pub(crate) fn warn_about_selectors(arguments: &[OsString]) {
    let is_given = |flag: &str| {
        (arguments.iter()).any(|word| word.as_encoded_bytes().starts_with(flag.as_bytes()))
    };
    (SELECTORS.iter())
        .filter(|(name, flag)| env::var_os(name).is_none() && !flag.is_some_and(is_given))
        .for_each(|(name, _)| warn_about_unset(name));
}

/// Warns if a variable resembles `name`, whose setting has no value.
pub(crate) fn warn_about_unset(name: &str) {
    let set = env::vars_os().filter(|(_, value)| !value.is_empty());
    let mut names = set.filter_map(|(other, _)| other.into_string().ok());
    if let Some(other) = names.find(|other| strsim::damerau_levenshtein(other, name) == 1) {
        output::warn(&format!(
            "{other} is not a variable of Anneal, and is ignored; did you mean {name}?"
        ));
    }
}
