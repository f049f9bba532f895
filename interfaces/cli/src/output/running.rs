//! The actions that run now, and for how long: as lines below a bar, or as one line by itself.
//!
//! An action is as old as the first look that saw it: members say what runs, not since when.

use std::collections::HashMap;
use std::time::{Duration, Instant};

use anneal_client::v1;

use super::text;

/// Actions named at most; a terminal has few lines.
const ACTIONS_SHOWN: usize = 6;

/// What was last seen.
#[derive(Debug, Default)]
pub(super) struct Running {
    /// The longest first.
    actions: Vec<Action>,
    /// Names of those that failed, and are tried again after a while.
    retried: Vec<String>,
}

#[derive(Debug, Clone)]
struct Action {
    resource: String,
    kind: String,
    action: String,
    since: Instant,
}

impl Running {
    /// A look at the resources of a stack.
    pub(super) fn look(&mut self, resources: Vec<v1::Resource>, now: Instant) {
        let before = std::mem::take(&mut self.actions);
        let since: HashMap<(&str, &str), Instant> = before
            .iter()
            .map(|it| ((&*it.resource, &*it.action), it.since))
            .collect();
        self.retried.clear();
        for resource in resources {
            if resource.action.is_empty() {
                if resource.retry_at_ms > 0 {
                    self.retried.push(resource.name);
                }
                continue;
            }
            let known = since.get(&(&*resource.name, &*resource.action));
            self.actions.push(Action {
                since: known.copied().unwrap_or(now),
                resource: resource.name,
                kind: resource.r#type,
                action: resource.action,
            });
        }
        self.actions.sort_by_key(|action| action.since);
    }

    /// Nothing runs.
    pub(super) fn clear(&mut self) {
        *self = Self::default();
    }

    /// For the lines below a bar.
    pub(super) fn lines(&self, now: Instant) -> String {
        let mut lines = String::new();
        for action in self.actions.iter().take(ACTIONS_SHOWN) {
            let age = match now.duration_since(action.since) {
                age if age < Duration::from_secs(1) => String::new(),
                age => format!(", {}", text::span(age)),
            };
            lines.push_str(&format!(
                "\n    {} {}  ({}{age})",
                text::action(&action.action),
                text::cell(&action.resource),
                action.kind
            ));
        }
        if self.actions.len() > ACTIONS_SHOWN {
            lines.push_str(&format!(
                "\n    and {} more",
                self.actions.len() - ACTIONS_SHOWN
            ));
        }
        lines
    }

    /// `running: db (create, 35 s), web (update, 4 s)`.
    pub(super) fn sentence(&self, now: Instant) -> String {
        let action = |it: &Action| {
            let age = text::span(now.duration_since(it.since));
            format!(
                "{} ({}, {age})",
                text::cell(&it.resource),
                text::action(&it.action)
            )
        };
        let actions: Vec<String> = self.actions.iter().map(action).collect();
        let retried: Vec<String> = self.retried.iter().map(|name| text::cell(name)).collect();
        let mut parts = Vec::new();
        if !actions.is_empty() {
            parts.push(format!("running: {}", few(&actions)));
        }
        if !retried.is_empty() {
            parts.push(format!("to be tried again: {}", few(&retried)));
        }
        parts.join("; ")
    }
}

fn few(all: &[String]) -> String {
    let shown = all[..all.len().min(ACTIONS_SHOWN)].join(", ");
    match all.len().saturating_sub(ACTIONS_SHOWN) {
        0 => shown,
        more => format!("{shown} and {more} more"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn resources(count: usize) -> Vec<v1::Resource> {
        let resource = |number| v1::Resource {
            name: format!("r{number}"),
            r#type: "OS::Heat::Delay".into(),
            action: "create".into(),
            ..Default::default()
        };
        (0..count).map(resource).collect()
    }

    #[test]
    fn a_terminal_has_few_lines() {
        let now = Instant::now();
        let lines = |count| {
            let mut running = Running::default();
            running.look(resources(count), now);
            running.lines(now)
        };
        assert_eq!(lines(0), "");
        assert_eq!(lines(1), "\n    create r0  (OS::Heat::Delay)");
        assert_eq!(lines(100).lines().count(), ACTIONS_SHOWN + 2);
        assert!(lines(100).ends_with("and 94 more"));
    }

    #[test]
    fn an_action_is_as_old_as_the_first_look_that_saw_it() {
        let begin = Instant::now();
        let at = |seconds| begin + Duration::from_secs(seconds);
        let mut running = Running::default();
        running.look(resources(1), begin);
        let mut both = resources(2);
        both.push(v1::Resource {
            name: "shy".into(),
            retry_at_ms: 1,
            ..Default::default()
        });
        running.look(both, at(30));
        assert_eq!(
            running.sentence(at(35)),
            "running: r0 (create, 35 s), r1 (create, 5 s); to be tried again: shy"
        );
        running.look(Vec::new(), at(40));
        assert_eq!(running.sentence(at(40)), "");
    }
}
