//! Splits the attributes of a large group into *pages*, so that a change to one member does not
//! evaluate every member again.
//!
//! A page is a generated resource, such as `group//page3`, that represents a [run](member_run) of
//! members as if they were a group of their own. The resource of the whole group only concatenates
//! the values of its pages. A page belongs to the block of its members, and is skipped with them.
//!
//! **Only groups that no resource depends on are paged.** A removed or replaced member is deleted
//! once its direct dependent has been updated. The resource of an unpaged group is updated after
//! all members, but a page waits only for its own. With pages, a member could thus be deleted long
//! before, say, a load balancer receives the new list. A group's scaling policies do not count,
//! because they use no member.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;

use anneal_definition::nested::{PAGE_INFIX, is_page, is_scaling_policy};
use anneal_definition::order::dependency_names;
use anneal_definition::value::Value;
use anneal_definition::{CompiledOutput, CompiledResource, Fragment, Position, budget};
use anneal_template_eval::function::Function;

use super::expand::ExpandedResources;
use super::join::{CompositeContents, ExpandedComposite, decode_attribute_path};
use super::reuse::member_runs;
use crate::compile::blocks::{Blocks, member_number};

/// A group of up to this many members has no pages. Evaluating all of them takes a few
/// milliseconds, which does not justify further resources in the stack.
const MAX_UNPAGED_MEMBERS: usize = 256;

/// The names of the pages of each paged group, by the group's path and a slash. No paged group is
/// inside another.
#[derive(Default)]
pub(crate) struct Pages(BTreeMap<String, Vec<String>>);

impl Pages {
    /// Returns the pages of the groups at or below `path`.
    pub(super) fn below(&self, path: &str) -> Vec<&String> {
        let prefix = format!("{path}/");
        let following = self.0.range(prefix.clone()..);
        let inside = following.take_while(|(group, _)| group.starts_with(&prefix));
        inside.flat_map(|(_, pages)| pages).collect()
    }

    /// Returns whether the resource `name` is, or is inside, a member of a paged group.
    pub(super) fn covers(&self, name: &str) -> bool {
        let bounds = (Bound::Unbounded, Bound::Included(name));
        let nearest = self.0.range::<str, _>(bounds).next_back();
        let rest = nearest.and_then(|(group, _)| name.strip_prefix(group.as_str()));
        rest.is_some_and(|rest| !rest.starts_with('/'))
    }
}

/// Returns the path of the group if `path` names one of its pages, and otherwise `path`.
pub(super) fn group_of(path: &str) -> &str {
    let split = path.rsplit_once(PAGE_INFIX).filter(|_| is_page(path));
    split.map_or(path, |(group, _)| group)
}

/// Returns the expression that combines the attribute `name` of a group's `pages`. Returns `None`
/// if the group has no pages, or the attribute reads no member.
pub(super) fn from_pages(pages: &[String], name: &str) -> Option<Value> {
    if pages.is_empty() {
        return None;
    }
    let (attribute, _) = decode_attribute_path(name);
    let function = match (attribute.as_str(), attribute.split_once('.')) {
        ("current_size" | "removed_rsrc_list", _) => return None,
        ("refs_map", _) | (_, Some(("attributes" | "outputs", _))) => Function::MapMerge,
        _ => Function::ListConcat,
    };
    let of_page = |page: &String| {
        let parts = [page.clone(), name.to_owned()].map(Value::Text);
        Value::call(Function::GetAttr, Value::List(parts.into()))
    };
    let parts = Value::List(pages.iter().map(of_page).collect());
    budget::spend_bytes(parts.weight()).ok()?;
    Some(Value::call(function, parts))
}

impl ExpandedResources {
    /// Adds the pages of the large groups that only the stack's `outputs` read. `join` builds their
    /// definitions.
    pub(crate) fn add_pages(&mut self, outputs: &[CompiledOutput], blocks: &mut Blocks) -> Pages {
        let mut all = Pages::default();
        for path in self.groups_to_page(outputs, blocks) {
            if !all.covers(&path) {
                let pages = self.add_pages_of(&path, blocks);
                all.0.insert(format!("{path}/"), pages);
            }
        }
        all
    }

    /// Returns the paths of the groups that qualify for pages, outer groups first.
    fn groups_to_page(&self, outputs: &[CompiledOutput], blocks: &Blocks) -> Vec<String> {
        let is_read = |path: &str| {
            let outermost = path.split('/').next().unwrap_or(path);
            let mut references = outputs.iter().flat_map(|output| &output.references);
            references.any(|reference| reference.resource == outermost)
        };
        let large = self.composites.iter().filter(|(_, it)| it.is_pageable());
        let read = Vec::from_iter(large.map(|(path, _)| path).filter(|path| is_read(path)));
        if read.is_empty() {
            return Vec::new();
        }
        let awaited = self.awaited_composites(blocks);
        let is_awaited = |path: &str| {
            let outer = path.match_indices('/').map(|(end, _)| &path[..end]);
            outer.chain([path]).any(|name| awaited.contains(name))
        };
        let paged = read.into_iter().filter(|path| !is_awaited(path));
        paged.cloned().collect()
    }

    /// Returns the nested templates and groups that a resource or a hook waits for.
    fn awaited_composites<'x>(&'x self, blocks: &'x Blocks) -> BTreeSet<&'x str> {
        let needed = self.resources.iter().flat_map(|resource| {
            let names = resource.definition.iter().flat_map(dependency_names);
            names.filter(move |name| !self.is_policy_of(resource, name))
        });
        let inherited = self.composites.values().flat_map(|it| &it.depends_on);
        let hooked = self.composites.iter().filter(|(_, it)| it.hooks.is_some());
        needed
            .chain(blocks.needed_by_skipped())
            .chain(inherited.map(String::as_str))
            .chain(hooked.map(|(path, _)| path.as_str()))
            .filter(|name| self.composites.contains_key(*name))
            .collect()
    }

    /// Returns whether `resource` is a scaling policy in the same template as the group `path`. A
    /// policy in another template may be in a skipped block, whose summary does not tell it apart.
    fn is_policy_of(&self, resource: &CompiledResource, path: &str) -> bool {
        fn template_of(name: &str) -> Option<&str> {
            Some(name.rsplit_once('/')?.0)
        }
        let definition = resource.definition.as_ref();
        let is_group =
            |it: &ExpandedComposite| matches!(it.contents, CompositeContents::Members { .. });
        definition.is_some_and(|it| is_scaling_policy(&it.type_name))
            && template_of(&resource.name) == template_of(path)
            && self.composites.get(path).is_some_and(is_group)
    }

    /// Adds the pages of the group at `path`, except for those in skipped blocks. Returns the names
    /// of all its pages.
    fn add_pages_of(&mut self, path: &str, blocks: &mut Blocks) -> Vec<String> {
        let Some(ExpandedComposite {
            contents:
                CompositeContents::Members {
                    names,
                    group,
                    pages,
                    ..
                },
            depends_on,
            ..
        }) = self.composites.get_mut(path)
        else {
            return Vec::new();
        };
        let mut compiled = Vec::new();
        for (run, members) in member_runs(names) {
            let run = run.expect("the members of a pageable group are in ascending order");
            let name = format!("{path}{PAGE_INFIX}{run}");
            pages.push(name.clone());
            if blocks.add_page(&name) {
                let contents = CompositeContents::Members {
                    names: names[members].to_vec(),
                    removed: Vec::new(),
                    selectors: BTreeMap::new(),
                    group: *group,
                    pages: Vec::new(),
                };
                compiled.push((name, ExpandedComposite::new(contents, depends_on)));
            }
        }
        let pages = pages.clone();
        for (name, page) in compiled {
            self.composites.insert(name.clone(), page);
            let resource = CompiledResource {
                name,
                fragment: Fragment {
                    text: "{}".to_owned(),
                    ..Fragment::default()
                },
                definition: None,
            };
            self.push(resource, Position::default());
        }
        pages
    }
}

impl ExpandedComposite {
    /// Returns whether this is a large group whose members are numbered in ascending order. The
    /// names in a run then determine their order, so the key of a block also covers its page.
    fn is_pageable(&self) -> bool {
        let CompositeContents::Members { names, group, .. } = &self.contents else {
            return false;
        };
        let mut numbers = names.iter().map(|name| member_number(name)).peekable();
        names.len() > MAX_UNPAGED_MEMBERS
            && !group.reads_siblings()
            && numbers.peek().is_some_and(Option::is_some)
            && numbers.is_sorted_by(|before, after| before < after)
    }
}

#[cfg(test)]
mod tests;
