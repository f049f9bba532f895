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

/// Computes the id scopes to report for one provider call.
#[derive(Clone)]
pub(super) struct Scopes {
    replica: Replica,
    provider: Arc<dyn Provider>,
    type_name: Text,
    instance: InstanceId,
    owner: ScopeOwner,
    /// The scope in which the instance's physical id is unique. If the scope is unknown, this value
    /// is unscoped, and reporting it leaves the stored scope unchanged.
    own: ReportedScope,
}

/// The names that a scope may depend on.
#[derive(Clone)]
struct ScopeOwner {
    stack: Text,
    resource: Text,
    origin: InstanceId,
}

impl Scopes {
    /// Computes the scope before the provider is called. This is only possible for a create: an
    /// update may turn out to need a replacement, so its properties may not describe the existing
    /// object.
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

    /// Returns whether the provider treats two equal ids in this scope as a conflict.
    pub(super) fn is_exclusive(&self) -> bool {
        self.own.scope.is_scoped() && !self.own.shared
    }

    /// Returns the scope to report along with `result`.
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

    /// Finds an instance that holds `physical_id` but was stored without a scope, and computes its
    /// scope from its stored properties. If that is not possible, the instance stays unscoped and
    /// continues to conflict with every equal id.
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

/// Returns the properties of a create or import, or of the lost create that is being probed.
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

/// Hashes a scope component. The result is never zero, because zero matches every scope.
fn digest(text: &str) -> u64 {
    let hash = blake3::derive_key(DIGEST_DOMAIN, text.as_bytes());
    let (first, _) = hash.split_first_chunk().expect("a hash has 32 bytes");
    u64::from_le_bytes(*first).max(1)
}
