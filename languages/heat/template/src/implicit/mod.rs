//! Finds implicit dependencies: cases where a resource must wait for another resource that it does
//! not reference.
//!
//! Each resource type declares rules ([`ComesAfter`](crate::ComesAfter)) that name a pair of
//! properties to compare. Two resources get a dependency if those properties match. This module
//! knows no specific resource types.

mod selector;

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

use anneal_definition::lookup::LookupTable;
use anneal_definition::order::{build_graph, by_name, dependency_names};
use anneal_definition::{Catalog, CompiledResource, Definition, Limits, TypeSchema};

use selector::PropertySelector;

pub(crate) use selector::Bodies;

/// Estimated memory usage of a dependency in bytes, excluding its name.
const DEPENDENCY_BYTES: usize = 64;

/// The implicit dependency rules of a set of resource types.
#[derive(Debug, Default)]
pub(crate) struct ImplicitRules {
    /// The properties to compare on resources that must wait, by resource type.
    ///
    /// A rule such as "a port waits for the subnets of its network" is stored in two halves. The
    /// port's network property is stored here, and the subnet's network property in `first`. Each
    /// half is a `(property, id)` pair, and matching halves share an id.
    after: BTreeMap<String, Vec<(PropertySelector, usize)>>,
    /// The properties to compare on resources that must be created first, by resource type. See
    /// `after` for an example.
    first: BTreeMap<String, Vec<(PropertySelector, usize)>>,
}

/// The data about a resource that is needed to evaluate implicit dependency rules.
#[derive(Clone, Copy)]
pub(crate) struct Resource<'x> {
    /// The index that identifies the resource in the result.
    pub(crate) number: usize,
    pub(crate) type_name: &'x str,
    pub(crate) body: &'x [u8],
}

impl<'x> Resource<'x> {
    pub(crate) fn new(number: usize, definition: &'x Definition) -> Self {
        Self {
            number,
            type_name: &definition.type_name,
            body: &definition.body,
        }
    }
}

/// The indices of a dependent and its dependency.
pub(crate) type Pair = (usize, usize);

/// The search for implicit dependencies exceeded a limit.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct LimitExceeded {
    /// The index of the resource at which the limit was exceeded.
    pub(crate) resource: usize,
    pub(crate) message: String,
}

impl ImplicitRules {
    /// Collects the implicit dependency rules that the schemas in `types` declare.
    pub(crate) fn of<'x>(types: impl IntoIterator<Item = (&'x str, &'x TypeSchema)>) -> Self {
        let mut rules = Self::default();
        let mut numbers = BTreeMap::new();
        for (type_name, schema) in types {
            for rule in &schema.comes_after {
                let next = numbers.len();
                let first = (&rule.type_name, &rule.others);
                let number = *numbers.entry(first).or_insert(next);
                if number == next {
                    let selectors = rules.first.entry(rule.type_name.clone()).or_default();
                    selectors.push((PropertySelector::parse(&rule.others), number));
                }
                let selectors = rules.after.entry(type_name.to_owned()).or_default();
                selectors.push((PropertySelector::parse(&rule.own), number));
            }
        }
        rules
    }

    /// Collects the rules of all types in the catalog.
    pub(crate) fn of_all(catalog: &dyn Catalog) -> Self {
        let types = catalog.type_names();
        Self::of(types.filter_map(|name| Some((name, catalog.resource_type(name)?))))
    }

    /// Returns `true` if there are no rules.
    pub(crate) fn is_empty(&self) -> bool {
        self.after.is_empty()
    }

    /// Returns whether a resource of this type can have implicit dependencies.
    pub(crate) fn can_be_dependent(&self, type_name: &str) -> bool {
        self.after.contains_key(type_name)
    }

    /// Returns whether a resource of this type can be an implicit dependency.
    pub(crate) fn can_be_dependency(&self, type_name: &str) -> bool {
        self.first.contains_key(type_name)
    }

    /// Returns the maximum number of resources that a property path in `first` visits. For example,
    /// `a.b` visits a single resource, whereas `a>b` follows the reference in `a` and visits two.
    pub(crate) fn max_hops(&self) -> usize {
        let selectors = self.first.values().flatten();
        selectors
            .map(|(selector, _)| selector.hop_count())
            .max()
            .unwrap_or(0)
    }

    /// Returns the values used to look up the implicit dependencies of `resource`. For example, a
    /// port waits for the subnets of its network, so the result contains the port's network.
    pub(crate) fn compared_values(
        &self,
        resource: Resource<'_>,
        bodies: &Bodies<'_>,
    ) -> BTreeSet<String> {
        let selectors = self.after.get(resource.type_name).into_iter().flatten();
        selectors
            .flat_map(|(selector, _)| selector.select(resource.body, bodies).values)
            .collect()
    }

    /// Returns the values that another resource must match to depend implicitly on `resource`, with
    /// a separate set for each rule. For example, a subnet yields its network, because ports on
    /// that network wait for the subnet.
    pub(crate) fn offered_values(
        &self,
        resource: Resource<'_>,
        bodies: &Bodies<'_>,
    ) -> Vec<BTreeSet<String>> {
        let selectors = self.first.get(resource.type_name).into_iter().flatten();
        selectors
            .map(|(selector, _)| selector.select(resource.body, bodies).values)
            .collect()
    }

    /// Finds implicit dependencies of the resources in `after` on the resources in `first`. Returns
    /// sorted, deduplicated `(dependent, dependency)` pairs, or an error after `limit` steps.
    pub(crate) fn pairs<'x>(
        &self,
        after: impl Iterator<Item = Resource<'x>>,
        first: impl Iterator<Item = Resource<'x>>,
        bodies: &Bodies<'_>,
        limit: usize,
    ) -> Result<Vec<Pair>, LimitExceeded> {
        let mut steps = 0;
        let mut count = |resource: usize, more: usize| {
            steps += more;
            if steps <= limit {
                return Ok(());
            }
            let message = format!(
                "finding implicit dependencies takes more than {limit} steps; the limit was \
                 reached at this resource"
            );
            Err(LimitExceeded { resource, message })
        };
        let mut index: LookupTable<(usize, String), Vec<usize>> = LookupTable::with_capacity(0);
        for resource in first {
            for (selector, number) in self.first.get(resource.type_name).into_iter().flatten() {
                let selected = selector.select(resource.body, bodies);
                count(resource.number, selected.steps)?;
                for value in selected.values {
                    index.get_or_default((*number, value)).push(resource.number);
                }
            }
        }
        let mut pairs = Vec::new();
        for resource in after {
            for (selector, number) in self.after.get(resource.type_name).into_iter().flatten() {
                let selected = selector.select(resource.body, bodies);
                count(resource.number, selected.steps)?;
                for value in selected.values {
                    let found = index.get(&(*number, value)).map_or(&[][..], Vec::as_slice);
                    count(resource.number, 1 + found.len())?;
                    let others = found.iter().filter(|first| **first != resource.number);
                    pairs.extend(others.map(|first| (resource.number, *first)));
                }
            }
        }
        pairs.sort_unstable();
        pairs.dedup();
        Ok(pairs)
    }
}

/// Adds implicit dependencies to all resources, skipping those that already exist or would close a
/// cycle. Returns the number of dependencies that would have closed a cycle.
pub(crate) fn add(
    resources: &mut [CompiledResource],
    rules: &ImplicitRules,
    limits: &Limits,
) -> Result<usize, LimitExceeded> {
    let by_name = by_name(resources);
    let ranks: LookupTable<&str, usize> = by_name
        .iter()
        .enumerate()
        .map(|(rank, at)| (resources[*at].name.as_str(), rank))
        .collect();
    let ranked = |rank: usize| resources[by_name[rank]].definition.as_ref();
    let all = || (0..by_name.len()).filter_map(|rank| Some(Resource::new(rank, ranked(rank)?)));
    let bodies = |name: &str| {
        let definition = ranked(*ranks.get(name)?)?;
        Some(Cow::Borrowed(definition.body.as_slice()))
    };
    let at = |exceeded: LimitExceeded| LimitExceeded {
        resource: by_name[exceeded.resource],
        ..exceeded
    };
    let mut pairs = rules
        .pairs(all(), all(), &bodies, limits.unwritten_dependencies)
        .map_err(at)?;
    let name = |rank: usize| resources[by_name[rank]].name.as_str();
    let mut written: (usize, BTreeSet<&str>) = (usize::MAX, BTreeSet::new());
    pairs.retain(|(after, first)| {
        if written.0 != *after {
            written = (
                *after,
                ranked(*after)
                    .into_iter()
                    .flat_map(dependency_names)
                    .collect(),
            );
        }
        !written.1.contains(name(*first))
    });
    let bytes = pairs
        .iter()
        .map(|(_, first)| DEPENDENCY_BYTES + name(*first).len())
        .sum();
    if !limits.memory.grants(bytes) {
        let resource = pairs.first().map_or(0, |(after, _)| by_name[*after]);
        let message = "not enough memory to add the implicit dependencies".to_owned();
        return Err(LimitExceeded { resource, message });
    }
    if pairs.is_empty() {
        return Ok(0);
    }
    let open = build_graph(resources, &by_name).add_acyclic(&pairs);
    let omitted = open.iter().filter(|open| !**open).count();
    let found = pairs.iter().zip(open).filter(|(_, open)| *open);
    let found = found
        .map(|((after, first), _)| (by_name[*after], name(*first).to_owned()))
        .collect();
    add_dependencies(resources, found);
    Ok(omitted)
}

/// Adds dependencies, given as `(dependent index, dependency name)` pairs.
pub(crate) fn add_dependencies(resources: &mut [CompiledResource], found: Vec<(usize, String)>) {
    let mut changed = BTreeSet::new();
    for (at, name) in found {
        if let Some(definition) = &mut resources[at].definition {
            definition.depends_on.push(name);
            changed.insert(at);
        }
    }
    for at in changed {
        if let Some(definition) = &mut resources[at].definition {
            definition.depends_on.sort_unstable();
        }
    }
}

#[cfg(test)]
mod tests;
