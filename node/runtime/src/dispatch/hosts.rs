//! The leader's task that releases the work of removed members, and moves the homes of stacks away
//! from hosts that accept no work.

mod staying;
mod unfit;

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use anneal_policy::Policy;
use anneal_statemachine::StateMachine;
use anneal_statemachine::command::{CommandKind, HostCommand};
use anneal_statemachine::event::{Event, EventKind};
use anneal_statemachine::id::{EngineRef, StackId, Text};
use anneal_statemachine::row::{EngineRow, HOSTED, Home, LeaseState, TakeoverPhase};
use anneal_store::replica::{Leadership, ProposeError, Replica};
use futures_util::future::try_join_all;
use tokio::sync::broadcast::error::TryRecvError;
use tokio::task::spawn_blocking;

use self::unfit::UnfitHomes;
use super::candidate::eligible_engines;
use crate::lease::service::hosting_member;

/// Interval between checks. Each check visits the stacks that have a home.
const INTERVAL: Duration = Duration::from_millis(250);

/// Maximum number of moves that are proposed together.
const MAX_MOVES: usize = 64;

#[derive(Debug, PartialEq, Eq)]
struct Move {
    stack: StackId,
    home: Home,
    to: Text,
    /// Whether the new home's host directory has another path than the stack's values may contain.
    changes_path: bool,
}

/// Runs until the leadership ends.
pub(super) async fn run(replica: Replica, leadership: Leadership) -> Result<(), ProposeError> {
    let (mut changes, mut unfit) = (replica.changes(), UnfitHomes::default());
    loop {
        tokio::time::sleep(INTERVAL).await;
        loop {
            match changes.try_recv() {
                Ok(applied) => record_declines(&replica, &applied.events, &mut unfit),
                Err(TryRecvError::Lagged(_)) => {}
                Err(TryRecvError::Empty | TryRecvError::Closed) => break,
            }
        }
        unfit.remove_expired(Instant::now());
        let mut commands = Vec::from_iter(removed(&replica).into_iter().map(HostCommand::Release));
        let moves = replica.read(|machine| due_moves(machine, &unfit));
        if !moves.is_empty() {
            let replica = replica.clone();
            let to_commands = move || {
                let commands = moves.into_iter().map(|due| to_command(&replica, due));
                commands.flatten().collect::<Vec<_>>()
            };
            commands.extend(spawn_blocking(to_commands).await.unwrap_or_default());
        }
        let propose =
            |command| replica.propose_until_applied(&leadership, CommandKind::Host(command));
        try_join_all(commands.into_iter().map(propose)).await?;
    }
}

fn record_declines(replica: &Replica, events: &[Event], unfit: &mut UnfitHomes) {
    for event in events {
        let (Some(stack), Some((resource, _))) = (event.stack, &event.resource) else {
            continue;
        };
        let home = || {
            replica.read(|machine| {
                let host = machine.placement_host(*resource)?;
                (machine.home(stack)?.host == *host).then(|| host.clone())
            })
        };
        if event.kind == EventKind::Declined {
            if let Some(home) = home() {
                unfit.declined(stack, &home, Instant::now());
            }
            continue;
        }
        unfit.progressed(stack);
        if event.kind == EventKind::Failed
            && let Some(home) = home()
        {
            unfit.failed(stack, &home);
        }
    }
}

/// Returns the expired engines whose member has left the cluster, and that are not yet released.
fn removed(replica: &Replica) -> Vec<EngineRef> {
    let membership = replica.membership();
    replica.read(|machine| {
        let removed = machine.engines().filter(|found| {
            let member = found.engine.member;
            found.row.lease == LeaseState::Expired
                && found.row.takeover.phase != TakeoverPhase::Released
                && hosting_member(member) == member
                && membership.get_node(&member).is_none()
        });
        removed.map(|found| found.engine).collect()
    })
}

/// Chooses a new home for each stack that may move, and whose home accepts none of its work or
/// whose earlier home is back. Prefers a host with the same directory path, and then the host with
/// the fewest stacks.
fn due_moves(machine: &StateMachine, unfit: &UnfitHomes) -> Vec<Move> {
    let rows = eligible_engines(machine).map(|found| found.row);
    let serving = Vec::from_iter(rows.filter(|row| row.offers(HOSTED)));
    let serves = |stack, host: &Text| {
        serving.iter().any(|row| row.host == *host) && !unfit.contains(stack, host)
    };
    let due = machine.homes().filter(|(stack, home)| {
        let is_back = home.origin.as_ref().is_some_and(|it| serves(*stack, it));
        (!serves(*stack, &home.host) || is_back) && machine.may_move_home(*stack)
    });
    let mut due = due.peekable();
    if due.peek().is_none() {
        return Vec::new();
    }
    let mut stacks = BTreeMap::<&Text, usize>::new();
    for (_, home) in machine.homes() {
        *stacks.entry(&home.host).or_default() += 1;
    }
    let moves = due.filter_map(|(stack, home)| {
        let policy = Policy::of_stack(machine, stack);
        let is_origin = |row: &EngineRow| home.origin.as_ref() == Some(&row.host);
        let changes_path = |row: &EngineRow| {
            (row.takeover.directory.as_ref()).is_none_or(|it| it.path != home.path)
        };
        let allowed = serving.iter().copied().filter(|row| {
            policy.allows_engine(&row.labels)
                && !unfit.contains(stack, &row.host)
                && (is_origin(row) || !serves(stack, &home.host))
        });
        let to = allowed
            .min_by_key(|row| (!is_origin(row), changes_path(row), stacks.get(&row.host)))?;
        *stacks.entry(&to.host).or_default() += 1;
        Some(Move {
            stack,
            home: home.clone(),
            to: to.host.clone(),
            changes_path: changes_path(to),
        })
    });
    moves.take(MAX_MOVES).collect()
}

fn to_command(replica: &Replica, due: Move) -> Option<HostCommand> {
    let Move { stack, home, .. } = due;
    let staying = if home.origin.as_ref() == Some(&due.to) {
        Vec::new()
    } else {
        let found = staying::find(replica, stack, &home.path, due.changes_path);
        let warn = |error: &_| anneal_telemetry::error!(%stack, %error, "failed to read a stack");
        found.inspect_err(warn).ok()?
    };
    let (from, to) = (home.host, due.to);
    anneal_telemetry::info!(%stack, %from, %to, staying = staying.len(), "moving a stack's home");
    Some(HostCommand::MoveHome {
        stack,
        from,
        to,
        staying,
    })
}
