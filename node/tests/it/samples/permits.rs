//! Sample commands and rows for the golden tests. The samples cover grants and applied plans.

use anneal_statemachine::{
    command::{
        ActionResult, Change, CommandKind, ConfigurationSteps, Consent, ConsentScope, Difference,
        Directive, DriftObservation, ErrorClass, Failure, ObserveItem, Plan, PlanItem, PlannedStep,
        ReportItem, StagePart, StepActions,
    },
    id::{InstanceId, ResourceId, Revision, StackId, Token},
    row::{
        ActionSet, Grant, GrantSource, Hold, PendingStep, RowKey, RowValue, StackPermits, StagedRow,
    },
};

use super::commands::change;
use super::{ENGINE, Sample, digest, request, rows, sample};

type Row = (RowKey, RowValue);

fn items() -> Vec<PlanItem> {
    use Directive::{Forget, Heal, Recreate, Replace, Restore, Taint, Update};
    let directives = [Update, Heal, Replace, Taint, Recreate, Restore, Forget];
    let directives = directives.map(|directive| Some((InstanceId(5), directive)));
    let item = |directive: Option<_>| PlanItem {
        name: "web".into(),
        actions: ActionSet::CREATE | ActionSet::REPLACE,
        directive,
        result: directive.is_none().then(|| "read".into()),
    };
    [None].into_iter().chain(directives).map(item).collect()
}

fn report(result: ActionResult) -> CommandKind {
    let item = ReportItem {
        id_scope: Default::default(),
        instance: InstanceId(5),
        token: Token(77),
        engine: ENGINE,
        result,
    };
    CommandKind::Report { items: vec![item] }
}

pub(super) fn commands() -> Vec<(&'static str, CommandKind)> {
    let steps = ConfigurationSteps {
        order: vec![PlannedStep {
            actions: StepActions::DeleteFirst(vec![InstanceId(2)]),
            after: Vec::new(),
        }],
        skip: vec![InstanceId(8)],
        host: Some("host-b".into()),
    };
    let difference = Difference {
        consent: Consent::Permits(Box::new(Plan {
            items: items(),
            configuration: Some(steps),
        })),
        ..Difference::default()
    };
    let base = Revision(4);
    let update = CommandKind::ChangeStack(change(Change::Update { base, difference }));
    let part = CommandKind::StagePart(StagePart {
        stage: request(),
        part: 2,
        stack: Some(StackId(9)),
        set: Vec::new(),
        remove: Vec::new(),
        plan: items(),
    });
    let failure = Failure {
        class: ErrorClass::Final,
        before_effect: true,
        partially_applied: false,
        message: "gateway timeout".into(),
        retry_after_ms: None,
        physical_id: None,
        partial_object: None,
    };
    let reason = "size".into();
    let observed = ObserveItem {
        instance: InstanceId(5),
        last_change: 70,
        observation: DriftObservation::NewAttributes,
    };
    vec![
        ("change_with_permits", update),
        ("stage_part_with_plan", part),
        (
            "observe_new_attributes",
            CommandKind::Observe {
                items: vec![observed],
            },
        ),
        (
            "report_final_failure",
            report(ActionResult::Failed(failure)),
        ),
        (
            "report_needs_permit",
            report(ActionResult::NeedsPermit { reason }),
        ),
    ]
}

fn resource(source: GrantSource, actions: ActionSet) -> Row {
    let mut row = rows::resource();
    row.grant = Some(Grant::new(source, actions, 72));
    (row.extras).edit(|extras| extras.planned_result = Some(Box::new("read".into())));
    (
        RowKey::Resource(ResourceId(4)),
        RowValue::Resource(row.into()),
    )
}

fn instance(hold: Hold) -> Row {
    let mut row = rows::instance();
    row.consent.extras.edit(|extras| {
        (extras.is_imported, extras.is_missing) = (true, true);
        extras.is_replaced_by_plan = true;
        extras.hold = Some(Box::new(hold));
    });
    (
        RowKey::Instance(InstanceId(5)),
        RowValue::Instance(row.into()),
    )
}

fn instance_with_new_attributes() -> Row {
    let mut row = rows::instance();
    (row.consent.extras).edit(|extras| extras.has_new_attributes = true);
    let key = RowKey::Instance(InstanceId(5));
    (key, RowValue::Instance(row.into()))
}

fn stack() -> Row {
    let mut row = rows::stack(None, None);
    row.queue = vec![
        PendingStep::ApplyStage {
            stage: request(),
            revision: Revision(4),
            consent: ConsentScope::Rollback,
        },
        PendingStep::Review {
            revoke_before: 70,
            after: Some("web".into()),
        },
    ];
    row.permits = StackPermits {
        expired_at: 60,
        undo_to: Revision(3),
        last_earlier_instance: InstanceId(5),
        renews_failed: true,
        is_undoing: true,
    };
    (RowKey::Stack(StackId(9)), RowValue::Stack(row.into()))
}

fn staged() -> Row {
    let rows = items().into_iter().take(2).map(|item| StagedRow {
        name: item.name.clone(),
        desired: None,
        plan: Some(Box::new(item)),
    });
    (
        RowKey::Staged(request(), 0),
        RowValue::Staged(rows.collect()),
    )
}

fn undo() -> Row {
    let mut desired = rows::resource().desired.unwrap();
    desired.extras.edit(|extras| extras.had_no_object = true);
    let key = RowKey::Undo(StackId(9), Revision(4), "web".into());
    (key, RowValue::Undo(Some(desired.into())))
}

pub(super) fn rows() -> Vec<Sample<Row>> {
    use GrantSource::{Plan, Repair, Rollback, Submission};
    let update = Hold::Update {
        fingerprint: digest(8),
        reason: "size".into(),
    };
    let rows = [
        (
            "resource_submitted",
            resource(Submission, ActionSet::DELETE),
        ),
        (
            "resource_planned",
            resource(Plan, ActionSet::CREATE | ActionSet::REPLACE),
        ),
        (
            "resource_repaired",
            resource(Repair, ActionSet::REPLACE_IF_EDITED),
        ),
        (
            "resource_rolled_back",
            resource(Rollback, ActionSet::UPDATE),
        ),
        ("instance_missing", instance(Hold::Missing)),
        ("instance_update_held", instance(update)),
        ("instance_new_attributes", instance_with_new_attributes()),
        ("stack_with_permits", stack()),
        ("staged_plan", staged()),
        ("undo_without_object", undo()),
    ];
    rows.map(|(name, row)| sample(name, row)).into()
}
