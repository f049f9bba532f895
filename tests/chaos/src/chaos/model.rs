//! The sequential model of a stack, against which client histories are checked for linearizability.

use std::{
    collections::{BTreeMap, hash_map::DefaultHasher},
    fmt,
    hash::{Hash, Hasher},
    rc::Rc,
};

use super::{
    content::Content,
    history::{Outcome, StackRequest},
    record::{ClientAction, ClientOperation},
};
use crate::checker::{StackSummary, linear::Model};

/// The state of a stack between two operations.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) enum Stack {
    /// The stack does not exist.
    Absent {
        /// The highest id that clients saw for earlier, now deleted stacks with this name, or 0 if
        /// they saw none. A new stack with this name must get a higher id.
        previous_id: u64,
    },
    /// The stack exists.
    Present(LiveStack),
}

/// The state of an existing stack.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct LiveStack {
    /// The stack id, or 0 if a request with an unknown outcome created the stack and no client has
    /// seen the id yet.
    id: u64,
    /// Exclusive lower bound for this stack's id: the highest id seen for any earlier stack with
    /// the same name.
    previous_id: u64,
    paused: bool,
    /// Whether deletion has started. The stack can then disappear at any time.
    deleting: bool,
    revisions: RevisionHistory,
}

/// The content of every revision, oldest first. The last entry is the current revision.
#[derive(Clone)]
struct RevisionHistory {
    /// Hash of the `contents` field, used for cheap comparison.
    digest: u64,
    contents: Rc<Vec<Rc<Content>>>,
}

impl RevisionHistory {
    fn first(content: &Content) -> Self {
        let none = Self {
            digest: 0,
            contents: Rc::default(),
        };
        none.with(content)
    }

    fn with(&self, content: &Content) -> Self {
        let mut hasher = DefaultHasher::new();
        (self.digest, content).hash(&mut hasher);
        let mut contents = self.contents.to_vec();
        contents.push(Rc::new(content.clone()));
        Self {
            digest: hasher.finish(),
            contents: Rc::new(contents),
        }
    }

    fn revision(&self) -> u64 {
        self.contents.len() as u64
    }

    fn at(&self, revision: u64) -> Option<&Content> {
        let position = usize::try_from(revision.checked_sub(1)?).ok()?;
        self.contents.get(position).map(|content| &**content)
    }
}

impl PartialEq for RevisionHistory {
    fn eq(&self, other: &Self) -> bool {
        (self.digest, self.revision()) == (other.digest, other.revision())
    }
}

impl Eq for RevisionHistory {}

impl Hash for RevisionHistory {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.digest.hash(state);
    }
}

impl fmt::Debug for RevisionHistory {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let now = self.at(self.revision());
        write!(f, "revision {}: {:?}", self.revision(), now.map(values))
    }
}

fn values(content: &Content) -> BTreeMap<String, u64> {
    let values = content
        .iter()
        .map(|(name, item)| (name.clone(), item.value));
    values.collect()
}

impl LiveStack {
    fn content(&self) -> &Content {
        static NOTHING: Content = Content::new();
        self.revisions
            .at(self.revisions.revision())
            .unwrap_or(&NOTHING)
    }

    fn revised(&self, content: &Content, deleting: bool) -> Stack {
        Stack::Present(Self {
            paused: false,
            deleting,
            revisions: self.revisions.with(content),
            ..self.clone()
        })
    }

    /// Returns the stack's state after `content` is submitted, and whether a new revision was
    /// created. Unchanged content creates no revision, unless the stack is being deleted.
    fn declared(&self, content: &Content) -> (Stack, bool) {
        if content == self.content() && !self.deleting {
            (Stack::Present(self.clone()), false)
        } else {
            (self.revised(content, false), true)
        }
    }

    fn with_pause(&self, paused: bool) -> (Stack, bool) {
        let live = Self {
            paused,
            ..self.clone()
        };
        (Stack::Present(live), self.paused != paused)
    }

    /// Applies a request. Returns the new state and whether it changed, or `None` if the request is
    /// rejected.
    fn change(&self, request: &StackRequest, base: Option<u64>) -> Option<(Stack, bool)> {
        if self.has_moved(base) {
            return None;
        }
        Some(match request {
            StackRequest::Create(_) => return None,
            StackRequest::Up(content) => self.declared(content),
            StackRequest::Patch(_) if self.deleting => return None,
            StackRequest::Patch(patch) => self.declared(&patch.apply_to(self.content())?),
            // For a rollback, take the restored content from revision `to` in the model's own
            // history. The request also has a `content` field, but that is only the client's
            // expectation.
            StackRequest::Rollback { to, .. }
                if *to == self.revisions.revision() && !self.deleting =>
            {
                (Stack::Present(self.clone()), false)
            }
            StackRequest::Rollback { to, .. } => {
                (self.revised(self.revisions.at(*to)?, false), true)
            }
            StackRequest::Delete if self.deleting => (Stack::Present(self.clone()), false),
            StackRequest::Delete => (self.revised(&Content::new(), true), true),
            StackRequest::Pause => self.with_pause(true),
            StackRequest::Resume => self.with_pause(false),
        })
    }

    fn has_moved(&self, base: Option<u64>) -> bool {
        base.is_some_and(|base| base != self.revisions.revision())
    }

    /// Returns whether the cluster may reject `request` with the error code `reason` while the
    /// stack is in this state. Several codes can be valid for the same request. Returns `None` for
    /// a code that is unrelated to the stack's state.
    fn may_reject(&self, request: &StackRequest, base: Option<u64>, reason: &str) -> Option<bool> {
        Some(match reason {
            // `Up` means "create or update", but can still fail with `stack_exists` if another
            // request creates the stack concurrently.
            "stack_exists" => matches!(request, StackRequest::Create(_) | StackRequest::Up(_)),
            "stack_not_found" => false,
            "deleting" => self.deleting && matches!(request, StackRequest::Patch(_)),
            "base_moved" => self.has_moved(base),
            "revision_not_found" => {
                matches!(request, StackRequest::Rollback { to, .. } if *to > self.revisions.revision())
            }
            "invalid_template" | "dangling_reference" => {
                matches!(request, StackRequest::Patch(patch) if patch.apply_to(self.content()).is_none())
            }
            _ => return None,
        })
    }

    /// Checks the stack id from a response against the model, and stores the id if none was known.
    /// Returns `None` if `id` differs from the known id, or is not higher than the ids of earlier
    /// stacks with this name.
    fn with_reported_id(mut self, id: u64) -> Option<Self> {
        if self.id == 0 && id > self.previous_id {
            self.id = id;
        }
        (self.id == id).then_some(self)
    }

    fn matches_summary(&self, summary: &StackSummary) -> bool {
        let status = match summary.status.as_str() {
            "deleting" => self.deleting,
            "paused" => self.paused && !self.deleting,
            // A paused stack with no pending work is reported as converged.
            "converged" => !self.deleting,
            _ => !self.paused && !self.deleting,
        };
        status && self.revisions.revision() == summary.revision
    }
}

impl Stack {
    fn change(&self, request: &StackRequest, base: Option<u64>) -> Option<(Self, bool)> {
        match (self, request) {
            (Self::Present(live), _) => live.change(request, base),
            (
                Self::Absent { previous_id: after },
                StackRequest::Create(content) | StackRequest::Up(content),
            ) if base.is_none() => {
                let live = LiveStack {
                    id: 0,
                    previous_id: *after,
                    paused: false,
                    deleting: false,
                    revisions: RevisionHistory::first(content),
                };
                Some((Self::Present(live), true))
            }
            (Self::Absent { .. }, _) => None,
        }
    }

    /// Returns the states that the stack can reach without a request. For example, a deletion in
    /// progress can finish at any time.
    fn spontaneous_states(&self) -> Vec<Self> {
        let mut by_now = vec![self.clone()];
        if let Self::Present(live) = self
            && live.deleting
        {
            let after = live.id.max(live.previous_id);
            by_now.push(Self::Absent { previous_id: after });
        }
        by_now
    }

    fn with_reported_revision(self, id: u64, revision: u64) -> Option<Self> {
        match self {
            Self::Present(live) if live.revisions.revision() == revision => {
                live.with_reported_id(id).map(Self::Present)
            }
            _ => None,
        }
    }

    /// Returns whether the cluster may reject `request` with the error code `reason`, given this
    /// state of the stack. Returns `None` for a code that the model does not cover. See
    /// [`LiveStack::may_reject`].
    fn may_reject(&self, request: &StackRequest, base: Option<u64>, reason: &str) -> Option<bool> {
        match self {
            Self::Present(live) => live.may_reject(request, base, reason),
            Self::Absent { .. } => Some(match reason {
                "stack_not_found" => !matches!(request, StackRequest::Create(_)),
                "stack_exists" | "deleting" | "base_moved" | "revision_not_found"
                | "invalid_template" | "dangling_reference" => false,
                _ => return None,
            }),
        }
    }
}

/// The [`Model`] of a single stack.
pub(super) struct StackModel;

impl Model for StackModel {
    type State = Stack;
    type Operation = ClientOperation;

    fn initial_state(&self) -> Stack {
        Stack::Absent { previous_id: 0 }
    }

    fn step(&self, state: &Stack, operation: &ClientOperation) -> Vec<Stack> {
        let step = |before: Stack| match &operation.did {
            ClientAction::Changed {
                asked: request,
                base,
                outcome:
                    Outcome::Ok {
                        stack_id,
                        revision,
                        changed,
                        ..
                    },
            } => {
                let (after, has_changed) = before.change(request, *base)?;
                let after = after.with_reported_revision(*stack_id, *revision)?;
                (has_changed == *changed).then_some(after)
            }
            ClientAction::Changed {
                asked: request,
                base,
                outcome: Outcome::Refused(reason),
            } => match before.may_reject(request, *base, reason) {
                Some(refuses) => refuses.then_some(before),
                None => Some(state.clone()),
            },
            ClientAction::Changed {
                asked: request,
                base,
                outcome: Outcome::Unknown(_),
            } => before.change(request, *base).map(|(after, _)| after),
            ClientAction::Shown(None) | ClientAction::Read(None) => {
                matches!(before, Stack::Absent { .. }).then_some(before)
            }
            ClientAction::Shown(Some(summary)) => match before {
                Stack::Present(live) if live.matches_summary(summary) => {
                    live.with_reported_id(summary.id).map(Stack::Present)
                }
                _ => None,
            },
            ClientAction::Read(Some(read)) => match before {
                Stack::Present(live) if values(live.content()) == *read => {
                    Some(Stack::Present(live))
                }
                _ => None,
            },
        };
        let mut after: Vec<Stack> = state
            .spontaneous_states()
            .into_iter()
            .filter_map(step)
            .collect();
        after.dedup();
        after
    }
}

#[cfg(test)]
mod tests;
