//! Builds the dependency graph between `resource` blocks, covering both existing and planned
//! resources. The planner uses the graph to order deletions.

use std::collections::{BTreeMap, BTreeSet};

use anneal_hcl_config::address::ConfigResource;
use anneal_hcl_plan::{Action, Plan};
use anneal_planner::configuration::{BlockGraph, PlannedInstance};

use crate::stored::{Stored, managed_address};
use crate::takeover::name_holders;

/// Builds the graph of configuration blocks that orders deletions. The graph is empty if nothing is
/// deleted. The old and the new address of a moved block share a node.
pub(crate) fn graph(plan: &Plan, stored: &Stored<'_>, instances: &[PlannedInstance]) -> BlockGraph {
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
    BlockGraph {
        by_name,
        dependencies,
        name_holders: name_holders(plan),
    }
}
