//! Keeps a plan from storing the role with which it was planned.
//!
//! A configuration may name the plan role on purpose, so the role's name in an argument is only a
//! suspicion. The plan is then repeated as if the apply role had read the data sources. An argument
//! that differs holds the caller's identity, whatever functions and data sources it has passed.

use std::cell::{Cell, RefCell};

use anneal_definition::Compiled;
use anneal_planner::{Purpose, SubmitError};
use anneal_policy::Approval;
use anneal_proto::conflict::{Conflict, ConflictCode};
use anneal_tf_plan::{Context, Options, PlannedChanges, State};
use anneal_tf_syntax::{Diagnostic, has_errors};

use super::changes::Changes;
use super::{Run, Session};
use crate::data_sources::Recorder;
use crate::plan_user::LocalFiles;
use crate::record::Record;
use crate::stored_identity::Caller;

/// Maximum number of arguments that a message names, so that the message stays readable.
const MAX_NAMED_ARGUMENTS: usize = 5;

/// The inputs with which a plan is repeated.
pub(super) struct Repetition<'a> {
    pub(super) session: &'a Session<'a>,
    pub(super) recorder: &'a Recorder<'a>,
    pub(super) options: &'a Options,
    pub(super) state: &'a State,
    pub(super) record: &'a Record,
}

impl Run<'_> {
    /// Adds a conflict for each plan role that `changes` would store. Returns warnings instead if the
    /// plan is only displayed, and an apply would plan with its own role.
    pub(super) fn check_plan_role(
        &self,
        inputs: &Repetition<'_>,
        plan: &PlannedChanges,
        changes: Option<&Changes>,
    ) -> Result<Vec<Diagnostic>, SubmitError> {
        let settings = self.configuration;
        // An apply replays the reads of a preview that has passed this check.
        let is_checked = matches!(self.request.purpose, Purpose::Preview)
            && !(settings.destroy || settings.pushes_state() || self.import.is_some());
        let compiled = changes.and_then(|it| it.compiled.as_ref());
        let (Some(late), Some(compiled), true) = (self.late, compiled, is_checked) else {
            return Ok(Vec::new());
        };
        let mut warnings = Vec::new();
        for identity in late.runs().plan_identities(self.request)? {
            let Some(caller) = Caller::find(&identity, plan) else {
                continue;
            };
            let suspects = caller.suspects(plan, compiled);
            if suspects.is_empty() {
                continue;
            }
            let as_apply = self.compile_as_apply(inputs, &caller);
            let stored = caller.confirm(suspects, as_apply.as_ref());
            if stored.is_empty() {
                continue;
            }
            let arguments = list(&stored);
            let (plan_role, apply_role) = (identity.plan_role(), identity.apply_role());
            let pin = format!("pin {arguments} to the intended identity, such as {apply_role}");
            if settings.is_discarded && self.request.policy.approval == Approval::None {
                let summary = format!(
                    "this plan shows its own role {plan_role} in {arguments}, where `anneal apply` \
                     stores {apply_role}"
                );
                let detail = format!("To make plans and applies agree, {pin}.");
                warnings.push(Diagnostic::warning(summary).with_detail(detail));
            } else {
                let fact = format!(
                    "the plan would store its own role {plan_role}, which {} reports as the caller",
                    caller.source()
                );
                let conflict = Conflict::new(ConflictCode::PlanRoleStored, fact, pin);
                self.conflicts.borrow_mut().push(conflict.unacceptable());
            }
        }
        Ok(warnings)
    }

    /// Returns the definitions of a plan whose data sources report the apply role, or `None` if that
    /// plan fails. **The plan still has only the tokens of plans.**
    fn compile_as_apply(&self, inputs: &Repetition<'_>, caller: &Caller<'_>) -> Option<Compiled> {
        let recorder = Recorder {
            reviewed: &inputs.record.run.data_sources,
            substitutes: Some(caller.results_as_apply()),
            edited_files: self.directory.edited_files(),
            local_files: LocalFiles::of(self.request, self.host_directory),
            has_failed_call: Cell::default(),
            results: RefCell::default(),
            needs_second_read: Cell::default(),
            ..*inputs.recorder
        };
        let context = Context {
            providers: &recorder,
            ..inputs.session.context
        };
        let (plan, diagnostics) = anneal_tf_plan::plan(context, inputs.options, inputs.state);
        let mut plan = plan.filter(|_| !has_errors(&diagnostics))?;
        let changes = self.compile(inputs.session, &mut plan, inputs.record);
        changes.ok()?.compiled
    }
}

fn list(arguments: &[String]) -> String {
    let named = arguments[..arguments.len().min(MAX_NAMED_ARGUMENTS)].join(", ");
    match arguments.len().saturating_sub(MAX_NAMED_ARGUMENTS) {
        0 => named,
        more => format!("{named} and {more} more"),
    }
}
