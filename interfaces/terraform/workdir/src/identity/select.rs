//! Decides which stack a command changes, given the stacks of the namespace.
//!
//! A *legacy* stack was created before stacks had identities, and has at most a `tf-source` tag.

use std::path::Path;

use anneal_proto::link::{LinkTag, NAMED};
use anneal_proto::v1::{ListStacksRequest, Stack};

use super::key::Scope;
use super::stack::{INCOMPLETE, StackIdentity};
use super::{BACKEND_TAG, IDENTITY_TAG, SOURCE_TAG};
use crate::environment::Environment;

/// The flags that select a stack.
#[derive(Clone, Debug, Default)]
pub enum Choice {
    /// No flag.
    #[default]
    ByIdentity,
    /// `--stack NAME`.
    Named(String),
    /// `--stack NAME --move-identity`.
    Move(String),
}

/// The stack that a command changes.
#[derive(Clone, Debug, Default)]
pub struct Selection {
    pub name: String,
    pub exists: bool,
    /// The identity tag that the stack has, or receives when a plan is applied.
    pub identity: String,
    /// Whether the stack does not have `identity` yet.
    pub gains_identity: bool,
    /// Whether `identity` replaces that of the same directory before its repository had a remote.
    pub gains_repository: bool,
    /// Whether the root module has moved, so that `link_tags` name another directory than the stack.
    pub has_moved: bool,
    /// The Git commit that was applied last. Empty if unknown.
    pub commit: String,
    /// The tags that link the stack to its configuration.
    pub link_tags: Vec<String>,
    /// The stack's other tags.
    pub user_tags: Vec<String>,
    /// For a new stack, the other stacks of the same directory. A recorded one is first.
    pub related: Vec<Related>,
    /// For a new stack, the names to use if another stack takes `name` before the commit.
    pub other_names: Vec<String>,
}

/// A stack that was applied from the directory of a configuration, but has another identity.
#[derive(Clone, Debug)]
pub struct Related {
    pub name: String,
    /// The stack's directory and backend, for messages.
    pub origin: String,
    /// Whether `--stack` with this name selects the stack for the configuration.
    pub is_selectable: bool,
    /// Whether the directory records that it last applied the stack, with the same backend and
    /// workspace, or selected it before a `backend` block was added or removed. Only then is a new stack refused.
    pub is_recorded: bool,
}

/// The reason why no stack can be selected.
#[derive(Clone, Debug)]
pub struct Refusal {
    pub message: String,
    pub hint: String,
}

impl Choice {
    /// Returns the value of `--stack`.
    pub fn name(&self) -> Option<&String> {
        match self {
            Self::ByIdentity => None,
            Self::Named(name) | Self::Move(name) => Some(name),
        }
    }
}

/// Returns whether Anneal maintains `tag`, so that `--tag` neither sets nor removes the tag.
pub fn is_link_tag(tag: &str) -> bool {
    LinkTag::of(tag).is_some_and(|kind| kind != LinkTag::Imported)
}

/// Returns whether only `--stack` selects `stack`.
pub fn is_named_stack(stack: &Stack) -> bool {
    identity_of(stack).is_some_and(|tag| tag.contains(NAMED))
}

impl StackIdentity {
    /// Returns the requests that list every stack that [`Self::select`] needs.
    pub fn queries(&self, namespace: &str, choice: &Choice) -> [ListStacksRequest; 2] {
        let all = ListStacksRequest {
            namespace: namespace.to_owned(),
            ..Default::default()
        };
        let tags = [self.tag(), self.written_tag(), self.source_tag()].into_iter();
        let tags = tags.chain(self.recorded_tags().cloned());
        let names = self.names.iter().chain([&self.legacy_name]);
        let names = names.chain(&self.declared_name);
        [
            ListStacksRequest {
                tags_any: tags.chain(self.backend_tag()).collect(),
                ..all.clone()
            },
            ListStacksRequest {
                names: names.chain(choice.name()).cloned().collect(),
                ..all
            },
        ]
    }

    /// Selects one of `stacks`, or a name for a new stack. A stack without link tags needs its
    /// `language`, which a listing omits.
    ///
    /// # Errors
    ///
    /// Refuses a stack that belongs, or may belong, to another configuration or environment.
    pub fn select(&self, stacks: &[Stack], choice: &Choice) -> Result<Selection, Refusal> {
        let Some(name) = choice.name() else {
            return self.select_by_identity(stacks);
        };
        let stack = stacks.iter().find(|stack| stack.name == *name);
        let is_move = matches!(choice, Choice::Move(_));
        let Some(stack) = stack else {
            if is_move {
                return Err(Refusal {
                    message: format!("cannot move the identity: stack {name} does not exist"),
                    hint: "to list the stacks, run: anneal stack list".into(),
                });
            }
            let tag = self.tag_for(stacks, name, self.written.scope == Scope::Global);
            return Ok(self.selection(name, None, tag));
        };
        let tag = match identity_of(stack) {
            Some(tag) if self.owns(name, tag) => tag.to_owned(),
            None if is_move => self.tag_for(stacks, name, true),
            None if self.may_adopt_by_name(stack) => self.tag_for(stacks, name, false),
            Some(tag) if is_move && tag.contains(NAMED) => self.named_tag(name),
            Some(_) if is_move => match self.holders(stacks).next() {
                Some(holder) => return Err(already_taken(holder)),
                None => self.tag(),
            },
            _ => return Err(self.mismatch(stack)),
        };
        Ok(self.selection(name, Some(stack), tag))
    }

    fn select_by_identity(&self, stacks: &[Stack]) -> Result<Selection, Refusal> {
        let holders: Vec<_> = self.holders(stacks).collect();
        if let [first, second, ..] = holders[..] {
            return Err(Refusal {
                message: format!(
                    "stacks {} and {} have the same identity",
                    first.name, second.name
                ),
                hint: "select a stack with --stack NAME".into(),
            });
        }
        let has_default_name = |stack: &&Stack| self.is_default_name(&stack.name);
        let mut named = stacks.iter().filter(has_default_name);
        let named = named.find(|stack| self.is_named(stack) && self.has_source(stack));
        if let Some(holder) = holders.first() {
            self.check_unambiguous(stacks, holder)?;
        }
        if let Some(stack) = holders.first().copied().or(named) {
            self.check_not_switched(stacks, stack)?;
            let tag = identity_of(stack).unwrap_or_default().to_owned();
            return Ok(self.selection(&stack.name, Some(stack), tag));
        }
        let own_tag = (self.last_applied.as_ref()).filter(|tag| **tag == self.unversioned_tag);
        if let Some(stack) = own_tag.and_then(|tag| stacks.iter().find(|it| it.tags.contains(tag)))
        {
            return Ok(Selection {
                gains_repository: true,
                ..self.selection(&stack.name, Some(stack), self.tag())
            });
        }
        if let Some(stack) = self.legacy_stack(stacks) {
            if self.is_parameterized {
                return Err(self.mismatch(stack));
            }
            self.check_not_switched(stacks, stack)?;
            return Ok(self.selection(&stack.name, Some(stack), self.tag()));
        }
        self.check_initialized(stacks)?;
        let is_free = |name: &&String| stacks.iter().all(|stack| stack.name != **name);
        let mut free = self.new_names().iter().filter(is_free);
        let name = free.next().ok_or_else(|| Refusal {
            message: format!(
                "other stacks have the names {}",
                self.new_names().join(", ")
            ),
            hint: "choose a name with --stack NAME".into(),
        })?;
        let mut related = Vec::from_iter(stacks.iter().filter_map(|stack| self.relate(stack)));
        related.sort_by_key(|stack| (!stack.is_recorded, !stack.is_selectable));
        Ok(Selection {
            related,
            other_names: free.cloned().collect(),
            ..self.selection(name, None, self.tag())
        })
    }

    fn recorded_tags(&self) -> impl Iterator<Item = &String> {
        self.last_applied.iter().chain(&self.former_tags)
    }

    fn relate(&self, stack: &Stack) -> Option<Related> {
        let is_recorded = self.recorded_tags().any(|tag| stack.tags.contains(tag));
        let is_selectable = self.is_named(stack);
        (is_recorded || is_selectable || self.has_source(stack)).then(|| Related {
            name: stack.name.clone(),
            origin: describe(stack),
            is_selectable,
            is_recorded,
        })
    }

    /// Returns whether this checkout last applied `stack`, but no longer has the stack's identity,
    /// for example because the Git remote was edited.
    fn was_left_behind(&self, stack: &Stack) -> bool {
        (self.last_applied.as_ref())
            .is_some_and(|tag| stack.tags.contains(tag) && !self.owns(&stack.name, tag))
    }

    /// Fails if this checkout would silently switch from its own stack to `selected`.
    fn check_not_switched(&self, stacks: &[Stack], selected: &Stack) -> Result<(), Refusal> {
        let Some(earlier) = stacks.iter().find(|stack| self.was_left_behind(stack)) else {
            return Ok(());
        };
        let (earlier, selected) = (&earlier.name, &selected.name);
        Err(Refusal {
            message: format!(
                "this directory was last applied to stack {earlier}, but now selects stack \
                 {selected}; nothing was changed"
            ),
            hint: format!(
                "check the Git remote\n  to use stack {selected}, pass --stack {selected}, or delete \
                 .terraform and run `init` again"
            ),
        })
    }

    /// Fails if the user may mean another stack than `holder`, the stack that has this identity.
    fn check_unambiguous(&self, stacks: &[Stack], holder: &Stack) -> Result<(), Refusal> {
        // The first stack of a remote backend has the identity even if `--stack` named the stack.
        let was_named = !self.names.contains(&holder.name) && !self.is_default_name(&holder.name);
        let sibling = stacks
            .iter()
            .find(|stack| was_named && self.is_named(stack));
        let own = self
            .legacy_stack(stacks)
            .filter(|_| !self.has_source(holder));
        let Some(other) = sibling.or(own) else {
            return Ok(());
        };
        Err(Refusal {
            message: format!(
                "this configuration has several stacks, such as {} and {}; nothing was changed",
                holder.name, other.name
            ),
            hint: "select a stack with --stack NAME".into(),
        })
    }

    /// Fails if the backend's settings are incomplete, although the directory has a stack with
    /// complete settings. The user has then skipped `init`, and does not want a new stack.
    fn check_initialized(&self, stacks: &[Stack]) -> Result<(), Refusal> {
        let is_complete = |stack: &&Stack| {
            value(stack, BACKEND_TAG).is_some_and(|state| !state.ends_with(INCOMPLETE))
        };
        let mut complete = stacks.iter().filter(is_complete);
        if self.is_incomplete() && complete.any(|stack| self.has_source(stack)) {
            return Err(Refusal {
                message: "cannot select a stack: the backend's settings are incomplete".into(),
                hint: "run `anneal init` with the -backend-config arguments of your environment"
                    .into(),
            });
        }
        Ok(())
    }

    /// Returns the legacy stack that earlier releases selected without `--stack`.
    fn legacy_stack<'a>(&self, stacks: &'a [Stack]) -> Option<&'a Stack> {
        let named = stacks.iter().find(|stack| stack.name == self.legacy_name);
        let same_source: Vec<_> = stacks
            .iter()
            .filter(|stack| self.has_source(stack))
            .collect();
        let stack = match (named, &same_source[..]) {
            (Some(stack), _) if self.has_source(stack) => stack,
            (Some(stack), _)
                if value(stack, SOURCE_TAG).is_none() && !stack.language.is_empty() =>
            {
                stack
            }
            // The directory of the local state was renamed.
            (None, [stack]) if self.is_local => stack,
            _ => return None,
        };
        identity_of(stack).is_none().then_some(stack)
    }

    /// Returns whether `--stack` suffices to give a legacy stack this identity.
    fn may_adopt_by_name(&self, stack: &Stack) -> bool {
        let workspace = |source: &str| Some(source.rsplit_once('@')?.1.to_owned());
        let is_same_source =
            value(stack, SOURCE_TAG).is_none_or(|source| match self.written.scope {
                Scope::Directory(_) => workspace(source) == workspace(&self.source_tag()),
                _ => self.has_source(stack),
            });
        is_same_source && !self.is_parameterized
    }

    /// Chooses the first identity of the stack `name`, which the user named with `--stack`.
    ///
    /// A directory can have several stacks that differ only in their variables. A command without
    /// `--stack` must not select one of those, so such a stack's name is part of its identity. Set
    /// `is_main` if the stack is known to be the configuration's main stack.
    fn tag_for(&self, stacks: &[Stack], name: &str, is_main: bool) -> String {
        let is_free = self.holders(stacks).next().is_none()
            && self
                .legacy_stack(stacks)
                .is_none_or(|stack| stack.name == name);
        let is_default =
            self.is_default_name(name) && !matches!(self.written.scope, Scope::Directory(_));
        if is_free && (is_main || is_default) {
            self.tag()
        } else {
            self.named_tag(name)
        }
    }

    fn selection(&self, name: &str, stack: Option<&Stack>, identity: String) -> Selection {
        let tags = stack.into_iter().flat_map(|stack| &stack.tags).cloned();
        let (mut link_tags, user_tags): (Vec<_>, _) = tags.partition(|tag| is_link_tag(tag));
        let gains_identity = !link_tags.contains(&identity);
        let has_moved = !gains_identity && stack.is_some_and(|stack| self.has_moved(stack));
        if gains_identity {
            link_tags = vec![identity.clone(), self.source_tag()];
            link_tags.extend(self.backend_tag());
        } else if has_moved {
            link_tags.retain(|tag| !tag.starts_with(SOURCE_TAG));
            link_tags.push(self.source_tag());
        }
        Selection {
            name: name.to_owned(),
            exists: stack.is_some(),
            identity,
            gains_identity,
            has_moved,
            commit: stack.map(|stack| stack.commit.clone()).unwrap_or_default(),
            link_tags,
            user_tags,
            ..Selection::default()
        }
    }

    fn holders<'a>(&self, stacks: &'a [Stack]) -> impl Iterator<Item = &'a Stack> + use<'a> {
        let written = self.written_tag();
        let is_written = stacks.iter().any(|stack| stack.tags.contains(&written));
        let tag = if is_written { written } else { self.tag() };
        stacks.iter().filter(move |stack| stack.tags.contains(&tag))
    }

    fn is_default_name(&self, name: &str) -> bool {
        name == self.default_name() || name == self.names[0] || name == self.legacy_name
    }

    fn is_named(&self, stack: &Stack) -> bool {
        stack.tags.contains(&self.named_tag(&stack.name))
    }

    fn has_source(&self, stack: &Stack) -> bool {
        stack.tags.contains(&self.source_tag())
    }

    fn has_moved(&self, stack: &Stack) -> bool {
        let Some((prefix, source)) = self.former_prefix.as_ref().zip(value(stack, SOURCE_TAG))
        else {
            return false;
        };
        // The tag holds only the end of a long path.
        let mut former = [source, &stack.directory].into_iter();
        !self.has_source(stack) && former.any(|path| Path::new(path).starts_with(prefix))
    }

    fn mismatch(&self, stack: &Stack) -> Refusal {
        let name = &stack.name;
        let own = Stack {
            tags: self.selection(name, None, self.tag()).link_tags,
            ..Stack::default()
        };
        let (theirs, ours) = (describe(stack), describe(&own));
        let problem = if identity_of(stack).is_none() && self.is_parameterized {
            format!("has no recorded identity, and may belong to another environment than {ours}")
        } else if theirs == ours {
            format!("belongs to another repository, path or server, which is also shown as {ours}")
        } else {
            format!("belongs to {theirs}, but this configuration is {ours}")
        };
        Refusal {
            message: format!("stack {name} {problem}; nothing was changed"),
            hint: format!(
                "if the stack holds this configuration's objects, run: anneal apply --stack {name} \
                 --move-identity\n  to use a separate stack, pass --stack with another name"
            ),
        }
    }
}

fn already_taken(holder: &Stack) -> Refusal {
    let name = &holder.name;
    Refusal {
        message: format!("cannot move the identity: this configuration already has stack {name}"),
        hint: format!("destroy or abandon stack {name} first, or change the backend"),
    }
}

fn identity_of(stack: &Stack) -> Option<&str> {
    let mut tags = stack.tags.iter().map(String::as_str);
    tags.find(|tag| tag.starts_with(IDENTITY_TAG))
}

fn value<'a>(stack: &'a Stack, prefix: &str) -> Option<&'a str> {
    stack.tags.iter().find_map(|tag| tag.strip_prefix(prefix))
}

/// Returns the value of `TF_WORKSPACE`, if `stack` was created from another workspace.
pub fn conflicting_workspace(environment: &Environment, stack: &Stack) -> Option<String> {
    let selected = environment.setting("TF_WORKSPACE")?.display().to_string();
    (workspace_of(stack)? != selected.trim()).then_some(selected)
}

/// Returns the workspace from which `stack` was created.
pub(crate) fn workspace_of(stack: &Stack) -> Option<&str> {
    let name = value(stack, SOURCE_TAG)?.rsplit('/').next()?;
    let workspace = name.rsplit_once('@').map(|(_, workspace)| workspace);
    Some(workspace.unwrap_or(super::DEFAULT_WORKSPACE))
}

fn describe(stack: &Stack) -> String {
    let source = value(stack, SOURCE_TAG).unwrap_or("an unknown directory");
    match value(stack, BACKEND_TAG) {
        Some(backend) => format!("`{source}` with the state {backend}"),
        None => format!("`{source}`"),
    }
}
