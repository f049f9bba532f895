//! Sends a request to all other members that may plan a stack or run a plugin.

use std::collections::BTreeMap;

use anneal_statemachine::row::LeaseState;
use anneal_store::replica::Replica;
use tokio::task::JoinSet;
use tonic::{Request, Response, Status, transport::Channel};

use super::forward::call_member;

/// Starts the calls. Each yields the member's reply, or the id of a member that gave none. A request
/// that `was_forwarded` goes to nobody, because its sender asks the other members.
pub(super) fn ask_other_members<M, T, Answer>(
    replica: &Replica,
    was_forwarded: bool,
    message: &M,
    send: impl Fn(Channel, Request<M>) -> Answer + Copy + Send + 'static,
) -> JoinSet<Result<T, u64>>
where
    M: Clone + Send + 'static,
    T: Send + 'static,
    Answer: Future<Output = Result<Response<T>, Status>> + Send + 'static,
{
    let mut calls = JoinSet::new();
    if was_forwarded {
        return calls;
    }
    for (member, address) in other_members(replica) {
        let replica = replica.clone();
        let message = message.clone();
        calls.spawn(async move {
            let reply = call_member(&replica, (member, &address), message, send).await;
            reply.map(Response::into_inner).map_err(|_| member)
        });
    }
    calls
}

/// Returns the addresses of the other members whose engine has a lease, and of the leader.
fn other_members(replica: &Replica) -> BTreeMap<u64, String> {
    let mut members: BTreeMap<_, _> = replica.read(|state| {
        let engines = state.engines();
        let live =
            engines.filter(|it| it.row.lease != LeaseState::Expired && !it.row.address.is_empty());
        live.map(|it| (it.engine.member, it.row.address.to_string()))
            .collect()
    });
    members.extend(
        replica
            .leader()
            .map(|leader| (leader.member_id, leader.address)),
    );
    members.remove(&replica.member_id());
    members
}
