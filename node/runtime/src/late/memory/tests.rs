//! Runs the proposers and acceptors of several members on a simulated network.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use anneal_proto::peer::v1::MemoryResponse;
use async_trait::async_trait;
use bytes::Bytes;
use futures_util::future::join_all;
use tokio::time::{Instant, sleep};

use super::acceptor::{Acceptor, Message};
use super::network::{Members, Network};
use super::proposer::{MemoryError, Proposer};

const RUN: &str = "run";

#[derive(Default)]
struct State {
    /// The last process of each voter.
    voters: BTreeMap<u64, Arc<Acceptor>>,
    /// Members that refuse connections.
    dead: BTreeSet<u64>,
    /// Members that never respond.
    frozen: BTreeSet<u64>,
    max_latency: Duration,
    /// The probability that a request or a response is dropped.
    loss: f64,
    requests: usize,
}

#[derive(Clone, Default)]
struct Cluster(Arc<Mutex<State>>);

#[async_trait]
impl Network for Cluster {
    fn members(&self) -> Members {
        let state = self.state();
        Members {
            voters: state.voters.values().map(|it| it.holder).collect(),
            all: state.voters.keys().copied().collect(),
        }
    }

    async fn send(&self, member_id: u64, message: Message) -> Option<MemoryResponse> {
        self.state().requests += 1;
        self.transmit().await?;
        let is_frozen = self.state().frozen.contains(&member_id);
        if is_frozen {
            std::future::pending::<()>().await;
        }
        let response = {
            let state = self.state();
            let acceptor = state.voters.get(&member_id);
            (acceptor.filter(|_| !state.dead.contains(&member_id))?).handle(message)
        };
        self.transmit().await?;
        Some(response)
    }
}

impl Cluster {
    /// Starts the members `1..=size`, and begins a run on member 1.
    async fn begin(size: u64) -> Self {
        let cluster = Self::default();
        (1..=size).for_each(|id| cluster.start(id));
        cluster.begin_on(1).await;
        cluster
    }

    async fn begin_on(&self, member: u64) {
        let (proposer, value) = (self.on(member), Bytes::from("given"));
        let begun = proposer.begin(RUN, ("default", "app"), "variable", value);
        assert_eq!(begun.await, Ok(()));
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap()
    }

    async fn transmit(&self) -> Option<()> {
        let (max_latency, loss) = {
            let state = self.state();
            (state.max_latency, state.loss)
        };
        if !max_latency.is_zero() {
            sleep(max_latency.mul_f64(rand::random())).await;
        }
        (rand::random::<f64>() >= loss).then_some(())
    }

    /// Starts a new process of a member, with an empty memory.
    fn start(&self, member: u64) {
        let mut state = self.state();
        let process = (state.voters.get(&member)).map_or(1, |it| it.holder.process + 1);
        (state.voters).insert(member, Arc::new(Acceptor::new(member, process)));
        state.dead.remove(&member);
    }

    fn kill(&self, member: u64) {
        self.state().dead.insert(member);
    }

    async fn stop(&self, member: u64) {
        assert_eq!(self.on(member).hand_over().await, [RUN]);
        self.kill(member);
    }

    fn on(&self, member: u64) -> Proposer {
        let acceptor = Arc::clone(&self.state().voters[&member]);
        Proposer::new(acceptor, Arc::new(self.clone()))
    }

    async fn get(&self, member: u64, name: &str) -> Result<Option<Bytes>, MemoryError> {
        self.on(member).get_or_insert(RUN, name, None).await
    }

    async fn offer(&self, member: u64, value: &'static str) -> Result<Option<Bytes>, MemoryError> {
        let proposer = self.on(member);
        (proposer.get_or_insert(RUN, "password", Some(value.into()))).await
    }
}

fn found(value: &'static str) -> Result<Option<Bytes>, MemoryError> {
    Ok(Some(value.into()))
}

#[tokio::test]
async fn values_survive_the_loss_of_any_member() {
    for lost in 1..=3 {
        let cluster = Cluster::begin(3).await;
        assert_eq!(cluster.offer(1, "first").await, found("first"));
        cluster.kill(lost);
        let survivor = lost % 3 + 1;
        assert_eq!(cluster.get(survivor, "variable").await, found("given"));
        assert_eq!(cluster.offer(survivor, "second").await, found("first"));
        assert_eq!(cluster.get(survivor, "other").await, Ok(None));
    }
}

#[tokio::test]
async fn frozen_member_causes_no_delay_and_adopts_the_value_of_its_substitute() {
    let cluster = Cluster::begin(3).await;
    cluster.state().frozen.insert(1);
    let started = Instant::now();
    cluster.begin_on(2).await;
    assert_eq!(cluster.offer(2, "substitute").await, found("substitute"));
    assert!(started.elapsed() < Duration::from_secs(4));
    cluster.state().frozen.clear();
    cluster.kill(2);
    assert_eq!(cluster.offer(1, "late").await, found("substitute"));
}

#[tokio::test]
async fn voter_that_missed_the_beginning_counts_towards_the_quorum() {
    let cluster = Cluster::default();
    (1..=3).for_each(|id| cluster.start(id));
    cluster.kill(3);
    cluster.begin_on(1).await;
    cluster.state().dead = [1].into();
    assert_eq!(cluster.get(3, "variable").await, found("given"));
}

#[tokio::test]
async fn rolling_crashes_lose_nothing() {
    let cluster = Cluster::begin(3).await;
    assert_eq!(cluster.offer(1, "first").await, found("first"));
    for member in [1, 2, 3, 1] {
        cluster.start(member);
        cluster.on(member % 3 + 1).spread().await;
    }
    assert_eq!(cluster.offer(1, "second").await, found("first"));
}

#[tokio::test]
async fn stopping_member_hands_over_to_members_that_have_just_restarted() {
    let cluster = Cluster::begin(3).await;
    assert_eq!(cluster.offer(1, "first").await, found("first"));
    for member in 1..=3 {
        cluster.stop(member).await;
        cluster.start(member);
    }
    assert_eq!(cluster.offer(3, "second").await, found("first"));
}

#[tokio::test]
async fn graceful_restart_loses_nothing_while_another_member_is_dead() {
    let cluster = Cluster::begin(3).await;
    assert_eq!(cluster.offer(1, "first").await, found("first"));
    cluster.kill(1);
    for member in [2, 3] {
        cluster.stop(member).await;
        cluster.start(member);
    }
    assert_eq!(cluster.offer(3, "second").await, found("first"));
}

#[tokio::test]
async fn new_voters_replace_the_only_holder() {
    let cluster = Cluster::begin(1).await;
    cluster.start(2);
    cluster.start(3);
    cluster.on(1).spread().await;
    cluster.state().voters.remove(&1);
    assert_eq!(cluster.get(3, "variable").await, found("given"));
}

#[tokio::test]
async fn incomplete_copy_is_never_used_but_the_run_can_begin_again() {
    let cluster = Cluster::begin(3).await;
    assert_eq!(cluster.get(3, "variable").await, found("given"));
    cluster.kill(3);
    assert_eq!(cluster.offer(1, "first").await, found("first"));
    tokio::task::yield_now().await;
    cluster.start(1);
    cluster.start(2);
    cluster.state().dead.clear();
    cluster.on(3).spread().await;
    assert_eq!(cluster.offer(3, "second").await, Err(MemoryError::Lost));
    cluster.begin_on(1).await;
    assert!(cluster.offer(3, "second").await.is_ok());
}

#[tokio::test]
async fn dropped_run_is_not_shared() {
    let cluster = Cluster::begin(3).await;
    tokio::task::yield_now().await;
    for acceptor in cluster.state().voters.values() {
        acceptor.retain(|_| false);
    }
    assert_eq!(cluster.offer(2, "first").await, Err(MemoryError::NotShared));
}

#[tokio::test]
async fn single_member_sends_no_request() {
    let cluster = Cluster::begin(1).await;
    assert_eq!(cluster.offer(1, "first").await, found("first"));
    cluster.on(1).spread().await;
    assert!(cluster.on(1).hand_over().await.is_empty());
    assert_eq!(cluster.state().requests, 0);
}

/// Every member offers its own value, while messages are delayed and dropped, a member restarts,
/// and the other members change the holders.
async fn compete(restarted: u64) {
    let cluster = Cluster::begin(3).await;
    cluster.state().max_latency = Duration::from_millis(4);
    cluster.state().loss = 0.1;
    let cluster = &cluster;
    let offers = [(1, "a"), (2, "b"), (3, "c")].map(|(id, value)| cluster.offer(id, value));
    let restart = async {
        sleep(Duration::from_millis(20).mul_f64(rand::random())).await;
        cluster.start(restarted);
        let spreads = (1..=3).map(|id| async move { cluster.on(id).spread().await });
        join_all(spreads).await;
        cluster.offer(restarted, "d").await
    };
    let (mut results, last) = tokio::join!(join_all(offers), restart);
    cluster.state().loss = 0.0;
    let chosen = cluster.get(restarted, "password").await;
    assert!(matches!(chosen, Ok(Some(_))), "{chosen:?}");
    results.push(last);
    for result in results.into_iter().filter(Result::is_ok) {
        assert_eq!(result, chosen);
    }
}

#[tokio::test]
async fn competing_members_agree_on_a_value() {
    join_all((0..90).map(|trial| compete(trial % 3 + 1))).await;
}
