//! Looks up the state that the previous revision stored for a group, following renames in the
//! `moved` section.

use std::collections::BTreeMap;

use anneal_definition::ParameterValues;
use anneal_definition::nested::{DeployedGroups, GROUP_STATE_PREFIX};

use super::deployment::SINGLE;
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
    /// Returns the path under which the previous revision stored the resource's state. This is
    /// `path`, unless `moved` has renamed the resource or an ancestor. The keys in `previous` have
    /// the form `{prefix}{path}`.
    pub(crate) fn stored_path(
        &self,
        prefix: &str,
        path: &str,
        previous: Option<&ParameterValues>,
    ) -> String {
        let is_stored = |path: &String| {
            previous.is_some_and(|values| values.contains_key(&format!("{prefix}{path}")))
        };
        let found = self.paths(path).find(is_stored);
        found.unwrap_or_else(|| path.to_owned())
    }

    /// Returns whether to expand the software deployment group at `path` into a separate resource
    /// for each server. A group that is already deployed as a single resource stays that way,
    /// because expanding it would run the deployments again.
    pub(crate) fn expands_deployments(
        &self,
        path: &str,
        previous: Option<&ParameterValues>,
    ) -> bool {
        let stored = self.stored_path(GROUP_STATE_PREFIX, path, previous);
        let state = previous.and_then(|all| all.get(&format!("{GROUP_STATE_PREFIX}{stored}")));
        let is_expanded = state.map(|state| state.value[SINGLE] != true);
        let Some(stack) = self.groups else {
            // The deployed stack is not available, for example during validation. Use the stored
            // state if present. Otherwise, expand the group only for a new stack: no previous
            // revision exists, and a complete template is being compiled (only then is
            // `former_names` set).
            let is_new = previous.is_none() && self.former_names.is_some();
            return is_expanded.unwrap_or(is_new);
        };
        let is_single = || self.paths(path).any(|path| stack.is_single_resource(&path));
        is_expanded.unwrap_or_else(|| stack.uses_heat_form() && !is_single())
    }

    /// Returns `path`, followed by the paths that the resource had before it was renamed.
    fn paths(&self, path: &str) -> impl Iterator<Item = String> {
        let (outermost, rest) = path.split_at(path.find('/').unwrap_or(path.len()));
        let former = |name: &String| self.former_names?.get(name).cloned();
        // Limit the number of steps, in case `moved` contains a cycle.
        let steps = 1 + self.former_names.map_or(0, BTreeMap::len);
        std::iter::successors(Some(outermost.to_owned()), former)
            .take(steps)
            .map(move |name| format!("{name}{rest}"))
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
