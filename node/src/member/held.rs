//! Describes the actions that are held for approval, for the `approval_required` alarm.

use anneal_statemachine::{StateMachine, id::InstanceId, outcome::HoldReason};

/// Maximum number of held actions that the alarm describes individually.
const MAX_DESCRIBED: usize = 3;

/// Returns the text of the alarm about actions that await approval, or `None` if no action does.
/// Provider messages are left out, because they could contain secrets.
pub(super) fn describe_held(state: &StateMachine) -> Option<String> {
    let (mut total, mut described) = (0, Vec::new());
    for stack in state.stacks().filter(|stack| stack.held > 0) {
        total += stack.held;
        let held = state.held_after(stack.id, InstanceId(0));
        let held = held.take(MAX_DESCRIBED - described.len());
        described.extend(held.filter_map(|(id, reason)| {
            let resource = state.resource_brief(state.instance(id)?.row.resource)?.name;
            let (action, cause) = (reason.action(), cause(&reason));
            let (namespace, stack) = (&stack.row.namespace, &stack.row.name);
            Some(format!(
                "{action} {resource} in {namespace}/{stack} ({cause})"
            ))
        }));
    }
    let more = match total - described.len() {
        0 => String::new(),
        more => format!(", and {more} more"),
    };
    let described = described.join(", ");
    (total > 0).then(|| {
        format!("held for approval: {described}{more}. Review with `anneal stack approve STACK`")
    })
}

fn cause(reason: &HoldReason) -> String {
    match reason {
        HoldReason::Replacement {
            trigger: Some(trigger),
            ..
        } => format!("{trigger} drifted, or Anneal changed it without a plan"),
        HoldReason::Replacement { .. }
        | HoldReason::Deletion
        | HoldReason::Creation
        | HoldReason::Update { .. } => "no plan included this action".to_owned(),
        HoldReason::Cascade(dependency) => format!("{dependency} is being replaced"),
        HoldReason::Missing | HoldReason::Vanished => {
            "the provider cannot find the object".to_owned()
        }
        HoldReason::Protected => "the object is protected".to_owned(),
        HoldReason::MassVanish => {
            "many objects vanished at once, so recreating them needs approval".to_owned()
        }
        HoldReason::EditedFile { .. } => "the repair may deploy an edited file".to_owned(),
        HoldReason::RecurringDrift => "the drift keeps returning after each repair".to_owned(),
    }
}
