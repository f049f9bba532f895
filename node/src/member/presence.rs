//! Sees to it that the membership has this member, at the address where it listens.

use std::time::{Duration, Instant};

use anneal_proto::{
    log::v1::{Identity, Standing},
    peer::v1::EnlistRequest,
};
use anneal_statemachine::level::NEWEST;
use anneal_store::{network::identify::client, replica::MembershipError, types::MemberNode};
use tonic::Code;

use super::Context;

/// Between two attempts.
const TRY_AGAIN: Duration = Duration::from_millis(200);
/// One member is asked for no longer.
const ASK_TIMEOUT: Duration = Duration::from_secs(5);

/// A member that has no leader for so long asks whether it was removed: nobody tells one that is in the cluster no more.
const WITHOUT_LEADER: Duration = Duration::from_secs(10);

/// Ends when the member does, or once it was removed: the process has to end then.
pub(super) async fn keep(context: Context, mut identity: Identity) {
    tokio::select! {
        () = context.stop.cancelled() => {}
        () = until_removed(&context, &mut identity) => context.replica.leave(removed(&context)),
    }
}

/// What a member that was removed says at its end.
fn removed(context: &Context) -> String {
    format!(
        "member {} was removed from its cluster, and its data directory is of no more use. Keep it from being started again; or to have this \
         machine in the cluster, start it with an empty data directory and --join HOST:PORT",
        context.replica.member_id()
    )
}

/// Whether the membership has this member, as it is.
enum Presence {
    Right,
    Absent,
    Missing,
}

fn presence(context: &Context) -> Presence {
    let membership = context.replica.membership();
    match membership.get_node(&context.replica.member_id()) {
        Some(node) if node.address == context.address => Presence::Right,
        Some(_) => Presence::Missing,
        // One that was never let in has seen no membership at all.
        None if membership.nodes().next().is_some() => Presence::Absent,
        None => Presence::Missing,
    }
}

async fn until_removed(context: &Context, identity: &mut Identity) {
    let mut led = Instant::now();
    loop {
        if identity.standing() != Standing::IsIn && context.replica.was_let_in() {
            identity.set_standing(Standing::IsIn);
            if let Err(error) = context.replica.log().set_identity(identity) {
                return context.replica.fail(error);
            }
        }
        if context.replica.is_led() {
            led = Instant::now();
        }
        let answer = match presence(context) {
            Presence::Missing => ask_for_a_place(context, identity).await,
            // What this member knows of the membership may be from before its removal; and one that joins sees memberships from
            // before its time. So neither says anything for certain.
            Presence::Right | Presence::Absent if led.elapsed() > WITHOUT_LEADER => {
                led = Instant::now();
                // One that was never let in for certain may have seen a membership that came to nothing: it asks to join again.
                let moves = identity.standing() != Standing::Joins;
                ask(context, identity, moves).await
            }
            Presence::Right | Presence::Absent => Answer::Asked,
        };
        if answer == Answer::Removed {
            return;
        }
        tokio::time::sleep(TRY_AGAIN).await;
    }
}

/// What came of asking.
#[derive(PartialEq, Eq)]
enum Answer {
    /// The membership will say.
    Asked,
    /// It was removed.
    Removed,
}

/// Asks to be put into the membership, or, once it was let in, for its new address to be put there: a member that was
/// removed while it was away must not let itself in again.
async fn ask_for_a_place(context: &Context, identity: &Identity) -> Answer {
    let moves = identity.standing() == Standing::IsIn || context.replica.was_let_in();
    let node = MemberNode {
        address: context.address.clone(),
        becomes_voter: identity.becomes_voter,
    };
    let me = context.replica.member_id();
    match context.replica.enlist(me, node, moves).await {
        Ok(()) => Answer::Asked,
        Err(MembershipError::NoSuchMember(_)) => Answer::Removed,
        Err(_) => ask(context, identity, moves).await,
    }
}

/// Asks the others. One that `moves` was let in before, and is not let in again.
async fn ask(context: &Context, identity: &Identity, moves: bool) -> Answer {
    let roster = context.replica.roster();
    let known = context.replica.membership();
    let known = known.nodes().map(|(_, node)| node.address.clone());
    let leader = context.replica.leader().map(|leader| leader.address);
    let all = leader.into_iter().chain(roster.addresses());
    let all = all.chain(identity.join.clone()).chain(known);
    for address in all.filter(|address| *address != context.address) {
        let Ok(mut client) = client(context.replica.channels(), &address) else {
            continue;
        };
        let request = EnlistRequest {
            cluster_id: identity.cluster_id.clone(),
            member_id: identity.member_id,
            address: context.address.clone(),
            becomes_voter: identity.becomes_voter,
            moves,
            newest_level: NEWEST,
            process: roster.process(),
        };
        match tokio::time::timeout(ASK_TIMEOUT, client.enlist(request)).await {
            Ok(Ok(_)) => return Answer::Asked,
            Ok(Err(status)) if moves && status.code() == Code::NotFound => return Answer::Removed,
            Ok(Err(status)) if status.code() == Code::AlreadyExists => {
                context.replica.fail(status.message());
                return Answer::Asked;
            }
            Ok(Err(status)) => {
                tracing::debug!(address, error = status.message(), "not enlisted yet");
            }
            Err(_) => tracing::debug!(address, "no answer"),
        }
    }
    Answer::Asked
}
