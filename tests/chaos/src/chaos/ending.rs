//! Starts and stops the clients of a run, collects their recordings, and passes the recordings to
//! the checkers.

use std::collections::BTreeMap;

use anneal_client::{Error, Read, RequestId, StackName, v1};

use super::{
    archive::Archiver,
    auxiliary::{AuxiliaryClients, ClientTargets},
    checks::check_evidence,
    faults::{FaultKind, Requirement, all},
    finish::lock,
    history::{Outcome, StackRequest},
    load::{LONG_TIMEOUT, await_outcome, send},
    pacer::Pacer,
    record::{ClientAction, ClientOperation, lock_records, now_ns, values},
    run::Run,
    settle::settle,
    shared::STACKS,
    watch::listing,
};
use crate::checker::Restart;
use anneal_test_harness::cloud::{Object, Record, now_us};

/// The client name under which the harness records its own operations.
const HARNESS_CLIENT: &str = "run";

/// Tolerance for comparing timestamps, in nanoseconds. Converting between the wall clock and the
/// monotonic clock is inexact. A process may also exit shortly before the harness records the time
/// of the fault.
const SLACK_NS: u64 = 100_000_000;

impl Run {
    /// Starts the client load on a cluster that has no stacks.
    pub(super) async fn begin_load(&mut self) -> Result<(), String> {
        self.archiver = Archiver::starting_at(self.committed_index().await?);
        let pacer = Pacer::new(self.settings.writes_per_step.is_some());
        self.past_histories.append(&mut self.histories);
        let clients = self.load(&pacer)?;
        self.start_auxiliary_clients(&pacer)?;
        self.load = Some((pacer, clients));
        Ok(())
    }

    /// Stops the writers and waits until each knows the outcome of its last operation.
    pub(super) async fn end_load(&mut self) -> Result<(), String> {
        if let Some((pacer, clients)) = self.load.take() {
            pacer.stop();
            for client in clients {
                client.await.map_err(|e| format!("a client failed: {e}"))?;
            }
            // Also wait for the clients that write to shared stacks. They use the same `pacer`,
            // which is about to be dropped, and dropping it would abort their requests.
            self.await_writers().await?;
        }
        Ok(())
    }

    /// Cancels all in-flight writes after the cluster has been destroyed. Their outcomes remain
    /// unknown.
    pub(super) fn abort_load(&self) {
        if let Some((pacer, _)) = &self.load {
            pacer.abort();
        }
    }

    /// Starts the auxiliary clients: readers, watchers, and the writers of shared stacks.
    fn start_auxiliary_clients(&mut self, load: &Pacer) -> Result<(), String> {
        let members = self.cluster.members.iter();
        let targets = ClientTargets {
            members: members.map(|member| member.address().to_owned()).collect(),
            entrance: self.cluster.connector(),
            outside: &self.outside,
            stacks: self
                .histories
                .iter()
                .map(|history| lock(history).stack.clone())
                .collect(),
        };
        self.auxiliary_clients = Some(AuxiliaryClients::start(&targets, &mut self.chance, load)?);
        Ok(())
    }

    /// Waits for the writers of shared stacks to finish. The caller must signal them to stop first.
    async fn await_writers(&mut self) -> Result<(), String> {
        if let Some(witnesses) = &mut self.auxiliary_clients {
            let violations = witnesses.join_writers().await?;
            self.report_violations("answer", violations);
        }
        Ok(())
    }

    /// Stops the readers and watchers, and adds all recordings to the evidence.
    pub(super) async fn collect_evidence(&mut self) -> Result<(), String> {
        let Some(witnesses) = self.auxiliary_clients.take() else {
            return Ok(());
        };
        let (records, watches) = witnesses.finish().await?;
        self.evidence.operations = records.operations;
        self.evidence.local = records.local;
        self.evidence.samples = records.samples;
        self.evidence.watches.extend(watches);
        self.evidence.restarts = self.restarts();
        for history in &self.histories {
            let history = lock(history);
            self.evidence
                .add_stack_history(&history.stack, &history.writes);
        }
        self.record_client_consent();
        Ok(())
    }

    /// Records which deletions each client request permitted. A checker later compares these
    /// permissions with the actual deletions.
    fn record_client_consent(&mut self) {
        let (now_us, now_ns) = (now_us(), now_ns());
        let wall_us =
            |ns: u64| now_us.saturating_sub((now_ns.saturating_sub(ns) + SLACK_NS) / 1000);
        let operations = self.evidence.operations.iter();
        let given = operations.filter_map(|op| op.consent(wall_us(op.called_ns)));
        self.evidence.consents.extend(given);
    }

    /// Returns the intervals in which members may have restarted, on the monotonic clock.
    fn restarts(&self) -> Vec<Restart> {
        let (now_us, now_ns) = (now_us(), now_ns());
        let at = |us: u64| now_ns.saturating_sub(now_us.saturating_sub(us) * 1000);
        let injected = self
            .injected
            .iter()
            .filter(|fault| !keeps_processes(&fault.kind));
        injected
            .map(|fault| {
                (
                    at(fault.at_us).saturating_sub(SLACK_NS),
                    at(fault.whole_us) + SLACK_NS,
                )
            })
            .collect()
    }

    /// Tries to resume a stack, and records the operation in the client history.
    pub(super) async fn resume(&self, name: &StackName) {
        let (request, called_ns) = (RequestId::fresh(), now_ns());
        let sent = send(
            &self.client,
            &self.outside,
            name,
            &StackRequest::Resume,
            None,
            &request,
        );
        let mut outcome = await_outcome(LONG_TIMEOUT, sent).await;
        if matches!(outcome, Outcome::Unknown(_)) {
            outcome = settle(&self.client, &request).await.unwrap_or(outcome);
        }
        if let Some(witnesses) = &self.auxiliary_clients {
            lock_records(&witnesses.records)
                .operations
                .push(ClientOperation {
                    client: HARNESS_CLIENT.to_owned(),
                    stack: name.name.clone(),
                    called_ns,
                    returned_ns: now_ns(),
                    did: ClientAction::Changed {
                        asked: StackRequest::Resume,
                        base: None,
                        outcome,
                    },
                });
        }
    }

    /// Checks that the objects of each shared stack match its stored template.
    ///
    /// Reading the template is recorded as an operation in the history, so that the linearizability
    /// check also verifies the template against the writers' operations.
    pub(super) async fn check_shared_stacks(&mut self, inventory: &[Object]) -> Result<(), String> {
        for stack in STACKS {
            let called_ns = now_ns();
            let read = match self
                .client
                .stack_template(&StackName::new(stack), Read::default())
                .await
            {
                Ok(text) => Some(values(&text)?),
                Err(Error::NotFound(_)) => None,
                Err(error) => {
                    self.violation(&format!("failed to read the template of {stack}: {error}"));
                    continue;
                }
            };
            let of_stack = inventory.iter().filter(|object| object.body.stack == stack);
            let exists: BTreeMap<String, u64> = of_stack
                .map(|object| (object.body.name.clone(), object.body.value))
                .collect();
            let declared = read.clone().unwrap_or_default();
            if exists != declared {
                let message = format!(
                    "declared: {stack} declares {declared:?}, but the cloud has {exists:?}"
                );
                self.violation(&message);
            }
            self.evidence.operations.push(ClientOperation {
                client: HARNESS_CLIENT.to_owned(),
                stack: stack.to_owned(),
                called_ns,
                returned_ns: now_ns(),
                did: ClientAction::Read(read),
            });
        }
        Ok(())
    }

    /// Fetches every stack's events, both from the cluster and from each member's local replica,
    /// and adds them to the evidence.
    pub(super) async fn list_events(&mut self, stacks: &[v1::Stack]) {
        let local = Read {
            local: true,
            ..Read::default()
        };
        let mut sources = vec![("listing".to_owned(), self.client.clone(), Read::default())];
        for n in 0..self.cluster.members.len() {
            if let Ok(client) = self.client_with_long_timeout(n) {
                sources.push((format!("listing-of-{n}"), client, local));
            }
        }
        for stack in stacks {
            let name = StackName::within(&stack.namespace, &stack.name);
            for (source, client, read) in &sources {
                match listing(client, source, &name, *read).await {
                    Ok(recording) => self.evidence.watches.push(recording),
                    Err(error) => self.violation(&format!("{source}: {name}: {error}")),
                }
            }
        }
    }

    /// Runs all checkers on the recorded evidence and reports their findings.
    pub(super) fn run_checkers(&mut self, journal: &[Record]) {
        self.evidence.journal = journal.to_vec();
        self.check_results = check_evidence(&self.evidence);
        for (kind, finding) in self.check_results.guilty.clone() {
            self.violation(&format!("{kind}: {finding}"));
        }
    }
}

/// Returns whether the named fault leaves all processes running.
fn keeps_processes(fault_name: &str) -> bool {
    let is_network_fault = |kind: &FaultKind| {
        kind.name() == fault_name && kind.needs().contains(&Requirement::Network)
    };
    fault_name.starts_with("freeze") || fault_name == "hand" || all().iter().any(is_network_fault)
}
