//! Topological ordering and cycle detection for resources, which are identified by index. Built on
//! petgraph.

use std::collections::VecDeque;

use petgraph::Direction;
use petgraph::algo::{kosaraju_scc, toposort};
use petgraph::graph::{DiGraph, NodeIndex};

/// A dependency graph over resource indices.
#[derive(Debug, Default)]
pub struct DependencyGraph {
    /// Edges point from a dependency to its dependent.
    graph: DiGraph<(), ()>,
}

impl DependencyGraph {
    /// Creates a graph of the resources `0..count`, without edges.
    pub fn with_nodes(count: usize) -> Self {
        let mut graph = DiGraph::with_capacity(count, count);
        for _ in 0..count {
            graph.add_node(());
        }
        Self { graph }
    }

    /// Adds a dependency of `resource` on `needed`.
    ///
    /// # Panics
    ///
    /// Panics if either index is out of range.
    pub fn add(&mut self, resource: usize, needed: usize) {
        self.graph
            .add_edge(NodeIndex::new(needed), NodeIndex::new(resource), ());
    }

    /// Adds the `(resource, dependency)` pairs in order, skipping any that would create a cycle.
    /// Returns whether each pair was added.
    pub fn add_acyclic(&mut self, pairs: &[(usize, usize)]) -> Vec<bool> {
        let mut all = Self {
            graph: self.graph.clone(),
        };
        pairs.iter().for_each(|(one, other)| all.add(*one, *other));
        if toposort(&all.graph, None).is_ok() {
            *self = all;
            return vec![true; pairs.len()];
        }
        // Some of the new edges in `pairs` would create a cycle. An edge between two strongly
        // connected components cannot be part of a cycle, so add those edges directly. Check the
        // remaining edges individually.
        let mut component = vec![0_u32; all.graph.node_count()];
        for (number, members) in (0..).zip(kosaraju_scc(&all.graph)) {
            members.iter().for_each(|at| component[at.index()] = number);
        }
        drop(all);
        let within = |pair: &(usize, usize)| component[pair.0] == component[pair.1];
        for (one, other) in pairs.iter().filter(|pair| !within(pair)) {
            self.add(*one, *other);
        }
        let mut search = ReachabilitySearch {
            component: &component,
            visited_by: vec![0; component.len()],
            searches: 0,
            steps: 0,
        };
        let mut open = vec![true; pairs.len()];
        for (open, pair) in open.iter_mut().zip(pairs).filter(|(_, pair)| within(pair)) {
            *open = !search.reaches(&self.graph, pair.0, pair.1);
            if *open {
                self.add(pair.0, pair.1);
            }
        }
        open
    }

    /// Returns all resources in dependency order, sorted by depth (the longest path from a root)
    /// and then by index.
    ///
    /// Adjacent entries therefore tend to have adjacent indices, which improves locality for
    /// callers that store resources by name.
    ///
    /// # Errors
    ///
    /// Returns a shortest cycle for each cyclic component. Each resource in a cycle depends on the
    /// next, and the last depends on the first.
    pub fn order(&self) -> Result<Vec<usize>, Vec<Vec<usize>>> {
        let Ok(mut order) = toposort(&self.graph, None) else {
            return Err(self.cycles());
        };
        let mut steps = vec![0_u32; order.len()];
        for at in &order {
            for next in self.graph.neighbors(*at) {
                steps[next.index()] = steps[next.index()].max(steps[at.index()] + 1);
            }
        }
        order.sort_unstable_by_key(|at| (steps[at.index()], at.index()));
        Ok(order.into_iter().map(NodeIndex::index).collect())
    }

    fn cycles(&self) -> Vec<Vec<usize>> {
        let mut cycles: Vec<Vec<usize>> = Vec::new();
        // Avoid petgraph's implementation of Tarjan's algorithm, whose recursion is as deep as the
        // longest chain.
        for component in kosaraju_scc(&self.graph) {
            let Some(start) = component.iter().min().copied() else {
                continue;
            };
            if component.len() > 1 || self.graph.contains_edge(start, start) {
                cycles.push(self.cycle_through(start));
            }
        }
        cycles.sort();
        cycles
    }

    /// Returns a shortest cycle of dependencies through `start`.
    fn cycle_through(&self, start: NodeIndex) -> Vec<usize> {
        let mut came_from = vec![None; self.graph.node_count()];
        let mut open = VecDeque::from([start]);
        while let Some(at) = open.pop_front() {
            let mut needed: Vec<NodeIndex> = self
                .graph
                .neighbors_directed(at, Direction::Incoming)
                .collect();
            needed.sort_unstable();
            for next in needed {
                if next == start {
                    return trace_path(&came_from, start, at);
                }
                if came_from[next.index()].is_none() {
                    came_from[next.index()] = Some(at);
                    open.push_back(next);
                }
            }
        }
        unreachable!("a resource in a cycle must be reachable from itself")
    }
}

/// Maximum number of edges that `add_acyclic` visits while checking new dependencies for cycles.
/// Visiting this many takes a few tenths of a second.
const MAX_SEARCH_STEPS: usize = 20_000_000;

/// Reusable state for checking whether a new dependency would create a cycle. Each search stays
/// within a single strongly connected component.
struct ReachabilitySearch<'x> {
    component: &'x [u32],
    /// For each node, the sequence number of the last search that visited it.
    visited_by: Vec<u32>,
    searches: u32,
    steps: usize,
}

impl ReachabilitySearch<'_> {
    /// Returns whether `to` depends on `from`, directly or transitively. Conservatively returns
    /// true once [`MAX_SEARCH_STEPS`] is reached.
    fn reaches(&mut self, graph: &DiGraph<(), ()>, from: usize, to: usize) -> bool {
        self.searches += 1;
        let mut open = vec![NodeIndex::new(from)];
        while let Some(at) = open.pop() {
            if at.index() == to || self.steps >= MAX_SEARCH_STEPS {
                return true;
            }
            for next in graph.neighbors(at) {
                self.steps += 1;
                let fresh = self.visited_by[next.index()] != self.searches;
                if fresh && self.component[next.index()] == self.component[from] {
                    self.visited_by[next.index()] = self.searches;
                    open.push(next);
                }
            }
        }
        false
    }
}

fn trace_path(came_from: &[Option<NodeIndex>], start: NodeIndex, end: NodeIndex) -> Vec<usize> {
    let mut cycle = vec![end.index()];
    let mut at = end;
    while at != start {
        at = came_from[at.index()].expect("every resource on the path has a predecessor");
        cycle.push(at.index());
    }
    cycle.reverse();
    cycle
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn orders_a_long_chain_without_stack_overflow() {
        let count = 100_000;
        let mut needs = DependencyGraph::with_nodes(count);
        for n in 1..count {
            needs.add(n - 1, n);
        }
        let order = needs.order().unwrap();
        assert_eq!(order, (0..count).rev().collect::<Vec<_>>());
        needs.add(count - 1, 0);
        assert_eq!(needs.order().unwrap_err()[0].len(), count);
    }

    #[test]
    fn resources_of_equal_depth_are_ordered_by_index() {
        let mut needs = DependencyGraph::with_nodes(6);
        for (resource, needed) in [(0, 5), (3, 1), (2, 3), (2, 5)] {
            needs.add(resource, needed);
        }
        assert_eq!(needs.order().unwrap(), [1, 4, 5, 0, 3, 2]);
    }

    #[test]
    fn earlier_edge_wins_when_edges_would_form_a_cycle() {
        let mut needs = DependencyGraph::with_nodes(6);
        needs.add(2, 0);
        let pairs = [(0, 1), (1, 2), (0, 2), (3, 0), (4, 5), (5, 4), (1, 1)];
        let open = needs.add_acyclic(&pairs);
        assert_eq!(open, [true, false, false, true, true, false, false]);
        assert_eq!(needs.order().unwrap(), [1, 5, 0, 4, 2, 3]);
        assert_eq!(needs.add_acyclic(&[(1, 3), (5, 3)]), [false, true]);
    }

    #[test]
    fn reports_the_shortest_cycle() {
        let mut needs = DependencyGraph::with_nodes(6);
        for (resource, needed) in [(0, 1), (1, 2), (2, 0), (2, 3), (3, 1), (5, 5), (4, 0)] {
            needs.add(resource, needed);
        }
        assert_eq!(needs.order().unwrap_err(), vec![vec![0, 1, 2], vec![5]]);
    }
}
