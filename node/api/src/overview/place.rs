//! Where nodes stand: in layers, each below what it requires, with few lines that cross. Pure.

use std::collections::BTreeSet;

use petgraph::{
    algo::{
        toposort,
        tred::{dag_to_toposorted_adjacency_list, dag_transitive_reduction_closure},
    },
    graph::{DiGraph, NodeIndex},
};
use rust_sugiyama::configure::Config;

/// Nodes that belong to nothing stand in rows of so many.
const IN_A_ROW: usize = 6;
/// More than these take long to disentangle well.
const FEW_EDGES: usize = 400;
/// The distance of two neighbours, and of two layers.
const STEP: f64 = 1.0;

/// A place for each node, in steps from the upper left corner. An edge leads from a node to one that it requires, which stands
/// above it.
pub(super) fn places(nodes: usize, edges: &[(u32, u32)]) -> Vec<(f64, f64)> {
    let mut places = vec![None; nodes];
    let edges = needed(nodes, edges);
    let connected: BTreeSet<u32> = edges.iter().flat_map(|(from, to)| [*from, *to]).collect();
    let vertices: Vec<(u32, (f64, f64))> = connected.iter().map(|id| (*id, (STEP, STEP))).collect();
    let config = Config {
        vertex_spacing: STEP / 4.0,
        transpose: edges.len() <= FEW_EDGES,
        ..Config::default()
    };
    let mut left = 0.0;
    if !vertices.is_empty() {
        for (parts, ..) in rust_sugiyama::from_vertices_and_edges(&vertices, &edges, &config) {
            let (xs, ys) = (parts.iter().map(|it| it.1.0), parts.iter().map(|it| it.1.1));
            let (first, last) = (
                xs.clone().fold(f64::INFINITY, f64::min),
                xs.fold(f64::NEG_INFINITY, f64::max),
            );
            let top = ys.fold(f64::NEG_INFINITY, f64::max);
            for (vertex, (x, y)) in parts {
                // Vertices come back by their place in the list.
                let id = vertices.get(vertex).map(|(id, _)| *id as usize);
                if let Some(place) = id.and_then(|id| places.get_mut(id)) {
                    *place = Some((left + x - first, top - y));
                }
            }
            left += last - first + 1.5 * STEP;
        }
    }
    let lone = places.iter_mut().filter(|place| place.is_none());
    for (at, place) in lone.enumerate() {
        let (row, column) = (at / IN_A_ROW, at % IN_A_ROW);
        *place = Some((left + column as f64 * 1.25 * STEP, row as f64 * 1.25 * STEP));
    }
    places.into_iter().flatten().collect()
}

/// Without edges that others imply, of which there may be thousands: each would be led through all layers between its ends.
fn needed(nodes: usize, edges: &[(u32, u32)]) -> Vec<(u32, u32)> {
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
    // Folded nodes may stand in a circle, and then each edge counts.
    let Ok(order) = toposort(&graph, None) else {
        return edges.to_vec();
    };
    let (sorted, places) = dag_to_toposorted_adjacency_list::<_, u32>(&graph, &order);
    let (needed, _) = dag_transitive_reduction_closure(&sorted);
    let is_needed = |(from, to): &&(u32, u32)| {
        let place = |id: u32| places.get(id as usize).copied();
        place(*from)
            .zip(place(*to))
            .is_none_or(|(from, to)| needed.contains_edge(from, to))
    };
    edges.iter().filter(is_needed).copied().collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_required_stands_above_and_nobody_on_somebody_else() {
        // 0 is alone; 1 and 2 require 3, which requires 4; 5 and 6 require each other as folded nodes do.
        let edges = [(1, 3), (2, 3), (3, 4), (5, 6), (6, 5)];
        let places = places(7, &edges);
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

    #[test]
    fn what_others_imply_takes_no_part() {
        let all: Vec<(u32, u32)> = (0..120)
            .flat_map(|from| (0..from).map(move |to| (from, to)))
            .collect();
        let needed = needed(120, &all);
        assert_eq!(needed.len(), 119);
        assert_eq!(places(120, &all).len(), 120);
    }

    #[test]
    fn nothing_has_no_place() {
        assert!(places(0, &[]).is_empty());
    }
}
