//! Scenario syntax for consent and approvals.

use anneal_statemachine::command::{
    Approval, Change, ChangeStack, CommandKind, CommitStaged, Consent, Directive, PlanItem,
    PlanPermits, PlannedHome, Refresh, Sender, StagePart,
};
use anneal_statemachine::digest::blob_digest;
use anneal_statemachine::id::{InstanceId, Revision, StackId};
use anneal_statemachine::row::ActionSet;

use super::runner::ScenarioRunner;
use super::script::difference;

fn instances(list: &str) -> Vec<InstanceId> {
    let ids = list.split(',').filter(|id| !id.is_empty());
    ids.map(|id| InstanceId(id.parse().expect("the instance id should be a number")))
        .collect()
}

/// Parses `NAME:ACTION+ACTION`. `recreateN`, `restoreN`, `forgetN` and `taintN` are directives for
/// instance `N`, or for a recorded object if `N` is 0. `refreshN@INDEX` is a read of instance `N`
/// whose last change was at `INDEX`.
fn plan_item(text: &str) -> PlanItem {
    let (name, actions) = text.split_once(':').expect("an item should list actions");
    let mut item = PlanItem::new(name, ActionSet::NONE);
    for action in actions.split('+') {
        item.actions = item.actions
            | match action {
                "create" => ActionSet::CREATE,
                "update" => ActionSet::UPDATE,
                "replace" => ActionSet::REPLACE,
                "delete" => ActionSet::DELETE,
                other if other.starts_with("refresh") => {
                    let (id, index) = (other["refresh".len()..].split_once('@'))
                        .expect("the read should have a log index");
                    item.refresh = Some(Box::new(Refresh {
                        instance: instances(id)[0],
                        last_change: index.parse().expect("the index should be a number"),
                        values: Vec::new(),
                        private: Some("state".into()),
                    }));
                    ActionSet::NONE
                }
                other if other.starts_with("restore") => {
                    let id = instances(&other["restore".len()..])[0];
                    item.directive = Some((id, Directive::Restore));
                    ActionSet::NONE
                }
                other if other.starts_with("forget") => {
                    let id = instances(&other["forget".len()..])[0];
                    item.directive = Some((id, Directive::Forget));
                    ActionSet::NONE
                }
                other if other.starts_with("taint") => {
                    let id = instances(&other["taint".len()..])[0];
                    item.directive = Some((id, Directive::Taint));
                    ActionSet::NONE
                }
                other => {
                    let id = other
                        .strip_prefix("recreate")
                        .expect("the action should be known");
                    item.directive = Some((instances(id)[0], Directive::Recreate));
                    ActionSet::CREATE
                }
            };
    }
    item
}

/// Marks the Terraform plan in `consent` as planned on `host`, with new files.
pub(crate) fn set_home(consent: &mut Consent, host: &str) {
    let Consent::Permits(plan) = consent else {
        panic!("`home=` should follow `tf=`");
    };
    plan.configuration.get_or_insert_default().home = Some(PlannedHome {
        host: host.into(),
        upload: Some(blob_digest(host.as_bytes())),
    });
}

/// Parses a scenario argument that specifies which destructive actions a change may perform.
///
/// A change without such an argument is a user's whole template. `heat`, `open_flow` and `flow_map`
/// name other senders. `patch` permits only what the change itself causes, `scaling` only removals,
/// and `withheld` no destructive action. `permits=ITEMS` is a template's plan, and `tf=ITEMS` is a
/// Terraform plan. `unnamed` is a user's rollback that names no revision.
///
/// The plans of feature level 2 are `plan=INSTANCES`, which allows destroying the listed instances,
/// and `replace=INSTANCES`, which forces their replacement.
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
        (kind @ ("permits" | "tf"), list) => Some(Consent::Permits(Box::new(PlanPermits {
            items: list.split_terminator(',').map(plan_item).collect(),
            configuration: (kind == "tf").then(Default::default),
            template_order: Vec::new(),
            is_from_heat: false,
        }))),
        ("patch", _) => Some(Consent::Submission),
        ("unnamed", _) => Some(Consent::Rollback),
        ("heat", _) => Some(Consent::Template(Sender::Heat)),
        ("open_flow", _) => Some(Consent::Template(Sender::OpenFlow)),
        ("flow_map", _) => Some(Consent::Template(Sender::FlowMap)),
        ("scaling", _) => Some(Consent::Removals),
        ("withheld", _) => Some(Consent::Withheld),
        _ => None,
    }
}

/// Returns the commands of an update that sends its resources and its plan in a staged part.
pub(crate) fn staged_update(
    runner: &mut ScenarioRunner,
    base: Revision,
    words: &[&str],
) -> [CommandKind; 2] {
    let mut difference = difference(runner.unplanned_consent(), words);
    let stage = runner.request();
    let part = StagePart {
        stage,
        part: 0,
        stack: None,
        set: std::mem::take(&mut difference.set),
        remove: std::mem::take(&mut difference.remove),
        plan: match &mut difference.consent {
            Consent::Permits(plan) => std::mem::take(&mut plan.items),
            _ => Vec::new(),
        },
    };
    let change = ChangeStack {
        request: runner.request(),
        namespace: "default".into(),
        name: "demo".into(),
        author: None,
        change: Change::Update { base, difference },
        credentials: None,
    };
    let commit = CommitStaged {
        stage,
        parts: 1,
        change,
    };
    [
        CommandKind::StagePart(part),
        CommandKind::CommitStaged(commit),
    ]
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
