//! Computes the scope of the physical ids that an action reports, and spares objects that several
//! instances refer to.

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

/// Domain of the digests in a scope. Scopes are stored, so this string must never change.
const DIGEST_DOMAIN: &str = "anneal 2026-12 scope of a physical id";

/// Computes scopes for the reports of one provider call.
#[derive(Clone)]
pub(super) struct Scopes {
    replica: Replica,
    provider: Arc<dyn Provider>,
    type_name: Text,
    instance: InstanceId,
    owner: ScopeOwner,
    /// The instance's scope, if known. Reporting an unscoped value leaves the stored scope
    /// unchanged.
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
    /// Computes the scope that is known before the call, which is only possible for a create. An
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

    /// Whether the provider reports an equal id in the same scope as a conflict.
    pub(super) fn is_exclusive(&self) -> bool {
        self.own.scope.is_scoped() && !self.own.shared
    }

    /// The scope to send with `result`.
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

    /// Another instance that is still wanted and holds `physical_id` in this instance's scope.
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

    /// Returns the holder of `physical_id` that was stored without a scope, along with the scope
    /// computed from its stored properties. A holder whose scope cannot be computed stays unscoped,
    /// and so keeps conflicting with every equal id.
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

/// The result of a delete that must not reach the provider, because another instance still refers
/// to the same object. The last of the instances deletes the object.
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
        ProviderOperation::Import(inner) => Some(inner.properties),
        ProviderOperation::Adopt(inner) => inner.properties,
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
