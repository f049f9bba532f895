//! Encoding of signals and hooks, and of the rows that record which instances are waiting for them.

use anneal_proto::log::v1 as proto;
use anneal_statemachine::{
    command::{Hook, Hooks, RestrictedActions},
    id::InstanceId,
    row::{HookRow, SignalRow, SignalWaitRow},
};

use super::{DecodeError, instance, parts};

pub(super) fn hook(hook: Hook) -> proto::Hook {
    match hook {
        Hook::PreCreate => proto::Hook::PreCreate,
        Hook::PreUpdate => proto::Hook::PreUpdate,
        Hook::PreDelete => proto::Hook::PreDelete,
        Hook::PostCreate => proto::Hook::PostCreate,
        Hook::PostUpdate => proto::Hook::PostUpdate,
        Hook::PostDelete => proto::Hook::PostDelete,
    }
}

fn read_optional_hook(value: i32) -> Result<Option<Hook>, DecodeError> {
    Ok(match parts::read_enum::<proto::Hook>(value, "hook")? {
        proto::Hook::None => None,
        proto::Hook::PreCreate => Some(Hook::PreCreate),
        proto::Hook::PreUpdate => Some(Hook::PreUpdate),
        proto::Hook::PreDelete => Some(Hook::PreDelete),
        proto::Hook::PostCreate => Some(Hook::PostCreate),
        proto::Hook::PostUpdate => Some(Hook::PostUpdate),
        proto::Hook::PostDelete => Some(Hook::PostDelete),
    })
}

pub(super) fn read_hook(value: i32) -> Result<Hook, DecodeError> {
    read_optional_hook(value)?.ok_or(DecodeError::Missing(
        "a protobuf message is missing its `hook` field",
    ))
}

pub(super) fn hooks(hooks: Hooks) -> u32 {
    let bit = |it: Hook| 1 << (hook(it) as u32 - 1);
    hooks.iter().fold(0, |bits, hook| bits | bit(hook))
}

pub(super) fn read_hooks(bits: u32) -> Result<Hooks, DecodeError> {
    let read: Hooks = Hook::ALL
        .into_iter()
        .filter(|it| bits & (1 << (hook(*it) as u32 - 1)) != 0)
        .collect();
    if hooks(read) == bits {
        Ok(read)
    } else {
        Err(DecodeError::Unknown {
            field: "hook",
            value: format!("bit mask {bits:b}"),
        })
    }
}

pub(super) fn read_restricted(policy: &proto::Policy) -> RestrictedActions {
    RestrictedActions {
        update: policy.no_update,
        replace: policy.no_replace,
    }
}

pub(super) fn hook_row(row: &HookRow) -> proto::HookRow {
    proto::HookRow {
        due: hooks(row.pending),
        at: row.waiting_at.map_or(proto::Hook::None, hook).into(),
    }
}

pub(super) fn read_hook_row(row: &proto::HookRow) -> Result<HookRow, DecodeError> {
    Ok(HookRow {
        pending: read_hooks(row.due)?,
        waiting_at: read_optional_hook(row.at)?,
    })
}

pub(super) fn signal_wait(row: &SignalWaitRow) -> proto::AwaitsRow {
    proto::AwaitsRow {
        fingerprint: parts::digest(&row.fingerprint),
        sources: row.sources.iter().map(|id| id.0).collect(),
        known: row.processed_through,
        until_ms: row.until_ms,
        action: instance::action(row.action),
    }
}

pub(super) fn read_signal_wait(row: proto::AwaitsRow) -> Result<SignalWaitRow, DecodeError> {
    Ok(SignalWaitRow {
        fingerprint: parts::read_digest(&row.fingerprint)?,
        sources: row.sources.into_iter().map(InstanceId).collect(),
        processed_through: row.known,
        until_ms: row.until_ms,
        action: instance::read_action(row.action)?,
    })
}

pub(super) fn signal(row: &SignalRow) -> proto::SignalRow {
    proto::SignalRow {
        index: row.index,
        wall_ms: row.wall_ms,
        body: row.body.clone(),
    }
}

pub(super) fn read_signal(row: proto::SignalRow) -> SignalRow {
    SignalRow {
        index: row.index,
        wall_ms: row.wall_ms,
        body: row.body,
    }
}
