//! What was done to resources on the way, as the last line says it: `1 created: page; 2 updated: a, b`.
//!
//! Knows events.

use std::collections::BTreeMap;

use anneal_client::{Goal, v1};

use crate::output::classify;

/// Resources remembered by name; of more, only the number is told.
const REMEMBERED: usize = 10_000;

/// Names said of each kind.
const NAMED: usize = 5;

/// What became of one resource. A later word counts for more, except that what was made and unmade was replaced.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Became {
    TakenOver,
    Created,
    Updated,
    Replaced,
    TakenBack,
    Deleted,
}

impl Became {
    const ALL: [Self; 6] = [
        Self::TakenOver,
        Self::Created,
        Self::Updated,
        Self::Replaced,
        Self::TakenBack,
        Self::Deleted,
    ];

    fn of(event: &v1::Event) -> Option<Self> {
        Some(match event.kind.as_str() {
            "created" if classify::is_import(event) => Self::TakenOver,
            "created" => Self::Created,
            "updated" => Self::Updated,
            "replacing" => Self::Replaced,
            "taken_back" => Self::TakenBack,
            "instance_deleted" => Self::Deleted,
            _ => return None,
        })
    }

    fn then(self, next: Self) -> Self {
        match (self, next) {
            (Self::Created | Self::Replaced, Self::Deleted)
            | (Self::Deleted | Self::Replaced, Self::Created | Self::Updated) => Self::Replaced,
            (Self::Created, Self::Updated) => Self::Created,
            // What is wanted of it comes with an update, which may have nothing to do.
            (Self::TakenOver, Self::Updated) => Self::TakenOver,
            // The instance that was made in its place is not needed any more.
            (Self::TakenBack, Self::Deleted) => Self::TakenBack,
            (_, next) => next,
        }
    }

    fn word(self) -> &'static str {
        match self {
            Self::TakenOver => "taken over",
            Self::Created => "created",
            Self::Updated => "updated",
            Self::Replaced => "replaced",
            Self::TakenBack => "taken back",
            Self::Deleted => "deleted",
        }
    }
}

/// See the module.
#[derive(Debug, Default)]
pub(crate) struct Done {
    resources: BTreeMap<String, Became>,
    /// The whole stack goes, so what is deleted has no successor.
    goes: bool,
    /// Something was done to others besides.
    more: bool,
    /// Objects of others were found, which are only read.
    pub(super) found: bool,
}

impl Done {
    /// Nothing yet.
    pub(super) fn on_the_way_to(goal: Goal) -> Self {
        Self {
            goes: goal == Goal::Deleted,
            ..Self::default()
        }
    }

    /// Something happened.
    pub(super) fn event(&mut self, event: &v1::Event) {
        self.found |= event.kind == "found";
        let Some(became) = Became::of(event) else {
            return;
        };
        if let Some(before) = self.resources.get_mut(&event.resource) {
            *before = match (self.goes, became) {
                (true, Became::Deleted) => became,
                _ => before.then(became),
            };
        } else if self.resources.len() < REMEMBERED {
            self.resources.insert(event.resource.clone(), became);
        } else {
            self.more = true;
        }
    }

    /// All of it on one line; empty if nothing was done.
    pub(super) fn line(&self) -> String {
        let mut parts = Vec::new();
        for became in Became::ALL {
            let those = self.resources.iter().filter(|(_, it)| **it == became);
            let names: Vec<&str> = those.map(|(name, _)| name.as_str()).collect();
            if names.is_empty() {
                continue;
            }
            let mut said = names[..names.len().min(NAMED)].join(", ");
            if names.len() > NAMED {
                said.push_str(", …");
            }
            parts.push(format!("{} {}: {said}", names.len(), became.word()));
        }
        if self.more {
            parts.push("and more".into());
        }
        parts.join("; ")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn line(events: &[(&str, &str)]) -> String {
        told(Done::default(), events)
    }

    fn told(mut done: Done, events: &[(&str, &str)]) -> String {
        for (resource, kind) in events {
            done.event(&v1::Event {
                resource: (*resource).into(),
                kind: (*kind).into(),
                ..Default::default()
            });
        }
        done.line()
    }

    #[test]
    fn the_last_line_names_what_was_done() {
        assert_eq!(line(&[("", "converged")]), "");
        assert_eq!(
            line(&[
                ("config", "updated"),
                ("a", "created"),
                ("a", "updated"),
                ("b", "created")
            ]),
            "2 created: a, b; 1 updated: config"
        );
    }

    #[test]
    fn what_was_made_anew_was_replaced_in_whatever_order() {
        for order in [
            ["replacing", "created", "instance_deleted"],
            ["replacing", "instance_deleted", "created"],
        ] {
            let events = order.map(|kind| ("server", kind));
            assert_eq!(line(&events), "1 replaced: server");
        }
        assert_eq!(line(&[("old", "instance_deleted")]), "1 deleted: old");
    }

    #[test]
    fn what_was_there_before_was_not_created() {
        let mut done = Done::default();
        for (kind, text) in [
            ("created", "taken over: it was there before"),
            ("updated", "done"),
        ] {
            done.event(&v1::Event {
                resource: "vpc".into(),
                kind: kind.into(),
                text: text.into(),
                ..Default::default()
            });
        }
        assert_eq!(done.line(), "1 taken over: vpc");
    }

    #[test]
    fn what_was_still_made_when_the_stack_went_is_deleted() {
        let events = ["created", "instance_deleted"].map(|kind| ("c", kind));
        let done = Done::on_the_way_to(Goal::Deleted);
        assert_eq!(told(done, &events), "1 deleted: c");
    }

    #[test]
    fn what_was_taken_back_is_there_though_its_successor_is_deleted() {
        let events = ["replacing", "taken_back", "instance_deleted"].map(|kind| ("c", kind));
        assert_eq!(line(&events), "1 taken back: c");
    }

    #[test]
    fn few_of_many_are_named() {
        let names: Vec<String> = (0..12).map(|number| format!("r{number:02}")).collect();
        let events: Vec<_> = names.iter().map(|name| (&**name, "created")).collect();
        assert_eq!(line(&events), "12 created: r00, r01, r02, r03, r04, …");
    }
}
