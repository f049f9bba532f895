//! Assigns coordinates to nodes. Each node is placed in a layer below its dependencies, with few
//! edge crossings. Performs no I/O.

use std::collections::BTreeSet;

use anneal_telemetry::log::tracing::{Dispatch, dispatcher};
use petgraph::{
    algo::{
        toposort,
        tred::{dag_to_toposorted_adjacency_list, dag_transitive_reduction_closure},
    },
    graph::{DiGraph, NodeIndex},
};
use rust_sugiyama::configure::Config;

/// Number of unconnected nodes per row.
const NODES_PER_ROW: usize = 6;
/// Maximum number of edges for the transpose step, which reduces crossings but is slow on dense
/// graphs.
const MAX_TRANSPOSE_EDGES: usize = 400;
/// Distance between neighbouring nodes, and between layers.
const STEP: f64 = 1.0;

/// Returns the `(x, y)` position of each node in grid units, with the origin at the top left. Each
/// edge is `(dependent, dependency)`, and the dependency is placed higher.
pub(super) fn compute_positions(nodes: usize, edges: &[(u32, u32)]) -> Vec<(f64, f64)> {
    let mut places = vec![None; nodes];
    let edges = transitive_reduction(nodes, edges);
    let connected: BTreeSet<u32> = edges.iter().flat_map(|(from, to)| [*from, *to]).collect();
    let vertices: Vec<(u32, (f64, f64))> = connected.iter().map(|id| (*id, (STEP, STEP))).collect();
    let config = Config {
        vertex_spacing: STEP / 4.0,
        transpose: edges.len() <= MAX_TRANSPOSE_EDGES,
        ..Config::default()
    };
    let mut left = 0.0;
    if !vertices.is_empty() {
        // The library logs every step at the level `info`, under a dozen unrelated targets that no
        // filter could select.
        let components = dispatcher::with_default(&Dispatch::none(), || {
            rust_sugiyama::from_vertices_and_edges(&vertices, &edges, &config)
        });
        for (parts, ..) in components {
            let (xs, ys) = (parts.iter().map(|it| it.1.0), parts.iter().map(|it| it.1.1));
            let (first, last) = (
                xs.clone().fold(f64::INFINITY, f64::min),
                xs.fold(f64::NEG_INFINITY, f64::max),
            );
            let top = ys.fold(f64::NEG_INFINITY, f64::max);
            for (vertex, (x, y)) in parts {
                // `rust_sugiyama` identifies vertices by their index in the input.
                let id = vertices.get(vertex).map(|(id, _)| *id as usize);
                if let Some(position) = id.and_then(|id| places.get_mut(id)) {
                    *position = Some((left + x - first, top - y));
                }
            }
            left += last - first + 1.5 * STEP;
        }
    }
    let isolated = places.iter_mut().filter(|position| position.is_none());
    for (at, position) in isolated.enumerate() {
        let (row, column) = (at / NODES_PER_ROW, at % NODES_PER_ROW);
        *position = Some((left + column as f64 * 1.25 * STEP, row as f64 * 1.25 * STEP));
    }
    places.into_iter().flatten().collect()
}

/// Removes edges that are implied by a longer path. A graph can have thousands of them, and each
/// would have to be routed through every layer between its endpoints.
fn transitive_reduction(nodes: usize, edges: &[(u32, u32)]) -> Vec<(u32, u32)> {
    let mut graph = DiGraph::<(), ()>::with_capacity(nodes, edges.len());
    for _ in 0..nodes {
        graph.add_node(());
    }
    for (from, to) in edges {
        graph.add_edge(
            NodeIndex::new(*from as usize),
            NodeIndex::new(*to as usize),
            (),
        );
    }
    // Transitive reduction needs an acyclic graph, but grouping several resources into a node can
    // create cycles. In that case, skip the reduction and keep all edges.
    let Ok(order) = toposort(&graph, None) else {
        return edges.to_vec();
    };
    let (sorted, places) = dag_to_toposorted_adjacency_list::<_, u32>(&graph, &order);
    let (needed, _) = dag_transitive_reduction_closure(&sorted);
    let is_needed = |(from, to): &&(u32, u32)| {
        let position = |id: u32| places.get(id as usize).copied();
        position(*from)
            .zip(position(*to))
            .is_none_or(|(from, to)| needed.contains_edge(from, to))
    };
    edges.iter().filter(is_needed).copied().collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn dependencies_are_placed_above_and_nodes_do_not_overlap() {
        // Node 0 has no edges. Nodes 1 and 2 depend on 3, which depends on 4. Nodes 5 and 6 form a
        // cycle, which can happen when several resources are merged into one node.
        let edges = [(1, 3), (2, 3), (3, 4), (5, 6), (6, 5)];
        let places = compute_positions(7, &edges);
        assert_eq!(places.len(), 7);
        for (below, above) in [(1, 3), (2, 3), (3, 4)] {
            assert!(places[below].1 > places[above].1, "{below} {places:?}");
        }
        for (at, one) in places.iter().enumerate() {
            for other in &places[at + 1..] {
                let far = (one.0 - other.0).abs().max((one.1 - other.1).abs());
                assert!(far >= 0.99, "{places:?}");
            }
        }
        assert!(places.iter().all(|(x, y)| *x >= 0.0 && *y >= 0.0));
    }

    /// Boxes can depend on each other in any way, even if their resources form no cycle.
    #[test]
    fn every_cycle_of_four_nodes_has_a_layout() {
        let pairs = (0..4).flat_map(|from| (0..4).map(move |to| (from, to)));
        let pairs: Vec<(u32, u32)> = pairs.filter(|(from, to)| from != to).collect();
        for chosen in 0..1_u32 << pairs.len() {
            let edges = pairs.iter().enumerate();
            let edges = edges.filter(|(at, _)| chosen & (1 << at) != 0);
            let edges = Vec::from_iter(edges.map(|(_, edge)| *edge));
            assert_eq!(compute_positions(4, &edges).len(), 4, "{edges:?}");
        }
    }

    #[test]
    fn implied_edges_are_removed() {
        let all: Vec<(u32, u32)> = (0..120)
            .flat_map(|from| (0..from).map(move |to| (from, to)))
            .collect();
        let needed = transitive_reduction(120, &all);
        assert_eq!(needed.len(), 119);
        assert_eq!(compute_positions(120, &all).len(), 120);
    }

    #[test]
    fn empty_graph_has_no_positions() {
        assert!(compute_positions(0, &[]).is_empty());
    }
}
