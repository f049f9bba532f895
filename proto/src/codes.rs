//! Stable codes that clients can match on instead of parsing messages.
//!
//! The complete tables of message and problem codes belong to the crates that produce them. The
//! member's tests check the constants here against those tables.

use std::collections::BTreeMap;

use crate::v1;

macro_rules! message_codes {
    ($($name:ident = $code:literal,)+) => {
        $(
            #[doc = concat!("The message code `", $code, "`.")]
            pub const $name: &str = $code;
        )+

        /// The values of all message code constants that this module defines, such as
        /// `action_aborted`.
        pub const MESSAGE_CONSTANTS: &[&str] = &[$($name),+];
    };
}

message_codes! {
    ACTION_ABORTED = "action_aborted",
    ACTION_RESTRICTED = "action_restricted",
    APPLIED = "applied",
    APPROVALS_PENDING = "approvals_pending",
    DELETED_BEFORE_REPLACEMENT = "deleted_before_replacement",

    DELETION_BLOCKED = "deletion_blocked",
    DRIFT_VANISHED = "drift_vanished",
    FAILED = "failed",
    HOOK_CLEARED = "hook_cleared",
    HOOK_REACHED = "hook_reached",
    IMPORTED = "imported",
    MARKED_HEALTHY = "marked_healthy",
    MARKED_UNHEALTHY = "marked_unhealthy",
    READ_TIMED_OUT = "read_timed_out",
    REPLACED_INSTANCE_BLOCKED = "replaced_instance_blocked",
    REPLACED_INSTANCE_REMAINS = "replaced_instance_remains",
    RESOURCES_DRIFTED = "resources_drifted",
    RESOURCES_FAILED = "resources_failed",
    RESOURCES_ON_HOLD = "resources_on_hold",
    STACK_PAUSED = "stack_paused",
    STACK_TIMED_OUT = "stack_timed_out",
    UNHEALTHY = "unhealthy",
    VANISHED_HELD = "vanished_held",
    WAIT_CONDITION_FAILED = "wait_condition_failed",
    WAIT_CONDITION_TIMED_OUT = "wait_condition_timed_out",
}

/// Every value of [`v1::ErrorDetail::reason`], with its description.
#[rustfmt::skip]
pub const ALL_ERROR_REASONS: &[(&str, &str)] = &[
    ("action_in_flight", "An action on the resource is in progress."),
    ("backend_precondition_unchecked", "The review applies only with `anneal review apply`, which \
        reads Terraform's state again."),
    ("base_moved", "The request expects a revision of the stack that is no longer the current \
        revision."),
    ("busy", "The member is temporarily overloaded, for example out of connections or memory."),
    ("cluster_before_works", "The cluster cannot be resumed while the cluster that it was restored from is still running."),
    ("conflict", "A fact contradicts the change. The error lists each conflict and its way out."),
    ("dangling_reference", "A resource depends on a resource that does not exist."),
    ("deleting", "The stack is being deleted."),
    ("duplicate_resource", "A change lists the same resource twice."),
    ("encryption_required", "A member does not encrypt its data, and would expose a secret."),
    ("engine_not_live", "The engine's lease has expired, or a newer registration replaced it."),
    ("file_not_stored", "The stack does not store a file of which only the digest was sent. Send the file."),
    ("files_not_replicated", "The voters that remain after the membership change do not have the stored files yet."),
    ("has_object", "The resource already manages an object with a different physical id."),
    ("history_gone", "The events after the requested position have expired."),
    ("host_is_live", "The host cannot be forgotten while an engine is still running on it."),
    ("host_not_found", "The host is unknown."),
    ("host_unreachable", "The resource's host is unreachable: no cluster member on that host \
        responds."),
    ("disk_full", "The disk of the leader, or of the host that plans the stack, is nearly full. \
        Deletions are still accepted."),
    ("internal", "The member failed because of a bug or a storage error."),
    ("invalid_argument", "A field of the request is invalid."),
    ("invalid_template", "The template, environment or parameters have problems, which the error lists."),
    ("issuer_disabled", "The cluster's token issuer is off."),
    ("issuer_unavailable", "The member cannot download the signing keys of an OIDC issuer."),
    ("leader_unreachable", "The member cannot reach the leader."),
    ("leadership_lost", "The leader changed while the request was being committed."),
    ("level_held_back", "A member is unreachable or does not support the next feature level."),
    ("loses_quorum", "The membership change would leave the cluster without a quorum."),
    ("member_unreachable", "A member that the request concerns did not respond."),
    ("no_credentials", "The stack's runs pass their own credentials, which the request cannot."),
    ("no_leader", "No leader is elected."),
    ("no_logs", "The resource has no logs."),
    ("no_memory", "The member does not have enough memory for the request."),
    ("no_next_key", "The token issuer has no key to activate."),
    ("no_quorum", "A majority of the voters does not respond."),
    ("no_successor", "No other member took over as the leader."),
    ("no_such_member", "The member does not exist."),
    ("not_allowed", "The caller's role does not permit the call."),
    ("not_at_hook", "The hook cannot be cleared, because the resource is not paused at that hook."),
    ("not_authenticated", "The caller's credentials are missing or invalid."),
    ("not_leader", "The member is not the leader."),
    ("not_on_hold", "The resource is not on hold, so `anneal resource resolve` does not apply."),
    ("not_restarted", "The resource could not be restarted."),
    ("not_there_yet", "The resource has not been created yet."),
    ("not_voter", "The member is not a voter."),
    ("nothing_to_import", "The resource's type has no external object."),
    ("page_token", "The page token is invalid."),
    ("physical_id_held", "Another resource instance already manages the object with that id."),
    ("plan_cancelled", "An operator has cancelled the plan. Nothing was changed."),
    ("plan_not_found", "No running or queued plan has that id."),
    ("plan_stale", "The stack has changed since the plan was made."),
    ("plan_unknown", "A provider failed while Anneal was checking that the approved plan is \
        still valid."),
    ("policy_violation", "The namespace's policy forbids the request."),
    ("rejected", "The cluster rejected the request; the error message gives the reason."),
    ("request_too_old", "The request id is too old for the cluster to check whether the request \
        already ran."),
    ("resource_not_found", "The resource does not exist."),
    ("resource_protected", "The change would delete or replace a protected resource."),
    ("review_decided", "The review was already approved, rejected or applied."),
    ("review_expired", "The review was not approved and applied in time."),
    ("review_not_found", "The namespace has no review with this id."),
    ("review_required", "The change requires a plan approved by someone other than the plan's \
        author."),
    ("revision_gone", "The revision has expired from the history."),
    ("revision_not_found", "The revision does not exist."),
    ("rollback_not_due", "No automatic rollback of the revision is pending."),
    ("self_approval", "Anneal cannot verify that the approver and the plan's author are different \
        people. For a review that the cluster requested, whoever applies it counts as the author."),
    ("stack_changed", "The stack changed while it was being read."),
    ("stack_exists", "A stack with that name already exists."),
    ("stack_not_found", "The stack does not exist."),
    ("stack_protected", "The stack is protected."),
    ("stage_incomplete", "The cluster stored only part of a large request and did not apply it. \
        Submit the request again."),
    ("stopped", "The member has stopped."),
    ("stopping", "The member is shutting down."),
    ("takes_no_signals", "The resource's type does not accept signals."),
    ("tls_required", "The members would copy passed credentials over a network without TLS."),
    ("token_exists", "A token with that id already exists."),
    ("token_not_found", "The token does not exist."),
    ("too_busy", "The request was abandoned, because other requests kept modifying the stack."),
    ("too_large", "The request exceeds a size limit."),
    ("too_many_keys", "The token issuer has reached its limit on published keys."),
    ("too_many_resources", "The stack would exceed the limit on resources."),
    ("too_many_reviews", "The namespace's open reviews have reached their size limit."),
    ("too_many_signals", "The resource has reached its limit on signals."),
    ("too_many_tokens", "The cluster has reached its limit on tokens."),
    ("too_many_webhooks", "The namespace has reached its limit on webhooks."),
    ("type_not_found", "The resource type is unknown."),
    ("unsupported_operation", "The stack's language, template or Terraform, does not support the \
        operation."),
    ("webhook_exists", "A webhook with that name already exists."),
    ("webhook_not_found", "The webhook does not exist."),
    ("wrong_member", "The request was addressed to a different member or cluster."),
];

fn argument<'a>(arguments: &'a BTreeMap<String, String>, name: &str) -> Option<&'a str> {
    arguments.get(name).map(String::as_str)
}

impl v1::CodedMessage {
    /// Returns the argument with this name.
    pub fn argument(&self, name: &str) -> Option<&str> {
        argument(&self.arguments, name)
    }
}

impl v1::Resource {
    /// Returns how far the resource's last change has got. This is `phase`, except that a resource
    /// that went on hold because its object vanished after the change is still `settled`.
    pub fn change_phase(&self) -> &str {
        match (self.phase.as_str(), self.reason_details.first()) {
            ("on_hold", Some(reason)) if reason.code == DRIFT_VANISHED => "settled",
            (phase, _) => phase,
        }
    }
}

impl v1::Problem {
    /// Returns the argument with this name.
    pub fn argument(&self, name: &str) -> Option<&str> {
        argument(&self.arguments, name)
    }
}

impl v1::Event {
    /// Returns the argument with this name.
    pub fn argument(&self, name: &str) -> Option<&str> {
        argument(&self.arguments, name)
    }

    /// Combines the event's code, arguments and text into a [`v1::CodedMessage`].
    pub fn message(&self) -> v1::CodedMessage {
        v1::CodedMessage {
            code: self.code.clone(),
            arguments: self.arguments.clone(),
            text: self.text.clone(),
        }
    }
}
