//! Scenario syntax for consent and approvals.

use anneal_statemachine::command::{Approval, CommandKind, Consent};
use anneal_statemachine::id::{InstanceId, StackId};

use super::runner::ScenarioRunner;

fn instances(list: &str) -> Vec<InstanceId> {
    let ids = list.split(',').filter(|id| !id.is_empty());
    ids.map(|id| InstanceId(id.parse().expect("the instance id should be a number")))
        .collect()
}

/// Parses a scenario argument that specifies which destructive actions a change may perform.
///
/// `plan=INSTANCES` allows destroying the listed instances, and `replace=INSTANCES` forces their
/// replacement. `scaling` allows only removals. `withheld` approves no destructive action.
pub(crate) fn parse(word: &str) -> Option<Consent> {
    let plan = |destroy, replace| Consent::Plan {
        approval: Approval {
            destroy: instances(destroy),
            repair: Vec::new(),
        },
        replace: instances(replace),
    };
    match word.split_once('=').unwrap_or((word, "")) {
        ("plan", list) => Some(plan(list, "")),
        ("replace", list) => Some(plan("", list)),
        ("scaling", _) => Some(Consent::Removals),
        ("withheld", _) => Some(Consent::Withheld),
        _ => None,
    }
}

/// Runs `approve INSTANCES`, which permits their destruction, or `approve repair INSTANCES`.
pub(crate) fn approve(runner: &mut ScenarioRunner, stack: StackId, words: &[&str]) -> Vec<String> {
    let mut approval = Approval::default();
    match words {
        ["repair", list] => approval.repair = instances(list),
        _ => approval.destroy = instances(words[0]),
    }
    let request = runner.request();
    runner.apply(CommandKind::Approve {
        request,
        stack,
        approval,
    })
}

/// Prints the stack's status, the resource that blocks the stack, and the held actions.
pub(crate) fn show_held(runner: &ScenarioRunner, stack: StackId) -> Vec<String> {
    let machine = &runner.machine;
    let view = machine.stack(stack).expect("the stack should exist");
    let blocker = machine.blocking_resource(stack);
    let blocker = blocker.and_then(|(id, _)| machine.resource(id));
    let blocker = blocker.map_or(String::new(), |it| format!(", blocked by {}", it.name));
    let summary = format!("{}{blocker}, {} held", view.status.as_str(), view.held);
    let held = machine.held_after(stack, InstanceId(0));
    let held = held.map(|(id, reason)| format!("instance {id}: {}", reason.action()));
    std::iter::once(summary).chain(held).collect()
}
