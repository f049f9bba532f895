//! The steps that an operator takes when a stack cannot converge without help.

use anneal_client::{
    Client, Error, Read, RequestId, ResourceName, StackName,
    v1::{self, resolve_request::Verdict},
};

use crate::checker::{Consent, ConsentScope, is_by_provider};
use anneal_test_harness::cloud::{CloudProcess, now_us};

/// Maximum number of actions that the API accepts in an approval.
const MAX_APPROVED_ACTIONS: usize = 1_000;

/// Part of the error message that Anneal reports when an adopted object needs replacement. The
/// harness matches on this text because all provider errors have the same code.
const MARK_ADVICE: &str = "anneal resource mark";

/// Part of the error message that Anneal reports when it cannot choose between several objects to
/// adopt. The objects' ids follow this text, separated by commas.
const CANDIDATES_PREFIX: &str = "several objects from lost clusters: ";

/// Whether the cluster is recovering from a disaster. The simulated operator may intervene in more
/// ways during a recovery.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Situation {
    /// Normal operation. The simulated operator only approves actions and retries failures. Unlike
    /// after a disaster recovery, the operator does not tell Anneal which objects exist.
    Routine,
    /// The cluster was destroyed and bootstrapped again. In addition to the routine fixes, the
    /// operator imports existing objects and tells Anneal whether an interrupted create produced an
    /// object.
    AfterDisaster,
}

/// A request that the operator sent for a resource.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Intervention {
    /// The name of the resource.
    pub resource: String,
    /// The kind of request: `retry`, `mark`, `import` or `resolve`. An approval also names the
    /// action, as in `approve replace`.
    pub kind: String,
    /// Set if the request gives Anneal permission to delete an object. Describes that permission.
    pub consent: Option<Consent>,
}

/// A simulated operator, who uses the API and can inspect the cloud.
///
/// Failed requests are ignored, because the caller polls until the stack needs no more help.
#[derive(Clone, Copy, Debug)]
pub struct Operator<'a> {
    /// The connection to the cluster.
    pub client: &'a Client,
    /// The cloud that holds the stacks' objects.
    pub cloud: &'a CloudProcess,
    /// Whether the cluster is operating normally or recovering from a disaster. The simulated
    /// operator may fix more kinds of problem after a disaster.
    pub situation: Situation,
}

impl Operator<'_> {
    /// Helps a stack converge. Approves the actions that are waiting for approval, then tries at
    /// most one fix, such as a retry, on each blocked resource.
    ///
    /// The right fix depends on the resource's error. A retry clears errors, so all resources are
    /// fetched before the first fix.
    pub async fn attend(&self, stack: &v1::Stack) -> Vec<Intervention> {
        let mut interventions = self.approve(stack).await;
        let has_hold = stack.counts.is_some_and(|counts| counts.on_hold > 0);
        if stack.status == "paused" || !(stack.status == "failed" || stack.stuck || has_hold) {
            return interventions;
        }
        let name = StackName::within(&stack.namespace, &stack.name);
        let resources = self.client.list_resources(&name, Read::default(), false);
        for resource in resources.all().await.unwrap_or_default() {
            let name = ResourceName::new(name.clone(), resource.name.clone());
            interventions.extend(self.unblock(&name, &resource).await);
        }
        interventions
    }

    /// Approves the stack's actions that are waiting for approval, up to `MAX_APPROVED_ACTIONS`.
    pub async fn approve(&self, stack: &v1::Stack) -> Vec<Intervention> {
        if stack.held == 0 {
            return Vec::new();
        }
        let name = StackName::within(&stack.namespace, &stack.name);
        let mut held = self.client.list_held(&name).await.unwrap_or_default();
        held.truncate(MAX_APPROVED_ACTIONS);
        if held.is_empty() {
            return Vec::new();
        }
        let at_us = now_us();
        let reply = self.client.approve(&RequestId::fresh(), &name, &held).await;
        if is_rejected(&reply) {
            return Vec::new();
        }
        let intervention = |action: v1::HeldAction| Intervention {
            consent: matches!(action.action.as_str(), "replace" | "delete")
                .then(|| object_consent(&name, &action.physical_id, at_us, &reply)),
            kind: format!("approve {}", action.action),
            resource: action.resource,
        };
        held.into_iter().map(intervention).collect()
    }

    async fn unblock(&self, name: &ResourceName, resource: &v1::Resource) -> Option<Intervention> {
        let (request, at_us) = (RequestId::fresh(), now_us());
        let is_recovering = self.situation == Situation::AfterDisaster;
        let intervention = |kind: &str, consent| Intervention {
            resource: resource.name.clone(),
            kind: kind.to_owned(),
            consent,
        };
        if is_recovering && self.resolve(name, resource).await {
            return Some(intervention("resolve", None));
        }
        if resource.phase != "failed" {
            return None;
        }
        if is_recovering && resource.reason.contains(MARK_ADVICE) {
            let reason = "the adopted object differs from the template";
            let reply = self
                .client
                .mark_resource(&request, name, true, reason)
                .await;
            let consent = object_consent(&name.stack, &resource.physical_id, at_us, &reply);
            return (!is_rejected(&reply)).then(|| intervention("mark", Some(consent)));
        }
        if is_recovering && let Some(id) = first_candidate(&resource.reason) {
            let reply = self.client.import_resource(&request, name, id).await;
            return reply.is_ok().then(|| intervention("import", None));
        }
        let reply = self.client.retry_resource(&request, name).await;
        reply.is_ok().then(|| intervention("retry", None))
    }

    /// Finds an instance of the resource in the `unknown` state, and tells the cluster whether that
    /// instance's object exists. Returns whether the cluster accepted the request.
    ///
    /// Resolving an instance in another state would be unsafe. For example, after a failed delete,
    /// declaring the instance absent would leak the object.
    async fn resolve(&self, name: &ResourceName, resource: &v1::Resource) -> bool {
        let deposed = resource.deposed.iter();
        let deposed = deposed.map(|deposed| (deposed.instance, &deposed.observed));
        let instances = [(resource.instance, &resource.observed)].into_iter();
        for (instance, observed) in instances.chain(deposed) {
            if observed == "unknown" && self.resolve_instance(name, instance).await {
                return true;
            }
        }
        false
    }

    /// Tells the cluster which object belongs to `instance`, whose state is unknown. Returns
    /// whether the request succeeded. The request fails unless the instance is waiting for an
    /// operator.
    ///
    /// Tries each cloud object with the resource's name, newest first, and skips objects that
    /// another instance owns. If no object remains, reports the instance as absent.
    async fn resolve_instance(&self, name: &ResourceName, instance: u64) -> bool {
        let Ok(mut objects) = self.cloud.inventory().await else {
            return false;
        };
        objects.retain(|object| {
            is_by_provider(&object.instance)
                && object.body.stack == name.stack.name
                && object.body.name == name.name
        });
        // Ids contain a counter without leading zeros, so a longer id is newer.
        objects.sort_by_key(|object| (object.id.len(), object.id.clone()));
        let candidates = objects.into_iter().rev();
        let verdicts = candidates.map(|object| Verdict::Present(object.id));
        for verdict in verdicts.chain([Verdict::Absent(true)]) {
            let request = RequestId::fresh();
            let reply = self
                .client
                .resolve_resource(&request, name, instance, verdict);
            match reply.await {
                Err(Error::Refused(refusal) | Error::AlreadyExists(refusal))
                    if refusal.reason == "physical_id_held" => {}
                // Only `physical_id_held` proves that the object belongs to another instance, so
                // stop on any other result. Continuing could wrongly declare this instance absent,
                // and Anneal would then create a duplicate.
                reply => return reply.is_ok(),
            }
        }
        false
    }
}

/// Returns whether a request certainly had no effect.
fn is_rejected(reply: &Result<v1::ChangeReply, Error>) -> bool {
    !matches!(
        reply,
        Ok(_) | Err(Error::OutcomeUnknown { .. } | Error::Internal(_))
    )
}

fn object_consent(
    stack: &StackName,
    id: &str,
    at_us: u64,
    reply: &Result<v1::ChangeReply, Error>,
) -> Consent {
    Consent {
        stack: stack.name.clone(),
        scope: ConsentScope::Object(id.to_owned()),
        at_us,
        index: reply.as_ref().ok().map(|reply| reply.index),
    }
}

/// Returns the first object id from an error message that lists several candidates for adoption.
fn first_candidate(reason: &str) -> Option<&str> {
    let (_, ids) = reason.split_once(CANDIDATES_PREFIX)?;
    ids.split(',').next()
}
