//! Encoding of stack-level records: actions and their results, snapshots, deleted stacks and audit
//! records.

use anneal_proto::log::v1 as proto;
use anneal_statemachine::{
    command::StackAction,
    id::Revision,
    row::{AuditRow, DeletedStackRow, LastAction, Snapshot, StackActionResult},
};

use super::{DecodeError, parts};

pub(super) fn action(action: Option<StackAction>) -> i32 {
    use proto::StackAction as To;
    let action = match action {
        None => To::Unspecified,
        Some(StackAction::Create) => To::Create,
        Some(StackAction::Update) => To::Update,
        Some(StackAction::Delete) => To::Delete,
        Some(StackAction::Rollback) => To::Rollback,
        Some(StackAction::Check) => To::Check,
        Some(StackAction::Suspend) => To::Suspend,
        Some(StackAction::Resume) => To::Resume,
        Some(StackAction::Adopt) => To::Adopt,
        Some(StackAction::Restore) => To::Restore,
        Some(StackAction::Expand) => To::Expand,
        Some(StackAction::Snapshot) => To::Snapshot,
    };
    action.into()
}

pub(super) fn read_action(value: i32) -> Result<Option<StackAction>, DecodeError> {
    use proto::StackAction as From;
    Ok(match parts::read_enum::<From>(value, "stack action")? {
        From::Unspecified => None,
        From::Create => Some(StackAction::Create),
        From::Update => Some(StackAction::Update),
        From::Delete => Some(StackAction::Delete),
        From::Rollback => Some(StackAction::Rollback),
        From::Check => Some(StackAction::Check),
        From::Suspend => Some(StackAction::Suspend),
        From::Resume => Some(StackAction::Resume),
        From::Adopt => Some(StackAction::Adopt),
        From::Restore => Some(StackAction::Restore),
        From::Expand => Some(StackAction::Expand),
        From::Snapshot => Some(StackAction::Snapshot),
    })
}

pub(super) fn action_result(end: Option<StackActionResult>) -> i32 {
    let end = match end {
        None => proto::End::None,
        Some(StackActionResult::Complete) => proto::End::Complete,
        Some(StackActionResult::Failed) => proto::End::Failed,
    };
    end.into()
}

pub(super) fn read_action_result(value: i32) -> Result<Option<StackActionResult>, DecodeError> {
    Ok(
        match parts::read_enum::<proto::End>(value, "stack action result")? {
            proto::End::None => None,
            proto::End::Complete => Some(StackActionResult::Complete),
            proto::End::Failed => Some(StackActionResult::Failed),
        },
    )
}

pub(super) fn last_action(last: &LastAction) -> proto::LastAction {
    proto::LastAction {
        action: action(Some(last.action)),
        since: last.since,
        end: action_result(last.result),
        wall_ms: last.wall_ms,
    }
}

pub(super) fn read_last_action(last: proto::LastAction) -> Result<LastAction, DecodeError> {
    let action = read_action(last.action)?;
    Ok(LastAction {
        action: action.ok_or(DecodeError::Missing(
            "the `action` field of a stack's last operation is missing",
        ))?,
        since: last.since,
        result: read_action_result(last.end)?,
        wall_ms: last.wall_ms,
    })
}

pub(super) fn snapshot(snapshot: &Snapshot) -> proto::Snapshot {
    proto::Snapshot {
        id: parts::request(&snapshot.id),
        name: parts::text(&snapshot.name),
        revision: snapshot.revision.0,
        wall_ms: snapshot.wall_ms,
        has_data: snapshot.has_data,
    }
}

pub(super) fn read_snapshot(snapshot: proto::Snapshot) -> Result<Snapshot, DecodeError> {
    Ok(Snapshot {
        id: parts::read_request(&snapshot.id)?,
        name: snapshot.name.into(),
        revision: Revision(snapshot.revision),
        wall_ms: snapshot.wall_ms,
        has_data: snapshot.has_data,
    })
}

pub(super) fn deleted_stack(row: &DeletedStackRow) -> proto::GoneRow {
    proto::GoneRow {
        namespace: parts::text(&row.namespace),
        name: parts::text(&row.name),
        revision: row.revision.0,
        tags: parts::texts(&row.tags),
        abandoned: row.abandoned,
        created_wall_ms: row.created_wall_ms,
        deleted_wall_ms: row.deleted_wall_ms,
    }
}

pub(super) fn read_deleted_stack(row: proto::GoneRow) -> DeletedStackRow {
    DeletedStackRow {
        namespace: row.namespace.into(),
        name: row.name.into(),
        revision: Revision(row.revision),
        tags: parts::read_texts(row.tags),
        abandoned: row.abandoned,
        created_wall_ms: row.created_wall_ms,
        deleted_wall_ms: row.deleted_wall_ms,
    }
}

pub(super) fn audit_record(row: &AuditRow) -> proto::AskedRow {
    proto::AskedRow {
        wall_ms: row.wall_ms,
        by: parts::text(&row.caller),
        action: parts::text(&row.action),
        namespace: parts::text(&row.namespace),
        stack: parts::text(&row.stack),
        about: parts::text(&row.target),
    }
}

pub(super) fn read_audit_record(row: proto::AskedRow) -> AuditRow {
    AuditRow {
        wall_ms: row.wall_ms,
        caller: row.by.into(),
        action: row.action.into(),
        namespace: row.namespace.into(),
        stack: row.stack.into(),
        target: row.about.into(),
    }
}
