//! What is kept of the operations on whole stacks: actions and their ends, snapshots, stacks that are gone.

use anneal_proto::log::v1 as proto;
use anneal_statemachine::{
    command::StackAction,
    id::Revision,
    row::{AskedRow, End, GoneRow, LastAction, Snapshot},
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
    Ok(
        match parts::read_enum::<From>(value, "action of a stack")? {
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
        },
    )
}

pub(super) fn end(end: Option<End>) -> i32 {
    let end = match end {
        None => proto::End::None,
        Some(End::Complete) => proto::End::Complete,
        Some(End::Failed) => proto::End::Failed,
    };
    end.into()
}

pub(super) fn read_end(value: i32) -> Result<Option<End>, DecodeError> {
    Ok(
        match parts::read_enum::<proto::End>(value, "end of an action")? {
            proto::End::None => None,
            proto::End::Complete => Some(End::Complete),
            proto::End::Failed => Some(End::Failed),
        },
    )
}

pub(super) fn last_action(last: &LastAction) -> proto::LastAction {
    proto::LastAction {
        action: action(Some(last.action)),
        since: last.since,
        end: end(last.end),
        wall_ms: last.wall_ms,
    }
}

pub(super) fn read_last_action(last: proto::LastAction) -> Result<LastAction, DecodeError> {
    let action = read_action(last.action)?;
    Ok(LastAction {
        action: action.ok_or(DecodeError::Missing("the action of a stack"))?,
        since: last.since,
        end: read_end(last.end)?,
        wall_ms: last.wall_ms,
    })
}

pub(super) fn snapshot(snapshot: &Snapshot) -> proto::Snapshot {
    proto::Snapshot {
        id: parts::request(&snapshot.id),
        name: parts::text(&snapshot.name),
        revision: snapshot.revision.0,
        wall_ms: snapshot.wall_ms,
    }
}

pub(super) fn read_snapshot(snapshot: proto::Snapshot) -> Result<Snapshot, DecodeError> {
    Ok(Snapshot {
        id: parts::read_request(&snapshot.id)?,
        name: snapshot.name.into(),
        revision: Revision(snapshot.revision),
        wall_ms: snapshot.wall_ms,
    })
}

pub(super) fn gone(row: &GoneRow) -> proto::GoneRow {
    proto::GoneRow {
        namespace: parts::text(&row.namespace),
        name: parts::text(&row.name),
        revision: row.revision.0,
        tags: parts::texts(&row.tags),
        created_wall_ms: row.created_wall_ms,
        deleted_wall_ms: row.deleted_wall_ms,
    }
}

pub(super) fn read_gone(row: proto::GoneRow) -> GoneRow {
    GoneRow {
        namespace: row.namespace.into(),
        name: row.name.into(),
        revision: Revision(row.revision),
        tags: parts::read_texts(row.tags),
        created_wall_ms: row.created_wall_ms,
        deleted_wall_ms: row.deleted_wall_ms,
    }
}

pub(super) fn asked(row: &AskedRow) -> proto::AskedRow {
    proto::AskedRow {
        wall_ms: row.wall_ms,
        by: parts::text(&row.by),
        action: parts::text(&row.action),
        namespace: parts::text(&row.namespace),
        stack: parts::text(&row.stack),
        about: parts::text(&row.about),
    }
}

pub(super) fn read_asked(row: proto::AskedRow) -> AskedRow {
    AskedRow {
        wall_ms: row.wall_ms,
        by: row.by.into(),
        action: row.action.into(),
        namespace: row.namespace.into(),
        stack: row.stack.into(),
        about: row.about.into(),
    }
}
