//! Checks the cloud's inventory and journal against the acknowledged writes.

use std::collections::{BTreeMap, BTreeSet};

use anneal_client::{Read, StackName, v1};

use super::{content::Content, finish::lock, load::submit_once, run::Run, shared::STACKS};
use crate::checker::{ObjectSpec, StackObjects, diff_against_declared, group_inventory};
use anneal_test_harness::cloud::{CallEffect, JournalEvent, Object, Record, now_us};

/// Maximum number of findings reported per kind. Further findings are only counted.
const MAX_FINDINGS: usize = 10;

pub(super) fn expected_objects(content: &Content) -> StackObjects {
    let declared = |item: &super::content::Item| ObjectSpec {
        value: item.value,
        needs: item.needs.clone(),
    };
    content
        .iter()
        .map(|(name, item)| (name.clone(), declared(item)))
        .collect()
}

impl Run {
    pub(super) fn report_violations(&mut self, kind: &str, findings: Vec<String>) {
        let more = findings.len().saturating_sub(MAX_FINDINGS);
        for finding in findings.into_iter().take(MAX_FINDINGS) {
            self.violation(&format!("{kind}: {finding}"));
        }
        if more > 0 {
            self.violation(&format!("{kind}: and {more} more"));
        }
    }

    /// Checks that the objects in the cloud (`inventory`) match the declaration of each stack. The
    /// declaration may come from the last acknowledged change, or from a later change whose outcome
    /// the client never learned.
    pub(super) fn check_inventory(&mut self, stacks: &[v1::Stack], inventory: &[Object]) {
        let (exists, wrong) = group_inventory(inventory);
        self.report_violations("inventory", wrong);
        let mut known: BTreeSet<String> = STACKS.map(str::to_owned).into();
        for history in self.histories.clone() {
            let history = lock(&history);
            known.insert(history.stack.clone());
            self.report_violations("answer", history.violations.clone());
            let found = stacks.iter().find(|stack| stack.name == history.stack);
            let at = found.map(|stack| (stack.id, stack.revision));
            let actual = exists.get(&history.stack).cloned().unwrap_or_default();
            match history.expected.final_contents(at) {
                Ok(possible) => {
                    let possible: Vec<StackObjects> = possible
                        .iter()
                        .map(|content| content.as_ref().map(expected_objects).unwrap_or_default())
                        .collect();
                    let findings = diff_against_declared(&history.stack, &actual, &possible);
                    self.report_violations("declared", findings);
                }
                Err(reason) => {
                    self.violation(&format!("acknowledged: {}: {reason}", history.stack))
                }
            }
        }
        let unknown_stacks = exists.keys().filter(|stack| !known.contains(*stack));
        let unknown_stacks: Vec<_> = unknown_stacks.cloned().collect();
        self.report_violations("objects belong to an unknown stack", unknown_stacks);
    }

    /// Returns the physical ids recorded in all stacks.
    pub(super) async fn known_ids(&mut self) -> BTreeSet<String> {
        let listed = self.client.list_stacks(Some("default"), false).all().await;
        match listed {
            Ok(stacks) => self.ids_of(&stacks).await,
            Err(error) => {
                self.violation(&format!("failed to list stacks: {error}"));
                BTreeSet::new()
            }
        }
    }

    async fn ids_of(&mut self, stacks: &[v1::Stack]) -> BTreeSet<String> {
        let mut ids = BTreeSet::new();
        for stack in stacks {
            let name = StackName::within(&stack.namespace, &stack.name);
            let all = self.client.list_resources(&name, Read::default(), false);
            match all.all().await {
                Ok(resources) => {
                    let known = resources.into_iter().map(|resource| resource.physical_id);
                    ids.extend(known.filter(|id| !id.is_empty()));
                }
                Err(error) => {
                    self.violation(&format!("failed to list the resources of {name}: {error}"))
                }
            }
        }
        ids
    }

    /// Checks that the physical ids recorded in the cluster are exactly the ids in the cloud.
    pub(super) async fn check_physical_ids(&mut self, stacks: &[v1::Stack], inventory: &[Object]) {
        let ids = self.ids_of(stacks).await;
        let existing: BTreeSet<_> = inventory.iter().map(|object| object.id.clone()).collect();
        let orphans = existing.difference(&ids).cloned().collect();
        self.report_violations("object exists but belongs to no stack", orphans);
        let lost = ids.difference(&existing).cloned().collect();
        self.report_violations("object is recorded in a stack but does not exist", lost);
    }

    /// Checks that resubmitting unchanged content creates no revision and modifies no object, and
    /// that a drift check finds no difference.
    pub(super) async fn resubmit(
        &mut self,
        stacks: &[v1::Stack],
        inventory: &[Object],
    ) -> Result<(), String> {
        let (exists, _) = group_inventory(inventory);
        let since_us = now_us();
        for history in self.histories.clone() {
            let (stack, possible) = {
                let history = lock(&history);
                let found = stacks.iter().find(|stack| stack.name == history.stack);
                let Some(found) = found else { continue };
                let possible = history
                    .expected
                    .final_contents(Some((found.id, found.revision)));
                (history.stack.clone(), possible.unwrap_or_default())
            };
            let actual = exists.get(&stack).cloned().unwrap_or_default();
            // Resubmitting needs the stack's exact declaration, so narrow down `possible` by
            // comparing with the objects in the cloud. Skip the stack unless exactly one
            // declaration matches. Several can match, because an object does not show which
            // `CloudProtocol` manages it.
            let fit = possible
                .into_iter()
                .flatten()
                .filter(|content| expected_objects(content) == actual);
            let fit: Vec<_> = fit.collect();
            let [content] = fit.as_slice() else {
                self.log(&format!(
                    "{stack}: skipping resubmission because {} contents match",
                    fit.len()
                ));
                continue;
            };
            self.resubmitted += 1;
            match submit_once(&self.client, &stack, content, &self.outside).await {
                Ok(reply) if !reply.changed => {}
                other => self.violation(&format!(
                    "{stack}: resubmitting unchanged content was not a no-op: {other:?}"
                )),
            }
            let name = StackName::new(&stack);
            match self.check(&name).await {
                Ok(reply) if reply.drifts.is_empty() && reply.failures.is_empty() => {}
                other => self.violation(&format!(
                    "{stack}: the drift check was not clean: {other:?}"
                )),
            }
        }
        let touched = changes_since(&self.cloud.journal()?, since_us);
        self.report_violations("resubmitting unchanged content modified an object", touched);
        Ok(())
    }
}

/// Describes the creates, updates and deletes that happened after `since_us`.
fn changes_since(journal: &[Record], since_us: u64) -> Vec<String> {
    let later = journal.iter().filter(|record| record.at_us > since_us);
    later
        .filter_map(|record| match &record.what {
            JournalEvent::Effect(
                did @ (CallEffect::Created { .. }
                | CallEffect::Updated { .. }
                | CallEffect::Deleted { .. }),
            ) => Some(format!("call {}: {did:?}", record.call)),
            _ => None,
        })
        .collect()
}

/// Counts the effects in the journal, by kind.
pub(super) fn effects(journal: &[Record]) -> BTreeMap<&'static str, u64> {
    let mut effects = BTreeMap::new();
    for record in journal {
        let kind = match &record.what {
            JournalEvent::Effect(CallEffect::Created { .. }) => "created",
            JournalEvent::Effect(CallEffect::Updated { .. }) => "updated",
            JournalEvent::Effect(CallEffect::Deleted { .. }) => "deleted",
            JournalEvent::Effect(CallEffect::Replayed { .. }) => "replayed",
            JournalEvent::Effect(CallEffect::Fenced { .. }) => "fenced",
            _ => continue,
        };
        *effects.entry(kind).or_default() += 1;
    }
    effects
}
