//! Lists the resources that block a failed stack, grouped so that resources with the same error
//! share a line.
//!
//! This module works on resource listings, and does not depend on how the rest of the result is
//! reported.

use std::collections::HashMap;

use anneal_client::{Client, Read, StackName, v1};

use crate::output::{classify, text};

/// Maximum number of causes shown. For the rest, the output refers to `anneal stack resources`.
const MAX_LISTED_CAUSES: usize = 20;
/// Maximum number of resources listed for each cause.
const MAX_LISTED_NAMES: usize = 5;

/// Failed resources grouped by cause, in order of first appearance.
#[derive(Debug, Default)]
pub(super) struct FailureReport {
    causes: Vec<FailureCause>,
    cause_indexes: HashMap<(String, String), usize>,
    on_hold: Option<String>,
    undeleted: Option<String>,
}

#[derive(Debug)]
struct FailureCause {
    kind: String,
    reason: String,
    resources: Vec<String>,
}

impl FailureReport {
    /// Collects the blocking resources of a stack that cannot make progress.
    pub(super) async fn of_stack(client: &Client, stack: &StackName) -> Self {
        let mut failures = Self::default();
        let mut pages = client.list_resources(stack, Read::default(), true);
        // Ignore listing errors: the stack's failure is reported anyway, and `stack events` has the
        // details.
        while let Ok(Some(page)) = pages.next().await {
            for resource in page.into_iter().filter(is_stuck) {
                failures.add_resource(resource);
            }
        }
        failures
    }

    /// Builds the list from the resource names and provider messages of failure events.
    pub(super) fn of_events(failures: &[(String, String)]) -> Self {
        let mut all = Self::default();
        for (resource, message) in failures {
            all.add(resource.clone(), String::new(), message.clone());
        }
        all
    }

    pub(super) fn is_empty(&self) -> bool {
        self.causes.is_empty()
    }

    fn add_resource(&mut self, resource: v1::Resource) {
        let phase = resource.phase.replace('_', " ");
        let reason = match classify::reason_states_failure(&resource) {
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
        self.add(resource.name, resource.r#type, reason);
    }

    fn add(&mut self, resource: String, kind: String, reason: String) {
        let next = self.causes.len();
        let key = (kind.clone(), reason.clone());
        let index = *self.cause_indexes.entry(key).or_insert(next);
        match self.causes.get_mut(index) {
            Some(cause) => cause.resources.push(resource),
            None => self.causes.push(FailureCause {
                kind,
                reason,
                resources: vec![resource],
            }),
        }
    }

    /// Formats the failures with a newline before each line. Returns an empty string if the list is
    /// empty.
    pub(super) fn text(&self, stack: &StackName) -> String {
        let mut text = String::new();
        for cause in self.causes.iter().take(MAX_LISTED_CAUSES) {
            let listed = &cause.resources[..cause.resources.len().min(MAX_LISTED_NAMES)];
            let mut names = listed.join(", ");
            if let Some(more @ 1..) = cause.resources.len().checked_sub(MAX_LISTED_NAMES) {
                names.push_str(&format!(" and {more} more"));
            }
            if !cause.kind.is_empty() {
                names.push_str(&format!(" ({})", cause.kind));
            }
            text.push_str(&format!(
                "\n  {names}: {}",
                text::indented(&cause.reason, 4)
            ));
        }
        if let Some(resource) = &self.on_hold {
            text.push_str(&format!(
                "\n  check whether the object on hold exists, then run: anneal resource \
                 resolve {} {resource} --absent or --present[=ID]",
                stack.name
            ));
        }
        if let Some(resource) = &self.undeleted {
            text.push_str(&format!(
                "\n  to abandon an object that cannot be deleted, run: anneal resource \
                 resolve {} {resource} --absent",
                stack.name
            ));
        }
        if let Some(more @ 1..) = self.causes.len().checked_sub(MAX_LISTED_CAUSES) {
            text.push_str(&format!(
                "\n  and {more} more; see `anneal stack resources {} --phase failed`",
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
    fn resources_with_the_same_cause_share_a_line() {
        let mut failures = FailureReport::default();
        for name in ["a", "b", "c", "d", "e", "f", "g"] {
            failures.add_resource(resource(
                name,
                "failed",
                "failed after 1 attempt: no such file",
            ));
        }
        failures.add_resource(resource("other", "failed", "exit code 7\nfull"));
        failures.add_resource(resource("blind", "on_hold", "nobody can look"));
        assert_eq!(
            failures.text(&StackName::new("web")),
            "\n  a, b, c, d, e and 2 more (T): failed after 1 attempt: no such file\n  other \
             (T): failed: exit code 7\n    full\n  blind (T): on hold: nobody can look\n  \
             check whether the object on hold exists, then run: anneal resource resolve web \
             blind --absent or --present[=ID]"
        );
    }
}
