//! Forms a cluster from members that all start with the same `--initial-member` list.
//!
//! Only the first listed member can create the cluster, and only if every other listed member
//! answers that it is waiting for a cluster too. A missing answer never counts as such an answer.
//! A member that has lost its data therefore cannot create a second cluster while any other listed
//! member still has data, whether or not that member is reachable.
//!
//! A member that joined later is not listed, but keeps calling the listed members. The founder
//! therefore waits briefly, and creates no cluster once any listed member has received such a call.
//!
//! An answer changes no state, so a lost answer is only requested again. The founder stores its
//! identity before it admits a member, and thus resumes the same cluster after a crash.

use std::{
    collections::BTreeSet,
    time::{Duration, Instant},
};

use anneal_proto::{
    log::v1::Identity,
    v1::{Member, MembersRequest, cluster_client::ClusterClient},
};
use anneal_store::network::{Channels, Purpose, identify::identify};
use tonic::Status;

use super::{
    Config, MemberError,
    identity::{self, JOIN_RETRY_DELAY, LOG_REPEAT_INTERVAL},
    roster_exchange::root_cause,
    waiting::WaitingMember,
};

/// Timeout for listing the members of a cluster, which needs a round trip to a quorum.
const LIST_TIMEOUT: Duration = Duration::from_secs(5);

/// The founder listens for surviving members for an election timeout, in which a survivor notices
/// the loss of its leader, and then for this time, which covers two of the survivor's retries.
const SURVIVOR_ALLOWANCE: Duration = Duration::from_secs(2);

/// The answer from the address of another listed member.
#[derive(Clone, Debug)]
enum Answer {
    Waiting(WaitingMember),
    InCluster { id: String, has_leader: bool },
    Failed(String),
}

/// The next step of a member that belongs to no cluster.
#[derive(Debug, PartialEq, Eq)]
enum Step<'a> {
    Create,
    JoinThrough(&'a str),
    Wait(String),
}

/// Checks that the `--initial-member` list, if any, is consistent with the other settings.
pub(super) fn check(config: &Config) -> Result<(), MemberError> {
    let listed = &config.initial_members;
    let problem = if listed.is_empty() {
        return Ok(());
    } else if config.learner {
        "--initial-member cannot be combined with --learner"
    } else if listed.iter().collect::<BTreeSet<_>>().len() < listed.len() {
        "--initial-member lists an address twice"
    } else if listed.len() == 1 {
        "--initial-member lists a single address; repeat the flag for every member"
    } else {
        return Ok(());
    };
    Err(MemberError::NotLetIn(problem.to_owned()))
}

/// Returns the identity of `member`, once the member can create or join the cluster.
pub(super) async fn create_or_join(
    config: &Config,
    member: &WaitingMember,
    channels: &Channels,
) -> Result<Identity, MemberError> {
    let own = member.address.as_str();
    let listed = &config.initial_members;
    if !listed.iter().any(|address| address == own) {
        return Err(MemberError::NotLetIn(format!(
            "--initial-member does not list this member's address {own}; correct the list, or set \
             --advertise to a listed address"
        )));
    }
    let mut logged: Option<(String, Instant)> = None;
    let create_after = Instant::now() + config.replica.election_max + SURVIVOR_ALLOWANCE;
    loop {
        let mut requests = Vec::new();
        for address in listed.iter().filter(|address| *address != own) {
            requests.push(async move { (address.as_str(), ask(channels, address).await) });
        }
        let answers = futures_util::future::join_all(requests).await;
        let reason = match next_step(own, listed, &answers) {
            Step::Create => match survivor_notice(member) {
                Some(reason) => reason,
                None if Instant::now() < create_after => {
                    "listening for members of an existing cluster".to_owned()
                }
                None => return Ok(identity::founder_identity()),
            },
            Step::JoinThrough(peer) => match join(config, own, peer, &answers, channels).await? {
                Ok(identity) => return Ok(identity),
                Err(reason) => reason,
            },
            Step::Wait(reason) => reason,
        };
        if logged
            .as_ref()
            .is_none_or(|(last, at)| *last != reason || at.elapsed() > LOG_REPEAT_INTERVAL)
        {
            tracing::warn!("waiting for a cluster: {reason}");
            logged = Some((reason, Instant::now()));
        }
        tokio::time::sleep(JOIN_RETRY_DELAY).await;
    }
}

fn survivor_notice(member: &WaitingMember) -> Option<String> {
    let (address, survivor) = (&member.address, member.survivor.get()?);
    Some(format!(
        "{address} was called by a member of an existing cluster on {survivor}. Restart with \
         --join and that member's address, after `anneal cluster recover` there if its cluster has \
         no quorum. To discard that cluster instead, stop its members and restart {address}"
    ))
}

async fn ask(channels: &Channels, address: &str) -> Answer {
    match identify(channels, address).await {
        Ok(peer) => Answer::InCluster {
            id: peer.cluster_id,
            has_leader: peer.has_leader,
        },
        Err(status) => WaitingMember::from_status(&status)
            .map_or_else(|| Answer::Failed(root_cause(&status)), Answer::Waiting),
    }
}

/// Chooses the next step from one round of `answers`, which has an entry for each other listed
/// member.
fn next_step<'a>(own: &str, listed: &[String], answers: &[(&'a str, Answer)]) -> Step<'a> {
    let mut clusters = BTreeSet::new();
    let mut with_leader = None;
    let mut obstacles = Vec::new();
    for (address, answer) in answers {
        match answer {
            Answer::InCluster { id, has_leader } => {
                clusters.insert(id);
                with_leader = with_leader.or(has_leader.then_some(*address));
                let state = if *has_leader { "a" } else { "no" };
                obstacles.push(format!("{address} is in cluster {id} with {state} leader"));
            }
            // An outdated DNS record can lead to another member, or back to this member.
            Answer::Waiting(peer) if peer.address != *address => {
                obstacles.push(format!("{address} leads to {}", peer.address));
            }
            // With different lists, two members could each be the first of their own list.
            Answer::Waiting(peer) if peer.initial_members != listed => obstacles.push(format!(
                "{address} has a different --initial-member list ({})",
                peer.initial_members.join(", ")
            )),
            Answer::Waiting(peer) => obstacles.extend(survivor_notice(peer)),
            Answer::Failed(why) => obstacles.push(format!("{address} did not answer ({why})")),
        }
    }
    match with_leader {
        Some(address) if clusters.len() == 1 => Step::JoinThrough(address),
        _ if !obstacles.is_empty() => Step::Wait(obstacles.join("; ")),
        _ if listed[0] == own => Step::Create,
        _ => Step::Wait(format!("{} has not created the cluster yet", listed[0])),
    }
}

/// Joins the cluster of `peer`. Returns `Ok(Err(reason))` if a later attempt may succeed.
async fn join(
    config: &Config,
    own: &str,
    peer: &str,
    answers: &[(&str, Answer)],
    channels: &Channels,
) -> Result<Result<Identity, String>, MemberError> {
    let failed = |status: Status| format!("cannot join through {peer} ({})", root_cause(&status));
    let members = match list_members(channels, peer).await {
        Ok(members) => members,
        Err(status) => return Ok(Err(failed(status))),
    };
    if let Some(reason) = reason_not_to_join(own, answers, &members) {
        return Ok(Err(reason));
    }
    let admitted = identity::request_admission(config, own, peer, channels).await?;
    Ok(admitted.map_err(failed))
}

/// Returns why the member at `own` must not yet join the cluster that has these `members`.
fn reason_not_to_join(own: &str, answers: &[(&str, Answer)], members: &[Member]) -> Option<String> {
    // Joining would add a fourth voter to a cluster of three, which could then lose no further
    // member although all of its processes report that they are ready.
    if let Some(Member { id, .. }) = members.iter().find(|member| member.address == own) {
        return Some(format!(
            "the data directory is empty, but member {id} has this address. Restore that member's \
             storage or, if its data is lost, run `anneal cluster remove {id}`"
        ));
    }
    // A single stray data directory is a cluster with a leader too. Joining that cluster would give
    // it a majority of the listed members, while a silent member holds the real data.
    let is_member = |address: &str| members.iter().any(|member| member.address == address);
    let included = answers.iter().filter(|(address, _)| is_member(address));
    let is_majority = 2 * included.count() > answers.len() + 1;
    let (silent, _) = (answers.iter()).find(|(_, answer)| matches!(answer, Answer::Failed(_)))?;
    (!is_majority).then(|| {
        format!("{silent} did not answer, and may belong to another cluster than the other members")
    })
}

async fn list_members(channels: &Channels, peer: &str) -> Result<Vec<Member>, Status> {
    let channel = channels.get(peer, Purpose::Calls);
    let channel = channel.map_err(|error| Status::invalid_argument(error.to_string()))?;
    let mut client = ClusterClient::new(channel);
    let reply = tokio::time::timeout(LIST_TIMEOUT, client.members(MembersRequest::default())).await;
    let reply = reply.map_err(|_| Status::deadline_exceeded("request timed out"))??;
    Ok(reply.into_inner().members)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn list(addresses: &[&str]) -> Vec<String> {
        addresses.iter().map(ToString::to_string).collect()
    }

    fn waiting(address: &str, initial_members: &[&str]) -> Answer {
        Answer::Waiting(WaitingMember {
            address: address.into(),
            initial_members: list(initial_members),
            survivor: std::sync::Arc::default(),
        })
    }

    fn in_cluster(id: &str, has_leader: bool) -> Answer {
        let id = id.into();
        Answer::InCluster { id, has_leader }
    }

    const ALL: &[&str] = &["a", "b", "c"];

    fn step_of_first(b: Answer, c: Answer) -> Step<'static> {
        next_step("a", &list(ALL), &[("b", b), ("c", c)])
    }

    #[test]
    fn only_the_first_member_creates_the_cluster() {
        let step = step_of_first(waiting("b", ALL), waiting("c", ALL));
        assert_eq!(step, Step::Create);
        let answers = [("a", waiting("a", ALL)), ("c", waiting("c", ALL))];
        let step = next_step("b", &list(ALL), &answers);
        assert!(matches!(step, Step::Wait(_)), "{step:?}");
    }

    #[test]
    fn any_doubt_about_a_member_prevents_a_new_cluster() {
        for doubtful in [
            Answer::Failed("request timed out".into()),
            in_cluster("x", false),
            Answer::Waiting(WaitingMember {
                address: "c".into(),
                initial_members: list(ALL),
                survivor: std::sync::Arc::new("10.0.0.4".to_owned().into()),
            }),
            waiting("a", ALL),
            waiting("b", ALL),
            waiting("c", &["c", "b", "a"]),
        ] {
            let step = step_of_first(waiting("b", ALL), doubtful.clone());
            assert!(matches!(step, Step::Wait(_)), "{doubtful:?}: {step:?}");
        }
    }

    #[test]
    fn member_joins_only_an_unambiguous_cluster() {
        let step = step_of_first(Answer::Failed(String::new()), in_cluster("x", true));
        assert_eq!(step, Step::JoinThrough("c"));
        let step = step_of_first(in_cluster("y", false), in_cluster("x", true));
        assert!(matches!(step, Step::Wait(_)), "{step:?}");
    }

    #[test]
    fn member_joins_a_minority_only_if_every_member_has_answered() {
        let may_join = |b: Answer, addresses: &[&str]| {
            let members = addresses.iter().map(|address| Member {
                address: (*address).to_owned(),
                ..Member::default()
            });
            let answers = [("b", b), ("c", in_cluster("x", true))];
            reason_not_to_join("a", &answers, &Vec::from_iter(members)).is_none()
        };
        assert!(!may_join(Answer::Failed(String::new()), &["c"]));
        assert!(may_join(Answer::Failed(String::new()), &["b", "c"]));
        assert!(may_join(waiting("b", ALL), &["c"]));
        assert!(!may_join(waiting("b", ALL), &["a", "c"]));
    }

    #[test]
    fn inconsistent_settings_are_rejected() {
        let with = |edit: fn(&mut Config)| {
            let mut config = Config::new("unused");
            config.initial_members = list(ALL);
            edit(&mut config);
            check(&config)
        };
        assert!(with(|_| {}).is_ok());
        assert!(with(|config| config.initial_members = list(&["b"])).is_err());
        assert!(with(|config| config.initial_members.push("a".into())).is_err());
        assert!(with(|config| config.learner = true).is_err());
    }
}
