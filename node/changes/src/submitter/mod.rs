//! Handles stack changes on the leader. Each change is prepared on a blocking thread and proposed,
//! and prepared again if the stack changed in the meantime. Does not depend on gRPC.

mod admission;
mod apply_plan;
mod authorship;
mod automatic_rollback;
mod configuration;
mod consent;
mod delegation;
mod deletion;
mod expansion;
mod id_check;
mod inquiry;
mod prepare;
mod previews;
mod probes;
mod proposal_locks;
mod propose;
mod replay;
mod rollback;
mod suspend;
mod work;

use std::{sync::Arc, time::Duration};

use crate::submission::{
    Compiler, CompilerCache, ConstraintChecks, CurrentStack, OutputReader, Pool,
    ReceivedSubmission, StackReader, SubmitError, Unavailable, author, from_propose_error,
    from_read_error, rollback_target,
};
use anneal_definition::Limits;
use anneal_memory::MemoryMonitor;
pub use anneal_policy::Authorship;
use anneal_policy::PolicyScope;
use anneal_proto::{conflict::Conflict, v1};
use anneal_provider_core::activity;
use anneal_resource::{imports, storage::StorageMeter};
use anneal_statemachine::{
    command::{Change, ChangeStack, CommandKind, Import, StackAction},
    id::{RequestId, Revision, StackId, Text},
    outcome::{Outcome, Rejection},
};
use anneal_store::replica::{Committed, Replica};
use tokio::time::timeout;

use self::{
    consent::unplanned_consent, inquiry::INQUIRY_BASE, proposal_locks::ProposalLocks,
    propose::ChangeKind,
};
pub use self::{
    id_check::IdCheck,
    previews::{find_leftovers, preview},
    probes::probe_interrupted_calls,
    rollback::RollbackTarget,
};
use crate::{
    configuration::{ConfigurationPlanner, IncrementalPlans},
    conflicts,
    kept::KeptPreviews,
    preview::DriftMonitor,
    queue::{self, PlanQueue},
};

/// Maximum number of attempts for a change that keeps conflicting with concurrent changes.
const MAX_ATTEMPTS: u32 = 10;
/// How long a request waits for an earlier large change to be applied before the client is asked to
/// retry.
const PENDING_CHANGE_TIMEOUT: Duration = Duration::from_secs(60);

/// Estimated memory per resource on each member, in bytes. Followers cannot reject a committed
/// change, so the leader first checks that it fits in its own memory, assuming theirs is similar.
const STATE_BYTES_PER_RESOURCE: usize = 1024;

/// A leader acknowledged by a quorum within this period is very likely still the leader.
const RECENT_QUORUM_WINDOW: Duration = Duration::from_millis(500);

/// Timeout for confirming leadership and catching up with the log. Shorter than the time after
/// which clients try another member.
const LINEARIZE_TIMEOUT: Duration = Duration::from_millis(1500);

/// Error message for an unknown snapshot id.
pub const NO_SNAPSHOT: &str =
    "the stack has no such snapshot: run `anneal stack snapshot list` to list its snapshots";

/// The result of an accepted change.
#[derive(Debug, Clone, PartialEq)]
pub struct SubmitOutcome {
    /// Id of the changed stack.
    pub stack: StackId,
    /// The stack's newest revision.
    pub revision: Revision,
    /// Whether a revision was created or a flag changed.
    pub changed: bool,
    /// Log index of the change, which a repeated request receives too. If the stored
    /// outcome has no index, a repeated request receives the replica's applied index.
    pub index: u64,
    /// Non-fatal problems found in the submission.
    pub warnings: Vec<v1::Problem>,
}

/// Identifies a change request, its target stack and its author.
#[derive(Debug, Clone)]
pub struct ChangeContext {
    /// The client's request id, used for deduplication.
    pub request: RequestId,
    /// The stack's namespace.
    pub namespace: String,
    /// The stack's name.
    pub name: String,
    /// If set, the change is rejected unless the stack is at this revision.
    pub base: Option<Revision>,
    /// The author, as reported by the client.
    pub by: Option<Text>,
    /// The caller's delegated credentials, for a deletion or a check.
    pub credentials: Option<Text>,
    /// The author of the source that the stack has after the change.
    pub authorship: Authorship,
}

/// Prepares and proposes stack changes. Clones share the same memory and concurrency limits.
#[derive(Clone)]
pub struct Submitter {
    pub(crate) replica: Replica,
    compilers: CompilerCache,
    /// Memory for uploads and compilations.
    pub memory: Pool,
    /// Measures the namespaces that have a storage quota.
    pub storage: Arc<StorageMeter>,
    data_dir: Option<Arc<std::path::Path>>,
    /// The plans that run or wait on this member.
    pub plans: PlanQueue,
    proposal_locks: Arc<ProposalLocks>,
    monitor: Option<Arc<dyn DriftMonitor>>,
    configurations: Option<Arc<dyn ConfigurationPlanner>>,
    incremental: IncrementalPlans,
    previews: Arc<KeptPreviews>,
    /// If set, Terraform changes that delete or stop managing an object fail with this message.
    pub destruction_refusal: Option<String>,
}

impl Submitter {
    /// Creates the submitter of a member.
    pub fn new(replica: Replica, compiler: Compiler) -> Self {
        Self {
            plans: PlanQueue::new(replica.clone(), || u64::MAX),
            replica,
            compilers: CompilerCache::new(compiler),
            memory: Pool::of(MemoryMonitor::local(None)),
            storage: Arc::default(),
            data_dir: None,
            proposal_locks: Arc::default(),
            monitor: None,
            configurations: None,
            incremental: IncrementalPlans::default(),
            previews: Arc::default(),
            destruction_refusal: None,
        }
    }

    /// Replaces the default memory pool, which covers all memory of the machine.
    #[must_use]
    pub fn with_memory(self, memory: Pool) -> Self {
        Self { memory, ..self }
    }

    /// Replaces the default queue, which has no budget for the memory of plugins.
    #[must_use]
    pub fn with_queue(self, plans: PlanQueue) -> Self {
        Self { plans, ..self }
    }

    /// Lets plans reuse the results of the leader's background drift checks. Without a `monitor`,
    /// each plan must itself read every object that is not bound to a host.
    #[must_use]
    pub fn with_monitor(self, monitor: Arc<dyn DriftMonitor>) -> Self {
        let monitor = Some(monitor);
        Self { monitor, ..self }
    }

    /// Enables Terraform configurations. The caller must also call [`Self::with_monitor`].
    #[must_use]
    pub fn with_configurations(self, planner: Arc<dyn ConfigurationPlanner>) -> Self {
        let configurations = Some(planner);
        Self {
            configurations,
            ..self
        }
    }

    /// Lets submissions read the outputs of other stacks.
    #[must_use]
    pub fn with_output_reader(mut self, reader: Arc<dyn OutputReader>) -> Self {
        self.compilers.built_in.output_reader = Some(reader);
        self.compilers = CompilerCache::new(self.compilers.built_in);
        self
    }

    /// Returns a compiler for the types that `namespace` can use. An empty name selects the types
    /// that all namespaces share.
    pub fn compiler(&self, namespace: &str) -> Compiler {
        self.compilers.current(&self.replica, namespace)
    }

    /// Prepares and commits a submission. Must be called on the leader.
    ///
    /// # Errors
    ///
    /// Returns a [`SubmitError`] if the submission is invalid, is rejected or cannot be committed.
    pub async fn submit(&self, received: ReceivedSubmission) -> Result<SubmitOutcome, SubmitError> {
        let context = ChangeContext::of(&received)?;
        // Skip the linearizable read where possible. A change prepared from stale state is safe to
        // propose, because the state machine validates it again. An error caused by stale state
        // would go straight to the client, so return errors only after a linearizable read.
        let mut is_linearized = false;
        let is_inquiry = context.base == Some(INQUIRY_BASE);
        if is_inquiry
            || !self
                .replica
                .quorum_acknowledged_within(RECENT_QUORUM_WINDOW)
        {
            self.linearize().await?;
            is_linearized = true;
        }
        if is_inquiry && let Some(answer) = self.inquire(&context) {
            return answer;
        }
        let attempts = self.attempt_until_current(&context, Arc::new(received), is_linearized);
        self.deduplicated(&context, attempts).await
    }

    /// Tries to commit a submission. Retries if the stack changed or the replica was stale.
    async fn attempt_until_current(
        &self,
        context: &ChangeContext,
        received: Arc<ReceivedSubmission>,
        mut is_linearized: bool,
    ) -> Result<SubmitOutcome, SubmitError> {
        let is_pinned = context.base.is_some() || received.header.plan_id.is_some();
        let is_up = received.header.verb() == v1::Verb::Up;
        for _ in 0..MAX_ATTEMPTS {
            let before = self.replica.stack(&context.namespace, &context.name);
            // Unoptimized callers would each copy this large future onto the stack, and overflow it.
            match Box::pin(self.attempt(context, &received)).await {
                Err(error) if !is_pinned && error.is_conflict() => {}
                // The stack has appeared or disappeared since `up` chose between a create and an
                // update, so choose again. If a rejection is already stored under the request id,
                // another attempt would only receive it again.
                Err(SubmitError::Rejected(
                    Rejection::AlreadyExists { .. } | Rejection::StackNotFound { .. },
                )) if !is_pinned && is_up && self.replayed_result(context).is_none() => {}
                Err(error) if is_linearized || matches!(error, SubmitError::Unavailable(_)) => {
                    return Err(error);
                }
                Err(error) => {
                    self.linearize().await?;
                    is_linearized = true;
                    if let Some(answer) = self.replayed_result(context) {
                        return answer;
                    }
                    let now = self.replica.stack(&context.namespace, &context.name);
                    // A pinned request was not meant for a new stack of the same name.
                    let is_recreated =
                        matches!((&before, &now), (Some(old), Some(new)) if old.id != new.id);
                    if now == before || (is_pinned && is_recreated) {
                        return Err(error);
                    }
                }
                answer => return answer,
            }
        }
        Err(SubmitError::TooBusy(MAX_ATTEMPTS))
    }

    /// Prepares and proposes a submission once.
    async fn attempt(
        &self,
        context: &ChangeContext,
        received: &Arc<ReceivedSubmission>,
    ) -> Result<SubmitOutcome, SubmitError> {
        let header = &received.header;
        if header.configuration.is_some() {
            return self.apply_configuration(context, received).await;
        }
        let (mut prepared, mut effects) =
            self.prepare(context.clone(), Arc::clone(received)).await?;
        conflicts::require_accepted(header, Conflict::among(&prepared.warnings))?;
        prepared.warnings.retain(|warning| !warning.is_conflict());
        let change = match (&prepared.base, header.verb()) {
            (None, _) => ChangeKind::Create,
            (Some(current), v1::Verb::Delete) => {
                let base = (current.id, current.revision);
                let effects = effects.unwrap_or_default();
                let deleted = self.delete(context, received, base, prepared.difference, effects);
                let mut outcome = Box::pin(deleted).await?;
                outcome.warnings = prepared.warnings;
                return Ok(outcome);
            }
            (Some(current), v1::Verb::Rollback) => {
                let to = rollback_target(&self.replica, current, header.to_revision.map(Revision))?;
                let (base, failed) = (current.revision, None);
                if to == base && effects.is_some() && !current.deleting {
                    // A rollback to the current revision is a no-op, and would drop the approvals.
                    ChangeKind::Update(current.id, base)
                } else {
                    ChangeKind::Rollback {
                        stack: current.id,
                        base,
                        to,
                        failed,
                    }
                }
            }
            (Some(current), _) => ChangeKind::Update(current.id, current.revision),
        };
        if header.restores {
            prepared.difference.action = Some(StackAction::Restore);
        }
        prepared.difference.consent = unplanned_consent(&self.replica, header, &prepared);
        let plan = effects.as_mut().and_then(|effects| effects.recorded.take());
        prepared.difference.record = crate::submission::note::revision_record(header, plan)?;
        if let Some(current) = &prepared.base {
            let registry = &self.compilers.built_in.registry;
            let is_new = |import: &Import| {
                !imports::is_completed(&self.replica, registry, current.id, import)
            };
            prepared.difference.imports.retain(is_new);
        }
        let mut warnings = prepared.warnings;
        warnings.extend(
            self.check_constraints(prepared.constraint_checks, received)
                .await?,
        );
        prepared.difference.warnings = replay::encode_warnings(&warnings);
        let state_growth = prepared.difference.set.len() * STATE_BYTES_PER_RESOURCE;
        received.memory.reserve_additional(state_growth).await?;
        let limits_consent = header.plan_id.is_some()
            || !header.replace.is_empty()
            || crate::submission::is_converge(header);
        let (change, effects) = ((change, prepared.difference), effects.unwrap_or_default());
        let proposed = self.propose_planned(context, change, effects, limits_consent);
        let mut outcome = proposed.await?;
        outcome.warnings.splice(0..0, warnings);
        Ok(outcome)
    }

    /// Returns the limits that apply to every submission.
    pub fn limits(&self) -> Arc<Limits> {
        Arc::clone(&self.compilers.built_in.limits)
    }

    /// Validates a submission and returns its warnings. No external object is read. The stored
    /// stack is used only to fill in the parts that a partial update (`keep_absent`) omits.
    ///
    /// # Errors
    ///
    /// Returns [`SubmitError::Invalid`] if the template does not compile. See [`SubmitError`] for
    /// other failures.
    pub async fn validate(
        &self,
        received: ReceivedSubmission,
    ) -> Result<Vec<v1::Problem>, SubmitError> {
        if received.header.configuration.is_some() {
            let message = "the cluster can validate only templates: to check a Terraform \
                configuration, run `anneal plan`";
            return Err(SubmitError::Argument(message.to_owned()));
        }
        let received = Arc::new(received);
        let submission = Arc::clone(&received);
        let compile = move |compiler: &Compiler, replica: &Replica| {
            let header = &submission.header;
            let is_partial = header.keep_absent && header.verb() == v1::Verb::Update;
            if is_partial && replica.stack(&header.namespace, &header.name).is_some() {
                let prepared = compiler.prepare(&submission, replica)?;
                return Ok((prepared.warnings, prepared.constraint_checks));
            }
            let validated = compiler.validate(&submission)?;
            Ok((validated.warnings, validated.constraint_checks))
        };
        let job = self.run_submission_job(&received, move |compiler, replica| {
            let sandbox = anneal_provider_core::Sandbox::current().for_plans();
            sandbox.sync_scope(|| compile(compiler, replica))
        });
        let (mut warnings, checks) = job.await?;
        warnings.extend(self.check_constraints(checks, &received).await?);
        Ok(warnings)
    }

    /// Runs the custom constraint checks, and returns warnings for inconclusive ones.
    ///
    /// # Errors
    /// Returns [`SubmitError::Invalid`] if a value violates a constraint.
    pub(crate) async fn check_constraints(
        &self,
        checks: ConstraintChecks,
        received: &Arc<ReceivedSubmission>,
    ) -> Result<Vec<v1::Problem>, SubmitError> {
        let checking = activity::begin("checking custom constraints");
        let results = queue::unless_cancelled(checks.run()).await?;
        drop(checking);
        if results.is_empty() {
            return Ok(Vec::new());
        }
        let document = received.document.data.clone();
        self.run_submission_job(received, move |compiler, _| {
            results.into_warnings(&*compiler.frontend, &document, &compiler.limits)
        })
        .await
    }

    /// Proposes a change that needs no compilation. Must be called on the leader.
    ///
    /// # Errors
    ///
    /// Returns a [`SubmitError`] if the change is rejected or cannot be committed.
    pub async fn change(
        &self,
        context: &ChangeContext,
        change: Change,
    ) -> Result<SubmitOutcome, SubmitError> {
        self.linearize().await?;
        if let Some(response) = self.replayed_result(context) {
            return response;
        }
        if matches!(change, Change::Delete { .. }) {
            self.check_deletion(context).await?;
        }
        self.commit_change(context, change).await
    }

    async fn commit_change(
        &self,
        context: &ChangeContext,
        change: Change,
    ) -> Result<SubmitOutcome, SubmitError> {
        self.deduplicated(context, async {
            if context.base.is_some() {
                self.stack(context)?;
            }
            let kind = CommandKind::ChangeStack(context.to_command(change));
            self.commit_accepted(kind).await.and_then(to_submit_outcome)
        })
        .await
    }

    /// Proposes a stack command that does not create a revision. Must be called on the leader.
    ///
    /// # Errors
    ///
    /// Returns a [`SubmitError`] if the command is rejected or cannot be committed.
    pub async fn commit_stack_command(
        &self,
        context: &ChangeContext,
        kind: impl FnOnce(RequestId, StackId) -> CommandKind,
    ) -> Result<SubmitOutcome, SubmitError> {
        self.linearize().await?;
        if let Some(outcome) = self.stack_command_result(context.request) {
            return Ok(outcome);
        }
        let current = self.stack(context)?;
        let committed = self
            .commit_accepted(kind(context.request, current.id))
            .await?;
        let stored = self.stack_command_result(context.request);
        Ok(stored.unwrap_or_else(|| SubmitOutcome {
            changed: true,
            index: committed.index,
            ..self.unchanged_result(&current)
        }))
    }

    /// Commits a command. For a repeated request, returns the index at which the request was
    /// executed. Must be called on the leader.
    ///
    /// # Errors
    ///
    /// Returns a [`SubmitError`] if the state machine rejects the command, or it cannot be
    /// committed.
    pub async fn commit_accepted(&self, kind: CommandKind) -> Result<Committed, SubmitError> {
        let request = kind.request();
        let mut committed = self
            .replica
            .commit(kind)
            .await
            .map_err(from_propose_error)?;
        if let Some(original) = request.and_then(|request| self.accepted_request(request)) {
            committed.index = original.index;
        }
        match committed.outcome {
            Outcome::Rejected(rejection) => Err(rejection.into()),
            _ => Ok(committed),
        }
    }

    /// Confirms leadership and catches up with the log, so that later reads are not stale.
    /// Otherwise, a deposed leader could miss a stack, and a new leader an earlier response.
    ///
    /// # Errors
    ///
    /// Returns `Unavailable` if leadership cannot be confirmed in time.
    pub async fn linearize(&self) -> Result<(), SubmitError> {
        let result = self.replica.linearize_within(LINEARIZE_TIMEOUT).await;
        result.map(drop).map_err(from_read_error)
    }

    /// Returns the requested stack, after checking that it is at the requested base revision.
    fn stack(&self, context: &ChangeContext) -> Result<CurrentStack, SubmitError> {
        let current = self
            .replica
            .stack(&context.namespace, &context.name)
            .ok_or_else(|| Rejection::StackNotFound {
                name: context.name.as_str().into(),
            })?;
        match context.base {
            Some(base) if base != current.revision => Err(Rejection::BaseMoved {
                current: current.revision,
            }
            .into()),
            _ => Ok(current),
        }
    }

    fn unchanged_result(&self, current: &CurrentStack) -> SubmitOutcome {
        SubmitOutcome {
            stack: current.id,
            revision: current.revision,
            changed: false,
            index: self.replica.read_at(|_, index| index),
            warnings: Vec::new(),
        }
    }

    /// Waits until the stack has no partly applied change (a large change takes several log
    /// entries). Call this before reading the resources' current state.
    pub(crate) async fn wait_for_pending_change(
        &self,
        namespace: &str,
        name: &str,
    ) -> Result<(), SubmitError> {
        let _operation = activity::begin("waiting for an earlier change of this stack");
        let mut applied = self.replica.applied();
        let drained = async {
            while self
                .replica
                .stack(namespace, name)
                .is_some_and(|current| current.has_pending_changes)
            {
                if applied.changed().await.is_err() {
                    break;
                }
            }
        };
        let drained = queue::unless_cancelled(timeout(PENDING_CHANGE_TIMEOUT, drained));
        drained.await?.map_err(|_| {
            SubmitError::Unavailable(Unavailable {
                reason: "in_motion",
                message: format!("an earlier change to stack {name} is still being applied"),
                ..Unavailable::default()
            })
        })
    }
}

impl ChangeContext {
    fn of(received: &ReceivedSubmission) -> Result<Self, SubmitError> {
        let header = &received.header;
        Ok(Self {
            request: received.request_id()?,
            namespace: header.namespace.clone(),
            name: header.name.clone(),
            base: header.base_revision.map(Revision),
            by: author(&header.by)?,
            credentials: (header.verb() == v1::Verb::Delete && !header.delegated.is_empty())
                .then(|| header.delegated.as_str().into()),
            authorship: Authorship::of(header),
        })
    }

    fn scope(&self) -> PolicyScope<'_> {
        PolicyScope {
            namespace: &self.namespace,
            stack: &self.name,
            authorship: self.authorship,
        }
    }

    fn to_command(&self, change: Change) -> ChangeStack {
        ChangeStack {
            request: self.request,
            namespace: Text::from(self.namespace.as_str()),
            name: Text::from(self.name.as_str()),
            author: self.by.clone(),
            change,
            credentials: self.credentials.clone(),
        }
    }
}

fn to_submit_outcome(committed: Committed) -> Result<SubmitOutcome, SubmitError> {
    match committed.outcome {
        Outcome::Stack(stack) => Ok(SubmitOutcome {
            stack: stack.stack,
            revision: stack.revision,
            changed: !stack.unchanged,
            index: committed.index,
            warnings: Vec::new(),
        }),
        Outcome::Rejected(rejection) => Err(rejection.into()),
        other => Err(SubmitError::Internal(format!(
            "internal error: unexpected outcome for a stack change: {other:?}"
        ))),
    }
}
