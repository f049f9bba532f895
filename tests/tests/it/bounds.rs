//! No ordinary request ends a member: what it has no room for is refused in words, and it goes on.

use std::{io::Read as _, net::TcpStream, path::Path, time::Instant};

use anneal_client::{Client, Error, StackName, Submission};
use anneal_tests::{Anneal, Cluster, Launch, MemberProcess, PATIENCE, eventually};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use tempfile::TempDir;

const TEMPLATE: &str = "heat_template_version: 2021-04-16
resources:
  one: {type: 'OS::Heat::Value', properties: {value: 1}}
";

/// Starts a member whose hard limit of open files is `files`.
fn start_with_file_limit(dir: &Path, files: usize) -> MemberProcess {
    MemberProcess::start(Launch {
        wrapper: vec!["prlimit".into(), format!("--nofile={}:{files}", files / 2)],
        ..Launch::new(dir.join("member"))
    })
}

fn open_files(member: &MemberProcess) -> usize {
    let open = std::fs::read_dir(format!("/proc/{}/fd", member.pid()));
    open.expect("the member is running").count()
}

/// Of this test, which holds the other ends of the connections.
fn raise_own_limit() {
    let Rlimit { maximum, .. } = getrlimit(Resource::Nofile);
    let raised = Rlimit {
        current: maximum,
        maximum,
    };
    setrlimit(Resource::Nofile, raised).expect("up to the hard limit it may be raised");
}

#[test]
fn a_thousand_idle_connections_leave_a_leader_that_answers() {
    const FILES: usize = 1_024;
    raise_own_limit();
    let dir = TempDir::with_prefix("anneal-test-").expect("a temporary directory");
    std::fs::write(dir.path().join("one.yaml"), TEMPLATE).expect("a template");
    let member = start_with_file_limit(dir.path(), FILES);
    let anneal = Anneal::against(member.address(), dir.path());
    eventually("it leads", PATIENCE, || {
        anneal.json(&["cluster", "members"])
    });

    let mut idle: Vec<TcpStream> = (0..1_000)
        .map(|_| TcpStream::connect(member.address()).expect("the system takes it in"))
        .collect();
    anneal.ok(&["stack", "create", "one", "-f", "one.yaml", "--wait"]);
    let open = open_files(&member);
    assert!(open < FILES / 2, "{open} files are open");
    // Those that made no way for others are closed because they say nothing.
    for line in &mut idle {
        line.set_read_timeout(Some(PATIENCE)).expect("a time");
        let mut heard = Vec::new();
        let ended = line.read_to_end(&mut heard);
        let waits = |error: &std::io::Error| error.kind() == std::io::ErrorKind::WouldBlock;
        assert!(!ended.as_ref().is_err_and(waits), "{ended:?}");
    }
    anneal.ok(&["stack", "delete", "one", "--wait"]);
}

#[test]
fn a_template_that_no_member_has_memory_for_is_refused_and_the_cluster_lives_on() {
    const TEXT_BYTES: usize = 500 << 20;
    let mut cluster = Cluster::start(3, &["--max-memory", "1.4GiB"]);
    let runtime = tokio::runtime::Runtime::new().expect("a runtime");
    let _entered = runtime.enter();
    let client = Client::connect(&cluster.endpoints()).expect("endpoints");
    // Nobody gets to read it: it need not be a template, and takes no memory here.
    let huge = Submission::up(StackName::new("huge"), "huge.yaml", vec![0; TEXT_BYTES]);
    let began = Instant::now();
    let refused = runtime
        .block_on(client.submit(&huge))
        .expect_err("too large");
    let Error::TooLarge(refusal) = &refused else {
        panic!("{refused:?}");
    };
    assert_eq!(refusal.reason, "no_memory", "{refusal}");
    // It says how large it is before it is sent.
    assert!(began.elapsed() < PATIENCE, "{:?}", began.elapsed());
    for member in &mut cluster.members {
        assert!(!member.has_ended(), "{}", member.log());
    }
    std::fs::write(cluster.dir().join("one.yaml"), TEMPLATE).expect("a template");
    cluster
        .anneal()
        .ok(&["stack", "create", "one", "-f", "one.yaml", "--wait"]);
}
