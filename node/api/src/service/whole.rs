//! What was done to resources as a part of their whole stack, in the words that Heat has for it.

use anneal_statemachine::{command::StackAction, row::LastAction, view::Phase};

type Action = (&'static str, &'static str);

/// What was done to a resource that is as it should be, if its stack was adopted, suspended, woken, looked at or
/// kept as a snapshot last.
pub(super) fn with_stack(last: Option<LastAction>) -> Option<Action> {
    let LastAction { action, end, .. } = last?;
    match action {
        StackAction::Check if end.is_none() => Some((action.word(), "in_progress")),
        StackAction::Adopt
        | StackAction::Check
        | StackAction::Suspend
        | StackAction::Resume
        | StackAction::Snapshot => Some((action.word(), "complete")),
        _ => None,
    }
}

/// What was last done to a resource that stands for others, which are in this phase together. `is_new`: they came with the newest
/// revision.
pub(super) fn of_others(last: Option<LastAction>, phase: Phase, is_new: bool) -> Action {
    let status = match phase {
        Phase::Settled => "complete",
        Phase::Failed | Phase::OnHold => "failed",
        _ => "in_progress",
    };
    if let (Some((action, _)), Phase::Settled) = (with_stack(last), phase) {
        return (action, status);
    }
    let action = match last.map(|last| last.action) {
        None | Some(StackAction::Create | StackAction::Adopt) => "create",
        Some(StackAction::Delete) => "delete",
        Some(_) if is_new => "create",
        Some(_) => "update",
    };
    (action, status)
}

#[cfg(test)]
mod tests {
    use anneal_statemachine::row::End;

    use super::*;

    fn last(action: StackAction, end: Option<End>) -> Option<LastAction> {
        Some(LastAction {
            action,
            since: 1,
            end,
            wall_ms: 0,
        })
    }

    #[test]
    fn what_is_done_to_the_stack_is_done_to_what_is_well_in_it() {
        let slept = last(StackAction::Suspend, Some(End::Complete));
        assert_eq!(with_stack(slept), Some(("suspend", "complete")));
        let looks = last(StackAction::Check, None);
        assert_eq!(with_stack(looks), Some(("check", "in_progress")));
        assert_eq!(with_stack(last(StackAction::Update, None)), None);
    }

    #[test]
    fn what_stands_for_others_is_updated_with_its_stack_unless_it_is_new() {
        let updated = last(StackAction::Update, None);
        assert_eq!(
            of_others(updated, Phase::Settled, false),
            ("update", "complete")
        );
        assert_eq!(
            of_others(updated, Phase::Failed, true),
            ("create", "failed")
        );
        let slept = last(StackAction::Suspend, Some(End::Complete));
        assert_eq!(
            of_others(slept, Phase::Settled, false),
            ("suspend", "complete")
        );
    }
}
