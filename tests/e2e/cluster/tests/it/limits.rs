//! Tests that a member survives resource exhaustion and rejects excess load with a clear error.

use std::{io::Read as _, net::TcpStream, path::Path, time::Instant};

use anneal_client::{Client, Error, StackName, Submission};
use anneal_test_harness::{Anneal, Cluster, Launch, MemberProcess, TEST_TIMEOUT, eventually};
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

/// Raises the open-file limit of the test process, which holds the client side of each connection.
fn raise_own_limit() {
    let Rlimit { maximum, .. } = getrlimit(Resource::Nofile);
    let raised = Rlimit {
        current: maximum,
        maximum,
    };
    setrlimit(Resource::Nofile, raised).expect("the soft limit can be raised to the hard limit");
}

#[test]
fn leader_stays_responsive_with_a_thousand_idle_connections() {
    const FILES: usize = 1_024;
    raise_own_limit();
    let dir = TempDir::with_prefix("anneal-test-").expect("a temporary directory");
    std::fs::write(dir.path().join("one.yaml"), TEMPLATE).expect("a template");
    let member = start_with_file_limit(dir.path(), FILES);
    let anneal = Anneal::against(member.address(), dir.path());
    eventually("the member becomes leader", TEST_TIMEOUT, || {
        anneal.json(&["cluster", "members"])
    });

    let mut idle: Vec<TcpStream> = (0..1_000)
        .map(|_| TcpStream::connect(member.address()).expect("the kernel accepts the connection"))
        .collect();
    anneal.ok(&["up", "one", "-f", "one.yaml"]);
    let open = open_files(&member);
    assert!(open < FILES / 2, "{open} files are open");
    // The member must eventually close every idle connection, either to make room for a new
    // connection or because of the idle timeout.
    for connection in &mut idle {
        connection
            .set_read_timeout(Some(TEST_TIMEOUT))
            .expect("the timeout can be set");
        let mut received = Vec::new();
        let result = connection.read_to_end(&mut received);
        let is_timeout = |error: &std::io::Error| error.kind() == std::io::ErrorKind::WouldBlock;
        assert!(!result.as_ref().is_err_and(is_timeout), "{result:?}");
    }
    anneal.ok(&["stack", "delete", "one", "--wait"]);
}

#[test]
fn oversized_template_is_rejected_and_cluster_survives() {
    const TEXT_BYTES: usize = 500 << 20;
    let mut cluster = Cluster::start(3, &["--max-memory", "1.4GiB"]);
    let runtime = tokio::runtime::Runtime::new().expect("a runtime");
    let _entered = runtime.enter();
    let client = Client::connect(&cluster.endpoints()).expect("endpoints");
    // The content is never parsed, so zeroes are enough. Untouched zero pages use no memory in the
    // test process.
    let huge = Submission::up(StackName::new("huge"), "huge.yaml", vec![0; TEXT_BYTES]);
    let started = Instant::now();
    let error = runtime
        .block_on(client.submit(&huge))
        .expect_err("too large");
    let Error::TooLarge(rejection) = &error else {
        panic!("{error:?}");
    };
    assert_eq!(rejection.reason, "no_memory", "{rejection}");
    // The member must reject the template quickly, without waiting for the upload. This is possible
    // because the client sends the template's size before its content.
    assert!(started.elapsed() < TEST_TIMEOUT, "{:?}", started.elapsed());
    for member in &mut cluster.members {
        assert!(!member.has_exited(), "{}", member.log());
    }
    std::fs::write(cluster.dir().join("one.yaml"), TEMPLATE).expect("a template");
    cluster.anneal().ok(&["up", "one", "-f", "one.yaml"]);
}
