//! The faults: which, when, how they are injected and taken back. One at a time, so that a majority is there but for
//! the moments in which a fault is that it is not. What a kind is, and how one is added, is told in `kind.rs`.

mod builds;
mod clock;
mod copies;
mod credentials;
mod disasters;
mod disks;
mod hand;
mod kind;
mod members;
mod network;
mod openstack;
mod operator;
mod points;
mod processes;

use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::{failure::Failure, run::Run};
use crate::{Chance, cloud::now_us};
use builds::{DOWNGRADE, RAISE_LEVEL, TOO_OLD, UPGRADE};
use kind::Seen;

pub use kind::{Kind, Need, all};
use operator::GROW_AND_SHRINK;
pub(super) use operator::GROWN;
pub(super) use points::compare;

/// A fault of the schedule.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Planned {
    /// What.
    pub kind: Kind,
    /// So long after the cluster was last whole. Milliseconds.
    pub after_ms: u64,
    /// So long it stays, beyond what the kind itself asks for. Milliseconds.
    pub hold_ms: u64,
}

/// A fault as it happened.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Injected {
    pub(crate) kind: String,
    /// Microseconds since 1970.
    pub(crate) at_us: u64,
    /// When the cluster was whole again.
    pub(crate) whole_us: u64,
    /// What shows that it happened; or why it did not.
    pub(crate) seen: Result<Seen, String>,
}

/// So long the load runs on a whole cluster between two faults. Milliseconds.
const CALM_MS: (u64, u64) = (1_500, 5_000);

/// So long a fault lasts. Milliseconds.
const HOLD_MS: (u64, u64) = (200, 4_000);

/// A fault takes about this long with everything around it: how many go into a run. Milliseconds.
const ABOUT_MS: u64 = 10_000;

/// The schedule of a seed: every kind once before any comes again, and at least each once. Each disaster comes once, at the end.
pub fn plan(seed: u64, duration: Duration, kinds: &[Kind]) -> Vec<Planned> {
    let of_disasters = disasters::kinds();
    let is_disaster = |kind: &&Kind| of_disasters.contains(kind);
    let (disasters, kinds): (Vec<_>, Vec<_>) = kinds.iter().partition(is_disaster);
    let mut chance = Chance::of(seed ^ 0x0f0f);
    let count = u64::try_from(duration.as_millis()).unwrap_or(u64::MAX) / ABOUT_MS;
    let count = usize::try_from(count).unwrap_or(usize::MAX);
    let mut planned = Vec::new();
    let mut deal = |mut deck: Vec<&Kind>| {
        chance.shuffle(&mut deck);
        let dealt = deck.into_iter().map(|kind| Planned {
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

/// The same for a run of one member: there have to be more before anything else can happen to them.
pub(super) fn grown_first(mut planned: Vec<Planned>) -> Vec<Planned> {
    let grows = |one: &Planned| one.kind.word() == GROW_AND_SHRINK;
    if let Some(place) = planned.iter().position(grows) {
        planned[..=place].rotate_right(1);
    }
    planned
}

/// The schedule of a run that so many members of the released build begin: each goes on with today's, all go back, and forward
/// again; then the level is raised, and the released build is too old. The other faults come between these steps.
pub fn rolling(seed: u64, duration: Duration, members: usize, kinds: &[Kind]) -> Vec<Planned> {
    let (of_builds, others): (Vec<_>, Vec<_>) = kinds
        .iter()
        .cloned()
        .partition(|kind| kind.needs().contains(&Need::Released));
    let each = [UPGRADE, DOWNGRADE, UPGRADE].map(|word| vec![word; members]);
    let steps = [each.concat(), vec![RAISE_LEVEL, TOO_OLD]].concat();
    let about = Duration::from_millis(ABOUT_MS * steps.len() as u64);
    let between = match others.is_empty() {
        true => Vec::new(),
        false => plan(seed, duration.saturating_sub(about), &others),
    };
    let mut chance = Chance::of(seed ^ 0xf0f0);
    let mut planned = Vec::new();
    for (place, word) in steps.iter().enumerate() {
        let before = |place| place * between.len() / (steps.len() + 1);
        planned.extend_from_slice(&between[before(place)..before(place + 1)]);
        let kind = of_builds.iter().find(|kind| kind.word() == *word);
        planned.extend(kind.cloned().map(|kind| Planned {
            kind,
            after_ms: chance.between(CALM_MS.0, CALM_MS.1),
            hold_ms: chance.between(HOLD_MS.0, HOLD_MS.1),
        }));
    }
    planned.extend_from_slice(&between[steps.len() * between.len() / (steps.len() + 1)..]);
    planned
}

impl Run {
    /// Injects a fault, holds it, takes it back, and waits until the cluster is whole again. One that did not happen is
    /// noted as such.
    ///
    /// # Errors
    /// After a disaster that nothing came of: there is no cluster to go on with.
    pub(super) async fn inject(&mut self, planned: &Planned) -> Result<(), Failure> {
        if self.settings.writes_per_step.is_none() {
            self.hold(Duration::from_millis(planned.after_ms)).await;
            self.archive_deleted_stacks().await;
        }
        self.await_progress().await;
        if self.stop.is_told() {
            return Ok(());
        }
        let at_us = now_us();
        let word = planned.kind.word();
        self.say(word);
        let hold = Duration::from_millis(planned.hold_ms);
        self.grant_load();
        let seen = planned.kind.act(self, hold).await;
        if let Err(failure) = &seen
            && disasters::kinds().contains(&planned.kind)
        {
            return Err(failure.in_the_midst_of(word));
        }
        let seen = seen.map_err(|failure| {
            let told = format!("{word} did not happen: {failure}");
            match failure {
                Failure::Product(why) => self.guilty(&format!("{word}: {why}")),
                Failure::Harness(_) => self.say(&told),
            }
            told
        });
        if seen.is_err()
            && let Err(failure) = self.take_back()
        {
            self.say(&failure.to_string());
        }
        self.whole().await;
        self.injected.push(Injected {
            kind: word.to_owned(),
            at_us,
            whole_us: now_us(),
            seen,
        });
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn the_shortest_run_has_every_fault_and_a_seed_gives_its_schedule_again() {
        let drawn = |seed| plan(seed, Duration::from_secs(1), &all());
        let planned = drawn(5);
        for kind in all() {
            assert!(planned.iter().any(|one| one.kind == kind), "{kind:?}");
        }
        assert_eq!(planned, drawn(5));
        assert_ne!(planned, drawn(6));
    }

    #[test]
    fn one_member_becomes_more_before_anything_else() {
        let drawn = plan(5, Duration::from_secs(1), &all());
        let planned = grown_first(drawn.clone());
        assert_eq!(planned[0].kind.word(), GROW_AND_SHRINK);
        let others = |planned: Vec<Planned>| {
            let others = planned.into_iter();
            others
                .filter(|one| one.kind.word() != GROW_AND_SHRINK)
                .collect::<Vec<_>>()
        };
        assert_eq!(others(planned), others(drawn));
    }

    #[test]
    fn disasters_come_once_each_after_everything_else() {
        let planned = plan(5, Duration::from_secs(3_600), &all());
        let disasters = disasters::kinds();
        let places: Vec<_> = (0..planned.len())
            .filter(|place| disasters.contains(&planned[*place].kind))
            .collect();
        let last = planned.len() - disasters.len()..planned.len();
        assert_eq!(places, last.collect::<Vec<_>>());
        assert_eq!(plan(5, Duration::from_secs(60), &disasters).len(), 2);
    }

    #[test]
    fn builds_are_replaced_forward_and_back_and_there_is_somebody_to_replace_each_time() {
        let kinds = all();
        let planned = rolling(5, Duration::from_secs(1), 3, &kinds);
        let (mut released, mut went_back, mut raised) = (3, 0, false);
        for one in &planned {
            match one.kind.word() {
                UPGRADE => released -= 1,
                DOWNGRADE => (released, went_back) = (released + 1, went_back + 1),
                RAISE_LEVEL => raised = released == 0,
                TOO_OLD => assert!(raised, "the level is raised when all can have it"),
                _ => {}
            }
            assert!((0..=3).contains(&released) && (!raised || released == 0));
        }
        assert!(raised && went_back == 3);
        for kind in kinds {
            assert!(planned.iter().any(|one| one.kind == kind), "{kind:?}");
        }
        let last = planned.last().map(|one| one.kind.word().to_owned());
        assert_ne!(
            last.as_deref(),
            Some(TOO_OLD),
            "it goes on at the new level"
        );
    }

    #[test]
    fn no_two_kinds_have_a_word_in_common() {
        let words: BTreeSet<_> = all().iter().map(|kind| kind.word().to_owned()).collect();
        assert_eq!(words.len(), all().len());
    }
}
