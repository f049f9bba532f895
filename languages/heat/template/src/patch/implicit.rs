//! Finds the implicit dependencies of the resources that a patch compiles. To avoid scanning the
//! whole stack, only stored resources that are close to them in the dependency graph are
//! considered.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

use anneal_definition::order::dependency_names;
use anneal_definition::{CompiledResource, body};

use super::PatchedStack;
use super::cycle::Edges;
use crate::implicit::{Bodies, LimitExceeded, Resource, add_dependencies};
use crate::tree::NodeRef;

/// Maximum number of dependents to examine per referenced resource. For example, when a patch adds
/// a port, at most this many dependents of the port's network are searched for subnets.
const MAX_CANDIDATES: usize = 1_000;

/// Adds implicit dependencies to the compiled resources, skipping those that already exist or would
/// close a cycle.
pub(super) fn add(
    stack: &PatchedStack<'_>,
    resources: &mut [CompiledResource],
    removed: &BTreeMap<&str, NodeRef<'_>>,
) -> Result<(), LimitExceeded> {
    let found = find(stack, resources, removed)?;
    add_dependencies(resources, found);
    Ok(())
}

/// Returns the implicit dependencies as `(dependent index, dependency name)` pairs.
fn find(
    stack: &PatchedStack<'_>,
    resources: &[CompiledResource],
    removed: &BTreeMap<&str, NodeRef<'_>>,
) -> Result<Vec<(usize, String)>, LimitExceeded> {
    let (rules, view) = (&stack.rules, stack.input.view);
    let compiled: BTreeMap<&str, usize> = (0..)
        .zip(resources.iter())
        .map(|(at, resource)| (resource.name.as_str(), at))
        .collect();
    let bodies = |name: &str| match compiled.get(name) {
        Some(at) => {
            let definition = resources[*at].definition.as_ref()?;
            Some(Cow::Borrowed(definition.body.as_slice()))
        }
        None if removed.contains_key(name) => None,
        None => view.body_of(name).map(Cow::Owned),
    };
    let all = || {
        let resources = (0..).zip(resources.iter());
        resources.filter_map(|(at, it)| Some(Resource::new(at, it.definition.as_ref()?)))
    };
    let after = || all().filter(|resource| rules.can_be_dependent(resource.type_name));
    if after().next().is_none() {
        return Ok(Vec::new());
    }
    let candidates = Candidates::of(stack, after(), &bodies, |at| &resources[at].name);
    let candidates: Vec<(String, String, Vec<u8>)> = candidates
        .names
        .into_iter()
        .filter(|name| {
            !compiled.contains_key(name.as_str()) && !removed.contains_key(name.as_str())
        })
        .filter_map(|name| {
            let type_name = view.type_of(&name)?;
            let body = rules
                .can_be_dependency(&type_name)
                .then(|| view.body_of(&name))??;
            Some((name, type_name, body))
        })
        .collect();
    let stored = (resources.len()..)
        .zip(&candidates)
        .map(|(number, (_, type_name, body))| Resource {
            number,
            type_name,
            body,
        });
    let limit = stack.scope.limits.unwritten_dependencies;
    let pairs = rules.pairs(after(), all().chain(stored), &bodies, limit);
    let pairs = pairs.map_err(|exceeded| LimitExceeded {
        // An index past the end of `resources` denotes an existing resource that is not part of the
        // patch. Such a resource has no source position, so report the error at the last compiled
        // resource instead.
        resource: exceeded.resource.min(resources.len() - 1),
        ..exceeded
    })?;
    let mut edges = Edges::new(resources, removed, view);
    let mut found = Vec::new();
    for (after, first) in pairs {
        let first = match candidates.get(first.wrapping_sub(resources.len())) {
            Some((name, _, _)) => name,
            None => &resources[first].name,
        };
        let written = resources[after]
            .definition
            .iter()
            .flat_map(dependency_names);
        let is_written = written.into_iter().any(|name| name == first);
        if !is_written && edges.add_acyclic(&resources[after].name, first) {
            found.push((after, first.clone()));
        }
    }
    Ok(found)
}

/// The stored resources that are candidates for implicit dependencies.
struct Candidates<'x> {
    stack: &'x PatchedStack<'x>,
    names: BTreeSet<String>,
}

impl<'x> Candidates<'x> {
    /// Collects the stored resources that could be implicit dependencies of the resources in
    /// `after`, without scanning the whole stack.
    ///
    /// A resource's candidates are its existing dependencies, plus the resources that share a
    /// reference with it. For example, a port and a subnet may both reference the same network.
    fn of<'r>(
        stack: &'x PatchedStack<'x>,
        after: impl Iterator<Item = Resource<'r>>,
        bodies: &Bodies<'_>,
        name: impl Fn(usize) -> &'r String,
    ) -> Self {
        let mut candidates = Self {
            stack,
            names: BTreeSet::new(),
        };
        let mut referred = BTreeSet::new();
        for resource in after {
            let depended = stack.input.view.dependencies_of(name(resource.number));
            candidates.names.extend(depended);
            let values = stack.rules.compared_values(resource, bodies);
            referred.extend(
                values
                    .iter()
                    .filter_map(|value| body::referenced_resource_in(value)),
            );
        }
        for name in referred {
            candidates.add_users(name);
        }
        candidates
    }

    /// Adds up to [`MAX_CANDIDATES`] direct and indirect dependents of `name` to the set. The
    /// search stops at depth `max_hops`, because no implicit dependency rule reaches further.
    fn add_users(&mut self, name: String) {
        let mut left = MAX_CANDIDATES;
        let mut last = vec![name];
        for _ in 0..self.stack.rules.max_hops() {
            let mut users = Vec::new();
            for name in &last {
                let more = self.stack.input.view.dependents_of(name);
                if more.len() > left {
                    return;
                }
                left -= more.len();
                users.extend(more);
            }
            self.names.extend(users.iter().cloned());
            last = users;
        }
    }
}
