//! The catalog of message codes, with the description, arguments and text of each.
//!
//! Codes and argument names are public API and are stored in events, so they never change, and an
//! argument that is added later must be optional. The text may be reworded freely.
//!
//! Each entry's doc comment becomes its description in the reference manual, and must be a single
//! line.

use super::render::{and_more, drift_counts, duration, listing, plural, suffix};
use super::{Argument, Category, CodeInfo, messages};
use crate::Text;

messages! {
    Event {
        /// A new revision was accepted.
        Revised { revision: u64, author: Option<Text> } = "revised"
            => ("revision {revision}{}", suffix(", by ", author));
        /// A new revision restores the earlier revision `target`.
        RolledBack { revision: u64, target: u64, author: Option<Text> } = "rolled_back"
            => ("revision {revision}: rollback to revision {target}{}", suffix(", by ", author));
        /// The same template was submitted again.
        Unchanged = "unchanged" => ("resubmitted without changes");
        /// The stack was paused or cancelled.
        ActionsStopped = "actions_stopped" => ("no new actions will start");
        /// The stack was resumed.
        Resumed = "resumed" => ("no longer paused: work on resources continues");
        /// Deletion of the stack has started.
        Deleting = "deleting" => ("deleting all resources");
        /// The stack is being removed without deleting its objects.
        Abandoning = "abandoning"
            => ("removing all resources from the state without deleting their objects");
        /// The stack no longer exists.
        StackDeleted = "stack_deleted" => ("the stack was deleted");
        /// Every resource matches the template.
        Converged = "converged" => ("no actions remain");
        /// The stack has not converged, and no action can start.
        Stuck = "stuck" => ("no resource can make progress");
        /// A failed resource halted the stack or triggered a rollback.
        StoppedByFailure { resource: Text } = "stopped_by_failure"
            => ("resource {resource} failed");
        /// A drift check has started.
        CheckStarted = "check_started" => ("checking all resources for drift");
        /// A drift check found no differences.
        CheckPassed = "check_passed" => ("no drift detected");
        /// Drift checks work again after they had failed.
        CheckRecovered = "check_recovered" => ("drift checks can read all objects again");
        /// The stack's current revision was saved as a snapshot.
        SnapshotTaken = "snapshot_taken" => ("the current revision was saved as a snapshot");
        /// A create or update succeeded; `remark` is a note from the provider.
        Applied { remark: Option<Text> } = "applied" => ("done{}", suffix("; ", remark));
        /// An existing object was imported instead of created.
        Imported { remark: Option<Text> } = "imported"
            => ("imported an existing object{}", suffix("; ", remark));
        /// The object that `external_id` references exists.
        ExternalObjectFound = "external_object_found"
            => ("the external object exists; Anneal never modifies it");
        /// An object was deleted.
        InstanceDeleted { remark: Option<Text> } = "instance_deleted"
            => ("deleted{}", suffix("; ", remark));
        /// An object was removed from the state under `deletion_policy: retain`.
        Retained = "retained" => ("retained: removed from the state, not deleted");
        /// The resource is replaced because its type changed.
        TypeChanged = "type_changed" => ("the resource type changed");
        /// The resource is replaced because an operator marked it unhealthy.
        ReplacingUnhealthy = "replacing_unhealthy" => ("the resource was marked unhealthy");
        /// The old object is deleted first because its replacement needs the same name.
        NameInUse = "name_in_use" => ("the name is in use, so the old object is deleted first");
        /// The object is deleted because a dependency is being replaced.
        DeletedBeforeDependency { dependency: Text } = "deleted_before_dependency"
            => ("deleted before its dependency {dependency}, which is being replaced");
        /// The object is deleted before its replacement exists, although it has dependents.
        DeletedBeforeReplacement { dependent: Text, more: Option<u64> } = "deleted_before_replacement"
        => (
            "the object is deleted before its replacement is created, although still referenced \
             by {dependent}{}",
            and_more(more.unwrap_or(0))
        );
        /// A removed resource is deleted early, before a replacement or a create of its type.
        DeletedToUnblockDependency { dependent: Text, more: Option<u64> } = "deleted_to_unblock_dependency"
        => (
            "the object is deleted early to make way for a new object; this leaves a \
             broken reference in {dependent}{}",
            and_more(more.unwrap_or(0))
        );
        /// A removed resource is deleted early because `resource` needs its name.
        DeletedToFreeName { resource: Text, dependent: Text, more: Option<u64> } = "deleted_to_free_name"
        => (
            "the object is deleted because {resource} needs its name, although it is still \
             referenced by {dependent}{}",
            and_more(more.unwrap_or(0))
        );
        /// A replaced instance matches the template again and is back in use.
        InstanceReused = "instance_reused" => ("reusing the previous object, which matches the \
                                                template again");
        /// A renamed resource keeps its object.
        Moved { previous_name: Text } = "moved"
            => ("renamed from {previous_name}; the existing object is kept");
        /// The replacement could not be created, so the previous definition is recreated.
        RestoreStarted = "restore_started"
            => ("the replacement could not be created; restoring the previous definition");
        /// The engine was lost during an action, whose outcome is unknown.
        EngineLost { member: u64 } = "engine_lost" => ("the engine of member {member} was lost");
        /// The only host that knew the outcome of an action was forgotten.
        CallLostWithHost { host: Text } = "call_lost_with_host"
            => ("host {host} is gone, so the outcome of the call is unknown");
        /// The host that made a call did not return in time, or was removed or rebuilt.
        CallTakenOver { host: Text } = "call_taken_over"
            => ("host {host} is lost, so another host takes over its call and reads the object");
        /// An object may be the result of a create whose outcome is unknown.
        CandidateFound { physical_id: Text } = "candidate_found"
            => ("the object {physical_id} may belong to this resource");
        /// The host of a create that was taken over has returned.
        CallHostReturned { host: Text } = "call_host_returned"
            => ("host {host} is back, and has the result of its create");
        /// The host of a create has returned after the create's outcome was decided without it.
        CallHostReturnedLate { host: Text } = "call_host_returned_late" => (
            "host {host} is back, and may have finished its interrupted create after the outcome \
             was decided. Check for a duplicate, which no stack would manage"
        );
        /// An interrupted create has made this object, and the plan permits its replacement.
        LostCreateReplaced = "lost_create_replaced"
            => ("the create was interrupted, so its object is deleted and created again");
        /// An interrupted create has left no object for five minutes, and is replaced.
        LostCreateNotFound = "lost_create_not_found"
            => ("the interrupted create has left no object, so the object is created again");
        /// An interrupted create is repeated, which is safe for its type.
        LostCreateRepeated = "lost_create_repeated"
            => ("the create was interrupted, and is repeated, which is safe for this type");
        /// A create that was replaced has made an object after all.
        LateDuplicate { physical_id: Text } = "late_duplicate" => (
            "the interrupted create finished late and left a duplicate, {physical_id}. Delete or \
             import it, then run `anneal resource retry` to clear the alarm"
        );
        /// The last search for the duplicates of a replaced create has failed.
        DuplicateSearchFailed { reason: Text } = "duplicate_search_failed"
            => ("cannot check whether the create that was replaced has made a duplicate: {reason}");
        /// The object was removed from the state because its host was forgotten.
        ObjectLostWithHost { host: Text } = "object_lost_with_host" => ("host {host} is gone");
        /// A bug would have removed the instance from the state, so the instance is on hold.
        EvidenceMissing { evidence: Text } = "evidence_missing" => (
            "a bug in Anneal would have removed this object from the state without evidence \
             ({evidence}): run `anneal resource retry` to read the object again, or `anneal \
             resource resolve`, and report the bug"
        );
        /// Another instance has the same name; a refresh will determine the owner.
        NameDisputed { instance: u64 } = "name_disputed"
            => (
                "another resource instance ({instance}) uses the same name; Anneal will refresh \
                 the object to determine its owner"
            );
        /// The object is gone; its name now belongs to another instance.
        NameTakenOver { instance: u64 } = "name_taken_over"
            => ("this object no longer exists: another resource instance ({instance}) now uses \
                 its name");
        /// A refresh found that the interrupted action produced the expected object.
        RefreshedMatching = "refreshed_matching" => ("refreshed: exists and matches the template");
        /// A refresh found the object, but it differs from the template.
        RefreshedDifferent = "refreshed_different"
            => ("refreshed: exists, but differs from the template");
        /// A refresh found the object of an interrupted create, which Anneal goes on to complete.
        RefreshedUnfinished = "refreshed_unfinished"
            => ("refreshed: exists; completing the interrupted create");
        /// A refresh confirmed that the object does not exist.
        RefreshedAbsent = "refreshed_absent" => ("refreshed: does not exist");
        /// A refresh found no object, but the interrupted call may still create one.
        RefreshedNotYetPresent = "refreshed_not_yet_present" => (
            "refreshed: does not exist yet, but the interrupted call may still create it");
        /// A refresh found that a known object no longer exists.
        RefreshedGone = "refreshed_gone" => ("refreshed: no longer exists");
        /// An update found that the object no longer exists.
        GoneBeforeUpdate = "gone_before_update" => ("the object to update no longer exists");
        /// A vanished object was removed from the state.
        Gone = "gone" => ("the object no longer exists");
        /// An object that was reported missing has a successor, and is no longer tracked.
        MissingReplaced { physical_id: Option<Text> } = "missing_replaced" => (
            "a new object replaces the missing object{}, which is no longer managed",
            suffix(" ", physical_id)
        );
        /// A late report identified an object, which is now tracked.
        LateIdRecorded { physical_id: Text } = "late_id_recorded"
            => ("recorded the physical id {physical_id}");
        /// Drift detection found that the object no longer exists.
        Vanished = "vanished" => ("the object has vanished");
        /// A drifted object matches the template again.
        DriftCleared = "drift_cleared" => ("the object matches the template again");
        /// An operator removed the unhealthy mark.
        MarkedHealthy { reason: Option<Text> } = "marked_healthy"
            => ("marked healthy{}", suffix(": ", reason));
        /// An operator marked the object unhealthy.
        MarkedUnhealthy { reason: Option<Text> } = "marked_unhealthy"
            => ("marked unhealthy{}", suffix(": ", reason));
        /// The resource's failures were cleared so that it is retried.
        RetryRequested = "retry_requested" => ("retry requested");
        /// The resource will adopt the object that a lost cluster created for it.
        AdoptionScheduled = "adoption_scheduled"
            => ("the existing object, created by a lost cluster, will be adopted");
        /// The resource will import an existing object.
        ImportScheduled { physical_id: Text } = "import_scheduled"
            => ("{physical_id} will be imported");
        /// The object to import belongs to another instance.
        ImportBlocked { physical_id: Text } = "import_blocked"
            => ("physical id {physical_id} is held by another instance");
        /// An import was skipped because the resource has a different object.
        ImportSkippedHasObject { resource: Text, physical_id: Text } = "import_skipped_has_object"
            => ("not imported: resource {resource} already has an object: {physical_id}");
        /// An import was skipped because the resource does not exist.
        ImportSkippedNotFound { resource: Text } = "import_skipped_not_found"
            => ("not imported: resource {resource} not found");
        /// An import was skipped because an action on the resource is in progress.
        ImportSkippedInProgress { resource: Text } = "import_skipped_in_progress"
            => ("not imported: an action on resource {resource} is in progress");
        /// An import was skipped because the resource's type has no external object.
        ImportSkippedUnsupported { resource: Text } = "import_skipped_unsupported"
            => ("not imported: the type of resource {resource} has no external object");
        /// An operator confirmed that the object exists.
        ResolvedPresent { physical_id: Text } = "resolved_present"
            => ("resolved by an operator: the object exists as {physical_id}");
        /// An operator confirmed that the object does not exist.
        ResolvedAbsent = "resolved_absent"
            => ("resolved by an operator: the object does not exist");
        /// An operator abandoned an object that cannot be deleted.
        ResolvedAbandoned = "resolved_abandoned"
            => ("resolved by an operator: removed from the state, not deleted");
        /// An operator assigned this object's name to another instance.
        ResolvedReassigned { instance: u64 } = "resolved_reassigned"
            => (
                "resolved by an operator: the object with this name is managed by another \
                 resource instance ({instance})"
            );
        /// The resource received a signal.
        SignalReceived { id: Text } = "signal_received" => ("signal {id}");
        /// The action completes when the resource receives a signal.
        SignalExpected = "signal_expected" => ("waiting for a signal");
        /// The action (`CREATE`, `UPDATE` or `DELETE`) stopped at a hook.
        HookReached { action: Text, hook: Text } = "hook_reached"
            => ("paused until the {hook} hook is cleared");
        /// A hook was cleared.
        HookCleared { hook: Text } = "hook_cleared" => ("the {hook} hook was cleared");
        /// An engine joined the cluster.
        EngineRegistered { member: u64, host: Text } = "engine_registered"
            => ("engine of member {member} on host {host}");
        /// An engine's lease expired.
        EngineExpired { engine: Text } = "engine_expired"
            => ("the lease of engine {engine} expired");
        /// An engine is shutting down and accepts no new work.
        EngineDraining { engine: Text } = "engine_draining"
            => ("engine {engine} accepts no new work");
        /// An operator drained a member.
        MemberDrained { member: u64 } = "member_drained" => ("member {member} is drained");
        /// An operator returned a drained member to service.
        MemberUndrained { member: u64 } = "member_undrained"
            => ("member {member} is back in service");
        /// An operator approved a held action.
        Approved = "approved" => ("approved by an operator");
        /// An operator declared a host permanently lost.
        HostForgotten { host: Text } = "host_forgotten" => ("host {host}");
    }

    Failure {
        /// Free text from a provider or an engine, such as an error or a list of differences.
        External { text: Text } = "external" => ("{text}");
        /// The action succeeded, but the object is unhealthy.
        Unhealthy = "unhealthy" => ("the object exists, but is unhealthy");
        /// A worker stopped, or lost its connection, while it ran the action.
        WorkerLost = "worker_lost"
            => ("the worker stopped during the step; if this repeats, the step may be killing \
                 it, for example by running out of memory");
        /// The provider returned an id that belongs to another instance.
        IdConflict { physical_id: Text, instance: u64, resource: Option<Text> } = "id_conflict" => (
            "physical id {physical_id} is held by instance {instance}{}",
            suffix(" of resource ", resource)
        );
        /// The engine reported a result that is impossible for the action.
        UnexpectedResult { result: Text } = "unexpected_result"
            => ("the engine reported a result that does not match the action: {result}");
        /// The change requires replacing a protected resource.
        ReplacementProtected { reason: Text } = "replacement_protected"
            => ("the resource must be replaced, but is protected: {reason}");
        /// The change requires replacing a dependent that must not be replaced.
        DependentProtected { dependent: Text, reason: Text } = "dependent_protected"
            => (
                "the resource must be replaced, but its dependent {dependent} cannot be replaced: \
                 {reason}"
            );
        /// The previous definition cannot be restored.
        RestoreImpossible = "restore_impossible" => (
            "cannot recreate the resource from its previous definition, which references a \
             removed dependency"
        );
        /// The provider is still waiting for a signal after its own deadline.
        SignalOverdue = "signal_overdue" => ("still waiting for a signal after the deadline");
        /// `restricted_actions` forbids the `update` or `replace` that the change requires.
        ActionRestricted { action: Text } = "action_restricted"
            => ("{action} is forbidden by restricted_actions");
        /// A wait condition did not receive enough signals in time.
        WaitConditionTimedOut { reason: Text } = "wait_condition_timed_out"
            => ("timed out: {reason}");
        /// A wait condition received a failure signal.
        WaitConditionFailed { reason: Text } = "wait_condition_failed"
            => ("received a failure signal: {reason}");
        /// The action was still running when the stack timed out.
        ActionAborted { action: Text } = "action_aborted" => ("{action} aborted");
        /// A drift check could not read the resource.
        ReadFailed = "read_failed" => ("the resource could not be read");
        /// A drift check could not read the resource within the provider's timeout.
        ReadTimedOut = "read_timed_out" => ("reading the resource timed out");
    }

    Wait {
        /// The action can start and has not been assigned yet.
        Ready = "ready" => ("ready, waiting for an engine");
        /// The stack has reached its limit on concurrent actions.
        ParallelismLimit { limit: u64 } = "parallelism_limit"
            => ("ready, waiting for a free slot: the stack's parallelism is {limit}");
        /// An action is running.
        InProgress { action: Text, engine: Text } = "in_progress"
            => ("{action} in progress on engine {engine}");
        /// `count` dependencies have not settled; `dependency` is one of them.
        WaitingForDependencies { dependency: Text, count: u64 } = "waiting_for_dependencies"
            => ("waiting for {dependency}{}", and_more(count.saturating_sub(1)));
        /// Actions are running on resources that depend on this one.
        WaitingForDependents { count: u64 } = "waiting_for_dependents"
            => ("waiting for actions on {} to finish", plural(*count, "dependent"));
        /// The object cannot be deleted while a dependent exists.
        StillRequired { dependent: Text } = "still_required" => ("still required by {dependent}");
        /// The replaced object is deleted once its replacement has settled.
        WaitingForReplacement = "waiting_for_replacement"
            => ("waiting for the replacement to be ready");
        /// The replaced instance must be deleted first.
        WaitingForPredecessor { instance: u64 } = "waiting_for_predecessor"
            => ("waiting for the replaced instance {instance} to be deleted");
        /// The current instance is unusable and must be deleted first.
        WaitingForTainted { instance: u64 } = "waiting_for_tainted"
            => ("waiting for the tainted instance {instance} to be deleted");
        /// Another instance holds the name and must be deleted first.
        WaitingForName { instance: u64 } = "waiting_for_name"
            => ("waiting for instance {instance} to be deleted, because it uses the same name");
        /// A dependency in an unknown state must be refreshed first.
        WaitingForRefresh { instance: u64 } = "waiting_for_refresh"
            => ("waiting for a dependency (instance {instance}) to be refreshed");
        /// An interrupted call may still take effect.
        WaitingForLateEffect { remaining_ms: u64 } = "waiting_for_late_effect"
            => (
                "waiting {}, because an interrupted call may still take effect",
                duration(*remaining_ms)
            );
        /// An attempt failed and will be retried.
        BackingOff { attempts: u64, remaining_ms: u64 } = "backing_off"
            => ("retrying in {}, after attempt {attempts}", duration(*remaining_ms));
        /// The resource has reached its retry limit.
        Failed { attempts: u64 } = "failed" => ("failed after {}", plural(*attempts, "attempt"));
        /// The provider cannot determine whether the object exists.
        OnHold { instance: u64 } = "on_hold" => (
            "cannot determine whether the object exists: check manually, then run `anneal stack \
             resolve`"
        );
        /// Like `on_hold`, but includes the names to pass to `anneal resource resolve`.
        ResolveRequired { instance: u64, stack: Text, resource: Text } = "resolve_required" => (
            "cannot determine whether the object exists: to see its candidates and the possible \
             answers, run `anneal stack resolve {stack}`. If no object exists, run `anneal resource \
             resolve {stack} {resource} --absent`"
        );
        /// The resource's dependencies are bound to different hosts.
        HostsDiffer { host: Text, other_host: Text } = "hosts_differ"
            => ("the dependencies are on different hosts: {host} and {other_host}");
        /// The resource's host has no live engine.
        HostUnavailable { host: Text } = "host_unavailable" => (
            "host {host} has no live engine: start a member on that host, or, if the host is \
             permanently lost, run `anneal engine forget {host}` and remove the host from any \
             `placement` setting"
        );
        /// The outcome of an interrupted call is known only to a host with no live engine.
        CallHostUnavailable { action: Text, host: Text } = "call_host_unavailable" => (
            "the outcome of the {action} is unknown, because it ran on host {host}, which has no \
             live engine. Start a member on that host. If the host is permanently lost, run \
             `anneal engine forget {host}`"
        );
        /// The resource's host has no lease, and another host is going to take over its work.
        TakeoverPending { host: Text, remaining_ms: u64 } = "takeover_pending" => (
            "host {host} does not respond; another host takes over within {}",
            duration(*remaining_ms)
        );
        /// A create or delete that was taken over may still be running on its host.
        WaitingForLostCall { host: Text, remaining_ms: u64 } = "lost_call" => (
            "waiting up to {} for host {host}, whose earlier call could still reach this object. If \
             the host is shut down for good, remove its member with `anneal cluster remove`",
            duration(*remaining_ms)
        );
        /// A lost create has left no object so far, and the plan permits its replacement.
        WaitingToRecreate { remaining_ms: u64 } = "waiting_to_recreate" => (
            "the interrupted create has left no object so far; waiting {} before creating it again",
            duration(*remaining_ms)
        );
        /// No live engine on the resource's host supports its type.
        TypeUnavailableOnHost { host: Text, type_name: Text } = "type_unavailable_on_host"
            => ("no live engine on host {host} supports the type {type_name}");
        /// No live engine supports the resource's type.
        TypeUnavailable { type_name: Text } = "type_unavailable"
            => ("no live engine supports the type {type_name}");
        /// No running worker provides the resource's type.
        NoWorker { type_name: Text } = "no_worker"
            => ("no running worker provides the type {type_name}: start a worker");
        /// No eligible engine has a label that the placement requires.
        LabelMissing { label: Text, value: Text } = "label_missing"
            => ("no eligible engine has the label {label}={value}, which the placement requires");
        /// No eligible engine belongs to the pool that the namespace's policy requires.
        PoolUnavailable { pool: Text } = "pool_unavailable" => (
            "no eligible engine has the label pool={pool}, which the namespace's policy requires \
             (rule `pool`): start a member or worker with that label"
        );
        /// The namespace has reached its policy's limit on concurrent actions.
        NamespaceActionLimit { limit: u64 } = "namespace_action_limit" => (
            "ready, waiting for a free slot: the namespace's limit is {limit} (rule \
             `max-concurrent-actions`)"
        );
        /// No action starts until Anneal has locked and checked the stack's Terraform backend.
        WaitingForBackendLock { stack: Text } = "waiting_for_backend_lock"
            => ("waiting to lock and check the backend: see `anneal stack show {stack}`");
        /// Every eligible engine is drained.
        EnginesDrained = "engines_drained" => (
            "every eligible engine is drained: run `anneal cluster undrain` to return one to \
             service"
        );
        /// The action completes when the resource receives a signal.
        WaitingForSignal { remaining_ms: Option<u64> } = "waiting_for_signal" => (
            "waiting for a signal{}",
            suffix(", for up to ", &remaining_ms.map(|ms| duration(ms).into()))
        );
        /// The stack has received signals with these names, which no wait has used.
        UnusedSignals { names: Text } = "unused_signals"
            => ("the stack has received only signals with other names: {names}");
        /// The resource waits until a hook is cleared.
        WaitingAtHook { hook: Text } = "waiting_at_hook"
            => ("waiting for the {hook} hook to be cleared");
        /// Replacing a stateful object needs approval; drift of `trigger` led to the replacement.
        ReplacementHeld { reason: Text, trigger: Option<Text> } = "replacement_held" => (
            "replacement needs approval (forced by {reason}){}",
            suffix(", after drift or an automatic change of ", trigger)
        );
        /// Deleting a stateful object needs approval.
        DeletionHeld = "deletion_held"
            => ("deletion needs approval: the deletion was not part of a plan or stack update");
        /// A stateful object must be replaced along with `dependency`, which needs approval.
        CascadeHeld { dependency: Text } = "cascade_held"
            => (
                "replacement needs approval: this resource must be deleted before {dependency} is \
                 replaced"
            );
        /// Many objects of one provider vanished at once, so recreating them needs approval.
        RecreationHeld = "recreation_held" => (
            "recreation needs approval: many objects of this provider vanished at once; check the \
             credentials, region and endpoint first"
        );
        /// The drift returned after each of several repairs, so further repairs need approval.
        RepairHeld = "repair_held" => (
            "repair needs approval: the drift returned after 3 repairs in a row; if another system \
             manages the property, list the property in ignore_changes"
        );
        /// A drift repair would deploy a file that has changed since the object was applied.
        EditedFileHeld { path: Text } = "edited_file_held" => (
            "repair needs approval: it may deploy {path}, which has changed since this resource \
             was last applied; apply the stack to repair it with the newer files"
        );
        /// Creating a stateful object needs approval.
        CreationHeld = "creation_held"
            => ("creation needs approval: the last plan or stack update does not cover it");
        /// Updating a stateful object needs approval.
        UpdateHeld { reason: Text } = "update_held"
            => ("update needs approval: the last plan did not show a change to {reason}");
        /// The provider cannot find the object, and recreating the object needs approval.
        MissingHeld = "missing_held" => (
            "recreation needs approval: the provider cannot find the object; if the credentials, \
             region or endpoint were wrong, correct them and apply again"
        );
        /// A drift check cannot find a stateful object, and the drift policy is not `heal`.
        VanishedHeld = "vanished_held" => (
            "recreation needs approval: a drift check cannot find the object, which may hold data; \
             if the object is really gone, apply again, or choose the drift policy `heal`"
        );
        /// A protected object is due for deletion, which no approval allows.
        DeletionProtected = "deletion_protected" => (
            "the object is protected and will not be deleted; to keep using it, restore its \
             declaration; to delete it, first turn off the protection"
        );
        /// The create of a Terraform resource failed and left an object.
        TaintedUntilPlan = "tainted_until_plan" => (
            "the object is tainted, so the next apply replaces it; to keep the object, run `anneal \
             resource mark --healthy`"
        );
        /// A partial plan left the resource out, so the resource may still need an action.
        LeftToLaterPlan = "left_to_later_plan"
            => ("not covered by the last plan; any pending action waits for the next plan");
        /// No engine accepts work, although no member is drained.
        EnginesStopped { stack: Text } = "engines_stopped" => (
            "no engine is running: start a member or, with local state, run \
             `anneal stack resume {stack} --wait`"
        );
        /// A replaced instance still exists; the following messages give the reason.
        ReplacedInstanceRemains { instance: u64 } = "replaced_instance_remains"
            => ("replaced instance {instance} is not deleted yet");
        /// The replacement failed, and the previous definition is being recreated.
        Restoring = "restoring" => ("restoring the previous definition");
        /// The resource matches the template.
        Settled = "settled" => ("settled");
    }

    Status {
        /// The stack is paused.
        StackPaused = "stack_paused" => ("the stack is paused");
        /// The cluster is paused, by an operator or after a restore.
        ClusterPaused = "cluster_paused" => ("the cluster is paused");
        /// A resource failed, and `on_failure` is `halt`.
        StackHalted = "stack_halted" => ("the stack is halted by a failure");
        /// The stack's timeout has passed.
        StackTimedOut = "stack_timed_out" => ("the stack timed out");
        /// A resource failed, and `on_failure` is `rollback`.
        RollbackPending = "rollback_pending" => ("the stack is about to be rolled back");
        /// A large change is still being written to the state.
        ChangePending = "change_pending" => ("a change to the stack is still being processed");
        /// Resources have failed; `names` lists some (comma-separated), `more` counts the rest.
        ResourcesFailed { first: Option<Text>, names: Option<Text>, more: u64 } = "resources_failed"
            => ("{}", listing("failed", names, *more));
        /// Resources need an operator's decision; has the arguments of `resources_failed`.
        ResourcesOnHold { first: Option<Text>, names: Option<Text>, more: u64 } = "resources_on_hold"
            => ("{}", listing("on hold", names, *more));
        /// `count` actions of the stack are held until an operator approves them.
        ApprovalsPending { stack: Text, count: u64 } = "approvals_pending" => (
            "{} held for approval: run `anneal stack approve {stack}`, or apply again",
            plural(*count, "action")
        );
        /// A replaced instance cannot be deleted; `cause` is the code of its wait reason.
        ReplacedInstanceBlocked { resource: Text, instance: u64, cause: Text, reason: Text }
            = "replaced_instance_blocked"
            => ("{resource}: cannot delete replaced instance {instance}: {reason}");
        /// The stack cannot progress; `cause` is the code of the resource's wait reason.
        ResourceBlocked { resource: Text, cause: Text, reason: Text } = "resource_blocked"
            => ("{resource}: {reason}");
        /// Like `resource_blocked`, but the stack is being deleted.
        DeletionBlocked { resource: Text, cause: Text, reason: Text } = "deletion_blocked"
            => ("{resource} (to be deleted): {reason}");
        /// The stack's state cannot be written to its Terraform backend.
        StateNotPublished { stack: Text } = "state_not_published"
            => ("the state is not published to its backend: see `anneal stack show {stack}`");
        /// `count` objects have drifted and are not being repaired; `missing` of them are gone.
        ResourcesDrifted { count: u64, missing: Option<u64> } = "resources_drifted"
            => ("{} (reported, not repaired)", drift_counts(*count, missing.unwrap_or(0)));
        /// The object no longer exists, and the drift policy is `report`.
        DriftVanished = "drift_vanished" => ("drifted (not repaired): the object has vanished");
        /// The object differs from the template, and the drift policy is `report`.
        DriftChanged = "drift_changed"
            => ("drifted (not repaired): the object differs from the template");
        /// The object is unhealthy, and the drift policy is `report`.
        DriftUnhealthy = "drift_unhealthy" => ("drifted (not repaired): the object is unhealthy");
        /// The object is marked unhealthy; the stack's next change replaces it.
        ReplacementDeferred = "replacement_deferred"
            => ("marked for replacement during the next stack update");
        /// The object is marked unhealthy and is replaced as soon as possible.
        ReplacementPending = "replacement_pending" => ("marked for replacement");
    }
}
