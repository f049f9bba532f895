//! Sample commands and rows for the golden tests. The samples cover whole templates, rollbacks and
//! unproven leftovers at feature level 4.

use anneal_statemachine::{
    command::{
        ActionResult, Change, CommandKind, Consent, Difference, ErrorClass, Failure, PlanPermits,
        Sender,
    },
    id::{InstanceId, ResourceId, Revision, StackId},
    row::{ActionSet, Grant, GrantSource, PendingStep, RowKey, RowValue},
};

use super::commands::change;
use super::permits::report;
use super::{Sample, rows, sample};

pub(super) fn commands() -> Vec<(&'static str, CommandKind)> {
    let update = |consent| {
        CommandKind::ChangeStack(change(Change::Update {
            base: Revision(4),
            difference: Difference::new(consent),
        }))
    };
    let template = |sender| update(Consent::Template(sender));
    let plan = PlanPermits {
        is_from_heat: true,
        ..PlanPermits::default()
    };
    let planned_deletion = CommandKind::ChangeStack(change(Change::Delete {
        base: Some(Revision(4)),
        is_planned: true,
    }));
    let failure = Failure {
        class: ErrorClass::Permanent,
        before_effect: false,
        partially_applied: true,
        message: "exit code 127".into(),
        retry_after_ms: None,
        physical_id: Some("site".into()),
        partial_object: None,
        is_unproven: true,
    };
    vec![
        ("template_from_user", template(Sender::User)),
        ("template_from_heat", template(Sender::Heat)),
        ("template_from_open_flow", template(Sender::OpenFlow)),
        ("template_from_flow_map", template(Sender::FlowMap)),
        ("plan_from_heat", update(Consent::Permits(Box::new(plan)))),
        ("change_delete_planned", planned_deletion),
        (
            "report_unproven_leftover",
            report(ActionResult::Failed(failure)),
        ),
    ]
}

pub(super) fn rows() -> Vec<Sample<(RowKey, RowValue)>> {
    let mut stack = rows::stack(None, None);
    let after = Some("web".into());
    stack.queue = vec![PendingStep::Renew { after }];
    (stack.permits.is_from_heat, stack.permits.is_fully_permitted) = (true, true);
    let mut resource = rows::resource();
    let actions = ActionSet::REPLACE | ActionSet::DESPITE_DRIFT;
    resource.grant = Some(Grant::new(GrantSource::Submission, actions, 72));
    (resource.extras).edit(|extras| extras.replaced_in = Revision(4));
    let mut instance = rows::instance();
    (instance.consent.extras).edit(|extras| extras.is_unproven = true);
    vec![
        sample(
            "stack_renewing",
            (RowKey::Stack(StackId(9)), RowValue::Stack(stack.into())),
        ),
        sample(
            "resource_with_successor",
            (
                RowKey::Resource(ResourceId(4)),
                RowValue::Resource(resource.into()),
            ),
        ),
        sample(
            "instance_unproven",
            (
                RowKey::Instance(InstanceId(5)),
                RowValue::Instance(instance.into()),
            ),
        ),
    ]
}
