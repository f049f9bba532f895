//! Reads what the cluster has recorded about a call, for a worker that did not run the call.
//!
//! This module knows nothing about steps.

use anneal_proto::{v1, worker::v1 as proto};
use futures_util::future::BoxFuture;

use crate::{
    Client, Error,
    name::{Read, ResourceName, StackName},
};

/// Loads the history of a call. Tests replace the cluster with a function.
pub(super) type HistorySource =
    Box<dyn Fn(&proto::Call) -> BoxFuture<'static, Result<History, Error>> + Send + Sync>;

/// What `read` showed about an object before its create.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Finding {
    Absent,
    Present,
    Unreadable,
}

impl Finding {
    /// Returns the message that the cluster must have stored before the create with this `key`
    /// starts, if any. Events store the message, so its text is durable.
    pub(super) fn announcement(self, key: &str) -> Option<String> {
        let finding = match self {
            Self::Absent => return None,
            Self::Present => "the object already exists",
            Self::Unreadable => "cannot tell whether the object already exists",
        };
        Some(format!("ownership check: {finding} (call {key})"))
    }
}

/// The cluster's record of the resource on which a call acts.
#[derive(Debug, Clone, Default)]
pub(super) struct History {
    /// The events of the resource and of its stack, newest first.
    pub(super) events: Vec<v1::Event>,
    /// Whether the call's object is to be undone.
    pub(super) is_removed: bool,
}

impl History {
    /// Returns the finding that preceded the create with this `key`. If its announcement may have
    /// expired, assumes that the object was present, which permits neither a success nor an undo.
    pub(super) fn finding(&self, key: &str) -> Finding {
        let is_announced = |finding: &Finding| {
            let announcement = finding.announcement(key);
            announcement.is_some_and(|text| self.events.iter().any(|it| it.text.contains(&text)))
        };
        let mut findings = [Finding::Present, Finding::Unreadable].into_iter();
        // Events expire oldest first, and an announcement follows the first attempt.
        let is_complete = self.events.iter().any(|it| it.index <= first_index(key));
        let unannounced = if is_complete {
            Finding::Absent
        } else {
            Finding::Present
        };
        findings.find(is_announced).unwrap_or(unannounced)
    }

    /// Returns whether a user has asked for the create with this `key` since its last attempt began.
    ///
    /// The cluster may notice a loss only after the request. Each attempt but the first has used up
    /// one request, so the request is new if the ended attempts do not outnumber the requests.
    pub(super) fn is_requested_again(&self, key: &str) -> bool {
        let first_index = first_index(key);
        let mut requests = 0_usize;
        let mut ended_attempts = 0_usize;
        for event in self.events.iter().take_while(|it| it.index > first_index) {
            if is_request(event) {
                if ended_attempts == 0 {
                    return true;
                }
                requests += 1;
            } else if event.kind == "unknown" || (event.kind == "failed" && event.instance == 0) {
                ended_attempts += 1;
            }
        }
        requests > 0 && requests >= ended_attempts
    }
}

/// Returns a source that asks the cluster.
pub(super) fn source(client: Client) -> HistorySource {
    Box::new(move |call| Box::pin(load(client.clone(), call.clone())))
}

/// Finds the stack that sent a call. A call names no namespace, and a worker may serve several.
async fn load(client: Client, call: proto::Call) -> Result<History, Error> {
    let namesakes = client.find_stacks(v1::ListStacksRequest {
        all_namespaces: true,
        names: vec![call.stack.clone()],
        ..Default::default()
    });
    let instance = last_number(&call.instance);
    for stack in namesakes.all().await? {
        let name = StackName::within(stack.namespace, stack.name);
        let name = ResourceName::new(name, call.resource.as_str());
        let resource = match client.show_resource(&name, Read::default()).await {
            Ok(resource) => resource,
            Err(Error::NotFound(_)) => continue,
            Err(error) => return Err(error),
        };
        let is_current = instance == Some(resource.instance);
        let is_deposed = (resource.deposed.iter()).any(|old| instance == Some(old.instance));
        if is_current || is_deposed {
            let since = first_index(&call.key);
            let events = client.resource_events_back_to(&name.stack, &name.name, since);
            return Ok(History {
                events: events.await?,
                is_removed: is_deposed || resource.phase == "unwanted",
            });
        }
    }
    Ok(History::default())
}

/// Returns whether an event records a user's apply, retry or resumption.
fn is_request(event: &v1::Event) -> bool {
    match event.kind.as_str() {
        "revised" => event.code == "revised" && !event.goes_on,
        "unchanged" | "resolved" | "resumed" => true,
        _ => false,
    }
}

/// Returns the log index of a call's first attempt, with which the call's key ends.
fn first_index(key: &str) -> u64 {
    last_number(key).unwrap_or(0)
}

fn last_number(identifier: &str) -> Option<u64> {
    identifier.rsplit('-').next()?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns a history with these kinds of events, oldest first, from log index 10.
    fn history(kinds: &[&str]) -> History {
        let events = kinds.iter().zip(10..).map(|(kind, index)| v1::Event {
            index,
            kind: (*kind).to_owned(),
            code: (*kind).to_owned(),
            ..Default::default()
        });
        let mut events: Vec<_> = events.collect();
        events.reverse();
        History {
            events,
            is_removed: false,
        }
    }

    #[test]
    fn each_request_permits_one_repetition() {
        let is_requested = |kinds: &[&str]| history(kinds).is_requested_again("c-1-create-5");
        assert!(!is_requested(&[]));
        assert!(!is_requested(&["unknown"]));
        assert!(is_requested(&["unknown", "unchanged"]));
        assert!(is_requested(&["unchanged", "unknown"]));
        assert!(!is_requested(&["unknown", "unchanged", "unknown"]));
        assert!(!is_requested(&["failed", "revised", "unknown"]));
        assert!(is_requested(&["unknown", "unknown", "resolved"]));
    }

    #[test]
    fn object_counts_as_absent_only_if_no_announcement_can_have_expired() {
        let history = history(&["revised", "unknown"]);
        assert_eq!(history.finding("c-1-create-10"), Finding::Absent);
        assert_eq!(history.finding("c-1-create-9"), Finding::Present);
        assert_eq!(History::default().finding("c-1-create-9"), Finding::Present);
    }

    #[test]
    fn request_that_caused_the_first_attempt_permits_no_repetition() {
        assert!(!history(&["revised", "unknown"]).is_requested_again("c-1-create-10"));
    }
}
