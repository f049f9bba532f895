//! Fills in the fields of a `Stack` that concern its reviews.

use std::collections::{BTreeSet, HashMap};

use anneal_proto::v1;
use anneal_statemachine::id::StackId;

use super::{request_record::RequestRecord, store::Entry};
use crate::service::Api;

impl Api {
    /// Sets `open_review` and `review_problem`, after `out_of_date` has been set. Decodes only the
    /// open reviews of `stacks`.
    pub(in crate::service) fn add_review_fields(&self, stacks: &mut [v1::Stack]) {
        let mut newest = HashMap::new();
        let names = BTreeSet::from_iter(stacks.iter().map(|it| (&*it.namespace, &*it.name)));
        for namespace in BTreeSet::from_iter(names.iter().map(|(namespace, _)| *namespace)) {
            let mut entries = self.replica.read(|state| {
                Entry::select(state, Some(namespace), |_, outline| {
                    outline.is_stored_open() && names.contains(&(namespace, outline.stack()))
                })
            });
            self.mark_stale_readers(&mut entries);
            for entry in entries.into_iter().filter(Entry::is_open) {
                let name = (entry.review.namespace, entry.review.stack);
                newest.entry(name).or_insert(entry.review.id);
            }
        }
        for stack in stacks {
            let name = (stack.namespace.clone(), stack.name.clone());
            stack.open_review = newest.remove(&name).unwrap_or_default();
            stack.review_problem = self.review_problem(stack).unwrap_or_default();
        }
    }

    fn review_problem(&self, stack: &v1::Stack) -> Option<String> {
        if !stack.options?.review_when_out_of_date() || stack.out_of_date.is_empty() {
            return None;
        }
        if self.stack_gate.is_some() {
            return Some(format!(
                "only a cluster requests reviews, and this is local state: run `anneal apply \
                 --stored --stack {}`",
                stack.name
            ));
        }
        let id = StackId(stack.id);
        let record = (self.replica).read(|state| RequestRecord::find(state, &stack.namespace, id));
        Some(record.request?.problem)
    }
}
