//! Lists the resources that block a failed stack, grouped so that resources with the same error
//! share a line.
//!
//! This module works on resource listings, and does not depend on how the rest of the result is
//! reported.

use std::collections::{BTreeSet, HashMap};

use anneal_client::{StackName, codes, v1};
use anneal_report::address::shell_argument;
use anneal_report::unresolved::{self, Unresolved};
use anneal_report::{classify, text};
use anneal_tf_modules::address::InstanceAddress;

use crate::cluster::Cluster;
use crate::resolve::requests;

/// Maximum number of distinct errors shown for a failed stack. If the stack has more, the user is
/// told to run `anneal stack resources`.
const MAX_LISTED_CAUSES: usize = 20;
/// Maximum number of resource names shown for a group of resources that failed with the same
/// error.
const MAX_LISTED_NAMES: usize = 5;

/// Failed resources grouped by cause, in order of first appearance.
#[derive(Debug, Default)]
pub(super) struct FailureReport {
    causes: Vec<FailureCause>,
    cause_indexes: HashMap<(String, String), usize>,
    on_hold: Vec<Unresolved>,
    /// The lost hosts whose creates may still finish.
    lost_hosts: BTreeSet<String>,
    undeleted: Option<String>,
    /// A resource whose object is known only by the id from an operator.
    unread: Option<String>,
    /// Number of resources with an action that needs approval.
    held: usize,
    /// Whether a failed create has left an object whose replacement is held.
    has_held_leftover: bool,
    /// Number of resources that a retry cannot help, because the user must decide about an object.
    undecided: usize,
    /// Whether any resource has a real failure, as opposed to only waiting for an operator's
    /// approval.
    has_failures: bool,
    /// Time of the first scheduled retry.
    next_retry_ms: Option<u64>,
    /// Whether a listed resource continues on its own once an engine is available.
    pub(super) awaits_engine: bool,
}

#[derive(Debug)]
struct FailureCause {
    kind: String,
    reason: String,
    resources: Vec<String>,
}

impl FailureReport {
    /// Builds the report for a stuck stack by listing its resources and keeping those that prevent
    /// progress.
    pub(super) async fn of_stack(client: &dyn Cluster, stack: &StackName) -> Self {
        let mut failures = Self::default();
        let mut pages = client.list_resources(stack);
        // If listing fails, return the resources found so far. The user is still told that the
        // stack failed, and can find the details with `anneal stack events`.
        while let Ok(Some(page)) = pages.next().await {
            for resource in page.into_iter().filter(is_stuck) {
                failures.add_resource(resource);
            }
        }
        // The advice is complete without the candidates, and never claims that none exist.
        let _ = requests::describe(client, stack, &mut failures.on_hold).await;
        failures
    }

    /// Collects the failures that stack events reported. Each pair holds a resource name and the
    /// provider's message.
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

    /// Returns `true` if no resource has failed, and the stack is blocked only by actions that
    /// await an operator's approval.
    pub(super) fn only_needs_approval(&self) -> bool {
        self.held > 0 && !self.has_failures
    }

    /// Returns `false` if every listed resource needs a decision instead of a retry.
    pub(super) fn can_retry(&self) -> bool {
        let listed: usize = self.causes.iter().map(|cause| cause.resources.len()).sum();
        listed == 0 || listed > self.undecided
    }

    pub(super) fn next_retry_ms(&self) -> Option<u64> {
        self.next_retry_ms
    }

    fn add_resource(&mut self, resource: v1::Resource) {
        let retry_ms = Some(resource.retry_at_ms).filter(|time_ms| *time_ms > 0);
        self.next_retry_ms = self.next_retry_ms.into_iter().chain(retry_ms).min();
        self.awaits_engine |= classify::awaits_engine(&resource.reason_details);
        let is_held = !resource.held_action.is_empty();
        let is_undeleted = classify::cannot_be_deleted(&resource);
        let is_protected = resource.reason_details.iter().any(classify::is_protected);
        let is_tainted = (resource.reason_details.iter()).any(|it| it.code == "tainted_until_plan");
        let unknown = Vec::from_iter(Unresolved::of(&resource));
        let is_unknown = !unknown.is_empty();
        let is_on_hold = is_unknown || resource.change_phase() == "on_hold";
        self.undecided += usize::from(is_held || is_tainted || is_on_hold);
        self.held += usize::from(is_held && !is_protected);
        self.has_held_leftover |= resource.held_action == "replace"
            && !is_protected
            && (&*resource.last_action, &*resource.last_action_status) == ("create", "failed");
        self.has_failures |= is_undeleted || is_protected || resource.phase == "failed";
        if resource.has_unread_id && !is_unknown {
            self.unread.get_or_insert_with(|| resource.name.clone());
        }
        if is_undeleted && !is_unknown {
            self.undeleted.get_or_insert_with(|| resource.name.clone());
        }
        self.has_failures |= is_unknown || (is_on_hold && !is_held);
        self.on_hold.extend(unknown);
        self.lost_hosts
            .extend(text::non_empty(resource.lost_create_host.clone()));
        // The member's reason names a command too, and the advice has the only one to run.
        if (resource.reason_details.first()).is_some_and(|it| it.code == "on_hold") && is_unknown {
            let reason = "on hold: cannot determine whether the object exists".to_owned();
            return self.add(resource.name, resource.r#type, reason);
        }
        let states_cause = is_held || resource.change_phase() == "settled";
        let reason = if states_cause || classify::reason_states_failure(&resource) {
            without_attempts(&resource).unwrap_or(resource.reason)
        } else {
            format!("{}: {}", resource.phase.replace('_', " "), resource.reason)
        };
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
        if self.has_held_leftover {
            text.push_str(
                "\n  to replace what a failed create has left, correct the template, and run \
                 `anneal apply`",
            );
        }
        if self.held > 0 {
            text.push_str(&format!(
                "\n  to review the actions that need approval, run: anneal stack approve {}",
                stack.name
            ));
        }
        for host in &self.lost_hosts {
            text.push_str(&format!(
                "\n  an interrupted create may still finish if host {} returns",
                text::one_line(host)
            ));
        }
        if !self.on_hold.is_empty() {
            text.push_str(&unresolved::advice(stack, &self.on_hold));
        }
        if let Some(resource) = &self.unread {
            text.push_str(&format!(
                "\n  if the ID of {resource} is wrong, give the right one to `anneal stack resolve {}`",
                text::stack_arguments(stack)
            ));
        }
        if let Some(resource) = &self.undeleted {
            text.push_str(&format!(
                "\n  to abandon an object that cannot be deleted, run: anneal resource \
                 resolve {} {} --absent",
                stack.name,
                shell_argument(resource)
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

/// Removes the leading attempt count from a Terraform resource's failure message. Returns `None`
/// for other resources, or if the message has no count.
///
/// The count is misleading for a failed provisioner. The provisioner runs only once, but each later
/// check of its result is counted as another attempt.
fn without_attempts(resource: &v1::Resource) -> Option<String> {
    InstanceAddress::from_resource_name(&resource.name)?;
    let count = resource.reason_details.first();
    let count = count.filter(|it| it.code == codes::FAILED)?;
    Some(format!(
        "failed{}",
        resource.reason.strip_prefix(&count.text)?
    ))
}

fn is_stuck(resource: &v1::Resource) -> bool {
    match resource.change_phase() {
        "failed" | "on_hold" => true,
        "unwanted" => !resource.reason.is_empty(),
        _ => !resource.held_action.is_empty() || classify::cannot_be_deleted(resource),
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
    fn held_actions_lead_to_approve_and_never_to_resolve() {
        let coded = |code: &str| {
            vec![v1::CodedMessage {
                code: code.into(),
                ..Default::default()
            }]
        };
        let mut failures = FailureReport::default();
        for (phase, action, code) in [
            ("on_hold", "replace", "replacement_held"),
            ("unwanted", "delete", "deletion_held"),
            ("settled", "delete", "replaced_instance_remains"),
            ("unwanted", "", "still_required"),
        ] {
            let blocked = v1::Resource {
                held_action: action.into(),
                reason_details: coded(code),
                ..resource(code, phase, "reason")
            };
            assert!(is_stuck(&blocked), "{blocked:?}");
            failures.add_resource(blocked);
        }
        let text = failures.text(&StackName::new("web"));
        assert!(failures.only_needs_approval());
        assert!(text.contains("anneal stack approve web"), "{text}");
        assert!(!text.contains("resolve"), "{text}");
    }

    #[test]
    fn protected_object_does_not_lead_to_approve() {
        let mut protected = resource("db", "unwanted", "the object is protected");
        protected.held_action = "delete".into();
        protected.reason_details = vec![v1::CodedMessage {
            code: "deletion_protected".into(),
            ..Default::default()
        }];
        let mut failures = FailureReport::default();
        failures.add_resource(protected);
        let text = failures.text(&StackName::new("web"));
        assert!(!failures.only_needs_approval() && !failures.can_retry());
        assert!(
            text.contains("protected") && !text.contains("approve"),
            "{text}"
        );
    }

    #[test]
    fn resources_with_the_same_cause_share_a_line() {
        let mut failures = FailureReport::default();
        for name in ["a", "b", "c", "d", "e", "f", "g"] {
            let mut failed = resource(name, "failed", "failed after 1 attempt: no such file");
            failed.reason_details = vec![v1::CodedMessage {
                code: anneal_client::codes::FAILED.into(),
                ..Default::default()
            }];
            failures.add_resource(failed);
        }
        failures.add_resource(resource("other", "failed", "exit code 7\nfull"));
        assert_eq!(
            failures.text(&StackName::new("web")),
            "\n  a, b, c, d, e and 2 more (T): failed after 1 attempt: no such file\n  other \
             (T): failed: exit code 7\n    full"
        );
    }

    #[test]
    fn holds_get_one_command_and_name_the_host_that_may_return() {
        let mut failures = FailureReport::default();
        for (name, phase) in [("a", "on_hold"), ("b", "unwanted")] {
            failures.add_resource(v1::Resource {
                observed: "unknown".into(),
                lost_create_host: "h2".into(),
                reason_details: vec![v1::CodedMessage {
                    code: "on_hold".into(),
                    ..Default::default()
                }],
                ..resource(name, phase, "run `anneal resource resolve`")
            });
        }
        let text = failures.text(&StackName::new("web"));
        assert_eq!(text.matches("anneal ").count(), 1, "{text}");
        assert!(text.ends_with("anneal stack resolve web --tainted 'a=<ID>' --tainted 'b=<ID>'"));
        assert_eq!(
            text.matches("may still finish if host h2 returns").count(),
            1
        );
        assert!(!failures.can_retry());
    }
}
