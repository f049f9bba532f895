//! Runs compilations and other long jobs on blocking threads. Each job waits for a free slot, runs
//! within a budget, and is cancelled if its caller stops waiting. The provider calls of a job run in
//! the sandbox of the job's namespace.

use crate::submission::{Claim, Compiler, ReceivedSubmission, SubmitError, within_budget};
use anneal_definition::Budget;
use anneal_provider_core::activity::Activity;
use anneal_resource::sandbox;
use anneal_store::replica::Replica;

use super::{Submitter, lanes::Lane};

impl Submitter {
    /// Runs a blocking job that the cluster started by itself, such as compiling an automatic
    /// rollback. Such jobs are queued separately from user requests. Each job gets its own memory
    /// reservation and evaluation budget.
    pub(crate) async fn run_job<T: Send + 'static>(
        &self,
        namespace: &str,
        job: impl FnOnce(&Compiler, &Replica) -> Result<T, SubmitError> + Send + 'static,
    ) -> Result<T, SubmitError> {
        self.run(Lane::Cluster, (namespace, None), self.memory.claim(), job)
            .await
    }

    /// Runs a blocking job for a user's request. The job waits in the queue of `namespace` and does
    /// not share its budget with other jobs.
    pub async fn run_job_in_namespace<T: Send + 'static>(
        &self,
        namespace: &str,
        job: impl FnOnce(&Compiler, &Replica) -> Result<T, SubmitError> + Send + 'static,
    ) -> Result<T, SubmitError> {
        let claim = self.memory.claim();
        claim.set_namespace(namespace);
        let lane = Lane::Namespace(namespace.to_owned());
        self.run(lane, (namespace, None), claim, job).await
    }

    /// Runs a blocking job for a submission, in the queue of its namespace. All jobs of the
    /// submission count against the same budget and memory reservation.
    pub(crate) async fn run_submission_job<T: Send + 'static>(
        &self,
        received: &ReceivedSubmission,
        job: impl FnOnce(&Compiler, &Replica) -> Result<T, SubmitError> + Send + 'static,
    ) -> Result<T, SubmitError> {
        let namespace = &received.header.namespace;
        let lane = Lane::Namespace(namespace.clone());
        self.run(
            lane,
            (namespace, Some(received.header.name.clone())),
            received.memory.clone(),
            job,
        )
        .await
    }

    async fn run<T: Send + 'static>(
        &self,
        lane: Lane,
        (namespace, stack): (&str, Option<String>),
        claim: Claim,
        job: impl FnOnce(&Compiler, &Replica) -> Result<T, SubmitError> + Send + 'static,
    ) -> Result<T, SubmitError> {
        let activity = Activity::current();
        let waiting = activity.begin("waiting for other plans to finish");
        let turn = self.lanes.turn(lane.clone()).await;
        let turn = turn.map_err(|_| SubmitError::Internal("this member is stopping".to_owned()))?;
        claim.reserve().await?;
        drop(waiting);
        let (compiler, replica) = (self.compiler(namespace), self.replica.clone());
        let compiler = match &lane {
            Lane::Namespace(namespace) => compiler.under_policy(&replica, namespace),
            Lane::Cluster | Lane::Proposals(_) => compiler,
        };
        let compiler = compiler.with_claim(&claim, stack.as_deref());
        let sandbox = replica.read(|state| sandbox::of_namespace(state, namespace));
        let budget = claim.budget(&compiler.limits);
        let mut cancel = CancelOnDrop(Some(budget.clone()));
        let task = tokio::task::spawn_blocking(move || {
            // Move the queue permit into the blocking task, along with the memory reservation. Both
            // are then held until the job really ends, even if the caller has cancelled the job.
            let _turn = turn;
            let job = || activity.sync_scope(|| job(&compiler, &replica));
            let result = within_budget(&budget, || sandbox.sync_scope(job));
            compiler.check_requested_plugins()?;
            // The jobs of a submission share the budget that the first of them created.
            for limits in [budget.limits(), &compiler.limits] {
                compiler.check_ceilings(limits, stack.as_deref())?;
            }
            // If the job ran out of memory, prefer the error from `claim`, which tells the client
            // whether to retry. The error in `result` only says where compilation stopped.
            claim.check().and(result)
        });
        let task = task.await;
        cancel.0 = None;
        task.map_err(|error| {
            SubmitError::Internal(format!(
                "internal error while compiling the submission: {error}"
            ))
        })?
    }
}

/// Cancels a job when the future awaiting it is dropped. This happens when the client disconnects
/// or this member loses leadership.
struct CancelOnDrop(Option<Budget>);

impl Drop for CancelOnDrop {
    fn drop(&mut self) {
        if let Some(budget) = &self.0 {
            budget.cancel();
        }
    }
}
