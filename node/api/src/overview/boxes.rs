//! Nests the nodes of a graph in boxes, and lays out the contents of each box separately. A box is
//! a module, a nested template, a group, or the instances of a block. Performs no I/O.
//!
//! An edge between nodes in different boxes counts as an edge between the two outermost boxes that
//! separate them. Collapsing a box therefore changes only its size, and needs no new layout.

use std::collections::{BTreeMap, BTreeSet};

use super::{
    fold::{Node, without_key},
    position::compute_positions,
};

/// The position of each node and box within the box that directly contains it, in grid units.
pub(super) struct NestedPositions {
    pub(super) nodes: Vec<(f64, f64)>,
    pub(super) boxes: BTreeMap<String, (f64, f64)>,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Item<'n> {
    Node(usize),
    Box(&'n str),
}

/// The items directly inside one box, with their indexes, and the edges between those indexes.
#[derive(Default)]
struct Contents<'n> {
    items: BTreeMap<Item<'n>, u32>,
    edges: BTreeSet<(u32, u32)>,
}

impl NestedPositions {
    pub(super) fn compute(nodes: &[Node], edges: &[(u32, u32)]) -> Self {
        let mut positions = Self {
            nodes: vec![(0.0, 0.0); nodes.len()],
            boxes: BTreeMap::new(),
        };
        for Contents { items, edges } in contents_by_box(nodes, edges).into_values() {
            let places = compute_positions(items.len(), &Vec::from_iter(edges));
            for (item, index) in items {
                let place = places.get(index as usize).copied().unwrap_or_default();
                match item {
                    Item::Node(node) => positions.nodes[node] = place,
                    Item::Box(path) => {
                        positions.boxes.insert(path.to_owned(), place);
                    }
                }
            }
        }
        positions
    }
}

/// Returns the contents of each box by its path. The stack itself has the empty path.
fn contents_by_box<'n>(nodes: &'n [Node], edges: &[(u32, u32)]) -> BTreeMap<&'n str, Contents<'n>> {
    let all: BTreeSet<&str> = nodes.iter().flat_map(enclosing_boxes).collect();
    let mut contents = BTreeMap::<&str, Contents<'_>>::new();
    // For each node, the `(box, index of the item in that box)` pairs that lead to the node.
    let mut routes = Vec::with_capacity(nodes.len());
    for (at, node) in nodes.iter().enumerate() {
        let mut boxes = enclosing_boxes(node);
        // The resource that represents a nested template or group belongs with its contents.
        if !node.folded && all.contains(&*node.name) {
            boxes.push(&node.name);
        }
        let parents = std::iter::once("").chain(boxes.iter().copied());
        let items = boxes.iter().copied().map(Item::Box).chain([Item::Node(at)]);
        routes.push(Vec::from_iter(parents.zip(items).map(|(parent, item)| {
            let items = &mut contents.entry(parent).or_default().items;
            let next = u32::try_from(items.len()).unwrap_or(u32::MAX);
            (parent, *items.entry(item).or_insert(next))
        })));
    }
    for (from, to) in edges {
        let mut steps = routes[*from as usize].iter().zip(&routes[*to as usize]);
        if let Some(((parent, from), (_, to))) = steps.find(|(from, to)| from != to) {
            let parent = contents.entry(*parent).or_default();
            parent.edges.insert((*from, *to));
        }
    }
    contents
}

/// Returns the paths of the boxes around a node, outermost first. Must match `enclosingBoxes` in
/// the web UI.
fn enclosing_boxes(node: &Node) -> Vec<&str> {
    let (mut paths, mut start) = (Vec::new(), 0);
    for part in node.name.split('/') {
        let end = start + part.len();
        if let Some(block) = without_key(part) {
            paths.push(&node.name[..start + block.len()]);
        }
        if !part.is_empty() && (node.folded || end < node.name.len()) {
            paths.push(&node.name[..end]);
        }
        start = end + 1;
    }
    paths
}

#[cfg(test)]
mod tests {
    use super::*;

    fn node(name: &str, folded: bool) -> Node {
        Node {
            name: name.to_owned(),
            type_name: "Type".into(),
            folded,
            resources: 1,
        }
    }

    #[test]
    fn modules_groups_and_instances_are_boxes() {
        let instance = r#"module.a["x[1]"]"#;
        let (block, name) = (format!("{instance}/t.r"), format!("{instance}/t.r[0]"));
        for (name, folded, expected) in [
            ("web", false, &[][..]),
            ("", true, &[]),
            ("web/3/port", false, &["web", "web/3"]),
            ("web//hooks", false, &["web"]),
            ("web/*", true, &["web", "web/*"]),
            (name.as_str(), false, &["module.a", instance, &block]),
        ] {
            assert_eq!(enclosing_boxes(&node(name, folded)), expected, "{name}");
        }
    }

    #[test]
    fn box_is_placed_below_the_dependencies_of_its_contents() {
        let nodes = ["app/a", "app/b", "dns", "net", "net/vpc"].map(|name| node(name, false));
        let positions = NestedPositions::compute(&nodes, &[(0, 1), (1, 3), (2, 0), (3, 4)]);
        let (of_box, of_node) = (|path: &str| positions.boxes[path].1, &positions.nodes);
        assert!(of_box("net") < of_box("app") && of_box("app") < of_node[2].1);
        assert!(of_node[1].1 < of_node[0].1 && of_node[4].1 < of_node[3].1);
    }
}
