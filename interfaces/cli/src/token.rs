//! The access token that commands show: from a file or a variable, never from an argument, which everybody on the machine can read.

use std::path::Path;

use crate::exit::{Failure, Outcome};

/// Has the token itself.
const VARIABLE: &str = "ANNEAL_TOKEN";

/// What was given, if anything.
pub(crate) fn given(file: Option<&Path>) -> Outcome<Option<String>> {
    let token = match file {
        Some(path) => std::fs::read_to_string(path).map_err(|error| {
            Failure::refused(format!("cannot read {}: {error}", path.display()))
        })?,
        None => std::env::var(VARIABLE).unwrap_or_default(),
    };
    let token = token.trim();
    match (token.is_empty(), file) {
        (false, _) => Ok(Some(token.to_owned())),
        (true, None) => Ok(None),
        (true, Some(path)) => Err(Failure::Usage(format!(
            "{} is empty: it should have a token",
            path.display()
        ))),
    }
}
