//! Runs compilations and other long jobs on blocking threads: in turn, within a budget, and only
//! while their caller waits for the result.

use std::sync::Arc;

use anneal_proto::v1;
use anneal_template::{Budget, Limits};
use tokio::{
    runtime::{Handle, RuntimeFlavor},
    task::block_in_place,
};

use super::{
    lanes::Lane,
    memory::Claim,
    prepare::Compiler,
    receive::Received,
    refusal::{Invalid, Refused},
    submitter::Submitter,
};
use crate::replica::Replica;

/// Steps of an evaluation that may run on an async worker thread: a few milliseconds.
const INLINE_STEPS: u64 = 50_000;

impl Submitter {
    /// Runs a job that the cluster starts by itself, on a budget of its own.
    pub(crate) async fn work<T: Send + 'static>(
        &self,
        job: impl FnOnce(&Compiler, &Replica) -> Result<T, Refused> + Send + 'static,
    ) -> Result<T, Refused> {
        self.run(Lane::Cluster, self.memory.claim(), job).await
    }

    /// Runs a job for a request in `namespace`, on a budget of its own.
    pub(crate) async fn work_in<T: Send + 'static>(
        &self,
        namespace: &str,
        job: impl FnOnce(&Compiler, &Replica) -> Result<T, Refused> + Send + 'static,
    ) -> Result<T, Refused> {
        let claim = self.memory.claim();
        claim.belongs_to(namespace);
        let lane = Lane::Namespace(namespace.to_owned());
        self.run(lane, claim, job).await
    }

    /// Runs a job for a submission. All jobs of one submission share its budget and its memory.
    pub(crate) async fn work_on<T: Send + 'static>(
        &self,
        received: &Received,
        job: impl FnOnce(&Compiler, &Replica) -> Result<T, Refused> + Send + 'static,
    ) -> Result<T, Refused> {
        let lane = Lane::Namespace(received.header.namespace.clone());
        self.run(lane, received.memory.clone(), job).await
    }

    async fn run<T: Send + 'static>(
        &self,
        lane: Lane,
        claim: Claim,
        job: impl FnOnce(&Compiler, &Replica) -> Result<T, Refused> + Send + 'static,
    ) -> Result<T, Refused> {
        let turn = self.lanes.turn(lane).await;
        let turn = turn.map_err(|_| Refused::Internal("this member is stopping".to_owned()))?;
        claim.reserve().await?;
        let (compiler, replica) = (self.compiler().within(&claim), self.replica.clone());
        let budget = claim.budget(&compiler.limits);
        let mut cancel = CancelOnDrop(Some(budget.clone()));
        let worked = tokio::task::spawn_blocking(move || {
            // A cancelled job keeps its turn and its memory until it has really ended.
            let _turn = turn;
            let result = within_budget(&budget, || job(&compiler, &replica));
            // The compiler only reports where memory ran out. The claim knows whether to retry.
            claim.check().and(result)
        });
        let worked = worked.await;
        cancel.0 = None;
        worked.map_err(|error| {
            Refused::Internal(format!(
                "internal error while compiling the submission: {error}"
            ))
        })?
    }
}

impl Compiler {
    /// Returns a compiler that takes its memory from `claim`.
    pub(super) fn within(&self, claim: &Claim) -> Self {
        let limits = Limits {
            memory: claim.allowance(),
            ..Limits::clone(&self.limits)
        };
        Self {
            limits: Arc::new(limits),
            ..self.clone()
        }
    }

    /// Runs a part of a job on a separate budget, so that the job can continue if that part
    /// exhausts it.
    pub(super) fn on_separate_budget<T>(
        &self,
        part: impl FnOnce() -> Result<T, Refused>,
    ) -> Result<T, Refused> {
        within_budget(&Budget::child(&self.limits), part)
    }
}

/// Runs the evaluations of one read request on one budget, from async code.
///
/// Nearly all of them are short. A long one is started again after the runtime has moved its other
/// tasks to another thread, so that it cannot delay heartbeats.
pub(crate) fn evaluate_for_read<T>(job: impl Fn() -> T) -> T {
    let inline = Budget::new(&Limits {
        steps: INLINE_STEPS,
        ..Limits::default()
    });
    let result = inline.run(&job);
    if inline.exhausted().is_none() {
        return result;
    }
    let in_full = || Budget::new(&Limits::default()).run(job);
    match Handle::try_current().map(|runtime| runtime.runtime_flavor()) {
        Ok(RuntimeFlavor::MultiThread) => block_in_place(in_full),
        _ => in_full(),
    }
}

/// Runs `job`, and discards its result if the budget ran out: some code treats a failed evaluation
/// as an unknown value, and would return an incomplete result.
fn within_budget<T>(
    budget: &Budget,
    job: impl FnOnce() -> Result<T, Refused>,
) -> Result<T, Refused> {
    let result = budget.run(job);
    let Some(exhausted) = budget.exhausted() else {
        return result;
    };
    let message = exhausted.to_string();
    match result {
        // The compiler's own report includes the position.
        Err(Refused::Invalid(invalid)) => Err(invalid.into()),
        _ => Err(Refused::Invalid(Invalid {
            problems: vec![v1::Problem {
                severity: "error".to_owned(),
                message,
                ..Default::default()
            }],
            total: 1,
        })),
    }
}

/// Cancels a job when the future that waits for it is dropped, because its client has disconnected
/// or the leadership has ended.
struct CancelOnDrop(Option<Budget>);

impl Drop for CancelOnDrop {
    fn drop(&mut self) {
        if let Some(budget) = &self.0 {
            budget.cancel();
        }
    }
}
