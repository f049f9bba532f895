//! Applies a namespace's policy to the changes that the compiler prepares.

mod compliant;

use std::sync::{Arc, OnceLock};

use anneal_policy::{Policy, PolicyScope, Violation};
use anneal_proto::v1;
use anneal_provider_core::Registry;
use anneal_resource::compliance::Compliance;
use anneal_statemachine::{
    command::Difference,
    id::{Revision, StackId},
};
use anneal_store::replica::Replica;

pub(crate) use self::compliant::CompliantStacks;
pub use self::compliant::StackVersion;
use super::prepare::Compiler;
use crate::submission::error::{SubmitError, from_compliance_error};

/// Enforces a namespace's policy during a single compilation or proposal.
pub struct Admission {
    pub policy: Policy,
    pub(crate) policy_version: u64,
    compliant: Arc<CompliantStacks>,
    replica: Replica,
    registry: Arc<Registry>,
    /// The policy violation from the first attempt to load a forbidden plugin. The template front
    /// end passes errors on only as strings, so the typed error is saved here.
    forbidden_plugin: OnceLock<Violation>,
}

impl Admission {
    /// Creates a checker for the policy of `scope`. Returns `None` if no rules apply.
    pub fn of(replica: &Replica, compiler: &Compiler, scope: PolicyScope<'_>) -> Option<Self> {
        let (policy, policy_version) = replica.read(|state| Policy::in_force(state, scope))?;
        Some(Self {
            policy,
            policy_version,
            compliant: Arc::clone(&compiler.compliant),
            replica: replica.clone(),
            registry: Arc::clone(&compiler.registry),
            forbidden_plugin: OnceLock::new(),
        })
    }

    pub fn compliance(&self) -> Compliance<'_> {
        Compliance {
            policy: &self.policy,
            replica: &self.replica,
            registry: &self.registry,
        }
    }

    pub fn stack(&self, name: &str) -> Option<StackId> {
        let namespace = self.policy.namespace();
        self.replica
            .read(|state| state.stack_named(namespace, name))
    }

    /// See [`Policy::room_for`].
    pub(crate) fn room_for(&self, name: &str) -> Option<(u64, u64)> {
        let stack = self.stack(name);
        self.replica
            .read(|state| self.policy.room_for(state, stack))
    }

    /// Checks a change to the stack `name` against the namespace's allow-lists and limits.
    ///
    /// If the whole stack is compliant both before and after the change, returns the stack's
    /// current version. The caller can use that version to update the `CompliantStacks` cache.
    pub fn check(
        &self,
        name: &str,
        difference: &Difference,
    ) -> Result<Option<StackVersion>, SubmitError> {
        let stack = self.stack(name);
        let base = stack.and_then(|stack| self.compliant_base(stack, difference));
        let checked = match base {
            Some(_) => self.compliance().check_difference(stack, difference),
            None => self.compliance().check_change(stack, difference),
        };
        checked.map_err(from_compliance_error)?;
        (self.replica).read(|it| self.policy.check_growth(it, stack, difference))?;
        Ok(base)
    }

    /// Returns the stack's current version if only the resources in `difference` need a policy
    /// check. Returns `None` if a full check is needed.
    ///
    /// The shortcut requires that the stored resources already satisfy the allow-lists, and that
    /// `difference` does not switch them to different provider plugins.
    fn compliant_base(&self, stack: StackId, difference: &Difference) -> Option<StackVersion> {
        let revision = || self.replica.read(|it| Some(it.stack(stack)?.row.revision));
        let version = StackVersion {
            stack,
            revision: revision().filter(|_| self.policy.has_allow_lists())?,
            policy_version: self.policy_version,
        };
        // Never report a stack as compliant while a large change is only partly applied.
        // `check_stack` would see only the new definitions, but the old definitions can still
        // create objects until the change is complete.
        let scan = || {
            !self.replica.read(|state| state.has_pending_changes(stack))
                && self.compliance().check_stack(stack).is_ok()
                && revision() == Some(version.revision)
        };
        let keeps_plugins = self.compliance().keeps_plugins(stack, difference).ok()?;
        (keeps_plugins && self.compliant.check(version, scan)).then_some(version)
    }

    /// Checks that the namespace's policy allows the provider plugin `source`, before the plugin is
    /// downloaded. Remembers the first violation.
    pub(super) fn check_plugin(&self, source: &str) -> Result<(), String> {
        self.policy.check_provider(source).map_err(|violation| {
            let message = violation.to_string();
            self.forbidden_plugin.get_or_init(|| violation);
            message
        })
    }
}

impl Compiler {
    /// Records that a change that [`Admission::check`] accepted on `base` became `revision`.
    pub fn record_admitted(&self, base: StackVersion, stack: StackId, revision: Revision) {
        self.compliant.advance(base, stack, revision);
    }

    /// Returns a compiler for one job, which enforces the current policy of `scope`.
    pub fn under_policy(mut self, replica: &Replica, scope: PolicyScope<'_>) -> Self {
        self.admission = Admission::of(replica, &self, scope).map(Arc::new);
        if let Some(admission) = &self.admission {
            // Disable the custom constraints of forbidden providers. Otherwise, a template could
            // call such a provider through a constraint, without declaring any of its resources.
            self.checkers.retain(|provider| {
                let schemas = provider.schemas().iter();
                let mut sources = schemas.filter_map(|schema| schema.source.as_deref());
                sources.all(|source| admission.policy.check_provider(source).is_ok())
            });
        }
        self
    }

    /// Checks a change against the namespace's policy, if the namespace has a policy.
    pub fn admit(
        &self,
        header: &v1::SubmitHeader,
        difference: &Difference,
    ) -> Result<(), SubmitError> {
        (self.admission.iter()).try_for_each(|it| it.check(&header.name, difference).map(drop))
    }

    /// Checks a template against the namespace's policy without regard to any existing stack,
    /// because a validation request names no stack.
    pub(super) fn admit_template(&self, difference: &Difference) -> Result<(), SubmitError> {
        let Some(admission) = &self.admission else {
            return Ok(());
        };
        admission
            .compliance()
            .check_change(None, difference)
            .map_err(from_compliance_error)?;
        let declared = difference.set.iter().filter(|it| it.definition.is_some());
        Ok(admission.policy.check_resources(declared.count() as u64)?)
    }

    /// Fails if compilation tried to load a provider plugin that the namespace's policy forbids.
    pub fn check_requested_plugins(&self) -> Result<(), SubmitError> {
        let forbidden = (self.admission.as_ref()).and_then(|it| it.forbidden_plugin.get());
        forbidden.map_or(Ok(()), |violation| Err(violation.clone().into()))
    }
}
