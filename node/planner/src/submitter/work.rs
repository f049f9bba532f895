//! Runs compilations and other long jobs on blocking threads. Each job waits for a free slot, runs
//! within a budget, and is cancelled if its caller stops waiting. The provider calls of a job run in
//! the sandbox of the job's namespace.

use anneal_definition::Budget;
use anneal_resource::sandbox;
use anneal_store::replica::Replica;

use super::{Submitter, lanes::Lane};
use crate::submit::{
    budget::within_budget, error::SubmitError, memory::Claim, prepare::Compiler,
    receive::ReceivedSubmission,
};

impl Submitter {
    /// Runs a job that the cluster initiates, such as an automatic rollback, with a fresh budget.
    pub(crate) async fn run_job<T: Send + 'static>(
        &self,
        namespace: &str,
        job: impl FnOnce(&Compiler, &Replica) -> Result<T, SubmitError> + Send + 'static,
    ) -> Result<T, SubmitError> {
        self.run(Lane::Cluster, namespace, self.memory.claim(), job)
            .await
    }

    /// Runs a job for a request in `namespace`, with a fresh budget.
    pub async fn run_job_in_namespace<T: Send + 'static>(
        &self,
        namespace: &str,
        job: impl FnOnce(&Compiler, &Replica) -> Result<T, SubmitError> + Send + 'static,
    ) -> Result<T, SubmitError> {
        let claim = self.memory.claim();
        claim.set_namespace(namespace);
        let lane = Lane::Namespace(namespace.to_owned());
        self.run(lane, namespace, claim, job).await
    }

    /// Runs a job for a submission. All jobs of one submission share its budget and its memory.
    pub(crate) async fn run_submission_job<T: Send + 'static>(
        &self,
        received: &ReceivedSubmission,
        job: impl FnOnce(&Compiler, &Replica) -> Result<T, SubmitError> + Send + 'static,
    ) -> Result<T, SubmitError> {
        let namespace = &received.header.namespace;
        let lane = Lane::Namespace(namespace.clone());
        self.run(lane, namespace, received.memory.clone(), job)
            .await
    }

    async fn run<T: Send + 'static>(
        &self,
        lane: Lane,
        namespace: &str,
        claim: Claim,
        job: impl FnOnce(&Compiler, &Replica) -> Result<T, SubmitError> + Send + 'static,
    ) -> Result<T, SubmitError> {
        let turn = self.lanes.turn(lane.clone()).await;
        let turn = turn.map_err(|_| SubmitError::Internal("this member is stopping".to_owned()))?;
        claim.reserve().await?;
        let (compiler, replica) = (self.compiler().with_claim(&claim), self.replica.clone());
        let compiler = match &lane {
            Lane::Namespace(namespace) => compiler.under_policy(&replica, namespace),
            Lane::Cluster | Lane::Proposals(_) => compiler,
        };
        let sandbox = replica.read(|state| sandbox::of_namespace(state, namespace));
        let budget = claim.budget(&compiler.limits);
        let mut cancel = CancelOnDrop(Some(budget.clone()));
        let task = tokio::task::spawn_blocking(move || {
            // Hold the slot and the memory until the job actually ends, even if it is cancelled.
            let _turn = turn;
            let result = within_budget(&budget, || sandbox.sync_scope(|| job(&compiler, &replica)));
            compiler.check_requested_plugins()?;
            // Prefer the memory claim's error, which says whether to retry. The compiler's error
            // only says where memory ran out.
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
