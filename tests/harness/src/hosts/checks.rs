//! Finds violations in the journal of the slow cloud, by replaying the journal.

use std::collections::{BTreeMap, BTreeSet};

use super::journal::{Action, Call, Event, Kind};

#[derive(Debug)]
struct Object<'a> {
    stack: &'a str,
    kind: Kind,
    settings: &'a str,
    /// The position of the create's request in the journal.
    created: usize,
    /// The highest numbers of the updates that have arrived and that have finished. Both start at
    /// `created`. The late request of a frozen host has a low number, and so raises neither.
    arrived: usize,
    finished: usize,
}

#[derive(Default)]
struct Replay<'a> {
    objects: BTreeMap<&'a str, Object<'a>>,
    /// The provisioners that have begun since the last request for their stack, as the stack, the
    /// resource's id, and whether the provisioner runs on destroy.
    scripts: BTreeSet<(&'a str, &'a str, bool)>,
}

/// Returns a description of each violation.
pub(super) fn violations(journal: &[Event]) -> Vec<String> {
    let mut replay = Replay::default();
    let events = journal.iter().enumerate();
    Vec::from_iter(events.filter_map(|(position, event)| {
        let violation = replay.step(position, event)?;
        Some(format!("event {position}: {violation}"))
    }))
}

impl<'a> Replay<'a> {
    fn step(&mut self, position: usize, event: &'a Event) -> Option<String> {
        match event {
            Event::Requested(stack) => {
                self.scripts.retain(|script| script.0 != stack);
                None
            }
            // Each kind of resource depends on the kinds before it.
            Event::Began(call)
                if call.action != Action::Delete
                    && self
                        .unfinished(&call.stack)
                        .is_some_and(|it| it < call.kind) =>
            {
                Some(format!("a dependency's update is unfinished: {call:?}"))
            }
            Event::Began(call) if call.kind == Kind::Script => {
                let script = (&*call.stack, &*call.id, call.action == Action::Delete);
                let is_repeated = !self.scripts.insert(script);
                is_repeated.then(|| format!("a provisioner was repeated unattended: {call:?}"))
            }
            Event::Arrived(call, settings) if call.kind != Kind::Script => {
                self.change(position, call, settings)
            }
            Event::Finished(call) => {
                let object = self.objects.get_mut(&*call.id)?;
                object.finished = object.finished.max(call.number);
                None
            }
            Event::Expected(stack, expected) => {
                if let Some(kind) = self.unfinished(stack) {
                    return Some(format!(
                        "the client succeeded, but the update of the {kind:?} of {stack} is unfinished"
                    ));
                }
                let objects = self.objects.values().filter(|it| it.stack == stack);
                let mut actual = Vec::from_iter(objects.map(|it| (it.kind, it.settings.into())));
                actual.sort();
                (actual != *expected).then(|| {
                    format!("the client succeeded, but {stack} has {actual:?}, not {expected:?}")
                })
            }
            _ => None,
        }
    }

    /// Returns the first object of `stack` that shows the values of an update which has not
    /// finished.
    fn unfinished(&self, stack: &str) -> Option<Kind> {
        let objects = self.objects.values().filter(|it| it.stack == stack);
        let unfinished = objects.filter(|it| it.arrived > it.finished);
        unfinished.map(|it| it.kind).min()
    }

    fn change(&mut self, position: usize, call: &'a Call, settings: &'a str) -> Option<String> {
        match call.action {
            Action::Create => {
                let mut objects = self.objects.values();
                let exists = objects.any(|it| it.stack == call.stack && it.kind == call.kind);
                self.objects.entry(&call.id).or_insert(Object {
                    stack: &call.stack,
                    kind: call.kind,
                    settings,
                    created: position,
                    arrived: position,
                    finished: position,
                });
                exists.then(|| format!("an existing object was created again: {call:?}"))
            }
            Action::Update => {
                let object = self.objects.get_mut(&*call.id)?;
                object.settings = settings;
                object.arrived = object.arrived.max(call.number);
                None
            }
            Action::Delete => {
                let is_late = self.objects.remove(&*call.id)?.created > call.number;
                is_late.then(|| format!("a late request deleted a newer object: {call:?}"))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn call(number: usize, kind: Kind, action: Action, id: &str) -> Call {
        Call {
            number,
            host: "h1".to_owned(),
            stack: "shop".to_owned(),
            kind,
            action,
            id: id.to_owned(),
        }
    }

    fn arrived(number: usize, kind: Kind, action: Action, id: &str) -> Event {
        Event::Arrived(call(number, kind, action, id), "small".to_owned())
    }

    #[track_caller]
    fn assert_only_last_event_violates(journal: &[Event], text: &str) {
        assert_eq!(violations(&journal[..journal.len() - 1]), [""; 0]);
        let found = violations(journal);
        assert!(found.len() == 1 && found[0].contains(text), "{found:?}");
    }

    #[test]
    fn second_server_is_a_duplicate_unless_the_first_was_deleted() {
        let journal = [
            arrived(0, Kind::Server, Action::Create, "1"),
            arrived(1, Kind::Server, Action::Delete, "1"),
            arrived(2, Kind::Server, Action::Create, "2"),
            arrived(3, Kind::Server, Action::Create, "3"),
        ];
        assert_only_last_event_violates(&journal, "created again");
    }

    #[test]
    fn late_delete_is_harmless_until_the_object_is_recreated() {
        let delete = |number| arrived(number, Kind::Database, Action::Delete, "shop");
        let create = |number| arrived(number, Kind::Database, Action::Create, "shop");
        let journal = [create(0), delete(1), delete(1), create(3), delete(1)];
        assert_only_last_event_violates(&journal, "late request");
    }

    #[test]
    fn provisioner_may_run_again_only_after_a_request() {
        let script = Event::Began(call(0, Kind::Script, Action::Delete, "build"));
        let request = Event::Requested("shop".to_owned());
        let journal = [script.clone(), request, script.clone(), script];
        assert_only_last_event_violates(&journal, "repeated unattended");
    }

    #[test]
    fn visible_update_permits_no_success_and_no_dependent_until_it_has_finished() {
        let update = |number| call(number, Kind::Database, Action::Update, "shop");
        let arrives = |number| arrived(number, Kind::Database, Action::Update, "shop");
        let create = arrived(0, Kind::Database, Action::Create, "shop");
        let objects = vec![(Kind::Database, "small".to_owned())];
        let success = Event::Expected("shop".to_owned(), objects);
        let dependent = Event::Began(call(5, Kind::Server, Action::Update, "1"));
        for last in [success, dependent] {
            let journal = [create.clone(), arrives(1), last.clone()];
            assert_only_last_event_violates(&journal, "unfinished");
            // The repeat finishes, and then the request of a frozen host arrives.
            let finished = Event::Finished(update(2));
            let journal = [create.clone(), arrives(2), finished, arrives(1), last];
            assert_eq!(violations(&journal), [""; 0]);
        }
    }

    #[test]
    fn success_requires_exactly_the_declared_objects() {
        let create = arrived(0, Kind::Server, Action::Create, "1");
        let expect = |settings: &[&str]| {
            let objects = settings.iter().map(|&it| (Kind::Server, it.to_owned()));
            Event::Expected("shop".to_owned(), objects.collect())
        };
        for wrong in [expect(&[]), expect(&["large"])] {
            let journal = [create.clone(), expect(&["small"]), wrong];
            assert_only_last_event_violates(&journal, "the client succeeded");
        }
    }
}
