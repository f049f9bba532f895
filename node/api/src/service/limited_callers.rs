//! Keeps a caller whose role is limited to namespaces from setting off the programs of a stack,
//! until the namespace has a complete policy.
//!
//! A submission carries its authorship to the planner. The requests that are checked here have no
//! source, but make the members work with a stored one, which runs with their own privileges if a
//! cluster-wide role has written it. Requests that only stop work need no check.
//!
//! The member that authenticates the caller makes the check, because the leader sees only that
//! member.

use anneal_changes::submission::namespace;
use anneal_policy::{Authorship, Policy, PolicyScope, is_complete};
use anneal_statemachine::access::Role;
use tonic::{Request, Status};

use super::{Api, reads::begin_read};
use crate::{access::permit::Permit, status::to_status};

impl Api {
    /// Fails if the caller is restricted in the namespace `within`, and the stack `name` has a
    /// resource that the `restricted` preset forbids.
    pub(super) async fn check_may_run<M: Sync>(
        &self,
        request: &Request<M>,
        within: &str,
        name: &str,
    ) -> Result<(), Status> {
        let permit = Permit::from_request(request)?;
        match self.restricted_namespace(&permit, within).await? {
            Some(namespace) => self.check_restricted(namespace, name).await,
            None => Ok(()),
        }
    }

    /// Like [`Self::check_may_run`] for every stack of the namespace. Guards secrets and credential
    /// rules, which become the environment of the stacks' programs, and so can choose what runs.
    pub(super) async fn check_may_configure<M: Sync>(
        &self,
        request: &Request<M>,
        within: &str,
    ) -> Result<(), Status> {
        let permit = Permit::from_request(request)?;
        let Some(namespace) = self.restricted_namespace(&permit, within).await? else {
            return Ok(());
        };
        let names: Vec<_> = self.replica.read(|state| {
            let stacks = state.stacks_after(namespace, "");
            let name = |id| Some(state.stack(id)?.row.name.clone());
            stacks.filter_map(name).collect()
        });
        for name in names {
            self.check_restricted(namespace, &name).await?;
        }
        Ok(())
    }

    /// Returns the resolved name of the namespace `within` if the caller is restricted there.
    async fn restricted_namespace<'a>(
        &self,
        permit: &Permit,
        within: &'a str,
    ) -> Result<Option<&'a str>, Status> {
        let namespace = namespace(within).map_err(to_status)?;
        // A caller without the role is refused later, and must learn nothing about the stacks.
        let is_authorized =
            permit.covers(namespace) && permit.caller.has_role(Role::Operator, Some(namespace));
        if !is_authorized || !permit.caller.is_limited() {
            return Ok(None);
        }
        begin_read(&self.replica, false).await?;
        let policy = self.replica.read(|state| Policy::stored(state, namespace));
        let is_restricted = !policy.is_some_and(|(rules, _)| is_complete(&rules));
        Ok(is_restricted.then_some(namespace))
    }

    async fn check_restricted(&self, namespace: &str, name: &str) -> Result<(), Status> {
        let Some(stack) = self
            .replica
            .read(|state| state.stack_named(namespace, name))
        else {
            return Ok(());
        };
        let scope = PolicyScope {
            namespace,
            stack: name,
            authorship: Authorship::Limited,
        };
        let compliance = self.submitter.check_stack(stack, scope).await;
        compliance.map_err(to_status)
    }
}
