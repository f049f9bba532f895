//! Members compare their states: one that has another than the rest ends, before it acts on it any longer.
//!
//! Which one is right is told by the voters, as everything is that the log decides.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use super::{Replica, machine::State};
use crate::digest::Digests;

/// Each member asks all others, at most one of them within this on average: however many there are, each is asked no more
/// often.
const ASK_ONE: Duration = Duration::from_millis(500);

/// What one member says of its state.
struct Told {
    member: u64,
    votes: bool,
    digests: Digests,
}

/// What comes of a comparison.
#[derive(Debug, Default, PartialEq, Eq)]
struct Verdict {
    /// Members that were judged, with the first index at which the state of one is known to differ.
    judged: BTreeMap<u64, Option<u64>>,
    /// States differ at this index, and too few voters have told theirs to say which is right.
    open: Option<u64>,
}

/// What the voters have at an index. If as many of them have one thing as another, and none is left to ask, the leader's
/// counts: the cluster goes on by it.
fn right(told: &[Told], voters: usize, leader: Option<u64>, index: u64) -> Option<u64> {
    let mut count: BTreeMap<u64, usize> = BTreeMap::new();
    let mut leaders = None;
    for one in told.iter().filter(|one| one.votes) {
        if let Some(digest) = one.digests.get(&index) {
            *count.entry(*digest).or_default() += 1;
            leaders = leaders.or(Some(*digest).filter(|_| leader == Some(one.member)));
        }
    }
    let most = count.values().copied().max()?;
    if 2 * most <= voters && count.values().sum::<usize>() < voters {
        return None;
    }
    let mut held = count.iter().filter(|(_, count)| **count == most);
    match (held.next(), held.next()) {
        (Some((digest, _)), None) => Some(*digest),
        _ => leaders.filter(|digest| count[digest] == most),
    }
}

fn judge(told: &[Told], voters: usize, leader: Option<u64>) -> Verdict {
    let mut verdict = Verdict::default();
    let indexes: BTreeSet<u64> = told
        .iter()
        .flat_map(|one| one.digests.keys().copied())
        .collect();
    for index in indexes {
        let right = right(told, voters, leader, index);
        let at_index = told.iter().filter_map(|one| {
            let digest = one.digests.get(&index)?;
            Some((one.member, *digest))
        });
        let at_index: Vec<(u64, u64)> = at_index.collect();
        let Some(right) = right else {
            let differ = at_index.iter().any(|(_, digest)| *digest != at_index[0].1);
            verdict.open = differ.then_some(index);
            continue;
        };
        verdict.open = None;
        for (member, digest) in at_index {
            let differs_at = verdict.judged.entry(member).or_default();
            *differs_at = match digest == right {
                // If it differed before, it has been given another state since.
                true => None,
                false => differs_at.or(Some(index)),
            };
        }
    }
    verdict
}

impl Replica {
    /// The digest of this member's state at the newest indexes at which members compare it.
    pub fn digests(&self) -> BTreeMap<u64, u64> {
        self.inner.shared.read(|state| state.digests.all().clone())
    }

    /// Members whose state was found to differ from the others', with the log index at which it did.
    pub fn differing(&self) -> BTreeMap<u64, u64> {
        self.inner.shared.differing().clone()
    }

    async fn compare(&self, leader: Option<u64>) -> (Verdict, bool) {
        let membership = self.membership();
        let voters: BTreeSet<u64> = membership.voter_ids().collect();
        let others = membership
            .nodes()
            .filter(|(id, _)| **id != self.member_id());
        let asked = others.map(async |(id, node)| {
            let address = self.roster().address_of(*id, node);
            let progress = self.progress_of(*id, &address).await?;
            let digests = progress
                .digests
                .iter()
                .map(|told| (told.index, told.digest));
            Some((*id, digests.collect::<Digests>()))
        });
        let answers = futures_util::future::join_all(asked).await;
        // Its own last: it may have been given another state meanwhile.
        let own = self.digests();
        let newest = own.keys().next_back().copied();
        let answers = answers.into_iter().flatten();
        let told: Vec<Told> = answers
            .chain([(self.member_id(), own)])
            .map(|(member, digests)| Told {
                member,
                votes: voters.contains(&member),
                digests,
            })
            .collect();
        let all_there = told
            .iter()
            .all(|one| newest.is_none_or(|it| one.digests.contains_key(&it)));
        (judge(&told, voters.len(), leader), all_there)
    }

    fn leader_id(&self) -> Option<u64> {
        self.leader().map(|leader| leader.member_id)
    }

    /// Ends this member, for good: it would go on from the same state.
    fn end_differing(&self, index: u64) {
        let me = self.member_id();
        let membership = self.membership();
        let mut others = membership.nodes().filter(|(id, _)| **id != me);
        let join = others.next().map_or("HOST:PORT", |(_, node)| &node.address);
        let why = format!(
            "the state of this member differs from that of the others at log entry {index}: its files were damaged, or it \
             ran another build. Remove it from the cluster (anneal cluster remove {me}), and let it join as a new one with \
             an empty directory (anneal serve --data-dir EMPTY --join {join})"
        );
        if let Err(error) = self.inner.shared.mark().close(&why) {
            anneal_telemetry::warn!(%error, "the data directory can't be closed: it can be started again");
        }
        self.fail(why);
    }

    /// Remembers who differs, also once it has ended, until it is removed.
    fn note(&self, judged: BTreeMap<u64, Option<u64>>) {
        let membership = self.membership();
        let mut differing = self.inner.shared.differing();
        for (member, differs_at) in judged {
            let Some(index) = differs_at else {
                differing.remove(&member);
                continue;
            };
            if differing.insert(member, index).is_none() {
                anneal_telemetry::error!(
                    member,
                    index,
                    "the state of another member differs from that of the rest: it ends, and has to be replaced by a new one"
                );
            }
        }
        differing.retain(|member, _| membership.get_node(member).is_some());
    }
}

fn newest(state: &State) -> Option<u64> {
    state.digests.all().keys().next_back().copied()
}

/// Compares whenever there is something new to compare.
pub(super) async fn run(replica: Replica) {
    let mut compared = None;
    loop {
        let members = u32::try_from(replica.membership().nodes().count()).unwrap_or(u32::MAX);
        tokio::time::sleep(ASK_ONE * members.max(2)).await;
        let newest = replica.inner.shared.read(newest);
        if newest == compared || members < 2 {
            continue;
        }
        let leader = replica.leader_id();
        let (verdict, all_there) = replica.compare(leader).await;
        if leader != replica.leader_id() {
            continue;
        }
        if let Some(Some(index)) = verdict.judged.get(&replica.member_id()) {
            replica.end_differing(*index);
            return;
        }
        if let Some(index) = verdict.open {
            anneal_telemetry::error!(
                index,
                "members have different states, and too few voters answer to tell which is right"
            );
        }
        replica.note(verdict.judged);
        if all_there {
            compared = newest;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Members 1 and up, of which the first so many vote, with what they have at index 256; 0: they are not there yet.
    fn told(digests: &[u64], voters: u64) -> Vec<Told> {
        let told = (1..).zip(digests).map(|(member, digest)| Told {
            member,
            votes: member <= voters,
            digests: [(256, *digest)].into_iter().filter(|it| it.1 > 0).collect(),
        });
        told.collect()
    }

    fn differing(digests: &[u64], voters: u64, leader: u64) -> Vec<u64> {
        let verdict = judge(&told(digests, voters), voters as usize, Some(leader));
        assert_eq!(verdict.open, None);
        let differing = verdict.judged.iter().filter(|(_, at)| at.is_some());
        differing.map(|(member, _)| *member).collect()
    }

    #[test]
    fn who_differs_from_most_voters_is_wrong_though_it_leads() {
        assert!(differing(&[7, 7, 7], 3, 1).is_empty());
        assert_eq!(differing(&[7, 8, 7], 3, 1), [2]);
        assert_eq!(differing(&[8, 7, 7], 3, 1), [1]);
        assert!(differing(&[7, 7, 0, 0], 3, 1).is_empty());
        assert_eq!(differing(&[7, 8, 9], 3, 1), [2, 3]);
        // Learners are judged, and judge nobody.
        assert_eq!(differing(&[7, 8, 8], 1, 1), [2, 3]);
    }

    #[test]
    fn of_two_members_the_follower_is_wrong() {
        assert_eq!(differing(&[7, 8], 2, 1), [2]);
        assert_eq!(differing(&[7, 8], 2, 2), [1]);
        let unknown = judge(&told(&[7, 8], 2), 2, None);
        assert_eq!((unknown.judged.len(), unknown.open), (0, Some(256)));
    }

    #[test]
    fn while_a_voter_is_missing_that_could_tell_nobody_is_judged() {
        let verdict = judge(&told(&[7, 8, 0], 3), 3, Some(1));
        assert_eq!((verdict.judged.len(), verdict.open), (0, Some(256)));
    }

    #[test]
    fn who_was_given_another_state_agrees_again() {
        let mut told = told(&[7, 8, 7], 3);
        for one in &mut told {
            one.digests.insert(512, 9);
        }
        let verdict = judge(&told, 3, Some(1));
        assert_eq!(
            verdict.judged,
            BTreeMap::from([(1, None), (2, None), (3, None)])
        );
    }
}
