//! Runs compilations and other long jobs on blocking threads. Each job waits for its turn in the
//! [queue](crate::queue), runs within a budget, and is cancelled if its caller stops waiting. The
//! provider calls of a job run in the sandbox of the job's namespace.

use std::sync::Arc;

use anneal_definition::Budget;
use anneal_policy::PolicyScope;
use anneal_proto::v1;
use anneal_provider_core::activity::Activity;
use anneal_resource::sandbox;
use anneal_store::replica::Replica;

use super::Submitter;
use crate::queue::{Job, Lane, Purpose};
use crate::submission::{Compiler, ReceivedSubmission, SubmitError, within_budget};

impl Submitter {
    /// Runs a blocking job that the cluster started by itself, such as compiling an automatic
    /// rollback. Such jobs are queued separately from user requests. Each job gets its own memory
    /// reservation and evaluation budget.
    pub(crate) async fn run_job<T: Send + 'static>(
        &self,
        scope: PolicyScope<'_>,
        work: impl FnOnce(&Compiler, &Replica) -> Result<T, SubmitError> + Send + 'static,
    ) -> Result<T, SubmitError> {
        let mut job = self.job_without_submission(scope.namespace);
        job.lane.namespace.clear();
        self.run(job, scope, None, work).await
    }

    /// Runs a blocking job for a user's request. The job waits in the queue of its namespace and does
    /// not share its budget with other jobs.
    pub async fn run_job_in_namespace<T: Send + 'static>(
        &self,
        scope: PolicyScope<'_>,
        work: impl FnOnce(&Compiler, &Replica) -> Result<T, SubmitError> + Send + 'static,
    ) -> Result<T, SubmitError> {
        let job = self.job_without_submission(scope.namespace);
        job.claim.set_namespace(scope.namespace);
        self.run(job, scope, None, work).await
    }

    /// Runs a blocking job for a submission, in the queue of its namespace. All jobs of the
    /// submission count against the same budget and memory reservation.
    pub(crate) async fn run_submission_job<T: Send + 'static>(
        &self,
        received: &ReceivedSubmission,
        work: impl FnOnce(&Compiler, &Replica) -> Result<T, SubmitError> + Send + 'static,
    ) -> Result<T, SubmitError> {
        let header = &received.header;
        let plan = self.plans.plan(header, Purpose::Preview);
        let job = Job {
            lane: Lane {
                namespace: header.namespace.clone(),
                purpose: plan.purpose,
            },
            plan,
            claim: received.memory.clone(),
            has_plugins: header.configuration.is_some(),
        };
        let stack = Some(header.name.clone());
        self.run(job, PolicyScope::of(header), stack, work).await
    }

    fn job_without_submission(&self, namespace: &str) -> Job {
        let header = v1::SubmitHeader {
            namespace: namespace.to_owned(),
            ..v1::SubmitHeader::default()
        };
        Job {
            plan: self.plans.plan(&header, Purpose::Apply),
            lane: Lane {
                namespace: header.namespace,
                purpose: Purpose::Apply,
            },
            claim: self.memory.claim(),
            has_plugins: false,
        }
    }

    async fn run<T: Send + 'static>(
        &self,
        job: Job,
        scope: PolicyScope<'_>,
        stack: Option<String>,
        work: impl FnOnce(&Compiler, &Replica) -> Result<T, SubmitError> + Send + 'static,
    ) -> Result<T, SubmitError> {
        let plan = Arc::clone(&job.plan);
        let claim = job.claim.clone();
        let is_for_user = !job.lane.namespace.is_empty();
        let turn = plan.unless_cancelled(self.plans.turn(job)).await?;
        plan.unless_cancelled(claim.reserve()).await??;
        let replica = self.replica.clone();
        let mut compiler = self.compiler(scope.namespace);
        if is_for_user {
            compiler = compiler.under_policy(&replica, scope);
        }
        let compiler = compiler.with_claim(&claim, stack.as_deref());
        let sandbox = replica.read(|state| sandbox::of_scope(state, scope));
        let budget = claim.budget(&compiler.limits);
        let activity = plan.activity.clone();
        let mut cancel = CancelOnDrop(Some((budget.clone(), activity.clone())));
        let task = tokio::task::spawn_blocking(move || {
            // Move the turn into the blocking task, along with the memory reservation. Both are
            // then held until the job really ends, even if the caller has cancelled the job.
            let _turn = turn;
            let work = || activity.sync_scope(|| work(&compiler, &replica));
            let result = within_budget(&budget, || sandbox.sync_scope(work));
            compiler.check_requested_plugins()?;
            // The jobs of a submission share the budget that the first of them created.
            for limits in [budget.limits(), &compiler.limits] {
                compiler.check_ceilings(limits, stack.as_deref())?;
            }
            // If the job ran out of memory, prefer the error from `claim`, which tells the client
            // whether to retry. The error in `result` only says where compilation stopped.
            claim.check().and(result)
        });
        let task = plan.unless_cancelled(task).await?;
        cancel.0 = None;
        task.map_err(|error| {
            SubmitError::Internal(format!(
                "internal error while compiling the submission: {error}"
            ))
        })?
    }
}

/// Stops a job's evaluation and its waits when nobody awaits the job any more. This happens when
/// the client disconnects, an operator cancels the plan, or this member loses leadership.
struct CancelOnDrop(Option<(Budget, Activity)>);

impl Drop for CancelOnDrop {
    fn drop(&mut self) {
        if let Some((budget, activity)) = &self.0 {
            budget.cancel();
            activity.cancel();
        }
    }
}
