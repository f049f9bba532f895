//! Detects whether a patch would create a dependency cycle, including cycles through resources that
//! the patch does not change.
//!
//! Only new edges are checked. The search runs from both ends of an edge, so its cost is bounded by
//! the side that reaches fewer resources.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use anneal_definition::order::{dependency_names, report_cycle};
use anneal_definition::problem::{Collector, SourceId};
use anneal_definition::{CompiledResource, Position, StackView};

use crate::tree::NodeRef;

/// Checks each dependency that the patch adds, and reports the first cycle found.
pub(super) fn find(
    resources: &[CompiledResource],
    removed: &BTreeMap<&str, NodeRef<'_>>,
    view: &dyn StackView,
    position: &impl Fn(&str) -> Position,
    source: SourceId,
    collector: &mut Collector,
) {
    let edges = Edges::new(resources, removed, view);
    for (name, needs) in &edges.needs {
        let old: BTreeSet<String> = view.dependencies_of(name).into_iter().collect();
        for needed in needs.iter().filter(|needed| !old.contains(**needed)) {
            if let Some(cycle) = edges.find_path(name, needed) {
                let mut names: Vec<&str> = vec![name];
                names.extend(cycle.iter().map(String::as_str));
                report_cycle(&names, position(name), source, collector);
                return;
            }
        }
    }
}

/// The dependency edges of the patched stack.
pub(super) struct Edges<'x> {
    /// The dependencies of each compiled resource.
    needs: BTreeMap<&'x str, BTreeSet<&'x str>>,
    /// The reverse index of `needs`.
    needed_by: BTreeMap<&'x str, Vec<&'x str>>,
    removed: &'x BTreeMap<&'x str, NodeRef<'x>>,
    view: &'x dyn StackView,
}

impl<'x> Edges<'x> {
    pub(super) fn new(
        resources: &'x [CompiledResource],
        removed: &'x BTreeMap<&'x str, NodeRef<'x>>,
        view: &'x dyn StackView,
    ) -> Self {
        let mut needs = BTreeMap::new();
        let mut needed_by: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
        for resource in resources {
            let own: BTreeSet<&str> = resource
                .definition
                .iter()
                .flat_map(dependency_names)
                .collect();
            for needed in &own {
                needed_by.entry(needed).or_default().push(&resource.name);
            }
            needs.insert(resource.name.as_str(), own);
        }
        Self {
            needs,
            needed_by,
            removed,
            view,
        }
    }

    fn needs_of(&self, name: &str) -> Vec<String> {
        match self.needs.get(name) {
            Some(needs) => needs.iter().map(|needed| (*needed).to_owned()).collect(),
            None => self.view.dependencies_of(name),
        }
    }

    fn users_of(&self, name: &str) -> Vec<String> {
        let mut users = self.view.dependents_of(name);
        users.retain(|user| {
            !self.needs.contains_key(user.as_str()) && !self.removed.contains_key(user.as_str())
        });
        users.extend(
            self.needed_by
                .get(name)
                .into_iter()
                .flatten()
                .map(|user| (*user).to_owned()),
        );
        users
    }

    /// Adds a dependency to a compiled resource unless the edge would close a cycle. Returns
    /// whether the edge was added.
    pub(super) fn add_acyclic(&mut self, name: &'x str, needed: &'x str) -> bool {
        let open = self.find_path(name, needed).is_none();
        if open {
            self.needs.entry(name).or_default().insert(needed);
            self.needed_by.entry(needed).or_default().push(name);
        }
        open
    }

    /// Returns a dependency path from `from` to `to`, including both ends.
    fn find_path(&self, to: &str, from: &str) -> Option<Vec<String>> {
        let mut down = SearchFrontier::starting(from);
        let mut up = SearchFrontier::starting(to);
        loop {
            let meeting = down.step(|name| self.needs_of(name), &up)?;
            if let Some(meeting) = meeting.or(up.step(|name| self.users_of(name), &down)?) {
                let mut path = down.path_from(&meeting);
                path.reverse();
                path.extend(up.path_from(&meeting).into_iter().skip(1));
                return Some(path);
            }
        }
    }
}

/// The state of one direction of a bidirectional search.
struct SearchFrontier {
    /// The predecessor of each visited resource. The start is its own predecessor.
    came_from: BTreeMap<String, String>,
    open: VecDeque<String>,
}

impl SearchFrontier {
    fn starting(name: &str) -> Self {
        Self {
            came_from: BTreeMap::from([(name.to_owned(), name.to_owned())]),
            open: VecDeque::from([name.to_owned()]),
        }
    }

    /// Advances this half of the bidirectional search by visiting the neighbours of the next
    /// resource. Returns `None` if no resources remain, `Some(Some(name))` if `other` has also
    /// reached `name`, and `Some(None)` if the search must continue.
    fn step(
        &mut self,
        neighbours: impl Fn(&str) -> Vec<String>,
        other: &Self,
    ) -> Option<Option<String>> {
        let at = self.open.pop_front()?;
        if other.came_from.contains_key(&at) {
            return Some(Some(at));
        }
        for next in neighbours(&at) {
            if !self.came_from.contains_key(&next) {
                self.came_from.insert(next.clone(), at.clone());
                self.open.push_back(next);
            }
        }
        Some(None)
    }

    /// Returns the path from `name` back to the resource at which this half of the bidirectional
    /// search started.
    fn path_from(&self, name: &str) -> Vec<String> {
        let mut path = vec![name.to_owned()];
        let mut at = name;
        while let Some(before) = self.came_from.get(at).filter(|before| *before != at) {
            path.push(before.clone());
            at = before;
        }
        path
    }
}
