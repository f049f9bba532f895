//! Groups resources into graph nodes. In a small stack, each resource is a node. In a large stack,
//! resources with the same type and template path share a node. Performs no I/O.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::Range,
};

use anneal_statemachine::id::{ResourceId, Text};

/// Maximum number of nodes in a graph. A larger graph would not be readable on one screen.
const MAX_NODES: usize = 120;

/// Builds the dependency graph that a stack's overview displays. Call `path` for all resources
/// before the first call of `intern_type`.
pub(super) struct GraphBuilder {
    /// Whether each resource gets its own node.
    is_unfolded: bool,
    graph: Graph,
    /// Interned template paths, such as `web/*` for the resource `web/3/server`. Resources with the
    /// same path and type share a graph node. If `is_unfolded` is true, holds full resource names
    /// instead.
    paths: Interner,
    types: Interner,
    /// The index of the graph node for each `(path id, type id)`. The ids come from `paths` and
    /// `types`.
    node_index: BTreeMap<(u32, u32), u32>,
    /// Scratch buffer for the current resource's path, reused to avoid allocations.
    path: String,
}

/// Assigns a numeric id to each distinct string.
#[derive(Default)]
struct Interner {
    strings: Vec<Text>,
    ids: BTreeMap<Text, u32>,
}

impl Interner {
    fn intern(&mut self, text: &str) -> u32 {
        if let Some(number) = self.ids.get(text) {
            return *number;
        }
        let number = u32::try_from(self.strings.len()).unwrap_or(u32::MAX);
        let text = Text::from(text);
        self.strings.push(text.clone());
        self.ids.insert(text, number);
        number
    }
}

#[derive(Clone, Debug, PartialEq)]
pub(super) struct Node {
    /// The node's label. A node for a single resource has that resource's name. A node for several
    /// resources has the path of their nested template, or `""` for the root template.
    pub(super) name: String,
    /// Resource type, or empty if the node contains several types.
    pub(super) type_name: Text,
    pub(super) folded: bool,
    pub(super) resources: u64,
}

/// Nodes and their dependency edges. Edges refer to nodes by index.
#[derive(Default)]
pub(super) struct Graph {
    pub(super) nodes: Vec<Node>,
    pub(super) edges: BTreeSet<(u32, u32)>,
    /// Node index of each resource, sorted by resource id.
    pub(super) members: Vec<(ResourceId, u32)>,
}

impl GraphBuilder {
    pub(super) fn new(total: usize) -> Self {
        Self {
            is_unfolded: total <= MAX_NODES,
            graph: Graph {
                members: Vec::with_capacity(total),
                ..Graph::default()
            },
            paths: Interner::default(),
            types: Interner::default(),
            node_index: BTreeMap::new(),
            // Preallocate: on some CPUs, comparing an unallocated empty string is slow.
            path: String::with_capacity(64),
        }
    }

    /// Returns whether the stack is small enough to draw each resource as its own node, instead of
    /// grouping resources. If so, the nodes are in the order in which the resources were added.
    pub(super) fn is_unfolded(&self) -> bool {
        self.is_unfolded
    }

    /// Interns the template path of the resource `name`, such as `web/*` for `web/3/server`, and
    /// returns its id. If `is_unfolded` is true, interns the full name instead, so that no two
    /// resources are grouped.
    pub(super) fn path(&mut self, name: &str) -> u32 {
        if self.is_unfolded {
            return self.paths.intern(name);
        }
        self.path.clear();
        for part in template_path(name) {
            if !self.path.is_empty() {
                self.path.push('/');
            }
            self.path.push_str(part);
        }
        self.paths.intern(&self.path)
    }

    /// Returns the id of the type `name`.
    pub(super) fn intern_type(&mut self, name: &str) -> u32 {
        self.types.intern(name)
    }

    /// Adds a resource to the graph. Resources with the same `path_id` and `type_id` share a node.
    pub(super) fn add_resource(&mut self, id: ResourceId, path_id: u32, type_id: u32) {
        let index = *self
            .node_index
            .entry((path_id, type_id))
            .or_insert_with(|| {
                let name = &self.paths.strings[path_id as usize];
                let type_name = &self.types.strings[type_id as usize];
                self.graph.add(name, type_name, !self.is_unfolded)
            });
        self.graph.members.push((id, index));
        if let Some(node) = self.graph.nodes.get_mut(index as usize) {
            node.resources += 1;
        }
    }

    /// Finishes the graph. If there are too many nodes, merges them by the first of `MERGE_KEYS`
    /// that leaves few enough, and then merges the smallest remaining nodes.
    pub(super) fn finish(self) -> Graph {
        let mut graph = self.graph;
        graph.members.sort_unstable_by_key(|(id, _)| *id);
        if graph.nodes.len() > MAX_NODES {
            let key = MERGE_KEYS.into_iter().find(|key| graph.fits(*key));
            graph.merge(key.unwrap_or(by_type));
        }
        if graph.nodes.len() > MAX_NODES {
            let mut sizes: Vec<u64> = graph.nodes.iter().map(|it| it.resources).collect();
            sizes.sort_unstable_by(|one, other| other.cmp(one));
            let threshold = sizes.get(MAX_NODES - 1).copied().unwrap_or_default();
            graph.merge(|node| {
                if node.resources > threshold {
                    by_type(node)
                } else {
                    MergeKey::default()
                }
            });
        }
        graph
    }
}

/// The name of a merged node, and the type of its resources if they must have the same type.
type MergeKey = (String, Option<Text>);

/// The ways to merge nodes, starting with the one that keeps the most detail.
const MERGE_KEYS: [fn(&Node) -> MergeKey; 3] = [by_module_and_type, by_module, by_type];

/// Merges the instances of a module: `module.app["eu"]` becomes `module.app[*]`.
fn by_module_and_type(node: &Node) -> MergeKey {
    let any_key = |part: &str| without_key(part).map_or(part.to_owned(), |it| format!("{it}[*]"));
    let parts = Vec::from_iter(node.name.split('/').map(any_key));
    (parts.join("/"), Some(node.type_name.clone()))
}

/// Also merges the types of each module. The root keeps its types, because a node with neither a
/// name nor a type would stand for the whole stack.
fn by_module(node: &Node) -> MergeKey {
    let (name, type_name) = by_module_and_type(node);
    (name, type_name.filter(|_| node.name.is_empty()))
}

fn by_type(node: &Node) -> MergeKey {
    (String::new(), Some(node.type_name.clone()))
}

/// Removes the instance key from a segment of a name, such as `module.app["eu"]`. Returns `None` if
/// the segment has no key.
pub(super) fn without_key(part: &str) -> Option<&str> {
    let (block, _) = part.strip_suffix(']')?.split_once('[')?;
    Some(block).filter(|block| !block.is_empty())
}

/// Returns whether the resource `name` is at `place`, which is the name of a folded node.
pub(crate) fn is_in_place(name: &str, place: &str) -> bool {
    let mut parts = template_path(name);
    let matches = |wanted: &str| {
        parts.next().is_some_and(|part| {
            let block = wanted.strip_suffix("[*]");
            part == wanted || (block.is_some() && block == without_key(part))
        })
    };
    place.split('/').all(matches) && parts.next().is_none()
}

/// Iterates over the segments of the resource name `name`, except the last. Numeric segments become
/// `*`, so that all members of a resource group share a path. For example, `web/3/server` yields
/// `["web", "*"]`.
fn template_path(name: &str) -> impl Iterator<Item = &str> {
    let is_number = |part: &str| part.bytes().all(|byte| byte.is_ascii_digit());
    let mut parts = name.split('/');
    parts.next_back();
    parts.map(move |part| if is_number(part) { "*" } else { part })
}

impl Graph {
    fn add(&mut self, name: &str, type_name: &Text, folded: bool) -> u32 {
        self.nodes.push(Node {
            name: name.to_owned(),
            type_name: type_name.clone(),
            folded,
            resources: 0,
        });
        u32::try_from(self.nodes.len() - 1).unwrap_or(u32::MAX)
    }

    /// Returns whether merging by `merge_key` would leave at most `MAX_NODES` nodes.
    fn fits(&self, merge_key: fn(&Node) -> MergeKey) -> bool {
        let mut keys = BTreeSet::new();
        self.nodes.iter().all(|node| {
            keys.insert(merge_key(node));
            keys.len() <= MAX_NODES
        })
    }

    /// Merges the nodes that have the same key.
    fn merge(&mut self, merge_key: impl Fn(&Node) -> MergeKey) {
        let mut by_key: BTreeMap<MergeKey, u32> = BTreeMap::new();
        let mut new_indexes = Vec::with_capacity(self.nodes.len());
        for node in std::mem::take(&mut self.nodes) {
            let index = *by_key
                .entry(merge_key(&node))
                .or_insert_with_key(|(name, _)| self.add(name, &node.type_name, true));
            new_indexes.push(index);
            if let Some(into) = self.nodes.get_mut(index as usize) {
                into.resources += node.resources;
                if into.type_name != node.type_name {
                    into.type_name = "".into();
                }
            }
        }
        for (_, index) in &mut self.members {
            *index = new_indexes
                .get(*index as usize)
                .copied()
                .unwrap_or_default();
        }
    }

    /// Adds graph edges for the dependencies of a batch of resources. `members` is a range of
    /// indexes into `self.members`, and is clamped to its length. `requires` returns a resource's
    /// dependencies.
    pub(super) fn connect<'s>(
        &mut self,
        members: Range<usize>,
        requires: impl Fn(ResourceId) -> &'s [ResourceId],
    ) {
        for (id, from) in self.members.iter().take(members.end).skip(members.start) {
            let required = requires(*id).iter();
            let others = required.filter_map(|id| find_node(&self.members, *id));
            self.edges
                .extend(others.filter(|to| to != from).map(|to| (*from, to)));
        }
    }
}

fn find_node(members: &[(ResourceId, u32)], id: ResourceId) -> Option<u32> {
    // Resources added by one change have consecutive ids, so try the offset from the first id
    // before falling back to a binary search.
    let guess = usize::try_from(id.0.checked_sub(members.first()?.0.0)?).ok()?;
    let index = match members.get(guess) {
        Some((candidate, _)) if *candidate == id => guess,
        _ => members.binary_search_by_key(&id, |(id, _)| *id).ok()?,
    };
    members.get(index).map(|(_, node)| *node)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn add_named(builder: &mut GraphBuilder, id: u64, name: &str, type_name: &str) {
        let (path_id, type_id) = (builder.path(name), builder.intern_type(type_name));
        builder.add_resource(ResourceId(id), path_id, type_id);
    }

    /// Builds a graph from `(name, type)` pairs, with resource ids starting at 1.
    fn build_graph(resources: &[(String, String)]) -> Graph {
        let mut builder = GraphBuilder::new(resources.len());
        for (id, (name, type_name)) in (1..).zip(resources) {
            add_named(&mut builder, id, name, type_name);
        }
        builder.finish()
    }

    #[test]
    fn small_stack_is_not_folded() {
        let mut builder = GraphBuilder::new(3);
        for (id, name) in [(90, "dns"), (7, "net"), (9, "web")] {
            add_named(&mut builder, id, name, "Type");
        }
        let mut graph = builder.finish();
        graph.connect(0..10, |id| match id.0 {
            90 => &[ResourceId(9), ResourceId(8), ResourceId(1)],
            9 => &[ResourceId(7), ResourceId(7)],
            _ => &[],
        });
        assert_eq!(graph.edges, [(0, 2), (2, 1)].into());
        let names: Vec<&str> = graph.nodes.iter().map(|node| &*node.name).collect();
        assert_eq!(names, ["dns", "net", "web"]);
    }

    #[test]
    fn group_members_share_a_node() {
        let member = |it| ["Port", "Server"].map(|of| (format!("web/{it}/{of}"), of.to_owned()));
        let mut graph = build_graph(&(0..500).flat_map(member).collect::<Vec<_>>());
        graph.connect(0..1000, |_| &[ResourceId(1)]);
        let nodes = graph.nodes.iter();
        let nodes: Vec<(&str, &str, u64)> = nodes
            .map(|node| (&*node.name, &*node.type_name, node.resources))
            .collect();
        assert_eq!(nodes, [("web/*", "Port", 500), ("web/*", "Server", 500)]);
        assert_eq!(graph.edges, [(1, 0)].into());
    }

    #[test]
    fn many_instances_of_a_module_share_its_nodes() {
        let instance = |it| ["a", "b"].map(|of| (format!("module.m[{it}]/{of}.x"), of.to_owned()));
        let graph = build_graph(&(0..100).flat_map(instance).collect::<Vec<_>>());
        let nodes = Vec::from_iter(graph.nodes.iter().map(|it| (&*it.name, &*it.type_name)));
        assert_eq!(nodes, [("module.m[*]", "a"), ("module.m[*]", "b")]);
        assert!(is_in_place("module.m[7]/a.x", "module.m[*]"));
        assert!(is_in_place("module.m[7]/a.x", "module.m[7]"));
        for other in [
            "module.m/a.x",
            "module.n[7]/a.x",
            "module.m[7]/module.n/a.x",
        ] {
            assert!(!is_in_place(other, "module.m[*]"), "{other}");
        }
    }

    #[test]
    fn many_modules_merge_their_types_but_stay_apart() {
        let module = |it| ["a", "b"].map(|of| (format!("module.m{it}/{of}.x"), of.to_owned()));
        let graph = build_graph(&(0..100).flat_map(module).collect::<Vec<_>>());
        assert_eq!(graph.nodes.len(), 100);
        let first = &graph.nodes[0];
        assert_eq!((&*first.name, &*first.type_name), ("module.m0", ""));
    }

    #[test]
    fn node_count_is_limited_for_many_types_and_paths() {
        let resources = (0..1000).map(|it| (format!("part{it}/a"), format!("Type{}", it % 400)));
        let graph = build_graph(&resources.collect::<Vec<_>>());
        assert!(graph.nodes.len() <= MAX_NODES, "{}", graph.nodes.len());
        let total: u64 = graph.nodes.iter().map(|node| node.resources).sum();
        assert_eq!(total, 1000);
    }
}
