//! Computes the scope within which a reported physical id is unique, and prevents the deletion of
//! an object that another instance still refers to.

use std::sync::Arc;

use anneal_provider::{
    ActionKind, Applied, ApplyRequest, FailureEffect, IdScopeRequest, ObjectState, Observed, Prior,
    Provider, Values,
};
use anneal_statemachine::command::{ActionResult, IdScope, ReportedObject, ReportedScope};
use anneal_statemachine::id::{InstanceId, Text};
use anneal_statemachine::row::Action;
use anneal_store::replica::Replica;

use super::call::{ProviderOperation, ProviderResponse};
use super::prior_state::PriorState;
use super::request::ProviderRequest;

/// Domain separator for the digests in a scope. Scopes are stored, so this string must never
/// change.
const DIGEST_DOMAIN: &str = "anneal 2026-12 scope of a physical id";

/// Determines the scope of the physical id that a provider call reports. A scope is the context
/// within which an id is unique: equal ids in different scopes name different objects.
#[derive(Clone)]
pub(super) struct Scopes {
    replica: Replica,
    provider: Arc<dyn Provider>,
    type_name: Text,
    instance: InstanceId,
    owner: ScopeOwner,
    /// The context within which this instance's physical id is unique. Holds the unscoped default
    /// if that context is unknown. Reporting the default does not overwrite a stored scope.
    own: ReportedScope,
}

/// Identifies an instance to its provider, which may need the stack or resource name to determine
/// where the instance's physical id is unique.
#[derive(Clone)]
struct ScopeOwner {
    stack: Text,
    resource: Text,
    origin: InstanceId,
}

impl Scopes {
    /// Determines, before the provider call, the scope within which the object's physical id will
    /// be unique.
    ///
    /// This is only possible for a create or an import. An update's new properties may require a
    /// replacement, and would then not describe the existing object.
    pub(super) fn before_call(replica: &Replica, request: &ProviderRequest) -> Self {
        let assignment = &request.snapshot.assignment;
        let mut scopes = Self {
            replica: replica.clone(),
            provider: Arc::clone(&request.provider),
            type_name: assignment.type_name.clone(),
            instance: assignment.instance,
            owner: ScopeOwner {
                stack: request.snapshot.stack_name.clone(),
                resource: assignment.name.clone(),
                origin: assignment.origin,
            },
            own: ReportedScope::default(),
        };
        if let Some(properties) = created_with(request.operation())
            && !request.snapshot.traits.derived_id
        {
            let instance = Prior {
                properties: Some(properties),
                ..Prior::default()
            };
            scopes.own = scopes.compute(&scopes.owner, instance);
        }
        scopes
    }

    /// Updates the scope from the object in the provider's response, if the response contains an
    /// object.
    pub(super) fn after_call(&mut self, prepared: &ProviderRequest, response: &ProviderResponse) {
        let Some(object) =
            reported_object(response).filter(|_| !prepared.snapshot.traits.derived_id)
        else {
            return;
        };
        let properties = match prepared.operation() {
            ProviderOperation::Apply(ApplyRequest::Delete { .. }) => return,
            ProviderOperation::Apply(ApplyRequest::Update { properties, .. })
            | ProviderOperation::ReplaceOnly(ApplyRequest::Update { properties, .. }) => {
                Some(properties)
            }
            operation @ ProviderOperation::Probe(request) => {
                created_with(operation).or(request.prior.properties)
            }
            operation => created_with(operation),
        };
        let instance = Prior {
            properties,
            attributes: Some(&object.attributes),
            physical_id: Some(&object.physical_id),
            private: &object.private,
        };
        self.own = self.compute(&self.owner, instance);
    }

    /// Returns whether each physical id in this scope may belong to only one instance.
    pub(super) fn is_exclusive(&self) -> bool {
        self.own.scope.is_scoped() && !self.own.shared
    }

    /// Returns the scope within which the physical id in `result` is unique. If another instance
    /// has the same id but no stored scope, includes that instance's scope too.
    pub(super) fn for_report(&self, result: &ActionResult) -> ReportedScope {
        let physical_id = match result {
            ActionResult::Conflict { physical_id, .. } => physical_id.as_ref(),
            result => result.physical_id(),
        };
        ReportedScope {
            unscoped_holder: physical_id.and_then(|id| self.unscoped_holder(id)),
            ..self.own
        }
    }

    /// Returns another instance that holds `physical_id` in the same scope and is not due for
    /// deletion, if any.
    pub(super) fn live_holder(&self, physical_id: &str) -> Option<InstanceId> {
        let scope = self.own.scope;
        let elsewhere = self.unscoped_holder(physical_id);
        let elsewhere = elsewhere.filter(|(_, theirs)| !theirs.overlaps(scope));
        self.replica.read(|machine| {
            let mut holders = machine.other_holders(self.instance, physical_id, scope);
            holders.find(|holder| {
                elsewhere.is_none_or(|(unrelated, _)| unrelated != *holder)
                    && machine.instance(*holder).is_some_and(|it| it.wanted)
            })
        })
    }

    /// Finds another instance that has `physical_id` but no recorded scope, meaning the context in
    /// which its id is unique. Computes the missing scope from that instance's stored properties.
    ///
    /// Returns `None` if the scope cannot be computed. The other instance then keeps conflicting
    /// with every equal id.
    fn unscoped_holder(&self, physical_id: &str) -> Option<(InstanceId, IdScope)> {
        if !self.own.scope.is_scoped() {
            return None;
        }
        let (holder, owner) = self.replica.read(|machine| {
            let mut holders = machine.other_holders(self.instance, physical_id, self.own.scope);
            let holder = machine.instance(holders.next()?)?;
            let resource = machine.resource(holder.row.resource)?;
            let owner = ScopeOwner {
                stack: machine.stack(resource.stack)?.row.name.clone(),
                resource: resource.name.clone(),
                origin: holder.row.origin,
            };
            (!holder.row.id_scope.is_scoped()).then_some((holder.id, owner))
        })?;
        let stored = PriorState::load(&self.replica.rows().newest(), holder).ok()?;
        let instance = Prior {
            properties: stored.properties.as_ref(),
            attributes: Some(&stored.attributes),
            physical_id: Some(physical_id),
            private: &stored.private,
        };
        let scope = self.compute(&owner, instance).scope;
        scope.is_scoped().then_some((holder, scope))
    }

    fn compute(&self, owner: &ScopeOwner, instance: Prior<'_>) -> ReportedScope {
        use anneal_provider::IdScope::{Exclusive, Instance, Shared};
        let request = IdScopeRequest {
            type_name: &self.type_name,
            instance,
            stack: &owner.stack,
            resource: &owner.resource,
        };
        let (location, account, shared) = match self.provider.id_scope(request) {
            Exclusive { location, account } => (location, account, false),
            Shared { location, account } => (location, account, true),
            Instance => (format!("instance {}", owner.origin), String::new(), true),
            _ => return ReportedScope::default(),
        };
        let scope = IdScope {
            location: digest(&location),
            account: match account.is_empty() {
                true => 0,
                false => digest(&account),
            },
        };
        ReportedScope {
            scope,
            shared,
            unscoped_holder: None,
        }
    }
}

/// Skips a delete if another instance still refers to the same object, and returns the result to
/// report instead. The object is deleted along with the last such instance.
pub(super) fn spare_shared_object(
    replica: &Replica,
    request: &ProviderRequest,
) -> Option<ActionResult> {
    let assignment = &request.snapshot.assignment;
    if assignment.action != Action::Delete {
        return None;
    }
    let other = replica.read(|machine| machine.co_owner(assignment.instance))?;
    let remark = format!(
        "the object was left in place: instance {other} has the same id, and deletes the \
         object when it is removed"
    );
    Some(ActionResult::Done(ReportedObject {
        remark: Some(remark.into()),
        ..ReportedObject::default()
    }))
}

/// Returns the properties with which `operation` creates, imports or adopts an object. For a probe
/// after an interrupted create, returns the properties of that create.
pub(super) fn created_with(operation: ProviderOperation<'_>) -> Option<&Values> {
    match operation {
        ProviderOperation::Apply(ApplyRequest::Create { properties, .. }) => Some(properties),
        ProviderOperation::Import(inner, _) => Some(inner.properties),
        ProviderOperation::Adopt(inner, _) => inner.properties,
        ProviderOperation::Probe(inner) => {
            let aim = inner.aim.filter(|aim| aim.action == ActionKind::Create);
            aim?.properties
        }
        ProviderOperation::Apply(_)
        | ProviderOperation::ReplaceOnly(_)
        | ProviderOperation::ReadExternal(_) => None,
    }
}

fn reported_object(response: &ProviderResponse) -> Option<&ObjectState> {
    match response {
        ProviderResponse::Applied(Ok(Applied::Done(object))) => Some(object),
        ProviderResponse::Observed(Ok(Observed::Present(found))) => Some(&found.made),
        ProviderResponse::Applied(Err(failure)) => match &failure.verdict {
            FailureEffect::LeftBehind(object) => Some(object),
            _ => None,
        },
        _ => None,
    }
}

/// Hashes one part of the scope within which a physical id is unique. Never returns zero, which is
/// reserved as a wildcard.
fn digest(text: &str) -> u64 {
    let hash = blake3::derive_key(DIGEST_DOMAIN, text.as_bytes());
    let (first, _) = hash.split_first_chunk().expect("a hash has 32 bytes");
    u64::from_le_bytes(*first).max(1)
}
