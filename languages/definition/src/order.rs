//! Sorts compiled resources in dependency order and reports dependency cycles.

use crate::definition::{CompiledResource, Definition};
use crate::graph::DependencyGraph;
use crate::lookup::LookupTable;
use crate::problem::{Collector, Position, Reported, SourceId};
use crate::problem_code::ProblemCode;

/// Sorts resources in dependency order, with disabled resources last. The result does not depend on
/// the input order. `positions` holds the source position of each resource.
pub fn sort_topologically(
    resources: &mut [CompiledResource],
    positions: &[Position],
    source: SourceId,
    collector: &mut Collector,
) -> Result<(), Reported> {
    let by_name = by_name(resources);
    match build_graph(resources, &by_name).order() {
        Ok(ranks) => {
            let mut order: Vec<usize> = ranks.into_iter().map(|rank| by_name[rank]).collect();
            // Resources without a definition have no dependencies, so the topological sort may
            // place them anywhere. Move them to the end.
            order.sort_by_key(|at| resources[*at].definition.is_none());
            permute(resources, &order);
            Ok(())
        }
        Err(cycles) => {
            for cycle in cycles {
                let mut names: Vec<&str> = cycle
                    .iter()
                    .map(|rank| resources[by_name[*rank]].name.as_str())
                    .collect();
                names.push(names[0]);
                report_cycle(&names, positions[by_name[cycle[0]]], source, collector);
            }
            Err(Reported)
        }
    }
}

/// Returns the indices of the resources, sorted by resource name.
pub fn by_name(resources: &[CompiledResource]) -> Vec<usize> {
    let mut by_name: Vec<usize> = (0..resources.len()).collect();
    by_name.sort_unstable_by(|a, b| resources[*a].name.cmp(&resources[*b].name));
    by_name
}

/// Returns the names of a definition's dependencies, possibly with duplicates.
pub fn dependency_names(definition: &Definition) -> impl Iterator<Item = &str> {
    let references = definition
        .references
        .iter()
        .map(|reference| reference.resource.as_str());
    references.chain(definition.depends_on.iter().map(String::as_str))
}

/// Builds the dependency graph. Each node is a resource's index in `by_name`.
pub fn build_graph(resources: &[CompiledResource], by_name: &[usize]) -> DependencyGraph {
    let ranks: LookupTable<&str, usize> = by_name
        .iter()
        .enumerate()
        .map(|(rank, at)| (resources[*at].name.as_str(), rank))
        .collect();
    let mut needs = DependencyGraph::with_nodes(resources.len());
    for (rank, at) in by_name.iter().enumerate() {
        let Some(definition) = &resources[*at].definition else {
            continue;
        };
        let mut last = None;
        for name in dependency_names(definition) {
            // Skip duplicate edges; references to the same resource are adjacent. Also skip a
            // dependency that is not in `resources`. Such a name was either reported as an error
            // already, or belongs to a stored resource that the patch does not touch.
            if last != Some(name)
                && let Some(needed) = ranks.get(name)
            {
                needs.add(rank, *needed);
            }
            last = Some(name);
        }
    }
    needs
}

/// Moves the element at `order[n]` to index `n`, for every `n`.
fn permute(resources: &mut [CompiledResource], order: &[usize]) {
    let mut goes_to = vec![0; order.len()];
    for (to, from) in order.iter().enumerate() {
        goes_to[*from] = to;
    }
    for at in 0..goes_to.len() {
        while goes_to[at] != at {
            let to = goes_to[at];
            resources.swap(at, to);
            goes_to.swap(at, to);
        }
    }
}

/// Maximum number of resources listed in a cycle error.
const MAX_CYCLE_NAMES: usize = 50;

/// Reports a dependency cycle. `names` lists the cycle in order and repeats the first name at the
/// end.
pub fn report_cycle(
    names: &[&str],
    position: Position,
    source: SourceId,
    collector: &mut Collector,
) {
    let shown = if names.len() > MAX_CYCLE_NAMES {
        format!(
            "{} → … → {}",
            names[..MAX_CYCLE_NAMES].join(" → "),
            names[names.len() - 1]
        )
    } else {
        names.join(" → ")
    };
    let path = format!("resources.{}", names[0]);
    collector.error(
        source,
        position,
        path,
        ProblemCode::DependencyCycle
            .message(format!("dependency cycle: {shown}"))
            .with("cycle", shown),
    );
}
