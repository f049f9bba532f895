//! Builds the dependency graph between `resource` blocks, covering both existing and planned
//! resources. The planner uses the graph to order deletions.

use std::collections::{BTreeMap, BTreeSet};

use anneal_hcl_config::address::{ConfigResource, InstanceAddress};
use anneal_hcl_plan::{Action, Plan, ResourceChange};
use anneal_hcl_value::Value;
use anneal_planner::configuration::{BlockGraph, PlannedInstance};

use crate::stored::{Stored, managed_address};
use crate::type_changes;

/// Builds the graph of configuration blocks that orders deletions. The graph is empty if nothing is
/// deleted. The old and the new address of a moved block share a node.
pub(crate) fn graph(
    plan: &Plan,
    stored: &Stored<'_>,
    instances: &[PlannedInstance],
    is_destroy: bool,
) -> BlockGraph {
    let deletes = |action: Action| action == Action::Delete || action.is_replace();
    if !plan.resources.iter().any(|it| deletes(it.action)) && plan.deposed.is_empty() {
        return BlockGraph::default();
    }
    let moves = plan.resources.iter().filter_map(|change| {
        let previous = Some(plan.stored_address(change)).filter(|it| **it != change.address)?;
        Some((previous.config_resource(), change.address.config_resource()))
    });
    let moves: BTreeMap<_, _> = moves.collect();
    let mut positions = BTreeMap::new();
    let mut position = |block: &ConfigResource| {
        let (block, next) = (moves.get(block).unwrap_or(block), positions.len());
        *positions.entry(block.clone()).or_insert(next)
    };
    let names = stored.stack.instances.iter().map(|it| &it.name);
    let names = names.chain(instances.iter().map(|it| &it.name));
    let mut by_name = BTreeMap::new();
    for name in names {
        if !by_name.contains_key(name)
            && let Some(address) = managed_address(name)
        {
            by_name.insert(name.clone(), position(&address.config_resource()));
        }
    }
    // The instances of a block usually have the same record, which is parsed once.
    let (mut edges, mut seen) = (BTreeSet::new(), BTreeSet::new());
    for instance in &stored.stack.instances {
        if let Some(own) = by_name.get(&instance.name)
            && seen.insert((*own, &instance.fragment))
            && let Some(record) = anneal_hcl_compile::InstanceRecord::parse(&instance.fragment)
        {
            let dependencies = record.dependency_blocks();
            edges.extend(dependencies.iter().map(|block| (*own, position(block))));
        }
    }
    let mut dependencies = vec![BTreeSet::new(); positions.len()];
    for (dependent, dependency) in edges {
        dependencies[dependent].insert(dependency);
    }
    // The configuration may have dependencies that were never applied. Those order the deletions too.
    let replaced = plan
        .resources
        .iter()
        .filter(|change| change.action == Action::DeleteThenCreate);
    let replaced = BTreeSet::from_iter(replaced.map(|change| change.address.config_resource()));
    let is_deleted = |block: &ConfigResource| is_destroy || replaced.contains(block);
    let imported = stored
        .current
        .values()
        .filter(|instance| instance.properties.is_none());
    let imported =
        BTreeSet::from_iter(imported.filter_map(|instance| by_name.get(&instance.name).copied()));
    let mut unlinked = BTreeSet::new();
    for (block, declared) in plan
        .dependencies
        .iter()
        .filter(|(block, _)| is_deleted(block))
    {
        let Some(&own) = positions.get(block) else {
            continue;
        };
        let deleted = declared.iter().filter(|block| is_deleted(block));
        for &other in deleted.filter_map(|block| positions.get(block)) {
            let is_linked = dependencies[own].contains(&other)
                && !imported.contains(&own)
                && !imported.contains(&other);
            if !is_linked && !reaches(&dependencies, other, own) {
                dependencies[own].insert(other);
                unlinked.insert(own);
            }
        }
    }
    unlinked.extend(absorbed_blocks(plan, &positions, &dependencies));
    let users = users_of_successors(plan, &positions);
    let successors = |block: &ConfigResource| users.get(block).cloned();
    let used = (positions.iter()).filter_map(|(block, own)| Some((*own, successors(block)?)));
    let reads = plan
        .resources
        .iter()
        .filter(|change| change.action == Action::Read);
    let reads = reads.filter_map(|change| {
        let used = successors(&change.address.config_resource())?;
        Some((change.address.to_resource_name(), used))
    });
    let block = |address: &InstanceAddress| by_name.get(&address.to_resource_name()).copied();
    let type_changes = type_changes::find(plan).into_iter();
    let type_changes = type_changes.filter_map(|(new, old)| block(new).zip(block(old)));
    BlockGraph {
        type_changes: type_changes.collect(),
        successors_used: used.collect(),
        successors_read: reads.collect(),
        unlinked,
        by_name,
        dependencies,
    }
}

/// Returns the blocks with a removed object that the update of a dependency may declare inline. A
/// deletion after that update would remove the inline setting.
fn absorbed_blocks(
    plan: &Plan,
    positions: &BTreeMap<ConfigResource, usize>,
    dependencies: &[BTreeSet<usize>],
) -> Vec<usize> {
    let position =
        |change: &ResourceChange| positions.get(&change.address.config_resource()).copied();
    let mut added = BTreeMap::<usize, BTreeSet<&str>>::new();
    let mut inlined = BTreeSet::new();
    for change in &plan.resources {
        if change.action == Action::Update
            && let Some(block) = position(change)
        {
            added
                .entry(block)
                .or_default()
                .extend(added_strings(change));
            let type_name = &change.address.resource.type_name;
            let types = inlined_types(type_name, &change.before, &change.after);
            inlined.extend(types.into_iter().map(|prefix| (block, prefix)));
        }
    }
    let removed = plan
        .resources
        .iter()
        .filter(|change| change.action == Action::Delete);
    let absorbed = removed.filter_map(|child| {
        let block = position(child)?;
        let values = child
            .before
            .children()
            .flat_map(|value| value.items().iter().chain([value]));
        let own: BTreeSet<&str> = values.filter_map(Value::as_str).collect();
        let mut parents = dependencies[block]
            .iter()
            .filter_map(|parent| added.get(parent));
        let is_inlined = inlined.iter().any(|(parent, prefix)| {
            dependencies[block].contains(parent)
                && child
                    .address
                    .resource
                    .type_name
                    .starts_with(prefix.as_str())
        });
        (is_inlined || parents.any(|strings| !strings.is_disjoint(&own))).then_some(block)
    });
    absorbed.collect()
}

/// Returns how the names of the types begin that may manage an argument which an update sets. By
/// convention, `aws_sqs_queue_policy` manages the `policy` of `aws_sqs_queue`.
fn inlined_types(type_name: &str, before: &Value, after: &Value) -> Vec<String> {
    let mut prefixes = Vec::new();
    for (name, value) in after.entries() {
        if !value.is_null() && before.get(name) != Some(value) {
            prefixes.push(format!("{type_name}_{}", name.trim_end_matches('s')));
        }
    }
    prefixes
}

/// Returns the strings in the items that `update` adds to its lists, such as inline rules.
fn added_strings(update: &ResourceChange) -> Vec<&str> {
    let mut pending = Vec::<&Value>::new();
    for (name, after) in update.after.entries() {
        let old = update
            .before
            .get(name)
            .map(Value::items)
            .unwrap_or_default();
        pending.extend(after.items().iter().filter(|item| !old.contains(item)));
    }
    let mut strings = Vec::new();
    while let Some(value) = pending.pop() {
        strings.extend(value.as_str().filter(|text| !text.is_empty()));
        pending.extend(value.children());
    }
    strings
}

/// Maps each block to the positions of the blocks that delete an object last, and on which it depends
/// directly or indirectly in the new configuration.
fn users_of_successors<'a>(
    plan: &'a Plan,
    positions: &BTreeMap<ConfigResource, usize>,
) -> BTreeMap<&'a ConfigResource, BTreeSet<usize>> {
    let mut dependents = BTreeMap::<_, Vec<_>>::new();
    for (block, declared) in &plan.dependencies {
        for dependency in declared.iter() {
            dependents.entry(dependency).or_default().push(block);
        }
    }
    let deleting = (plan.resources.iter())
        .filter(|change| matches!(change.action, Action::CreateThenDelete | Action::Delete));
    let deleting = BTreeSet::from_iter(deleting.map(|change| change.address.config_resource()));
    let mut users = BTreeMap::<_, BTreeSet<usize>>::new();
    for block in &plan.create_before_destroy {
        let may_delete = deleting.contains(block) || !plan.deposed.is_empty();
        let Some(&position) = positions.get(block).filter(|_| may_delete) else {
            continue;
        };
        let mut pending = vec![block];
        while let Some(next) = pending.pop() {
            for &user in dependents.get(next).into_iter().flatten() {
                if users.entry(user).or_default().insert(position) {
                    pending.push(user);
                }
            }
        }
    }
    users
}

fn reaches(dependencies: &[BTreeSet<usize>], from: usize, to: usize) -> bool {
    let (mut pending, mut visited) = (vec![from], BTreeSet::new());
    while let Some(block) = pending.pop() {
        if visited.insert(block) {
            pending.extend(&dependencies[block]);
        }
    }
    visited.contains(&to)
}

#[cfg(test)]
mod tests {
    use anneal_terraform::value::ValueExt as _;
    use serde_json::json;

    use super::*;

    #[test]
    fn only_arguments_that_an_update_sets_take_over_a_type() {
        let [before, after] = [
            json!({"name": "a", "policy": "old", "redrive": "b", "tags": null}),
            json!({"name": "a", "policy": "new", "redrive": null, "tags": {"a": "b"}}),
        ]
        .map(|object| Value::from_json(&object).expect("a value"));
        let types = inlined_types("queue", &before, &after);
        assert_eq!(types, ["queue_policy", "queue_tag"]);
    }
}
