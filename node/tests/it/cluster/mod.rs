//! Helpers for running in-process members on loopback with short timeouts.

mod exit;

use std::{io::ErrorKind, path::Path, time::Duration};

use anneal_node::{
    Config, Member,
    member::MemberError,
    replica::{LeadershipView, LogLimits, ProposeError, Replica, Role},
};
use anneal_provider::Registry;
use anneal_statemachine::{
    command::{CommandKind, RegisterEngine},
    id::RequestId,
    outcome::Outcome,
};
use anneal_test_support::{TEST_TIMEOUT, eventually_async, free_address};

/// Returns a member configuration for `directory` with a free port and short timeouts.
pub(crate) fn config(directory: &Path, join: &[&str]) -> Config {
    exit::skip_static_destructors();
    let mut config = Config::new(directory);
    config.listen = Some(free_address());
    config.join = join.iter().map(ToString::to_string).collect();
    config.replica.heartbeat = Duration::from_millis(100);
    config.replica.election_min = Duration::from_millis(500);
    config.replica.election_max = Duration::from_millis(1000);
    config.drain_timeout = Duration::from_secs(1);
    config.capacity = 0;
    config
}

/// Returns log limits that trigger a checkpoint and a purge after a few entries.
pub(crate) fn small_log() -> LogLimits {
    LogLimits {
        checkpoint_bytes: u64::MAX,
        checkpoint_entries: 50,
        keep_entries: 10,
        keep_bytes: u64::MAX,
    }
}

/// Starts a member without resource types.
pub(crate) async fn start(config: Config) -> Member {
    start_with(config, Registry::empty()).await
}

pub(crate) async fn start_with(config: Config, registry: Registry) -> Member {
    try_start(config, registry)
        .await
        .expect("the member starts")
}

/// Starts a member, retrying until the previous member's port is released. The release can be
/// delayed when another thread forks, because the child holds a copy of the socket until it execs.
pub(crate) async fn try_start(config: Config, registry: Registry) -> Result<Member, MemberError> {
    // Set `RUST_LOG` to see the logs of a failing test.
    let _ = tracing_subscriber::fmt()
        .with_env_filter(tracing_subscriber::EnvFilter::from_default_env())
        .with_test_writer()
        .try_init();
    eventually_async("the member starts", async || {
        match Member::start(config.clone(), registry.clone()).await {
            Err(error) if is_in_use(&error) => Err(error.to_string()),
            result => Ok(result),
        }
    })
    .await
}

fn is_in_use(error: &MemberError) -> bool {
    matches!(error, MemberError::Listen { source, .. } if source.kind() == ErrorKind::AddrInUse)
}

pub(crate) async fn until_leading(replica: &Replica) {
    let mut view = replica.leadership();
    let leading = view.wait_for(|view| matches!(view, LeadershipView::Leading(_)));
    tokio::time::timeout(TEST_TIMEOUT, leading)
        .await
        .expect("the member should become leader before the timeout")
        .expect("Raft should be running");
}

/// The first id used for fake members. A fake member has no process: its id only appears in
/// commands such as `RegisterEngine`.
pub(crate) const FIRST_FAKE_MEMBER: u64 = 1000;

/// Length of the host name in each `register` command. The name pads the command, so that a
/// thousand commands fill a small disk.
const HOST_BYTES: usize = 2000;

/// Returns a command that writes a row by registering the engine of a fake member.
pub(crate) fn register(member: u64, address: &str) -> CommandKind {
    CommandKind::RegisterEngine(RegisterEngine {
        member: FIRST_FAKE_MEMBER + member,
        host: "h".repeat(HOST_BYTES).into(),
        address: address.into(),
        capacity: 1,
        offers: Vec::new(),
        labels: Vec::new(),
        previous_incarnation: None,
        retry_policies: Vec::new(),
    })
}

pub(crate) fn allocate() -> CommandKind {
    CommandKind::AllocateMemberId {
        request: RequestId(uuid::Uuid::now_v7().into_bytes()),
    }
}

/// Proposes a command on the current leader. Retries only after errors that guarantee that the
/// command was not applied.
pub(crate) async fn propose(members: &[&Member], kind: CommandKind) -> Outcome {
    eventually_async("the proposal is accepted", async || {
        for member in members {
            match member.replica().propose(kind.clone()).await {
                Ok(outcome) => return Some(outcome),
                Err(ProposeError::NotLeader(_) | ProposeError::Unavailable(_)) => {}
                Err(error) => panic!("{error}"),
            }
        }
        None
    })
    .await
}

/// Waits until `replica` sees exactly `voters` voters.
pub(crate) async fn until_voters(replica: &Replica, voters: usize) {
    eventually_async("the expected number of voters is reached", async || {
        let members = replica.members().await;
        let found = members
            .iter()
            .filter(|member| member.role != Role::Learner)
            .count();
        (found == voters).then_some(())
    })
    .await;
}

/// Returns whether `replica` has the row written by [`register`].
pub(crate) fn registered(replica: &Replica, member: u64) -> bool {
    replica.read(|state| state.engine(FIRST_FAKE_MEMBER + member).is_some())
}
