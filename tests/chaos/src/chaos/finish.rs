//! The final phase of a run. With faults disabled, all stacks must converge, the cluster must serve
//! requests, and all replicas must agree.

use std::{
    collections::BTreeMap,
    sync::{Mutex, MutexGuard, PoisonError},
    time::{Duration, Instant},
};

use anneal_client::{Client, Ended, Error, Goal, Read, RequestId, StackName, v1};
use tokio::time::sleep;

use super::{
    configurations,
    content::draw_content,
    faults::PlannedFault,
    load::{StackHistory, submit_once},
    openstack::NAMESPACE,
    operator::Situation,
    progress::SLOW_POLL_INTERVAL,
    report::Report,
    run::{HANG_GUARD, Run},
    supervision::is_in_sync,
};
use anneal_test_harness::cloud::Record;

/// Time limit for creating or deleting a small stack while no faults are injected.
const NEW_STACK_LIMIT: Duration = Duration::from_secs(60);

/// Time limit for the replicas of an idle cluster to agree.
const CATCH_UP_LIMIT: Duration = Duration::from_secs(30);

/// Maximum number of attempts at a drift check if its reads keep timing out.
const CHECK_ATTEMPTS: u32 = 3;

pub(super) fn lock(history: &Mutex<StackHistory>) -> MutexGuard<'_, StackHistory> {
    history.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Run {
    /// Waits for convergence after the last fault, runs all checks, and builds the report.
    pub(super) async fn finish(&mut self, planned: &[PlannedFault]) -> Result<Report, String> {
        self.log("faults off");
        self.grant_load();
        self.await_healthy().await;
        let mut stacks = self.check_all(Situation::Routine).await;
        let converged_ms = u64::try_from(self.faults_off.elapsed().as_millis()).unwrap_or(u64::MAX);
        self.log("converged");
        self.collect_evidence().await?;
        self.check_openstack().await?;
        self.check_configurations().await?;
        stacks.retain(|stack| ![NAMESPACE, configurations::NAMESPACE].contains(&&*stack.namespace));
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
    pub(super) async fn check_all(&mut self, situation: Situation) -> Vec<v1::Stack> {
        for stack in self.converge(situation).await {
            let name = StackName::within(&stack.namespace, &stack.name);
            let checked = self.check(&name).await;
            if let Err(error) = checked {
                self.violation(&format!("drift check of {name} failed: {error}"));
            }
        }
        self.converge(situation).await
    }

    /// Runs a drift check on a stack.
    ///
    /// Provider reads can time out on an overloaded machine. If that happens and
    /// `settings.writes_per_step` is set, repeats the check, for at most `CHECK_ATTEMPTS` attempts.
    /// The reply combines the drift found by all attempts.
    pub(super) async fn check(&self, stack: &StackName) -> Result<v1::CheckReply, Error> {
        let (mut attempts, mut drifts) = (1, Vec::new());
        loop {
            let mut reply = self.client.check(&RequestId::fresh(), stack).await?;
            drifts.append(&mut reply.drifts);
            let timed_out =
                |failure: &v1::CheckFailure| failure.code == anneal_client::codes::READ_TIMED_OUT;
            let retry = self.settings.writes_per_step.is_some()
                && attempts < CHECK_ATTEMPTS
                && reply.failures.iter().any(timed_out);
            if !retry {
                return Ok(v1::CheckReply { drifts, ..reply });
            }
            attempts += 1;
        }
    }

    /// Waits until every stack is in sync or deleted, and returns the stacks.
    async fn converge(&mut self, situation: Situation) -> Vec<v1::Stack> {
        let synced = self.await_stacks(situation, |stack| !is_in_sync(stack));
        match synced.await {
            Ok(stacks) => stacks,
            Err(pending) => {
                self.violation(&format!("not converged after {HANG_GUARD:?}: {pending}"));
                let listed = self.client.list_stacks(None, false).all().await;
                listed.unwrap_or_default()
            }
        }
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
            let index = self.delete_stack(&name).await?.unwrap_or(reply.index);
            let mut follow = self.client.follow(&name, Goal::Deleted, index);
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
