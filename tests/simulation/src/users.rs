//! Simulated users, who build requests and record what they declared in each revision.
//!
//! The state machine's desired state is checked against that independent record. This module must
//! not depend on how the state machine stores data.

use std::collections::BTreeMap;

use anneal_statemachine::command::{
    Change, ChangeStack, CommandKind, CommitStaged, Consent, Difference, DriftPolicy, OnFailure,
    StackOptions, StagePart,
};
use anneal_statemachine::id::{RequestId, Revision, StackId, Text};
use anneal_statemachine::outcome::{Outcome, StackChangeOutcome};

use super::blueprint::{Blueprint, BlueprintGenerator, blob, difference};
use super::rng::SimRng;
use super::world::ProviderCapabilities;
use crate::reference::ReferenceModel;

/// The namespace of all simulated stacks.
pub const NAMESPACE: &str = "sim";

/// The expected effect of a user's request: the resources that the stack will declare if the
/// request is accepted.
#[derive(Clone, Debug)]
pub struct ExpectedDeclaration {
    /// The stack's name.
    pub stack: String,
    /// The stack's new blueprint (the simulation's form of a template), or `None` if the request
    /// leaves the declared resources unchanged.
    pub blueprint: Option<Blueprint>,
}

/// A past request, stored so that it can be resent.
#[derive(Clone, Debug)]
pub struct SentRequest {
    pub kind: CommandKind,
    pub outcome: Outcome,
    /// Wall-clock time at which the outcome was returned.
    pub wall_ms: u64,
}

/// The simulated users. Records the requests they sent and the resources they declared.
#[derive(Clone, Debug, Default)]
pub struct Users {
    /// The resources that were declared in each revision of each stack.
    pub archive: BTreeMap<(StackId, Revision), Blueprint>,
    /// Submitted requests and their outcomes.
    pub sent: Vec<SentRequest>,
    next_request: u64,
}

impl Users {
    /// Returns a new request id with the timestamp `wall_ms`.
    pub fn request(&mut self, wall_ms: u64) -> RequestId {
        self.next_request += 1;
        let mut id = [0; 16];
        id[..6].copy_from_slice(&wall_ms.to_be_bytes()[2..]);
        id[6] = 0x70;
        id[8..].copy_from_slice(&self.next_request.to_be_bytes());
        RequestId(id)
    }

    /// Returns the blueprint of the stack's newest revision.
    pub fn newest(&self, stack: StackId, reference: &ReferenceModel) -> Blueprint {
        let revision = reference.stacks[&stack].revision;
        self.blueprint_at(stack, revision)
    }

    /// Returns the resources declared in a revision. Revision 0 declares none.
    pub fn blueprint_at(&self, stack: StackId, revision: Revision) -> Blueprint {
        self.archive
            .get(&(stack, revision))
            .cloned()
            .unwrap_or_default()
    }

    /// Remembers which resources an accepted request declared, keyed by the stack and revision in
    /// `answer`.
    pub fn record(&mut self, answer: StackChangeOutcome, declaration: &ExpectedDeclaration) {
        if let Some(blueprint) = &declaration.blueprint {
            self.archive
                .insert((answer.stack, answer.revision), blueprint.clone());
        }
    }

    /// Builds a rollback to revision `to`. If `to` is `None`, builds the automatic rollback that
    /// undoes the failed change.
    pub fn roll_back(
        &mut self,
        stack: StackId,
        to: Option<Revision>,
        reference: &ReferenceModel,
        kinds: &[ProviderCapabilities],
        wall_ms: u64,
    ) -> (CommandKind, ExpectedDeclaration) {
        let row = reference.stacks[&stack];
        let automatic = to.is_none();
        let to = to.unwrap_or(row.undo_target());
        let target = self.blueprint_at(stack, to);
        let mut difference = self.difference(&self.newest(stack, reference), &target, kinds);
        // A user who wants the last settled revision need not name it.
        if automatic || to == row.settled_revision {
            difference.consent = Consent::Rollback;
        }
        let change = Change::Rollback {
            base: row.revision,
            to,
            difference,
            failed: automatic.then_some(row.revision),
        };
        let declaration = ExpectedDeclaration {
            stack: row.name.to_string(),
            blueprint: Some(target),
        };
        (self.change(&row.name, change, wall_ms), declaration)
    }

    fn difference(
        &self,
        old: &Blueprint,
        new: &Blueprint,
        kinds: &[ProviderCapabilities],
    ) -> Difference {
        difference(old, new, kinds)
    }

    /// Builds a `ChangeStack` command with a new request id.
    pub fn change(&mut self, name: &str, change: Change, wall_ms: u64) -> CommandKind {
        CommandKind::ChangeStack(ChangeStack {
            request: self.request(wall_ms),
            namespace: Text::from(NAMESPACE),
            name: name.into(),
            author: None,
            change,
            credentials: None,
        })
    }

    /// Builds a random request that creates or updates a stack. A quarter of the requests are split
    /// across several log entries, as large changes are.
    ///
    /// Returns the entries to propose, in order. The outcome of the last entry is the outcome of
    /// the request.
    pub fn declare(
        &mut self,
        name: &str,
        generator: &BlueprintGenerator,
        reference: &ReferenceModel,
        rng: &mut SimRng,
        wall_ms: u64,
    ) -> (Vec<CommandKind>, ExpectedDeclaration) {
        let existing = stack_named(reference, name);
        let (old, base) = match existing {
            Some(id) => (self.newest(id, reference), reference.stacks[&id].revision),
            None => (Blueprint::new(), Revision(0)),
        };
        let new = match existing {
            Some(_) if rng.percent(10) => old.clone(),
            Some(_) => generator.revise(rng, &old),
            None => generator.generate(rng),
        };
        let mut difference = self.difference(&old, &new, generator.kinds);
        if existing.is_none() || rng.percent(15) {
            difference.options = Some(random_options(rng));
        }
        if rng.percent(30) {
            difference.head = Some(blob(format!("head {}", rng.below(4)).into_bytes()));
            difference.parameters = Some(blob(format!("parameters {}", rng.below(4)).into_bytes()));
        }
        let stale = existing.is_some() && rng.percent(5);
        let base = if stale {
            Revision(base.0.wrapping_sub(1).min(1_000))
        } else {
            base
        };
        let declaration = ExpectedDeclaration {
            stack: name.to_owned(),
            blueprint: Some(new),
        };
        let staged = rng.percent(25);
        let parts = if staged {
            take_parts(&mut difference, rng)
        } else {
            Vec::new()
        };
        let change = match existing {
            Some(_) => Change::Update { base, difference },
            None => Change::Create { difference },
        };
        let CommandKind::ChangeStack(change) = self.change(name, change, wall_ms) else {
            unreachable!("`Users::change` always builds a `ChangeStack` command")
        };
        if !staged {
            return (vec![CommandKind::ChangeStack(change)], declaration);
        }
        let mut entries = Vec::new();
        let stage = self.request(wall_ms);
        let stack = existing.filter(|_| rng.percent(80));
        for (part, half) in parts.into_iter().enumerate() {
            let entry = StagePart {
                stage,
                part: part as u32,
                stack,
                set: half.set,
                remove: half.remove,
                plan: Vec::new(),
            };
            if rng.percent(10) {
                entries.push(CommandKind::StagePart(entry.clone()));
            }
            if !rng.percent(4) {
                entries.push(CommandKind::StagePart(entry));
            }
        }
        let parts = count_parts(&entries);
        entries.push(CommandKind::CommitStaged(CommitStaged {
            stage,
            parts,
            change,
        }));
        (entries, declaration)
    }
}

/// Returns the part count for the commit of a staged change: the highest part number in `entries`
/// plus one. The minimum is two, because `take_parts` always produces two parts.
fn count_parts(entries: &[CommandKind]) -> u32 {
    let numbers = entries.iter().map(|entry| match entry {
        CommandKind::StagePart(part) => part.part + 1,
        _ => 0,
    });
    numbers.max().unwrap_or(0).max(2)
}

/// Takes the `set` and `remove` lists out of `difference` and splits each at a random point.
/// Returns the two resulting parts, which can be sent as separate log entries.
fn take_parts(difference: &mut Difference, rng: &mut SimRng) -> Vec<Difference> {
    let mut set = std::mem::take(&mut difference.set);
    let mut remove = std::mem::take(&mut difference.remove);
    let rest = set.split_off(rng.below(set.len() as u64 + 1) as usize);
    let more = remove.split_off(rng.below(remove.len() as u64 + 1) as usize);
    vec![
        Difference {
            set,
            remove,
            ..Difference::new(Consent::TEMPLATE)
        },
        Difference {
            set: rest,
            remove: more,
            ..Difference::new(Consent::TEMPLATE)
        },
    ]
}

/// Returns the stack that currently owns `name`.
pub fn stack_named(reference: &ReferenceModel, name: &str) -> Option<StackId> {
    reference
        .stacks
        .iter()
        .find(|(_, row)| row.owns_name && *row.name == *name)
        .map(|(id, _)| *id)
}

fn random_options(rng: &mut SimRng) -> StackOptions {
    let on_failure = match rng.below(4) {
        0 => OnFailure::Halt,
        1 => OnFailure::Rollback,
        _ => OnFailure::Continue,
    };
    let timeout_ms = rng.percent(15).then(|| rng.between(500, 20_000));
    // A quarter of the stacks report drift, a quarter repair it, and the others heal.
    let drift_percentile = rng.below(100);
    StackOptions {
        on_failure,
        timeout_ms,
        recreates_missing: drift_percentile >= 50,
        drift: if drift_percentile < 25 {
            DriftPolicy::Report
        } else {
            DriftPolicy::Heal
        },
        observe_interval_ms: 1_000,
        parallelism: None,
        protect: rng.percent(4),
        ..StackOptions::default()
    }
}
