//! Encoding of instance rows.

use anneal_proto::log::v1 as proto;
use anneal_statemachine::{
    id::{InstanceId, ResourceId, Token},
    row::{
        Action, AssignmentRow, CallOrigin, ConsentExtras, EffectRow, IdSet, InstanceConsent,
        InstanceExtras, InstanceRow, LostCreateConsent, ObservedState, Output, ReportedDrift, Role,
        Sparse,
    },
};

use super::report::{id_scope, read_id_scope};
use super::{DecodeError, consent, parts, signal};

pub(super) fn instance(row: &InstanceRow) -> proto::InstanceRow {
    let deposed = match row.role {
        Role::Current => None,
        Role::Deposed {
            since,
            before_successor,
        } => Some(proto::Deposed {
            since,
            before_successor,
        }),
    };
    let (hold, edited_file) = (row.consent.hold.as_deref()).map_or((None, None), consent::hold);
    proto::InstanceRow {
        resource: row.resource.0,
        deposed,
        origin: row.origin.0,
        traits: Some(parts::traits(&row.traits)),
        host: parts::optional_text(&row.host),
        physical_id: parts::optional_text(&row.physical_id),
        id_scope: id_scope(row.id_scope),
        definition: parts::digest(&row.definition),
        fingerprint: row.fingerprint.as_ref().map(parts::digest),
        outputs: row.outputs.iter().map(output).collect(),
        requires: instance_ids(&row.requires),
        observed: observed(row.observed).into(),
        seen_present: row.seen_present,
        delete_begun: row.delete_begun,
        condemned: row.tainted,
        lost_once: row.had_lost_call,
        on_hold: row.on_hold,
        drift: drift(row.drift).into(),
        assignment: row.assignment.as_deref().map(assignment),
        effect: row.effect.as_deref().map(effect),
        last_change: row.last_change,
        awaits: row.signal_wait.as_deref().map(signal::signal_wait),
        unfinished_create: row.unfinished_create,
        made_s: row.created_s,
        updated_s: row.updated_s,
        said_well: row.marked_healthy,
        replaced_along: row.cascade_replace,
        approved_at: row.consent.approved_at,
        deletion_admitted: row.consent.deletion_admitted,
        outputs_changed: row.consent.outputs_changed.map(consent::cause),
        failed_create: row.consent.failed_create,
        is_imported: row.consent.is_imported,
        is_missing: row.consent.is_missing,
        is_replaced_by_plan: row.consent.is_replaced_by_plan,
        has_new_attributes: row.consent.has_new_attributes,
        was_marked: row.consent.was_marked,
        is_unproven: row.consent.is_unproven,
        hold,
        edited_file,
    }
}

pub(super) fn read_instance(row: proto::InstanceRow) -> Result<InstanceRow, DecodeError> {
    let role = match row.deposed {
        None => Role::Current,
        Some(proto::Deposed {
            since,
            before_successor,
        }) => Role::Deposed {
            since,
            before_successor,
        },
    };
    Ok(InstanceRow {
        resource: ResourceId(row.resource),
        origin: InstanceId(row.origin),
        traits: parts::read_traits(row.traits),
        physical_id: parts::read_optional_text(row.physical_id),
        definition: parts::read_digest(&row.definition)?,
        fingerprint: parts::read_optional_digest(row.fingerprint)?,
        outputs: row
            .outputs
            .into_iter()
            .map(read_output)
            .collect::<Result<_, _>>()?,
        requires: read_id_set(row.requires),
        observed: read_observed(row.observed)?,
        seen_present: row.seen_present,
        delete_begun: row.delete_begun,
        tainted: row.condemned,
        had_lost_call: row.lost_once,
        on_hold: row.on_hold,
        drift: read_drift(row.drift)?,
        assignment: row
            .assignment
            .map(read_assignment)
            .transpose()?
            .map(Box::new),
        effect: row.effect.map(read_effect).transpose()?.map(Box::new),
        last_change: row.last_change,
        created_s: row.made_s,
        updated_s: row.updated_s,
        marked_healthy: row.said_well,
        cascade_replace: row.replaced_along,
        consent: InstanceConsent {
            outputs_changed: row.outputs_changed.map(consent::read_cause).transpose()?,
            extras: Sparse::new(ConsentExtras {
                approved_at: row.approved_at,
                deletion_admitted: row.deletion_admitted,
                failed_create: row.failed_create,
                is_imported: row.is_imported,
                is_missing: row.is_missing,
                is_replaced_by_plan: row.is_replaced_by_plan,
                has_new_attributes: row.has_new_attributes,
                was_marked: row.was_marked,
                is_unproven: row.is_unproven,
                hold: consent::read_hold(row.hold, row.edited_file)?,
            }),
        },
        extras: Sparse::new(InstanceExtras {
            role,
            host: parts::read_optional_text(row.host),
            id_scope: read_id_scope(row.id_scope),
            unfinished_create: row.unfinished_create,
            signal_wait: row
                .awaits
                .map(signal::read_signal_wait)
                .transpose()?
                .map(Box::new),
        }),
    })
}

pub(super) fn instance_ids<'a>(ids: impl IntoIterator<Item = &'a InstanceId>) -> Vec<u64> {
    ids.into_iter().map(|id| id.0).collect()
}

pub(super) fn read_instance_ids(ids: Vec<u64>) -> Box<[InstanceId]> {
    ids.into_iter().map(InstanceId).collect()
}

fn read_id_set(ids: Vec<u64>) -> IdSet<InstanceId> {
    ids.into_iter().map(InstanceId).collect()
}

fn observed(observed: ObservedState) -> proto::ObservedState {
    match observed {
        ObservedState::Absent => proto::ObservedState::Absent,
        ObservedState::Unknown => proto::ObservedState::Unknown,
        ObservedState::Present { healthy: true } => proto::ObservedState::Present,
        ObservedState::Present { healthy: false } => proto::ObservedState::PresentUnhealthy,
    }
}

fn read_observed(value: i32) -> Result<ObservedState, DecodeError> {
    Ok(
        match parts::read_enum::<proto::ObservedState>(value, "observed state")? {
            proto::ObservedState::Absent => ObservedState::Absent,
            proto::ObservedState::Unknown => ObservedState::Unknown,
            proto::ObservedState::Present => ObservedState::Present { healthy: true },
            proto::ObservedState::PresentUnhealthy => ObservedState::Present { healthy: false },
        },
    )
}

fn drift(drift: Option<ReportedDrift>) -> proto::ReportedDrift {
    match drift {
        None => proto::ReportedDrift::None,
        Some(ReportedDrift::Vanished) => proto::ReportedDrift::Vanished,
        Some(ReportedDrift::Changed) => proto::ReportedDrift::Changed,
        Some(ReportedDrift::Unhealthy) => proto::ReportedDrift::Unhealthy,
        Some(ReportedDrift::Marked) => proto::ReportedDrift::Marked,
        Some(ReportedDrift::Replaced) => proto::ReportedDrift::Replaced,
    }
}

fn read_drift(value: i32) -> Result<Option<ReportedDrift>, DecodeError> {
    Ok(
        match parts::read_enum::<proto::ReportedDrift>(value, "drift")? {
            proto::ReportedDrift::None => None,
            proto::ReportedDrift::Vanished => Some(ReportedDrift::Vanished),
            proto::ReportedDrift::Changed => Some(ReportedDrift::Changed),
            proto::ReportedDrift::Unhealthy => Some(ReportedDrift::Unhealthy),
            proto::ReportedDrift::Marked => Some(ReportedDrift::Marked),
            proto::ReportedDrift::Replaced => Some(ReportedDrift::Replaced),
        },
    )
}

fn output(output: &Output) -> proto::Output {
    proto::Output {
        name: parts::optional_text(&output.name),
        digest: parts::digest(&output.digest),
    }
}

fn read_output(output: proto::Output) -> Result<Output, DecodeError> {
    Ok(Output {
        name: parts::read_optional_text(output.name),
        digest: parts::read_digest(&output.digest)?,
    })
}

pub(super) fn action(action: Action) -> i32 {
    let action = match action {
        Action::Create => proto::Action::Create,
        Action::Update => proto::Action::Update,
        Action::Delete => proto::Action::Delete,
        Action::Probe => proto::Action::Look,
    };
    action.into()
}

pub(super) fn read_action(value: i32) -> Result<Action, DecodeError> {
    Ok(match parts::read_enum::<proto::Action>(value, "action")? {
        proto::Action::Unspecified => {
            return Err(DecodeError::Missing(
                "a stored record is missing its `action` field",
            ));
        }
        proto::Action::Create => Action::Create,
        proto::Action::Update => Action::Update,
        proto::Action::Delete => Action::Delete,
        proto::Action::Look => Action::Probe,
    })
}

fn assignment(row: &AssignmentRow) -> proto::AssignmentRow {
    proto::AssignmentRow {
        engine: Some(parts::engine(&row.engine)),
        token: row.token.0,
        action: action(row.action),
        definition: parts::digest(&row.definition),
        not_after_ms: row.not_after_ms,
        chunk: row
            .chunk
            .map(|(chunk, place)| proto::ChunkPlace { chunk, place }),
        lost: row.lost,
        since_ms: row.since_ms,
        requires_before: instance_ids(&row.requires_before),
        requires_after: instance_ids(&row.requires_after),
        first_delete: row.first_delete,
        cut: instance_ids(&row.detached),
    }
}

fn read_assignment(row: proto::AssignmentRow) -> Result<AssignmentRow, DecodeError> {
    Ok(AssignmentRow {
        engine: parts::read_engine(row.engine)?,
        token: Token(row.token),
        action: read_action(row.action)?,
        definition: parts::read_digest(&row.definition)?,
        not_after_ms: row.not_after_ms,
        chunk: row.chunk.map(|place| (place.chunk, place.place)),
        lost: row.lost,
        since_ms: row.since_ms,
        requires_before: read_id_set(row.requires_before),
        requires_after: read_id_set(row.requires_after),
        first_delete: row.first_delete,
        detached: read_instance_ids(row.cut),
    })
}

pub(super) fn effect(row: &EffectRow) -> proto::EffectRow {
    proto::EffectRow {
        key: row.key,
        action: action(row.action),
        definition: parts::digest(&row.definition),
        aim: row.target_fingerprint.as_ref().map(parts::digest),
        not_after_ms: row.not_after_ms,
        in_doubt: row.in_doubt,
        seen_absent: row.seen_absent,
        has_object: row.origin.has_object,
        host: row.host.as_ref().map(parts::text),
        directory: row.origin.directory,
        deadline_ms: row.origin.deadline_ms,
        was_absent: row.origin.was_absent,
        is_replaceable: match row.origin.consent {
            LostCreateConsent::None => None,
            LostCreateConsent::TokenOnly => Some(false),
            LostCreateConsent::Replace => Some(true),
        },
        recreate_at_ms: row.origin.recreate_at_ms,
    }
}

pub(super) fn read_effect(row: proto::EffectRow) -> Result<EffectRow, DecodeError> {
    Ok(EffectRow {
        key: row.key,
        action: read_action(row.action)?,
        definition: parts::read_digest(&row.definition)?,
        target_fingerprint: parts::read_optional_digest(row.aim)?,
        not_after_ms: row.not_after_ms,
        in_doubt: row.in_doubt,
        seen_absent: row.seen_absent,
        host: parts::read_optional_text(row.host),
        origin: CallOrigin {
            has_object: row.has_object,
            directory: row.directory,
            deadline_ms: row.deadline_ms,
            was_absent: row.was_absent,
            consent: match row.is_replaceable {
                None => LostCreateConsent::None,
                Some(false) => LostCreateConsent::TokenOnly,
                Some(true) => LostCreateConsent::Replace,
            },
            recreate_at_ms: row.recreate_at_ms,
        },
    })
}
