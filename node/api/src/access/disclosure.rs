//! Decides which secrets a response may contain.
//!
//! The caller's role sets the maximum disclosure level, and request flags select a level up to that
//! maximum. No other module interprets `show_secrets` or `hide_values_only`.

use anneal_changes::submission::namespace;
use anneal_statemachine::access::Role;
use tonic::{Request, Status};

use super::{
    permit::{Permit, authorize},
    request_scope::RequestScope,
};
use crate::status::to_status;

/// The secrets that a response may contain. Each variant reveals more than the previous variant.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Disclosure {
    /// The response contains no secrets. A caller without the operator role always gets this level,
    /// whichever flags the request sets.
    Redacted,
    /// Reveals the secrets that resources generate, such as random strings and signal tokens. The
    /// response flags these values as sensitive, so that clients can avoid displaying them.
    Generated,
    /// Also reveals values that are computed from hidden parameters, as Heat does. Selected by the
    /// request flag `hide_values_only`, which means "mask only the parameter values themselves".
    Derived,
    /// Additionally reveals the values of hidden parameters (`show_secrets`).
    Full,
}

impl Disclosure {
    /// Whether values computed from hidden parameters are returned in clear text.
    pub(crate) fn shows_derived(self) -> bool {
        self >= Self::Derived
    }

    /// Whether the values of hidden parameters are returned in clear text.
    pub(crate) fn shows_all(self) -> bool {
        self == Self::Full
    }
}

/// Authorizes a read request. Returns the request message and a `Disclosure` that specifies which
/// secrets the response may contain.
///
/// # Errors
///
/// Returns an error if the caller's role does not allow the request.
pub(crate) fn authorize_read<M: RequestScope>(
    request: Request<M>,
) -> Result<(M, Disclosure), Status> {
    let caller = Permit::from_request(&request)?.caller;
    let message = authorize(request)?;
    let requested_namespace = message.namespace().map(namespace).transpose();
    let disclosure = if !caller.has_role(Role::Operator, requested_namespace.map_err(to_status)?) {
        Disclosure::Redacted
    } else if message.shows_secrets() {
        Disclosure::Full
    } else if message.hides_values_only() {
        Disclosure::Derived
    } else {
        Disclosure::Generated
    };
    Ok((message, disclosure))
}
