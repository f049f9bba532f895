//! Runs compilations and evaluations within their budget of steps and memory.

use std::sync::Arc;

use anneal_definition::{Budget, Limits};
use anneal_proto::v1;
use tokio::{
    runtime::{Handle, RuntimeFlavor},
    task::block_in_place,
};

use super::{
    error::{InvalidTemplate, SubmitError},
    memory::Claim,
    prepare::Compiler,
};

/// Maximum number of evaluation steps to run on an async worker thread. This many take a few
/// milliseconds.
const INLINE_STEPS: u64 = 50_000;

impl Compiler {
    /// Returns a copy of this compiler whose memory usage is charged to `claim`, the submission's
    /// memory reservation.
    pub(crate) fn with_claim(&self, claim: &Claim) -> Self {
        let limits = Limits {
            memory: claim.allowance(),
            ..Limits::clone(&self.limits)
        };
        Self {
            limits: Arc::new(limits),
            ..self.clone()
        }
    }

    /// Runs `part` with its own limits on steps and memory, so that the rest of the job can
    /// continue even if `part` exhausts them.
    pub(crate) fn on_separate_budget<T>(
        &self,
        part: impl FnOnce() -> Result<T, SubmitError>,
    ) -> Result<T, SubmitError> {
        within_budget(&Budget::child(&self.limits), part)
    }
}

/// Runs the evaluations of a read request from async code, sharing one budget between them.
///
/// Most evaluations are short and run inline. A long evaluation is restarted under
/// `block_in_place`, so that it cannot delay heartbeats.
pub fn evaluate_for_read<T>(job: impl Fn() -> T) -> T {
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

/// Runs `job`, and discards its result if the budget ran out. Such a result may be incomplete,
/// because some code treats a failed evaluation as an unknown value.
pub(crate) fn within_budget<T>(
    budget: &Budget,
    job: impl FnOnce() -> Result<T, SubmitError>,
) -> Result<T, SubmitError> {
    let result = budget.run(job);
    let Some(exhausted) = budget.exhausted() else {
        return result;
    };
    let message = exhausted.to_string();
    match result {
        // Prefer the compiler's own error, which includes the position in the template.
        Err(SubmitError::Invalid(invalid)) => Err(invalid.into()),
        _ => Err(SubmitError::Invalid(InvalidTemplate {
            problems: vec![v1::Problem {
                severity: "error".to_owned(),
                code: anneal_definition::ProblemCode::BudgetExhausted.to_string(),
                message,
                ..Default::default()
            }],
            total: 1,
        })),
    }
}
