//! Disaster recovery, following the documented procedure.
//!
//! The new cluster starts paused. Clients resubmit their desired state, the operator resumes the
//! cluster, and the other members join. The harness then checks the result, deletes all stacks and
//! restarts the load.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::{Duration, Instant},
};

use anneal_client::{Error, Read, StackName, Submission, SubmitOptions};
use tokio::time::sleep;

use super::{
    content::{Content, is_adoptable, template},
    era::{Rebootstrap, without_pause_status},
    evidence::Evidence,
    failure::Failure,
    finish::lock,
    history::{Outcome, StackRequest},
    inventory_checks::expected_objects,
    load::heal_often,
    operator::Situation,
    record::{ClientAction, ClientOperation, now_ns, summarize, values},
    run::{HANG_GUARD, POLL_INTERVAL, Run},
    shared::STACKS,
};
use crate::checker::{
    diff_against_declared, effects_while_paused, group_inventory, wrongly_untracked,
};
use anneal_test_harness::cloud::{Behaviour, Object, now_us};

/// The desired content of each stack. `None` means that the stack should not exist.
type DesiredStacks = BTreeMap<String, Option<Content>>;

/// Pairs of a stack name and a resource name.
type ResourceNames = BTreeSet<(String, String)>;

impl Run {
    /// Stops all clients of a destroyed cluster, and returns the operations, reads and events that
    /// they recorded. Recording starts afresh for the next cluster.
    pub(super) async fn end_era(&mut self) -> Result<Evidence, Failure> {
        self.abort_load();
        self.end_load().await?;
        self.collect_evidence().await?;
        for history in self.histories.clone() {
            let broken = lock(&history).violations.clone();
            self.report_violations("answer", broken);
        }
        let ended = std::mem::take(&mut self.evidence.ended);
        let before = std::mem::take(&mut self.evidence);
        self.evidence.ended = ended;
        Ok(before)
    }

    /// Completes the recovery of a new cluster whose first member has just started from the
    /// surviving data.
    pub(super) async fn complete_recovery(
        &mut self,
        before: Evidence,
        mut rebootstrap: Rebootstrap,
        first: usize,
    ) -> Result<(), Failure> {
        self.await_pause().await?;
        rebootstrap.found = self.read_recovered_stacks().await?;
        let occupied = self.occupied_resources().await?;
        let desired = self.desired_stacks(&before);
        self.resubmit_and_adopt(&desired).await?;
        // The recovered cluster is still paused. Turn off cloud faults, so that the preview below
        // can read every object. A failed read could hide that an object is gone, and the cluster
        // would pass the stale id to dependents after resuming.
        self.cloud.set_behaviour(&Behaviour::reliable()).await?;
        self.command(&["cluster", "resume", "--preview"]).await?;
        // Approve pending actions before resuming the cluster. If many objects have vanished, the
        // cluster keeps their stale ids until their recreation is approved. Resuming first would
        // create dependents with those stale ids.
        self.approve_all().await.map_err(Failure::Product)?;
        let journal = self.cloud.journal()?;
        let premature = effects_while_paused(&journal, rebootstrap.at_us, now_us());
        self.report_violations(
            "the cluster changed an object before it was resumed",
            premature,
        );
        self.command(&["cluster", "resume", "--yes"]).await?;
        for other in (0..self.cluster.members.len()).filter(|n| *n != first) {
            self.cluster.restart_as_new_member(other);
        }
        self.await_healthy().await;
        self.log("the new cluster is healthy");

        self.purge_openstack().await?;
        self.purge_configurations(rebootstrap.recovery_point())
            .await?;
        let late = Duration::from_millis(Behaviour::reliable().late_ms);
        let since = Duration::from_micros(now_us().saturating_sub(rebootstrap.at_us));
        sleep(late.saturating_sub(since)).await;
        self.check_all(Situation::AfterDisaster).await;
        self.check_recovery(&desired, &occupied, &rebootstrap)
            .await?;
        self.delete_all().await?;
        self.check_replicas_agree().await;
        self.evidence.ended.push((before, rebootstrap));

        self.cloud.set_behaviour(&self.faulty_behaviour()).await?;
        self.begin_load().await?;
        self.await_progress().await;
        Ok(())
    }

    async fn await_pause(&self) -> Result<(), Failure> {
        let began = Instant::now();
        loop {
            let status = self.client.cluster_status(false).await;
            match status {
                Ok(status) if status.leader != 0 && status.paused => return Ok(()),
                Ok(status) if status.leader != 0 => {
                    let reason = format!("the re-bootstrapped cluster is not paused: {status:?}");
                    return Err(Failure::Product(reason));
                }
                other if began.elapsed() > HANG_GUARD => {
                    let reason = format!("the new cluster is not responding: {other:?}");
                    return Err(Failure::Product(reason));
                }
                _ => sleep(POLL_INTERVAL).await,
            }
        }
    }

    /// Reads the status and template of every stack that may exist.
    async fn read_recovered_stacks(&self) -> Result<Vec<ClientOperation>, Failure> {
        let mut found = Vec::new();
        for stack in self.all_stacks() {
            let (name, called_ns) = (StackName::new(&stack), now_ns());
            let shown = self.client.show_stack(&name, Read::default()).await;
            let read = self.client.stack_template(&name, Read::default()).await;
            let did = match (shown, read) {
                (Ok(shown), Ok(text)) => vec![
                    ClientAction::Shown(Some(without_pause_status(summarize(&shown)))),
                    ClientAction::Read(Some(values(&text)?)),
                ],
                (Err(Error::NotFound(_)), Err(Error::NotFound(_))) => {
                    vec![ClientAction::Shown(None)]
                }
                // The stack was deleted between the read of its status and the read of its
                // template. This can happen even in a paused cluster, if the deletion needs no
                // provider call.
                (Ok(shown), Err(Error::NotFound(_))) if shown.status == "deleting" => {
                    vec![ClientAction::Shown(None)]
                }
                other => {
                    let reason = format!("failed to read {stack} from the new cluster: {other:?}");
                    return Err(Failure::Product(reason));
                }
            };
            found.extend(did.into_iter().map(|did| ClientOperation {
                client: "run".to_owned(),
                stack: stack.clone(),
                called_ns,
                returned_ns: now_ns(),
                did,
            }));
        }
        Ok(found)
    }

    /// Returns the resources that may already have an object, according to the recovered cluster.
    /// The cluster does not try to adopt another object for these resources.
    ///
    /// The cloud's journal of calls cannot provide this list. The journal lacks creates that were
    /// interrupted before reaching the cloud. Also, Terraform provider calls carry no log index
    /// (fencing token), so they cannot be matched against the recovered log.
    async fn occupied_resources(&self) -> Result<ResourceNames, Failure> {
        let mut occupied = ResourceNames::new();
        for stack in self.all_stacks() {
            let name = StackName::new(&stack);
            let listed = self.client.list_resources(&name, Read::default(), false);
            let resources = match listed.all().await {
                Ok(resources) => resources,
                Err(Error::NotFound(_)) => continue,
                Err(error) => return Err(Failure::Product(format!("{stack}: {error}"))),
            };
            for resource in resources {
                let may_exist = resource.instance != 0 && resource.observed != "absent";
                if may_exist || !resource.deposed.is_empty() {
                    occupied.insert((stack.clone(), resource.name));
                }
            }
        }
        Ok(occupied)
    }

    fn all_stacks(&self) -> Vec<String> {
        let stories = self
            .histories
            .iter()
            .map(|history| lock(history).stack.clone());
        stories.chain(STACKS.map(str::to_owned)).collect()
    }

    /// Returns each stack's most recently requested content, as far as the clients know it.
    fn desired_stacks(&self, before: &Evidence) -> DesiredStacks {
        let last_requested =
            |history: &std::sync::Arc<std::sync::Mutex<super::load::StackHistory>>| {
                let history = lock(history);
                (
                    history.stack.clone(),
                    history.expected.likely().cloned().flatten(),
                )
            };
        let mut desired: DesiredStacks = self.histories.iter().map(last_requested).collect();
        for stack in STACKS {
            let of_stack = before
                .operations
                .iter()
                .filter(|operation| operation.stack == stack);
            let whole = of_stack.filter_map(|operation| match &operation.did {
                ClientAction::Changed {
                    asked: StackRequest::Up(content) | StackRequest::Create(content),
                    outcome: Outcome::Ok { index, .. },
                    ..
                } => Some((index, content)),
                _ => None,
            });
            let last = whole.max_by_key(|(index, _)| **index);
            desired.insert(stack.to_owned(), last.map(|(_, content)| content.clone()));
        }
        desired
    }

    /// Resubmits the desired content of every stack, adopting existing objects.
    async fn resubmit_and_adopt(&mut self, desired: &DesiredStacks) -> Result<(), Failure> {
        for (stack, desired_content) in desired {
            let name = StackName::new(stack);
            let done = match desired_content {
                Some(content) => {
                    let text = template(content, stack, &self.outside);
                    let mut submission = Submission::up(name, "chaos.json", text);
                    heal_often(&mut submission);
                    let more = SubmitOptions {
                        adopt: true,
                        ..SubmitOptions::default()
                    };
                    let at_us = now_us();
                    let done = self.client.submit_with(&submission, &more).await;
                    done.map(|reply| self.record_stack_consent(stack, at_us, reply.index))
                }
                None => self.delete_stack(&name).await.map(drop),
            };
            done.map_err(|error| Failure::Product(format!("failed to resubmit {stack}: {error}")))?;
        }
        Ok(())
    }

    /// Checks that each desired object exists exactly once after disaster recovery.
    ///
    /// The cloud may also contain objects that no stack tracks. Such an object is a violation only
    /// if the recovered cluster had enough information to find it. All untracked objects are then
    /// deleted directly from the cloud.
    async fn check_recovery(
        &mut self,
        desired: &DesiredStacks,
        occupied: &ResourceNames,
        rebootstrap: &Rebootstrap,
    ) -> Result<(), Failure> {
        let ids = self.known_ids().await;
        let inventory = self.cloud.inventory().await?;
        let is_known = |object: &&Object| ids.contains(&object.id);
        let (known, left): (Vec<&Object>, Vec<&Object>) = inventory.iter().partition(is_known);
        let journal = self.cloud.journal()?;
        let must_adopt = |object: &Object| {
            let resource = (object.body.stack.clone(), object.body.name.clone());
            is_adoptable(object) && !occupied.contains(&resource)
        };
        let violations = wrongly_untracked(
            &left,
            &known,
            &journal,
            rebootstrap.recovery_point(),
            must_adopt,
        );
        self.report_violations("object exists but belongs to no stack", violations);
        let existing_ids: BTreeSet<_> = known.iter().map(|object| object.id.clone()).collect();
        let lost = ids.difference(&existing_ids).cloned().collect();
        self.report_violations("object is recorded in a stack but does not exist", lost);
        for object in &left {
            self.cloud.remove(&object.id).await?;
        }

        let known: Vec<Object> = known.into_iter().cloned().collect();
        let (exists, wrong) = group_inventory(&known);
        self.report_violations("inventory", wrong);
        for (stack, desired_content) in desired {
            let actual = exists.get(stack).cloned().unwrap_or_default();
            let desired_content = desired_content
                .as_ref()
                .map(expected_objects)
                .unwrap_or_default();
            self.report_violations(
                "declared",
                diff_against_declared(stack, &actual, &[desired_content]),
            );
        }
        self.log(&format!(
            "{} objects are tracked, {} were left over",
            known.len(),
            left.len()
        ));
        Ok(())
    }

    /// Deletes all stacks, so that the cloud is empty when the workload restarts on the new
    /// cluster.
    async fn delete_all(&mut self) -> Result<(), Failure> {
        for stack in self.all_stacks() {
            let deleted = self.delete_stack(&StackName::new(&stack)).await;
            deleted.map_err(|error| Failure::Product(format!("{stack}: {error}")))?;
        }
        let gone = self.await_stacks(Situation::AfterDisaster, |_| true).await;
        gone.map_err(|left| {
            Failure::Product(format!(
                "stacks still exist {HANG_GUARD:?} after deletion: {left}"
            ))
        })?;
        let left = self.cloud.inventory().await?;
        let left = left.iter().map(|object| format!("{object:?}")).collect();
        self.report_violations("object still exists after all stacks were deleted", left);
        Ok(())
    }
}
