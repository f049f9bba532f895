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
    // Every command runs this for many names, and the distance is slow to compute. A single edit
    // changes the length by at most one, and leaves one end of a name intact.
    let is_near = |other: &String| {
        other.chars().count().abs_diff(name.len()) <= 1
            && (other.starts_with(&name[..2]) || other.ends_with(&name[name.len() - 2..]))
            && strsim::damerau_levenshtein(other, name) == 1
    };
    if let Some(other) = names.find(is_near) {
        output::warn(&format!(
            "{other} is not a variable of Anneal, and is ignored; did you mean {name}?"
        ));
    }
}
