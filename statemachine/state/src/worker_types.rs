//! Resolves the resource types that workers implement.
//!
//! A worker with a role in only one namespace declares and offers its types as `NAMESPACE/TYPE`. In
//! that namespace, such a declaration hides a cluster-wide type of the same name. If the two
//! schemas are equal, the cluster-wide workers still serve the namespace while it has no worker.

use super::State;
use anneal_model::command::RetryPolicy;
use anneal_model::id::{InstanceId, RetrySubject, StackId, Text};
use anneal_model::level::Feature;
use anneal_model::row::scoped_type;

impl State {
    /// Returns the name that an engine must offer to run the actions of `type_name` in `stack`.
    pub fn offer_for<'a>(&'a self, stack: StackId, type_name: &'a Text) -> &'a Text {
        let stack = self.stacks.get(&stack);
        stack.map_or(type_name, |stack| {
            self.offer_in(&stack.row.namespace, type_name)
        })
    }

    pub fn offer_in<'a>(&'a self, namespace: &str, type_name: &'a Text) -> &'a Text {
        let scoped = (!self.types.is_empty()).then(|| scoped_type(namespace, type_name));
        let declared = scoped.and_then(|scoped| self.types.get_key_value(scoped.as_str()));
        let Some((scoped, schema)) = declared else {
            return type_name;
        };
        let is_shared_type = self.types.get(type_name) == Some(schema);
        if is_shared_type && !self.reachable(scoped, None) {
            type_name
        } else {
            scoped
        }
    }

    /// Like [`Self::offer_for`]. Returns `None` for a resource that is no longer declared.
    pub fn offer_of(&self, subject: RetrySubject) -> Option<&Text> {
        let (resource, definition) = match subject {
            RetrySubject::Resource(id) => (id, self.resource(id).definition()?),
            RetrySubject::Instance(id) => {
                let row = &self.instance(id).row;
                (row.resource, row.definition)
            }
        };
        let type_name = &self.catalogue.definition(definition).type_name;
        Some(self.offer_for(self.resource(resource).row.stack, type_name))
    }

    /// Returns whether a worker runs the instance's actions, under the rules for lost workers.
    pub fn is_worker_call(&self, id: InstanceId) -> bool {
        let offer = self.offer_of(RetrySubject::Instance(id));
        self.has(Feature::WorkerPolicies)
            && offer.is_some_and(|offer| self.types.contains_key(offer))
    }

    /// Returns the retry policy of the latest worker that has offered the subject's type.
    pub fn retry_policy(&self, subject: RetrySubject) -> Option<RetryPolicy> {
        let offer = self.offer_of(subject)?;
        let offering = self.engines.values().filter(|engine| engine.offers(offer));
        let latest = offering.max_by_key(|engine| engine.row.incarnation)?;
        let mut policies = latest.row.retry_policies.iter();
        policies.find_map(|(name, policy)| (name == offer).then_some(*policy))
    }
}
