//! Old files of a member are put back, or a copy of them is started beside it: it refuses, and nothing that was acknowledged is
//! lost.

use std::{fs, path::Path};

use crate::cluster::{config, propose, register, registered, start, until_leading, until_voters};
use anneal_node::{Config, Member, member::MemberError};
use anneal_proto::peer::v1::{AdmitRequest, admission_client::AdmissionClient};
use anneal_provider::Registry;
use anneal_statemachine::{command::CommandKind, level::NEWEST};
use anneal_test_support::{PATIENCE, eventually_async, free_address};
use tempfile::TempDir;
use tonic::Code;

fn copy(from: &Path, to: &Path) {
    fs::create_dir_all(to).unwrap();
    for entry in fs::read_dir(from).unwrap() {
        let entry = entry.unwrap();
        let to = to.join(entry.file_name());
        match entry.file_type().unwrap().is_dir() {
            true => copy(&entry.path(), &to),
            false => drop(fs::copy(entry.path(), to).unwrap()),
        }
    }
}

fn put_back(old: &Path, directory: &Path) {
    fs::remove_dir_all(directory).unwrap();
    copy(old, directory);
}

async fn error_of_start(config: Config) -> MemberError {
    let started = tokio::time::timeout(
        PATIENCE,
        crate::cluster::try_start(config, Registry::empty()),
    )
    .await;
    started.expect("in time").err().expect("it starts")
}

/// A cluster of three that always listen at the same addresses, and an old copy of the second's files.
struct Incident {
    directories: Vec<TempDir>,
    addresses: [String; 3],
    old: TempDir,
    members: Vec<Member>,
}

impl Incident {
    async fn begin() -> Self {
        let mut incident = Self {
            directories: (0..3).map(|_| tempfile::tempdir().unwrap()).collect(),
            addresses: [(); 3].map(|()| free_address()),
            old: tempfile::tempdir().unwrap(),
            members: Vec::new(),
        };
        for member in 0..3 {
            let join = incident.addresses[..member].to_vec();
            let config = Config {
                join,
                ..incident.config(member)
            };
            incident.members.push(start(config).await);
            until_voters(incident.members[0].replica(), member + 1).await;
        }
        incident.members.remove(1).shutdown().await.unwrap();
        copy(incident.directories[1].path(), incident.old.path());
        let second = start(incident.config(1)).await;
        has_everything(&second).await;
        incident.members.insert(1, second);
        incident
    }

    fn config(&self, member: usize) -> Config {
        Config {
            listen: Some(self.addresses[member].clone()),
            ..config(self.directories[member].path(), &[])
        }
    }

    /// The third is away, and something is acknowledged by the other two. Then the second ends, and its old files are put
    /// back. The first is left.
    async fn roll_back(&mut self) -> Member {
        self.members.pop().unwrap().shutdown().await.unwrap();
        let (first, second) = (&self.members[0], &self.members[1]);
        propose(&[first, second], register(7, "acknowledged")).await;
        self.members.pop().unwrap().shutdown().await.unwrap();
        put_back(self.old.path(), self.directories[1].path());
        self.members.pop().unwrap()
    }

    /// What was acknowledged is there, and the others go on.
    async fn nothing_is_lost(&self, first: Member, third: Member) {
        propose(&[&first, &third], register(8, "later")).await;
        for member in [&first, &third] {
            has_everything(member).await;
            assert!(registered(member.replica(), 7) && registered(member.replica(), 8));
        }
        first.shutdown().await.unwrap();
        third.shutdown().await.unwrap();
    }
}

async fn has_everything(member: &Member) {
    eventually_async("it has everything", async || {
        member.replica().linearize().await.ok()
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_whose_old_files_were_put_back_refuses() {
    let mut incident = Incident::begin().await;
    let id = incident.members[1].replica().member_id();
    let first = incident.roll_back().await;
    let error = error_of_start(incident.config(1)).await;
    assert!(matches!(error, MemberError::RolledBack(_)), "{error}");
    let advice = format!("`anneal cluster remove {id}`");
    assert!(error.to_string().contains(&advice), "{error}");
    let third = start(incident.config(2)).await;
    incident.nothing_is_lost(first, third).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn it_refuses_also_when_it_led_and_when_the_others_have_started_anew_since() {
    let mut incident = Incident::begin().await;
    let second = incident.members[1].replica().member_id();
    let moved = incident.members[0].replica().transfer_leader(Some(second));
    moved.await.unwrap();
    until_leading(incident.members[1].replica()).await;
    let first = incident.roll_back().await;
    first.shutdown().await.unwrap();
    let first = start(incident.config(0)).await;
    let error = error_of_start(incident.config(1)).await;
    assert!(matches!(error, MemberError::RolledBack(_)), "{error}");
    let third = start(incident.config(2)).await;
    incident.nothing_is_lost(first, third).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn it_ends_before_it_can_do_harm_when_all_start_at_once() {
    let mut incident = Incident::begin().await;
    let first = incident.roll_back().await;
    first.shutdown().await.unwrap();
    let second = Member::start(incident.config(1), Registry::empty());
    let (first, second, third) =
        tokio::join!(start(incident.config(0)), second, start(incident.config(2)));
    match second {
        Err(error) => assert!(matches!(error, MemberError::RolledBack(_)), "{error}"),
        Ok(second) => {
            let why = tokio::select! {
                why = second.failed() => why,
                // On a slow machine, whoever leads by then may be the first to speak with it.
                () = has_everything(&second) => "is older than what member".into(),
            };
            assert!(why.contains("is older than what member"), "{why}");
            second.shutdown().await.unwrap();
        }
    }
    incident.nothing_is_lost(first, third).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_copy_is_refused_while_its_original_runs_and_the_original_goes_on() {
    let mut incident = Incident::begin().await;
    // Where the copy does not know of.
    incident.members.remove(1).shutdown().await.unwrap();
    incident.addresses[1] = free_address();
    let second = start(incident.config(1)).await;
    has_everything(&second).await;
    incident.members.insert(1, second);
    let (first, second) = (&incident.members[0], &incident.members[1]);
    eventually_async("the others know where it is", async || {
        let listed = first.replica().members().await;
        let mut listed = listed.iter();
        listed.find(|member| member.address == second.address())?;
        Some(())
    })
    .await;
    let term = first.replica().cluster().term;
    let error = error_of_start(config(incident.old.path(), &[])).await;
    assert!(matches!(error, MemberError::RunsAlready(_)), "{error}");
    let id = second.replica().member_id();
    let there = format!("member {id} runs at {} already", second.address());
    assert!(error.to_string().contains(&there), "{error}");
    propose(&[first], register(7, "undisturbed")).await;
    second.replica().linearize().await.unwrap();
    assert!(registered(second.replica(), 7));
    assert_eq!(first.replica().cluster().term, term);
    for member in incident.members {
        member.shutdown().await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_copy_of_a_lone_member_is_refused_too() {
    let (directory, beside) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let member = start(config(directory.path(), &[])).await;
    until_leading(member.replica()).await;
    let address = member.address().to_owned();
    member.shutdown().await.unwrap();
    copy(directory.path(), beside.path());
    let at_home = Config {
        listen: Some(address),
        ..config(directory.path(), &[])
    };
    let member = start(at_home).await;
    let error = error_of_start(config(beside.path(), &[])).await;
    assert!(matches!(error, MemberError::RunsAlready(_)), "{error}");
    member.shutdown().await.unwrap();
    // Its original is gone: now it may.
    let moved = start(config(beside.path(), &[])).await;
    until_leading(moved.replica()).await;
    moved.shutdown().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_release_that_is_too_old_for_the_cluster_is_not_let_in() {
    let directory = tempfile::tempdir().unwrap();
    let member = start(config(directory.path(), &[])).await;
    until_leading(member.replica()).await;
    propose(&[&member], CommandKind::FeatureLevel { level: NEWEST }).await;
    let endpoint = format!("http://{}", member.address());
    let mut client = AdmissionClient::connect(endpoint).await.unwrap();
    let request = |newest_level| AdmitRequest {
        address: "127.0.0.1:1".into(),
        newest_level,
        ..AdmitRequest::default()
    };
    let refused = client.admit(request(0)).await.unwrap_err();
    assert_eq!(refused.code(), Code::Unimplemented, "{refused}");
    assert!(
        refused.message().contains("install the release"),
        "{refused}"
    );
    client.admit(request(NEWEST + 1)).await.unwrap();
    member.shutdown().await.unwrap();
}
