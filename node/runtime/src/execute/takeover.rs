//! Keeps an action from taking or destroying an object that another resource owns.
//!
//! A create can reuse an existing object through `overwrite`, `adopt` or an import, but only if the
//! object has no owner. The provider reports which object would be reused, and the replica shows
//! who owns that object.
//!
//! A delete can destroy other objects along with its own. This module also decides when that is
//! allowed.

use std::panic::AssertUnwindSafe;
use std::sync::Arc;

use anneal_provider_core::{ApplyRequest, CallContext, ObjectClaim, Occupant, OccupantRequest};
use anneal_resource::values::canonical;
use anneal_statemachine::StateMachine;
use anneal_statemachine::command::{ActionResult, DeletionPolicy};
use anneal_statemachine::digest::value_digest;
use anneal_statemachine::id::{InstanceId, StackId};
use anneal_statemachine::row::Action;
use anneal_statemachine::view::AssignmentView;
use anneal_store::cluster_id::{have_same_origin, id_at_creation};
use anneal_store::replica::Replica;
use futures_util::FutureExt;

use super::call::{ProviderOperation, wait_for_abort};
use super::executor::Executor;
use super::id_scope::{Scopes, created_with};
use super::local_clusters::data_dir_of;
use super::outcome;
use super::request::ProviderRequest;

/// Checks that a create or import would not claim an object that belongs to another live resource.
/// Returns the operation to perform, or `Err` with the result to report instead.
pub(super) async fn check<'o>(
    shared: &Executor,
    request: &'o ProviderRequest,
    scopes: &Scopes,
    ctx: &CallContext,
) -> Result<ProviderOperation<'o>, ActionResult> {
    if request.snapshot.assignment.action != Action::Create || request.snapshot.traits.derived_id {
        return Ok(request.operation());
    }
    let checking = AssertUnwindSafe(check_create(shared, request, scopes, ctx)).catch_unwind();
    tokio::select! {
        biased;
        checked = checking => match checked {
            Ok(checked) => checked,
            Err(_) => {
                let message = "the provider panicked while looking for an existing object";
                Err(outcome::permanent_failure(message.to_owned()))
            }
        },
        message = wait_for_abort(ctx) => Err(outcome::transient_failure(message.to_owned())),
    }
}

async fn check_create<'o>(
    shared: &Executor,
    prepared: &'o ProviderRequest,
    scopes: &Scopes,
    ctx: &CallContext,
) -> Result<ProviderOperation<'o>, ActionResult> {
    let mut operation = prepared.operation();
    let Some(properties) = created_with(operation) else {
        return Ok(operation);
    };
    let type_name = &*prepared.snapshot.assignment.type_name;
    // `Adopt` looks for an object that a previous cluster left behind. Fall back to a plain create
    // if there is no match, or if a live resource already owns the match. The latter can happen
    // when the provider searches by content and two resources have identical properties.
    if let ProviderOperation::Adopt(lookup, _) = operation
        && scopes.is_exclusive()
        && let Ok(found) = prepared.provider.left_by_another_cluster(ctx, lookup).await
        && found.is_none_or(|id| scopes.live_holder(&id).is_some())
    {
        operation = ProviderOperation::Apply(ApplyRequest::Create {
            type_name,
            properties,
        });
    }
    let importing = matches!(
        operation,
        ProviderOperation::Import(..) | ProviderOperation::Adopt(..)
    );
    let request = OccupantRequest {
        type_name,
        properties,
        importing,
    };
    // Ask the provider whether the object already exists. If that lookup fails, proceed: the create
    // will hit the same problem and report a more specific error.
    let Ok(Some(occupant)) = prepared.provider.occupant(ctx, request).await else {
        return Ok(operation);
    };
    match ownership_conflict(shared, prepared, scopes, &occupant, operation) {
        Some(conflict) => Err(conflict),
        None => Ok(operation),
    }
}

/// Returns the conflict to report if the existing object, `occupant`, belongs to a live resource.
fn ownership_conflict(
    shared: &Executor,
    request: &ProviderRequest,
    scopes: &Scopes,
    occupant: &Occupant,
    operation: ProviderOperation<'_>,
) -> Option<ActionResult> {
    let (surroundings, id) = (&shared.env, &occupant.physical_id);
    let tag = occupant.tagged_by.as_deref().and_then(parse_tag);
    let is_local = |(cluster, instance): &(&str, InstanceId)| {
        id_at_creation(&surroundings.cluster_id, *instance) == *cluster
    };
    // Look up the owner by the object's ownership tag as well as by its id. The same object can
    // have several ids, for example a file that is reached through a symbolic link.
    let tagged = tag.filter(is_local).map(|(_, instance)| instance);
    let mut owners = scopes.live_holder(id).into_iter().chain(tagged);
    let local = shared
        .replica
        .read(|machine| owners.find_map(|owner| live_owner(machine, request, owner)));
    let (message, waits) = match local {
        Some(LiveOwner { name, same_stack }) => (
            format!(
                "{id} belongs to {name}, and was left unchanged. Remove it from that stack \
                 first (`deletion_policy: retain` keeps the object), or choose another name"
            ),
            // Wait for the owning resource to be deleted only if it is in another stack. Within
            // this stack, retry the create instead, because the owner may be about to release the
            // object. Waiting for its deletion would not help: that would destroy the object too.
            !same_stack,
        ),
        None => {
            // An object tagged by another cluster is a conflict, unless this is an explicit import.
            // An import shows that the operator wants to move the object to this cluster. A restore
            // replaces the old cluster, even if the old data directory remains.
            let may_take = |cluster: &str| match operation {
                ProviderOperation::Import(..) => true,
                ProviderOperation::Adopt(..) => have_same_origin(&surroundings.cluster_id, cluster),
                _ => false,
            };
            let (cluster, _) = tag.filter(|tag| !is_local(tag) && !may_take(tag.0))?;
            let data_dir = data_dir_of(&surroundings.host_dir, cluster)?;
            let (stack, resource) = (
                &request.snapshot.stack_name,
                &request.snapshot.assignment.name,
            );
            let message = format!(
                "{id} belongs to another cluster (data directory {}), and was left unchanged. If \
                 that cluster no longer manages the object, run `anneal apply --stack {stack} \
                 --import {resource}={id}`. If that cluster is lost, move its data directory \
                 away, and pass --adopt",
                data_dir.display()
            );
            (message, false)
        }
    };
    Some(ActionResult::Conflict {
        message: request.redact(message).into(),
        physical_id: waits.then(|| id.as_str().into()),
    })
}

/// A live resource that owns an object.
struct LiveOwner {
    /// Description of the owner for messages. Names in other namespaces are not disclosed.
    name: String,
    same_stack: bool,
}

/// Describes the owner `instance` for a conflict message. Returns `None` if there is no conflict,
/// for example because `instance` is gone, is about to be deleted, or is the instance that
/// `request` creates.
fn live_owner(
    machine: &StateMachine,
    request: &ProviderRequest,
    instance: InstanceId,
) -> Option<LiveOwner> {
    let own = &request.snapshot.assignment;
    let owner = machine.instance(instance);
    let owner = owner.filter(|owner| owner.wanted && owner.id != own.instance)?;
    let resource = machine.resource(owner.row.resource)?;
    let same_stack = resource.stack == own.stack;
    let desired = resource.desired.and_then(|desired| desired.definition);
    if same_stack && desired != Some(owner.row.definition) {
        // The object belongs to a resource in the same stack whose definition is changing too.
        // Assume that this resource is giving up the object, and report no conflict. A single
        // change can then move a file path from one resource to another.
        return None;
    }
    let stack = machine.stack(resource.stack)?.row;
    let name = if stack.namespace == request.snapshot.namespace {
        format!("resource {} of stack {}", resource.name, stack.name)
    } else {
        "a stack in another namespace".to_owned()
    };
    Some(LiveOwner { name, same_stack })
}

/// Looks up the resource that owns an object, given the object's ownership tag. Deleting an object
/// can destroy others with it, so providers use this lookup to check whether that is allowed.
pub(super) struct TaggedObjects {
    replica: Replica,
    cluster_id: Arc<str>,
}

impl TaggedObjects {
    pub(super) fn is_protected(&self, assignment: &AssignmentView) -> bool {
        self.replica.read(|state| {
            let policy = state
                .resource(assignment.resource)
                .and_then(|resource| resource.policy);
            policy.is_some_and(|policy| policy.protect)
                || state
                    .stack(assignment.stack)
                    .is_some_and(|stack| stack.row.options.protect)
        })
    }

    pub(super) fn is_undoing(&self, stack: StackId) -> bool {
        self.replica.read(|state| {
            state
                .stack(stack)
                .is_some_and(|stack| stack.row.permits.is_undoing)
        })
    }

    pub(super) fn new(shared: &Executor) -> Self {
        Self {
            replica: shared.replica.clone(),
            cluster_id: Arc::clone(&shared.env.cluster_id),
        }
    }

    /// Returns whether the object with the ownership tag `tag` is allowed to be destroyed as a side
    /// effect of another delete.
    ///
    /// The tagged object must belong to `stack`, and must not be stateful, protected or set to be
    /// retained. Returns `false` if the tag's instance no longer exists, as for an object that was
    /// retained earlier.
    pub(super) fn is_disposable(&self, stack: StackId, tag: &str) -> bool {
        let Some((cluster, instance)) = parse_tag(tag) else {
            return false;
        };
        let check = |machine: &StateMachine| {
            let row = machine.instance(instance)?.row;
            let resource = machine.resource(row.resource)?;
            let policy = resource.policy?;
            let is_stateful = policy.stateful.unwrap_or(row.traits.is_stateful());
            let is_kept = policy.protect || policy.deletion == DeletionPolicy::Retain;
            Some(resource.stack == stack && !is_stateful && !is_kept)
        };
        id_at_creation(&self.cluster_id, instance) == cluster
            && self.replica.read(check) == Some(true)
    }

    /// Returns whether a resource manages or references an object that the delete `assignment`
    /// would destroy as a side effect.
    pub(super) fn claim_on(
        &self,
        assignment: &AssignmentView,
        type_name: &str,
        physical_id: &str,
    ) -> ObjectClaim {
        let is_released = |machine: &StateMachine, holder: InstanceId| {
            let resource = machine.resource(machine.instance(holder)?.row.resource)?;
            let stack = machine.stack(resource.stack)?.row;
            let is_kept = (resource.policy)
                .is_some_and(|policy| policy.protect || policy.deletion == DeletionPolicy::Retain);
            let is_deleted = stack.deleting && !stack.options.protect && !is_kept;
            Some(is_deleted && resource.stack == assignment.stack)
        };
        self.replica.read(|machine| {
            let mut holders = machine.instances_with_id(type_name, physical_id).peekable();
            if is_external_dependency(machine, assignment.instance, physical_id) {
                ObjectClaim::Kept
            } else if holders.peek().is_none() {
                ObjectClaim::Unclaimed
            } else if holders.all(|holder| is_released(machine, holder) == Some(true)) {
                ObjectClaim::Released
            } else {
                ObjectClaim::Kept
            }
        })
    }
}

/// Returns whether `instance` depends on a resource whose `external_id` is `physical_id`. Such a
/// resource stores no physical id, so the value of `get_resource` identifies its object.
fn is_external_dependency(machine: &StateMachine, instance: InstanceId, physical_id: &str) -> bool {
    let digest = value_digest(&canonical(&physical_id.into()));
    let requires = (machine.instance(instance).into_iter()).flat_map(|found| &found.row.requires);
    requires
        .filter_map(|required| machine.instance(*required))
        .filter(|required| required.row.traits.is_reference())
        .flat_map(|required| &required.row.outputs)
        .any(|output| output.name.is_none() && output.digest == digest)
}

/// Splits an ownership tag into the cluster id and the instance.
fn parse_tag(tag: &str) -> Option<(&str, InstanceId)> {
    let (cluster, instance) = tag.rsplit_once('-')?;
    Some((cluster, InstanceId(instance.parse().ok()?)))
}
