//! Gathers the inputs of [`decide`] from a stack and its backend, and words the verdict.

mod advice;

use anneal_proto::v1::{ListStacksRequest, Resource, Stack, SubmitHeader, publishing::Mode};
use anneal_tf_backend::State;

use super::claim::{EMPTY_BACKEND_TAG, ImportTag, ImportableState, is_publisher};
use super::decision::{
    BackendKind, Basis, Content, Publishing, Situation, Stage, StartMode, Verdict, decide,
};
use super::objects::Difference;
use super::{BackendPrecondition, Origin, Version, publishes, publishing_mode};
use crate::backend::StateAndLock;
use crate::identity::Refusal;

const NOTHING_TO_IMPORT: &str = "warning: Terraform's state has no objects to import, so the stack \
    starts empty";
const NEEDS_CONSENT: &str = "an apply that creates objects will fail; if this configuration was \
    never applied, pass --start-empty instead of --import-state";

/// A stack, or its absence, together with what its backend holds.
pub struct Survey<'a> {
    origin: &'a Origin,
    header: &'a SubmitHeader,
    precondition: &'a BackendPrecondition,
    stack: Option<Stack>,
    situation: Situation,
    /// `None` until [`Survey::set_state`], and so if the decision does not depend on the backend.
    reading: Option<Reading>,
}

struct Reading {
    state: Option<State>,
    /// The reason why the state could not be read, or why the state may be about to change.
    doubt: Option<String>,
}

/// The permission to proceed.
#[derive(Default)]
pub struct Clearance {
    /// The state that the plan must import.
    pub import: Option<Vec<u8>>,
    /// Whether the stack does not exist, and the backend has no objects.
    pub is_backend_empty: bool,
    /// Whether the new stack takes over from a state that Terraform has written to the backend. The
    /// readers of that state get outdated values unless the stack publishes.
    pub succeeds_state: bool,
    /// The value for [`BackendPrecondition::needs_directory`].
    pub needs_directory: bool,
    pub warning: Option<String>,
}

impl<'a> Survey<'a> {
    /// Starts the decision about the request with `header`. The caller reads the backend if
    /// [`Self::needs_state`] says so.
    pub fn new(
        origin: &'a Origin,
        header: &'a SubmitHeader,
        precondition: &'a BackendPrecondition,
        stack: Option<Stack>,
        stage: Stage,
    ) -> Self {
        let location = &origin.location;
        let situation = Situation {
            basis: stack.as_ref().map_or(Basis::Absent, basis),
            publishing: publishing(header, stack.as_ref()),
            backend: if location.file().is_some() {
                BackendKind::Local
            } else if location.is_supported() {
                BackendKind::Remote
            } else {
                BackendKind::Unsupported
            },
            content: Content::Unread,
            start: precondition.start,
            stage,
            is_destroy: (header.configuration.as_ref()).is_some_and(|settings| settings.destroy),
            is_compatible: origin.is_compatible || precondition.is_compatible,
        };
        Self {
            origin,
            header,
            precondition,
            stack,
            situation,
            reading: None,
        }
    }

    /// Returns whether [`Self::set_state`] must be called before the other methods.
    pub fn needs_state(&self) -> bool {
        self.reading.is_none() && decide(self.situation) == Verdict::Read
    }

    /// Supplies what the backend holds, or the reason why the backend cannot be read.
    pub fn set_state(&mut self, result: Result<StateAndLock, String>) {
        let (state, doubt) = result.unwrap_or_else(|reason| (None, Some(reason)));
        self.reading = Some(Reading { state, doubt });
    }

    /// Returns the requests that list the stacks which [`Self::conclude`] needs.
    pub fn queries(&self) -> Vec<ListStacksRequest> {
        let candidate = self.candidate();
        candidate.map_or_else(Vec::new, |state| state.queries(&self.header.namespace))
    }

    /// Returns whether [`Self::conclude`] needs the stack's resources.
    pub fn needs_resources(&self) -> bool {
        let pair = self.stack.as_ref().zip(self.state());
        pair.is_some_and(|(stack, state)| {
            !matches!(by_record(stack, state), Some(Content::Own | Content::Empty))
        })
    }

    /// Decides whether the command may proceed.
    ///
    /// # Errors
    ///
    /// Refuses if the command could duplicate or delete objects that Terraform's state lists.
    ///
    /// # Panics
    ///
    /// Panics if the survey still [needs the state](Self::needs_state).
    pub fn conclude(self, stacks: &[Stack], resources: &[Resource]) -> Result<Clearance, Refusal> {
        let claim = self.claim(stacks);
        let difference = self.state().filter(|_| self.needs_resources());
        let difference = difference.and_then(|state| Difference::of(resources, state));
        let content = self.content(claim.is_some(), difference.as_ref());
        let situation = Situation {
            content,
            ..self.situation
        };
        // A state file that does not exist in this checkout need not be looked for in another one.
        let is_shared = situation.backend != BackendKind::Local || self.state().is_some();
        let mut clearance = Clearance {
            needs_directory: self.reading.is_some()
                && (self.stack.is_none() || is_shared)
                && situation.refuses_later_write(),
            ..Clearance::default()
        };
        let explain = |problem| self.explain(problem, claim.as_ref(), difference.as_ref());
        match decide(situation) {
            Verdict::Proceed => {}
            Verdict::Import => {
                clearance.import = self.state().map(|state| state.bytes.clone());
                clearance.succeeds_state = true;
            }
            Verdict::StartEmpty => {
                clearance.is_backend_empty = true;
                // A state without objects can still have outputs.
                clearance.succeeds_state = (self.state())
                    .is_some_and(|state| !state.is_empty() && state.publisher.is_none());
                clearance.warning = match situation.start {
                    _ if situation.is_destroy => None,
                    StartMode::Backend => Some(format!("{NOTHING_TO_IMPORT}\n  {NEEDS_CONSENT}")),
                    StartMode::BackendWithChanges => Some(NOTHING_TO_IMPORT.to_owned()),
                    _ => None,
                };
            }
            Verdict::Warn(problem) => {
                let Refusal { message, hint } = explain(problem);
                clearance.warning = Some(format!("warning: {message}\n  {hint}"));
            }
            Verdict::Refuse(problem) => return Err(self.refusal(problem, explain(problem))),
            Verdict::Read => unreachable!("the caller has called `set_state`"),
        }
        Ok(clearance)
    }

    fn state(&self) -> Option<&State> {
        self.reading.as_ref()?.state.as_ref()
    }

    fn candidate(&self) -> Option<ImportableState> {
        let state = self.state().filter(|state| state.has_objects);
        ImportableState::parse(&state.filter(|_| self.stack.is_none())?.bytes)
    }

    /// Returns the refusal if the backend's objects belong to one of `stacks`.
    fn claim(&self, stacks: &[Stack]) -> Option<Refusal> {
        // If a concurrent apply has created the stack, the member rejects the plan as stale, and
        // the command can plan again.
        let is_raced = |stack: &Stack| {
            self.situation.stage != Stage::Plan
                && stack.name == self.header.name
                && stack.deleted_ms == 0
        };
        let others = Vec::from_iter(stacks.iter().filter(|stack| !is_raced(stack)).cloned());
        self.candidate()?.check(&others).err()
    }

    fn content(&self, is_claimed: bool, difference: Option<&Difference>) -> Content {
        let Some(Reading { state, doubt }) = &self.reading else {
            return Content::Unread;
        };
        let Some(stack) = &self.stack else {
            let objects = state.as_ref().filter(|state| state.has_objects);
            return match (objects.map(Version::of), &self.precondition.imported) {
                _ if doubt.is_some() => Content::Unreadable,
                (now, Some(planned)) if now.as_ref() != Some(planned) => Content::Written,
                (None, _) => Content::Empty,
                _ if is_claimed => Content::Claimed,
                (Some(_), Some(_)) => Content::Own,
                (Some(_), None) => Content::Unmanaged,
            };
        };
        let by_objects = || match difference {
            Some(difference) if difference.only_in_state.is_empty() => Content::Own,
            _ => Content::Unmanaged,
        };
        let content = state.as_ref().map_or(Content::Empty, |state| {
            by_record(stack, state).unwrap_or_else(by_objects)
        });
        match content {
            // A lock must not hide a write that has already happened.
            Content::Empty | Content::Own if doubt.is_some() => Content::Unreadable,
            content => content,
        }
    }
}

fn basis(stack: &Stack) -> Basis {
    match ImportTag::of(stack) {
        Some(imported) if imported.is_from_backend => Basis::Imported,
        Some(_) => Basis::File,
        None if stack.tags.iter().any(|tag| tag == EMPTY_BACKEND_TAG) => Basis::EmptyBackend,
        None => Basis::Untracked,
    }
}

fn publishing(header: &SubmitHeader, stack: Option<&Stack>) -> Publishing {
    let has_published = stack.is_some_and(|stack| stack.publication.is_some());
    if has_published && publishing_mode(header) == Some(Mode::Off) {
        Publishing::Stops
    } else if has_published || publishes(header) {
        Publishing::Yes
    } else {
        Publishing::No
    }
}

/// Classifies `state` by what `stack` has recorded. Returns `None` if only the objects can tell.
fn by_record(stack: &Stack, state: &State) -> Option<Content> {
    let imported = ImportTag::of(stack);
    let publication = stack.publication.as_ref();
    if is_publisher(state, stack) {
        Some(Content::Own)
    } else if publication.is_some_and(|publication| publication.revision > 0) {
        Some(Content::Written)
    } else if let Some(imported) = imported.filter(|imported| imported.has_lineage(state)) {
        let is_later = state.serial > imported.serial;
        Some(if is_later {
            Content::Written
        } else {
            Content::Own
        })
    } else {
        match basis(stack) {
            // A destroy keeps the lineage, so this state says as little as a missing state.
            _ if !state.has_objects => Some(Content::Empty),
            Basis::Imported | Basis::EmptyBackend => Some(Content::Written),
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn state(lineage: &str, serial: u64, objects: usize) -> State {
        let resource = json!({"mode": "managed", "instances": [{"attributes": {"id": "a"}}]});
        let resources = vec![resource; objects];
        let file =
            json!({"version": 4, "lineage": lineage, "serial": serial, "resources": resources});
        State::parse(file.to_string().into_bytes()).unwrap()
    }

    #[test]
    fn empty_state_outdates_an_import_only_if_it_continues_the_imported_state() {
        let imported = ImportableState::parse(&state("imported", 3, 1).bytes).unwrap();
        let stack = Stack {
            tags: vec![imported.tag(true)],
            ..Stack::default()
        };
        let content = |state| by_record(&stack, &state);
        assert_eq!(content(state("other", 1, 0)), Some(Content::Empty));
        assert_eq!(content(state("other", 1, 1)), Some(Content::Written));
        assert_eq!(content(state("imported", 4, 0)), Some(Content::Written));
    }
}
