//! Records where a user's change begins and what it has destroyed. These records limit the change's
//! rollback; see [`undoable`](crate::permit::inherit::undoable).

use crate::command::{Consent, DeletionPolicy, Difference, Sender, StackAction};
use crate::context::ApplyContext;
use crate::id::{InstanceId, ResourceId, Revision, StackId};
use crate::level::Feature;
use crate::permit::includes_successor;
use crate::rules::legacy;
use crate::state::State;

/// How a change gives up an object.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Loss {
    /// The deletion is assigned. Waiting for the result would miss a call that outlasts the change.
    Deleted,
    /// The instance is forgotten. A rollback cannot return to that object, and a create that returns
    /// existing objects may have made the successor the same object.
    Retained,
}

/// Updates the stack's permits for a new revision or an unchanged submission.
pub(super) fn begin_change(
    context: &mut ApplyContext<'_>,
    id: StackId,
    difference: &Difference,
    is_rollback: bool,
) {
    let consent = &difference.consent;
    let is_by_user = difference.is_user_submission() && context.action != StackAction::Expand;
    let is_from_heat = consent.is_from_heat();
    let undoes_change = *consent == Consent::Rollback
        || (is_rollback && is_from_heat && context.action != StackAction::Restore);
    let starts_change = is_rollback || (is_by_user && !continues_flow_run(context, id, consent));
    let renews_failed = if context.state.has(Feature::WholeTemplates) {
        consent.covers_earlier_work()
    } else {
        is_by_user && *consent == Consent::Submission
    };
    let last_instance = InstanceId(context.state.cluster.last_instance);
    let row = context.edit_stack(id);
    row.permits.renews_failed = renews_failed;
    row.permits.is_fully_permitted &= matches!(consent, Consent::Submission | Consent::Template(_));
    if undoes_change {
        row.permits.is_undoing = true;
    } else if starts_change {
        // Below feature level 4, restoring a snapshot undoes changes, and may destroy no object.
        row.permits.is_undoing = is_rollback && *consent == Consent::Withheld;
        row.permits.undo_to = row.revision;
        row.permits.last_earlier_instance = last_instance;
        row.permits.is_from_heat = is_from_heat;
    }
}

/// Returns whether a revision adds steps to the current run of a Python flow. The revisions of
/// one run are one change, and are undone together.
fn continues_flow_run(context: &ApplyContext<'_>, id: StackId, consent: &Consent) -> bool {
    let sender = if context.state.has(Feature::WholeTemplates) {
        consent.sender()
    } else {
        legacy::flow_sender(context, id)
    };
    let stack = context.state.stack(id);
    let has_ended = stack.row.stop.is_some() || stack.row.paused || stack.counts.failed > 0;
    // A map never starts a run, even if its revision is committed just after a step has failed.
    !stack.row.permits.is_undoing
        && (sender == Some(Sender::FlowMap) || (sender == Some(Sender::OpenFlow) && !has_ended))
}

/// Makes a rollback keep the successor of an older stateful object that the change gives up, because
/// the successor may hold the only copy of the data.
pub(super) fn record_loss(context: &mut ApplyContext<'_>, id: InstanceId, loss: Loss) {
    if !has_earlier_data(context.state, id) {
        return;
    }
    if !context.state.has(Feature::CompleteRollbacks) {
        return legacy::record_loss(context, id, loss);
    }
    let owner = context.state.instance(id).row.resource;
    let resource = context.state.resource(owner);
    if resource.definition().is_some() {
        let undo_to = context.state.stack(resource.row.stack).row.permits.undo_to;
        set_replaced_in(context, owner, undo_to.next());
    }
}

/// Makes a later rollback without a plan hold the destruction of every existing stateful object.
pub(super) fn spare_existing_objects(context: &mut ApplyContext<'_>, id: StackId) {
    let last_instance = InstanceId(context.state.cluster.last_instance);
    if context.state.stack(id).row.permits.last_earlier_instance < last_instance {
        context.edit_stack(id).permits.last_earlier_instance = last_instance;
    }
}

/// Carries the record of [`record_loss`] over to a resource's new name.
pub(super) fn move_loss(context: &mut ApplyContext<'_>, from: ResourceId, to: ResourceId) {
    let revision = context.state.resource(from).row.replaced_in;
    set_replaced_in(context, to, revision);
}

fn set_replaced_in(context: &mut ApplyContext<'_>, id: ResourceId, revision: Revision) {
    if context.state.resource(id).row.replaced_in != revision {
        let extras = &mut context.state.resource_mut(id).row.extras;
        extras.edit(|extras| extras.replaced_in = revision);
        context.touch_resource(id);
    }
}

/// Returns whether the instance holds data from before a change that a rollback may still undo. A
/// worker's step is exempt, because a flow's rollback undoes every step that the run completed.
fn has_earlier_data(state: &State, id: InstanceId) -> bool {
    let stack = &state.stack(state.stack_of(id)).row;
    stack.semantics().rolls_back_without_plan
        && !stack.permits.is_undoing
        && (id <= stack.permits.last_earlier_instance || state.instance(id).row.consent.is_imported)
        && includes_successor(state, id)
        && !state.is_worker_call(id)
}

/// Returns whether the change that a rollback undoes has deleted, or may still delete, an object
/// that the resource had before that change.
pub(super) fn had_deletable_object(state: &State, id: ResourceId) -> bool {
    let resource = state.resource(id);
    let stack = state.stack(resource.row.stack);
    let mut undone = (stack.history).range(stack.row.permits.undo_to.next()..);
    let before = undone.find_map(|(_, record)| record.items.get(&resource.row.name));
    let is_reference = |current| state.instance(current).row.traits.is_reference();
    !resource.current.is_some_and(is_reference)
        && before.and_then(Option::as_deref).is_some_and(|before| {
            let deletion = before.policy.as_deref().map(|policy| policy.deletion);
            before.definition.is_some()
                && !before.had_no_object
                && deletion != Some(DeletionPolicy::Retain)
        })
}
