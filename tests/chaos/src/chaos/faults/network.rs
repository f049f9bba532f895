//! Network faults between members, injected on the run's isolated network.

use std::time::{Duration, Instant};

use super::{
    super::{member_lookup::MemberInfo, recovery::LossKind, run::Run},
    Failure, FaultEvidence, FaultKind, Requirement,
};

/// A directed link between two members, as `(from, to)` indexes into the member list.
type Link = (usize, usize);

/// Range of the time for which a flapping link stays up or down, in milliseconds.
const FLAP_MS: (u64, u64) = (50, 700);

pub(super) fn kinds() -> Vec<FaultKind> {
    vec![
        // Isolate a member from all other members. Clients and the cloud remain reachable.
        FaultKind::new("cut_off_leader", &[Requirement::Network], |run, hold| {
            Box::pin(async move {
                let leader = run.leader().await?;
                run.cut_off(leader, hold).await
            })
        }),
        FaultKind::new("cut_off_follower", &[Requirement::Network], |run, hold| {
            Box::pin(async move {
                let follower = run.follower().await?;
                run.cut_off(follower, hold).await
            })
        }),
        FaultKind::new(
            "cut_off_learner",
            &[Requirement::Network, Requirement::Learner],
            |run, hold| Box::pin(async move { run.cut_off(run.learner(), hold).await }),
        ),
        // Partition the leader from one follower. The remaining members can reach both.
        FaultKind::new("bridge", &[Requirement::Network], |run, hold| {
            Box::pin(async move {
                let (leader, follower) = run.leader_and_follower().await?;
                let both = vec![(leader, follower), (follower, leader)];
                run.cut_for(&both, hold).await
            })
        }),
        // Drop packets from the leader to one follower.
        FaultKind::new("one_way", &[Requirement::Network], |run, hold| {
            Box::pin(async move {
                let both = run.leader_and_follower().await?;
                run.cut_for(&[both], hold).await
            })
        }),
        // Repeatedly cut and restore the links between the leader and all other members.
        FaultKind::new("flap", &[Requirement::Network], |run, hold| {
            Box::pin(run.flap(hold))
        }),
        // Partition the leader from the clients. The leader can still reach the other members and
        // the cloud.
        FaultKind::new(
            "leader_without_clients",
            &[Requirement::Network],
            |run, hold| Box::pin(run.leader_without_clients(hold)),
        ),
        // Partition two voters from the rest of the cluster.
        FaultKind::new(
            "leader_in_minority",
            &[Requirement::Network, Requirement::Voters(5)],
            |run, hold| Box::pin(run.split(true, hold)),
        ),
        FaultKind::new(
            "leader_in_majority",
            &[Requirement::Network, Requirement::Voters(5)],
            |run, hold| Box::pin(run.split(false, hold)),
        ),
    ]
}

/// Returns all links between the two groups, in both directions.
fn links_between(one: &[usize], other: &[usize]) -> Vec<Link> {
    let pairs = one.iter().flat_map(|a| other.iter().map(|b| (*a, *b)));
    pairs.flat_map(|(a, b)| [(a, b), (b, a)]).collect()
}

impl Run {
    fn all_but(&self, member: usize) -> Vec<usize> {
        let all = 0..self.cluster.members.len();
        all.filter(|other| *other != member).collect()
    }

    async fn cut_off(&mut self, chosen: usize, hold: Duration) -> Result<FaultEvidence, Failure> {
        let member_info = self.member_info(chosen).await?;
        let links = links_between(&[chosen], &self.all_but(chosen));
        let since = Instant::now();
        self.cut(&links)?;
        self.track_loss(LossKind::CutOff, member_info, since, &[])
            .await;
        self.hold(self.settings.lease_expiry_wait() + hold).await;
        let evidence = self.confirm_isolation(&member_info, &[]).await;
        self.restore_links(&links)?;
        evidence
    }

    /// Confirms that partitioning a member from the cluster had the expected effect. If the member
    /// was the leader, waits until the other side of the partition has elected a new leader.
    async fn confirm_isolation(
        &self,
        member_info: &MemberInfo,
        same_side: &[usize],
    ) -> Result<FaultEvidence, Failure> {
        let id = member_info.id;
        if !member_info.is_leader {
            return Ok(format!("member {id} was cut off"));
        }
        let next = self.await_new_leader(member_info, same_side).await?;
        Ok(format!("member {id} was cut off, and {next} became leader"))
    }

    async fn split(
        &mut self,
        leader_in_minority: bool,
        hold: Duration,
    ) -> Result<FaultEvidence, Failure> {
        let (leader, follower) = self.leader_and_follower().await?;
        let member_info = self.member_info(leader).await?;
        let rest: Vec<_> = (0..self.cluster.members.len())
            .filter(|n| ![leader, follower].contains(n))
            .collect();
        let (minority, majority) = if leader_in_minority {
            (vec![leader, follower], rest)
        } else {
            let voters = rest.iter().filter(|&&n| n < self.settings.members);
            let minority: Vec<_> = voters.copied().take(2).collect();
            let majority = (0..self.cluster.members.len()).filter(|n| !minority.contains(n));
            (minority.clone(), majority.collect())
        };
        let links = links_between(&minority, &majority);
        let since = Instant::now();
        self.cut(&links)?;
        let evidence = if leader_in_minority {
            self.track_loss(LossKind::CutOff, member_info, since, &minority)
                .await;
            self.hold(self.settings.lease_expiry_wait() + hold).await;
            self.confirm_isolation(&member_info, &minority).await
        } else {
            self.hold(self.settings.lease_expiry_wait() + hold).await;
            // Check that the majority side of the partition has a leader. That leader need not be
            // the same member as before.
            self.leader()
                .await
                .map(|_| "the majority has a leader".to_owned())
        };
        self.restore_links(&links)?;
        Ok(format!(
            "partitioned {minority:?} from {majority:?}; {}",
            evidence?
        ))
    }

    async fn flap(&mut self, hold: Duration) -> Result<FaultEvidence, Failure> {
        let leader = self.leader().await?;
        let links = links_between(&[leader], &self.all_but(leader));
        let (began, long) = (Instant::now(), self.settings.lease_expiry_wait() + hold);
        let mut cuts = 0;
        while cuts == 0 || (began.elapsed() < long && !self.stop.is_requested()) {
            self.cut(&links)?;
            let down = self.chance.between(FLAP_MS.0, FLAP_MS.1);
            self.hold(Duration::from_millis(down)).await;
            self.restore_links(&links)?;
            cuts += 1;
            let up = self.chance.between(FLAP_MS.0, FLAP_MS.1);
            self.hold(Duration::from_millis(up)).await;
        }
        Ok(format!(
            "cut {cuts} times in {} ms",
            began.elapsed().as_millis()
        ))
    }

    async fn leader_without_clients(&mut self, hold: Duration) -> Result<FaultEvidence, Failure> {
        let chosen = self.leader().await?;
        let id = self.member_info(chosen).await?.id;
        let network = self.network()?;
        network.cut_from_clients(chosen)?;
        if self.client_of(chosen)?.cluster_status(true).await.is_ok() {
            return Err(format!("member {id} still responds to clients").into());
        }
        self.hold(self.settings.lease_expiry_wait() + hold).await;
        // Look up the leader before restoring the link. This works because `chosen` is cut off only
        // from clients, not from the other members.
        let led_by = self.leader().await;
        self.network()?.heal_to_clients(chosen)?;
        let led_by = self.member_info(led_by?).await?.id;
        Ok(format!(
            "member {id} was unreachable for clients; the leader was {led_by}"
        ))
    }

    async fn cut_for(&mut self, links: &[Link], hold: Duration) -> Result<FaultEvidence, Failure> {
        self.cut(links)?;
        self.hold(self.settings.lease_expiry_wait() + hold).await;
        self.restore_links(links)?;
        Ok(format!("cut links {links:?}"))
    }

    /// Cuts the links and verifies that they are down.
    fn cut(&self, links: &[Link]) -> Result<(), Failure> {
        let network = self.network()?;
        for (from, to) in links {
            network.cut(*from, *to)?;
        }
        match links.iter().find(|(from, to)| !network.is_cut(*from, *to)) {
            Some(link) => Err(format!("link {link:?} is still up").into()),
            None => Ok(()),
        }
    }

    fn restore_links(&self, links: &[Link]) -> Result<(), Failure> {
        let network = self.network()?;
        for (from, to) in links {
            network.heal(*from, *to)?;
        }
        Ok(())
    }

    fn network(&self) -> Result<&anneal_test_harness::Network, Failure> {
        let network = self.cluster.network();
        Ok(network.ok_or("this run has no isolated network")?)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn partition_cuts_links_in_both_directions() {
        assert_eq!(
            links_between(&[1], &[0, 2]),
            [(1, 0), (0, 1), (1, 2), (2, 1)]
        );
    }
}
