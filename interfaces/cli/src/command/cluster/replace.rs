//! `anneal cluster replace`: swaps an old member for a new member. Every step is idempotent, so an
//! interrupted replacement is resumed by running the command again.

use std::time::Duration;

use anneal_client::{Client, Error, v1};
use clap::Args;
use tokio::time::{Instant, sleep};

use super::{POLL_INTERVAL, find_member, member_request, print_member_change};
use crate::cli::{RequestTimeout, WaitArgs, WaitMode};
use crate::client_error::failure;
use crate::context::CliContext;
use crate::duration;
use crate::exit::{Failure, Outcome};
use crate::output;

/// Arguments of `anneal cluster replace`.
#[derive(Debug, Args)]
#[command(
    after_help = "Start the new member before or during this command with `anneal serve --data-dir DIR \
     --join HOST:PORT`. Once the new member is a voter, the old member is drained, transfers \
     leadership if it is the leader, and is removed. The replacement also works if the old \
     member is already down. If the command is interrupted, run it again to continue."
)]
pub(crate) struct Replace {
    /// ID or HOST:PORT of the member to remove
    old: String,

    /// ID or HOST:PORT of the new member [default: the member that has just joined]
    #[arg(long, value_name = "MEMBER")]
    by: Option<String>,

    /// Time limit for the new member to become a voter and the old member to drain
    #[arg(long, value_name = "DURATION", default_value = "10m", value_parser = duration::parse)]
    within: Duration,

    #[command(flatten)]
    pub(super) limit: RequestTimeout,
}

impl Replace {
    pub(super) async fn run(self, ctx: &CliContext, client: &Client) -> Outcome {
        let target = member_request(&self.old)?;
        let members = client.members(false).await.map_err(failure)?.members;
        let Some(old) = find_member(&members, &target).cloned() else {
            return Err(Failure::new(format!(
                "member {} not found; it may have been replaced already. To list the \
                 members, run `anneal cluster members`",
                self.old
            )));
        };
        let deadline = Instant::now() + self.within;
        let new = self.successor(client, members, &old, deadline).await?;
        let (old, old_is_reachable) = (old.id, old.reachable);
        output::note(&format!("waiting for member {new} to become a voter"));
        let by_id = |member| v1::MemberVerbRequest {
            member,
            address: String::new(),
        };
        promote_when_caught_up(client, new, deadline).await?;
        client.drain_member(by_id(old)).await.map_err(failure)?;
        if old_is_reachable {
            output::note(&format!(
                "waiting for member {old} to finish its running actions"
            ));
            wait_until_idle(client, old, Some(deadline)).await?;
        }
        let reply = client.remove_member(by_id(old)).await.map_err(failure)?;
        print_member_change(
            ctx,
            &old.to_string(),
            &format!("replaced by member {new}"),
            reply,
        )
    }

    /// Returns the ID of the replacement member, waiting for a new member to join if necessary.
    async fn successor(
        &self,
        client: &Client,
        mut members: Vec<v1::Member>,
        old: &v1::Member,
        deadline: Instant,
    ) -> Outcome<u64> {
        if let Some(by) = &self.by {
            let found = find_member(&members, &member_request(by)?);
            let found = found.ok_or_else(|| Failure::new(format!("member {by} not found")))?;
            return if found.id == old.id {
                Err(Failure::Usage("a member cannot replace itself".into()))
            } else {
                Ok(found.id)
            };
        }
        let mut hint_printed = false;
        loop {
            if let Some(new) = infer_replacement(&members, old) {
                return Ok(new);
            }
            if Instant::now() > deadline {
                return Err(Failure::GaveUp(
                    "timed out waiting for a new member to join".into(),
                ));
            }
            if !hint_printed {
                output::note(
                    "waiting for the new member; start it with `anneal serve --data-dir DIR \
                     --join HOST:PORT`. If it has already joined, select it with --by MEMBER",
                );
                hint_printed = true;
            }
            sleep(POLL_INTERVAL).await;
            members = client.members(false).await.map_err(failure)?.members;
        }
    }
}

/// Guesses which member joined the cluster to replace `old`.
///
/// The first choice is the newest learner that is waiting to become a voter.
///
/// Otherwise, counts the voters, including `old`. Clusters normally have an odd number, so an even
/// number suggests that the replacement has already been promoted. In that case, picks the newest
/// voter if it joined after `old`.
fn infer_replacement(members: &[v1::Member], old: &v1::Member) -> Option<u64> {
    let others = members.iter().filter(|member| member.id != old.id);
    let (learners, voters): (Vec<_>, Vec<_>) = others.partition(|member| member.role == "learner");
    // Member IDs only increase, so the member with the highest ID joined last.
    let newest = |members: &[&v1::Member]| members.iter().map(|member| member.id).max();
    let promotable = learners.iter().filter(|learner| learner.becomes_voter);
    let promotable = promotable.map(|learner| learner.id).max();
    promotable.or_else(|| match voters.len() % 2 {
        1 => newest(&voters).filter(|newest| *newest > old.id),
        _ => None,
    })
}

/// Promotes the member to a voter, retrying until it has caught up.
async fn promote_when_caught_up(client: &Client, member: u64, deadline: Instant) -> Outcome {
    loop {
        let target = v1::MemberVerbRequest {
            member,
            address: String::new(),
        };
        match client.promote(target).await {
            Ok(_) => return Ok(()),
            Err(error) if Instant::now() > deadline => return Err(failure(error)),
            // The member cannot be promoted while it is still receiving its copy of the cluster
            // state. Wait and retry.
            Err(Error::Unavailable(_)) => sleep(POLL_INTERVAL).await,
            Err(error) => return Err(failure(error)),
        }
    }
}

/// Waits until the member's engine has no running actions. Returns immediately without `--wait`.
pub(super) async fn wait_for_drain_if_requested(
    client: &Client,
    wait: &WaitArgs,
    target: &v1::MemberVerbRequest,
) -> Outcome {
    let deadline = match wait.mode() {
        WaitMode::UntilCommitted => return Ok(()),
        WaitMode::Unlimited => None,
        WaitMode::Limited(limit) => Some(Instant::now() + limit),
    };
    let members = client.members(false).await.map_err(failure)?.members;
    match find_member(&members, target) {
        Some(member) => wait_until_idle(client, member.id, deadline).await,
        None => Ok(()),
    }
}

pub(super) async fn wait_until_idle(
    client: &Client,
    member: u64,
    deadline: Option<Instant>,
) -> Outcome {
    loop {
        let engines = client.engines(false).await.map_err(failure)?;
        let engine = engines.iter().find(|engine| engine.member_id == member);
        let running = engine.filter(|engine| engine.lease != "expired");
        match running.map_or(0, |engine| engine.in_flight) {
            0 => return Ok(()),
            remaining if deadline.is_some_and(|deadline| Instant::now() > deadline) => {
                return Err(Failure::GaveUp(format!(
                    "timed out waiting: member {member} still runs {}",
                    output::text::pluralize(u64::from(remaining), "action")
                )));
            }
            _ => sleep(POLL_INTERVAL).await,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn members(ids: &[(u64, &str)]) -> Vec<v1::Member> {
        let member = |(id, role): &(u64, &str)| v1::Member {
            id: *id,
            role: (*role).to_owned(),
            ..Default::default()
        };
        ids.iter().map(member).collect()
    }

    #[test]
    fn existing_member_is_not_mistaken_for_the_replacement() {
        let three = members(&[(1, "voter"), (5, "leader"), (6, "voter")]);
        assert_eq!(infer_replacement(&three, &three[0]), None);
        let mut joining = members(&[(1, "voter"), (5, "leader"), (6, "voter"), (9, "learner")]);
        assert_eq!(
            infer_replacement(&joining, &joining[0]),
            None,
            "a permanent learner is not a replacement"
        );
        joining[3].becomes_voter = true;
        assert_eq!(infer_replacement(&joining, &joining[0]), Some(9));
        let joined = members(&[(1, "voter"), (5, "leader"), (6, "voter"), (9, "voter")]);
        assert_eq!(infer_replacement(&joined, &joined[0]), Some(9));
        assert_eq!(infer_replacement(&joined, &joined[3]), None);
    }
}
