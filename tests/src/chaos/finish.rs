//! The final phase of a run. With faults disabled, all stacks must converge, the cluster must serve
//! requests, and all replicas must agree.

use std::{
    collections::BTreeMap,
    sync::{Mutex, MutexGuard, PoisonError},
    time::{Duration, Instant},
};

use anneal_client::{Client, Ended, Error, Goal, Read, RequestId, ResourceName, StackName, v1};
use tokio::time::sleep;

use super::{
    content::draw_content,
    faults::PlannedFault,
    load::{StackHistory, submit_once},
    openstack::NAMESPACE,
    progress::SLOW_POLL_INTERVAL,
    report::Report,
    run::{HANG_GUARD, Run},
};
use crate::cloud::Record;

/// Time limit for creating or deleting a small stack while no faults are injected.
const NEW_STACK_LIMIT: Duration = Duration::from_secs(60);

/// Time limit for the replicas of an idle cluster to agree.
const CATCH_UP_LIMIT: Duration = Duration::from_secs(30);

/// Maximum number of attempts at a drift check if its reads keep timing out.
const CHECK_ATTEMPTS: u32 = 3;

/// How to treat resources that are on hold for an operator.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum HoldPolicy {
    /// Report a hold as a violation. No host or cluster was lost, so Anneal should be able to
    /// determine the resource's state without an operator.
    Forbid,
    /// Resolve holds as an operator would. After a disaster, Anneal may be unable to tell whether a
    /// provider created an object.
    Resolve,
}

pub(super) fn lock(history: &Mutex<StackHistory>) -> MutexGuard<'_, StackHistory> {
    history.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Run {
    /// Waits for convergence after the last fault, runs all checks, and builds the report.
    pub(super) async fn finish(&mut self, planned: &[PlannedFault]) -> Result<Report, String> {
        self.log("faults off");
        self.grant_load();
        self.await_healthy().await;
        let mut stacks = self.check_all(HoldPolicy::Forbid).await;
        let converged_ms = u64::try_from(self.faults_off.elapsed().as_millis()).unwrap_or(u64::MAX);
        self.log("converged");
        self.collect_evidence().await?;
        self.check_openstack().await?;
        stacks.retain(|stack| stack.namespace != NAMESPACE);
        let inventory = self.cloud.inventory().await?;
        self.check_inventory(&stacks, &inventory);
        self.check_shared_stacks(&inventory).await?;
        self.check_physical_ids(&stacks, &inventory).await;
        self.check_new_stack_lifecycle().await;
        self.log("serves");
        self.resubmit(&stacks, &inventory).await?;
        self.log("resubmitted");
        self.check_replicas_agree().await;
        let journal: Vec<Record> = self.cloud.journal()?;
        self.await_loss_tracking().await?;
        self.list_events(&stacks).await;
        self.archive_history().await;
        self.run_checkers(&journal);
        Ok(self.report(planned, &journal, converged_ms))
    }

    /// Waits for convergence, runs a drift check on every stack, and waits again. The check finds
    /// recent out-of-band changes that background refreshes have not seen yet.
    pub(super) async fn check_all(&mut self, holds: HoldPolicy) -> Vec<v1::Stack> {
        for stack in self.converge(holds).await {
            let name = StackName::within(&stack.namespace, &stack.name);
            let checked = self.check(&name).await;
            if let Err(error) = checked {
                self.violation(&format!("drift check of {name} failed: {error}"));
            }
        }
        self.converge(holds).await
    }

    /// Checks a stack for drift. In runs with bounded load, repeats the check if it reports only
    /// timeouts, because reads can exceed the resource's request timeout on an overloaded machine.
    pub(super) async fn check(&self, stack: &StackName) -> Result<v1::CheckReply, Error> {
        let mut attempts = 1;
        loop {
            let reply = self.client.check(&RequestId::fresh(), stack).await?;
            let timed_out = |failure: &v1::CheckFailure| match failure.code.as_str() {
                // Members before 0.2.0 send no error codes, so match on the message.
                "" => failure.message.contains("timed out"),
                code => code == anneal_client::codes::READ_TIMED_OUT,
            };
            let retry = self.settings.writes_per_step.is_some()
                && attempts < CHECK_ATTEMPTS
                && reply.drifts.is_empty()
                && !reply.failures.is_empty()
                && reply.failures.iter().all(timed_out);
            if !retry {
                return Ok(reply);
            }
            attempts += 1;
        }
    }

    /// Resumes paused stacks, retries failed resources, and waits until every stack is converged or
    /// deleted.
    async fn converge(&mut self, holds: HoldPolicy) -> Vec<v1::Stack> {
        let began = Instant::now();
        loop {
            let listed = self.client.list_stacks(None, false).all().await;
            let seen = match listed {
                Ok(stacks) => {
                    let unconverged: Vec<_> = stacks
                        .iter()
                        .filter(|stack| stack.status != "converged")
                        .collect();
                    if unconverged.is_empty() {
                        return stacks;
                    }
                    for stack in &unconverged {
                        // Resolve first: retrying a resource clears the error that says what the
                        // operator must do.
                        if holds == HoldPolicy::Resolve {
                            // Ignore errors, because the next poll retries.
                            let _ = self.resolve_holds(stack).await;
                        }
                        self.unblock(stack).await;
                    }
                    if began.elapsed() < HANG_GUARD {
                        String::new()
                    } else {
                        self.explain_unconverged(&unconverged).await
                    }
                }
                Err(error) => error.to_string(),
            };
            if began.elapsed() > HANG_GUARD {
                self.violation(&format!("not converged after {HANG_GUARD:?}: {seen}"));
                let listed = self.client.list_stacks(None, false).all().await;
                return listed.unwrap_or_default();
            }
            sleep(SLOW_POLL_INTERVAL).await;
        }
    }

    async fn unblock(&mut self, stack: &v1::Stack) {
        let name = StackName::within(&stack.namespace, &stack.name);
        // A paused deletion has the status "deleting", and is reported as stuck.
        if stack.status == "paused" || (stack.status == "deleting" && stack.stuck) {
            // If this fails, the next poll retries.
            self.resume(&name).await;
        }
        if stack.status == "failed" || (stack.stuck && stack.status != "paused") {
            let all = self.client.list_resources(&name, Read::default(), true);
            for resource in all.all().await.unwrap_or_default() {
                if resource.phase == "failed" {
                    let resource = ResourceName::new(name.clone(), resource.name);
                    let request = RequestId::fresh();
                    let retried = self.client.retry_resource(&request, &resource).await;
                    self.retried += u64::from(retried.is_ok());
                }
            }
        }
    }

    async fn explain_unconverged(&self, unconverged: &[&v1::Stack]) -> String {
        let mut details = Vec::new();
        for stack in unconverged {
            let name = StackName::within(&stack.namespace, &stack.name);
            let reason = self.client.explain(&name, None, Read::default()).await;
            details.push(format!(
                "{} {} {} {:?} {:?}",
                stack.name,
                stack.status,
                stack.reason,
                stack.counts,
                reason.map(|reason| reason.reasons)
            ));
            let all = self.client.list_resources(&name, Read::default(), false);
            for resource in all.all().await.unwrap_or_default() {
                if resource.phase != "settled" {
                    details.push(format!(
                        "{} {} {}",
                        resource.name, resource.phase, resource.reason
                    ));
                }
            }
        }
        details.join("; ")
    }

    /// Checks that a new stack can be created, converges, and can be deleted.
    async fn check_new_stack_lifecycle(&mut self) {
        let content = draw_content(&mut self.chance, self.outside.has_provider);
        let name = StackName::new("after");
        let limit = self.settings.time_limit(NEW_STACK_LIMIT);
        let served = async {
            let reply = submit_once(&self.client, &name.name, &content, &self.outside).await?;
            let goal = Goal::Converged {
                revision: reply.revision,
            };
            let mut follow = self.client.follow(&name, goal, reply.index);
            let created = follow.to_end(Some(limit)).await?;
            let request = RequestId::fresh();
            let reply = self.client.delete_stack(&request, &name, None).await?;
            let mut follow = self.client.follow(&name, Goal::Deleted, reply.index);
            let deleted = follow.to_end(Some(limit)).await?;
            Ok::<_, Error>((created, deleted))
        };
        match served.await {
            Ok((Ended::Reached(_), Ended::Reached(_) | Ended::Gone)) => {}
            other => self.violation(&format!(
                "failed to create and delete a new stack: {other:?}"
            )),
        }
    }

    /// Checks that local reads return the same state on every member.
    pub(super) async fn check_replicas_agree(&mut self) {
        let limit = self.settings.time_limit(CATCH_UP_LIMIT);
        let began = Instant::now();
        loop {
            let seen = self.local_views().await;
            let reason = match seen {
                Ok(views) if views.windows(2).all(|two| two[0] == two[1]) => return,
                Ok(views) => difference(&views),
                Err(reason) => reason,
            };
            if began.elapsed() > limit {
                self.violation(&format!("replicas differ: {reason}"));
                return;
            }
            sleep(SLOW_POLL_INTERVAL).await;
        }
    }

    async fn local_views(&self) -> Result<Vec<BTreeMap<String, String>>, String> {
        let mut views = Vec::new();
        for n in 0..self.cluster.members.len() {
            let client = self.client_with_long_timeout(n)?;
            views.push(view(&client).await.map_err(|e| e.to_string())?);
        }
        Ok(views)
    }
}

async fn view(client: &Client) -> Result<BTreeMap<String, String>, Error> {
    let local = Read {
        local: true,
        ..Read::default()
    };
    let mut view = BTreeMap::new();
    for stack in client.list_stacks(None, true).all().await? {
        let name = StackName::within(&stack.namespace, &stack.name);
        for resource in client.list_resources(&name, local, false).all().await? {
            view.insert(format!("{name}/{}", resource.name), format!("{resource:?}"));
        }
        view.insert(name.to_string(), format!("{stack:?}"));
    }
    Ok(view)
}

fn difference(views: &[BTreeMap<String, String>]) -> String {
    let first = &views[0];
    let differs = |view: &BTreeMap<String, String>| {
        let names = first.keys().chain(view.keys());
        let mut names = names.filter(|name| first.get(*name) != view.get(*name));
        names
            .next()
            .map(|name| format!("{name}: {:?} and {:?}", first.get(name), view.get(name)))
    };
    views.iter().find_map(differs).unwrap_or_default()
}
