//! Protobuf encoding of the data that controls destructive actions: the actions that a user has
//! permitted (consent), approvals, and actions that are waiting for approval.

use std::sync::Arc;

use anneal_proto::log::v1::{self as proto, instance_row};
use anneal_statemachine::{
    command::{Approval, Consent, ConsentScope, PlannedActions, PlannedStep, Sender, StepActions},
    row::{AppliedPlan, Cause, Hold, Origin, RepairStreak, VanishCount},
};

use super::instance::{instance_ids, read_instance_ids};
use super::{DecodeError, parts};

pub(super) fn scope(scope: ConsentScope) -> i32 {
    let scope = match scope {
        ConsentScope::Submission => proto::ConsentScope::Submission,
        ConsentScope::Plan => proto::ConsentScope::Plan,
        ConsentScope::Removals => proto::ConsentScope::Removals,
        ConsentScope::Withheld => proto::ConsentScope::Withheld,
        ConsentScope::Rollback => proto::ConsentScope::Rollback,
    };
    scope.into()
}

pub(super) fn read_scope(value: i32) -> Result<ConsentScope, DecodeError> {
    Ok(match parts::read_enum(value, "consent scope")? {
        proto::ConsentScope::Submission => ConsentScope::Submission,
        proto::ConsentScope::Plan => ConsentScope::Plan,
        proto::ConsentScope::Removals => ConsentScope::Removals,
        proto::ConsentScope::Withheld => ConsentScope::Withheld,
        proto::ConsentScope::Rollback => ConsentScope::Rollback,
    })
}

pub(super) fn sender(consent: &Consent) -> i32 {
    let sender = match consent.sender() {
        None => proto::TemplateSender::None,
        Some(Sender::User) => proto::TemplateSender::User,
        Some(Sender::Heat) => proto::TemplateSender::Heat,
        Some(Sender::OpenFlow) => proto::TemplateSender::OpenFlow,
        Some(Sender::FlowMap) => proto::TemplateSender::FlowMap,
    };
    sender.into()
}

fn read_submission(sender: i32) -> Result<Consent, DecodeError> {
    let field = "template sender";
    Ok(Consent::Template(match parts::read_enum(sender, field)? {
        proto::TemplateSender::None => return Ok(Consent::Submission),
        proto::TemplateSender::User => Sender::User,
        proto::TemplateSender::Heat => Sender::Heat,
        proto::TemplateSender::OpenFlow => Sender::OpenFlow,
        proto::TemplateSender::FlowMap => Sender::FlowMap,
        _ => {
            let value = sender.to_string();
            return Err(DecodeError::Unknown { field, value });
        }
    }))
}

/// Encodes the two fields of `Consent::Plan`: the approved actions, and the ids of the instances to
/// replace. Returns empty values for the other variants.
pub(super) fn plan_lists(consent: &Consent) -> (Option<proto::Approval>, Vec<u64>) {
    match consent {
        Consent::Plan {
            approval: listed,
            replace,
        } => (Some(approval(listed)), instance_ids(replace)),
        _ => (None, Vec::new()),
    }
}

pub(super) fn read_consent(
    scope: i32,
    sender: i32,
    approval: Option<proto::Approval>,
    replace: Vec<u64>,
    actions: Option<proto::PlannedActions>,
) -> Result<Consent, DecodeError> {
    Ok(match read_scope(scope)? {
        ConsentScope::Submission => read_submission(sender)?,
        ConsentScope::Plan => match actions {
            Some(actions) => Consent::Actions(Box::new(read_actions(actions)?)),
            None => Consent::Plan {
                approval: read_approval(approval),
                replace: read_instance_ids(replace).into(),
            },
        },
        ConsentScope::Removals => Consent::Removals,
        ConsentScope::Withheld => Consent::Withheld,
        ConsentScope::Rollback => Consent::Rollback,
    })
}

pub(super) fn actions(actions: &PlannedActions) -> proto::PlannedActions {
    proto::PlannedActions {
        destroy: instance_ids(&actions.destroy),
        replace: instance_ids(&actions.replace),
        taint: instance_ids(&actions.taint),
        update: instance_ids(&actions.update),
        vanished: instance_ids(&actions.vanished),
        forget: instance_ids(&actions.forget),
        host: parts::optional_text(&actions.host),
        restore: instance_ids(&actions.restore),
        skip: instance_ids(&actions.skip),
        order: actions.order.iter().map(step).collect(),
    }
}

pub(super) fn step(step: &PlannedStep) -> proto::PlannedStep {
    let (kind, instances, resources) = match &step.actions {
        StepActions::DeleteFirst(ids) => (proto::StepKind::DeleteFirst, &ids[..], &[][..]),
        StepActions::Apply(names) => (proto::StepKind::Apply, &[][..], &names[..]),
        StepActions::DeleteLast(ids) => (proto::StepKind::DeleteLast, &ids[..], &[][..]),
    };
    proto::PlannedStep {
        kind: kind.into(),
        instances: instance_ids(instances),
        resources: resources.iter().map(parts::text).collect(),
        after: step.after.clone(),
        group: step.group,
    }
}

pub(super) fn read_steps(steps: Vec<proto::PlannedStep>) -> Result<Vec<PlannedStep>, DecodeError> {
    let read = |step: proto::PlannedStep| {
        let instances = read_instance_ids(step.instances).into();
        let actions = match parts::read_enum(step.kind, "plan step kind")? {
            proto::StepKind::DeleteFirst => StepActions::DeleteFirst(instances),
            proto::StepKind::DeleteLast => StepActions::DeleteLast(instances),
            proto::StepKind::Apply => {
                StepActions::Apply(step.resources.into_iter().map(Into::into).collect())
            }
        };
        Ok(PlannedStep {
            actions,
            after: step.after,
            group: step.group,
        })
    };
    steps.into_iter().map(read).collect()
}

pub(super) fn applied_plan(plan: &AppliedPlan) -> proto::AppliedPlan {
    proto::AppliedPlan {
        order: plan.order.iter().map(step).collect(),
        skipped: instance_ids(&plan.skipped),
        is_template: plan.is_template,
    }
}

pub(super) fn read_applied_plan(plan: proto::AppliedPlan) -> Result<Arc<AppliedPlan>, DecodeError> {
    Ok(Arc::new(AppliedPlan {
        order: read_steps(plan.order)?,
        skipped: read_instance_ids(plan.skipped).into(),
        is_template: plan.is_template,
    }))
}

fn read_actions(actions: proto::PlannedActions) -> Result<PlannedActions, DecodeError> {
    Ok(PlannedActions {
        destroy: read_instance_ids(actions.destroy).into(),
        replace: read_instance_ids(actions.replace).into(),
        taint: read_instance_ids(actions.taint).into(),
        update: read_instance_ids(actions.update).into(),
        restore: read_instance_ids(actions.restore).into(),
        skip: read_instance_ids(actions.skip).into(),
        order: read_steps(actions.order)?,
        vanished: read_instance_ids(actions.vanished).into(),
        forget: read_instance_ids(actions.forget).into(),
        host: parts::read_optional_text(actions.host),
    })
}

pub(super) fn approval(approval: &Approval) -> proto::Approval {
    proto::Approval {
        destroy: instance_ids(&approval.destroy),
        repair: instance_ids(&approval.repair),
    }
}

pub(super) fn read_approval(approval: Option<proto::Approval>) -> Approval {
    let approval = approval.unwrap_or_default();
    Approval {
        destroy: read_instance_ids(approval.destroy).into(),
        repair: read_instance_ids(approval.repair).into(),
    }
}

pub(super) fn cause(cause: Cause) -> proto::Cause {
    let origin = match cause.origin() {
        Origin::Submission => proto::Origin::Submission,
        Origin::Plan => proto::Origin::Plan,
        Origin::Automatic => proto::Origin::Automatic,
    };
    proto::Cause {
        origin: origin.into(),
        index: cause.index(),
    }
}

pub(super) fn read_cause(cause: proto::Cause) -> Result<Cause, DecodeError> {
    let origin = match parts::read_enum(cause.origin, "change origin")? {
        proto::Origin::Submission => Origin::Submission,
        proto::Origin::Plan => Origin::Plan,
        proto::Origin::Automatic => Origin::Automatic,
    };
    Ok(Cause::new(origin, cause.index))
}

/// Returns the fields `hold` and `edited_file` of an instance row, of which exactly one is set.
pub(super) fn hold(hold: &Hold) -> (Option<instance_row::Hold>, Option<String>) {
    let hold = match hold {
        Hold::Replacement {
            fingerprint,
            reason,
        } => instance_row::Hold::HeldReplacement(proto::HeldReplacement {
            fingerprint: parts::digest(fingerprint),
            reason: parts::text(reason),
        }),
        Hold::MassVanish => instance_row::Hold::MassVanish(proto::Nothing {}),
        Hold::RecurringDrift => instance_row::Hold::RecurringDrift(proto::Nothing {}),
        Hold::EditedFile { path } => return (None, Some(parts::text(path))),
        Hold::Missing => instance_row::Hold::Missing(proto::Nothing {}),
        Hold::Update {
            fingerprint,
            reason,
        } => instance_row::Hold::HeldUpdate(proto::HeldReplacement {
            fingerprint: parts::digest(fingerprint),
            reason: parts::text(reason),
        }),
    };
    (Some(hold), None)
}

pub(super) fn read_hold(
    hold: Option<instance_row::Hold>,
    edited_file: Option<String>,
) -> Result<Option<Box<Hold>>, DecodeError> {
    let Some(hold) = hold else {
        return Ok(edited_file.map(|path| Box::new(Hold::EditedFile { path: path.into() })));
    };
    Ok(Some(Box::new(match hold {
        instance_row::Hold::HeldReplacement(held) => Hold::Replacement {
            fingerprint: parts::read_digest(&held.fingerprint)?,
            reason: held.reason.into(),
        },
        instance_row::Hold::MassVanish(_) => Hold::MassVanish,
        instance_row::Hold::RecurringDrift(_) => Hold::RecurringDrift,
        instance_row::Hold::Missing(_) => Hold::Missing,
        instance_row::Hold::HeldUpdate(held) => Hold::Update {
            fingerprint: parts::read_digest(&held.fingerprint)?,
            reason: held.reason.into(),
        },
    })))
}

pub(super) fn streak(&RepairStreak { count, last_ms }: &RepairStreak) -> proto::RepairStreak {
    proto::RepairStreak { count, last_ms }
}

pub(super) fn read_streak(
    proto::RepairStreak { count, last_ms }: proto::RepairStreak,
) -> Box<RepairStreak> {
    Box::new(RepairStreak { count, last_ms })
}

pub(super) fn vanish_count(vanished: &VanishCount) -> proto::VanishCount {
    proto::VanishCount {
        provider: parts::text(&vanished.provider),
        count: vanished.count,
        since_ms: vanished.since_ms,
    }
}

pub(super) fn read_vanish_count(vanished: proto::VanishCount) -> VanishCount {
    VanishCount {
        provider: vanished.provider.into(),
        count: vanished.count,
        since_ms: vanished.since_ms,
    }
}
