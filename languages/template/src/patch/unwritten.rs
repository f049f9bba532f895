//! What comes before the compiled resources without being referred to, as far as it can be found near them: the stack is not
//! walked.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

use anneal_definition::order::needed;
use anneal_definition::{CompiledResource, body};

use super::Stack;
use super::circle::Edges;
use crate::tree::NodeRef;
use crate::unwritten::{Bodies, Resource, TooMuch, depend};

/// How many stored resources are looked at that refer to the same as a compiled one.
const NEAR: usize = 1_000;

/// Lets the compiled resources depend on what comes first, unless they do already, or that would close a circle.
pub(super) fn add(
    stack: &Stack<'_>,
    resources: &mut [CompiledResource],
    removed: &BTreeMap<&str, NodeRef<'_>>,
) -> Result<(), TooMuch> {
    let found = find(stack, resources, removed)?;
    depend(resources, found);
    Ok(())
}

/// What comes first, by the place of what it comes before.
fn find(
    stack: &Stack<'_>,
    resources: &[CompiledResource],
    removed: &BTreeMap<&str, NodeRef<'_>>,
) -> Result<Vec<(usize, String)>, TooMuch> {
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
    let after = || all().filter(|resource| rules.has_after(resource.type_name));
    if after().next().is_none() {
        return Ok(Vec::new());
    }
    let near = Near::of(stack, after(), &bodies, |at| &resources[at].name);
    let near: Vec<(String, String, Vec<u8>)> = near
        .names
        .into_iter()
        .filter(|name| {
            !compiled.contains_key(name.as_str()) && !removed.contains_key(name.as_str())
        })
        .filter_map(|name| {
            let type_name = view.type_of(&name)?;
            let body = rules.has_first(&type_name).then(|| view.body_of(&name))??;
            Some((name, type_name, body))
        })
        .collect();
    let stored = (resources.len()..)
        .zip(&near)
        .map(|(number, (_, type_name, body))| Resource {
            number,
            type_name,
            body,
        });
    let most = stack.scope.limits.unwritten_dependencies;
    let pairs = rules.pairs(after(), all().chain(stored), &bodies, most);
    let pairs = pairs.map_err(|much| TooMuch {
        // A stored one has no place in the document.
        resource: much.resource.min(resources.len() - 1),
        ..much
    })?;
    let mut edges = Edges::new(resources, removed, view);
    let mut found = Vec::new();
    for (after, first) in pairs {
        let first = match near.get(first.wrapping_sub(resources.len())) {
            Some((name, _, _)) => name,
            None => &resources[first].name,
        };
        let written = resources[after].definition.iter().flat_map(needed);
        let is_written = written.into_iter().any(|name| name == first);
        if !is_written && edges.add_where_open(&resources[after].name, first) {
            found.push((after, first.clone()));
        }
    }
    Ok(found)
}

/// Stored resources among which those that come first are looked for.
struct Near<'x> {
    stack: &'x Stack<'x>,
    names: BTreeSet<String>,
}

impl<'x> Near<'x> {
    /// What these depend on already, and what refers to the same as they do.
    fn of<'r>(
        stack: &'x Stack<'x>,
        after: impl Iterator<Item = Resource<'r>>,
        bodies: &Bodies<'_>,
        name: impl Fn(usize) -> &'r String,
    ) -> Self {
        let mut near = Self {
            stack,
            names: BTreeSet::new(),
        };
        let mut referred = BTreeSet::new();
        for resource in after {
            let depended = stack.input.view.dependencies_of(name(resource.number));
            near.names.extend(depended);
            let said = stack.rules.said(resource, bodies);
            referred.extend(said.iter().filter_map(|value| body::referred_in(value)));
        }
        for name in referred {
            near.add_users(name);
        }
        near
    }

    /// What refers to a resource, and what refers to that in turn, until it is too much.
    fn add_users(&mut self, name: String) {
        let mut left = NEAR;
        let mut last = vec![name];
        for _ in 0..self.stack.rules.farthest() {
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
