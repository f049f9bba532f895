//! The option `-refresh-only`, with which a managed resource evaluates to its existing objects.

use std::collections::BTreeMap;

use anneal_tf_modules::Repetition;
use anneal_tf_modules::address::{AbsResource, InstanceKey};
use anneal_tf_value::Value;

use super::{Mode, Walk};
use crate::expansion::collect;

impl Walk<'_> {
    /// Returns whether managed instances take their values from the refreshed state, so that their
    /// arguments are neither evaluated nor planned.
    pub(super) fn only_reads_objects(&self) -> bool {
        self.mode == Mode::Destroy || self.options.refresh_only
    }

    /// Combines the objects of `resource` into the value of a reference. `declared` holds the
    /// declared instances, whose value is unknown if they have no object.
    ///
    /// As in OpenTofu, the collection follows the state: it lacks the instances that are yet to be
    /// created, and has those that are yet to be deleted.
    pub(super) fn collect_existing<'k>(
        &'k self,
        resource: &AbsResource,
        repetition: &Repetition,
        declared: impl Iterator<Item = (&'k InstanceKey, Value)>,
    ) -> Value {
        if matches!(repetition, Repetition::Single | Repetition::Enabled(_)) {
            return collect(repetition, declared);
        }
        let stored = self.unclaimed.range(resource.instance(InstanceKey::None)..);
        let stored = stored.take_while(|(address, _)| address.abs_resource() == *resource);
        let stored = stored.map(|(address, moved)| (&address.key, moved.object.value.clone()));
        let existing = declared.filter(|(_, value)| value.is_known());
        let mut objects: BTreeMap<_, _> = stored.chain(existing).collect();
        if matches!(repetition, Repetition::ForEach(_)) {
            return collect(repetition, objects);
        }
        objects.retain(|key, _| matches!(key, InstanceKey::Int(_)));
        let length = match objects.last_key_value() {
            Some((InstanceKey::Int(last), _)) => last + 1,
            _ => 0,
        };
        let element = |index| objects.get(&InstanceKey::Int(index)).cloned();
        Value::tuple((0..length).map(|index| element(index).unwrap_or_else(Value::dynamic)))
    }
}
