//! Computes the scope of the physical ids that an action reports, and spares objects that several
//! instances refer to.

use std::sync::Arc;

use anneal_provider::{
    ActionKind, Applied, ApplyRequest, IdScopeRequest, Made, Observed, Prior, Provider, Values,
    Verdict,
};
use anneal_statemachine::command::{ActionResult, Done, IdScope, ReportedScope};
use anneal_statemachine::id::{InstanceId, Text};
use anneal_statemachine::row::Action;
use anneal_store::replica::Replica;

use super::before::Before;
use super::call::{Ask, Said};
use super::order::Order;

/// Domain of the digests in a scope. Scopes are stored, so this string must never change.
const DIGEST_DOMAIN: &str = "anneal 2026-12 scope of a physical id";

/// Computes scopes for the reports of one provider call.
#[derive(Clone)]
pub(super) struct Scopes {
    replica: Replica,
    provider: Arc<dyn Provider>,
    type_name: Text,
    instance: InstanceId,
    owner: Owner,
    /// The scope as far as it is known. Unscoped leaves the stored scope unchanged.
    own: ReportedScope,
}

/// The names that a scope may depend on.
#[derive(Clone)]
struct Owner {
    stack: Text,
    resource: Text,
    origin: InstanceId,
}

impl Scopes {
    /// Before the call, only the scope of a create is known. An update may yet turn out to need a
    /// replacement, so its properties say nothing about the existing object.
    pub(super) fn before_call(replica: &Replica, order: &Order) -> Self {
        let assignment = &order.facts.assignment;
        let mut scopes = Self {
            replica: replica.clone(),
            provider: Arc::clone(&order.provider),
            type_name: assignment.type_name.clone(),
            instance: assignment.instance,
            owner: Owner {
                stack: order.facts.stack_name.clone(),
                resource: assignment.name.clone(),
                origin: assignment.origin,
            },
            own: ReportedScope::default(),
        };
        if let Some(properties) = created_with(order.ask())
            && !order.facts.traits.derived_id
        {
            let instance = Prior {
                properties: Some(properties),
                ..Prior::default()
            };
            scopes.own = scopes.compute(&scopes.owner, instance);
        }
        scopes
    }

    /// Takes the scope from the object that the provider reported, if there is one.
    pub(super) fn after_call(&mut self, order: &Order, said: &Said) {
        let Some(made) = reported_object(said).filter(|_| !order.facts.traits.derived_id) else {
            return;
        };
        let properties = match order.ask() {
            Ask::Apply(ApplyRequest::Delete { .. }) => return,
            Ask::Apply(ApplyRequest::Update { properties, .. })
            | Ask::Replace(ApplyRequest::Update { properties, .. }) => Some(properties),
            ask @ Ask::Look(request) => created_with(ask).or(request.prior.properties),
            ask => created_with(ask),
        };
        let instance = Prior {
            properties,
            attributes: Some(&made.attributes),
            physical_id: Some(&made.physical_id),
            private: &made.private,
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

    /// The holder of `physical_id` that was stored without a scope, and the scope that its stored
    /// properties give. A holder whose scope cannot be computed stays unscoped, and so keeps
    /// conflicting with every equal id.
    fn unscoped_holder(&self, physical_id: &str) -> Option<(InstanceId, IdScope)> {
        if !self.own.scope.is_scoped() {
            return None;
        }
        let (holder, owner) = self.replica.read(|machine| {
            let mut holders = machine.other_holders(self.instance, physical_id, self.own.scope);
            let holder = machine.instance(holders.next()?)?;
            let resource = machine.resource(holder.row.resource)?;
            let owner = Owner {
                stack: machine.stack(resource.stack)?.row.name.clone(),
                resource: resource.name.clone(),
                origin: holder.row.origin,
            };
            (!holder.row.id_scope.is_scoped()).then_some((holder.id, owner))
        })?;
        let stored = Before::of(&self.replica.rows().newest(), holder).ok()?;
        let instance = Prior {
            properties: stored.properties.as_ref(),
            attributes: Some(&stored.attributes),
            physical_id: Some(physical_id),
            private: &stored.private,
        };
        let scope = self.compute(&owner, instance).scope;
        scope.is_scoped().then_some((holder, scope))
    }

    fn compute(&self, owner: &Owner, instance: Prior<'_>) -> ReportedScope {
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
pub(super) fn spare_shared_object(replica: &Replica, order: &Order) -> Option<ActionResult> {
    let assignment = &order.facts.assignment;
    if assignment.action != Action::Delete {
        return None;
    }
    let other = replica.read(|machine| machine.co_owner(assignment.instance))?;
    let remark = format!(
        "the object was left in place: instance {other} has the same id, and deletes the \
         object when it is removed"
    );
    Some(ActionResult::Done(Done {
        remark: Some(remark.into()),
        ..Done::default()
    }))
}

/// The properties of a create or import, or of the lost create that a probe looks for.
pub(super) fn created_with(ask: Ask<'_>) -> Option<&Values> {
    match ask {
        Ask::Apply(ApplyRequest::Create { properties, .. }) => Some(properties),
        Ask::Import(request) => Some(request.properties),
        Ask::Adopt(request) => request.properties,
        Ask::Look(request) => {
            let aim = request.aim.filter(|aim| aim.action == ActionKind::Create);
            aim?.properties
        }
        Ask::Apply(_) | Ask::Replace(_) | Ask::Refer(_) => None,
    }
}

fn reported_object(said: &Said) -> Option<&Made> {
    match said {
        Said::Applied(Ok(Applied::Done(made))) => Some(made),
        Said::Observed(Ok(Observed::Present(found))) => Some(&found.made),
        Said::Applied(Err(failure)) => match &failure.verdict {
            Verdict::LeftBehind(made) => Some(made),
            _ => None,
        },
        _ => None,
    }
}

/// Never zero, which matches every scope.
fn digest(text: &str) -> u64 {
    let hash = blake3::derive_key(DIGEST_DOMAIN, text.as_bytes());
    let (first, _) = hash.split_first_chunk().expect("a hash has 32 bytes");
    u64::from_le_bytes(*first).max(1)
}
