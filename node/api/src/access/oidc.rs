//! Translates the roles and errors of OIDC verification into grants and gRPC statuses.

use std::path::Path;

use anneal_changes::submission::namespace;
pub use anneal_oidc::{Config, Error};
use anneal_policy::Policy;
use anneal_statemachine::{
    StateMachine,
    access::{Grant, Role},
};
use tonic::{Code, Status};

use super::credentials::unauthenticated;
use crate::status::status;

/// Reads the file that lists the trusted issuers and their rules.
///
/// # Errors
///
/// Returns the first problem in the file, with its line number.
pub fn read_config(path: &Path) -> Result<Config, Error> {
    Config::read(path, |role| parse_grant(role).map(drop))
}

/// Returns whether `config` grants the cluster-wide operator role, although no default policy binds
/// that role. A cluster administrator is unrestricted by design.
pub fn grants_unrestricted_operator(config: &Config, state: &StateMachine) -> bool {
    config.roles().any(|role| role == "operator") && Policy::own(state, Policy::DEFAULT).is_none()
}

/// Parses `ROLE` or `ROLE/NAMESPACE`.
pub(super) fn parse_grant(text: &str) -> Result<Grant, String> {
    let (role, scope) = match text.split_once('/') {
        None => (text, None),
        Some((_, "")) => return Err(format!("expected a namespace after {text}")),
        Some((role, scope)) => (
            role,
            Some(namespace(scope).map_err(|error| error.to_string())?),
        ),
    };
    let role = Role::from_name(role).ok_or_else(|| {
        format!(
            "unknown role {role}: expected {}",
            Role::ALL.map(Role::as_str).join(", ")
        )
    })?;
    Ok(Grant {
        role,
        namespace: scope.map(Into::into),
    })
}

/// Converts an OIDC error to a gRPC status. An unreachable issuer yields `Unavailable`, so that the
/// client retries. The retry may succeed on a member that has cached the issuer's signing key.
pub fn to_status(error: Error) -> Status {
    match error {
        Error::Rejected(reason) => unauthenticated(&reason),
        Error::Unavailable(reason) | Error::Setup(reason) => {
            status(Code::Unavailable, "issuer_unavailable", &reason)
        }
    }
}
