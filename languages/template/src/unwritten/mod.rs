//! Dependencies that no template writes: types say what comes first ([`ComesAfter`](crate::ComesAfter)), and resources
//! say whether it is meant. Knows nothing of any one type.

mod spot;

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

use anneal_definition::lookup::LookupTable;
use anneal_definition::order::{by_name, needed, needs};
use anneal_definition::{Catalog, CompiledResource, Definition, Limits, TypeSchema};

use spot::Spot;

pub(crate) use spot::Bodies;

/// Memory that a dependency takes beside its name, in bytes.
const DEPENDENCY_BYTES: usize = 64;

/// What the types of a stack say of each other.
#[derive(Debug, Default)]
pub(crate) struct Rules {
    /// By the type of what comes after: where to look in it, and the number of the place in what comes first.
    after: BTreeMap<String, Vec<(Spot, usize)>>,
    /// By the type of what comes first: its places and their numbers.
    first: BTreeMap<String, Vec<(Spot, usize)>>,
}

/// One of the resources that are compared.
#[derive(Clone, Copy)]
pub(crate) struct Resource<'x> {
    /// What it is called by in the result.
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

/// A resource, and one that comes first.
pub(crate) type Pair = (usize, usize);

/// Why dependencies are not looked for any further.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct TooMuch {
    /// The resource at which that turned out.
    pub(crate) resource: usize,
    pub(crate) message: String,
}

impl Rules {
    /// What these types say.
    pub(crate) fn of<'x>(types: impl IntoIterator<Item = (&'x str, &'x TypeSchema)>) -> Self {
        let mut rules = Self::default();
        let mut numbers = BTreeMap::new();
        for (type_name, schema) in types {
            for rule in &schema.comes_after {
                let next = numbers.len();
                let first = (&rule.type_name, &rule.others);
                let number = *numbers.entry(first).or_insert(next);
                if number == next {
                    let places = rules.first.entry(rule.type_name.clone()).or_default();
                    places.push((Spot::read(&rule.others), number));
                }
                let places = rules.after.entry(type_name.to_owned()).or_default();
                places.push((Spot::read(&rule.own), number));
            }
        }
        rules
    }

    /// What all types say that there are.
    pub(crate) fn of_all(catalog: &dyn Catalog) -> Self {
        let types = catalog.type_names();
        Self::of(types.filter_map(|name| Some((name, catalog.resource_type(name)?))))
    }

    /// Whether nothing comes first unwritten.
    pub(crate) fn is_empty(&self) -> bool {
        self.after.is_empty()
    }

    /// Whether anything may come before a resource of this type.
    pub(crate) fn has_after(&self, type_name: &str) -> bool {
        self.after.contains_key(type_name)
    }

    /// Whether a resource of this type may come before others.
    pub(crate) fn has_first(&self, type_name: &str) -> bool {
        self.first.contains_key(type_name)
    }

    /// Through how many resources it takes to look to compare what comes first.
    pub(crate) fn farthest(&self) -> usize {
        let places = self.first.values().flatten();
        places.map(|(spot, _)| spot.resources()).max().unwrap_or(0)
    }

    /// What a resource says where it is compared with what comes first.
    pub(crate) fn said(&self, resource: Resource<'_>, bodies: &Bodies<'_>) -> BTreeSet<String> {
        let places = self.after.get(resource.type_name).into_iter().flatten();
        places
            .flat_map(|(spot, _)| spot.said(resource.body, bodies).values)
            .collect()
    }

    /// For each of `after` those of `first` that come before it, in order, each once. `most`: bound of what is looked for.
    pub(crate) fn pairs<'x>(
        &self,
        after: impl Iterator<Item = Resource<'x>>,
        first: impl Iterator<Item = Resource<'x>>,
        bodies: &Bodies<'_>,
        most: usize,
    ) -> Result<Vec<Pair>, TooMuch> {
        let mut steps = 0;
        let mut count = |resource: usize, more: usize| {
            steps += more;
            if steps <= most {
                return Ok(());
            }
            let message = format!(
                "from here on, it takes more than {most} steps to find the dependencies that the template does not write"
            );
            Err(TooMuch { resource, message })
        };
        let mut index: LookupTable<(usize, String), Vec<usize>> = LookupTable::with_capacity(0);
        for resource in first {
            for (spot, number) in self.first.get(resource.type_name).into_iter().flatten() {
                let said = spot.said(resource.body, bodies);
                count(resource.number, said.steps)?;
                for value in said.values {
                    index.of((*number, value)).push(resource.number);
                }
            }
        }
        let mut pairs = Vec::new();
        for resource in after {
            for (spot, number) in self.after.get(resource.type_name).into_iter().flatten() {
                let said = spot.said(resource.body, bodies);
                count(resource.number, said.steps)?;
                for value in said.values {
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

/// Lets every resource of a stack depend on what comes first, unless it does already, or that would close a circle.
pub(crate) fn add(
    resources: &mut [CompiledResource],
    rules: &Rules,
    limits: &Limits,
) -> Result<(), TooMuch> {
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
    let at = |much: TooMuch| TooMuch {
        resource: by_name[much.resource],
        ..much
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
                ranked(*after).into_iter().flat_map(needed).collect(),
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
        let message = "there is not enough memory for what comes before it and others".to_owned();
        return Err(TooMuch { resource, message });
    }
    let open = needs(resources, &by_name).add_where_open(&pairs);
    let found = pairs.iter().zip(open).filter(|(_, open)| *open);
    let found = found
        .map(|((after, first), _)| (by_name[*after], name(*first).to_owned()))
        .collect();
    depend(resources, found);
    Ok(())
}

/// Adds dependencies to resources by their places.
pub(crate) fn depend(resources: &mut [CompiledResource], found: Vec<(usize, String)>) {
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
