//! Membership faults: lost and replaced members, and membership changes under load.

use std::time::{Duration, Instant};

use anneal_client::{Client, Error, v1};
use tokio::time::{sleep, timeout};

use super::{
    super::run::{POLL_INTERVAL, Run},
    Failure, FaultEvidence, FaultKind, Requirement,
};

/// Time limit for a membership change, including a leader election.
const MEMBERSHIP_CHANGE_LIMIT: Duration = Duration::from_secs(30);

pub(super) fn kinds() -> Vec<FaultKind> {
    vec![
        // Kill a member and discard its data directory, then remove the member and rejoin as a new
        // member.
        FaultKind::new("lose_directory", &[], |run, hold| {
            Box::pin(async move {
                let member = run.any_member();
                run.replace(member, hold).await
            })
        }),
        // Like `lose_directory`, but targets the leader.
        FaultKind::new("replace_leader", &[], |run, hold| {
            Box::pin(async move {
                let leader = run.leader().await?;
                run.replace(leader, hold).await
            })
        }),
        // Remove the leader from the cluster, leave its process running for a while, and then join
        // a new member in its place.
        FaultKind::new("remove_leader", &[], |run, hold| {
            Box::pin(run.remove_leader(hold))
        }),
        // Transfer leadership to a random voter.
        FaultKind::new("transfer_leader", &[], |run, hold| {
            Box::pin(run.transfer_leader(hold))
        }),
        // Demote a voter to a learner, then promote it again.
        FaultKind::new("demote_leader", &[], |run, hold| {
            Box::pin(async move {
                let leader = run.leader().await?;
                run.demote_for(leader, hold).await
            })
        }),
        FaultKind::new("demote_follower", &[], |run, hold| {
            Box::pin(async move {
                let follower = run.follower().await?;
                run.demote_for(follower, hold).await
            })
        }),
        // Promote a learner to a voter, then demote it again.
        FaultKind::new("promote_learner", &[Requirement::Learner], |run, hold| {
            Box::pin(run.promote_for(hold))
        }),
        // Add a voter, then remove it again.
        FaultKind::new("one_more", &[], |run, hold| {
            Box::pin(run.add_and_remove_voter(hold))
        }),
    ]
}

impl Run {
    async fn replace(&mut self, chosen: usize, hold: Duration) -> Result<FaultEvidence, Failure> {
        let member = self.member_info(chosen).await?.id;
        self.kill_now(chosen)?;
        self.hold(hold).await;
        self.remove(member).await?;
        self.cluster.restart_as_new_member(chosen);
        Ok(format!("member {member} was killed and removed"))
    }

    async fn remove_leader(&mut self, hold: Duration) -> Result<FaultEvidence, Failure> {
        let chosen = self.leader().await?;
        let member_info = self.member_info(chosen).await?;
        self.remove(member_info.id).await?;
        let next = self.await_new_leader(&member_info, &[]).await?;
        self.hold(hold).await;
        // The removed member's process may already have exited on its own.
        self.cluster.restart_as_new_member(chosen);
        Ok(format!(
            "member {} was removed, and {next} became leader",
            member_info.id
        ))
    }

    async fn transfer_leader(&mut self, hold: Duration) -> Result<FaultEvidence, Failure> {
        let (from, to) = self.leader_and_follower().await?;
        let (from, to) = (self.member_info(from).await?, self.member_info(to).await?);
        self.change_membership(to.id, |client, member| async move {
            client.transfer_leader(member).await.map(drop)
        })
        .await?;
        let next = self.await_new_leader(&from, &[]).await?;
        self.hold(hold).await;
        Ok(format!(
            "leadership moved from member {} to {next} (requested: {})",
            from.id, to.id
        ))
    }

    async fn demote_for(
        &mut self,
        chosen: usize,
        hold: Duration,
    ) -> Result<FaultEvidence, Failure> {
        let member = self.member_info(chosen).await?.id;
        self.demote(member).await?;
        self.await_role(member, "learner").await?;
        self.hold(hold).await;
        self.promote(member).await?;
        Ok(format!("member {member} was demoted and promoted again"))
    }

    async fn promote_for(&mut self, hold: Duration) -> Result<FaultEvidence, Failure> {
        let member = self.member_info(self.learner()).await?.id;
        self.promote(member).await?;
        self.await_role(member, "voter").await?;
        self.hold(hold).await;
        self.demote(member).await?;
        Ok(format!("member {member} was promoted and demoted again"))
    }

    async fn add_and_remove_voter(&mut self, hold: Duration) -> Result<FaultEvidence, Failure> {
        let flags = self.settings.flags();
        let flags: Vec<&str> = flags.iter().map(String::as_str).collect();
        let last = self.cluster.members.len();
        self.cluster.add(&flags);
        let changed = async {
            let member = self.member_info(last).await?.id;
            self.await_role(member, "voter").await?;
            self.hold(hold).await;
            self.remove(member).await?;
            Ok(format!(
                "member {member} joined, became a voter, and was removed"
            ))
        };
        let changed = changed.await;
        self.cluster.discard(last);
        changed
    }

    async fn promote(&self, member: u64) -> Result<(), Failure> {
        self.change_membership(member, |client, member| async move {
            client.promote(member).await.map(drop)
        })
        .await
    }

    async fn demote(&self, member: u64) -> Result<(), Failure> {
        self.change_membership(member, |client, member| async move {
            client.demote(member).await.map(drop)
        })
        .await
    }

    /// Removes a member from the cluster. `NotFound` counts as success, because an earlier attempt
    /// may have succeeded and lost its response.
    pub(super) async fn remove(&self, member: u64) -> Result<(), Failure> {
        self.change_membership(member, |client, member| async move {
            match client.remove_member(member).await {
                Ok(_) | Err(Error::NotFound(_)) => Ok(()),
                Err(error) => Err(error),
            }
        })
        .await
    }

    /// Retries a membership change until it succeeds or the time limit expires.
    async fn change_membership<Asked>(
        &self,
        member: u64,
        send_request: impl Fn(Client, v1::MemberVerbRequest) -> Asked,
    ) -> Result<(), Failure>
    where
        Asked: Future<Output = Result<(), Error>>,
    {
        let limit = self.settings.time_limit(MEMBERSHIP_CHANGE_LIMIT);
        let began = Instant::now();
        let mut last_error = String::new();
        while let Some(left) = limit.checked_sub(began.elapsed()) {
            let request = v1::MemberVerbRequest {
                member,
                ..Default::default()
            };
            match timeout(left, send_request(self.client.clone(), request)).await {
                Ok(Ok(())) => return Ok(()),
                Ok(Err(error)) => last_error = error.to_string(),
                Err(_) => last_error = "no response".to_owned(),
            }
            sleep(POLL_INTERVAL).await;
        }
        Err(Failure::Product(format!(
            "failed to change the membership of {member} within {limit:?}: {last_error}"
        )))
    }

    /// Waits until `member` has the given role.
    pub(super) async fn await_role(&self, member: u64, role: &str) -> Result<(), Failure> {
        let limit = self.settings.time_limit(MEMBERSHIP_CHANGE_LIMIT);
        let began = Instant::now();
        loop {
            let listed = self.client.members(false).await;
            let now = listed.map(|reply| {
                let found = reply.members.into_iter().find(|m| m.id == member);
                found.map(|m| m.role).unwrap_or_default()
            });
            match now {
                Ok(now) if now == role || (now == "leader" && role == "voter") => return Ok(()),
                now if began.elapsed() > limit => {
                    return Err(Failure::Product(format!(
                        "member {member} did not become a {role} within {limit:?}: its role \
                         is {now:?}"
                    )));
                }
                _ => sleep(POLL_INTERVAL).await,
            }
        }
    }
}
