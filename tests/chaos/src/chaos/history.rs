//! Tracks the requests sent for a stack and their outcomes, to work out which states the stack
//! could be in. A state is the set of declared resources (`Content`).

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use super::content::{Content, Patch};

/// Maximum number of possible stack states to track. Each request with an unknown outcome adds
/// possibilities. Beyond this limit, the harness gives up because the history is too ambiguous to
/// check.
const MAX_POSSIBILITIES: usize = 20_000;

/// A write request for a stack.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum StackRequest {
    /// Create the stack. Rejected if the stack exists.
    Create(Content),
    /// Create or update the stack.
    Up(Content),
    /// Set and remove individual objects.
    Patch(Patch),
    /// Roll back to an earlier revision.
    Rollback {
        /// The target revision.
        to: u64,
        /// The content of the target revision.
        content: Content,
    },
    /// Delete the stack.
    Delete,
    /// Pause the stack.
    Pause,
    /// Resume the stack.
    Resume,
}

impl StackRequest {
    /// Returns the request's name, as used in reports.
    pub fn name(&self) -> &'static str {
        match self {
            Self::Create(_) => "create",
            Self::Up(_) => "up",
            Self::Patch(_) => "patch",
            Self::Rollback { .. } => "rollback",
            Self::Delete => "delete",
            Self::Pause => "pause",
            Self::Resume => "resume",
        }
    }

    /// Returns whether the request can change the stack's content.
    pub fn revises(&self) -> bool {
        !matches!(self, Self::Pause | Self::Resume)
    }

    /// Applies the request to a stack with the content `before`, which is `None` if the stack does
    /// not exist. Returns `None` if the request would be rejected.
    pub fn apply_to(&self, before: &Option<Content>) -> Option<Option<Content>> {
        match (self, before) {
            (Self::Create(_), Some(_)) => None,
            (Self::Create(content) | Self::Up(content), _) => Some(Some(content.clone())),
            (Self::Patch(patch), Some(before)) => patch.apply_to(before).map(Some),
            // `before` becomes `None` as soon as a delete is accepted. A stack can still be rolled
            // back while its deletion is in progress, so accept a rollback in that case too.
            (Self::Rollback { content, .. }, _) => Some(Some(content.clone())),
            (Self::Delete, _) => Some(None),
            (Self::Pause | Self::Resume, _) => Some(before.clone()),
            (Self::Patch(_), None) => None,
        }
    }
}

/// The outcome of a write request.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Outcome {
    /// The request was committed.
    Ok {
        /// The id of the stack.
        stack_id: u64,
        /// The stack's revision after the request.
        revision: u64,
        /// Whether the request created a new revision.
        changed: bool,
        /// The log index in the response. For a retried request, this can be higher than the index
        /// at which the change was first applied.
        index: u64,
    },
    /// The request was rejected for the given reason.
    Refused(String),
    /// The request may have been applied, or may be applied later.
    Unknown(String),
}

/// A write request with its timing and outcome.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct WriteRecord {
    /// When the request was sent, in microseconds since the Unix epoch.
    pub asked_us: u64,
    /// When the response arrived, in microseconds since the Unix epoch.
    pub answered_us: u64,
    /// When the request was sent, in nanoseconds on the monotonic clock.
    pub called_ns: u64,
    /// When the response arrived, in nanoseconds on the monotonic clock.
    pub returned_ns: u64,
    /// The id that makes retries of the request idempotent.
    pub request_id: String,
    /// The request that was sent.
    pub asked: StackRequest,
    /// The outcome of the request.
    pub outcome: Outcome,
    /// Whether the client stopped waiting and later looked up the outcome by request id. If so,
    /// `answered_us` and `returned_ns` are the time of that lookup's response.
    pub is_settled_late: bool,
}

/// Sorts a client's writes into commit order for [`ExpectedContent::record`].
///
/// Most writes commit in the order in which they were sent. But if the client stopped waiting for a
/// write and looked up its outcome later, subsequent writes may have committed first. Such a write
/// is ordered by its revision number.
pub(super) fn in_commit_order(operations: &[WriteRecord]) -> Vec<&WriteRecord> {
    let position = |done: &WriteRecord| match done.outcome {
        Outcome::Ok {
            stack_id,
            revision,
            changed,
            ..
        } if done.asked.revises() => Some((stack_id, revision, !changed)),
        _ => None,
    };
    let (mut late, direct): (Vec<&WriteRecord>, Vec<&WriteRecord>) = operations
        .iter()
        .partition(|done| done.is_settled_late && position(done).is_some());
    late.sort_by_key(|done| position(done));
    let mut late = late.into_iter().peekable();
    let mut ordered = Vec::new();
    for done in direct {
        while let Some(earlier) = late.next_if(|late| position(late) < position(done)) {
            ordered.push(earlier);
        }
        ordered.push(done);
    }
    ordered.extend(late);
    ordered
}

/// The states that a stack could be in, given the responses received so far.
#[derive(Clone, Debug)]
pub struct ExpectedContent {
    /// The possible states of the stack immediately after its last acknowledged change. `None`
    /// means that the stack does not exist.
    possible: Vec<Option<Content>>,
    /// Stack id and revision of the last acknowledged change.
    at: Option<(u64, u64)>,
    /// Changes with an unknown outcome. Each may have been applied already, or may be applied at
    /// any later time.
    unknown: Vec<StackRequest>,
}

impl Default for ExpectedContent {
    fn default() -> Self {
        Self {
            possible: vec![None],
            at: None,
            unknown: Vec::new(),
        }
    }
}

impl ExpectedContent {
    /// Returns the stack's state after the last acknowledged change. Returns `None` if requests
    /// with unknown outcomes leave several states possible.
    pub fn certain(&self) -> Option<&Option<Content>> {
        match self.possible.as_slice() {
            [one] => Some(one),
            _ => None,
        }
    }

    /// Returns a best guess at the stack's state after the last acknowledged change: the last entry
    /// of `self.possible`.
    pub fn likely(&self) -> Option<&Option<Content>> {
        self.possible.last()
    }

    /// Returns the stack id and revision of the last acknowledged change.
    pub fn at(&self) -> Option<(u64, u64)> {
        self.at
    }

    /// Records the outcome of a request, and updates the set of states that the stack could be in.
    ///
    /// # Errors
    ///
    /// Returns an error if the cluster acknowledged a change that is impossible in all of those
    /// states.
    pub fn record(&mut self, request: &StackRequest, outcome: &Outcome) -> Result<(), String> {
        if !request.revises() {
            return Ok(());
        }
        match outcome {
            Outcome::Refused(_) => Ok(()),
            Outcome::Unknown(_) => {
                self.unknown.push(request.clone());
                Ok(())
            }
            Outcome::Ok {
                stack_id,
                revision,
                changed,
                ..
            } => {
                let bases = self.contents_before(*stack_id, *revision, *changed)?;
                let possible: Vec<_> = bases
                    .iter()
                    .filter_map(|base| {
                        request
                            .apply_to(base)
                            .filter(|after| *changed || after == base)
                    })
                    .collect();
                if possible.is_empty() {
                    return Err(format!(
                        "{} was acknowledged as revision {revision}, but is inconsistent \
                         with every possible state of the stack",
                        request.name()
                    ));
                }
                self.possible = unique(possible);
                self.at = Some((*stack_id, *revision));
                Ok(())
            }
        }
    }

    /// Returns the possible states of the stack just before an acknowledged request. `revision` is
    /// the revision in the response, and `changed` is true if the request created that revision.
    ///
    /// For example, suppose that revision 3 was acknowledged last and this request created revision
    /// 5. A request with an unknown outcome must have created revision 4, so the result includes
    /// the effect of each such request.
    fn contents_before(
        &self,
        stack_id: u64,
        revision: u64,
        changed: bool,
    ) -> Result<Vec<Option<Content>>, String> {
        let revision = revision.saturating_sub(u64::from(changed));
        match self.at {
            Some((id, known)) if id == stack_id => match revision.checked_sub(known) {
                Some(steps) => Ok(self.reachable(&self.possible, steps)),
                None => Err(format!("the revision went back from {known} to {revision}")),
            },
            Some((id, _)) if id > stack_id => Err(format!("stack {stack_id} is older than {id}")),
            _ if self.may_be_gone() => Ok(self.reachable(&[None], revision)),
            _ => Err("the stack was recreated without having been deleted".to_owned()),
        }
    }

    fn may_be_gone(&self) -> bool {
        self.possible.contains(&None) || self.unknown.contains(&StackRequest::Delete)
    }

    /// Returns all states that can result from applying at most `steps` requests to a state in
    /// `from`. The requests are those with unknown outcomes, tried in every order.
    fn reachable(&self, from: &[Option<Content>], steps: u64) -> Vec<Option<Content>> {
        let mut seen: BTreeSet<Option<Content>> = from.iter().cloned().collect();
        let mut frontier = from.to_vec();
        for _ in 0..steps.min(self.unknown.len() as u64) {
            let mut next = Vec::new();
            for base in &frontier {
                for request in &self.unknown {
                    if let Some(after) = request.apply_to(base)
                        && seen.insert(after.clone())
                    {
                        next.push(after);
                    }
                }
            }
            assert!(
                seen.len() <= MAX_POSSIBILITIES,
                "too many unknown outcomes to check the history"
            );
            frontier = next;
        }
        seen.into_iter().collect()
    }

    /// Returns the possible states of the stack at the end of the run. `at` is its final id and
    /// revision, or `None` if the stack does not exist.
    ///
    /// # Errors
    ///
    /// Returns an error if the id or revision is lower than in an acknowledged change, or if the
    /// stack is missing although no request could have deleted it.
    pub fn final_contents(&self, at: Option<(u64, u64)>) -> Result<Vec<Option<Content>>, String> {
        let Some((stack_id, revision)) = at else {
            return if self.may_be_gone() {
                Ok(vec![None])
            } else {
                Err(format!(
                    "the stack disappeared after {:?} without having been deleted",
                    self.at
                ))
            };
        };
        let contents = self.contents_before(stack_id, revision, false)?;
        Ok(contents.into_iter().filter(Option::is_some).collect())
    }
}

fn unique(mut contents: Vec<Option<Content>>) -> Vec<Option<Content>> {
    contents.sort();
    contents.dedup();
    contents
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::chaos::content::draw_content;
    use anneal_test_harness::SeededRng;

    fn ok(stack_id: u64, revision: u64) -> Outcome {
        Outcome::Ok {
            stack_id,
            revision,
            changed: true,
            index: revision,
        }
    }

    fn contents() -> (Content, Content, Content) {
        let mut chance = SeededRng::from_seed(1);
        let mut one = || draw_content(&mut chance, false);
        (one(), one(), one())
    }

    #[test]
    fn lost_acknowledged_change_is_detected() {
        let (a, b, _) = contents();
        let mut known = ExpectedContent::default();
        known
            .record(&StackRequest::Create(a.clone()), &ok(5, 1))
            .unwrap();
        known
            .record(&StackRequest::Up(b.clone()), &ok(5, 2))
            .unwrap();
        assert_eq!(known.final_contents(Some((5, 2))).unwrap(), [Some(b)]);
        assert!(known.final_contents(Some((5, 1))).is_err());
        assert!(known.final_contents(None).is_err());
    }

    #[test]
    fn unknown_change_may_or_may_not_have_been_applied() {
        let (a, b, c) = contents();
        let mut known = ExpectedContent::default();
        known
            .record(&StackRequest::Create(a.clone()), &ok(5, 1))
            .unwrap();
        let unknown = Outcome::Unknown("lost".into());
        known
            .record(&StackRequest::Up(b.clone()), &unknown)
            .unwrap();
        assert_eq!(
            known.final_contents(Some((5, 1))).unwrap(),
            [Some(a.clone())]
        );
        assert!(
            known
                .final_contents(Some((5, 2)))
                .unwrap()
                .contains(&Some(b))
        );
        assert_eq!(known.certain(), Some(&Some(a.clone())));
        known
            .record(&StackRequest::Up(c.clone()), &ok(5, 3))
            .unwrap();
        assert_eq!(known.final_contents(Some((5, 3))).unwrap(), [Some(c)]);
    }

    #[test]
    fn patch_after_unknown_change_has_two_possible_results() {
        let (a, b, _) = contents();
        let mut known = ExpectedContent::default();
        known
            .record(&StackRequest::Create(a.clone()), &ok(5, 1))
            .unwrap();
        let unknown = Outcome::Unknown("lost".into());
        known
            .record(&StackRequest::Up(b.clone()), &unknown)
            .unwrap();
        let empty_patch = StackRequest::Patch(Patch::default());
        known.record(&empty_patch, &ok(5, 3)).unwrap();
        assert_eq!(known.certain(), None);
        let mut follows = ExpectedContent::default();
        follows
            .record(&StackRequest::Create(a.clone()), &ok(5, 1))
            .unwrap();
        follows.record(&StackRequest::Up(b), &unknown).unwrap();
        follows.record(&empty_patch, &ok(5, 2)).unwrap();
        assert_eq!(follows.certain(), Some(&Some(a)));
    }

    #[test]
    fn revisions_never_decrease() {
        let (a, b, _) = contents();
        let mut known = ExpectedContent::default();
        known.record(&StackRequest::Create(a), &ok(5, 3)).unwrap();
        assert!(known.record(&StackRequest::Up(b), &ok(5, 3)).is_err());
    }

    #[test]
    fn stack_that_reappears_after_deletion_is_detected() {
        let (a, _, _) = contents();
        let mut known = ExpectedContent::default();
        known.record(&StackRequest::Create(a), &ok(5, 1)).unwrap();
        known.record(&StackRequest::Delete, &ok(5, 2)).unwrap();
        assert_eq!(known.final_contents(None).unwrap(), [None]);
        assert_eq!(known.final_contents(Some((5, 2))).unwrap(), []);
    }
}
