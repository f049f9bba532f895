//! Lists and cancels the plans of all members.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use anneal_changes::submission::namespace;
use anneal_proto::v1::{self, cluster_client::ClusterClient};
use tonic::{Code, Request, Status};

use super::{Api, forward::is_forwarded, other_members::ask_other_members};
use crate::{
    access::permit::{Permit, authorize},
    status::{status, to_status},
};

impl Api {
    pub(super) async fn list_plans(
        &self,
        request: Request<v1::PlansRequest>,
    ) -> Result<v1::PlansReply, Status> {
        let was_forwarded = is_forwarded(&self.replica, request.metadata())?;
        let permit = Permit::from_request(&request)?;
        let message = authorize(request)?;
        self.collect_plans(&permit, &message, was_forwarded).await
    }

    pub(super) async fn cancel_active_plan(
        &self,
        request: Request<v1::CancelPlanRequest>,
    ) -> Result<v1::ChangeReply, Status> {
        let was_forwarded = is_forwarded(&self.replica, request.metadata())?;
        let permit = Permit::from_request(&request)?;
        let mut message = authorize(request)?;
        let scope = v1::PlansRequest {
            namespace: message.namespace.clone(),
            all_namespaces: message.all_namespaces,
        };
        let known = self.collect_plans(&permit, &scope, was_forwarded).await?;
        let Some(plan) = known.plans.into_iter().find(|plan| plan.id == message.id) else {
            if was_forwarded {
                return Ok(v1::ChangeReply::default());
            }
            return Err(not_found(&known.unreachable));
        };
        // The other members trust this member, so they get the namespace that `permit` covers.
        message.namespace = plan.namespace;
        message.all_namespaces = false;
        if message.by.is_empty() {
            message.by = permit.caller.name().to_string();
        }
        let send = |channel, request| async move {
            ClusterClient::new(channel).cancel_plan(request).await
        };
        let calls = ask_other_members(&self.replica, was_forwarded, &message, send);
        let mut changed =
            (self.submitter.plans).cancel(&message.namespace, &message.id, &message.by);
        if changed {
            anneal_telemetry::info!(
                namespace = message.namespace,
                stack = plan.stack,
                by = ?message.by,
                "an operator has cancelled a plan"
            );
        }
        let mut unreachable = Vec::new();
        for result in calls.join_all().await {
            match result {
                Ok(reply) => changed |= reply.changed,
                Err(member) => unreachable.push(member),
            }
        }
        if !changed && !was_forwarded {
            return Err(not_found(&unreachable));
        }
        Ok(v1::ChangeReply {
            changed,
            ..v1::ChangeReply::default()
        })
    }

    async fn collect_plans(
        &self,
        permit: &Permit,
        scope: &v1::PlansRequest,
        was_forwarded: bool,
    ) -> Result<v1::PlansReply, Status> {
        let wanted = namespace(&scope.namespace).map_err(to_status)?;
        let send = |channel, request| async move {
            let mut client = ClusterClient::new(channel).max_decoding_message_size(usize::MAX);
            client.plans(request).await
        };
        let calls = ask_other_members(&self.replica, was_forwarded, scope, send);
        let mut plans = self.submitter.plans.list();
        for plan in &mut plans {
            plan.member = self.replica.member_id();
        }
        let mut unreachable = Vec::new();
        for result in calls.join_all().await {
            match result {
                Ok(reply) => plans.extend(reply.plans),
                Err(member) => unreachable.push(member),
            }
        }
        unreachable.sort_unstable();
        plans.retain(|plan| {
            (scope.all_namespaces || plan.namespace == wanted) && permit.covers(&plan.namespace)
        });
        let plans = merge(plans);
        Ok(v1::PlansReply { plans, unreachable })
    }
}

/// Joins the leader's entry of a delegated plan with that of the member that computes the plan.
/// Returns the oldest plan first.
fn merge(mut entries: Vec<v1::ActivePlan>) -> Vec<v1::ActivePlan> {
    // The last entry of a plan counts. An earlier attempt of a request may still be stopping.
    entries.sort_by_key(|entry| (entry.state != "stopping", entry.is_delegated));
    let mut plans = BTreeMap::<_, v1::ActivePlan>::new();
    for mut entry in entries {
        let key = (entry.namespace.clone(), entry.id.clone());
        entry.age_ms = (plans.get(&key)).map_or(entry.age_ms, |it| it.age_ms.max(entry.age_ms));
        plans.insert(key, entry);
    }
    let mut plans = Vec::from_iter(plans.into_values());
    plans.sort_by_key(|plan| Reverse(plan.age_ms));
    plans
}

fn not_found(unreachable: &[u64]) -> Status {
    if let Some(member) = unreachable.first() {
        let message = format!(
            "no member that responds has this plan, but member {member} did not respond: try again"
        );
        return status(Code::FailedPrecondition, "member_unreachable", &message);
    }
    let message = "no plan with this id is running or queued: see `anneal cluster plans`";
    status(Code::NotFound, "plan_not_found", message)
}
