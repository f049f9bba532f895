//! Decides which dependencies of the imported objects need an explicit `depends_on`.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use crate::object::ImportedObject;

/// The other objects that a resource's properties use, as indexes into the list of imported
/// objects.
#[derive(Default)]
pub(crate) struct Uses {
    pub(crate) referenced: BTreeSet<usize>,
    /// The objects whose values were copied into this resource's properties as literals, instead of
    /// being referenced.
    pub(crate) copied: BTreeSet<usize>,
}

/// Computes the `depends_on` list of each imported object. A dependency from the state file is
/// listed only if no reference in the template already implies it.
///
/// The state file records dependencies on whole blocks, such as `aws_subnet.a`. An object that uses
/// only `aws_subnet.a[0]` gets no dependency on the block's other instances.
pub(crate) fn explicit<'a>(objects: &'a [ImportedObject], uses: &[Uses]) -> Vec<Vec<&'a str>> {
    let mut by_block = BTreeMap::<&str, Vec<usize>>::new();
    for (at, object) in objects.iter().enumerate() {
        by_block.entry(&object.resource).or_default().push(at);
    }
    let mut order = Vec::from_iter(objects.iter().enumerate().map(|(at, object)| {
        let blocks = object.dependencies.iter();
        let required = blocks.filter_map(|it| by_block.get(it.as_str())).flatten();
        (at, Vec::from_iter(required.copied().filter(|it| *it != at)))
    }));
    // Terraform records indirect dependencies too, so an object's list is always longer than the
    // list of any of its dependencies. Sorting by length therefore puts dependencies first.
    order.sort_by_key(|(at, required)| (required.len(), *at));
    let mut reached = vec![BTreeSet::new(); objects.len()];
    let mut explicit = vec![Vec::new(); objects.len()];
    for (at, mut required) in order {
        let reach = |it: &usize| Vec::from_iter(reached[*it].iter().copied().chain([*it]));
        let Uses { referenced, copied } = &uses[at];
        let mut all: BTreeSet<usize> = referenced.iter().flat_map(reach).collect();
        let selected = all.iter().copied().chain(copied.iter().flat_map(reach));
        let selected: BTreeSet<_> = selected.map(|it| &objects[it].resource).collect();
        required.retain(|it| copied.contains(it) || !selected.contains(&objects[*it].resource));
        // Keep `depends_on` short. If this object needs A and B, and A already depends on B,
        // listing A is enough. Sorting by the number of transitive dependencies puts A first, so
        // the loop can skip B.
        required.sort_by_key(|it| Reverse(reached[*it].len()));
        for dependency in required {
            if !all.contains(&dependency) {
                all.extend(reach(&dependency));
                explicit[at].push(objects[dependency].name.as_str());
            }
        }
        explicit[at].sort_unstable();
        reached[at] = all;
    }
    explicit
}
