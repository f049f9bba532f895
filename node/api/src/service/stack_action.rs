//! Derives the action and status that Heat would report for each resource after a stack-wide
//! action, such as a check or a suspend.

use anneal_statemachine::{
    command::{Hook, StackAction},
    row::{LastAction, StackActionResult},
    view::Phase,
};

type ActionAndStatus = (&'static str, &'static str);

/// Returns the Heat action and status to show for a healthy resource after an adopt, check,
/// suspend, resume or snapshot of its stack. Returns `None` after any other stack action.
pub(super) fn inherited_action(last: Option<LastAction>) -> Option<ActionAndStatus> {
    let LastAction {
        action,
        result: end,
        ..
    } = last?;
    match action {
        StackAction::Check if end.is_none() => Some((action.as_str(), "in_progress")),
        StackAction::Adopt
        | StackAction::Check
        | StackAction::Suspend
        | StackAction::Resume
        | StackAction::Snapshot => Some((action.as_str(), "complete")),
        _ => None,
    }
}

/// Adjusts the Heat action and status of an unsettled resource (`own`) to reflect a stack-wide
/// check, suspend or resume. For example, a resource update during a stack suspend is shown as
/// `suspend`.
pub(super) fn during_stack_action(
    last: Option<LastAction>,
    phase: Phase,
    own: ActionAndStatus,
) -> ActionAndStatus {
    match (last.map(|last| last.action), own) {
        // After a check of the stack, show every failed resource as having failed that check, even
        // if the failure happened earlier.
        (Some(StackAction::Check), _) if phase == Phase::Failed => ("check", "failed"),
        // Suspend and resume are implemented as resource updates. Show an unfinished update under
        // the name of the stack's action.
        (Some(action @ (StackAction::Suspend | StackAction::Resume)), ("update", status))
            if status != "complete" =>
        {
            (action.as_str(), status)
        }
        _ => own,
    }
}

/// Returns the action and status of a nested template or group. `phase` is the combined phase of
/// its resources, and `is_new` is set if the latest revision added them.
pub(super) fn container_action(
    last: Option<LastAction>,
    phase: Phase,
    is_new: bool,
) -> ActionAndStatus {
    // After a failure or a cancellation, the remaining work waits for the next request.
    let has_stopped = last.is_some_and(|last| {
        last.result == Some(StackActionResult::Failed) && last.action != StackAction::Check
    });
    let status = match phase {
        Phase::Settled => "complete",
        Phase::Failed | Phase::OnHold => "failed",
        Phase::Waiting | Phase::Ready | Phase::Unwanted if has_stopped => "failed",
        _ => "in_progress",
    };
    if let (Some((action, _)), Phase::Settled) = (inherited_action(last), phase) {
        return (action, status);
    }
    let action = match last.map(|last| last.action) {
        None | Some(StackAction::Create | StackAction::Adopt) => "create",
        Some(StackAction::Delete) => "delete",
        Some(action @ (StackAction::Suspend | StackAction::Resume)) => action.as_str(),
        Some(_) if is_new => "create",
        Some(_) => "update",
    };
    (action, status)
}

/// Returns the action and status of a nested template or group that is waiting at `hook`.
/// `has_update` is set if any of its objects has been updated before.
pub(super) fn action_at_hook(hook: Hook, has_update: bool) -> ActionAndStatus {
    let action = match hook {
        Hook::PreCreate => "init",
        Hook::PostUpdate => "update",
        Hook::PostDelete => "delete",
        Hook::PreUpdate | Hook::PreDelete if has_update => "update",
        Hook::PreUpdate | Hook::PreDelete | Hook::PostCreate => "create",
    };
    (action, "complete")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn last(action: StackAction, end: Option<StackActionResult>) -> Option<LastAction> {
        Some(LastAction {
            action,
            since: 1,
            result: end,
            wall_ms: 0,
        })
    }

    #[test]
    fn healthy_resources_inherit_the_stack_action() {
        let suspended = last(StackAction::Suspend, Some(StackActionResult::Complete));
        assert_eq!(inherited_action(suspended), Some(("suspend", "complete")));
        let checking = last(StackAction::Check, None);
        assert_eq!(inherited_action(checking), Some(("check", "in_progress")));
        assert_eq!(inherited_action(last(StackAction::Update, None)), None);
    }

    #[test]
    fn unfinished_update_is_reported_as_the_suspend_that_caused_it() {
        let suspending = last(StackAction::Suspend, None);
        let during = |phase, own| during_stack_action(suspending, phase, own);
        let running = during(Phase::InFlight, ("update", "in_progress"));
        assert_eq!(running, ("suspend", "in_progress"));
        let earlier = ("update", "complete");
        assert_eq!(during(Phase::Waiting, earlier), earlier);
    }

    #[test]
    fn unfinished_container_fails_with_its_stack() {
        let status = |action, phase| {
            container_action(last(action, Some(StackActionResult::Failed)), phase, false).1
        };
        assert_eq!(status(StackAction::Update, Phase::Ready), "failed");
        assert_eq!(status(StackAction::Update, Phase::InFlight), "in_progress");
        assert_eq!(status(StackAction::Update, Phase::Settled), "complete");
        assert_eq!(status(StackAction::Check, Phase::Ready), "in_progress");
    }

    #[test]
    fn container_reports_update_unless_newly_added() {
        let updated = last(StackAction::Update, None);
        assert_eq!(
            container_action(updated, Phase::Settled, false),
            ("update", "complete")
        );
        assert_eq!(
            container_action(updated, Phase::Failed, true),
            ("create", "failed")
        );
        let suspended = last(StackAction::Suspend, Some(StackActionResult::Complete));
        assert_eq!(
            container_action(suspended, Phase::Settled, false),
            ("suspend", "complete")
        );
        assert_eq!(
            container_action(last(StackAction::Resume, None), Phase::Waiting, false),
            ("resume", "in_progress")
        );
    }
}
