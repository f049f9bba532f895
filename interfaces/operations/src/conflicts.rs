//! Stops a command whose plan has a conflict, unless the user can accept the conflict.
//!
//! Only the answer to a question accepts a conflict. An approval that was given before the conflict
//! was shown does not: `--yes`, or a single answer for all roots of a repository.

use anneal_client::conflict::Conflict;
use anneal_client::v1;
use anneal_report::exit::{Failure, Outcome};
use anneal_report::text::printable;

use crate::context::Context;
use crate::options::Execution;
use crate::terminal::Notice;

/// Fails with every fact and its way out, if there are any `conflicts`.
pub fn refuse(conflicts: &[Conflict]) -> Outcome {
    failure(conflicts).map_or(Ok(()), Err)
}

pub(crate) fn failure(conflicts: &[Conflict]) -> Option<Failure> {
    let (first, others) = conflicts.split_first()?;
    let mut hint = printable(&first.way_out).into_owned();
    for other in others {
        let text = format!("\nerror: {other}\n  {}", other.way_out);
        hint.push_str(&printable(&text));
    }
    let message = format!("{}; nothing was changed", printable(&first.to_string()));
    Some(Failure::with_hint(message, hint))
}

/// Fails unless the command will ask the user, who may accept all `conflicts`.
pub(crate) fn require_person(
    ctx: &Context<'_>,
    execution: Execution,
    conflicts: &[Conflict],
) -> Outcome {
    let is_interactive = ctx
        .compatible
        .is_none_or(|mode| mode.allows_input && !mode.streams_messages);
    let can_ask =
        !execution.is_approved && !ctx.is_json() && is_interactive && ctx.terminal.is_attended();
    if can_ask && conflicts.iter().all(|conflict| conflict.is_acceptable) {
        return Ok(());
    }
    refuse(conflicts)
}

/// Shows the conflicts among the `warnings` of a plan, or fails as [`require_person`] does. Returns
/// their codes. Unless there are none, the caller must ask its question next, even if the plan
/// changes nothing.
pub(crate) fn present(
    ctx: &Context<'_>,
    execution: Execution,
    warnings: &[v1::Problem],
) -> Outcome<Vec<String>> {
    let conflicts = Conflict::among(warnings);
    if conflicts.is_empty() {
        return Ok(Vec::new());
    }
    require_person(ctx, execution, &conflicts)?;
    let shown = Vec::from_iter(warnings.iter().filter(|it| it.is_conflict()).cloned());
    ctx.notify(Notice::PlanWarnings(&shown));
    Ok(conflicts.into_iter().map(|it| it.code).collect())
}

/// Returns whether the plan with `summary` has a conflict. No answer about its stack may be recorded
/// before the user has seen that conflict.
pub(crate) fn are_in(summary: &v1::PreviewSummary) -> bool {
    summary.warnings.iter().any(v1::Problem::is_conflict)
}

/// Returns the `warnings` of a plan that neither [`present`] nor [`refuse`] will report.
pub(crate) fn other_warnings(warnings: &[v1::Problem]) -> Vec<v1::Problem> {
    let others = warnings.iter().filter(|it| !it.is_conflict());
    others.cloned().collect()
}
