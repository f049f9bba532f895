//! Finds the dependencies of the resource that represents a nested template, a group or a page.

use std::collections::{BTreeMap, BTreeSet};

use anneal_definition::CompiledResource;
use anneal_definition::nested::is_page;
use anneal_definition::order::dependency_names;

use super::join::{CompositeContents, ExpandedComposite};
use super::pages::{Pages, group_of};
use crate::compile::blocks::Blocks;

/// Returns the last resources to converge in the nested template or group at `path`: those with no
/// dependents inside it. Once these have converged, so have all the others. A page stands for the
/// resources of its members.
///
/// `order` holds the indices of `resources`, sorted by name.
pub(super) fn final_resources(
    path: &str,
    resources: &[CompiledResource],
    composites: &BTreeMap<String, ExpandedComposite>,
    pages: &Pages,
    order: &[usize],
    blocks: &Blocks,
) -> Vec<String> {
    let roots = match &composites[path].contents {
        CompositeContents::Members { names, .. } if is_page(path) => {
            let group = group_of(path);
            names.iter().map(|name| format!("{group}/{name}")).collect()
        }
        _ => vec![path.to_owned()],
    };
    let name = |at: usize| resources[at].name.as_str();
    let (mut last, mut needed) = (Vec::new(), BTreeSet::new());
    for root in roots {
        let below = format!("{root}/");
        let own = order.binary_search_by(|at| name(*at).cmp(&root)).ok();
        let first = order.partition_point(|at| name(*at) < below.as_str());
        let inside = order[first..].iter().copied();
        let inside = inside.take_while(|at| name(*at).starts_with(&below));
        for at in own.map(|rank| order[rank]).into_iter().chain(inside) {
            if let Some(definition) = &resources[at].definition
                && !composites.contains_key(name(at))
            {
                last.push(name(at));
                needed.extend(dependency_names(definition));
            }
        }
        let (skipped, needed_by_skipped) = blocks.final_and_needed(&below);
        last.extend(skipped);
        needed.extend(needed_by_skipped);
    }
    let own_pages = pages.below(path);
    last.retain(|name| !needed.contains(name) && (own_pages.is_empty() || !pages.covers(name)));
    let last = last.into_iter().map(str::to_owned);
    last.chain(own_pages.into_iter().cloned()).collect()
}
