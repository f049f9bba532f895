//! Tests that members find each other after some or all of their addresses change.

use crate::cluster::{config, propose, register, registered, start, until_leading, until_voters};
use anneal_node::{Config, Member};
use anneal_store::network::identify::identify;
use anneal_test_support::{eventually_async, free_address};
use tempfile::TempDir;
use tokio::{
    net::{TcpListener, TcpStream},
    sync::watch,
};

/// Starts a cluster of three voters, with the first as leader. Also registers a fake engine, so
/// that the cluster has some committed data.
async fn start_three_voters(directories: &[TempDir]) -> Vec<Member> {
    let first = start(config(directories[0].path(), &[])).await;
    until_leading(first.replica()).await;
    let address = first.address().to_owned();
    let second = start(config(directories[1].path(), &[&address])).await;
    let third = start(config(directories[2].path(), &[&address])).await;
    until_voters(first.replica(), 3).await;
    propose(&[&first], register(1, "before")).await;
    vec![first, second, third]
}

fn directories() -> Vec<TempDir> {
    (0..3).map(|_| tempfile::tempdir().unwrap()).collect()
}

/// Asserts that every member is up to date, reachable and listed at its current address.
async fn assert_all_reachable(members: &[Member]) {
    let all: Vec<&Member> = members.iter().collect();
    propose(&all, register(2, "after")).await;
    for member in members {
        eventually_async("the member has caught up", async || {
            member.replica().linearize().await.ok()
        })
        .await;
        assert!(registered(member.replica(), 1) && registered(member.replica(), 2));
        eventually_async(
            "every member is listed at its current address",
            async || {
                let listed = member.replica().members().await;
                let is_listed = |other: &Member| {
                    let mut listed = listed.iter();
                    listed.any(|it| it.address == other.address() && it.reachable)
                };
                members.iter().all(is_listed).then_some(())
            },
        )
        .await;
    }
    for member in members {
        assert_eq!(member.replica().cluster().voters, 3);
    }
}

async fn stop(members: Vec<Member>) {
    for member in members {
        member.shutdown().await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn leader_finds_follower_at_new_address() {
    let directories = directories();
    let mut members = start_three_voters(&directories).await;
    let term = members[0].replica().cluster().term;
    let third = members.remove(2);
    let before = third.address().to_owned();
    third.shutdown().await.unwrap();
    let moved = Config {
        listen: Some(free_address()),
        ..config(directories[2].path(), &[])
    };
    members.push(start(moved).await);
    assert_ne!(members[2].address(), before);
    assert_all_reachable(&members).await;
    assert_eq!(members[0].replica().cluster().term, term);
    stop(members).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn all_members_move_with_configured_peer_addresses() {
    let directories = directories();
    let members = start_three_voters(&directories).await;
    let ids = [0, 1, 2].map(|n: usize| members[n].replica().member_id());
    stop(members).await;
    let addresses = [0, 1, 2].map(|_| free_address());
    let peers: Vec<(u64, String)> = ids.into_iter().zip(addresses.clone()).collect();
    let starts = directories
        .iter()
        .zip(addresses)
        .map(|(directory, address)| {
            start(Config {
                listen: Some(address),
                peers: peers.clone(),
                ..config(directory.path(), &[])
            })
        });
    let members = futures_util::future::join_all(starts).await;
    assert_all_reachable(&members).await;
    stop(members).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn all_members_move_with_one_known_address() {
    let directories = directories();
    stop(start_three_voters(&directories).await).await;
    let first = free_address();
    let starts = directories.iter().enumerate().map(|(n, directory)| {
        let (listen, join) = match n {
            0 => (first.clone(), vec![]),
            _ => (free_address(), vec![first.as_str()]),
        };
        start(Config {
            listen: Some(listen),
            ..config(directory.path(), &join)
        })
    });
    let members = futures_util::future::join_all(starts).await;
    assert_all_reachable(&members).await;
    stop(members).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn members_can_swap_addresses() {
    let directories = directories();
    let members = start_three_voters(&directories).await;
    let addresses = [0, 1, 2].map(|n: usize| members[n].address().to_owned());
    stop(members).await;
    let starts = directories.iter().enumerate().map(|(n, directory)| {
        start(Config {
            listen: Some(addresses[(n + 1) % 3].clone()),
            ..config(directory.path(), &[])
        })
    });
    let members = futures_util::future::join_all(starts).await;
    assert_all_reachable(&members).await;
    stop(members).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn peers_use_the_advertised_address() {
    let directories: Vec<_> = (0..2).map(|_| tempfile::tempdir().unwrap()).collect();
    let listen = free_address();
    let advertised = listen.replace("127.0.0.1", "localhost");
    let first = start(Config {
        listen: Some(listen.clone()),
        advertise: Some(advertised.clone()),
        ..config(directories[0].path(), &[])
    })
    .await;
    assert_eq!(first.address(), listen);
    until_leading(first.replica()).await;
    let second = start(config(directories[1].path(), &[&listen])).await;
    until_voters(first.replica(), 2).await;
    let listed = second.replica().members().await;
    let found = listed.iter().find(|member| member.address == advertised);
    assert!(found.is_some_and(|member| member.reachable), "{listed:?}");
    eventually_async("the second member can read", async || {
        second.replica().linearize().await.ok()
    })
    .await;
    stop(vec![first, second]).await;
}

/// Acts like a DNS name: each new connection goes to the current `target`, and stays with it.
async fn forward(name: TcpListener, target: watch::Receiver<String>) {
    while let Ok((mut caller, _)) = name.accept().await {
        let target = target.borrow().clone();
        tokio::spawn(async move {
            let mut member = TcpStream::connect(target).await?;
            tokio::io::copy_bidirectional(&mut caller, &mut member).await
        });
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn name_that_led_to_another_member_is_resolved_again() {
    let directories = directories();
    let first = start(config(directories[0].path(), &[])).await;
    let second = start(config(directories[1].path(), &[first.address()])).await;
    let name = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let mut named = config(directories[2].path(), &[first.address()]);
    named.advertise = Some(name.local_addr().unwrap().to_string());
    let target = watch::Sender::new(named.listen.clone().unwrap());
    tokio::spawn(forward(name, target.subscribe()));
    let third = start(named.clone()).await;
    until_voters(first.replica(), 3).await;
    let id = third.replica().member_id();
    let address = named.advertise.as_deref().unwrap();
    eventually_async("the second member knows the name", async || {
        second.replica().roster().sighting(id).address == address
    })
    .await;

    let own_port = target.send_replace(second.address().to_owned());
    third.shutdown().await.unwrap();
    let answers_as = async |member: &Member| {
        let member_id = member.replica().member_id();
        eventually_async("the name leads to the member", async || {
            let peer = identify(first.replica().channels(), address).await;
            peer.is_ok_and(|peer| peer.member_id == member_id)
        })
        .await;
    };
    answers_as(&second).await;

    target.send_replace(own_port);
    let third = start(named.clone()).await;
    answers_as(&third).await;
    propose(&[&first, &second, &third], register(1, "after")).await;
    eventually_async("the member catches up", async || {
        registered(third.replica(), 1)
    })
    .await;
    stop(vec![first, second, third]).await;
}
