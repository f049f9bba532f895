//! Builds the part of a request that makes a stack publish its state.

use std::ffi::OsStr;

use anneal_proto::v1::{Publishing, publishing::Mode};

use crate::backend::StateLocation;
use crate::encryption;
use crate::environment::Environment;

const OPT_OUT: &str = "to apply without publishing, pass --publish-state=false";

/// Parses the value of `--publish-state`.
///
/// # Errors
///
/// Returns a message that lists the valid values.
pub fn parse_mode(text: &str) -> Result<Mode, &'static str> {
    match text {
        "true" => Ok(Mode::On),
        "false" => Ok(Mode::Off),
        "resume" => Ok(Mode::Resume),
        _ => Err("expected true, false or resume"),
    }
}

/// Returns the request for `mode`, with the backend's current settings unless publishing ends.
///
/// # Errors
///
/// Returns a message if Anneal cannot write the backend as Terraform would.
pub fn request(
    environment: &Environment,
    location: &StateLocation,
    mode: Mode,
) -> Result<Publishing, String> {
    let encode = || {
        if encryption::encrypts_state(environment) {
            return Err(
                "TF_ENCRYPTION asks for encryption, and Anneal would write plain text".to_owned(),
            );
        }
        let environment = anneal_tf_backend::Environment::of_command(environment.variables());
        let backend = location
            .backend()?
            .clone()
            .with_destination_from(&environment);
        serde_json::to_string(&backend).map_err(|error| error.to_string())
    };
    let backend = (mode != Mode::Off).then(encode).transpose();
    let backend = backend.map_err(|reason| refusal(&reason))?;
    Ok(Publishing {
        mode: mode.into(),
        backend_json: backend.unwrap_or_default(),
    })
}

/// Returns the request of a new stack for which the user has not chosen a mode. A stack that
/// `is_required` to publish fails if it cannot. Any other stack only offers to publish, and the
/// member declines if it cannot use the backend's settings, or finds another state there.
///
/// # Errors
///
/// Returns a message if the stack is required to publish, and Anneal cannot write the backend.
pub fn default_request(
    environment: &Environment,
    location: &StateLocation,
    is_required: bool,
) -> Result<Option<Publishing>, String> {
    if !is_required {
        return Ok(request(environment, location, Mode::Unspecified).ok());
    }
    if location.file().is_none() {
        return request(environment, location, Mode::On).map(Some);
    }
    // A state file inside the root module belongs to one checkout, as local state does.
    location.shared_file().map_or(Ok(None), |file| {
        Err(refusal(&format!(
            "Anneal writes no local backend, so the readers of {} would get outdated values",
            file.display()
        )))
    })
}

fn refusal(reason: &str) -> String {
    format!("cannot publish the state: {reason}\n  {OPT_OUT}")
}

/// Checks that nothing is known to read `backend`, to which the stack does not publish.
///
/// # Errors
///
/// Returns a message if Terragrunt would find no current outputs there, and use mock values.
pub fn check_unread(environment: &Environment, backend: &str) -> Result<(), String> {
    let mut names = [
        "TG_DEPENDENCY_FETCH_OUTPUT_FROM_STATE",
        "TERRAGRUNT_FETCH_DEPENDENCY_OUTPUT_FROM_STATE",
    ]
    .into_iter();
    let is_true = |value: &OsStr| value == "true" || value == "1";
    match names.find(|name| environment.setting(name).is_some_and(is_true)) {
        Some(name) if backend.starts_with("s3:") => Err(format!(
            "{name} makes Terragrunt read outputs from {backend}, which this stack does not \
             write\n  pass -publish-state, or -publish-state=false if no unit depends on this one"
        )),
        _ => Ok(()),
    }
}
