//! Lists everything that can change a [`Grant`], or what a grant permits. `rules::grant` gives the
//! effect of each case.

use crate::command::{Approval, ConsentScope, Difference};
use crate::digest::Digest;
use crate::id::{InstanceId, ResourceId, StackId};
use crate::row::{ActionSet, Grant};

pub(crate) enum GrantUpdate<'a> {
    /// A revision or an unchanged submission starts. Must precede the change of the revision number.
    ChangeBegins {
        stack: StackId,
        difference: &'a Difference,
        is_rollback: bool,
    },
    /// A revision changes or removes the resource, whose effective grant is the last field.
    Revised(ResourceId, ConsentScope, Option<Grant>),
    /// A whole template permits the resource's unfinished work.
    Resubmitted(ResourceId),
    /// A revision leaves the definition of a settled, stateless resource unchanged.
    Unedited(ResourceId),
    /// The resource is removed because a user deletes or abandons its stack.
    StackRemoved(ResourceId),
    /// A plan or an operator has confirmed the deletion of this very instance.
    Confirmed(InstanceId),
    /// A plan lists these actions for the resource.
    Planned(ResourceId, ActionSet),
    /// A plan voids the resource's grant if the grant is older than this log index.
    Superseded(ResourceId, u64),
    Approved(StackId, &'a Approval),
    /// An operator's request or a permitted repair needs these actions.
    Requested(ResourceId, ActionSet),
    /// A user asks for another attempt at a resource that has failed or is held.
    Retried(ResourceId),
    /// A drift check starts a repair of the resource. Must precede `Drifted`.
    RepairBegins(ResourceId),
    /// The object has drifted, or external data must be read again.
    Drifted(ResourceId),
    /// An instance that is still needed is forgotten. `had_data` is set if its object was stateful.
    Vanished {
        id: ResourceId,
        had_data: bool,
    },
    /// The resource's dependencies may have settled.
    Evaluated(ResourceId),
    /// The instance may have to be deleted before a dependency is replaced.
    CascadeEvaluated(InstanceId),
    OutputsChanged(InstanceId),
    /// An update requires a replacement: only because of drift (`is_repair`), or because of the
    /// edit of `definition` alone (`is_requested`).
    ReplacementNeeded {
        id: InstanceId,
        definition: Digest,
        is_repair: bool,
        is_requested: bool,
    },
    Renamed {
        from: ResourceId,
        to: ResourceId,
    },
    /// An earlier instance has become current again.
    Restored(ResourceId),
    /// A create of the resource has failed partway, possibly after a rollback began.
    Tainted(ResourceId),
    /// Whether the object of a current instance may be older than the instance.
    Imported(InstanceId, bool),
    /// The permitted replacement of the instance starts.
    Replacing(InstanceId),
    /// The permitted deletion of the instance is assigned.
    Deleting(InstanceId),
    /// The instance is about to be forgotten, and its object stays.
    Retaining(InstanceId),
    /// The create that was assigned at this log index has failed, and may have had an effect.
    CreateFailed(ResourceId, u64),
    /// The create or update that was assigned at this log index has succeeded.
    Applied(InstanceId, u64),
    Settled(ResourceId),
    Converged(StackId),
    /// A new plan covers an instance of the resource that the last plan left out.
    NoLongerSkipped(ResourceId),
    /// The stack's `protect` or `allow_destructive_repair` has changed.
    ProtectionChanged(StackId),
    /// The cluster was rebuilt from a backup or a surviving member.
    ClusterRebuilt,
}
