//! Finds the stacks whose directory may have been renamed or moved.
//!
//! Terraform's state file moves with its directory, but a stack's identity contains the old path.
//! Only the stacks' tags are compared with the checkout, so a fresh clone reaches the same result.
//! A directory that is only on another branch or host, or outside a sparse checkout, looks moved.

use std::collections::{BTreeSet, HashSet};
use std::fs;
use std::path::{Path, PathBuf};

use anneal_hcl_config::address::InstanceAddress;
use anneal_hcl_config::select_files;
use anneal_proto::v1::{Resource, Stack};

use super::repository::{commits, is_shallow};
use super::select::{describe, identity_of, value};
use super::stack::{MAX_TAG_CHARS, NAMED, Scope, readable};
use super::terragrunt::UNIT_FILES;
use super::{
    BACKEND_TAG, Choice, DEFAULT_WORKSPACE, HISTORY_TAG, Related, SOURCE_TAG, Selection,
    StackIdentity, digest, repository_root, workspace_of,
};

impl StackIdentity {
    /// Returns whether the stack of `selection` may be missing because the directory has moved.
    pub fn may_have_moved(&self, selection: &Selection, choice: &Choice) -> bool {
        !selection.exists
            && match self.scope {
                Scope::Global | Scope::LocalState => false,
                Scope::Repository(_) => true,
                // Outside a repository, the identity of a named stack contains no path.
                Scope::Directory(_) => choice.name().is_none(),
            }
    }

    /// Returns a tag for each commit of the checkout, the oldest last. A tag covers the path and the
    /// state, but not the repository's address. A new stack receives the last tag.
    pub(super) fn history_tags(&self) -> impl DoubleEndedIterator<Item = String> {
        let (home, state) = (self.module.home(), self.state_digest());
        let top = repository_root(home).filter(|_| matches!(self.scope, Scope::Repository(_)));
        let path = top.and_then(|top| home.strip_prefix(top).ok());
        let path = path.unwrap_or(home).display().to_string();
        let history = top.and_then(commits).unwrap_or_default().into_iter();
        history.map(move |commit| format!("{HISTORY_TAG}{}", digest(&[&commit, &path, &state])))
    }

    /// Adds the `stacks` that this directory created while its repository had another address.
    fn relate_renamed(&self, stacks: &[Stack], selection: &mut Selection) {
        let history: HashSet<_> = self.history_tags().collect();
        for stack in stacks {
            if stack.tags.iter().any(|tag| history.contains(tag))
                && identity_of(stack).is_some_and(|tag| !self.owns(&stack.name, tag))
            {
                relate(stack, selection);
            }
        }
    }

    /// Returns the `stacks` of other repositories that have this path and state, if the checkout is
    /// too shallow to compare the histories. Pass each to [`Self::similarity_warning`].
    pub fn uncompared<'a>(&self, stacks: &'a [Stack], selection: &Selection) -> Vec<&'a Stack> {
        let place = |stack: &Stack| {
            let source = value(stack, SOURCE_TAG)?;
            let path = &source[source.find(['/', '@']).unwrap_or(source.len())..];
            let is_named = identity_of(stack)?.contains(NAMED);
            let backend = value(stack, BACKEND_TAG).map(str::to_owned);
            (!is_named).then(|| (path.to_owned(), backend))
        };
        let own = place(&Stack {
            tags: selection.link_tags.clone(),
            ..Stack::default()
        });
        if own.is_none() || !repository_root(self.module.home()).is_some_and(is_shallow) {
            return Vec::new();
        }
        stacks.iter().filter(|stack| place(stack) == own).collect()
    }

    /// Returns a warning if this configuration declares most of the `resources` of `stack`.
    pub fn similarity_warning(&self, stack: &Stack, resources: &[Resource]) -> Option<String> {
        let blocks = resources.iter().filter_map(|resource| {
            let address = InstanceAddress::from_resource_name(&resource.name)?;
            Some(match address.module.steps().first() {
                Some(call) => format!("module.{}", call.name),
                None => address.resource.to_string(),
            })
        });
        let blocks = BTreeSet::from_iter(blocks);
        (blocks.intersection(&self.blocks).count() * 2 > blocks.len()).then(|| {
            format!(
                "this configuration has no stack, but stack {name} of {} has similar resources\n  \
                 only if that repository has moved here, pass --stack {name} --move-identity to \
                 `anneal apply`",
                describe(stack),
                name = stack.name
            )
        })
    }

    /// Adds the `stacks` whose directory is gone to `selection.related`, the most similar first.
    pub fn relate_moved(&self, stacks: &[Stack], selection: &mut Selection) {
        // A fork that names its own stack does not mean the stack of the original repository.
        if selection.identity == self.tag() {
            self.relate_renamed(stacks, selection);
        }
        let mut moved = Vec::from_iter(
            stacks
                .iter()
                .filter(|stack| self.may_have_moved_from(stack)),
        );
        moved.sort_by_key(|stack| stack.name != self.default_name());
        let names = Vec::from_iter(moved.iter().map(|stack| stack.name.as_str()));
        let Some(first) = moved.first() else {
            return;
        };
        let mut origin = describe(first);
        if names.len() > 1 {
            let others = names[1..].join(", ");
            origin += &format!(". The directories of these stacks are missing too: {others}");
        }
        let related = &mut selection.related;
        related.retain(|stack| !names.contains(&stack.name.as_str()));
        let stack = Related {
            name: first.name.clone(),
            origin,
            is_selectable: false,
            is_other_environment: false,
            is_distinct: false,
            is_missing: true,
        };
        related.insert(0, stack);
    }

    /// Returns whether `stack` may have had this identity in a directory that is now gone.
    fn may_have_moved_from(&self, stack: &Stack) -> bool {
        let Some(source) = value(stack, SOURCE_TAG) else {
            return false;
        };
        let workspace = readable(&self.module.workspace);
        let suffix = format!("@{workspace}");
        let location = source.strip_suffix(&suffix).unwrap_or(source);
        if let Some(directory) = self.directory_matching_identity(stack, location) {
            return !has_configuration(&directory);
        }
        // The tag cannot be trusted to spell the path, because tags are short and ASCII.
        let is_truncated = SOURCE_TAG.len() + source.len() >= MAX_TAG_CHARS;
        let is_exact = !is_truncated && !location.contains('_');
        let (identity, backend) = (identity_of(stack), value(stack, BACKEND_TAG));
        let own_backend = self.backend_tag();
        let is_same_state = backend == own_backend.as_ref().map(|tag| &tag[BACKEND_TAG.len()..]);
        let kind = self.backend.as_deref().unwrap_or("local").split(':').next();
        let is_same_kind = backend.is_none_or(|state| state.split(':').next() == kind);
        let is_pathless = matches!(self.scope, Scope::Directory(_))
            && identity.is_some_and(|tag| tag.contains(NAMED));
        let is_unrelated = is_pathless
            || workspace_of(stack).unwrap_or(DEFAULT_WORKSPACE) != workspace
            || !(is_same_state || is_same_kind)
            || (identity.is_some() && is_same_state && is_exact);
        !is_unrelated && self.lacks_configuration(location, is_truncated)
    }

    /// Returns the directory that `location` names, if this configuration would have the identity of
    /// `stack` in that directory.
    fn directory_matching_identity(&self, stack: &Stack, location: &str) -> Option<PathBuf> {
        let tag = identity_of(stack)?;
        let at = |scope| {
            let mut identity = self.clone();
            identity.scope = scope;
            identity
        };
        let Ok(Some((remote, _))) = self.module.remote() else {
            let is_ours = at(Scope::Directory(location.to_owned())).tag() == tag;
            return is_ours.then(|| location.into());
        };
        // The location starts with the repository's name, or with the path of a clone.
        let starts = location.match_indices('/').map(|(index, _)| index + 1);
        let mut paths = starts.map(|start| &location[start..]).chain([""]);
        let path = paths
            .find(|path| at(Scope::repository(&remote, Path::new(path))).owns(&stack.name, tag))?;
        Some(repository_root(self.module.home())?.join(path))
    }

    /// Returns whether `location` may name a directory of this repository or host, but no such
    /// directory has a configuration.
    fn lacks_configuration(&self, location: &str, is_truncated: bool) -> bool {
        let own = readable(&self.module.location());
        let (name, _) = own.split_once('/').unwrap_or((&own, ""));
        let top = repository_root(self.module.home()).filter(|_| !name.is_empty());
        let exists = |location: &str| {
            let mut names = location.split('/');
            names.next() == Some(name)
                && contains_configuration(top.unwrap_or(Path::new("/")), &Vec::from_iter(names))
        };
        if is_truncated {
            // The tag lost its start. Try each prefix of this directory's path in its place.
            return !(0..=own.len()).any(|end| exists(&format!("{}{location}", &own[..end])));
        }
        location.split('/').next() == Some(name) && !exists(location)
    }
}

/// Adds `stack`, whose repository may have been renamed, to `selection.related`.
fn relate(stack: &Stack, selection: &mut Selection) {
    selection.related.retain(|other| other.name != stack.name);
    selection.related.push(Related {
        name: stack.name.clone(),
        origin: format!("{}, which has the same Git history", describe(stack)),
        is_selectable: false,
        is_other_environment: false,
        is_distinct: false,
        is_missing: false,
    });
}

/// Returns whether a configuration is at the path below `directory` that a tag spells as `names`.
fn contains_configuration(directory: &Path, names: &[&str]) -> bool {
    let Some((name, rest)) = names.split_first() else {
        return has_configuration(directory);
    };
    let mut found = entries(directory).into_iter();
    found.any(|entry| {
        readable(&entry) == *name && contains_configuration(&directory.join(entry), rest)
    })
}

fn has_configuration(directory: &Path) -> bool {
    let names = entries(directory);
    let names = || names.iter().map(String::as_str);
    !select_files(names()).is_empty() || names().any(|name| UNIT_FILES.contains(&name))
}

/// Lists `directory`. An unreadable directory counts as empty, which leads to a refusal.
fn entries(directory: &Path) -> Vec<String> {
    let entries = fs::read_dir(directory).into_iter().flatten().flatten();
    let names = entries.map(|entry| entry.file_name().to_string_lossy().into_owned());
    names.collect()
}
