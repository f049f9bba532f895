//! Runs compilations and evaluations within their budget of steps and memory.

use anneal_definition::Budget;
use anneal_proto::v1;

use super::prepare::Compiler;
use crate::submission::error::{InvalidTemplate, SubmitError};

impl Compiler {
    /// Runs `part` with its own limits on steps and memory, so that the rest of the job can
    /// continue even if `part` exhausts them.
    pub fn on_separate_budget<T>(
        &self,
        part: impl FnOnce() -> Result<T, SubmitError>,
    ) -> Result<T, SubmitError> {
        within_budget(&Budget::child(&self.limits), part)
    }
}

/// Runs `job`, and discards its result if the budget ran out. Such a result may be incomplete,
/// because some code treats a failed evaluation as an unknown value.
pub fn within_budget<T>(
    budget: &Budget,
    job: impl FnOnce() -> Result<T, SubmitError>,
) -> Result<T, SubmitError> {
    anneal_provider_core::blocking::assert_may_block();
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
