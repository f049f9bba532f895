//! The stored form of each message.
//!
//! These strings are a storage format, and every member must write the same bytes when it
//! replays an old log. Never reword them. To change the text that users see, edit the catalog.

use crate::event_kind::EventKind::{self, *};

/// A format in which a message is stored. A message with optional arguments has a pattern for each
/// combination of them.
pub(super) struct Pattern {
    /// The kinds of events whose stored text can match this pattern.
    pub(super) kinds: &'static [EventKind],
    pub(super) code: &'static str,
    /// Literal text with placeholders: `{name}` for a string and `{#name}` for a number.
    pub(super) form: &'static str,
    /// Whether engines and providers deliberately send text in this format. If so, their text must
    /// be decoded as this message instead of being treated as free-form text.
    pub(super) is_reported: bool,
}

const fn pattern(kinds: &'static [EventKind], code: &'static str, form: &'static str) -> Pattern {
    Pattern {
        kinds,
        code,
        form,
        is_reported: false,
    }
}

const fn reported(kinds: &'static [EventKind], code: &'static str, form: &'static str) -> Pattern {
    Pattern {
        is_reported: true,
        ..pattern(kinds, code, form)
    }
}

/// All patterns, in the order in which the decoder tries them.
///
/// A stored text can match several patterns, because an argument may contain any text. The order
/// must ensure that a physical id is always decoded into a `physical_id` argument, which the API
/// can mask.
#[rustfmt::skip]
pub(super) const PATTERNS: &[Pattern] = &[
    pattern(&[Revised], "revised", "revision {#revision}"),
    pattern(&[Revised], "revised", "revision {#revision}, by {author}"),
    pattern(&[Revised], "rolled_back", "revision {#revision}: back to revision {#target}"),
    pattern(&[Revised], "rolled_back", "revision {#revision}: back to revision {#target}, by {author}"),
    pattern(&[Unchanged], "unchanged", "declared again, unchanged"),
    pattern(&[Paused, Cancelled], "actions_stopped", "nothing new starts"),
    pattern(&[Resumed], "resumed", "it goes on"),
    pattern(&[Deleting], "deleting", "everything is to go"),
    pattern(&[Deleting], "abandoning", "everything is to be forgotten, and stays where it is"),
    pattern(&[Deleted], "stack_deleted", "the stack is gone"),
    pattern(&[Converged], "converged", "all is as declared"),
    pattern(&[Stuck], "stuck", "nothing of it can go on"),
    pattern(&[Halted], "stopped_by_failure", "resource {resource} failed"),
    pattern(&[Checking], "check_started", "its objects are looked at"),
    pattern(&[Checked], "check_passed", "all is as it should be"),
    pattern(&[SnapshotTaken], "snapshot_taken", "what it declares is kept"),
    pattern(&[Created, Updated], "applied", "done"),
    pattern(&[Created, Updated], "applied", "done; {remark}"),
    pattern(&[Created, Updated], "imported", "taken over: it was there before"),
    pattern(&[Created, Updated], "imported", "taken over: it was there before; {remark}"),
    pattern(&[InstanceDeleted], "instance_deleted", "deleted"),
    pattern(&[InstanceDeleted], "instance_deleted", "deleted; {remark}"),
    pattern(&[Forgotten], "retained", "retained: forgotten, not deleted"),
    pattern(&[Replacing], "type_changed", "its type has changed"),
    pattern(&[Replacing], "replacing_unhealthy", "it is not well, as a person says"),
    pattern(&[Replacing], "name_in_use", "its name is taken: the old one goes first"),
    pattern(&[Replacing], "deleted_before_dependency", "goes before {dependency}, which it refers to"),
    pattern(&[Replacing], "deleted_before_replacement", "makes way for its successor, though {dependent} and {#more} more still referred to it"),
    pattern(&[Replacing], "deleted_before_replacement", "makes way for its successor, though {dependent} still referred to it"),
    pattern(&[Replacing], "deleted_to_unblock_dependency", "makes way for what it refers to, though {dependent} and {#more} more still referred to it"),
    pattern(&[Replacing], "deleted_to_unblock_dependency", "makes way for what it refers to, though {dependent} still referred to it"),
    pattern(&[Replacing], "deleted_to_free_name", "makes way for {resource}, which needs its name, though {dependent} and {#more} more still referred to it"),
    pattern(&[Replacing], "deleted_to_free_name", "makes way for {resource}, which needs its name, though {dependent} still referred to it"),
    pattern(&[Restored], "instance_reused", "the earlier instance is current again"),
    pattern(&[Restored], "moved", "what was made for it as {previous_name} stays"),
    pattern(&[Restored], "restore_started", "it can't be made as declared: what was there before is to be made again"),
    pattern(&[Unknown], "engine_lost", "the engine of member {#member} was lost"),
    pattern(&[Unknown], "call_lost_with_host", "its host {host} is gone, and with it what became of the call"),
    pattern(&[Forgotten], "object_lost_with_host", "its host {host} is gone"),
    pattern(&[Unknown], "name_disputed", "instance {#instance} is known under its name"),
    pattern(&[Gone], "name_taken_over", "instance {#instance} has been found under its name"),
    pattern(&[Looked], "refreshed_matching", "looked: it is there as aimed"),
    pattern(&[Looked], "refreshed_different", "looked: it is there, otherwise"),
    pattern(&[Looked], "refreshed_absent", "looked: nothing is there"),
    pattern(&[Looked], "refreshed_not_yet_present", "looked: nothing is there yet"),
    pattern(&[Gone], "refreshed_gone", "looked: it is not there any more"),
    pattern(&[Gone], "gone_before_update", "nothing was there any more"),
    pattern(&[Gone], "gone", "nothing is there any more"),
    pattern(&[IdKept], "late_id_recorded", "a late report told of {physical_id}"),
    pattern(&[Drifted], "vanished", "it has vanished"),
    pattern(&[Drifted], "drift_cleared", "it is as it should be again"),
    pattern(&[Drifted], "marked_healthy", "a person says that it is well after all"),
    pattern(&[Drifted], "marked_healthy", "a person says that it is well after all: {reason}"),
    pattern(&[Drifted], "marked_unhealthy", "a person says that it is not well"),
    pattern(&[Drifted], "marked_unhealthy", "a person says that it is not well: {reason}"),
    pattern(&[Resolved], "retry_requested", "it is tried again"),
    pattern(&[Resolved], "adoption_scheduled", "what a lost cluster has left of it is to be taken over"),
    pattern(&[Resolved], "import_scheduled", "{physical_id} is to be taken over"),
    pattern(&[Resolved], "import_blocked", "physical id {physical_id} is held by another instance"),
    pattern(&[Resolved], "import_skipped_has_object", "not imported: resource {resource} has an object already: {physical_id}"),
    pattern(&[Resolved], "import_skipped_not_found", "not imported: there is no resource {resource}"),
    pattern(&[Resolved], "import_skipped_in_progress", "not imported: an action on resource {resource} is under way: wait for its end"),
    pattern(&[Resolved], "import_skipped_unsupported", "not imported: resource {resource} is of a type without objects: there is nothing to import"),
    pattern(&[Resolved], "resolved_present", "a person says: it is there as {physical_id}"),
    pattern(&[Resolved], "resolved_absent", "a person says: nothing is there"),
    pattern(&[Forgotten], "resolved_abandoned", "a person says: it stays where it is, and is forgotten"),
    pattern(&[Gone], "resolved_reassigned", "a person says: instance {#instance} has its name"),
    pattern(&[Signalled], "signal_received", "signal {id}"),
    pattern(&[AwaitsSignal], "signal_expected", "it goes on when it is signalled"),
    pattern(&[AtHook], "hook_reached", "{action} paused until Hook {hook} is cleared"),
    pattern(&[HookCleared], "hook_cleared", "Hook {hook} is cleared"),
    pattern(&[EngineRegistered], "engine_registered", "engine of member {#member} on host {host}"),
    pattern(&[EngineExpired], "engine_expired", "engine {engine}"),
    pattern(&[EngineDraining], "engine_draining", "engine {engine}"),
    pattern(&[EngineDraining], "member_drained", "member {#member} is out of service"),
    pattern(&[EngineRegistered], "member_undrained", "member {#member} is in service again"),
    pattern(&[HostForgotten], "host_forgotten", "host {host}"),
    pattern(&[Failed, Retrying], "unhealthy", "it is there, but not well"),
    pattern(&[Failed, Retrying, Forgotten], "id_conflict", "its id {physical_id} is held by instance {#instance}"),
    pattern(&[Failed, Retrying, Unknown], "unexpected_result", "the engine's answer does not fit the action: {result}"),
    pattern(&[Failed, Retrying], "replacement_protected", "it would have to be replaced, but is protected: {reason}"),
    pattern(&[Failed, Retrying], "dependent_protected", "it would have to be replaced, and with it {dependent}, which must not be: {reason}"),
    pattern(&[Failed], "restore_impossible", "what was there before can't be made again: it referred to what is not required any more"),
    pattern(&[Failed, Retrying], "signal_overdue", "its time is over, and it waits all the same"),
    reported(&[Failed, Retrying], "wait_condition_timed_out", "Timed out: {reason}"),
    reported(&[Failed, Retrying], "wait_condition_failed", "Signalled as failed: {reason}"),
    reported(&[Failed, Retrying], "action_restricted", "{action} is restricted for resource."),
    pattern(&[Halted], "stack_timed_out", "the stack's timeout has passed"),
    pattern(&[ApprovalRequired], "replacement_held", "replace: {reason}"),
    pattern(&[ApprovalRequired], "replacement_held", "triggered by {trigger}; replace: {reason}"),
    pattern(&[ApprovalRequired], "deletion_held", "delete"),
    pattern(&[ApprovalRequired], "cascade_held", "delete before {dependency}"),
    pattern(&[ApprovalRequired], "recreation_held", "recreate"),
    pattern(&[ApprovalRequired], "repair_held", "repair"),
    pattern(&[Approved], "approved", "approved"),
    pattern(&[ApprovalRequired], "creation_held", "create"),
    pattern(&[ApprovalRequired], "update_held", "update: {reason}"),
    pattern(&[ApprovalRequired], "missing_held", "missing"),
    pattern(&[ApprovalRequired], "deletion_protected", "protected"),
    pattern(&[Forgotten], "missing_replaced", "missing, and replaced"),
    pattern(&[Forgotten], "missing_replaced", "missing, and replaced: {physical_id}"),
    pattern(&[CheckRecovered], "check_recovered", "readable"),
    pattern(&[Failed, Retrying], "worker_lost", "worker lost"),
    pattern(&[OnHold], "evidence_missing", "kept without evidence: {evidence}"),
];
