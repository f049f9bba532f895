//! Clients that plan and apply Terraform configurations during a chaos run.
//!
//! These stacks use their own namespace and simulated cloud, because the main checkers understand
//! only stacks declared by templates.
//!
//! A client does not always learn whether its apply succeeded. Each client therefore tracks all
//! states that its stack could be in.

use std::{
    fmt::Write as _,
    fs,
    path::Path,
    sync::{Arc, Mutex, PoisonError},
};

use anneal_client::{Client, ConfigurationRequest, Error, RequestId, StackName, Text, v1};
use tokio::{task::JoinHandle, time::timeout};

use super::{
    content::{Content, Patch, draw_content},
    inventory_checks::expected_objects,
    load::{LONG_TIMEOUT, OBSERVE_MS, pause},
    operator::Situation,
    pacer::{Pacer, Quota},
    run::{HANG_GUARD, Run},
};
use crate::checker::{
    RecoveryPoint, StackObjects, diff_against_declared, duplicate_creates, group_inventory,
};
use anneal_test_harness::{
    SeededRng,
    cloud::{Behaviour, CloudProcess, now_us},
};

/// The namespace of the stacks.
pub(super) const NAMESPACE: &str = "configurations";

/// Name of the stack whose configuration uses `path.cwd`, which pins the stack to a single host.
const PINNED: &str = "pinned";
const STACKS: [&str; 2] = ["anywhere", PINNED];

/// Range of the pause between two operations on a stack, in milliseconds.
const PAUSE_MS: (u64, u64) = (300, 2_500);

/// How many operations a Terraform apply consumes from the client's quota, in runs that have
/// quotas. An apply costs more than an ordinary write because the plan is computed twice.
const GRANTS_PER_WRITE: u32 = 3;

/// How long the cloud takes to handle each call, in milliseconds. The delay gives injected faults a
/// chance to interrupt a call.
const CALL_MS: u64 = 100;

/// The simulated cloud that the Terraform configurations manage, and the history of each stack.
pub(super) struct ConfigurationTarget {
    cloud: CloudProcess,
    histories: Vec<Arc<Mutex<History>>>,
    /// When the clients of the current cluster started.
    since_us: u64,
}

#[derive(Clone, Debug)]
struct History {
    stack: &'static str,
    /// The states that the stack could be in. The first entry comes from the last acknowledged
    /// change, and the rest from later changes whose outcome is unknown. An empty `Content` means
    /// that the stack was destroyed.
    possible: Vec<Content>,
    acknowledged: usize,
}

impl ConfigurationTarget {
    /// Starts the cloud, with its journal in a subdirectory of `dir`.
    pub(super) async fn start(binary: &Path, dir: &Path, host: &str) -> Result<Self, String> {
        let dir = dir.join(NAMESPACE);
        fs::create_dir_all(&dir).map_err(|error| error.to_string())?;
        let cloud = CloudProcess::start(binary, &dir, host)?;
        let behaviour = Behaviour {
            pace_ms: CALL_MS,
            ..Behaviour::reliable()
        };
        cloud.set_behaviour(&behaviour).await?;
        Ok(Self {
            cloud,
            histories: Vec::new(),
            since_us: 0,
        })
    }
}

fn source(content: &Content, stack: &str, url: &str) -> String {
    let mut source = format!(
        "terraform {{\n required_providers {{\n  \
         rehearsal = {{ source = \"registry.terraform.io/anneal/rehearsal\" }}\n }}\n}}\n\
         provider \"rehearsal\" {{ endpoint = {url:?} }}\n"
    );
    if stack == PINNED {
        source.push_str("resource \"terraform_data\" \"directory\" { input = path.cwd }\n");
    }
    for (name, item) in content {
        let references = |attribute: &str| {
            let needs = item.needs.iter();
            Vec::from_iter(needs.map(|it| format!("rehearsal_thing.{it}.{attribute}"))).join(", ")
        };
        let (value, refs, saw) = (item.value, references("id"), references("value"));
        // Changing `place` forces a replacement.
        let place = if item.mutable { 0 } else { value };
        let _ = writeln!(
            source,
            "resource \"rehearsal_thing\" {name:?} {{\n stack = {stack:?}\n name = {name:?}\n \
             value = {value}\n refs = [{refs}]\n saw = [{saw}]\n place = \"at {place}\"\n}}"
        );
    }
    source
}

/// Returns the request that applies `content`, or that destroys the stack if `content` is empty.
fn request(content: &Content, stack: &str, url: &str) -> ConfigurationRequest {
    let settings = v1::Configuration {
        destroy: content.is_empty(),
        ..v1::Configuration::default()
    };
    let mut request = ConfigurationRequest::new(&StackName::within(NAMESPACE, stack), settings);
    request.header.options = Some(v1::StackOptions {
        observe_interval_ms: Some(OBSERVE_MS),
        ..v1::StackOptions::default()
    });
    request.files = vec![Text::new("main.tf", source(content, stack, url))];
    request
}

/// A client that applies random configurations to a stack, and is that stack's only writer.
struct Applier {
    client: Client,
    url: String,
    chance: SeededRng,
    history: Arc<Mutex<History>>,
}

impl Applier {
    async fn run(mut self, mut quota: Quota) {
        let mut grants = 0_u32..;
        while quota.acquire(pause(&mut self.chance, PAUSE_MS)).await {
            if !quota.is_bounded() || grants.next().is_some_and(|n| n % GRANTS_PER_WRITE == 0) {
                let content = self.draw();
                (quota.unless_aborted(timeout(HANG_GUARD, self.apply(content)))).await;
            }
        }
    }

    fn edit<T>(&self, edit: impl FnOnce(&mut History) -> T) -> T {
        edit(&mut self.history.lock().unwrap_or_else(PoisonError::into_inner))
    }

    fn draw(&mut self) -> Content {
        let last = self.edit(|it| it.possible.last().cloned().unwrap_or_default());
        match self.chance.between(0, 100) {
            _ if last.is_empty() => draw_content(&mut self.chance, false),
            0..15 => Content::new(),
            15..30 => draw_content(&mut self.chance, false),
            _ => (Patch::draw(&mut self.chance, &last, false).apply_to(&last)).unwrap_or(last),
        }
    }

    /// Plans and applies `content`. Does not wait for convergence, so that the next plan can run
    /// while actions are still in progress.
    async fn apply(&self, content: Content) {
        let request = request(&content, self.edit(|it| it.stack), &self.url);
        let Ok(plan) = self.client.plan_configuration(&request).await else {
            return;
        };
        // Record `content` as a possible state of the stack before sending the request. The caller
        // may drop this future while the request is in flight.
        self.edit(|it| it.possible.push(content.clone()));
        let id = RequestId::fresh();
        let reply = self.client.apply_configuration(&id, &request, &plan).await;
        self.edit(|history| match reply {
            Ok(reply) if reply.changed => {
                history.possible = vec![content];
                history.acknowledged += 1;
            }
            // A plan that is rejected as stale normally has no effect, so remove `content` from the
            // possible states. Keep the entry for a destroy (empty `content`), which may be
            // rejected after all resources were already removed.
            Err(error) if is_stale(&error) && !content.is_empty() => drop(history.possible.pop()),
            Ok(_) | Err(_) => {}
        });
    }
}

fn is_stale(error: &Error) -> bool {
    error.refusal().is_some_and(|it| it.reason == "plan_stale")
}

impl Run {
    /// Starts one client per stack.
    pub(super) fn load_configurations(
        &mut self,
        pacer: &Pacer,
    ) -> Result<Vec<JoinHandle<()>>, String> {
        let target = &mut self.configurations;
        target.since_us = now_us();
        target.histories.clear();
        let mut tasks = Vec::new();
        for stack in STACKS {
            let history = Arc::new(Mutex::new(History {
                stack,
                possible: vec![Content::new()],
                acknowledged: 0,
            }));
            target.histories.push(Arc::clone(&history));
            let applier = Applier {
                client: self.cluster.connector().client(LONG_TIMEOUT)?,
                url: target.cloud.url().to_owned(),
                chance: self.chance.split(),
                history,
            };
            tasks.push(tokio::spawn(applier.run(pacer.quota())));
        }
        Ok(tasks)
    }

    /// Checks that no object was created twice, that the cloud matches the acknowledged applies,
    /// and that no object remains after the stacks are deleted.
    pub(super) async fn check_configurations(&mut self) -> Result<(), String> {
        let inventory = self.configurations.cloud.inventory().await?;
        let (objects, wrong) = group_inventory(&inventory);
        self.report_violations("configuration inventory", wrong);
        for history in self.configurations.histories.clone() {
            let history = (history.lock().unwrap_or_else(PoisonError::into_inner)).clone();
            let actual = objects.get(history.stack).cloned().unwrap_or_default();
            self.check_configuration(&history, &actual).await;
        }
        self.delete_configurations(Situation::Routine).await;
        let left = self.configurations.cloud.inventory().await?;
        let left = left.iter().map(|object| format!("{object:?}")).collect();
        self.report_violations("object of a deleted configuration still exists", left);
        self.check_configuration_duplicates(&[])
    }

    fn check_configuration_duplicates(
        &mut self,
        recoveries: &[RecoveryPoint],
    ) -> Result<(), String> {
        let mut journal = self.configurations.cloud.journal()?;
        journal.retain(|record| record.at_us >= self.configurations.since_us);
        self.report_violations("configuration", duplicate_creates(&journal, recoveries));
        Ok(())
    }

    async fn check_configuration(&mut self, history: &History, actual: &StackObjects) {
        let (stack, count) = (history.stack, history.acknowledged);
        self.log(&format!("{stack}: {count} applies were acknowledged"));
        let possible = Vec::from_iter(history.possible.iter().map(expected_objects));
        let findings = diff_against_declared(stack, actual, &possible);
        self.report_violations("configuration", findings);

        // Verify that planning works now, because the clients ignored planning errors while faults
        // were active. Plan the configuration that matches the cloud's objects. If none matches, as
        // after a destroy, plan a random configuration.
        let mut contents = history.possible.iter();
        let applied = contents.rfind(|it| !it.is_empty() && expected_objects(it) == *actual);
        let content = applied.cloned();
        let content = content.unwrap_or_else(|| draw_content(&mut self.chance, false));
        let mut request = request(&content, stack, self.configurations.cloud.url());
        request.header.refresh = true;
        match self.client.plan_configuration(&request).await {
            Ok(plan) if applied.is_some() && plan.summary.has_changes => {
                let plan = String::from_utf8_lossy(&plan.document);
                self.violation(&format!(
                    "{stack}: an applied configuration has changes: {plan}"
                ));
            }
            Ok(_) => {}
            Err(error) => self.violation(&format!("{stack}: the plan failed: {error}")),
        }
    }

    /// Cleans up after disaster recovery. Deletes the stacks through the recovered cluster, then
    /// removes any remaining objects directly from the cloud.
    pub(super) async fn purge_configurations(
        &mut self,
        recovery: RecoveryPoint,
    ) -> Result<(), String> {
        self.check_configuration_duplicates(&[recovery])?;
        self.delete_configurations(Situation::AfterDisaster).await;
        let cloud = &self.configurations.cloud;
        for object in cloud.inventory().await? {
            cloud.remove(&object.id).await?;
        }
        Ok(())
    }

    async fn delete_configurations(&mut self, situation: Situation) {
        for stack in STACKS {
            let name = StackName::within(NAMESPACE, stack);
            if let Err(error) = self.delete_stack(&name).await {
                self.violation(&format!("failed to delete {name}: {error}"));
            }
        }
        let gone = self.await_stacks(situation, |stack| stack.namespace == NAMESPACE);
        if let Err(left) = gone.await {
            self.violation(&format!(
                "stacks still exist {HANG_GUARD:?} after deletion: {left}"
            ));
        }
    }
}
