//! Chooses the tokens for each kind of work, and ends the tokens that no work needs any more.
//!
//! [`StoredStacks::token_choice`](anneal_planner::StoredStacks::token_choice) decides
//! the rules and the caller. This module adds the phase, and says how work fails without its tokens.

use std::sync::Arc;
use std::time::{Duration, Instant};

use anneal_issuer::rules::{PlanIdentity, RuleKey};
use anneal_issuer::{Phase, token::Subject};
use anneal_planner::{CLUSTER, ConfigurationRequest, RunPhase, RunRecord, SubmitError};
use anneal_provider_core::sandbox::RunCredentials;
use anneal_provider_core::{Failure, Sandbox};
use anneal_terraform::is_call_running;

use super::{Current, Runs, transient};
use crate::late::lock;
use crate::late::tokens::{self, Owner, Terms, TokenError, Wanted};
use crate::plan_phase;

/// How soon an action that waits for tokens asks again at first.
const MIN_POLL_INTERVAL: Duration = Duration::from_secs(3);
/// The interval after a long wait. Each poll of each resource is written to the log.
const MAX_POLL_INTERVAL: Duration = Duration::from_secs(60);

/// `None` if the work gets no tokens.
type Issued = Option<Result<Arc<RunCredentials>, Failure>>;

impl Runs {
    /// Issues tokens that end with their request. Returns `None` without `rules`.
    pub(super) fn plan_tokens(
        &self,
        sandbox: &Sandbox,
        (namespace, name): (&str, &str),
        rules: &[RuleKey],
        phase: Phase,
        requested_by: &str,
    ) -> Result<Option<Arc<RunCredentials>>, SubmitError> {
        if rules.is_empty() {
            return Ok(None);
        }
        let subject = Subject {
            namespace: namespace.to_owned(),
            stack: name.to_owned(),
            stack_id: self.stacks.find(namespace, name),
            phase,
            requested_by: match requested_by {
                "" => CLUSTER,
                caller => caller,
            }
            .to_owned(),
        };
        let rules = rules.to_vec();
        match (self.tokens).temporary(Terms { subject, rules }, sandbox, tokens::now()) {
            Ok(credentials) => Ok(Some(credentials)),
            Err(error @ TokenError::Home(_)) => Err(SubmitError::Internal(no_tokens(&error))),
            Err(error) => Err(SubmitError::Argument(no_tokens(&error))),
        }
    }

    /// Like [`Self::plan_tokens`], with the `plan` role of the stack's current rules.
    pub(super) fn read_tokens(
        &self,
        sandbox: &Sandbox,
        stack: (&str, &str),
        requested_by: &str,
    ) -> Result<Option<Arc<RunCredentials>>, SubmitError> {
        let (namespace, name) = stack;
        let rules = self.stacks.rules(namespace);
        let rules = rules.map_err(|error| SubmitError::Internal(error.to_string()))?;
        let keys = rules.keys_for(name);
        self.plan_tokens(sandbox, stack, &keys, Phase::Plan, requested_by)
    }

    /// Returns the roles that `request` is planned with, and that its apply would not have.
    pub(crate) fn plan_identities(
        &self,
        request: &ConfigurationRequest<'_>,
    ) -> Result<Vec<PlanIdentity>, SubmitError> {
        if request.rules.is_empty()
            || request.credentials.is_some()
            || plan_phase::of(request) == Phase::Apply
        {
            return Ok(Vec::new());
        }
        let rules = self.stacks.rules(&request.header.namespace);
        let rules = rules.map_err(|error| SubmitError::Internal(error.to_string()))?;
        let found = (rules.find(request.rules)).map_err(|_| SubmitError::stack_changed())?;
        Ok(found.into_iter().filter_map(PlanIdentity::of).collect())
    }

    /// Without its tokens, an action waits, because other credentials may belong to another account.
    pub(super) fn action_tokens(&self, stack: u64, current: &Current) -> Issued {
        let owner = self.owner(stack, Phase::Apply, &current.record, false);
        let issued =
            (owner.transpose()?).and_then(|it| self.tokens.shared(stack, it, tokens::now()));
        let mut waits_since = lock(&current.waits_since);
        if issued.is_ok() {
            *waits_since = None;
        }
        Some(issued.map_err(|error| {
            let waited = waits_since.get_or_insert_with(Instant::now).elapsed();
            let interval = (waited / 2).clamp(MIN_POLL_INTERVAL, MAX_POLL_INTERVAL);
            Failure::pending(no_tokens(&error), interval)
        }))
    }

    pub(super) fn backend_tokens(&self, stack: u64, phase: Phase, run: &RunRecord) -> Issued {
        let owner = self.owner(stack, phase, run, true).transpose()?;
        let issued =
            owner.and_then(|it| self.tokens.temporary(it.terms, &it.sandbox, tokens::now()));
        Some(issued.map_err(|error| transient(no_tokens(&error))))
    }

    pub(super) fn check_tokens(&self, stack: u64, run: &RunRecord) -> Issued {
        let owner = self.owner(stack, Phase::Check, run, false).transpose()?;
        let issued = owner.and_then(|it| self.tokens.shared(stack, it, tokens::now()));
        Some(issued.map_err(|error| transient(no_tokens(&error))))
    }

    /// Returns the phase for evaluating the late inputs of a call that has no tokens, for example
    /// because its member could not sign. Only a call with `apply` tokens may cause further ones.
    pub(in crate::late) fn default_phase(&self, stack: u64) -> Option<Phase> {
        let current = self.current(stack).ok()?;
        let run = &current.record;
        if !run.passed.is_empty() && self.stacks.run_phase(stack) != RunPhase::Finished {
            return None;
        }
        match self.stacks.token_choice(stack, run, false) {
            Ok(choice) if choice.rules.is_empty() => None,
            _ => Some(Phase::Check),
        }
    }

    /// Returns `None` if the stack's current work gets no tokens.
    fn owner(
        &self,
        stack: u64,
        phase: Phase,
        run: &RunRecord,
        is_publication: bool,
    ) -> Result<Option<Owner>, TokenError> {
        let choice = self.stacks.token_choice(stack, run, is_publication)?;
        if choice.rules.is_empty() {
            return Ok(None);
        }
        let (namespace, name) = self.stacks.name(stack).ok_or(TokenError::NoStack)?;
        let (policy, sandbox) = (self.stacks.isolation(stack)).map_err(|_| TokenError::NoStack)?;
        let subject = Subject {
            namespace,
            stack: name,
            stack_id: Some(stack),
            phase,
            requested_by: match phase {
                Phase::Apply => choice.requested_by,
                Phase::Check | Phase::Plan => CLUSTER.to_owned(),
            },
        };
        Ok(Some(Owner {
            terms: Terms {
                subject,
                rules: choice.rules,
            },
            user: policy.user,
            sandbox,
        }))
    }

    /// Replaces the tokens that are due.
    ///
    /// # Errors
    ///
    /// Returns the text of an alarm if a run is left with its old tokens.
    pub fn renew_tokens(&self) -> Result<(), String> {
        self.tokens.renew(tokens::now()).map_err(|error| {
            format!("cannot renew the tokens of a run, which fails once they expire: {error}")
        })
    }

    pub(super) fn sweep_tokens(&self) {
        (self.tokens).revise_actions(|stack| self.wanted_for_actions(stack), tokens::now());
        (self.tokens).forget_idle(|stack| self.has_work(stack), tokens::now());
    }

    fn wanted_for_actions(&self, stack: u64) -> Wanted {
        let Ok(current) = self.current(stack) else {
            return Wanted::Unchanged;
        };
        if !current.record.passed.is_empty() {
            return Wanted::None;
        }
        match self.owner(stack, Phase::Apply, &current.record, false) {
            Ok(None) => Wanted::None,
            // This is asked last, so that a run that has just finished is not taken for a repair.
            Ok(Some(owner)) if self.has_work(stack) => Wanted::Tokens(owner.terms),
            Ok(Some(_)) | Err(_) => Wanted::Unchanged,
        }
    }

    /// Returns whether the home that the stack's actions share on this host must stay.
    pub(super) fn needs_action_tokens(&self, stack: u64) -> bool {
        self.has_lost_call(stack)
            || (self.stacks.has_work(stack)
                && !matches!(self.wanted_for_actions(stack), Wanted::None))
    }

    fn has_work(&self, stack: u64) -> bool {
        self.stacks.has_work(stack) || self.has_lost_call(stack)
    }

    /// In a paused stack, only this host can tell that a call has outlived its engine.
    fn has_lost_call(&self, stack: u64) -> bool {
        let is_running = |key: &String| is_call_running(&self.host_directory, key);
        self.stacks.lost_calls(stack).iter().any(is_running)
    }

    /// Takes over the renewal of `apply` tokens that another process has left on this host, for a
    /// call that may have outlived its engine. After a failure, the next sweep tries again.
    pub(super) fn adopt_tokens(&self, stack: u64) {
        if !self.tokens.renews_for_actions(stack)
            && (self.current(stack)).is_ok_and(|current| current.record.passed.is_empty())
        {
            self.for_change(stack);
        }
    }
}

fn no_tokens(error: &TokenError) -> String {
    format!("cannot issue the stack's credentials: {error}")
}
