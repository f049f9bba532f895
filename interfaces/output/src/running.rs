//! Tracks running actions and their elapsed time for the progress display.
//!
//! Members do not report when an action started, so elapsed time is measured from the first poll
//! that returned the action.

use std::collections::HashMap;
use std::time::{Duration, Instant};

use anneal_client::v1;

use super::text;
use crate::address::with_addresses;
use crate::classify::takeover_wait;

/// Maximum number of actions listed, to fit on a terminal.
const MAX_LISTED_ACTIONS: usize = 6;

/// The running actions as of the last poll.
#[derive(Debug, Default)]
pub(super) struct RunningActions {
    /// Sorted with the longest-running action first.
    actions: Vec<RunningAction>,
    /// Names of the failed resources that are waiting for a retry.
    retried: Vec<String>,
    /// Names of the resources that are waiting for the call of a lost host.
    interrupted: Vec<String>,
}

#[derive(Debug, Clone)]
struct RunningAction {
    resource: String,
    kind: String,
    action: String,
    since: Instant,
}

impl RunningActions {
    /// Replaces the tracked actions with a new poll result, preserving known start times.
    pub(super) fn update(&mut self, resources: Vec<v1::Resource>, now: Instant) {
        let before = std::mem::take(&mut self.actions);
        let since: HashMap<(&str, &str), Instant> = before
            .iter()
            .map(|it| ((&*it.resource, &*it.action), it.since))
            .collect();
        self.retried.clear();
        self.interrupted.clear();
        for mut resource in resources {
            resource.name = with_addresses(&resource.name).into();
            if takeover_wait(&resource).is_some() {
                self.interrupted.push(text::cell(&resource.name));
                continue;
            }
            if resource.action.is_empty() {
                if resource.retry_at_ms > 0 {
                    self.retried.push(resource.name);
                }
                continue;
            }
            let known = since.get(&(&*resource.name, &*resource.action));
            self.actions.push(RunningAction {
                since: known.copied().unwrap_or(now),
                resource: resource.name,
                kind: resource.r#type,
                action: resource.action,
            });
        }
        self.actions.sort_by_key(|action| action.since);
    }

    pub(super) fn clear(&mut self) {
        *self = Self::default();
    }

    /// Formats the actions as lines to show below the progress bar.
    pub(super) fn lines(&self, now: Instant) -> String {
        let mut lines = String::new();
        for action in self.actions.iter().take(MAX_LISTED_ACTIONS) {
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
        if self.actions.len() > MAX_LISTED_ACTIONS {
            lines.push_str(&format!(
                "\n    and {} more",
                self.actions.len() - MAX_LISTED_ACTIONS
            ));
        }
        if let Some(interrupted) = self.interrupted_text() {
            lines.extend(["\n    ", &interrupted]);
        }
        lines
    }

    fn interrupted_text(&self) -> Option<String> {
        let names = join_truncated(&self.interrupted);
        (!names.is_empty()).then(|| format!("waiting for the call of a lost host: {names}"))
    }

    /// Formats the actions on a single line, such as `running: db (create, 35 s), web (update, 4
    /// s)`.
    pub(super) fn status_line(&self, now: Instant) -> String {
        let action = |it: &RunningAction| {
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
            parts.push(format!("running: {}", join_truncated(&actions)));
        }
        if !retried.is_empty() {
            parts.push(format!("waiting to retry: {}", join_truncated(&retried)));
        }
        parts.extend(self.interrupted_text());
        parts.join("; ")
    }
}

fn join_truncated(all: &[String]) -> String {
    let shown = all[..all.len().min(MAX_LISTED_ACTIONS)].join(", ");
    match all.len().saturating_sub(MAX_LISTED_ACTIONS) {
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
    fn long_action_list_is_truncated() {
        let now = Instant::now();
        let lines = |count| {
            let mut running = RunningActions::default();
            running.update(resources(count), now);
            running.lines(now)
        };
        assert_eq!(lines(0), "");
        assert_eq!(lines(1), "\n    create r0  (OS::Heat::Delay)");
        assert_eq!(lines(100).lines().count(), MAX_LISTED_ACTIONS + 2);
        assert!(lines(100).ends_with("and 94 more"));
    }

    #[test]
    fn call_of_a_lost_host_is_not_shown_as_running() {
        let mut all = resources(2);
        all[1].reason_details.push(v1::CodedMessage {
            code: "takeover_pending".into(),
            ..Default::default()
        });
        let (mut running, now) = (RunningActions::default(), Instant::now());
        running.update(all, now);
        assert_eq!(
            running.status_line(now),
            "running: r0 (create, 0 s); waiting for the call of a lost host: r1"
        );
        assert!(running.lines(now).ends_with("lost host: r1"));
    }

    #[test]
    fn elapsed_time_starts_at_first_poll() {
        let begin = Instant::now();
        let at = |seconds| begin + Duration::from_secs(seconds);
        let mut running = RunningActions::default();
        running.update(resources(1), begin);
        let mut both = resources(2);
        both.push(v1::Resource {
            name: "shy".into(),
            retry_at_ms: 1,
            ..Default::default()
        });
        running.update(both, at(30));
        assert_eq!(
            running.status_line(at(35)),
            "running: r0 (create, 35 s), r1 (create, 5 s); waiting to retry: shy"
        );
        running.update(Vec::new(), at(40));
        assert_eq!(running.status_line(at(40)), "");
    }
}
