//! What nested stacks tell of themselves. To the cluster they are parts of one graph, so it follows from the events of what is in them:
//! one begins an action with the first of its resources, and ends it after the last.

use std::collections::{BTreeMap, BTreeSet};

use anneal_proto::{codes, v1};

use super::{OWN, Of, SLOTS, Told, beside};
use crate::{
    call::Call,
    failure::Failure,
    nested::Stack,
    words::{State, because, cancelled, stack_reason},
};

/// Those of a whole stack's events, oldest first, that are asked for, with what nested stacks tell. `depth`: so many levels of nested stacks are told with those of the stack.
pub(super) async fn told(
    call: &Call,
    stack: &Stack,
    of: &Of,
    depth: usize,
    mut events: Vec<Told>,
) -> Result<Vec<Told>, Failure> {
    if let Of::Resource(name) = of {
        events.retain(|event| event.event.resource == *name);
        return Ok(events);
    }
    // Inside there is one that only the cluster knows.
    events.retain(|event| !event.event.resource.contains("//"));
    let mut telling = Telling::default();
    for event in events {
        telling.take(event);
    }
    let going_on = telling.open.keys();
    let going_on = going_on.filter(|path| is_shown(stack, of, path, depth));
    let ended = ended(call, stack, going_on.cloned().collect()).await?;
    telling.open.retain(|path, _| ended.contains(path));
    telling.end();
    let mut events = telling.events;
    events.retain(|event| match of {
        Of::Nest(name) => event.event.resource == *name,
        _ => is_within(stack, &event.event.resource, depth),
    });
    events.sort_by_key(|event| event.place);
    Ok(events)
}

/// Whether a resource is in a stack, or in one that is so many levels further in. The stack's own events have no resource.
fn is_within(stack: &Stack, resource: &str, depth: usize) -> bool {
    match resource.strip_prefix(&stack.path) {
        _ if resource.is_empty() => !stack.is_nested(),
        Some(own) => own.matches('/').count() <= depth,
        None => false,
    }
}

/// Whether the nested stack at this path says something that is asked for, itself or as the resource that it is.
fn is_shown(stack: &Stack, of: &Of, path: &str, depth: usize) -> bool {
    let resource = path.trim_end_matches('/');
    match of {
        Of::Nest(name) => resource == name,
        _ => is_within(stack, resource, depth) || is_within(stack, path, depth),
    }
}

/// Those of these nested stacks in which nothing goes on any more.
async fn ended(
    call: &Call,
    stack: &Stack,
    paths: Vec<String>,
) -> Result<BTreeSet<String>, Failure> {
    let around = |path: &str| {
        let resource = path.trim_end_matches('/');
        let end = resource.rfind('/').map_or(0, |at| at + 1);
        resource[..end].to_owned()
    };
    let levels: BTreeSet<String> = paths.iter().map(|path| around(path)).collect();
    let mut ended = BTreeSet::new();
    for level in levels {
        let Some(resources) = call.level_if_there(stack, &level).await? else {
            return Ok(paths.into_iter().collect());
        };
        let resting = resources
            .iter()
            .filter(|it| matches!(&*it.phase, "settled" | "failed" | "on_hold"));
        ended.extend(resting.map(|it| format!("{}/", it.name)));
    }
    Ok(ended)
}

/// An action of a nested stack that has begun.
struct Open {
    action: String,
    /// The last event in it.
    last: Told,
    /// Resources that have failed since, and why.
    failed: BTreeMap<String, v1::CodedMessage>,
}

/// Goes through events, oldest first.
#[derive(Default)]
struct Telling {
    events: Vec<Told>,
    /// What the whole stack does.
    action: String,
    /// What failed first in that.
    failed: Option<String>,
    /// By path, such as `group/`.
    open: BTreeMap<String, Open>,
    /// Paths of all nested stacks so far. What is told of their resources themselves follows from what is in them.
    known: BTreeSet<String>,
    /// Resources that something was told of.
    resources: BTreeSet<String>,
}

impl Telling {
    fn take(&mut self, told: Told) {
        if told.event.resource.is_empty() {
            return self.take_own(told);
        }
        let resource = &told.event.resource;
        if told.state.has_failed() && self.failed.is_none() {
            self.failed = Some(because(resource, &told.event.message()));
        }
        if self.known.contains(&format!("{resource}/")) {
            return;
        }
        let ends = resource.match_indices('/').map(|(at, _)| at + 1);
        for (level, end) in ends.enumerate() {
            self.add(&resource[..end], level as u64, &told);
        }
        self.resources.insert(told.event.resource.clone());
        self.events.push(told);
    }

    /// Takes an event of the whole stack.
    fn take_own(&mut self, mut told: Told) {
        // A deletion begins with two events, of which those of an earlier release say nothing in the first.
        let own = self
            .events
            .iter()
            .rev()
            .find(|it| it.event.resource.is_empty());
        if own.is_some_and(|it| it.event.index == told.event.index && it.state == told.state) {
            return;
        }
        if !told.state.is_in_progress() {
            if told.state.has_failed() {
                told.reason = match &self.failed {
                    _ if told.event.kind == "cancelled" => cancelled(&told.state),
                    Some(failed) if told.event.code != codes::STACK_TIMED_OUT => {
                        stack_reason(&told.state, failed)
                    }
                    _ => told.reason,
                };
            }
            self.end();
            self.events.push(told);
            return;
        }
        self.failed = None;
        self.action.clone_from(&told.state.action);
        self.events.push(told);
    }

    /// Notes an event in the nested stack at this path, so many levels in.
    fn add(&mut self, path: &str, level: u64, told: &Told) {
        let resource = path.trim_end_matches('/');
        if self.known.insert(path.to_owned()) && self.resources.contains(resource) {
            self.events.retain(|event| event.event.resource != resource);
        }
        if !self.open.contains_key(path) {
            let action = match &*self.action {
                "" => told.state.action.clone(),
                action => action.to_owned(),
            };
            let state = State::new(&action, "in_progress");
            self.tell(path, told, 2 * level, &state, None);
            let open = Open {
                action,
                last: told.clone(),
                failed: BTreeMap::new(),
            };
            self.open.insert(path.to_owned(), open);
        }
        let open = self.open.get_mut(path).expect("it was put there");
        open.last = told.clone();
        let own = told.event.resource[path.len()..].to_owned();
        match told.state.has_failed() {
            true => open.failed.insert(own, told.event.message()),
            false => open.failed.remove(&own),
        };
    }

    /// Nothing goes on any more in those that are open.
    fn end(&mut self) {
        for (path, open) in std::mem::take(&mut self.open) {
            let level = path.matches('/').count() as u64;
            let status = match open.failed.is_empty() {
                true => "complete",
                false => "failed",
            };
            let state = State::new(&open.action, status);
            let why = open.failed.iter().next();
            let why = why.map(|(name, why)| (name.as_str(), why));
            // What is further in ends before.
            self.tell(&path, &open.last, SLOTS - 2 * level, &state, why);
        }
    }

    /// Says the same of a nested stack and of the resource that it is in the stack around it.
    /// `why`: what has failed in it, and why.
    fn tell(
        &mut self,
        path: &str,
        at: &Told,
        own: u64,
        state: &State,
        why: Option<(&str, &v1::CodedMessage)>,
    ) {
        let resource = path.trim_end_matches('/');
        let name = resource.rsplit('/').next().unwrap_or_default();
        let outer_why = why.map(|(inner, why)| because(&format!("{name}/{inner}"), why));
        let inner_why = why.map(|(inner, why)| because(inner, why));
        let told = |resource: &str, slot: u64, reason: String| Told {
            place: beside(at.place, slot),
            event: v1::Event {
                resource: resource.to_owned(),
                kind: String::new(),
                text: String::new(),
                code: String::new(),
                ..at.event.clone()
            },
            state: state.clone(),
            reason,
        };
        // The resource begins before its stack does, and ends after it.
        let (outer, inner) = match state.is_in_progress() {
            true => (own, own + 1),
            false => (own + 1, own),
        };
        let reason = outer_why.unwrap_or_else(|| "state changed".to_owned());
        self.events.push(told(resource, outer, reason));
        let reason = stack_reason(state, &inner_why.unwrap_or_default());
        self.events.push(told(path, inner, reason));
    }
}

const _: () = assert!(OWN as usize > 2 * crate::resource::DEEPEST);

#[cfg(test)]
mod tests {
    use super::*;

    fn event(index: u64, resource: &str, action: &str, status: &str) -> Told {
        Told {
            place: (index, OWN),
            event: v1::Event {
                index,
                resource: resource.to_owned(),
                text: "no room".to_owned(),
                ..Default::default()
            },
            state: State::new(action, status),
            reason: String::new(),
        }
    }

    fn told(telling: &mut Telling) -> Vec<String> {
        telling.events.sort_by_key(|event| event.place);
        let shown = telling
            .events
            .iter()
            .map(|it| format!("{} {}", it.event.resource, it.state.text()));
        shown.collect()
    }

    #[test]
    fn a_nested_stack_begins_with_the_first_of_its_resources_and_ends_after_the_last() {
        let mut telling = Telling::default();
        telling.take(event(1, "", "create", "in_progress"));
        telling.take(event(2, "g/0/a", "create", "complete"));
        telling.take(event(3, "g/1/a", "create", "complete"));
        // Somebody refers to it, so the cluster has a resource of that name.
        telling.take(event(4, "g", "create", "complete"));
        telling.take(event(5, "", "create", "complete"));
        let expected = [
            " CREATE_IN_PROGRESS",
            "g CREATE_IN_PROGRESS",
            "g/ CREATE_IN_PROGRESS",
            "g/0 CREATE_IN_PROGRESS",
            "g/0/ CREATE_IN_PROGRESS",
            "g/0/a CREATE_COMPLETE",
            "g/0/ CREATE_COMPLETE",
            "g/0 CREATE_COMPLETE",
            "g/1 CREATE_IN_PROGRESS",
            "g/1/ CREATE_IN_PROGRESS",
            "g/1/a CREATE_COMPLETE",
            "g/1/ CREATE_COMPLETE",
            "g/1 CREATE_COMPLETE",
            "g/ CREATE_COMPLETE",
            "g CREATE_COMPLETE",
            " CREATE_COMPLETE",
        ];
        assert_eq!(told(&mut telling), expected);
    }

    #[test]
    fn what_fails_is_told_before_the_stack_goes_back() {
        let mut telling = Telling::default();
        telling.take(event(1, "", "create", "in_progress"));
        telling.take(event(2, "a", "create", "failed"));
        telling.take(event(3, "", "create", "failed"));
        telling.take(event(4, "", "rollback", "in_progress"));
        // A person goes back without a failure.
        telling.take(event(5, "", "update", "in_progress"));
        telling.take(event(6, "", "rollback", "in_progress"));
        let own = telling
            .events
            .iter()
            .filter(|it| it.event.resource.is_empty());
        let own: Vec<String> = own.map(|it| it.state.text()).collect();
        assert_eq!(
            own,
            [
                "CREATE_IN_PROGRESS",
                "CREATE_FAILED",
                "ROLLBACK_IN_PROGRESS",
                "UPDATE_IN_PROGRESS",
                "ROLLBACK_IN_PROGRESS"
            ]
        );
        let failed = telling.events.iter().find(|it| it.event.index == 3);
        assert_eq!(
            failed.expect("it is told").reason,
            "Resource CREATE failed: ValueError: resources.a: no room"
        );
    }

    #[test]
    fn a_nested_stack_has_failed_if_one_of_its_resources_has() {
        let mut telling = Telling::default();
        telling.take(event(1, "", "update", "in_progress"));
        telling.take(event(2, "g/0", "update", "failed"));
        telling.take(event(3, "", "update", "failed"));
        let told = telling
            .events
            .iter()
            .find(|it| it.event.resource == "g/" && it.state.has_failed());
        let reason = &told.expect("it is told").reason;
        assert_eq!(
            reason,
            "Resource UPDATE failed: ValueError: resources.0: no room"
        );
    }
}
