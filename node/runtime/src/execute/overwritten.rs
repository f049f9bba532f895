//! Keeps a create-first replacement or a rename from deleting an object that is still in use.
//!
//! Some creates overwrite the object that has their name, and return its id, even if they then
//! fail. Several instances then refer to a single object, and only the last may delete it. Equal
//! ids alone prove nothing, because some providers give many objects the same id, so the objects
//! are read and compared. Where that proves nothing, a `.tf` stack deletes the object as OpenTofu
//! does, and a template leaves the object to its successor.

use anneal_definition::provider::{PLUGIN_KEY, ProviderConfig, possible_location_pointers};
use anneal_definition::sameness::{ObjectDescription, Sameness, compare};
use anneal_provider_core::{
    Applied, CallContext, Failure, FailureEffect, Observed, Prior, PropertyPath, ReadRequest,
    Values, is_hosted, own_id,
};
use anneal_statemachine::id::{InstanceId, ResourceId, Text};
use anneal_statemachine::{
    StateMachine, digest::Digest, row::Action, semantics::StackSemantics, view::InstanceView,
};
use anneal_store::replica::{Replica, Rows};
use serde_json::Value as Json;

use super::call::{ProviderResponse, query};
use super::prior_state::PriorState;
use super::request::ProviderRequest;

/// The most objects of other resources that a deletion reads. More equal ids than that are
/// probably a constant.
const MAX_NAMESAKES: usize = 4;

const KEPT_AS_SAME: &str = "the object is kept, because the old and the new object are the same";
pub(super) const KEPT_AS_UNKNOWN: &str = "warning: the old object is kept, because another \
    object has the same id. If they are different objects, delete the old one yourself";

/// An instance whose object may also be that of another instance.
struct Candidate {
    id: InstanceId,
    resource: ResourceId,
    definition: Digest,
    physical_id: Text,
    semantics: &'static StackSemantics,
}

/// The stored and the current state of an instance's object.
struct Reading {
    stored: PriorState,
    attributes: Values,
    identity: Option<Json>,
}

/// Returns the response that ends a deletion, or `None` if the provider call should proceed.
pub(super) async fn check(
    replica: &Replica,
    ctx: &CallContext,
    request: &ProviderRequest,
) -> Option<ProviderResponse> {
    let assignment = &request.snapshot.assignment;
    if assignment.action != Action::Delete || !is_hosted(&assignment.type_name) {
        return None;
    }
    let (own, others) = replica.read(|state| with_same_id(state, assignment.instance))?;
    let outcome = match reason_to_keep(replica, ctx, request, &own, &others).await {
        Ok(None) => return None,
        Ok(Some(reason)) => {
            ctx.remark(reason);
            Ok(Applied::Deleted)
        }
        Err(failure) => Err(Failure {
            verdict: FailureEffect::NothingDone,
            ..failure
        }),
    };
    Some(ProviderResponse::Applied(outcome))
}

/// Returns the instance `id`, and the other instances of its stack that have the same type and
/// provider-assigned id. Omits those whose deletion has begun, so that two concurrent deletions
/// cannot leave the object to each other.
fn with_same_id(state: &StateMachine, id: InstanceId) -> Option<(Candidate, Vec<Candidate>)> {
    let own = state.instance(id)?;
    let shared_id = own_id(own.row.physical_id.as_deref()?).filter(|id| !id.is_empty())?;
    let stack = state.stack(state.assignment(id)?.stack)?;
    let type_name = |digest| state.definition(digest).map(|(name, _)| name);
    let is_match = |other: &InstanceView<'_>| {
        other.id != id
            && !(other.row.delete_begun || other.row.consent.is_missing)
            && other.row.physical_id.as_deref().and_then(own_id) == Some(shared_id)
            && type_name(other.row.definition) == type_name(own.row.definition)
    };
    let candidate = |instance: &InstanceView<'_>| {
        Some(Candidate {
            id: instance.id,
            resource: instance.row.resource,
            definition: instance.row.definition,
            physical_id: instance.row.physical_id.clone()?,
            semantics: stack.row.semantics(),
        })
    };
    let current = state.resource(own.row.resource)?.current;
    let others = current.into_iter().chain(state.deposed(own.row.resource));
    // A `.tf` plan compares the existing objects itself, and deletes a renamed object first, except
    // with `create_before_destroy`.
    let policy = state.resource(own.row.resource)?.policy;
    let deletes_last = policy.is_some_and(|policy| !policy.replacement.deletes_first(true));
    let may_be_shared =
        !stack.row.deleting && (deletes_last || !stack.row.semantics().plan_orders_actions);
    let namesakes = may_be_shared.then(|| state.namesakes(id, shared_id));
    let namesakes = (namesakes.into_iter().flatten())
        .filter_map(|other| state.instance(other))
        .filter(|other| other.row.resource != own.row.resource)
        .filter(|other| other.row.traits.realm == own.row.traits.realm)
        .take(MAX_NAMESAKES);
    let others = others
        .chain(namesakes)
        .filter(is_match)
        .filter_map(|other| candidate(&other));
    Some((candidate(&own)?, others.collect()))
}

async fn reason_to_keep(
    replica: &Replica,
    ctx: &CallContext,
    request: &ProviderRequest,
    own: &Candidate,
    others: &[Candidate],
) -> Result<Option<&'static str>, Failure> {
    let mut reason = None;
    for other in others {
        // Both objects are read with this call's credentials, which may not be another resource's.
        if own.resource != other.resource && config(replica, own)? != config(replica, other)? {
            continue;
        }
        if (own.semantics.uses_latest_provider_block
            || endpoint(replica, own)? == endpoint(replica, other)?)
            && let Some(old) = read(replica, ctx, request, own).await?
            && let Some(new) = read(replica, ctx, request, other).await?
        {
            let may_have_replaced = own.resource == other.resource
                || old.is_overwritten_by(&new)
                || new.is_overwritten_by(&old);
            let source = ctx.config[PLUGIN_KEY]["source"]
                .as_str()
                .unwrap_or_default();
            match compare(source, &old, &new) {
                Sameness::Same => return Ok(Some(KEPT_AS_SAME)),
                Sameness::Unknown
                    if may_have_replaced && own.semantics.keeps_possibly_shared_object =>
                {
                    reason = Some(KEPT_AS_UNKNOWN);
                }
                Sameness::Unknown | Sameness::Different => {}
            }
        }
    }
    Ok(reason)
}

fn config(replica: &Replica, instance: &Candidate) -> std::io::Result<Option<ProviderConfig>> {
    let definition = replica.rows().newest().definition(instance.definition)?;
    Ok(definition.and_then(|definition| ProviderConfig::of(&definition.body).ok()?))
}

/// Returns the literal and the computed settings that select the server of a template's object.
fn endpoint(replica: &Replica, instance: &Candidate) -> std::io::Result<Vec<Option<Json>>> {
    let config = config(replica, instance)?;
    let pointers = possible_location_pointers();
    let literal = pointers.map(|pointer| config.as_ref()?.public.pointer(pointer).cloned());
    let name = Text::from(Rows::LOCATION_ATTRIBUTE);
    let computed = replica
        .rows()
        .newest()
        .attribute(instance.id, Some(&name))?;
    let computed = computed.and_then(|row| serde_json::from_slice(&row.bytes).ok());
    Ok(literal.chain([computed]).collect())
}

/// Reads the instance's object. Returns `None` if the object is not in the region, project or
/// account that `ctx` selects.
async fn read(
    replica: &Replica,
    ctx: &CallContext,
    request: &ProviderRequest,
    instance: &Candidate,
) -> Result<Option<Reading>, Failure> {
    let provider = &request.provider;
    let stored = PriorState::load(&replica.rows().newest(), instance.id)?;
    let read = ReadRequest {
        type_name: &request.snapshot.assignment.type_name,
        prior: Prior {
            properties: stored.properties.as_ref(),
            attributes: Some(&stored.attributes),
            physical_id: Some(&instance.physical_id),
            private: &stored.private,
        },
        aim: None,
    };
    let Observed::Present(found) = query(ctx, provider.look(ctx, read)).await? else {
        return Ok(None);
    };
    let location = PropertyPath::property("provider").name("config");
    let is_elsewhere = (found.differences.iter()).any(|difference| difference.path == location);
    let state = provider.handed_on(&found.made.private);
    Ok(state.filter(|_| !is_elsewhere).map(|state| Reading {
        stored,
        attributes: found.made.attributes,
        identity: state.get("identity").cloned(),
    }))
}

impl ObjectDescription for Reading {
    fn has_equal_state(&self, other: &Self) -> bool {
        self.attributes == other.attributes
    }

    fn text(&self, name: &str) -> Option<&str> {
        self.attributes.get(name)?.as_str()
    }

    fn identity(&self) -> Option<&Json> {
        self.identity.as_ref()
    }
}

impl Reading {
    /// Returns whether an argument of this object has changed to its value in `other`.
    fn is_overwritten_by(&self, other: &Self) -> bool {
        let mut arguments = self.stored.properties.iter().flatten();
        arguments.any(|(name, declared)| {
            let found = self.attributes.get(name);
            !declared.is_null()
                && found != self.stored.attributes.get(name)
                && found == other.stored.attributes.get(name)
        })
    }
}
