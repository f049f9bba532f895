//! Report: what engines did is judged against the assignment that stands, and against what is desired
//! by now. A report with an older token changes nothing, except that a physical id in it is kept.

mod done;
mod failed;
mod late;
mod looked;

use crate::command::{ActionResult, ErrorClass, Hook, ReportItem, ReportedScope};
use crate::context::ApplyContext;
use crate::event::{Begun, EventKind};
use crate::id::{InstanceId, ResourceId, Subject, Text};
use crate::level::Feature;
use crate::message::Message;
use crate::outcome::{Judgement, Outcome};
use crate::row::{Action, AssignmentRow, Observed};
use crate::rules::failure::Count;
use crate::rules::yielding::first_irreplaceable;
use crate::view::begun;

impl ApplyContext<'_> {
    pub(crate) fn report(&mut self, items: Vec<ReportItem>) -> Outcome {
        let mut judgements = Vec::with_capacity(items.len());
        for item in items {
            judgements.push(self.judge(item));
            self.reported = ReportedScope::default();
            // The next item may stand on this one: a chunk reports in order.
            self.apply_rules();
        }
        Outcome::Reported(judgements)
    }

    fn judge(&mut self, item: ReportItem) -> Judgement {
        let ReportItem {
            instance: id,
            token,
            engine,
            result,
            id_scope,
        } = item;
        self.accept_scope(id_scope);
        let Some(instance) = self.state.instances.get(&id) else {
            return self.late_for_forgotten(id, result);
        };
        let current = instance.row.assignment.as_deref();
        let Some(assignment) =
            current.filter(|current| current.token == token && current.engine == engine)
        else {
            return self.late_for_known(id, result);
        };
        let assignment = assignment.clone();
        self.set_id_scope(id, self.reported.scope);
        self.begun = self.begun_by(id);
        match result {
            ActionResult::LatePhysicalId { .. } => {
                self.begun = None;
                return self.late_for_known(id, result);
            }
            result => self.conclude(id, &assignment, result),
        }
        self.begun = None;
        Judgement::Counts
    }

    /// Notes the scope of the report that is judged next, and stores the scope that the engine
    /// computed for an unscoped holder of the same id.
    fn accept_scope(&mut self, reported: ReportedScope) {
        if !self.state.has(Feature::IdsAreScoped) {
            return;
        }
        self.reported = reported;
        if let Some((holder, scope)) = reported.unscoped_holder
            && let Some(instance) = self.state.instances.get(&holder)
            && !instance.row.id_scope.is_scoped()
        {
            self.set_id_scope(holder, scope);
        }
    }

    /// When the action began that an engine reports on, if events tell that.
    fn begun_by(&self, id: InstanceId) -> Option<(InstanceId, ResourceId, Begun)> {
        if !self.state.has(Feature::EventsTellBeginnings) {
            return None;
        }
        let row = &self.state.instance(id).row;
        let begun = begun(self.state, id, self.stamp)?;
        let begun = match row.awaits {
            // It was told when it began to wait.
            Some(_) => Begun { index: 0, ..begun },
            None => begun,
        };
        (begun.index < self.index).then_some((id, row.resource, begun))
    }

    fn conclude(&mut self, id: InstanceId, assignment: &AssignmentRow, result: ActionResult) {
        if matches!(result, ActionResult::Failed(_)) {
            self.signals_are_known(id, assignment);
        }
        match (assignment.action, result) {
            (Action::Create | Action::Update, ActionResult::Done(done)) => {
                self.made(id, assignment, done)
            }
            (Action::Delete, ActionResult::Done(done)) => self.deleted(id, done.remark),
            (Action::Delete, ActionResult::Gone) => self.deleted(id, None),
            (Action::Update, ActionResult::Gone) => self.gone(id),
            (
                Action::Update,
                ActionResult::NeedsReplace {
                    because,
                    may_share_name,
                    along,
                },
            ) => self.needs_replace(id, assignment, &because, may_share_name, &along),
            (
                Action::Create,
                ActionResult::Conflict {
                    message,
                    physical_id,
                },
            ) => self.create_conflicts(id, assignment, message, physical_id),
            (Action::Look, ActionResult::Looked(looked)) => self.looked(id, assignment, looked),
            (_, ActionResult::Declined { reason }) => self.declined(id, assignment, &reason),
            (Action::Look, ActionResult::Failed(failure)) => {
                self.look_failed(id, failed::count(&failure))
            }
            (_, ActionResult::Failed(failure)) => self.failed(id, assignment, failure),
            (
                _,
                ActionResult::NoVerdict {
                    message,
                    physical_id,
                },
            ) => self.no_verdict(id, assignment, Message::external(&message), physical_id),
            // An answer that does not fit the action is no verdict.
            (_, other) => {
                let result = kind(&other).into();
                let message = Message::UnexpectedResult { result };
                let physical_id = other.physical_id().cloned();
                self.no_verdict(id, assignment, message, physical_id);
            }
        }
    }

    fn deleted(&mut self, id: InstanceId, remark: Option<Text>) {
        let message = Message::InstanceDeleted { remark };
        self.emit_instance(id, EventKind::InstanceDeleted, message);
        self.note_predecessor(id);
        let row = &self.state.instance(id).row;
        let (owner, physical_id) = (row.resource, row.physical_id.clone());
        let is_last = row.is_current() && self.state.resource(owner).definition().is_none();
        if is_last && self.reach_hook_after(owner, Hook::PostDelete) {
            // Nothing that it required goes before somebody clears the hook.
            return self.edit(id, |row| {
                row.assignment = None;
                row.effect = None;
            });
        }
        self.forget(id);
        self.doubt_successor(owner, physical_id.as_ref());
    }

    /// Nothing was there: it is forgotten, and what is made next is a new instance.
    fn gone(&mut self, id: InstanceId) {
        self.emit_instance(id, EventKind::Gone, Message::GoneBeforeUpdate);
        self.forget(id);
    }

    /// Nothing was changed: a successor is made, unless something else is desired by now.
    fn needs_replace(
        &mut self,
        id: InstanceId,
        assignment: &AssignmentRow,
        because: &Text,
        may_share_name: bool,
        along: &[InstanceId],
    ) {
        self.edit(id, |row| {
            row.assignment = None;
            row.effect = None;
        });
        self.set_requires(id, assignment.requires_before.clone());
        let owner = self.state.instance(id).row.resource;
        let resource = self.state.resource(owner);
        let wanted = self.state.wanted(id)
            && resource.unsettled == 0
            && resource.definition() == Some(assignment.definition)
            && self.state.instance(id).row.observed != Observed::Absent;
        if !wanted {
            return;
        }
        let stack = self.state.stack(resource.row.stack);
        let policy = resource.policy();
        let protect = stack.row.options.protect || policy.is_some_and(|policy| policy.protect);
        let restricted = policy.is_some_and(|policy| policy.restricted.replace);
        let reason = because.clone();
        let refusal = if restricted {
            let action = "replace".into();
            Some(Message::ActionRestricted { action })
        } else if protect {
            Some(Message::ReplacementProtected { reason })
        } else {
            first_irreplaceable(self.state, along).map(|name| Message::DependentProtected {
                dependent: name.clone(),
                reason,
            })
        };
        if let Some(message) = refusal {
            let failure = Count::new(ErrorClass::Permanent, message);
            self.count_failure(Subject::Resource(owner), failure);
        } else {
            self.replace(owner, Message::external(because), may_share_name);
            self.take_along(id, along);
        }
    }

    /// Never begun: all is as before the assignment. A create that was taken for lost stays unknown, since only a look ends
    /// that; and the look is told what it was to make, or there is nothing to look by.
    fn declined(&mut self, id: InstanceId, assignment: &AssignmentRow, reason: &Text) {
        let first_attempt = |row: &crate::row::InstanceRow| {
            let key = row.effect.as_ref().map(|effect| effect.key);
            key == Some(assignment.token.0) && assignment.action != Action::Look
        };
        let over_ms = self
            .state
            .has(Feature::DeclinedCallIsOver)
            .then(|| self.calls_are_over_ms());
        self.edit(id, |row| {
            let looked_for = assignment.action == Action::Create && row.is_unknown();
            if first_attempt(row) && !looked_for {
                row.effect = None;
            }
            if let (Some(effect), Some(over_ms)) = (&mut row.effect, over_ms) {
                effect.not_after_ms = effect.not_after_ms.min(over_ms);
            }
            if assignment.first_delete {
                row.delete_begun = false;
            }
            row.assignment = None;
        });
        match assignment.action {
            Action::Create => self.create_left_nothing(id),
            Action::Update => self.set_requires(id, assignment.requires_before.clone()),
            Action::Delete => self.join_requirers(id, &assignment.cut),
            Action::Look => {}
        }
        self.emit_instance(id, EventKind::Declined, Message::external(reason));
    }

    /// Undoes [`ApplyContext::cut_requirers`] for those that are still there.
    fn join_requirers(&mut self, id: InstanceId, requirers: &[InstanceId]) {
        for requirer in requirers {
            let Some(instance) = self.state.instances.get(requirer) else {
                continue;
            };
            let mut requires = instance.row.requires.to_vec();
            if let Err(at) = requires.binary_search(&id) {
                requires.insert(at, id);
            }
            self.set_requires(*requirer, requires.into());
        }
    }

    /// A create that left nothing behind requires nothing; unless an earlier attempt may have.
    fn create_left_nothing(&mut self, id: InstanceId) {
        if !self.state.instance(id).row.is_unknown() {
            self.set_requires(id, Box::default());
        }
    }
}

/// Names a result for [`Message::UnexpectedResult`]. The names are stored, and must not change.
fn kind(result: &ActionResult) -> &'static str {
    match result {
        ActionResult::Done(_) => "done",
        ActionResult::NeedsReplace { .. } => "needs replace",
        ActionResult::Declined { .. } => "declined",
        ActionResult::Failed(_) => "failed",
        ActionResult::NoVerdict { .. } => "no verdict",
        ActionResult::Looked(_) => "looked",
        ActionResult::Gone => "gone",
        ActionResult::Conflict { .. } => "conflict",
        ActionResult::LatePhysicalId { .. } => "late physical id",
    }
}
