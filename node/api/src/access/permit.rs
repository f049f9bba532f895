//! Authorizes a call, given the authenticated caller and the contents of the request.

use std::collections::BTreeSet;

use anneal_changes::submission::namespace;
use anneal_statemachine::access::Role;
use anneal_store::attribution;
use anneal_worker::scope::WorkerScope;
use tonic::{Code, Extensions, Request, Status};

use super::{
    caller::Caller, calls::RequiredAccess, credentials::unauthenticated,
    request_scope::RequestScope,
};
use crate::status::status;

/// Validates a namespace name. An empty name resolves to the default namespace.
fn resolve_namespace(text: &str) -> Result<&str, Status> {
    namespace(text).map_err(crate::status::to_status)
}

/// Shows that a request has passed the authentication layer. Holds the caller and the permission
/// that the RPC requires, so that the handler can finish the authorization. Stored in the request's
/// extensions.
#[derive(Clone, Debug)]
pub struct Permit {
    pub(crate) caller: Caller,
    required: RequiredAccess,
}

impl Permit {
    /// Performs the checks that do not depend on the request's contents, and issues a permit if
    /// they pass.
    ///
    /// # Errors
    ///
    /// Returns `PermissionDenied` if the caller lacks the required role.
    pub fn issue(caller: Caller, required: RequiredAccess) -> Result<Self, Status> {
        let is_allowed = match required {
            RequiredAccess::Public | RequiredAccess::RoleOrResourceToken(_) => true,
            RequiredAccess::InAnyNamespace(role) | RequiredAccess::InNamespace(role) => {
                caller.has_role_in_any_namespace(role)
            }
            RequiredAccess::InAllNamespaces(role) => caller.has_role(role, None),
            RequiredAccess::Member => caller.is_member,
        };
        if is_allowed {
            Ok(Self { caller, required })
        } else {
            Err(missing_permission(&caller, required, None))
        }
    }

    /// Returns the permit that the authentication layer attached to a request.
    ///
    /// # Errors
    ///
    /// Returns `Unauthenticated` if the request did not pass through that layer.
    pub(crate) fn from_request<M>(request: &Request<M>) -> Result<Self, Status> {
        Self::from_extensions(request.extensions())
    }

    fn from_extensions(extensions: &Extensions) -> Result<Self, Status> {
        let permit = extensions.get::<Self>().cloned();
        permit.ok_or_else(|| {
            unauthenticated("internal error: the request did not pass through authentication")
        })
    }

    /// Whether the caller is authorized for this call in `namespace`.
    pub(crate) fn covers(&self, namespace: &str) -> bool {
        match self.required {
            RequiredAccess::InNamespace(role) => self.caller.has_role(role, Some(namespace)),
            _ => true,
        }
    }

    /// Whether the caller may view the stacks of every namespace.
    pub(crate) fn views_all_namespaces(&self) -> bool {
        self.caller.has_role(Role::Viewer, None)
    }

    /// Checks the caller's role in `namespace`. Used by RPCs that accept either a role or a
    /// resource token, when no token was presented.
    ///
    /// # Errors
    ///
    /// Returns an error if the caller is unauthenticated or lacks the role.
    pub(crate) fn check_role(&self, namespace: &str) -> Result<(), Status> {
        let namespace = resolve_namespace(namespace)?;
        match self.required {
            RequiredAccess::RoleOrResourceToken(role)
                if !self.caller.has_role(role, Some(namespace)) =>
            {
                Err(if self.caller.grants.is_empty() {
                    unauthenticated(
                        "authentication required: provide the resource's token or your own \
                     credentials",
                    )
                } else {
                    missing_permission(&self.caller, self.required, Some(namespace))
                })
            }
            _ => Ok(()),
        }
    }

    /// Checks that the caller may access the namespace and secrets that `message` requests, and
    /// adds the authenticated identity to the message's author field.
    ///
    /// # Errors
    ///
    /// Returns an error if the namespace is invalid or the caller lacks the required role.
    pub(crate) fn check<M: RequestScope>(&self, message: &mut M) -> Result<(), Status> {
        let requested_namespace = message.namespace().map(resolve_namespace).transpose()?;
        if let Some(namespace) = requested_namespace.filter(|namespace| !self.covers(namespace)) {
            return Err(missing_permission(
                &self.caller,
                self.required,
                Some(namespace),
            ));
        }
        let may_read_secrets = || self.caller.has_role(Role::Operator, requested_namespace);
        if message.shows_secrets() && !may_read_secrets() {
            let name = self.caller.name();
            return Err(permission_denied(&format!(
                "{name} is not allowed to read secrets: the operator role is required"
            )));
        }
        if let Some(by) = message.author_mut() {
            *by = self.caller.annotate_author(by);
            attribution::set_claimed_author(by);
        }
        Ok(())
    }
}

/// Authorizes a request with the permit that is attached to it.
///
/// # Errors
///
/// Returns an error if the caller lacks the required role.
pub(crate) fn check<M: RequestScope>(request: &mut Request<M>) -> Result<(), Status> {
    let permit = Permit::from_request(request)?;
    permit.check(request.get_mut())
}

/// Authorizes a request and returns its message.
///
/// # Errors
///
/// Returns an error if the caller lacks the required role.
pub(crate) fn authorize<M: RequestScope>(mut request: Request<M>) -> Result<M, Status> {
    check(&mut request)?;
    Ok(request.into_inner())
}

/// Returns the stacks that the caller may serve as a worker. A worker receives their secrets.
///
/// # Errors
///
/// Returns an error if the caller is not an operator of the `requested` namespace.
pub fn worker_scope(extensions: &Extensions, requested: &str) -> Result<WorkerScope, Status> {
    let permit = Permit::from_extensions(extensions)?;
    let grants = permit
        .caller
        .grants
        .iter()
        .filter(|grant| grant.role >= Role::Operator);
    let granted: BTreeSet<_> = grants.map(|grant| grant.namespace.as_deref()).collect();
    let namespace = match granted.first() {
        Some(Some(only)) if requested.is_empty() && granted.len() == 1 => only,
        _ => resolve_namespace(requested)?,
    };
    if granted.contains(&None) {
        Ok(WorkerScope::Cluster {
            home: namespace.to_owned(),
        })
    } else if granted.contains(&Some(namespace)) {
        Ok(WorkerScope::Namespace(namespace.to_owned()))
    } else {
        Err(missing_permission(
            &permit.caller,
            permit.required,
            Some(namespace),
        ))
    }
}

/// Creates a `PermissionDenied` status.
pub(crate) fn permission_denied(reason: &str) -> Status {
    status(Code::PermissionDenied, "not_allowed", reason)
}

fn missing_permission(
    caller: &Caller,
    required: RequiredAccess,
    namespace: Option<&str>,
) -> Status {
    let name = caller.name();
    let needed = match (required, namespace) {
        (RequiredAccess::Public, _) => "the request requires no role".to_owned(),
        (
            RequiredAccess::InAnyNamespace(role)
            | RequiredAccess::InNamespace(role)
            | RequiredAccess::RoleOrResourceToken(role),
            Some(namespace),
        ) => {
            format!(
                "the request requires the role {} in namespace {namespace}",
                role.as_str()
            )
        }
        (
            RequiredAccess::InAnyNamespace(role)
            | RequiredAccess::InNamespace(role)
            | RequiredAccess::RoleOrResourceToken(role),
            None,
        ) => {
            format!("the request requires the role {}", role.as_str())
        }
        (RequiredAccess::InAllNamespaces(role), _) => {
            format!(
                "the request requires the role {} in all namespaces",
                role.as_str()
            )
        }
        (RequiredAccess::Member, _) => {
            return permission_denied(&format!(
                "{name} is not a cluster member, and only members may call this method; \
                 issue a member certificate with `anneal tls member HOST`"
            ));
        }
    };
    let granted: Vec<String> = caller.grants.iter().map(ToString::to_string).collect();
    permission_denied(&format!(
        "permission denied for {name}: {needed}, but the caller has {}",
        granted.join(", ")
    ))
}
