//! `anneal cluster …`: the members of the cluster.

mod backup;
mod pause;
mod remove;
mod replace;
mod revoke;

use std::time::Duration;

use anneal_client::{Client, Error, v1};
use clap::{Args, Subcommand};
use serde::Serialize;
use tokio::time::{Instant, sleep};

use crate::call::Call;
use crate::cli::{CallLimit, Form, Patience, Wait};
use crate::embedded::Purpose;
use crate::exit::{Failure, Outcome};
use crate::output::listing::Listing;
use crate::output::{self, Out, json, seen, table};
use crate::refusal::failure;

/// Time between two looks at the members while a change of them is waited for.
const LOOK_EVERY: Duration = Duration::from_millis(200);

/// What to do with the cluster.
#[derive(Debug, Subcommand)]
pub(crate) enum Cluster {
    /// List the members: role, address, how far each has come
    Members(Look),
    /// Show the cluster as one member sees it
    Status(Look),
    /// Make a learner a voter, as soon as it has caught up
    Promote(Act),
    /// Make a voter a learner
    Demote(Act),
    /// Remove a member for good; refused if that loses the quorum
    Remove(remove::Remove),
    /// Hand leadership over, to a given voter or to any that is fit
    TransferLeader(Transfer),
    /// Make a certificate good for nothing, from now on
    Revoke(revoke::Revoke),
    /// List certificates that were revoked
    Revoked(Look),
    /// Raise the feature level to what all members know; there is no way back
    Upgrade(Upgrade),
    /// Write all that the cluster knows to one file, while it works
    Backup(backup::Backup),
    /// Check a backup, and show what is in it
    Inspect(backup::Inspect),
    /// Begin a new cluster with what is in a backup; it acts only when you say so
    Restore(backup::Restore),
    /// Begin a new cluster with the files of one member, when the quorum is lost for good
    Recover(backup::Recover),
    /// Put a new member in the place of an old one
    Replace(replace::Replace),
    /// Give a member's engine nothing new, also after a restart: before its machine is worked on
    Drain(Act),
    /// Put a drained engine back into service
    Undrain(Act),
    /// List what somebody should see to, or clear what was seen to
    Alarms(Alarms),
    /// Tell who asked for what, from where; deletions included
    Audit(Audit),
    /// Have nothing made, changed or deleted any more, in no stack
    Pause(pause::Pause),
    /// Look at everything, and go on
    Resume(pause::Resume),
}

/// Raises the level.
#[derive(Debug, Args)]
pub(crate) struct Upgrade {
    #[command(flatten)]
    limit: CallLimit,
}

/// Looks.
#[derive(Debug, Args)]
pub(crate) struct Look {
    /// Read the asked member's copy as it is; it may be behind
    #[arg(long)]
    local: bool,

    #[command(flatten)]
    limit: CallLimit,
}

/// Changes one member.
#[derive(Debug, Args)]
pub(crate) struct Act {
    /// Id or HOST:PORT of the member
    member: String,

    #[command(flatten)]
    wait: Wait,

    #[command(flatten)]
    limit: CallLimit,
}

/// Lists alarms.
#[derive(Debug, Args)]
#[command(
    after_help = "An alarm goes by itself when its cause does. `clock_jumped` stays until it is cleared."
)]
pub(crate) struct Alarms {
    /// Clear this one on all members
    #[arg(long, value_name = "ALARM", conflicts_with = "local")]
    clear: Option<String>,

    /// Show what one member knows by itself, also where there is no leader
    #[arg(long)]
    local: bool,

    #[command(flatten)]
    limit: CallLimit,
}

/// Lists what people asked for.
#[derive(Debug, Args)]
#[command(after_help = "The newest 100,000 requests are kept, with the state of the cluster.")]
pub(crate) struct Audit {
    /// Only what was asked for this stack of the namespace
    stack: Option<String>,

    /// The newest so many, oldest first
    #[arg(long, value_name = "N", default_value_t = 100)]
    tail: usize,

    #[command(flatten)]
    limit: CallLimit,
}

/// Hands leadership over.
#[derive(Debug, Args)]
pub(crate) struct Transfer {
    /// Id or HOST:PORT of the next leader
    member: Option<String>,

    #[command(flatten)]
    wait: Wait,

    #[command(flatten)]
    limit: CallLimit,
}

#[derive(Serialize)]
struct Changed {
    leader: u64,
    changed: bool,
}

#[derive(Serialize)]
struct Cleared<'a> {
    name: &'a str,
    changed: bool,
}

#[derive(Serialize)]
struct Upgraded {
    feature_level: u32,
    changed: bool,
}

impl Cluster {
    /// The limit of one call, if given.
    pub(crate) fn call_timeout(&self) -> Option<Duration> {
        match self {
            Self::Members(look) | Self::Status(look) | Self::Revoked(look) => look.limit.timeout,
            Self::Revoke(revoke) => revoke.limit.timeout,
            Self::Promote(act) | Self::Demote(act) | Self::Drain(act) | Self::Undrain(act) => {
                act.limit.timeout
            }
            Self::Remove(remove) => remove.limit.timeout,
            Self::Replace(replace) => replace.limit.timeout,
            Self::Alarms(alarms) => alarms.limit.timeout,
            Self::Audit(audit) => audit.limit.timeout,
            Self::TransferLeader(transfer) => transfer.limit.timeout,
            Self::Upgrade(upgrade) => upgrade.limit.timeout,
            Self::Backup(backup) => backup.limit.timeout,
            Self::Pause(pause) => pause.limit.timeout,
            Self::Resume(resume) => resume.limit.timeout,
            Self::Inspect(_) | Self::Restore(_) | Self::Recover(_) => None,
        }
    }

    /// Does it.
    pub(crate) async fn run(self, call: &Call) -> Outcome {
        match self {
            Self::Inspect(inspect) => return inspect.run(call).await,
            Self::Restore(restore) => return restore.run(call).await,
            Self::Recover(recover) => return recover.run(call).await,
            Self::Resume(resume) => return resume.run(call).await,
            _ => {}
        }
        call.with(Purpose::Look, async |client| match self {
            Self::Members(look) => members(call, client, &look).await,
            Self::Status(look) => status(call, client, &look).await,
            Self::Promote(act) => {
                let asked = request(&act.member)?;
                let reply = client.promote(asked.clone()).await.map_err(failure)?;
                reached(client, &act.wait, "a voter", |members| {
                    find(members, &asked).is_some_and(|member| member.role != "learner")
                })
                .await?;
                tell(call, &act.member, "a voter", reply)
            }
            Self::Demote(act) => {
                let asked = request(&act.member)?;
                let reply = client.demote(asked.clone()).await.map_err(failure)?;
                reached(client, &act.wait, "a learner", |members| {
                    find(members, &asked).is_some_and(|member| member.role == "learner")
                })
                .await?;
                tell(call, &act.member, "a learner", reply)
            }
            Self::Remove(remove) => remove.run(call, client).await,
            Self::Drain(act) => {
                let asked = request(&act.member)?;
                let reply = client.drain_member(asked.clone()).await.map_err(failure)?;
                replace::at_rest(client, &act.wait, &asked).await?;
                tell(call, &act.member, "out of service", reply)
            }
            Self::Undrain(act) => {
                let reply = client.undrain_member(request(&act.member)?).await;
                tell(call, &act.member, "in service", reply.map_err(failure)?)
            }
            Self::Replace(replace) => replace.run(call, client).await,
            Self::Alarms(all) => alarms(call, client, &all).await,
            Self::Audit(asked) => audit(call, client, &asked).await,
            Self::TransferLeader(transfer) => transfer_leader(call, client, &transfer).await,
            Self::Revoke(revoke) => revoke.run(call, client).await,
            Self::Revoked(look) => revoke::list(call, client, look.local).await,
            Self::Upgrade(_) => upgrade(call, client).await,
            Self::Backup(backup) => backup.run(call, client).await,
            Self::Pause(_) => pause::pause(call, client).await,
            Self::Inspect(_) | Self::Restore(_) | Self::Recover(_) | Self::Resume(_) => {
                unreachable!("these ask nobody, or in their own way")
            }
        })
        .await
    }
}

async fn members(call: &Call, client: &Client, look: &Look) -> Outcome {
    let reply = client.members(look.local).await.map_err(failure)?;
    let mut listing = Listing::open(call.form(), table::MEMBERS);
    listing.page(reply.members, table::member_row, json::Member::from)?;
    listing.close("no members")
}

async fn status(call: &Call, client: &Client, look: &Look) -> Outcome {
    let status = client.cluster_status(look.local).await.map_err(failure)?;
    let mut out = Out::new();
    match call.form() {
        Form::Table => out.text(&table::cluster(&status))?,
        Form::Json => out.json(&json::ClusterStatus::from(status))?,
    }
    out.done()
}

async fn alarms(call: &Call, client: &Client, asked: &Alarms) -> Outcome {
    if let Some(name) = asked.clear.as_deref() {
        let changed = client.clear_alarm(name, 0).await.map_err(failure)?;
        let mut out = Out::new();
        match (call.form(), changed) {
            (Form::Json, _) => out.json(&Cleared { name, changed })?,
            (Form::Table, true) => out.line(&format!("{name}: cleared"))?,
            (Form::Table, false) => out.line(&format!("{name}: there is no such alarm"))?,
        }
        return out.done();
    }
    let status = client.cluster_status(asked.local).await;
    let status = status.map_err(failure)?;
    let silent = seen::silent(&status);
    if matches!(call.form(), Form::Table) && !status.alarms.is_empty() {
        // No table: what to do stands at the end of what is said, and no cell would hold it.
        let mut out = Out::new();
        for alarm in &status.alarms {
            out.text(&seen::alarm(alarm))?;
        }
        out.done()?;
    } else {
        let mut listing = Listing::open(call.form(), &[]);
        listing.page(status.alarms, |_| Vec::new(), seen::Alarm::from)?;
        listing.close(match silent {
            None => "no alarms",
            Some(_) => "no alarms from the members that answer",
        })?;
    }
    if let Some(silent) = silent {
        output::note(&format!(
            "{silent}: alarms that were raised there are not shown. Who is there: anneal cluster members --local"
        ));
    }
    Ok(())
}

async fn audit(call: &Call, client: &Client, asked: &Audit) -> Outcome {
    let (namespace, stack) = match &asked.stack {
        Some(stack) => (Some(call.namespace()), stack.as_str()),
        None => (None, ""),
    };
    let mut pages = client.audit(namespace, stack);
    let mut entries = Vec::new();
    while entries.len() < asked.tail
        && let Some(page) = pages.next().await.map_err(failure)?
    {
        entries.extend(page);
    }
    entries.truncate(asked.tail);
    entries.reverse();
    let mut listing = Listing::open(call.form(), seen::ASKED);
    listing.page(entries, seen::asked_row, seen::Asked::from)?;
    listing.close("nobody has asked for anything")
}

async fn upgrade(call: &Call, client: &Client) -> Outcome {
    let reply = client.upgrade().await.map_err(failure)?;
    let (feature_level, changed) = (reply.feature_level, reply.changed);
    let mut out = Out::new();
    match call.form() {
        Form::Json => out.json(&Upgraded {
            feature_level,
            changed,
        })?,
        Form::Table if changed => out.line(&format!("feature level {feature_level}"))?,
        Form::Table => out.line(&format!("feature level {feature_level} already"))?,
    }
    out.done()
}

async fn transfer_leader(call: &Call, client: &Client, transfer: &Transfer) -> Outcome {
    let asked = match &transfer.member {
        Some(member) => request(member)?,
        None => v1::MemberVerbRequest::default(),
    };
    let reply = client
        .transfer_leader(asked.clone())
        .await
        .map_err(failure)?;
    let leader = reply.leader;
    reached(client, &transfer.wait, "the leader", |members| {
        let next = match transfer.member {
            Some(_) => find(members, &asked),
            None => members.iter().find(|member| member.id == leader),
        };
        next.is_some_and(|member| member.role == "leader")
    })
    .await?;
    tell(call, &format!("member {leader}"), "the leader", reply)
}

/// A member by id, or by address if it does not look like one.
fn request(member: &str) -> Outcome<v1::MemberVerbRequest> {
    if let Ok(member) = member.parse() {
        return Ok(v1::MemberVerbRequest {
            member,
            address: String::new(),
        });
    }
    if member.contains(':') {
        return Ok(v1::MemberVerbRequest {
            member: 0,
            address: member.into(),
        });
    }
    Err(Failure::Usage(format!(
        "{member:?} is neither a member id nor HOST:PORT; the members: anneal cluster members"
    )))
}

fn find<'a>(members: &'a [v1::Member], asked: &v1::MemberVerbRequest) -> Option<&'a v1::Member> {
    members.iter().find(|member| {
        if asked.address.is_empty() {
            member.id == asked.member
        } else {
            member.address == asked.address
        }
    })
}

/// With `--wait`: looks at the members until it is so.
async fn reached(
    client: &Client,
    wait: &Wait,
    what: &str,
    is_so: impl Fn(&[v1::Member]) -> bool,
) -> Outcome {
    let deadline = match wait.patience() {
        Patience::Committed => return Ok(()),
        Patience::Endless => None,
        Patience::Limited(limit) => Some(Instant::now() + limit),
    };
    loop {
        match client.members(false).await {
            Ok(reply) if is_so(&reply.members) => return Ok(()),
            // Between two leaders there is nobody to ask.
            Ok(_) | Err(Error::Unavailable(_)) => {}
            Err(error) => return Err(failure(error)),
        }
        if deadline.is_some_and(|deadline| Instant::now() >= deadline) {
            return Err(Failure::GaveUp(format!("gave up waiting: not {what} yet")));
        }
        sleep(LOOK_EVERY).await;
    }
}

fn tell(call: &Call, member: &str, what: &str, reply: v1::MemberVerbReply) -> Outcome {
    let mut out = Out::new();
    match call.form() {
        Form::Json => out.json(&Changed {
            leader: reply.leader,
            changed: reply.changed,
        })?,
        Form::Table if reply.changed => out.line(&format!("{member}: {what}"))?,
        Form::Table => out.line(&format!("{member}: {what} already"))?,
    }
    out.done()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_member_is_named_by_id_or_address() {
        assert_eq!(request("7").expect("an id").member, 7);
        assert_eq!(
            request("[::1]:7400").expect("an address").address,
            "[::1]:7400"
        );
        assert_eq!(request("seven").expect_err("neither").code(), 2);
    }
}
