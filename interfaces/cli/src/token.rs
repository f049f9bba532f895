//! Loads the client's access token from a file or an environment variable. Tokens are never
//! accepted as arguments, which other local users can read.

use std::path::Path;

use crate::exit::{Failure, Outcome};

/// Environment variable that holds the token itself.
const VARIABLE: &str = "ANNEAL_TOKEN";

/// Reads the token from `file` if given, and from `ANNEAL_TOKEN` otherwise.
pub(crate) fn load(file: Option<&Path>) -> Outcome<Option<String>> {
    let token = match file {
        Some(path) => std::fs::read_to_string(path)
            .map_err(|error| Failure::new(format!("cannot read {}: {error}", path.display())))?,
        None => std::env::var(VARIABLE).unwrap_or_default(),
    };
    let token = token.trim();
    match (token.is_empty(), file) {
        (false, _) => Ok(Some(token.to_owned())),
        (true, None) => Ok(None),
        (true, Some(path)) => Err(Failure::Usage(format!(
            "the token file {} is empty",
            path.display()
        ))),
    }
}
