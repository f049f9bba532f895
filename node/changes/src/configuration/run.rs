//! Decides with which credentials a run may work, and records the run in its revision.
//!
//! A *run* is a plan, or the apply of a plan. The log holds only the names of what a run passes, and
//! an id under which the voters keep the values in memory.

use crate::submission::{
    CurrentStack, ReceivedSubmission, SubmitError, encode_parameters, read_parameters,
};
use anneal_definition::ParameterValues;
use anneal_issuer::rules::RuleKey;
use anneal_policy::Policy;
use anneal_proto::v1::{self, ClusterCredentials, PassedNames};
use anneal_statemachine::{
    StateMachine, command::Difference, id::StackId, row::StackActionResult, view::Status,
};

use super::{CLUSTER, RunPhase, RunRecord, StoredStack, late_settings, publication};

pub(super) fn run_phase(state: &StateMachine, id: StackId) -> RunPhase {
    let Some(stack) = state.stack(id) else {
        return RunPhase::Finished;
    };
    let is_stuck = stack.status == Status::Failed || !stack.can_progress;
    // A resource whose deletion has failed counts as unwanted, so only the operation's result tells.
    let result = stack.row.last_action.and_then(|it| it.result);
    let has_failed = stack.counts.failed + stack.counts.on_hold > 0
        || stack.held > 0
        || (stack.unwanted > 0 && result == Some(StackActionResult::Failed));
    let is_idle = stack.running == 0 && (stack.row.paused || (is_stuck && has_failed));
    if state.is_applying(id) && !is_idle {
        RunPhase::Working
    } else if is_unpublished(state, id) {
        RunPhase::Publishing
    } else if state.is_applying(id) {
        RunPhase::Stopped
    } else {
        RunPhase::Finished
    }
}

/// Returns the id under which the voters keep the credentials that the request passes.
pub(crate) fn run_id(header: &v1::SubmitHeader) -> String {
    // A client chooses the request's id, and must not be able to name another stack's run.
    let request = format!("{}/{}/{}", header.namespace, header.name, header.request_id);
    let id = blake3::derive_key("anneal run id", request.as_bytes());
    blake3::Hash::from(id).to_hex()[..32].to_owned()
}

/// # Errors
///
/// Returns an error if `policy` forbids passed credentials.
pub fn check_may_pass_credentials(policy: &Policy) -> Result<(), SubmitError> {
    policy.check_provisioner("local-exec").map_err(|mut it| {
        "passed credentials, which can start programs as `local-exec` does"
            .clone_into(&mut it.subject);
        it.into()
    })
}

pub(super) fn is_unpublished(state: &StateMachine, id: StackId) -> bool {
    publication::describe(state, id).is_some_and(|publication| publication.status != "published")
}

/// A request, and the stack for which it is planned.
pub(super) struct Run<'a> {
    received: &'a ReceivedSubmission,
    base: Option<(&'a CurrentStack, &'a StoredStack)>,
    stored: RunRecord,
}

impl<'a> Run<'a> {
    pub(super) fn new(
        received: &'a ReceivedSubmission,
        base: Option<(&'a CurrentStack, &'a StoredStack)>,
    ) -> Self {
        let stored = base.and_then(|(_, stack)| RunRecord::load(&stack.parameters));
        Self {
            received,
            base,
            stored: stored.unwrap_or_default(),
        }
    }

    fn settings(&self) -> Option<&v1::Configuration> {
        self.received.header.configuration.as_ref()
    }

    fn choice(&self) -> ClusterCredentials {
        (self.settings().map(v1::Configuration::cluster_credentials)).unwrap_or_default()
    }

    fn passed(&self) -> PassedNames {
        let credentials = self.received.credentials.as_ref();
        (credentials.map(v1::PassedCredentials::given_names)).unwrap_or_default()
    }

    /// Returns whether the run only edits the state, and so needs no credentials.
    fn keeps_record(&self) -> bool {
        let edits = self.settings().map_or(&[][..], |it| &it.state_edits);
        let is_import = |edit: &v1::StateEdit| edit.kind() == v1::state_edit::Kind::Import;
        !edits.is_empty()
            && !edits.iter().any(is_import)
            && (self.base).is_some_and(|(current, _)| !current.options.publishes_state)
    }

    /// Fails unless the run passes what the stack or the stored plan needs, and may pass it.
    pub(super) fn check(&self, policy: &Policy) -> Result<(), SubmitError> {
        let passed = self.passed();
        if self.received.credentials.is_some() {
            check_may_pass_credentials(policy)?;
        }
        let planned = self.settings().and_then(|it| it.passed.as_ref());
        let mut missing = planned.and_then(|names| passed.missing_flag(names));
        let mut subject = "the plan was made".to_owned();
        if missing.is_none() && self.choice() != ClusterCredentials::Run && !self.keeps_record() {
            missing = passed.missing_flag(&self.stored.passed);
            subject = format!("stack {} was applied", self.received.header.name);
        }
        if let Some(flag) = missing {
            let other = if passed.is_empty() {
                "use the cluster's credentials instead"
            } else {
                "go on without them"
            };
            return Err(SubmitError::Argument(format!(
                "{subject} with credentials that this run does not pass; nothing was changed\n  \
                 to pass them, add {flag}\n  \
                 to {other}, add --cluster-credentials"
            )));
        }
        if self.received.credentials.is_some() && passed.is_empty() {
            let message = "the passed credentials have no names: set `PassedCredentials.names`";
            return Err(SubmitError::Argument(message.to_owned()));
        }
        if self.choice() == ClusterCredentials::Never && passed.is_empty() {
            let message = "--cluster-credentials=never needs --pass-env or --pass-file";
            return Err(SubmitError::Argument(message.to_owned()));
        }
        Ok(())
    }

    /// Returns whether the stack's drift checks may have read other accounts than this run does.
    pub(super) fn changes_credentials(&self) -> bool {
        self.passed().patterns != self.stored.passed.patterns
            || self.passed().is_empty() != self.stored.passed.is_empty()
    }

    /// Returns whether drift checks have no credentials once the run is applied.
    pub(super) fn lacks_check_credentials(&self) -> bool {
        let lacked = (self.base).is_some_and(|(it, _)| it.options.lacks_check_credentials);
        if self.keeps_record() {
            return lacked;
        }
        !self.passed().is_empty()
            && match self.choice() {
                ClusterCredentials::Checks => false,
                ClusterCredentials::Never => true,
                _ => lacked || self.stored.passed.is_empty(),
            }
    }

    /// Returns whether the run, or the drift checks after the run, use the cluster's credentials.
    pub(super) fn uses_cluster_credentials(&self) -> bool {
        self.passed().is_empty() || !self.lacks_check_credentials()
    }

    /// Adds the run to the parameters in `difference`, and returns the id for its credentials.
    ///
    /// A run without work keeps the earlier record, and so creates no revision. `rules` are the
    /// credential rules with which the run was planned.
    pub(super) fn record(
        &self,
        is_unpublished: bool,
        rules: &[RuleKey],
        difference: &mut Difference,
    ) -> Result<Option<String>, SubmitError> {
        let mut next = self.next();
        let passes_credentials = if self.keeps_record() {
            next.rules.clone_from(&self.stored.rules);
            !self.stored.passed.is_empty()
        } else {
            next.rules = rules.to_vec();
            !next.passed.is_empty()
        };
        if !next.rules.is_empty() && !passes_credentials {
            next.requested_by = match &*self.received.requested_by {
                "" => CLUSTER,
                caller => caller,
            }
            .to_owned();
        }
        if next == RunRecord::default() && self.stored == next {
            return Ok(None);
        }
        let stored = self.base.map(|(_, stack)| &stack.parameters);
        let mut values = match difference.parameters.take() {
            Some(blob) => read_parameters(&blob.bytes)?,
            None => stored.cloned().unwrap_or_default(),
        };
        self.stored.store(&mut values);
        let is_same = |stored: &ParameterValues| {
            *stored == values
                || (!next.requested_by.is_empty()
                    && late_settings::differ_only_in_plan(stored, &values))
        };
        let is_idle = self.base.is_some_and(|(_, stack)| stack.is_converged)
            && stored.is_some_and(is_same)
            && !(is_unpublished || self.settings().is_some_and(|it| it.destroy))
            && is_empty(difference);
        let has_same_names = next.passed.patterns == self.stored.passed.patterns
            && next.passed.is_empty() == self.stored.passed.is_empty()
            && next.rules == self.stored.rules
            && next.cluster_inputs == self.stored.cluster_inputs;
        if is_idle && (has_same_names || self.keeps_record()) {
            return Ok(None);
        }
        if self.keeps_record() {
            next = RunRecord {
                requested_by: next.requested_by,
                ..self.stored.clone()
            };
        }
        next.store(&mut values);
        difference.parameters = (stored != Some(&values)).then(|| encode_parameters(&values));
        Ok(Some(next.id).filter(|id| !id.is_empty() && *id != self.stored.id))
    }

    fn next(&self) -> RunRecord {
        let (header, passed) = (&self.received.header, self.passed());
        RunRecord {
            id: if passed.is_empty() {
                String::new()
            } else {
                run_id(header)
            },
            passed,
            commit: self.settings().map_or("", |it| &it.commit).to_owned(),
            branch: self.settings().map_or("", |it| &it.branch).to_owned(),
            requested_by: String::new(),
            rules: Vec::new(),
            cluster_inputs: self.cluster_inputs(),
        }
    }

    /// Returns the stack's earlier answers, and the inputs that `--cluster-credentials` leaves out
    /// of this run. An input that the caller lacks gets no answer, because no user has seen it.
    fn cluster_inputs(&self) -> Vec<String> {
        let credentials = self.received.credentials.as_ref();
        let mut names = self.stored.answers(credentials.is_some()).to_vec();
        if self.choice() == ClusterCredentials::Run {
            let inputs = self.settings().into_iter().flat_map(|it| &it.caller_inputs);
            let left_out = inputs.filter(|input| {
                input.is_set && !credentials.is_some_and(|passed| input.is_in(passed))
            });
            names.extend(left_out.map(|input| input.answer_name().to_owned()));
            names.sort();
            names.dedup();
        }
        names
    }
}

pub(super) fn is_empty(difference: &Difference) -> bool {
    difference.head.is_none() && changes_only_source(difference)
}

/// Returns whether `difference` changes at most the head and the parameters.
pub(super) fn changes_only_source(difference: &Difference) -> bool {
    difference.set.is_empty()
        && difference.remove.is_empty()
        && difference.imports.is_empty()
        && difference.options.is_none()
        && difference.consent.plan_items().is_empty()
        && (difference.consent.actions()).is_none_or(|actions| actions.count() == 0)
}
