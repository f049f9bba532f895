//! Finds the stored state of a group in the deployed stack, even if the `moved` section has renamed
//! the group.

use std::collections::BTreeMap;

use anneal_definition::ParameterValues;
use anneal_definition::nested::DeployedGroups;

use crate::tree::NodeRef;

/// The deployed stack that a compilation updates. The default value represents a stack that does
/// not exist yet.
#[derive(Clone, Copy, Default)]
pub(crate) struct Deployed<'a> {
    pub(crate) groups: Option<&'a dyn DeployedGroups>,
    /// Maps the new names of renamed resources to their old names. See [`former_names`].
    pub(crate) former_names: Option<&'a BTreeMap<String, String>>,
}

impl Deployed<'_> {
    /// Returns the path under which the resource's state is stored in `previous`, where state keys
    /// are `prefix` followed by a path. The result differs from `path` if `moved` renames the
    /// resource or one of its ancestors.
    pub(crate) fn stored_path(
        &self,
        prefix: &str,
        path: &str,
        previous: Option<&ParameterValues>,
    ) -> String {
        let is_stored = |path: &String| {
            previous.is_some_and(|values| values.contains_key(&format!("{prefix}{path}")))
        };
        let (outermost, rest) = path.split_at(path.find('/').unwrap_or(path.len()));
        let former = |name: &&str| Some(self.former_names?.get(*name)?.as_str());
        // Limit the number of steps, in case `moved` contains a cycle.
        let steps = 1 + self.former_names.map_or(0, BTreeMap::len);
        std::iter::successors(Some(outermost), former)
            .take(steps)
            .map(|name| format!("{name}{rest}"))
            .find(is_stored)
            .unwrap_or_else(|| path.to_owned())
    }
}

/// Maps each new name in the `moved` section to its old name. Skips old names that the template
/// still declares.
pub(crate) fn former_names(
    moved: Option<NodeRef<'_>>,
    resources: Option<NodeRef<'_>>,
) -> BTreeMap<String, String> {
    let entries = moved.and_then(NodeRef::entries).into_iter().flatten();
    let mut renames: BTreeMap<&str, &str> = entries
        .filter_map(|entry| Some((entry.name(), entry.value.text()?)))
        .collect();
    if !renames.is_empty() {
        for declared in resources.and_then(NodeRef::entries).into_iter().flatten() {
            renames.remove(declared.name());
        }
    }
    let renames = renames.into_iter();
    renames
        .map(|(old, new)| (new.to_owned(), old.to_owned()))
        .collect()
}
