//! Schedules, injects and reverts faults.
//!
//! Only one fault is active at a time, so the cluster keeps its quorum unless the fault itself is a
//! loss of quorum. See `kind.rs` for how to add a kind of fault.

mod builds;
mod clock;
mod copies;
mod credentials;
mod disasters;
mod disks;
mod drift;
mod kind;
mod lies;
mod members;
mod network;
mod openstack;
mod operator;
mod points;
mod processes;
mod teams;

use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::{failure::Failure, run::Run};
use anneal_test_harness::{SeededRng, cloud::now_us};
use builds::{DOWNGRADE, RAISE_LEVEL, TOO_OLD, UPGRADE};
use kind::FaultEvidence;

pub use kind::{FaultKind, Requirement, all};
pub(super) use lies::Witness;
use operator::GROW_AND_SHRINK;
pub(super) use operator::GROWN_VOTERS;
pub(super) use points::check_failpoints;

/// An entry in the fault schedule.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PlannedFault {
    /// The fault to inject.
    pub kind: FaultKind,
    /// How long to wait after the cluster has become healthy before injecting this fault, in
    /// milliseconds.
    pub after_ms: u64,
    /// How long to keep the fault active, in milliseconds. Some kinds of fault add a fixed minimum,
    /// such as the time for a lease to expire.
    pub hold_ms: u64,
}

/// The record of an injected fault.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct InjectedFault {
    pub(crate) kind: String,
    /// Injection time, in microseconds since the Unix epoch.
    pub(crate) at_us: u64,
    /// When the cluster became healthy again, in microseconds since the Unix epoch.
    pub(crate) whole_us: u64,
    /// Evidence that the fault took effect, or the reason why the injection failed.
    pub(crate) seen: Result<FaultEvidence, String>,
}

/// Range for the fault-free period between two faults, in milliseconds. The load keeps running
/// during this period.
const CALM_MS: (u64, u64) = (1_500, 5_000);

/// Range of a fault's duration, in milliseconds.
const HOLD_MS: (u64, u64) = (200, 4_000);

/// Estimated time per fault including recovery, in milliseconds. Determines how many faults fit
/// into a run.
const ESTIMATED_FAULT_MS: u64 = 10_000;

/// Builds the fault schedule for `seed`.
///
/// Ordinary faults come first. Every kind occurs at least once, and no kind repeats before all have
/// occurred. Faults that destroy the cluster (disasters) come last, exactly once each.
pub fn plan(seed: u64, duration: Duration, kinds: &[FaultKind]) -> Vec<PlannedFault> {
    let of_disasters = disasters::kinds();
    let is_disaster = |kind: &&FaultKind| of_disasters.contains(kind);
    let (disasters, kinds): (Vec<_>, Vec<_>) = kinds.iter().partition(is_disaster);
    let mut chance = SeededRng::from_seed(seed ^ 0x0f0f);
    let count = u64::try_from(duration.as_millis()).unwrap_or(u64::MAX) / ESTIMATED_FAULT_MS;
    let count = usize::try_from(count).unwrap_or(usize::MAX);
    let mut planned = Vec::new();
    let mut deal = |mut deck: Vec<&FaultKind>| {
        chance.shuffle(&mut deck);
        let dealt = deck.into_iter().map(|kind| PlannedFault {
            kind: kind.clone(),
            after_ms: chance.between(CALM_MS.0, CALM_MS.1),
            hold_ms: chance.between(HOLD_MS.0, HOLD_MS.1),
        });
        dealt.collect::<Vec<_>>()
    };
    while !kinds.is_empty() && planned.len() < count.max(kinds.len()) {
        planned.extend(deal(kinds.clone()));
    }
    planned.truncate(count.max(kinds.len()));
    planned.extend(deal(disasters));
    planned
}

/// Moves the first `grow_and_shrink` fault to the front. A single-member cluster must grow before
/// other faults can be injected.
pub(super) fn grown_first(mut planned: Vec<PlannedFault>) -> Vec<PlannedFault> {
    let grows = |fault: &PlannedFault| fault.kind.name() == GROW_AND_SHRINK;
    if let Some(position) = planned.iter().position(grows) {
        planned[..=position].rotate_right(1);
    }
    planned
}

/// Builds the schedule for a rolling upgrade of `members` members that start on the released build.
///
/// Every member is upgraded, downgraded and upgraded again. Then the feature level is raised, after
/// which the released build must refuse to start. The remaining faults are interleaved with these
/// steps.
pub fn rolling(
    seed: u64,
    duration: Duration,
    members: usize,
    kinds: &[FaultKind],
) -> Vec<PlannedFault> {
    let (of_builds, others): (Vec<_>, Vec<_>) = kinds
        .iter()
        .cloned()
        .partition(|kind| kind.needs().contains(&Requirement::Released));
    let each = [UPGRADE, DOWNGRADE, UPGRADE].map(|name| vec![name; members]);
    let steps = [each.concat(), vec![RAISE_LEVEL, TOO_OLD]].concat();
    let about = Duration::from_millis(ESTIMATED_FAULT_MS * steps.len() as u64);
    let between = if others.is_empty() {
        Vec::new()
    } else {
        plan(seed, duration.saturating_sub(about), &others)
    };
    let mut chance = SeededRng::from_seed(seed ^ 0xf0f0);
    let mut planned = Vec::new();
    for (position, name) in steps.iter().enumerate() {
        let before = |position| position * between.len() / (steps.len() + 1);
        planned.extend_from_slice(&between[before(position)..before(position + 1)]);
        let kind = of_builds.iter().find(|kind| kind.name() == *name);
        planned.extend(kind.cloned().map(|kind| PlannedFault {
            kind,
            after_ms: chance.between(CALM_MS.0, CALM_MS.1),
            hold_ms: chance.between(HOLD_MS.0, HOLD_MS.1),
        }));
    }
    planned.extend_from_slice(&between[steps.len() * between.len() / (steps.len() + 1)..]);
    planned
}

impl Run {
    /// Injects a fault, keeps it active for the planned time, reverts it, and waits until the
    /// cluster is healthy again. A failed injection is recorded in the report.
    ///
    /// # Errors
    ///
    /// Returns an error if disaster recovery fails, because the run cannot continue without a
    /// cluster.
    pub(super) async fn inject(&mut self, planned: &PlannedFault) -> Result<(), Failure> {
        if self.settings.writes_per_step.is_none() {
            self.hold(Duration::from_millis(planned.after_ms)).await;
            self.archive_deleted_stacks().await;
        }
        self.await_progress().await;
        if self.stop.is_requested() {
            return Ok(());
        }
        let is_disaster = disasters::kinds().contains(&planned.kind);
        if is_disaster {
            self.retire_witnesses().await?;
        }
        let at_us = now_us();
        let name = planned.kind.name();
        self.log(name);
        let hold = Duration::from_millis(planned.hold_ms);
        let hold = hold.min(self.settings.max_hold.unwrap_or(hold));
        self.grant_load();
        let evidence = planned.kind.act(self, hold).await;
        if let Err(failure) = &evidence
            && is_disaster
        {
            return Err(failure.with_context(name));
        }
        let evidence = evidence.map_err(|failure| {
            let message = format!("failed to inject {name}: {failure}");
            match failure {
                Failure::Product(reason) => self.violation(&format!("{name}: {reason}")),
                Failure::Harness(_) => self.log(&message),
            }
            message
        });
        if evidence.is_err()
            && let Err(failure) = self.revert_faults()
        {
            self.log(&failure.to_string());
        }
        self.await_healthy().await;
        self.injected.push(InjectedFault {
            kind: name.to_owned(),
            at_us,
            whole_us: now_us(),
            seen: evidence,
        });
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn schedule_contains_every_fault_and_is_deterministic() {
        let drawn = |seed| plan(seed, Duration::from_secs(1), &all());
        let planned = drawn(5);
        for kind in all() {
            assert!(planned.iter().any(|fault| fault.kind == kind), "{kind:?}");
        }
        assert_eq!(planned, drawn(5));
        assert_ne!(planned, drawn(6));
    }

    #[test]
    fn single_member_cluster_grows_before_other_faults() {
        let drawn = plan(5, Duration::from_secs(1), &all());
        let planned = grown_first(drawn.clone());
        assert_eq!(planned[0].kind.name(), GROW_AND_SHRINK);
        let others = |planned: Vec<PlannedFault>| {
            let others = planned.into_iter();
            others
                .filter(|fault| fault.kind.name() != GROW_AND_SHRINK)
                .collect::<Vec<_>>()
        };
        assert_eq!(others(planned), others(drawn));
    }

    #[test]
    fn each_disaster_occurs_once_at_the_end() {
        let planned = plan(5, Duration::from_secs(3_600), &all());
        let disasters = disasters::kinds();
        let positions: Vec<_> = (0..planned.len())
            .filter(|position| disasters.contains(&planned[*position].kind))
            .collect();
        let last = planned.len() - disasters.len()..planned.len();
        assert_eq!(positions, last.collect::<Vec<_>>());
        assert_eq!(plan(5, Duration::from_secs(60), &disasters).len(), 2);
    }

    #[test]
    fn rolling_schedule_always_has_a_member_to_upgrade_or_downgrade() {
        let kinds = all();
        let planned = rolling(5, Duration::from_secs(1), 3, &kinds);
        let (mut released, mut went_back, mut raised) = (3, 0, false);
        for fault in &planned {
            match fault.kind.name() {
                UPGRADE => released -= 1,
                DOWNGRADE => (released, went_back) = (released + 1, went_back + 1),
                RAISE_LEVEL => raised = released == 0,
                TOO_OLD => assert!(
                    raised,
                    "the level must be raised only after all members are upgraded"
                ),
                _ => {}
            }
            assert!((0..=3).contains(&released) && (!raised || released == 0));
        }
        assert!(raised && went_back == 3);
        for kind in kinds {
            assert!(planned.iter().any(|fault| fault.kind == kind), "{kind:?}");
        }
        let last = planned.last().map(|fault| fault.kind.name().to_owned());
        assert_ne!(
            last.as_deref(),
            Some(TOO_OLD),
            "faults must continue at the new level"
        );
    }

    #[test]
    fn fault_names_are_unique() {
        let names: BTreeSet<_> = all().iter().map(|kind| kind.name().to_owned()).collect();
        assert_eq!(names.len(), all().len());
    }
}
