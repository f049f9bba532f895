//! Orders the resources that a change can affect, so that each is planned after its dependencies.

use std::collections::{HashMap, HashSet};

use crate::submission::StackReader as _;
use anneal_statemachine::id::Text;

use super::Planner;

/// A resource that a change can affect.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Affected {
    pub(super) name: Text,
    /// The resources that depend directly on this resource after the change.
    pub(super) dependents: Vec<Text>,
}

impl Planner<'_> {
    /// Maps each resource to its direct dependents among the definitions that the change sets.
    pub(in crate::preview) fn declared_dependents(&self) -> HashMap<&Text, Vec<&Text>> {
        let mut declared: HashMap<&Text, Vec<&Text>> = HashMap::new();
        for name in &self.order {
            let Some(definition) = self.declared(name) else {
                continue;
            };
            let referenced = definition.references.iter().map(|it| &it.resource);
            for required in definition.depends_on.iter().chain(referenced) {
                declared.entry(required).or_default().push(name);
            }
        }
        declared
    }

    /// Returns `seeds` and their transitive dependents in the dependency order of the new revision.
    pub(super) fn affected_in_order(&self, seeds: &[Text]) -> Vec<Affected> {
        let Some(stack) = self.stack() else {
            // For a new stack, `seeds` already lists every resource in dependency order.
            let alone = |name: &Text| Affected {
                name: name.clone(),
                dependents: Vec::new(),
            };
            return seeds.iter().map(alone).collect();
        };
        let declared = self.declared_dependents();
        let removed: HashSet<&Text> = self.remove.iter().collect();
        topological_order(seeds, |name| {
            let mut dependents = self.replica.dependents(stack, name);
            // A stored dependent that the change redefines or removes may no longer depend on
            // `name`. Drop all such resources, then add those whose new definitions do depend on
            // `name`.
            dependents.retain(|it| !self.set.contains_key(it) && !removed.contains(it));
            dependents.extend(declared.get(name).into_iter().flatten().copied().cloned());
            dependents
        })
    }
}

/// Returns the resources reachable from `seeds`, each before its dependents. The search is
/// iterative, because a dependency chain can be as long as the stack is large.
fn topological_order(seeds: &[Text], dependents_of: impl Fn(&Text) -> Vec<Text>) -> Vec<Affected> {
    let mut visited = HashSet::new();
    let mut finished = Vec::new();
    // The current search path, with the position of the next dependent to visit.
    let mut path: Vec<(Affected, usize)> = Vec::new();
    let mut seeds = seeds.iter().rev().cloned();
    loop {
        let next = match path.last_mut() {
            Some((affected, position)) => {
                *position += 1;
                affected.dependents.get(*position - 1).cloned()
            }
            None => seeds.next(),
        };
        match next {
            Some(name) if visited.insert(name.clone()) => {
                let dependents = dependents_of(&name);
                path.push((Affected { name, dependents }, 0));
            }
            Some(_) => {}
            None => match path.pop() {
                Some((affected, _)) => finished.push(affected),
                None => break,
            },
        }
    }
    finished.reverse();
    finished
}

/// Keeps only the resources that match `is_target` or have a transitive dependent that does.
pub(super) fn leading_to(
    mut ordered: Vec<Affected>,
    is_target: impl Fn(&Text) -> bool,
) -> Vec<Affected> {
    let mut relevant = HashSet::new();
    for Affected { name, dependents } in ordered.iter().rev() {
        if is_target(name) || dependents.iter().any(|it| relevant.contains(it)) {
            relevant.insert(name.clone());
        }
    }
    ordered.retain(|it| relevant.contains(&it.name));
    ordered
}

#[cfg(test)]
mod tests {
    use super::*;

    fn order(seeds: &[&str], edges: &[(&str, &str)]) -> Vec<Affected> {
        let seeds: Vec<Text> = seeds.iter().map(|it| (*it).into()).collect();
        topological_order(&seeds, |name| {
            let outgoing = edges.iter().filter(|(from, _)| **from == **name);
            outgoing.map(|(_, to)| (*to).into()).collect()
        })
    }

    fn names(ordered: &[Affected]) -> Vec<&str> {
        ordered.iter().map(|it| &*it.name).collect()
    }

    #[test]
    fn resource_follows_its_longest_dependency_path() {
        let edges = [("a", "z"), ("a", "b"), ("b", "z"), ("b", "c"), ("c", "z")];
        assert_eq!(names(&order(&["z", "a"], &edges)), ["a", "b", "c", "z"]);
    }

    #[test]
    fn resources_that_cannot_reach_a_target_are_dropped() {
        let ordered = order(&["a", "x"], &[("a", "b"), ("b", "c"), ("a", "y")]);
        let relevant = leading_to(ordered, |name| **name == *"b");
        assert_eq!(names(&relevant), ["a", "b"]);
    }
}
