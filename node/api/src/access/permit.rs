//! What a call may do, once it is known who makes it and what it asks for.

use anneal_planner::submit::namespace;
use anneal_statemachine::access::Role;
use anneal_store::asked;
use tonic::{Code, Request, Status};

use super::{asks::Asks, caller::Caller, calls::Needs};
use crate::status::status;

/// The same namespace for whoever names none.
fn named(text: &str) -> Result<&str, Status> {
    namespace(text).map_err(crate::status::refused)
}

/// Comes with every request that was let in, among its extensions.
#[derive(Clone, Debug)]
pub struct Permit {
    pub(crate) caller: Caller,
    needs: Needs,
}

impl Permit {
    /// Lets a call in, or refuses what is certain to be refused.
    ///
    /// # Errors
    /// The caller has no such role.
    pub fn give(caller: Caller, needs: Needs) -> Result<Self, Status> {
        let may = match needs {
            Needs::Nothing | Needs::OfResource(_) => true,
            Needs::Somewhere(role) | Needs::InNamespace(role) => caller.has_somewhere(role),
            Needs::Everywhere(role) => caller.has(role, None),
            Needs::Member => caller.is_member,
        };
        match may {
            true => Ok(Self { caller, needs }),
            false => Err(refuse(&caller, needs, None)),
        }
    }

    /// That of a request.
    ///
    /// # Errors
    /// It did not come through the gate.
    pub(crate) fn of<M>(request: &Request<M>) -> Result<Self, Status> {
        let permit = request.extensions().get::<Self>().cloned();
        permit.ok_or_else(|| unknown("nobody has looked at who calls"))
    }

    /// Whether the call may go on in this namespace.
    pub(crate) fn covers(&self, namespace: &str) -> bool {
        match self.needs {
            Needs::InNamespace(role) => self.caller.has(role, Some(namespace)),
            _ => true,
        }
    }

    /// Makes sure that the caller may do in a namespace what others may with the token of a resource.
    ///
    /// # Errors
    /// The caller may not, or nobody knows who that is.
    pub(crate) fn check_role(&self, namespace: &str) -> Result<(), Status> {
        let namespace = named(namespace)?;
        match self.needs {
            Needs::OfResource(role) if !self.caller.has(role, Some(namespace)) => {
                Err(match self.caller.grants.is_empty() {
                    true => unknown("show the resource's token, or who you are"),
                    false => refuse(&self.caller, self.needs, Some(namespace)),
                })
            }
            _ => Ok(()),
        }
    }

    /// Makes sure that a message asks for what the caller may, and says in it who that is.
    ///
    /// # Errors
    /// It asks for more.
    pub(crate) fn check<M: Asks>(&self, message: &mut M) -> Result<(), Status> {
        let asked = message.namespace().map(named).transpose()?;
        if let Some(namespace) = asked.filter(|namespace| !self.covers(namespace)) {
            return Err(refuse(&self.caller, self.needs, Some(namespace)));
        }
        let sees_secrets = || self.caller.has(Role::Operator, asked);
        if message.shows_secrets() && !sees_secrets() {
            let name = self.caller.name();
            return Err(refused(&format!(
                "{name} may not see secrets: that needs the role operator"
            )));
        }
        if let Some(by) = message.by() {
            *by = self.caller.signed(by);
            asked::say(by);
        }
        Ok(())
    }
}

/// Makes sure that a request asks for what its caller may.
///
/// # Errors
/// It asks for more.
pub(crate) fn check<M: Asks>(request: &mut Request<M>) -> Result<(), Status> {
    let permit = Permit::of(request)?;
    permit.check(request.get_mut())
}

/// The message of a request that may be answered.
///
/// # Errors
/// The caller may not ask for that.
pub(crate) fn permitted<M: Asks>(mut request: Request<M>) -> Result<M, Status> {
    check(&mut request)?;
    Ok(request.into_inner())
}

/// Nobody knows who calls.
pub(crate) fn unknown(why: &str) -> Status {
    status(Code::Unauthenticated, "not_authenticated", why)
}

/// It is known who calls, and may not do that.
pub(crate) fn refused(why: &str) -> Status {
    status(Code::PermissionDenied, "not_allowed", why)
}

fn refuse(caller: &Caller, needs: Needs, namespace: Option<&str>) -> Status {
    let name = caller.name();
    let needed = match (needs, namespace) {
        (Needs::Nothing, _) => "nothing".to_owned(),
        (
            Needs::Somewhere(role) | Needs::InNamespace(role) | Needs::OfResource(role),
            Some(namespace),
        ) => {
            format!("the role {} in namespace {namespace}", role.word())
        }
        (Needs::Somewhere(role) | Needs::InNamespace(role) | Needs::OfResource(role), None) => {
            format!("the role {}", role.word())
        }
        (Needs::Everywhere(role), _) => format!("the role {} in all namespaces", role.word()),
        (Needs::Member, _) => {
            return refused(&format!(
                "{name} is none of a member: only members may call this. `anneal tls member HOST` makes a member's certificate"
            ));
        }
    };
    let has: Vec<String> = caller.grants.iter().map(ToString::to_string).collect();
    refused(&format!(
        "{name} may not do this: it needs {needed}, and has {}",
        has.join(", ")
    ))
}
