//! The planned change to one resource, and the stored instances from which the change is planned.

use std::collections::BTreeSet;

use anneal_definition::KnownValue;
use anneal_proto::v1;
use anneal_provider_core::{PropertyPath, Values, is_hosted};
use anneal_statemachine::{
    command::{Definition, DeletionPolicy},
    digest::Digest,
    id::{InstanceId, Text},
    outcome::HoldReason,
    row::{Action, EffectRow, InstanceRow, ObservedState},
};
use bytes::Bytes;

/// The reason for deleting the leftover of a failed create that carries no proof of ownership.
pub(super) const UNPROVEN_LEFTOVER: &str =
    "a failed create returned this object, which may have existed before";

/// The planned change to a resource.
#[derive(Debug, Clone, Default, PartialEq)]
pub(super) struct PlannedChange {
    pub(super) action: &'static str,
    pub(super) properties: Vec<String>,
    /// Old and new property values, with secrets masked.
    pub(super) changes: Vec<v1::PropertyChange>,
    pub(super) reason: String,
    pub(super) has_unknown_values: bool,
    /// New attribute values that are already known, or `None` if no attribute changes.
    pub(super) attributes: Option<Values>,
    /// Names of the attributes that contain a secret.
    pub(super) secret_attributes: BTreeSet<String>,
    /// The result of `get_resource` for an imported object, which is not in the stored state yet.
    pub(super) reference_id: Option<KnownValue>,
    /// The provider's planning error, for types whose changes cannot be predicted from the schema.
    pub(super) plan_error: Option<String>,
    /// Digest of the object's current values for the properties that this change overwrites. Also
    /// covers values that the plan does not display.
    pub(super) value_digest: Option<Digest>,
    /// Attributes that are known to stay the same. They are not listed in `attributes`, but must
    /// not be treated as unknown.
    pub(super) kept_attributes: BTreeSet<String>,
    /// Set if an update can change the value that `get_resource` returns.
    pub(super) id_may_change: bool,
    /// The properties that force, or may force, a replacement.
    pub(super) forcing: Vec<PropertyPath>,
    pub(super) may_be_replaced: bool,
    pub(super) may_be_deleted: bool,
    /// Whether a property is unknown because it depends, directly or indirectly, on an object that
    /// is being replaced.
    pub(super) follows_replacement: bool,
    /// Whether the submission causes this change, directly or through a reference. If not, the
    /// change results from drift or from an earlier revision.
    pub(super) is_submitted: bool,
    /// Set if the operator requested the replacement.
    pub(super) is_forced: bool,
    /// Digest of the new property values, if they depend on the result of a read-only resource.
    /// Such a result can change between a plan and its apply.
    pub(super) volatile_inputs: Option<Digest>,
    /// Digest of the names of the properties in which an object to import differs, if it was read.
    pub(super) import_digest: Option<Digest>,
    /// Whether the replaced object is already being deleted.
    pub(super) recreates_deleted: bool,
    pub(super) is_read_only: bool,
    /// The encoded result of a read-only resource, if the plan read the result and shows an update.
    pub(super) read_result: Option<Bytes>,
    pub(super) drifted: bool,
    /// Whether the object has drifted and its drift policy calls for a repair.
    pub(super) repairs_drift: bool,
    /// Set if the object needs an action only because it has drifted.
    pub(super) is_only_repair: bool,
    /// Whether this change is a pending deletion from an earlier revision, instead of a result of
    /// the submitted change.
    pub(super) was_removed_earlier: bool,
    /// The instance that the action applies to.
    pub(super) instance: Option<InstanceId>,
    /// The previously replaced (deposed) instance that this change makes the resource's current
    /// instance again.
    pub(super) restored: Option<InstanceId>,
    pub(super) stateful: bool,
    /// Number of replaced instances that are still to be deleted.
    pub(super) delete_replaced: u64,
}

/// The existing instances of a resource.
#[derive(Debug, Clone, Default)]
pub(super) struct ResourceInstances {
    pub(super) current: Option<(InstanceId, InstanceRow, Text)>,
    /// Healthy instances that were replaced but not yet deleted, each with its type name. Oldest
    /// first.
    pub(super) deposed: Vec<(InstanceId, InstanceRow, Text)>,
    /// The reason why an action on the current instance needs approval.
    pub(super) hold: Option<HoldReason>,
    /// Whether the current instance must be updated even when its properties have not changed.
    pub(super) needs_update: bool,
    /// Whether the stored revision no longer wants the current instance.
    pub(super) awaits_deletion: bool,
}

impl ResourceInstances {
    /// Makes the previous instance current again if an attempt to replace it failed before creating
    /// a new object.
    ///
    /// For example, a change from definition A to B fails to create the new object, and the user
    /// then submits C. The state machine goes back to A's instance, so the plan must start from
    /// that instance too.
    pub(super) fn restore_if_never_replaced(&mut self, definition: &Definition) {
        let has_object = (self.current.iter()).any(|(_, row, _)| {
            (may_exist(row) || unfinished_action(row).is_some()) && !row.tainted
        });
        let is_reverted = (self.deposed.iter())
            .any(|(_, row, _)| row.definition == definition.digest && row.fingerprint.is_some());
        if !has_object && !is_reverted && !self.deposed.is_empty() {
            self.current = self.deposed.pop();
        }
    }
}

pub(super) fn may_exist(row: &InstanceRow) -> bool {
    row.observed != ObservedState::Absent || row.seen_present
}

/// Returns the create or update that is running on the instance, or whose outcome is unknown.
pub(super) fn unfinished_action(row: &InstanceRow) -> Option<&EffectRow> {
    let is_unfinished = row.assignment.is_some() || row.observed == ObservedState::Unknown;
    let effect = row
        .effect
        .as_deref()
        .filter(|effect| effect.action != Action::Delete);
    effect.filter(|_| is_unfinished && !row.delete_begun && !row.tainted)
}

impl PlannedChange {
    pub(super) fn new(action: &'static str) -> Self {
        Self {
            action,
            ..Self::default()
        }
    }

    pub(super) fn add_reason(&mut self, reason: &str) {
        if !self.reason.is_empty() {
            self.reason += "; ";
        }
        self.reason += reason;
    }

    pub(super) fn set_plan_error(&mut self, error: String) {
        self.add_reason(&format!("the provider failed to plan the change: {error}"));
        self.plan_error = Some(error);
    }

    /// Marks the change as an update that may turn into a replacement during apply, for `reason`.
    pub(super) fn note_possible_replacement(&mut self, reason: String) {
        (self.action, self.reason) = ("update", reason);
        self.may_be_replaced = true;
        self.attributes.get_or_insert_default();
    }

    /// Turns a create into a replacement if the deletion of the current object has begun, because
    /// that deletion cannot be cancelled. A deletion that is queued behind another may never start.
    pub(super) fn note_begun_deletion(&mut self, instances: &ResourceInstances) {
        let (Some((_, row, _)), "create") = (&instances.current, self.action) else {
            return;
        };
        if row.delete_begun && !row.tainted && may_exist(row) {
            let first = (row.assignment.as_ref()).filter(|call| call.first_delete && !call.lost);
            self.may_be_replaced = matches!(first.and_then(|call| call.chunk), Some((_, 1..)));
            (self.action, self.recreates_deleted) = ("replace", true);
            if self.may_be_replaced {
                self.action = "update";
            }
        }
    }

    /// Turns a create into a replacement if a failed create left an object that only a user may
    /// delete. A plugin's retained object needs an approval instead.
    pub(super) fn note_held_leftover(
        &mut self,
        definition: &Definition,
        instances: &ResourceInstances,
    ) {
        let Some((_, row, type_name)) = &instances.current else {
            return;
        };
        let is_held_for_plugin = is_hosted(type_name)
            && matches!(instances.hold, Some(HoldReason::Replacement { .. }))
            && definition.policy.deletion == DeletionPolicy::Delete;
        if row.tainted && (row.consent.is_unproven || is_held_for_plugin) {
            self.action = "replace";
            UNPROVEN_LEFTOVER.clone_into(&mut self.reason);
        }
    }

    /// Returns whether `get_resource` may return a different value after the change.
    pub(super) fn may_change_id(&self) -> bool {
        matches!(self.action, "create" | "replace") || self.may_be_replaced || self.id_may_change
    }

    /// Adds "renamed from `before`" to the reason for the change. If nothing else changes, the
    /// action becomes `take_back`, which means that the existing object is kept.
    pub(super) fn note_rename(&mut self, before: &str) {
        let because = std::mem::take(&mut self.reason);
        self.reason = match (self.action, because.as_str()) {
            ("unchanged", _) => {
                self.action = "take_back";
                format!("renamed from {before}; the existing object is kept")
            }
            (_, "") => format!("renamed from {before}"),
            (_, because) => format!("renamed from {before}; {because}"),
        };
    }
}
