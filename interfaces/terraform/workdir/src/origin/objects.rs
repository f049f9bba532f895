//! Compares the objects of a stack with those of a Terraform state, by address and id.

use std::collections::{BTreeMap, BTreeSet};

use anneal_proto::v1::Resource;
use anneal_terraform::state_file::StateFile;
use anneal_tf_backend::State;
use anneal_tf_modules::address::{InstanceAddress, ResourceMode};

/// Maximum number of objects that a message names.
const MAX_NAMED_OBJECTS: usize = 20;

/// The ids at each address, including those of deposed objects. The set is empty if the state has
/// no `id` for the object.
type Objects = BTreeMap<String, BTreeSet<String>>;

/// The addresses of the objects that only one side records.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Difference {
    pub(super) only_in_stack: Vec<String>,
    pub(super) only_in_state: Vec<String>,
}

impl Difference {
    /// Returns `None` if the state is malformed.
    pub(super) fn of(resources: &[Resource], state: &State) -> Option<Self> {
        let (stack, state) = (of_stack(resources), of_state(state)?);
        let only_in_stack = stack.iter().filter(|(address, ids)| {
            (state.get(*address)).is_none_or(|known| !known.is_empty() && !ids.is_subset(known))
        });
        let only_in_state = (state.iter()).filter(|(address, ids)| {
            stack
                .get(*address)
                .is_none_or(|known| !ids.is_subset(known))
        });
        Some(Self {
            only_in_stack: only_in_stack.map(|(address, _)| address.clone()).collect(),
            only_in_state: only_in_state.map(|(address, _)| address.clone()).collect(),
        })
    }
}

fn of_stack(resources: &[Resource]) -> Objects {
    let object = |resource: &Resource| {
        let address = InstanceAddress::from_resource_name(&resource.name)?;
        let deposed = resource.deposed.iter().map(|object| &object.physical_id);
        let ids = deposed.chain([&resource.physical_id]);
        let ids = BTreeSet::from_iter(ids.filter(|id| !id.is_empty()).cloned());
        let is_object = address.resource.mode == ResourceMode::Managed && !ids.is_empty();
        is_object.then(|| (address.to_string(), ids))
    };
    resources.iter().filter_map(object).collect()
}

fn of_state(state: &State) -> Option<Objects> {
    let mut objects = Objects::new();
    let file = StateFile::read(&state.bytes).ok()?;
    for resource in (file.resources.iter()).filter(|resource| !resource.is_data_source()) {
        for instance in &resource.instances {
            let address: InstanceAddress = resource.address_of(instance).parse().ok()?;
            let values = instance.values();
            let id = values.get("id").and_then(|id| id.as_str());
            let ids = objects.entry(address.to_string()).or_default();
            ids.extend(id.filter(|id| !id.is_empty()).map(str::to_owned));
        }
    }
    Some(objects)
}

/// Lists `addresses` for a message.
pub(super) fn list(addresses: &[String]) -> String {
    let (named, others) = addresses.split_at(addresses.len().min(MAX_NAMED_OBJECTS));
    match others.len() {
        0 => named.join(", "),
        count => format!("{} and {count} more", named.join(", ")),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn objects_differ_by_address_or_id() {
        let listed = [
            ("same", "1"),
            ("replaced", "2"),
            ("no_id", ""),
            ("theirs", "3"),
        ];
        let listed = listed.map(|(name, id)| {
            let instances = json!([{ "attributes": { "id": id } }]);
            json!({ "mode": "managed", "type": "t", "name": name, "instances": instances })
        });
        let state = json!({ "version": 4, "resources": listed }).to_string();
        let state = State::parse(state.into_bytes()).unwrap();
        let stack = [
            ("t.same", "1"),
            ("t.replaced", "4"),
            ("t.no_id", "5"),
            ("t.ours", "6"),
            ("t.uncreated", ""),
            ("data.t.read", "7"),
        ];
        let stack = stack.map(|(name, id)| Resource {
            name: name.into(),
            physical_id: id.into(),
            ..Default::default()
        });
        let difference = Difference::of(&stack, &state).unwrap();
        assert_eq!(difference.only_in_stack, ["t.ours", "t.replaced"]);
        assert_eq!(difference.only_in_state, ["t.replaced", "t.theirs"]);
    }
}
