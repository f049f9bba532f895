//! Tests that a submission cannot crash the cluster or block other namespaces.

use std::{fs, os::unix::fs::symlink, time::Duration};

use anneal_client::{
    Client, Error, RequestId, StackName, Submission, Text, chunks,
    v1::{self, stacks_client::StacksClient, text_part::Kind},
};
use anneal_test_harness::{Anneal, Cluster, MemberProcess, TEST_TIMEOUT, eventually};
use futures_util::{StreamExt as _, stream};
use rustix::process::Signal;
use serde_json::{Map, json};
use tempfile::TempDir;
use tokio::{runtime::Runtime, task::JoinHandle};

const SMALL: &str = "heat_template_version: 2021-04-16
resources:
  one: {type: 'OS::Heat::Value', properties: {value: 1}}
";
const CYCLE: &str = "heat_template_version: 2021-04-16
resources:
  a: {type: cycle.yaml}
  b: {type: cycle.yaml}
";
/// Flags that effectively remove the limit on template evaluation steps. The template from `slow`
/// then keeps compiling until it is cancelled.
const NO_STEP_LIMIT: [&str; 2] = ["--max-template-steps", "1000000000000"];
/// The threshold for considering a member idle, as `(duration, ticks)`. An idle member uses fewer
/// than `ticks` of CPU time during `duration`. A tick is 10 ms.
const WINDOW: (Duration, u64) = (Duration::from_millis(500), 10);

fn stack(namespace: &str, name: &str) -> StackName {
    StackName {
        namespace: namespace.to_owned(),
        name: name.to_owned(),
    }
}

/// Returns a submission that takes hours to compile.
fn slow(name: &str) -> Submission {
    let expression = "range(10000).select(range(10000).sum()).sum()";
    let value = json!({ "yaql": { "expression": expression, "data": 1 } });
    let resource = json!({ "type": "OS::Heat::Value", "properties": { "value": value } });
    let resources: Map<_, _> = (0..2_000)
        .map(|n| (format!("r{n}"), resource.clone()))
        .collect();
    let template = json!({ "heat_template_version": "2021-04-16", "resources": resources });
    Submission::up(stack("slow", name), "slow.json", template.to_string())
}

type Submitting = JoinHandle<Result<v1::SubmitReply, Error>>;

fn submit(runtime: &Runtime, endpoints: &str, submission: Submission) -> Submitting {
    let endpoints = endpoints.to_owned();
    runtime.spawn(async move { Client::connect(&endpoints)?.submit(&submission).await })
}

fn outcome(runtime: &Runtime, submitting: Submitting) -> Result<v1::SubmitReply, Error> {
    let result = runtime.block_on(async { tokio::time::timeout(TEST_TIMEOUT, submitting).await });
    result.expect("a response in time").expect("no panic")
}

fn wait_until_idle(member: &MemberProcess) {
    eventually("the member is idle", TEST_TIMEOUT, || {
        let before = member.cpu_ticks();
        std::thread::sleep(WINDOW.0);
        let used = member.cpu_ticks().unwrap() - before.unwrap();
        (used < WINDOW.1)
            .then_some(())
            .ok_or(format!("{used} ticks"))
    });
}

/// Waits until the member has used one more second of CPU time, which indicates that it is
/// compiling. An idle member takes much longer to use that much.
fn wait_until_compiling(member: &MemberProcess) {
    let before = member.cpu_ticks().unwrap();
    eventually("the member compiles", TEST_TIMEOUT, || {
        let used = member.cpu_ticks().unwrap() - before;
        (used > 100).then_some(()).ok_or(format!("{used} ticks"))
    });
}

#[test]
fn include_cycle_is_rejected_and_every_member_survives() {
    let mut cluster = Cluster::start(3, &["--max-memory", "1GiB"]);
    fs::write(cluster.dir().join("cycle.yaml"), CYCLE).unwrap();
    let anneal = cluster.anneal();
    for command in [
        &["up", "s", "-f", "cycle.yaml"][..],
        &["validate", "-f", "cycle.yaml"],
    ] {
        let result = anneal.run(command);
        let output = result.out + &result.err;
        assert_ne!(result.code, 0);
        assert!(
            output.contains("include cycle cycle.yaml → cycle.yaml"),
            "{output}"
        );
    }
    assert!(
        cluster
            .members
            .iter_mut()
            .all(|member| !member.has_exited())
    );
}

#[test]
fn include_cycle_through_symbolic_links_is_named() {
    let dir = TempDir::with_prefix("anneal-test-").unwrap();
    for link in ["x", "y"] {
        symlink(".", dir.path().join(link)).unwrap();
    }
    let one_link = CYCLE.replace("cycle.yaml", "x/cycle.yaml");
    let two_links = one_link.replacen("x/", "y/", 1);
    for template in [one_link, two_links] {
        fs::write(dir.path().join("cycle.yaml"), template).unwrap();
        let result = Anneal::in_dir(dir.path()).run(&["validate", "-f", "cycle.yaml"]);
        let output = result.out + &result.err;
        assert!(
            result.code != 0 && output.contains("include cycle"),
            "{output}"
        );
    }
}

#[test]
fn create_patch_preview_and_validate_share_the_step_limit() {
    let cluster = Cluster::start(1, &["--max-template-steps", "100000"]);
    Runtime::new().unwrap().block_on(async {
        let client = Client::connect(&cluster.endpoints()).unwrap();
        let small = Submission::up(stack("slow", "small"), "small.yaml", SMALL);
        client.submit(&small).await.unwrap();
        let up = slow("large");
        let mut patch: serde_json::Value = serde_json::from_slice(&up.document.data).unwrap();
        patch
            .as_object_mut()
            .unwrap()
            .remove("heat_template_version");
        let patch = Submission::patch(small.stack, "patch.json", patch.to_string());
        let reports = [
            client.submit(&up).await.unwrap_err().problems().to_vec(),
            client.submit(&patch).await.unwrap_err().problems().to_vec(),
            client.preview(&up).await.unwrap_err().problems().to_vec(),
            client.validate(&up).await.unwrap(),
        ];
        for problems in reports {
            assert!(
                problems[0].message.contains("more than 100000 steps"),
                "{problems:?}"
            );
        }
    });
}

const COUNTED: &str = "heat_template_version: 2021-04-16
resources:
  count: {type: 'OS::Heat::Value', properties: {value: 50}}
  group:
    type: OS::Heat::ResourceGroup
    properties: {count: {get_attr: [count, value]}, resource_def: {type: member.yaml}}
outputs:
  sum: {value: {yaql: {expression: 'range($.data * 2000).sum()', data: {get_attr: [count, value]}}}}
";
const COSTLY_MEMBER: &str = "heat_template_version: 2021-04-16
outputs:
  sum: {value: {yaql: {expression: 'range(20000).sum()', data: 1}}}
";

#[test]
fn expansion_by_the_leader_fails_the_group_when_it_exceeds_the_step_limit() {
    let cluster = Cluster::start(1, &["--max-template-steps", "100000"]);
    fs::write(cluster.dir().join("counted.yaml"), COUNTED).unwrap();
    fs::write(cluster.dir().join("member.yaml"), COSTLY_MEMBER).unwrap();
    let anneal = cluster.anneal();
    let result = anneal.run(&["up", "s", "-f", "counted.yaml"]);
    let output = result.out + &result.err;
    assert!(
        result.code != 0 && output.contains("more than 100000 steps"),
        "{output}"
    );
    // Check that an expensive stack output is still returned. The member evaluates such an output
    // on a separate thread instead of an async worker thread.
    let shown = anneal.json(&["stack", "show", "s"]).unwrap().to_string();
    assert!(shown.contains("4999950000"), "{shown}");
}

#[test]
fn slow_submissions_block_no_other_namespace_and_end_with_their_clients() {
    let cluster = Cluster::start(3, &NO_STEP_LIMIT);
    let leader = &cluster.members[cluster.leader()];
    let follower = &cluster.members[(cluster.leader() + 1) % 3];
    let runtime = Runtime::new().unwrap();
    let slow = [(leader, "a"), (follower, "b"), (follower, "c")]
        .map(|(member, name)| submit(&runtime, member.address(), slow(name)));
    wait_until_compiling(leader);
    let small = Submission::up(stack("other", "small"), "small.yaml", SMALL);
    outcome(&runtime, submit(&runtime, follower.address(), small)).unwrap();
    assert!(slow.iter().all(|submitting| !submitting.is_finished()));
    slow.iter().for_each(JoinHandle::abort);
    wait_until_idle(leader);
}

#[test]
fn stalled_uploads_block_no_other_namespace() {
    let cluster = Cluster::start(3, &["--max-memory", "1GiB"]);
    let follower = cluster.members[(cluster.leader() + 1) % 3].address();
    let runtime = Runtime::new().unwrap();
    let announced = Text::new("huge.yaml", vec![b' '; 130 << 20]);
    let (sent, started) = std::sync::mpsc::channel();
    let stalled: Vec<_> = (0..8)
        .map(|_| {
            let header = v1::SubmitHeader {
                request_id: RequestId::fresh().as_str().to_owned(),
                namespace: "slow".to_owned(),
                name: "huge".to_owned(),
                ..Default::default()
            };
            let sent = sent.clone();
            let stall = stream::once(async move {
                sent.send(()).unwrap();
                std::future::pending().await
            });
            let beginning = chunks(header, vec![(Kind::Template, announced.clone())]).take(3);
            let address = format!("http://{follower}");
            runtime.spawn(async move {
                let mut client = StacksClient::connect(address).await.unwrap();
                client.submit(beginning.chain(stall)).await
            })
        })
        .collect();
    for _ in &stalled {
        started
            .recv_timeout(TEST_TIMEOUT)
            .expect("an upload starts");
    }
    let padded = format!("{SMALL}#{}\n", " ".repeat(20 << 20));
    let other = Submission::up(stack("other", "padded"), "padded.yaml", padded);
    outcome(&runtime, submit(&runtime, follower, other)).unwrap();
    assert!(stalled.iter().all(|upload| !upload.is_finished()));
}

/// Starts three members and keeps the leader busy with a template that takes hours to compile.
/// Returns the cluster, the leader's index and the pending submission.
///
/// `offset` selects the member that receives the submission: 0 for the leader, 1 or 2 for a
/// follower. The client can fail over to the other members.
fn compiling_cluster(runtime: &Runtime, offset: usize) -> (Cluster, usize, Submitting) {
    let cluster = Cluster::start(3, &NO_STEP_LIMIT);
    let leader = cluster.leader();
    let first = cluster.members[(leader + offset) % 3].address();
    let submitting = submit(
        runtime,
        &format!("{first},{}", cluster.endpoints()),
        slow("a"),
    );
    wait_until_compiling(&cluster.members[leader]);
    (cluster, leader, submitting)
}

#[test]
fn submission_is_not_sent_again_after_the_leader_died_compiling_it() {
    let runtime = Runtime::new().unwrap();
    for offset in [0, 1] {
        let (mut cluster, leader, submitting) = compiling_cluster(&runtime, offset);
        cluster.members[leader].kill();
        let error = outcome(&runtime, submitting).unwrap_err();
        assert!(matches!(error, Error::OutcomeUnknown { .. }), "{error:?}");
        assert!(
            error.to_string().contains("was not sent to another"),
            "{error}"
        );
    }
}

#[test]
fn submission_is_sent_again_after_a_failure_that_it_cannot_have_caused() {
    let runtime = Runtime::new().unwrap();
    // `offset` is the member that receives the request, and `victim` is the member that gets
    // `signal` (0 is the leader, 1 is a follower). The first three cases stop or freeze the leader.
    // The last case kills the follower that forwarded the request.
    for (offset, victim, signal) in [
        (0, 0, Signal::TERM),
        (0, 0, Signal::STOP),
        (1, 0, Signal::STOP),
        (1, 1, Signal::KILL),
    ] {
        let (mut cluster, leader, submitting) = compiling_cluster(&runtime, offset);
        let victim = (leader + victim) % 3;
        cluster.members[victim].signal(signal);
        let survivors = [1, 2].map(|offset| &cluster.members[(victim + offset) % 3]);
        let ticks = || -> u64 { survivors.iter().filter_map(|it| it.cpu_ticks()).sum() };
        let before = ticks();
        eventually("a survivor compiles the submission", TEST_TIMEOUT, || {
            assert!(
                !submitting.is_finished(),
                "the client gave up after {signal:?}"
            );
            let used = ticks() - before;
            (used > 300).then_some(()).ok_or(format!("{used} ticks"))
        });
        submitting.abort();
    }
}
