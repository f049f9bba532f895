//! What is one node: each resource as long as they fit a screen, else all of one type in one place of the template. Pure.

use std::{
    collections::{BTreeMap, BTreeSet, HashMap},
    ops::Range,
};

use anneal_statemachine::id::{ResourceId, Text};

/// So many nodes a person can take in.
const NODES: usize = 120;

/// Takes in the resources of a stack: first their names, then their types.
pub(super) struct Folds {
    /// Each resource is a node.
    is_plain: bool,
    graph: Graph,
    /// Places in the template; of a plain graph, the names of resources.
    places: Numbered,
    types: Numbered,
    /// By the numbers of place and type.
    known: BTreeMap<(u32, u32), u32>,
    /// Of the resource at hand: one buffer for all of them.
    place: String,
}

/// Few texts that come again and again, each with a number.
#[derive(Default)]
struct Numbered {
    texts: Vec<Text>,
    numbers: BTreeMap<Text, u32>,
}

impl Numbered {
    fn of(&mut self, text: &str) -> u32 {
        if let Some(number) = self.numbers.get(text) {
            return *number;
        }
        let number = u32::try_from(self.texts.len()).unwrap_or(u32::MAX);
        let text = Text::from(text);
        self.texts.push(text.clone());
        self.numbers.insert(text, number);
        number
    }
}

#[derive(Clone, Debug, PartialEq)]
pub(super) struct Node {
    /// Of the resource; of a folded node the place in the template, which is empty for the template itself.
    pub(super) name: String,
    /// Empty: of several.
    pub(super) type_name: Text,
    pub(super) folded: bool,
    resources: u64,
}

/// Nodes, and which requires which, by their places in the list.
#[derive(Default)]
pub(super) struct Graph {
    pub(super) nodes: Vec<Node>,
    pub(super) edges: BTreeSet<(u32, u32)>,
    /// Each resource with its node, in the order of ids.
    pub(super) members: Vec<(ResourceId, u32)>,
}

impl Folds {
    pub(super) fn new(total: usize) -> Self {
        Self {
            is_plain: total <= NODES,
            graph: Graph {
                members: Vec::with_capacity(total),
                ..Graph::default()
            },
            places: Numbered::default(),
            types: Numbered::default(),
            known: BTreeMap::new(),
            // Some processors are slow to compare the empty text of a buffer that has no memory.
            place: String::with_capacity(64),
        }
    }

    /// Whether each resource is a node, in the order in which they are taken.
    pub(super) fn is_plain(&self) -> bool {
        self.is_plain
    }

    /// The number of the place where a resource stands.
    pub(super) fn place(&mut self, name: &str) -> u32 {
        if self.is_plain {
            return self.places.of(name);
        }
        self.place.clear();
        for part in place_of(name) {
            if !self.place.is_empty() {
                self.place.push('/');
            }
            self.place.push_str(part);
        }
        self.places.of(&self.place)
    }

    /// The number of a type.
    pub(super) fn of_type(&mut self, name: &str) -> u32 {
        self.types.of(name)
    }

    /// Takes a resource in, by those two numbers.
    pub(super) fn take(&mut self, id: ResourceId, place: u32, of_type: u32) {
        let at = *self.known.entry((place, of_type)).or_insert_with(|| {
            let name = &self.places.texts[place as usize];
            let type_name = &self.types.texts[of_type as usize];
            self.graph.add(name, type_name, !self.is_plain)
        });
        self.graph.members.push((id, at));
        if let Some(node) = self.graph.nodes.get_mut(at as usize) {
            node.resources += 1;
        }
    }

    /// The nodes. If there are still too many, those of one type are one, and at last all that are left.
    pub(super) fn fold(self) -> Graph {
        let mut graph = self.graph;
        graph.members.sort_unstable_by_key(|(id, _)| *id);
        if graph.nodes.len() > NODES {
            graph.merge(|node| node.type_name.to_string());
        }
        if graph.nodes.len() > NODES {
            let mut sizes: Vec<u64> = graph.nodes.iter().map(|it| it.resources).collect();
            sizes.sort_unstable_by(|one, other| other.cmp(one));
            let least = sizes.get(NODES - 1).copied().unwrap_or_default();
            graph.merge(|node| match node.resources > least {
                true => node.type_name.to_string(),
                false => String::new(),
            });
        }
        graph
    }
}

/// The parts of the path where a resource is declared in the template: the members of a group are all in one place, `*`.
pub(crate) fn place_of(name: &str) -> impl Iterator<Item = &str> {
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

    /// Makes one node of all that are alike.
    fn merge(&mut self, alike: impl Fn(&Node) -> String) {
        let mut known: HashMap<String, u32> = HashMap::new();
        let mut moved = Vec::with_capacity(self.nodes.len());
        for node in std::mem::take(&mut self.nodes) {
            let at = *known
                .entry(alike(&node))
                .or_insert_with_key(|key| self.add("", &key.as_str().into(), true));
            moved.push(at);
            if let Some(into) = self.nodes.get_mut(at as usize) {
                into.resources += node.resources;
            }
        }
        for (_, at) in &mut self.members {
            *at = moved.get(*at as usize).copied().unwrap_or_default();
        }
    }

    /// Adds the edges of these members, as far as there are so many.
    pub(super) fn connect<'s>(
        &mut self,
        members: Range<usize>,
        requires: impl Fn(ResourceId) -> &'s [ResourceId],
    ) {
        for (id, from) in self.members.iter().take(members.end).skip(members.start) {
            let required = requires(*id).iter();
            let others = required.filter_map(|id| node_among(&self.members, *id));
            self.edges
                .extend(others.filter(|to| to != from).map(|to| (*from, to)));
        }
    }
}

fn node_among(members: &[(ResourceId, u32)], id: ResourceId) -> Option<u32> {
    // Ids that one change gave out follow each other, which mostly spares the search.
    let guess = usize::try_from(id.0.checked_sub(members.first()?.0.0)?).ok()?;
    let at = match members.get(guess) {
        Some((there, _)) if *there == id => guess,
        _ => members.binary_search_by_key(&id, |(id, _)| *id).ok()?,
    };
    members.get(at).map(|(_, node)| *node)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn take(folds: &mut Folds, id: u64, name: &str, type_name: &str) {
        let (place, of_type) = (folds.place(name), folds.of_type(type_name));
        folds.take(ResourceId(id), place, of_type);
    }

    /// Resources by name and type, with ids from 1 on.
    fn folded(resources: &[(String, String)]) -> Graph {
        let mut folds = Folds::new(resources.len());
        for (id, (name, type_name)) in (1..).zip(resources) {
            take(&mut folds, id, name, type_name);
        }
        folds.fold()
    }

    #[test]
    fn a_small_stack_is_shown_as_it_is_whatever_its_ids() {
        let mut folds = Folds::new(3);
        for (id, name) in [(90, "dns"), (7, "net"), (9, "web")] {
            take(&mut folds, id, name, "Type");
        }
        let mut graph = folds.fold();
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
    fn the_members_of_a_group_are_one_node() {
        let member = |it| ["Port", "Server"].map(|of| (format!("web/{it}/{of}"), of.to_owned()));
        let mut graph = folded(&(0..500).flat_map(member).collect::<Vec<_>>());
        graph.connect(0..1000, |_| &[ResourceId(1)]);
        let nodes = graph.nodes.iter();
        let nodes: Vec<(&str, &str, u64)> = nodes
            .map(|node| (&*node.name, &*node.type_name, node.resources))
            .collect();
        assert_eq!(nodes, [("web/*", "Port", 500), ("web/*", "Server", 500)]);
        assert_eq!(graph.edges, [(1, 0)].into());
    }

    #[test]
    fn however_many_types_and_places_there_are_they_fit() {
        let resources = (0..1000).map(|it| (format!("part{it}/a"), format!("Type{}", it % 400)));
        let graph = folded(&resources.collect::<Vec<_>>());
        assert!(graph.nodes.len() <= NODES, "{}", graph.nodes.len());
        let total: u64 = graph.nodes.iter().map(|node| node.resources).sum();
        assert_eq!(total, 1000);
    }
}
