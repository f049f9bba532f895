//! Selects members by role, and maps between member ids and positions (indexes into the list of
//! member processes).

use std::time::{Duration, Instant};

use anneal_client::Client;
use tokio::time::sleep;

use super::{
    failure::Failure,
    run::{CALL_TIMEOUT, POLL_INTERVAL, Run},
};

/// Time limit for the cluster to elect a leader.
const ELECTION_LIMIT: Duration = Duration::from_secs(30);

/// Timeout for a call to a single member.
const MEMBER_DEADLINE: Duration = Duration::from_secs(2);

/// A member's identity and role, as recently reported by the cluster.
#[derive(Clone, Copy, Debug)]
pub(super) struct MemberInfo {
    /// The member's index in the list of processes.
    pub(super) position: usize,
    pub(super) id: u64,
    pub(super) is_leader: bool,
}

impl Run {
    /// Creates a client that connects only to the given member.
    pub(super) fn client_of(&self, member: usize) -> Result<Client, String> {
        let entrance = self.cluster.connector();
        let member = self.cluster.members[member].address();
        entrance.at(member).client(MEMBER_DEADLINE)
    }

    /// Like [`Self::client_of`], but with a long timeout for calls that must succeed even if the
    /// member is slow.
    pub(super) fn client_with_long_timeout(&self, member: usize) -> Result<Client, String> {
        let address = self.cluster.members[member].address();
        self.cluster.connector().at(address).client(CALL_TIMEOUT)
    }

    /// Returns the position of a random member.
    pub(super) fn any_member(&mut self) -> usize {
        let count = self.cluster.members.len() as u64;
        usize::try_from(self.chance.between(0, count)).unwrap_or(0)
    }

    /// Returns the position of a random voter.
    pub(super) fn any_voter(&mut self) -> usize {
        let voters = self.settings.members as u64;
        usize::try_from(self.chance.between(0, voters)).unwrap_or(0)
    }

    /// Returns the position of a random voter other than the leader.
    pub(super) async fn follower(&mut self) -> Result<usize, Failure> {
        Ok(self.leader_and_follower().await?.1)
    }

    /// Returns the positions of the leader and of a random other voter.
    pub(super) async fn leader_and_follower(&mut self) -> Result<(usize, usize), Failure> {
        let leader = self.leader().await?;
        let others: Vec<_> = (0..self.settings.members)
            .filter(|&n| n != leader)
            .collect();
        let follower = self.chance.choose(&others).copied();
        Ok((leader, follower.ok_or("the cluster has no follower")?))
    }

    /// Waits until the cluster has a leader, and returns the leader's index in the list of member
    /// processes.
    pub(super) async fn leader(&self) -> Result<usize, Failure> {
        let limit = self.settings.time_limit(ELECTION_LIMIT);
        let began = Instant::now();
        loop {
            let last_status = match self.client.members(false).await {
                Ok(reply) => {
                    let leader = reply.members.iter().find(|m| m.id == reply.leader);
                    let address = leader.map(|m| m.address.clone()).unwrap_or_default();
                    let members = &self.cluster.members;
                    match members.iter().position(|m| m.address() == address) {
                        Some(position) => return Ok(position),
                        None => format!("{reply:?}"),
                    }
                }
                Err(error) => error.to_string(),
            };
            if began.elapsed() > limit {
                return Err(Failure::Product(format!(
                    "no leader was elected within {limit:?}: {last_status}"
                )));
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    /// Returns the position of the first learner.
    pub(super) fn learner(&self) -> usize {
        self.settings.members
    }

    /// Waits until the cluster lists the member at `position`, and returns its id and role.
    pub(super) async fn member_info(&self, position: usize) -> Result<MemberInfo, Failure> {
        let limit = self.settings.time_limit(ELECTION_LIMIT);
        let began = Instant::now();
        let address = self.cluster.members[position].address();
        loop {
            let last_status = match self.client.members(false).await {
                Ok(reply) => match reply.members.iter().find(|m| m.address == address) {
                    Some(member) => {
                        return Ok(MemberInfo {
                            position,
                            id: member.id,
                            is_leader: reply.leader == member.id,
                        });
                    }
                    None => "not in the member list".to_owned(),
                },
                Err(error) => error.to_string(),
            };
            if began.elapsed() > limit {
                return Err(Failure::Product(format!(
                    "{address} did not become a member within {limit:?}: {last_status}"
                )));
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    /// Waits until another member reports a leader other than `previous`, and returns the new
    /// leader's id. Members in `same_side` are not queried.
    pub(super) async fn await_new_leader(
        &self,
        previous: &MemberInfo,
        same_side: &[usize],
    ) -> Result<u64, Failure> {
        let limit = self.settings.time_limit(ELECTION_LIMIT);
        let began = Instant::now();
        let others: Vec<_> = (0..self.cluster.members.len())
            .filter(|n| *n != previous.position && !same_side.contains(n))
            .collect();
        while began.elapsed() < limit {
            for other in &others {
                let status = self.client_of(*other)?.cluster_status(true).await;
                let leader = status.map_or(0, |status| status.leader);
                if leader != 0 && leader != previous.id {
                    return Ok(leader);
                }
            }
            sleep(POLL_INTERVAL).await;
        }
        let id = previous.id;
        Err(Failure::Product(format!(
            "no new leader was elected within {limit:?} after losing member {id}"
        )))
    }
}
