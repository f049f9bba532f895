//! `anneal cluster replace`: a new member takes the place of an old one, step by step. Each step can be repeated, so that whoever was
//! interrupted starts the same command again.

use std::time::Duration;

use anneal_client::{Client, Error, v1};
use clap::Args;
use tokio::time::{Instant, sleep};

use super::{LOOK_EVERY, find, request, tell};
use crate::call::Call;
use crate::cli::{CallLimit, Patience, Wait};
use crate::duration;
use crate::exit::{Failure, Outcome};
use crate::output;
use crate::refusal::failure;

/// Replaces a member.
#[derive(Debug, Args)]
#[command(
    after_help = "Start the new member, before or meanwhile: anneal serve --data-dir DIR --join HOST:PORT. The old one gets nothing new, comes to rest, \
hands leadership over if it has it, and is removed once the new one votes. If it is gone already, the rest is done all the same. Started \
again, the command goes on where it was."
)]
pub(crate) struct Replace {
    /// Id or HOST:PORT of the member that goes
    old: String,

    /// Id or HOST:PORT of the one that comes [default: the one that has joined for it]
    #[arg(long, value_name = "MEMBER")]
    by: Option<String>,

    /// Longest time for the new member to vote, and for the old one to come to rest
    #[arg(long, value_name = "DURATION", default_value = "10m", value_parser = duration::parse)]
    within: Duration,

    #[command(flatten)]
    pub(super) limit: CallLimit,
}

impl Replace {
    pub(super) async fn run(self, call: &Call, client: &Client) -> Outcome {
        let asked = request(&self.old)?;
        let members = client.members(false).await.map_err(failure)?.members;
        let Some(old) = find(&members, &asked).cloned() else {
            return Err(Failure::refused(format!(
                "there is no member {}: perhaps it was replaced already. The members: anneal cluster members",
                self.old
            )));
        };
        let deadline = Instant::now() + self.within;
        let new = self.successor(client, members, &old, deadline).await?;
        let (old, old_answers) = (old.id, old.reachable);
        output::note(&format!("member {new}: waits until it votes"));
        let by_id = |member| v1::MemberVerbRequest {
            member,
            address: String::new(),
        };
        votes(client, new, deadline).await?;
        client.drain_member(by_id(old)).await.map_err(failure)?;
        if old_answers {
            output::note(&format!("member {old}: waits until nothing runs there"));
            rests(client, old, Some(deadline)).await?;
        }
        let reply = client.remove_member(by_id(old)).await.map_err(failure)?;
        tell(
            call,
            &format!("member {old}"),
            &format!("replaced by member {new}"),
            reply,
        )
    }

    /// Who takes its place; waits until somebody has joined for that.
    async fn successor(
        &self,
        client: &Client,
        mut members: Vec<v1::Member>,
        old: &v1::Member,
        deadline: Instant,
    ) -> Outcome<u64> {
        if let Some(by) = &self.by {
            let found = find(&members, &request(by)?);
            let found =
                found.ok_or_else(|| Failure::refused(format!("there is no member {by}")))?;
            return match found.id == old.id {
                true => Err(Failure::Usage("a member can't replace itself".into())),
                false => Ok(found.id),
            };
        }
        let mut is_told = false;
        loop {
            if let Some(new) = newcomer(&members, old) {
                return Ok(new);
            }
            if Instant::now() > deadline {
                return Err(Failure::GaveUp("gave up waiting: nobody has joined".into()));
            }
            if !is_told {
                output::note(
                    "waits for the new member: start it with anneal serve --data-dir DIR --join HOST:PORT. If it is among the members \
                     already, say which one it is: --by MEMBER",
                );
                is_told = true;
            }
            sleep(LOOK_EVERY).await;
            members = client.members(false).await.map_err(failure)?.members;
        }
    }
}

/// The member that has come for this one: one that is about to vote, or the newest where there is one more than a cluster usually
/// has, which is an odd number. The others were there before, and nobody would take their places.
fn newcomer(members: &[v1::Member], old: &v1::Member) -> Option<u64> {
    let others = members.iter().filter(|member| member.id != old.id);
    let (learners, voters): (Vec<_>, Vec<_>) = others.partition(|member| member.role == "learner");
    // Ids grow.
    let newest = |members: &[&v1::Member]| members.iter().map(|member| member.id).max();
    let coming = learners.iter().filter(|learner| learner.becomes_voter);
    let coming = coming.map(|learner| learner.id).max();
    coming.or_else(|| match voters.len() % 2 {
        1 => newest(&voters).filter(|newest| *newest > old.id),
        _ => None,
    })
}

/// Makes it a voter, once it has caught up.
async fn votes(client: &Client, member: u64, deadline: Instant) -> Outcome {
    loop {
        let asked = v1::MemberVerbRequest {
            member,
            address: String::new(),
        };
        match client.promote(asked).await {
            Ok(_) => return Ok(()),
            Err(error) if Instant::now() > deadline => return Err(failure(error)),
            // It takes as long as its copy of the state does.
            Err(Error::Unavailable(_)) => sleep(LOOK_EVERY).await,
            Err(error) => return Err(failure(error)),
        }
    }
}

/// With `--wait`: until nothing runs on the member's engine.
pub(super) async fn at_rest(
    client: &Client,
    wait: &Wait,
    asked: &v1::MemberVerbRequest,
) -> Outcome {
    let deadline = match wait.patience() {
        Patience::Committed => return Ok(()),
        Patience::Endless => None,
        Patience::Limited(limit) => Some(Instant::now() + limit),
    };
    let members = client.members(false).await.map_err(failure)?.members;
    match find(&members, asked) {
        Some(member) => rests(client, member.id, deadline).await,
        None => Ok(()),
    }
}

pub(super) async fn rests(client: &Client, member: u64, deadline: Option<Instant>) -> Outcome {
    loop {
        let engines = client.engines(false).await.map_err(failure)?;
        let engine = engines.iter().find(|engine| engine.member_id == member);
        let running = engine.filter(|engine| engine.lease != "expired");
        match running.map_or(0, |engine| engine.in_flight) {
            0 => return Ok(()),
            left if deadline.is_some_and(|deadline| Instant::now() > deadline) => {
                return Err(Failure::GaveUp(format!(
                    "gave up waiting: {left} actions still run on member {member}"
                )));
            }
            _ => sleep(LOOK_EVERY).await,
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
    fn nobody_who_was_there_before_is_taken_for_the_new_member() {
        let three = members(&[(1, "voter"), (5, "leader"), (6, "voter")]);
        assert_eq!(newcomer(&three, &three[0]), None);
        let mut joining = members(&[(1, "voter"), (5, "leader"), (6, "voter"), (9, "learner")]);
        assert_eq!(newcomer(&joining, &joining[0]), None, "it stays a learner");
        joining[3].becomes_voter = true;
        assert_eq!(newcomer(&joining, &joining[0]), Some(9));
        let joined = members(&[(1, "voter"), (5, "leader"), (6, "voter"), (9, "voter")]);
        assert_eq!(newcomer(&joined, &joined[0]), Some(9));
        assert_eq!(newcomer(&joined, &joined[3]), None);
    }
}
