//! Keeps a create from taking over an object that a live resource owns.
//!
//! `overwrite`, `adopt` and imports are meant for objects without an owner. The provider knows which
//! object a create would take, and the replica knows who owns that object.

use std::panic::AssertUnwindSafe;

use anneal_provider::{ApplyRequest, CallContext, Occupant, OccupantRequest};
use anneal_statemachine::StateMachine;
use anneal_statemachine::command::ActionResult;
use anneal_statemachine::id::InstanceId;
use anneal_statemachine::row::Action;
use anneal_store::cluster_id::when_made;
use futures_util::FutureExt;

use super::call::{Ask, over};
use super::id_scope::{Scopes, created_with};
use super::local_clusters::data_dir_of;
use super::order::Order;
use super::verdict;
use super::walk::Shared;

/// The provider request to make for an order, or the result to report instead.
pub(super) async fn check<'o>(
    shared: &Shared,
    order: &'o Order,
    scopes: &Scopes,
    ctx: &CallContext,
) -> Result<Ask<'o>, ActionResult> {
    if order.facts.assignment.action != Action::Create || order.facts.traits.derived_id {
        return Ok(order.ask());
    }
    let checking = AssertUnwindSafe(check_create(shared, order, scopes, ctx)).catch_unwind();
    tokio::select! {
        biased;
        checked = checking => match checked {
            Ok(checked) => checked,
            Err(_) => {
                let message = "the provider panicked while looking for an existing object";
                Err(verdict::refused(message.to_owned()))
            }
        },
        message = over(ctx) => Err(verdict::not_now(message.to_owned())),
    }
}

async fn check_create<'o>(
    shared: &Shared,
    order: &'o Order,
    scopes: &Scopes,
    ctx: &CallContext,
) -> Result<Ask<'o>, ActionResult> {
    let mut ask = order.ask();
    let Some(properties) = created_with(ask) else {
        return Ok(ask);
    };
    let type_name = &*order.facts.assignment.type_name;
    // A search by content also finds the object of a live resource with an equal body.
    if let Ask::Adopt(sought) = ask
        && scopes.is_exclusive()
        && let Ok(found) = order.provider.left_by_another_cluster(ctx, sought).await
        && found.is_none_or(|id| scopes.live_holder(&id).is_some())
    {
        ask = Ask::Apply(ApplyRequest::Create {
            type_name,
            properties,
        });
    }
    let importing = matches!(ask, Ask::Import(_) | Ask::Adopt(_));
    let request = OccupantRequest {
        type_name,
        properties,
        importing,
    };
    // After a failure the create itself runs into the same problem, and reports it in its own terms.
    let Ok(Some(occupant)) = order.provider.occupant(ctx, request).await else {
        return Ok(ask);
    };
    match refusal(shared, order, scopes, &occupant, importing) {
        Some(conflict) => Err(conflict),
        None => Ok(ask),
    }
}

/// The conflict to report if a live resource owns the occupant.
fn refusal(
    shared: &Shared,
    order: &Order,
    scopes: &Scopes,
    occupant: &Occupant,
    importing: bool,
) -> Option<ActionResult> {
    let (surroundings, id) = (&shared.surroundings, &occupant.physical_id);
    let tag = occupant.tagged_by.as_deref().and_then(parse_tag);
    let is_local = |(cluster, instance): &(&str, InstanceId)| {
        when_made(&surroundings.cluster_id, *instance) == *cluster
    };
    // The tag also identifies an object that is reached by another path, such as a symbolic link.
    let tagged = tag.filter(is_local).map(|(_, instance)| instance);
    let mut owners = scopes.live_holder(id).into_iter().chain(tagged);
    let local = shared
        .replica
        .read(|machine| owners.find_map(|owner| live_owner(machine, order, owner)));
    let (message, waits) = match local {
        Some(Owner { name, same_stack }) => (
            format!(
                "{id} belongs to {name}, and was left unchanged. Remove it from that stack \
                 first (`deletion_policy: retain` keeps the object), or choose another name"
            ),
            // Within a stack the owner may be about to move away. Waiting for its deletion would
            // destroy an object that was meant to be taken over, so the create is simply retried.
            !same_stack,
        ),
        None => {
            // An operator who imports has decided that the other cluster gives the object up.
            let (cluster, _) = tag.filter(|tag| !is_local(tag) && !importing)?;
            let data_dir = data_dir_of(&surroundings.host_dir, cluster)?;
            let (stack, resource) = (&order.facts.stack_name, &order.facts.assignment.name);
            let message = format!(
                "{id} belongs to a stack of the cluster in {}, and was left unchanged. If that \
                 cluster no longer manages it: `anneal stack import {stack} {resource} {id}`",
                data_dir.display()
            );
            (message, false)
        }
    };
    Some(ActionResult::Conflict {
        message: order.without_secrets(message).into(),
        physical_id: waits.then(|| id.as_str().into()),
    })
}

/// A live resource that owns an object.
struct Owner {
    /// For messages. Names in other namespaces are not disclosed.
    name: String,
    same_stack: bool,
}

/// `None` if the instance is gone, is about to be deleted, or is the one being created.
fn live_owner(machine: &StateMachine, order: &Order, instance: InstanceId) -> Option<Owner> {
    let own = &order.facts.assignment;
    let owner = machine.instance(instance);
    let owner = owner.filter(|owner| owner.wanted && owner.id != own.instance)?;
    let resource = machine.resource(owner.row.resource)?;
    let same_stack = resource.stack == own.stack;
    let desired = resource.desired.and_then(|desired| desired.definition);
    if same_stack && desired != Some(owner.row.definition) {
        // The same change redefines the owner, which is how a path moves between two resources.
        return None;
    }
    let stack = machine.stack(resource.stack)?.row;
    let name = match stack.namespace == order.facts.namespace {
        true => format!("resource {} of stack {}", resource.name, stack.name),
        false => "a stack in another namespace".to_owned(),
    };
    Some(Owner { name, same_stack })
}

/// Splits an ownership tag into the cluster id and the instance.
fn parse_tag(tag: &str) -> Option<(&str, InstanceId)> {
    let (cluster, instance) = tag.rsplit_once('-')?;
    Some((cluster, InstanceId(instance.parse().ok()?)))
}
