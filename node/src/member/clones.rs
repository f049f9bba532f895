//! Looks out for machines that say they are this one, and are not: clones share their machine id. What is bound to one of them would
//! be looked for on the other.
//!
//! One that is new is not let in. Those that are in already are told of, since what they have is theirs.

use std::{collections::BTreeSet, time::Duration};

use anneal_runtime::host::{Host, machine};
use anneal_statemachine::{id::EngineRef, row::LeaseState};
use anneal_store::{network::identify::identify, replica::Replica};
use tokio::sync::broadcast::error::RecvError;

use super::Context;

/// Who could not be asked is asked again after this.
const ASK_AGAIN: Duration = Duration::from_secs(30);
/// Whoever wants to be let in waits no longer for what others say; those who say nothing are noticed later.
const ASK_WITHIN: Duration = Duration::from_millis(500);

/// An engine that may be on this machine.
struct Namesake {
    engine: EngineRef,
    address: String,
    host: String,
}

/// The engines that are not expired and whose host is such.
fn namesakes(replica: &Replica, is_host: impl Fn(&str) -> bool) -> Vec<Namesake> {
    replica.read(|machine| {
        let engines = machine.engines();
        let live = engines.filter(|found| found.row.lease != LeaseState::Expired);
        let alike = live.filter(|found| is_host(&found.row.host) && !found.row.address.is_empty());
        let alike = alike.map(|found| Namesake {
            engine: found.engine,
            address: found.row.address.to_string(),
            host: found.row.host.to_string(),
        });
        alike.collect()
    })
}

/// Whether a member runs on another machine than this one; none if it can't be asked.
async fn is_elsewhere(replica: &Replica, namesake: &Namesake, machine: &str) -> Option<bool> {
    let met = identify(replica.channels(), &namesake.address).await.ok()?;
    // The first release does not say.
    let known = !met.machine.is_empty() && !machine.is_empty();
    let is_it = met.member_id == namesake.engine.member;
    is_it.then_some(known && met.machine != machine)
}

/// What is wrong with a machine that wants to be let in, if it says that it is another.
pub(super) async fn refusal(replica: &Replica, host: &str, machine: &str) -> Option<String> {
    if host.is_empty() {
        return None;
    }
    let namesakes = namesakes(replica, |known| Host::is_called(known, host));
    let asked = namesakes.iter().map(async |namesake| {
        let answer = is_elsewhere(replica, namesake, machine);
        let answer = tokio::time::timeout(ASK_WITHIN, answer).await;
        (answer == Ok(Some(true))).then_some(namesake)
    });
    let answers = futures_util::future::join_all(asked).await;
    let other = answers.into_iter().flatten().next()?;
    Some(format!(
        "its machine has the id of another one, on which member {} runs at {}. Clones share /etc/machine-id: start this member \
         with --host-id NAME, or give its machine an id of its own (remove /etc/machine-id, run systemd-machine-id-setup)",
        other.engine.member, other.address
    ))
}

/// Tells of every member that says it is on this machine, and is on another.
pub(super) async fn look_out(context: Context) {
    if context.host.found().is_none() {
        return;
    }
    tokio::select! {
        () = context.stop.cancelled() => {}
        () = look_around(&context) => {}
    }
}

async fn look_around(context: &Context) {
    let replica = &context.replica;
    let me = replica.member_id();
    let own = machine();
    let mut changes = replica.changes();
    let mut compared = BTreeSet::new();
    loop {
        let host = replica.read(|machine| Some(machine.engine(me)?.row.host.clone()));
        let here = namesakes(replica, |known| {
            host.as_ref().is_some_and(|host| **host == *known)
        });
        let others = here.into_iter().filter(|other| other.engine.member != me);
        let mut silent = false;
        for other in others {
            if compared.contains(&other.engine) {
                continue;
            }
            let Some(is_elsewhere) = is_elsewhere(replica, &other, &own).await else {
                silent = true;
                continue;
            };
            if is_elsewhere {
                tell(me, &other);
            }
            compared.insert(other.engine);
        }
        let engines_change = async {
            loop {
                match changes.recv().await {
                    Ok(changes) if !changes.engines && !changes.all => {}
                    Ok(_) | Err(RecvError::Lagged(_)) => return,
                    Err(RecvError::Closed) => std::future::pending().await,
                }
            }
        };
        tokio::select! {
            () = engines_change => {}
            () = tokio::time::sleep(ASK_AGAIN), if silent => {}
        }
    }
}

fn tell(me: u64, other: &Namesake) {
    tracing::warn!(
        "members {me} and {} (at {}) run on two machines that say they are the same host, {}: files, processes and commands of \
         one are looked for on the other. Clones share /etc/machine-id: start one of them with --host-id NAME",
        other.engine.member,
        other.address,
        other.host
    );
}
