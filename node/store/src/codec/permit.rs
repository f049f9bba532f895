//! Protobuf encoding of grants and applied plans.

use anneal_proto::log::v1 as proto;
use anneal_statemachine::{
    command::{
        ConfigurationSteps, Directive, PlanItem, PlanPermits, RecordedObject, RecordedStatus,
        Refresh,
    },
    id::{InstanceId, Revision},
    row::{ActionSet, Grant, GrantSource, StackPermits},
};

use super::instance::{instance_ids, read_instance_ids};
use super::{DecodeError, consent, parts, report, required};

fn read_actions(bits: u32) -> Result<ActionSet, DecodeError> {
    ActionSet::from_bits(bits).ok_or_else(|| DecodeError::Unknown {
        field: "set of permitted actions",
        value: bits.to_string(),
    })
}

pub(super) fn grant(grant: Grant) -> proto::ResourceGrant {
    let source = match grant.source() {
        GrantSource::Submission => proto::GrantSource::Submission,
        GrantSource::Plan => proto::GrantSource::Plan,
        GrantSource::Repair => proto::GrantSource::Repair,
        GrantSource::Rollback => proto::GrantSource::Rollback,
    };
    proto::ResourceGrant {
        source: source.into(),
        actions: grant.actions().bits().into(),
        index: grant.index(),
    }
}

pub(super) fn read_grant(grant: proto::ResourceGrant) -> Result<Grant, DecodeError> {
    let source = match parts::read_enum(grant.source, "grant source")? {
        proto::GrantSource::Submission => GrantSource::Submission,
        proto::GrantSource::Plan => GrantSource::Plan,
        proto::GrantSource::Repair => GrantSource::Repair,
        proto::GrantSource::Rollback => GrantSource::Rollback,
    };
    Ok(Grant::new(
        source,
        read_actions(grant.actions)?,
        grant.index,
    ))
}

/// Returns `None` for the default value, so that rows of earlier feature levels keep their bytes.
pub(super) fn stack_permits(permits: StackPermits) -> Option<proto::StackPermits> {
    (permits != StackPermits::default()).then_some(proto::StackPermits {
        expired_at: permits.expired_at,
        undo_to: permits.undo_to.0,
        last_earlier_instance: permits.last_earlier_instance.0,
        renews_failed: permits.renews_failed,
        is_undoing: permits.is_undoing,
        is_live: permits.is_live,
        is_from_heat: permits.is_from_heat,
        is_fully_permitted: permits.is_fully_permitted,
    })
}

pub(super) fn read_stack_permits(permits: Option<proto::StackPermits>) -> StackPermits {
    let permits = permits.unwrap_or_default();
    StackPermits {
        expired_at: permits.expired_at,
        undo_to: Revision(permits.undo_to),
        last_earlier_instance: InstanceId(permits.last_earlier_instance),
        renews_failed: permits.renews_failed,
        is_undoing: permits.is_undoing,
        is_live: permits.is_live,
        is_from_heat: permits.is_from_heat,
        is_fully_permitted: permits.is_fully_permitted,
    }
}

pub(super) fn plan(plan: &PlanPermits) -> proto::Plan {
    proto::Plan {
        items: plan.items.iter().map(item).collect(),
        template_order: plan.template_order.iter().map(consent::step).collect(),
        is_from_heat: plan.is_from_heat,
        configuration: (plan.configuration.as_ref()).map(|steps| proto::ConfigurationSteps {
            order: steps.order.iter().map(consent::step).collect(),
            skip: instance_ids(&steps.skip),
            host: parts::optional_text(&steps.host),
            home: steps.home.as_ref().map(super::host::planned_home),
        }),
    }
}

pub(super) fn read_plan(plan: proto::Plan) -> Result<PlanPermits, DecodeError> {
    let read_steps = |steps: proto::ConfigurationSteps| {
        Ok::<_, DecodeError>(ConfigurationSteps {
            order: consent::read_steps(steps.order)?,
            skip: read_instance_ids(steps.skip).into(),
            host: parts::read_optional_text(steps.host),
            home: steps.home.map(super::host::read_planned_home).transpose()?,
        })
    };
    Ok(PlanPermits {
        items: read_items(plan.items)?,
        template_order: consent::read_steps(plan.template_order)?,
        is_from_heat: plan.is_from_heat,
        configuration: plan.configuration.map(read_steps).transpose()?,
    })
}

pub(super) fn item(item: &PlanItem) -> proto::PlanItem {
    let directive = match item.directive.map(|(_, directive)| directive) {
        None => proto::Directive::None,
        Some(Directive::Update) => proto::Directive::Update,
        Some(Directive::Heal) => proto::Directive::Heal,
        Some(Directive::Replace) => proto::Directive::Replace,
        Some(Directive::Taint) => proto::Directive::Taint,
        Some(Directive::Recreate) => proto::Directive::Recreate,
        Some(Directive::Restore) => proto::Directive::Restore,
        Some(Directive::Forget) => proto::Directive::Forget,
        Some(Directive::Mark) => proto::Directive::Mark,
        Some(Directive::Unmark) => proto::Directive::Unmark,
        Some(Directive::StopRetaining) => proto::Directive::StopRetaining,
    };
    proto::PlanItem {
        name: parts::text(&item.name),
        actions: item.actions.bits().into(),
        directive: directive.into(),
        instance: item.directive.map_or(0, |(instance, _)| instance.0),
        result: item.result.clone(),
        refresh: item.refresh.as_deref().map(|refresh| proto::Refresh {
            instance: refresh.instance.0,
            last_change: refresh.last_change,
            values: refresh.values.iter().map(report::value).collect(),
            private: refresh.private.clone(),
        }),
        record: item.record.as_deref().map(recorded_object),
    }
}

fn recorded_object(object: &RecordedObject) -> proto::RecordedObject {
    let status = match object.status {
        RecordedStatus::Current => proto::RecordedStatus::Current,
        RecordedStatus::Tainted => proto::RecordedStatus::Tainted,
        RecordedStatus::Deposed => proto::RecordedStatus::Deposed,
        RecordedStatus::Postponed => proto::RecordedStatus::Postponed,
    };
    proto::RecordedObject {
        definition: Some(parts::definition(&object.definition)),
        id: parts::text(&object.id),
        values: object.values.iter().map(report::value).collect(),
        private: object.private.clone(),
        status: status.into(),
        deletion_step: object.deletion_step,
    }
}

fn read_recorded_object(object: proto::RecordedObject) -> Result<Box<RecordedObject>, DecodeError> {
    let field = "status of a recorded object";
    let status = match parts::read_enum(object.status, field)? {
        proto::RecordedStatus::Current => RecordedStatus::Current,
        proto::RecordedStatus::Tainted => RecordedStatus::Tainted,
        proto::RecordedStatus::Deposed => RecordedStatus::Deposed,
        proto::RecordedStatus::Postponed => RecordedStatus::Postponed,
        _ => {
            let value = object.status.to_string();
            return Err(DecodeError::Unknown { field, value });
        }
    };
    let definition = required(object.definition, "a recorded object has no definition")?;
    let values = object.values.into_iter().map(report::read_value);
    Ok(Box::new(RecordedObject {
        definition: parts::read_definition(definition)?,
        id: object.id.into(),
        values: values.collect::<Result<_, _>>()?,
        private: object.private,
        status,
        deletion_step: object.deletion_step,
    }))
}

fn read_refresh(refresh: proto::Refresh) -> Result<Box<Refresh>, DecodeError> {
    let values = refresh.values.into_iter().map(report::read_value);
    Ok(Box::new(Refresh {
        instance: InstanceId(refresh.instance),
        last_change: refresh.last_change,
        values: values.collect::<Result<_, _>>()?,
        private: refresh.private,
    }))
}

pub(super) fn read_items(items: Vec<proto::PlanItem>) -> Result<Vec<PlanItem>, DecodeError> {
    items.into_iter().map(read_item).collect()
}

pub(super) fn read_item(item: proto::PlanItem) -> Result<PlanItem, DecodeError> {
    let directive = match parts::read_enum(item.directive, "plan directive")? {
        proto::Directive::None => None,
        proto::Directive::Update => Some(Directive::Update),
        proto::Directive::Heal => Some(Directive::Heal),
        proto::Directive::Replace => Some(Directive::Replace),
        proto::Directive::Taint => Some(Directive::Taint),
        proto::Directive::Recreate => Some(Directive::Recreate),
        proto::Directive::Restore => Some(Directive::Restore),
        proto::Directive::Forget => Some(Directive::Forget),
        proto::Directive::Mark => Some(Directive::Mark),
        proto::Directive::Unmark => Some(Directive::Unmark),
        proto::Directive::StopRetaining => Some(Directive::StopRetaining),
    };
    Ok(PlanItem {
        name: item.name.into(),
        actions: read_actions(item.actions)?,
        directive: directive.map(|directive| (InstanceId(item.instance), directive)),
        result: item.result,
        refresh: item.refresh.map(read_refresh).transpose()?,
        record: item.record.map(read_recorded_object).transpose()?,
    })
}
