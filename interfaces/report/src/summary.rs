//! Builds the summary line of a change from its events, such as `1 created: page; 2 updated: a, b`.

use std::collections::BTreeMap;

use anneal_client::{Goal, v1};

use crate::address::{manages_nothing, with_addresses};
use crate::classify;

/// Maximum number of resources tracked by name. Further resources are summarized as "and more".
const MAX_TRACKED_RESOURCES: usize = 10_000;

/// Maximum number of names listed for each kind of change.
const MAX_LISTED_NAMES: usize = 5;

/// The net effect of a change on a resource. Later events override earlier events, except that a
/// create and a delete combine into a replacement.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum ResourceEffect {
    Imported,
    Created,
    Updated,
    /// A replacement has begun. If only a deletion follows, the resource has no new object.
    Replacing,
    Replaced,
    Reused,
    /// An interrupted create or update turned out to have succeeded.
    Recovered,
    Deleted,
}

impl ResourceEffect {
    const ALL: [Self; 7] = [
        Self::Imported,
        Self::Created,
        Self::Updated,
        Self::Replaced,
        Self::Reused,
        Self::Recovered,
        Self::Deleted,
    ];

    fn from_event(event: &v1::Event) -> Option<Self> {
        Some(match event.kind.as_str() {
            "created" if classify::is_import(event) => Self::Imported,
            "created" => Self::Created,
            "updated" => Self::Updated,
            "replacing" => Self::Replacing,
            "taken_back" => Self::Reused,
            "instance_deleted" => Self::Deleted,
            _ if classify::is_recovery(event) => Self::Recovered,
            _ if event.code == "refreshed_gone" => Self::Deleted,
            _ => return None,
        })
    }

    fn then(self, next: Self) -> Self {
        match (self, next) {
            (Self::Created | Self::Replaced, Self::Deleted | Self::Replacing)
            | (
                Self::Deleted | Self::Replacing | Self::Replaced,
                Self::Created | Self::Updated | Self::Recovered,
            ) => Self::Replaced,
            (Self::Created, Self::Updated) => Self::Created,
            (earlier, Self::Recovered) => earlier,
            // The cluster emits an update event after every import, even if the object did not
            // change. Report the pair as an import.
            (Self::Imported, Self::Updated) => Self::Imported,
            // The resource switched back from a newer object to its previous object (`Reused`), and
            // the newer object was then deleted. The resource still exists, so do not report a
            // deletion.
            (Self::Reused, Self::Deleted) => Self::Reused,
            (_, next) => next,
        }
    }

    fn label(self) -> &'static str {
        match self {
            Self::Imported => "imported",
            Self::Created => "created",
            Self::Updated => "updated",
            Self::Replacing | Self::Replaced => "replaced",
            Self::Reused => "reused",
            Self::Recovered => "finished despite an interruption",
            Self::Deleted => "deleted",
        }
    }
}

/// Returns `true` if `event` reports a change to a resource, such as a create, an update or a
/// delete.
pub fn changes_resource(event: &v1::Event) -> bool {
    ResourceEffect::from_event(event).is_some()
}

/// Accumulates the net effect of a change on each resource.
#[derive(Debug, Default)]
pub struct ChangeSummary {
    resources: BTreeMap<String, ResourceEffect>,
    /// Whether the whole stack is being deleted. A create and a delete of the same resource are
    /// normally summarized as "replaced", but not in this case.
    is_stack_deletion: bool,
    /// Whether more than `MAX_TRACKED_RESOURCES` resources changed, so that the summary is
    /// incomplete.
    truncated: bool,
    /// Whether any event reported the lookup of an external object, which is an object that the
    /// stack reads but does not manage.
    pub found_external: bool,
}

impl ChangeSummary {
    /// Creates an empty summary. `goal` tells the summary whether the whole stack is being deleted.
    pub fn for_goal(goal: Goal) -> Self {
        Self {
            is_stack_deletion: goal == Goal::Deleted,
            ..Self::default()
        }
    }

    /// Updates the summary with an event.
    pub fn record(&mut self, event: &v1::Event) {
        self.found_external |= event.kind == "found";
        let Some(effect) = ResourceEffect::from_event(event) else {
            return;
        };
        if manages_nothing(&event.resource) {
            return;
        }
        if let Some(before) = self.resources.get_mut(&event.resource) {
            *before = match (self.is_stack_deletion, effect) {
                (true, ResourceEffect::Deleted) => effect,
                _ => before.then(effect),
            };
        } else if self.resources.len() < MAX_TRACKED_RESOURCES {
            self.resources.insert(event.resource.clone(), effect);
        } else {
            self.truncated = true;
        }
    }

    /// Formats the summary as a single line, which is empty if no resource changed.
    pub fn line(&self) -> String {
        let mut parts = Vec::new();
        for effect in ResourceEffect::ALL {
            let matching = self
                .resources
                .iter()
                .filter(|(_, own)| own.label() == effect.label());
            let names: Vec<&str> = matching.map(|(name, _)| name.as_str()).collect();
            if names.is_empty() {
                continue;
            }
            let mut listed = names[..names.len().min(MAX_LISTED_NAMES)].join(", ");
            if names.len() > MAX_LISTED_NAMES {
                listed.push_str(", …");
            }
            parts.push(format!("{} {}: {listed}", names.len(), effect.label()));
        }
        if self.truncated {
            parts.push("and more".into());
        }
        with_addresses(&parts.join("; ")).into_owned()
    }
}

/// The numbers of objects that an apply has changed. A replacement is added and destroyed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Totals {
    pub imported: u64,
    pub added: u64,
    pub changed: u64,
    pub destroyed: u64,
    pub forgotten: u64,
}

impl Totals {
    /// Adds the changes of an applied plan.
    pub fn add(&mut self, plan: &v1::PreviewSummary) {
        self.imported += plan.import;
        self.added += plan.create + plan.replace;
        self.changed += plan.update;
        self.destroyed += plan.delete + plan.replace;
        self.forgotten += plan.forget;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn line(events: &[(&str, &str)]) -> String {
        summarize(ChangeSummary::default(), events)
    }

    fn summarize(mut summary: ChangeSummary, events: &[(&str, &str)]) -> String {
        for (resource, kind) in events {
            summary.record(&v1::Event {
                resource: (*resource).into(),
                kind: (*kind).into(),
                ..Default::default()
            });
        }
        summary.line()
    }

    #[test]
    fn summary_lists_changed_resources() {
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
    fn data_sources_and_conditions_are_no_changes() {
        let events = [
            ("data.a.b", "instance_deleted"),
            ("data.a.c:postcondition", "created"),
            ("module.m/output.id:precondition", "updated"),
            ("a.b", "created"),
            ("data", "created"),
            ("form:validation", "created"),
        ];
        assert_eq!(line(&events), "3 created: a.b, data, form:validation");
    }

    #[test]
    fn create_and_delete_in_either_order_is_a_replacement() {
        for order in [
            ["replacing", "created", "instance_deleted"],
            ["replacing", "instance_deleted", "created"],
        ] {
            let events = order.map(|kind| ("server", kind));
            assert_eq!(line(&events), "1 replaced: server");
        }
        assert_eq!(line(&[("old", "instance_deleted")]), "1 deleted: old");
        let deleted_early = [("old", "replacing"), ("old", "instance_deleted")];
        assert_eq!(line(&deleted_early), "1 deleted: old");
    }

    #[test]
    fn imported_resource_is_not_counted_as_created() {
        let mut summary = ChangeSummary::default();
        for (kind, code) in [("created", "imported"), ("updated", "applied")] {
            summary.record(&v1::Event {
                resource: "vpc".into(),
                kind: kind.into(),
                code: code.into(),
                ..Default::default()
            });
        }
        assert_eq!(summary.line(), "1 imported: vpc");
    }

    #[test]
    fn interrupted_actions_that_took_effect_are_counted() {
        let mut summary = ChangeSummary::default();
        for (resource, kind, code) in [
            ("a", "looked", "refreshed_matching"),
            ("b", "gone", "refreshed_gone"),
            ("c", "looked", "refreshed_matching"),
            ("c", "instance_deleted", ""),
            ("d", "looked", "refreshed_absent"),
        ] {
            summary.record(&v1::Event {
                resource: resource.into(),
                kind: kind.into(),
                code: code.into(),
                ..Default::default()
            });
        }
        let expected = "1 finished despite an interruption: a; 2 deleted: b, c";
        assert_eq!(summary.line(), expected);
    }

    #[test]
    fn resource_created_during_stack_deletion_counts_as_deleted() {
        let events = ["created", "instance_deleted"].map(|kind| ("c", kind));
        let summary = ChangeSummary::for_goal(Goal::Deleted);
        assert_eq!(summarize(summary, &events), "1 deleted: c");
    }

    #[test]
    fn reused_instance_stays_reused_after_successor_deletion() {
        let events = ["replacing", "taken_back", "instance_deleted"].map(|kind| ("c", kind));
        assert_eq!(line(&events), "1 reused: c");
    }

    #[test]
    fn long_name_lists_are_truncated() {
        let names: Vec<String> = (0..12).map(|number| format!("r{number:02}")).collect();
        let events: Vec<_> = names.iter().map(|name| (&**name, "created")).collect();
        assert_eq!(line(&events), "12 created: r00, r01, r02, r03, r04, …");
    }
}
