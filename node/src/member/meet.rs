//! Members meet: each tells the other where everybody listens, and what everybody has promised.
//!
//! One that comes back asks before it listens or takes part in anything: another process may have its identity, and its
//! files may have been rolled back. Later each tells the others what is new. Whoever can't be reached knows nothing, so that
//! a cluster whose members all start at once comes up by itself; they meet as soon as they run, which is before any of them
//! can be elected.

use std::{
    collections::{BTreeMap, BTreeSet},
    panic::resume_unwind,
    time::{Duration, Instant},
};

use anneal_proto::{log::v1::Identity, peer::v1::Roster as Told};
use anneal_store::{
    cluster_id::went_on,
    network::{
        Channels,
        identify::{Met, client, identify, where_it_works},
    },
    replica::Roster,
    storage::log::LogStore,
    types::Membership,
};
use openraft::async_runtime::WatchReceiver;
use tokio::task::{AbortHandle, JoinSet};
use tonic::{Code, Status};

use super::{Config, Context, MemberError, take_back::take_back};

/// Whoever is met may first have to find out whether somebody else is this member.
const MEET_WITHIN: Duration = Duration::from_secs(4);
/// A member that can't be met for so long is told of.
const TELL_AFTER: Duration = Duration::from_secs(10);
/// An election that begins at once is over by then, on a busy machine too.
const ELECTED_AFTER: Duration = Duration::from_secs(2);
/// Between two times that a member is told what is new.
const PACE: Duration = Duration::from_millis(50);
/// A member that was not met is looked for again after this, doubled each time up to the longest.
const LOOK_AGAIN: [Duration; 2] = [Duration::from_millis(100), Duration::from_secs(1)];

/// Tells whoever is at an address what is known here, and hears what is known there.
///
/// # Errors
/// `AlreadyExists`: another process is the member that this one says it is.
async fn meet(channels: &Channels, address: &str, told: Told) -> Result<Met, Status> {
    let answer = tokio::time::timeout(MEET_WITHIN, client(channels, address)?.meet(told)).await;
    match answer.map_err(|_| Status::deadline_exceeded("no answer"))? {
        Ok(answer) => {
            let roster = answer.into_inner();
            let own = roster.sightings.iter();
            let mut own = own.filter(|it| it.member_id == roster.member_id);
            Ok(Met {
                cluster_id: roster.cluster_id.clone(),
                member_id: roster.member_id,
                process: own.next().map_or(0, |own| own.process),
                machine: String::new(),
                is_led: false,
                is_paused: false,
                roster: Some(roster),
            })
        }
        Err(status) if status.code() == Code::Unimplemented => identify(channels, address).await,
        Err(status) => Err(status),
    }
}

/// Whether a member of another cluster answers there.
pub(crate) async fn is_of_another_cluster(
    channels: &Channels,
    address: &str,
    cluster_id: &str,
) -> bool {
    let met = identify(channels, address).await;
    met.is_ok_and(|met| met.cluster_id != cluster_id)
}

/// Whether another process than this one is this member, there.
pub(super) async fn runs_at(
    channels: &Channels,
    identity: (&str, u64),
    process: u64,
    address: &str,
) -> bool {
    let met = identify(channels, address).await;
    met.is_ok_and(|met| {
        (met.cluster_id.as_str(), met.member_id) == identity && met.process != process
    })
}

/// Whether the member of a cluster that began anew may act.
async fn goes_on(channels: &Channels, address: &str) -> bool {
    let met = identify(channels, address).await;
    met.is_ok_and(|met| !met.is_paused)
}

/// What a member that comes back finds out first: that nobody else is this member, that its files hold what it has
/// promised, and where the others are.
pub(super) async fn ask_around(
    config: &Config,
    identity: &Identity,
    membership: &Membership,
    roster: &Roster,
    log: &LogStore,
    channels: &Channels,
) -> Result<(), MemberError> {
    let mut asked = BTreeSet::new();
    let mut rolled_back = None;
    let mut left_behind_by: Option<String> = None;
    loop {
        let listed = membership.nodes().map(|(_, node)| node.address.clone());
        let known = named(config).chain(listed).chain(roster.addresses());
        let next: Vec<String> = known
            .chain(identity.join.iter().cloned())
            .filter(|address| !address.is_empty() && asked.insert(address.clone()))
            .collect();
        if next.is_empty() {
            if let Some(anew) = left_behind_by {
                let known = asked.iter().cloned();
                let works = where_it_works(channels, &identity.cluster_id, known).await;
                if works.is_none() {
                    return Err(MemberError::LeftBehind(left_behind(&anew)));
                }
                // Whoever has made a new cluster of a working one's files has made a mistake.
                tracing::error!("{}", begun_beside(&anew));
            }
            // Not before all were asked: who hears that this member is elsewhere needs no other advice.
            return rolled_back.map_or(Ok(()), |error| Err(MemberError::RolledBack(error)));
        }
        let answers = next.into_iter().map(async |address| {
            let answer = meet(channels, &address, roster.message()).await;
            (address, answer)
        });
        for (address, answer) in futures_util::future::join_all(answers).await {
            let met = match answer {
                Ok(met) => met,
                Err(status) if status.code() == Code::AlreadyExists => {
                    return Err(MemberError::RunsAlready(status.message().into()));
                }
                Err(status) => {
                    tracing::debug!(address, error = status.message(), "nobody was met");
                    continue;
                }
            };
            if went_on(&met.cluster_id, &identity.cluster_id) {
                left_behind_by = Some(address);
                continue;
            }
            if met.cluster_id != identity.cluster_id {
                // Addresses come to other hands; but those that were named today are meant.
                if named(config).any(|named| named == address) {
                    return Err(MemberError::OtherCluster {
                        own: identity.cluster_id.clone(),
                        asked: address,
                        found: met.cluster_id,
                    });
                }
                continue;
            }
            if met.member_id == identity.member_id {
                return Err(MemberError::RunsAlready(runs_already(
                    met.member_id,
                    &address,
                )));
            }
            match met.roster {
                Some(told) => {
                    rolled_back = rolled_back.or(roster.check(&told).err());
                    if rolled_back.is_none() {
                        take_back(log, identity.member_id, channels, &address, &told).await?;
                    }
                    roster.learn(told)?;
                }
                None => roster.found(met.member_id, &address)?,
            }
        }
    }
}

/// The addresses that this member was given when it was started.
fn named(config: &Config) -> impl Iterator<Item = String> {
    let peers = config.peers.iter().map(|(_, address)| address);
    peers.chain(&config.join).cloned()
}

/// What a member of a cluster is told that has gone on without it.
fn left_behind(address: &str) -> String {
    format!(
        "this cluster has begun anew, from a backup or from another member's files, and {address} is a member of it: what stands in \
         this data directory counts no more. Start this member with an empty data directory and --join {address}"
    )
}

/// What a second process of a member is told.
pub(super) fn runs_already(member_id: u64, address: &str) -> String {
    format!("member {member_id} runs at {address} already")
}

/// Meets every other member, for as long as this one runs.
pub(super) async fn keep(context: Context) {
    tokio::select! {
        () = context.stop.cancelled() => {}
        () = meet_all(&context) => {}
    }
}

async fn meet_all(context: &Context) {
    let replica = &context.replica;
    let mut servers = replica.raft().server_metrics();
    let mut data = replica.raft().data_metrics();
    let mut meetings = Meetings::default();
    loop {
        let _ = data.borrow_and_update();
        if let Err(error) = replica.note_promises() {
            return replica.fail(error);
        }
        let membership = servers.borrow_and_update().membership_config.clone();
        meetings.hold(context, membership.membership());
        if replica.has_caught_up()
            && let Err(error) = replica.roster().retain(membership.membership())
        {
            return replica.fail(error);
        }
        tokio::time::sleep(PACE).await;
        tokio::select! {
            biased;
            // Its end is the end of all this.
            () = meetings.panicked() => {}
            changed = servers.changed() => if changed.is_err() {
                // Raft has ended; whoever waits for that knows why.
                return;
            },
            _ = data.changed() => {}
        }
    }
}

/// One task for each other member, by its id and where it is listed: who is listed elsewhere now is looked for anew.
#[derive(Default)]
struct Meetings {
    tasks: JoinSet<()>,
    others: BTreeMap<(u64, String), AbortHandle>,
}

impl Meetings {
    fn hold(&mut self, context: &Context, membership: &Membership) {
        let me = context.replica.member_id();
        let others = membership.nodes().filter(|(id, _)| **id != me);
        let others = others.map(|(id, node)| (*id, node.address.clone()));
        let others: BTreeSet<_> = others.filter(|(_, address)| !address.is_empty()).collect();
        self.others.retain(|other, task| {
            let stays = others.contains(other);
            if !stays {
                task.abort();
            }
            stays
        });
        for (id, address) in others {
            let other = (id, address.clone());
            let tasks = &mut self.tasks;
            let begin = || tasks.spawn(meet_again(context.clone(), id, address));
            self.others.entry(other).or_insert_with(begin);
        }
    }

    /// Panics with the first task that does; never ends.
    async fn panicked(&mut self) {
        loop {
            match self.tasks.join_next().await {
                Some(Err(error)) if error.is_panic() => resume_unwind(error.into_panic()),
                Some(_) => {}
                None => std::future::pending().await,
            }
        }
    }
}

/// Tells one member whatever is new.
async fn meet_again(context: Context, member_id: u64, listed: String) {
    let mut news = context.replica.roster().news();
    let mut pause = LOOK_AGAIN[0];
    let (mut missed, mut tell_at) = (Instant::now(), TELL_AFTER);
    loop {
        news.mark_unchanged();
        match look_for(&context, member_id, &listed).await {
            Ok(Ok(())) => {
                pause = LOOK_AGAIN[0];
                (missed, tell_at) = (Instant::now(), TELL_AFTER);
                tokio::time::sleep(PACE).await;
                if news.changed().await.is_err() {
                    return;
                }
            }
            Ok(Err(why)) => {
                // Only now and then: it may be gone for good.
                if missed.elapsed() >= tell_at {
                    tracing::warn!(
                        member_id,
                        address = listed,
                        why,
                        "a member can't be reached"
                    );
                    tell_at *= 4;
                }
                tokio::time::sleep(pause).await;
                pause = (2 * pause).min(LOOK_AGAIN[1]);
            }
            Err(why) => return context.replica.fail(why),
        }
    }
}

/// Meets a member, at any of the addresses where it may be, and tells it what is known here; or why that was not possible.
///
/// # Errors
/// This one can't go on.
async fn look_for(
    context: &Context,
    member_id: u64,
    listed: &str,
) -> Result<Result<(), String>, String> {
    let mut why_not = "nobody knows where it is".to_owned();
    let replica = &context.replica;
    let (roster, own) = (replica.roster(), replica.addressee());
    let peers = context.config.peers.iter();
    let peers = peers.filter(|(id, _)| *id == member_id);
    let mut addresses = vec![roster.sighting(member_id).address, listed.to_owned()];
    addresses.extend(peers.map(|(_, address)| address.clone()));
    addresses.extend(context.config.join.iter().cloned());
    let mut asked = BTreeSet::from([String::new(), context.address.clone()]);
    for address in addresses {
        if !asked.insert(address.clone()) {
            continue;
        }
        let met = match meet(replica.channels(), &address, roster.message()).await {
            Ok(met) if met.cluster_id == own.cluster_id => met,
            Err(status) if status.code() == Code::AlreadyExists => {
                return Err(status.message().into());
            }
            Ok(met) if went_on(&met.cluster_id, &own.cluster_id) => {
                // Never two that manage the same things: once somebody has told the new one to go on, this one ends.
                if goes_on(replica.channels(), &address).await || !is_led_soon(context).await {
                    let why = left_behind(&address);
                    replica.leave(&why);
                    return Err(why);
                }
                why_not = begun_beside(&address);
                continue;
            }
            Ok(_) => {
                why_not = format!("{address} is another cluster's");
                continue;
            }
            Err(status) => {
                why_not = format!("{address}: {}", innermost(&status));
                continue;
            }
        };
        let kept = match met.roster {
            Some(told) => {
                roster.check(&told).map_err(|error| error.to_string())?;
                roster.learn(told)
            }
            None => roster.found(met.member_id, &address),
        };
        kept.map_err(|error| error.to_string())?;
        if met.member_id == member_id {
            return Ok(match met.process {
                0 => Err("its release does not meet others".to_owned()),
                _ => Ok(()),
            });
        }
    }
    Ok(Err(why_not))
}

/// Whether the cluster works, or does once an election is over that may be under way.
async fn is_led_soon(context: &Context) -> bool {
    let until = Instant::now() + 2 * context.config.replica.election_max + ELECTED_AFTER;
    while !context.replica.is_led() {
        if Instant::now() > until {
            return false;
        }
        tokio::time::sleep(LOOK_AGAIN[0]).await;
    }
    true
}

/// The cause that says something.
pub(super) fn innermost(status: &Status) -> String {
    let mut text = status.message().to_owned();
    let mut source = std::error::Error::source(status);
    while let Some(error) = source {
        text = error.to_string();
        source = error.source();
    }
    text
}

/// What whoever looks into the log of a working cluster has to know.
fn begun_beside(anew: &str) -> String {
    format!(
        "{anew} is a member of a cluster that has begun anew from this one's files, and only one of them can go on. If this one works, end that one, and start \
         the member that was there before with the directory that it had"
    )
}
