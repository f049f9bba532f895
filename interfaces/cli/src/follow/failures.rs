//! What holds a stack up, told once for each cause: those that failed for the same reason share a line, and who only waits for them
//! is counted.
//!
//! Knows resources as listings have them; nothing of how the end of a stack is told besides.

use std::collections::HashMap;

use anneal_client::{Client, Read, StackName, v1};

use crate::output::{classify, text};

/// Causes that are told; the rest is a listing of its own.
const TOLD: usize = 20;
/// Resources named for each cause.
const NAMED: usize = 5;

/// Causes, in the order in which they were found.
#[derive(Debug, Default)]
pub(super) struct Failures {
    causes: Vec<Cause>,
    places: HashMap<(String, String), usize>,
    on_hold: Option<String>,
    undeleted: Option<String>,
}

#[derive(Debug)]
struct Cause {
    kind: String,
    why: String,
    resources: Vec<String>,
}

impl Failures {
    /// Those of a stack that nothing moves any more.
    pub(super) async fn of_stack(client: &Client, stack: &StackName) -> Self {
        let mut failures = Self::default();
        let mut pages = client.list_resources(stack, Read::default(), true);
        // What can't be listed now is in `stack events`; the failure itself has been told.
        while let Ok(Some(page)) = pages.next().await {
            for resource in page.into_iter().filter(is_stuck) {
                failures.resource(resource);
            }
        }
        failures
    }

    /// Those that events told of, with the words of providers.
    pub(super) fn of_events(failures: &[(String, String)]) -> Self {
        let mut all = Self::default();
        for (resource, words) in failures {
            all.add(resource.clone(), String::new(), words.clone());
        }
        all
    }

    pub(super) fn is_empty(&self) -> bool {
        self.causes.is_empty()
    }

    fn resource(&mut self, resource: v1::Resource) {
        let phase = resource.phase.replace('_', " ");
        let why = match classify::reason_states_failure(&resource) {
            true => resource.reason,
            false => format!("{phase}: {}", resource.reason),
        };
        let first = match resource.phase.as_str() {
            "on_hold" => Some(&mut self.on_hold),
            "unwanted" => Some(&mut self.undeleted),
            _ => None,
        };
        if let Some(first) = first {
            first.get_or_insert_with(|| resource.name.clone());
        }
        self.add(resource.name, resource.r#type, why);
    }

    fn add(&mut self, resource: String, kind: String, why: String) {
        let next = self.causes.len();
        let key = (kind.clone(), why.clone());
        let place = *self.places.entry(key).or_insert(next);
        match self.causes.get_mut(place) {
            Some(cause) => cause.resources.push(resource),
            None => self.causes.push(Cause {
                kind,
                why,
                resources: vec![resource],
            }),
        }
    }

    /// A block of lines, each begun with a line end; empty if there is none.
    pub(super) fn text(&self, stack: &StackName) -> String {
        let mut text = String::new();
        for cause in self.causes.iter().take(TOLD) {
            let named = &cause.resources[..cause.resources.len().min(NAMED)];
            let mut who = named.join(", ");
            if let Some(more @ 1..) = cause.resources.len().checked_sub(NAMED) {
                who.push_str(&format!(" and {more} more"));
            }
            if !cause.kind.is_empty() {
                who.push_str(&format!(" ({})", cause.kind));
            }
            text.push_str(&format!("\n  {who}: {}", text::indented(&cause.why, 4)));
        }
        if let Some(resource) = &self.on_hold {
            text.push_str(&format!(
                "\n  look yourself at what is on hold, then: anneal resource resolve {} {resource} --absent or --present[=ID]",
                stack.name
            ));
        }
        if let Some(resource) = &self.undeleted {
            text.push_str(&format!(
                "\n  to leave what can't be deleted where it is: anneal resource resolve {} {resource} --absent",
                stack.name
            ));
        }
        if let Some(more @ 1..) = self.causes.len().checked_sub(TOLD) {
            text.push_str(&format!(
                "\n  and {more} more: anneal stack resources {} --phase failed",
                stack.name
            ));
        }
        text
    }
}

fn is_stuck(resource: &v1::Resource) -> bool {
    match resource.phase.as_str() {
        "failed" | "on_hold" => true,
        "unwanted" => !resource.reason.is_empty(),
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn resource(name: &str, phase: &str, reason: &str) -> v1::Resource {
        v1::Resource {
            name: name.into(),
            r#type: "T".into(),
            phase: phase.into(),
            reason: reason.into(),
            ..Default::default()
        }
    }

    #[test]
    fn one_cause_is_one_line() {
        let mut failures = Failures::default();
        for name in ["a", "b", "c", "d", "e", "f", "g"] {
            failures.resource(resource(
                name,
                "failed",
                "failed after 1 attempt: no such file",
            ));
        }
        failures.resource(resource("other", "failed", "exit code 7\nfull"));
        failures.resource(resource("blind", "on_hold", "nobody can look"));
        assert_eq!(
            failures.text(&StackName::new("web")),
            "\n  a, b, c, d, e and 2 more (T): failed after 1 attempt: no such file\
             \n  other (T): failed: exit code 7\n    full\
             \n  blind (T): on hold: nobody can look\
             \n  look yourself at what is on hold, then: anneal resource resolve web blind --absent or --present[=ID]"
        );
    }
}
