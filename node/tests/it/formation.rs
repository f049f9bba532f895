//! Tests for members that form a cluster from the same list of initial members.

use std::time::Duration;

use anneal_node::{Config, Member};
use anneal_store::network::{Channels, identify::identify};
use anneal_test_support::{eventually_async, free_address};
use tempfile::TempDir;
use tokio::{net::TcpStream, runtime::Handle, task::JoinHandle};

use crate::cluster::{config, propose, register, registered, start, until_voters};
use crate::web::{send, status};

/// Time in which a waiting member asks its peers several times.
const SEVERAL_ROUNDS: Duration = Duration::from_millis(1200);

/// The addresses and data directories of three initial members.
struct Machines {
    addresses: [String; 3],
    directories: [TempDir; 3],
}

impl Machines {
    fn new() -> Self {
        Self {
            addresses: [(); 3].map(|()| free_address()),
            directories: [(); 3].map(|()| tempfile::tempdir().unwrap()),
        }
    }

    fn launch(&self, n: usize) -> JoinHandle<Member> {
        launch(self.config(n))
    }

    fn config(&self, n: usize) -> Config {
        Config {
            listen: Some(self.addresses[n].clone()),
            initial_members: self.addresses.to_vec(),
            ..config(self.directories[n].path(), &[])
        }
    }

    async fn until_status(&self, n: usize, path: &str, expected: &str) {
        let address = &self.addresses[n];
        eventually_async("the port is open", async || {
            TcpStream::connect(address).await.is_ok()
        })
        .await;
        eventually_async("the check has the expected status", async || {
            let response = send(address, &format!("GET {path}"), &["Host: pod"]).await;
            let is_expected = status(&response) == expected;
            is_expected.then_some(()).ok_or(response)
        })
        .await;
    }

    /// Asserts that a launched member is alive, but neither creates nor joins a cluster.
    async fn assert_waits(&self, n: usize, launched: &JoinHandle<Member>) {
        self.until_status(n, "/livez", "200").await;
        tokio::time::sleep(SEVERAL_ROUNDS).await;
        assert!(!launched.is_finished(), "the member has started");
        self.until_status(n, "/readyz", "503").await;
    }
}

/// Starts a member in the background, because the start blocks until the cluster has formed.
fn launch(config: Config) -> JoinHandle<Member> {
    tokio::task::spawn_blocking(|| Handle::current().block_on(start(config)))
}

async fn started(launched: JoinHandle<Member>) -> Member {
    launched.await.unwrap()
}

fn cluster_id(member: &Member) -> String {
    member.replica().addressee().cluster_id.clone()
}

#[tokio::test(flavor = "multi_thread")]
async fn founder_that_lost_its_data_rejoins_only_after_its_removal() {
    let mut machines = Machines::new();
    let [first, second, third] = [0, 1, 2].map(|n| machines.launch(n));
    let (first, second, third) = tokio::join!(started(first), started(second), started(third));
    until_voters(first.replica(), 3).await;
    propose(&[&first, &second, &third], register(1, "before")).await;
    let (cluster, old_id) = (cluster_id(&first), first.replica().member_id());
    for member in [third, second, first] {
        member.shutdown().await.unwrap();
    }

    machines.directories[0] = tempfile::tempdir().unwrap();
    let first = machines.launch(0);
    machines.assert_waits(0, &first).await;
    let [second, third] = [1, 2].map(|n| machines.launch(n));
    let (second, third) = tokio::join!(started(second), started(third));
    eventually_async("the survivors elect a leader", async || {
        second.replica().linearize().await.is_ok()
    })
    .await;
    machines.assert_waits(0, &first).await;

    eventually_async("the lost member is removed", async || {
        second.replica().remove(old_id).await.is_ok()
            || third.replica().remove(old_id).await.is_ok()
            || second.replica().membership().get_node(&old_id).is_none()
    })
    .await;
    let first = started(first).await;
    machines.until_status(0, "/readyz", "200").await;
    assert_eq!(cluster_id(&first), cluster);
    assert_ne!(first.replica().member_id(), old_id);
    assert_eq!(first.replica().cluster().voters, 3);
    assert!(registered(first.replica(), 1));
    for member in [first, second, third] {
        member.shutdown().await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn founder_that_stopped_before_the_first_join_resumes_its_cluster() {
    let machines = Machines::new();
    // The founder listens elsewhere at first, so that the other members cannot reach it.
    let unreachable = Config {
        advertise: Some(machines.addresses[0].clone()),
        initial_members: machines.addresses.to_vec(),
        ..config(machines.directories[0].path(), &[])
    };
    let (first, second) = (launch(unreachable), machines.launch(1));
    machines.assert_waits(1, &second).await;
    assert!(!first.is_finished(), "the third member has not answered");
    let third = machines.launch(2);
    let first = started(first).await;
    let readiness = send(first.address(), "GET /readyz", &["Host: pod"]).await;
    assert_eq!(status(&readiness), "503", "{readiness}");
    assert!(readiness.contains("have not joined"), "{readiness}");
    let cluster = cluster_id(&first);
    first.shutdown().await.unwrap();

    let first = started(machines.launch(0)).await;
    let members = [first, started(second).await, started(third).await];
    for (n, member) in members.iter().enumerate() {
        machines.until_status(n, "/readyz", "200").await;
        assert_eq!(cluster_id(member), cluster);
    }
    for member in members {
        member.shutdown().await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn wiped_member_reports_an_unlisted_survivor() {
    let machines = Machines::new();
    let [lost, kept] = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let address = machines.addresses[1].as_str();
    let old = start(Config {
        listen: Some(address.to_owned()),
        ..config(lost.path(), &[])
    })
    .await;
    // A learner is the quietest survivor, because it starts no election.
    let survivor = start(Config {
        learner: true,
        ..config(kept.path(), &[address])
    })
    .await;
    eventually_async("the learner has caught up", async || {
        survivor.replica().linearize().await.is_ok()
    })
    .await;
    old.shutdown().await.unwrap();

    let channels = Channels::new(None);
    let noticed = eventually_async("the survivor is noticed", async || {
        identify(&channels, address).await.is_err_and(|status| {
            let survivor = status.metadata().get("anneal-survivor");
            survivor.is_some_and(|address| !address.is_empty())
        })
    });
    tokio::select! {
        _ = Box::pin(start(machines.config(1))) => panic!("the member has started"),
        _ = noticed => {}
    }
    survivor.shutdown().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn stray_data_directory_does_not_stop_the_majority() {
    let mut machines = Machines::new();
    let [first, second, third] = [0, 1, 2].map(|n| machines.launch(n));
    let (first, second, third) = tokio::join!(started(first), started(second), started(third));
    until_voters(first.replica(), 3).await;
    let cluster = cluster_id(&first);
    for member in [third, second, first] {
        member.shutdown().await.unwrap();
    }
    machines.directories[2] = tempfile::tempdir().unwrap();
    let stray = start(config(machines.directories[2].path(), &[])).await;
    stray.shutdown().await.unwrap();

    let stray = started(machines.launch(2)).await;
    let [first, second] = [0, 1].map(|n| machines.launch(n));
    let (first, second) = tokio::join!(started(first), started(second));
    machines.until_status(0, "/readyz", "200").await;
    machines.until_status(2, "/readyz", "503").await;
    assert_eq!(cluster_id(&first), cluster);
    for member in [stray, second, first] {
        member.shutdown().await.unwrap();
    }
}
