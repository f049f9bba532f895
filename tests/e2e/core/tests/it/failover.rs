//! Kills members of a three-member cluster with `SIGKILL` during convergence.
//!
//! The stack must still converge without creating any object twice. The resources' commands write a
//! journal that the tests check.

use std::{
    fs,
    process::Stdio,
    time::{Duration, SystemTime, UNIX_EPOCH},
};

use anneal_client::{Read, StackName};
use anneal_test_harness::{
    Cluster, CommandOutput, Daemon, Objects, TEST_TIMEOUT, Variables, eventually,
};
use anneal_test_support::isolated_command;
use serde_json::{Map, json};

/// Depth and width of the stack, large enough that every member has actions in flight when a member
/// is killed.
const LAYERS: usize = 4;
const WIDTH: usize = 12;

/// Extra command-line flags for the members. None are needed: the default timeouts are short enough
/// for tests, and long enough for a busy machine.
const FLAGS: [&str; 0] = [];

fn start() -> (Cluster, Objects) {
    with_template(Cluster::start(3, &FLAGS))
}

fn with_template(cluster: Cluster) -> (Cluster, Objects) {
    let objects = Objects::new_in(cluster.dir());
    fs::write(
        cluster.dir().join("stack.yaml"),
        objects.template(LAYERS, WIDTH, 0.3),
    )
    .expect("a template");
    // However late the test kills a member, the stack must still be unfinished.
    objects.hold(LAYERS - 1);
    (cluster, objects)
}

fn wait_until_in_flight(objects: &Objects) {
    eventually(
        "the first objects are created",
        TEST_TIMEOUT,
        || match objects.create_counts().len() {
            created if created >= WIDTH / 2 => Ok(()),
            created => Err(format!("{created} created")),
        },
    );
}

fn assert_converges_without_duplicates(cluster: &Cluster, objects: &Objects) {
    let anneal = cluster.anneal();
    let status = eventually("the stack converges", TEST_TIMEOUT, || {
        let stack = anneal.json(&["stack", "show", "work"])?;
        if stack["status"] == "converged" {
            Ok(stack)
        } else {
            Err(stack.to_string())
        }
    });
    assert_eq!(status["counts"]["settled"], LAYERS * WIDTH);
    assert_eq!(objects.present().len(), LAYERS * WIDTH);
    let created = objects.create_counts();
    assert!(
        created.values().all(|&times| times == 1),
        "created more than once: {created:?}"
    );
    for n in 0..WIDTH {
        let names = (0..LAYERS).map(|layer| format!("o{layer}_{n}"));
        let created: Vec<_> = names.map(|name| objects.created_at(&name)).collect();
        assert!(
            created.is_sorted(),
            "an object was created before its dependency: column {n} at {created:?}"
        );
    }
}

fn assert_deletion_leaves_nothing(cluster: &Cluster, objects: &Objects) {
    cluster
        .anneal()
        .ok(&["stack", "delete", "work", "--wait=90s"]);
    assert_eq!(objects.present(), Vec::<String>::new());
}

#[test]
fn converges_after_follower_is_killed() {
    let (mut cluster, objects) = start();
    let leader = cluster.leader();
    let follower = (0..3).find(|&n| n != leader).expect("two members follow");
    cluster.anneal().submit(&["work", "-f", "stack.yaml"]);
    wait_until_in_flight(&objects);
    cluster.members[follower].kill();
    objects.release(LAYERS - 1);
    assert_converges_without_duplicates(&cluster, &objects);
    cluster.members[follower].restart();
    assert_deletion_leaves_nothing(&cluster, &objects);
}

/// Starts `client/examples/apply.rs` with TLS and a token. The member `first` is the first
/// endpoint, so the example connects to that member.
fn start_client_example(cluster: &Cluster, first: usize) -> Daemon {
    let create_token = ["token", "create", "example", "--role", "operator"];
    let token = cluster.anneal().ok(&create_token).out;
    let endpoints = [0, 1, 2].map(|n| cluster.members[(first + n) % 3].address());
    let mut command = isolated_command(env!("CARGO_BIN_EXE_client-example"));
    command
        .args([&endpoints.join(","), "work", "stack.yaml"])
        .envs(cluster.credentials().expect("TLS is enabled").variables())
        .env("ANNEAL_TOKEN", token.trim())
        .current_dir(cluster.dir());
    Daemon::spawn(&command, &cluster.dir().join("example.log"))
}

/// Returns the stored events of the stack, formatted as the example prints them.
fn events_before_convergence(cluster: &Cluster) -> Vec<String> {
    let runtime = tokio::runtime::Runtime::new().expect("a runtime");
    let events = runtime.block_on(async {
        let client = cluster.connector().client(TEST_TIMEOUT).expect("a client");
        let stack = StackName::new("work");
        let events = client.list_events(&stack, None, Read::default());
        events.all().await.expect("the stack has events")
    });
    events
        .iter()
        .take_while(|event| event.kind != "converged")
        .map(|event| format!("{} {}", event.kind, event.resource))
        .collect()
}

#[test]
fn client_example_sees_the_stack_converge_after_leader_is_killed() {
    let (mut cluster, objects) = with_template(Cluster::start_secure(Variables::new(), 3, &FLAGS));
    let leader = cluster.leader();
    let mut example = start_client_example(&cluster, leader);
    eventually("the example reports progress", TEST_TIMEOUT, || {
        let log = example.log();
        log.contains("\ncreated ").then_some(()).ok_or(log)
    });
    cluster.members[leader].kill();
    objects.release(LAYERS - 1);

    let status = eventually("the example exits", TEST_TIMEOUT, || {
        example.exit_status().ok_or_else(|| example.log())
    });
    let log = example.log();
    assert!(status.success(), "{log}");
    assert!(log.ends_with("\nstack work is converged\n"), "{log}");
    let lines: Vec<_> = log.lines().collect();
    let (plan, watched) = lines.split_at(LAYERS * WIDTH);
    assert!(plan.iter().all(|line| line.starts_with("create ")), "{log}");
    let stored = events_before_convergence(&cluster);
    assert!(stored.len() > LAYERS * WIDTH, "{stored:?}");
    let watched: Vec<_> = watched.iter().copied().take(stored.len()).collect();
    assert_eq!(watched, stored, "the watch lost or repeated an event");
    assert_converges_without_duplicates(&cluster, &objects);
    cluster.members[leader].restart();
    assert_deletion_leaves_nothing(&cluster, &objects);
}

#[test]
fn converges_after_all_members_are_killed() {
    let (mut cluster, objects) = start();
    cluster.anneal().submit(&["work", "-f", "stack.yaml"]);
    wait_until_in_flight(&objects);
    for member in &mut cluster.members {
        member.kill();
    }
    objects.release(LAYERS - 1);
    for member in &mut cluster.members {
        member.restart();
    }
    assert_converges_without_duplicates(&cluster, &objects);
    assert_deletion_leaves_nothing(&cluster, &objects);
}

/// Number of resources in the large stack. A change of this size does not fit in one log entry, and
/// is written in twenty parts.
const LARGE_STACK_SIZE: usize = 10_000;

/// Returns the index of the last applied entry of whichever member responds.
fn applied_index(cluster: &Cluster) -> Result<u64, String> {
    let status = cluster.anneal().json(&["cluster", "status"])?;
    let end = status["applied_index"].as_u64();
    end.ok_or_else(|| status.to_string())
}

/// Starts a cluster whose leader applies entries slowly. A leader proposes further parts of a
/// change only after it has applied earlier parts, so staging takes seconds.
fn start_with_slow_leader() -> Cluster {
    let mut cluster = Cluster::start(1, &FLAGS);
    cluster.members[0].restart_with_failpoints("apply_begins=return(sleep 300)");
    cluster.wait_for_voters(1);
    cluster.add(&FLAGS);
    cluster.add(&FLAGS);
    cluster.wait_for_voters(3);
    cluster
}

/// Returns when a leader proposed the entry that created the stack.
fn creation_time(cluster: &Cluster, name: &str) -> SystemTime {
    let runtime = tokio::runtime::Runtime::new().expect("a runtime");
    let stack = runtime.block_on(async {
        let client = cluster.connector().client(TEST_TIMEOUT).expect("a client");
        let name = StackName::new(name);
        let shown = client.show_stack(&name, Read::default()).await;
        shown.expect("the stack exists")
    });
    UNIX_EPOCH + Duration::from_millis(stack.created_ms)
}

#[test]
fn staged_change_survives_leader_kill() {
    // On a busy machine, the kill can come too late.
    assert!(
        (0..3).any(|_| kill_leader_while_staging()),
        "the change was committed before the kill in every attempt"
    );
}

/// Kills the leader once it has staged parts of a large change, and asserts that the stack
/// converges. Returns whether the kill preceded the entry that commits the change.
fn kill_leader_while_staging() -> bool {
    let mut cluster = start_with_slow_leader();
    let value = |n: usize| json!({"type": "OS::Heat::Value", "properties": {"value": n}});
    let resources: Map<_, _> = (0..LARGE_STACK_SIZE)
        .map(|n| (format!("r{n}"), value(n)))
        .collect();
    let template = json!({"heat_template_version": "2021-04-16", "resources": resources});
    fs::write(cluster.dir().join("large.json"), template.to_string()).expect("a template");
    let anneal = cluster.anneal();
    // The test measures the progress of the large submission by counting log entries. Engine
    // registrations also append entries and would distort the count, so wait for them to finish
    // first.
    eventually("all engines are registered", TEST_TIMEOUT, || {
        let engines = anneal.json(&["engine", "list"])?;
        let all = engines.as_array().into_iter().flatten();
        let is_complete = all.filter(|engine| engine["lease"] == "live").count() == 3;
        is_complete.then_some(()).ok_or_else(|| engines.to_string())
    });
    let leader = cluster.leader();
    let before = applied_index(&cluster).expect("the members answer");
    let mut create = anneal.submit_command(&["large", "-f", "large.json"]);
    let create = create
        .stdout(Stdio::null())
        .stderr(Stdio::piped())
        .spawn()
        .expect("the binary starts");
    eventually(
        "some parts are committed",
        TEST_TIMEOUT,
        || match applied_index(&cluster)? {
            end if end > before + 2 => Ok(()),
            end => Err(format!("at {end} after {before}")),
        },
    );
    cluster.members[leader].kill();
    let killed = SystemTime::now();
    let output = CommandOutput::from(create.wait_with_output().expect("the process exits"));
    assert!(output.is_committed(), "{output:?}");
    eventually("the stack converges", TEST_TIMEOUT, || {
        let stack = anneal.json(&["stack", "show", "large"])?;
        let converged =
            stack["status"] == "converged" && stack["counts"]["settled"] == LARGE_STACK_SIZE;
        converged.then_some(()).ok_or_else(|| stack.to_string())
    });
    creation_time(&cluster, "large") > killed
}

/// Template that converges only after its wait condition handle is signalled and the hook on the
/// dependent resource is cleared.
const WAITING: &str = "heat_template_version: 2021-04-16
resources:
  handle: { type: OS::Heat::WaitConditionHandle }
  wait: { type: OS::Heat::WaitCondition, properties: { handle: { get_resource: handle }, timeout: 3600 } }
  app: { type: OS::Heat::Value, properties: { value: { get_attr: [wait, data] } } }
outputs: { message: { value: { get_attr: [app, value] } } }
";

#[test]
fn pending_signal_and_hook_survive_full_restart() {
    let mut cluster = Cluster::start(3, &FLAGS);
    fs::write(cluster.dir().join("wait.yaml"), WAITING).expect("a template");
    let hooks = "resource_registry: { resources: { app: { hooks: pre-create } } }";
    fs::write(cluster.dir().join("hooks.yaml"), hooks).expect("an environment");
    let anneal = cluster.anneal();
    anneal.submit(&["web", "-f", "wait.yaml", "-e", "hooks.yaml"]);
    let wait_for_reason = |resource: &str, reason: &str| {
        eventually(reason, TEST_TIMEOUT, || {
            let shown = anneal.json(&["resource", "show", "web", resource])?;
            let has_reason = shown["reason"]
                .as_str()
                .is_some_and(|it| it.contains(reason));
            has_reason.then_some(()).ok_or_else(|| shown.to_string())
        });
    };
    wait_for_reason("wait", "waiting for a signal");
    let leader = cluster.leader();
    cluster.members[leader].kill();
    let signal = [
        "resource",
        "signal",
        "web",
        "handle",
        "--data",
        "{\"data\": 1}",
    ];
    eventually("the signal is accepted", TEST_TIMEOUT, || {
        anneal.json(&signal)
    });
    wait_for_reason("app", "hook to be cleared");
    cluster.members[leader].restart();
    for member in &mut cluster.members {
        member.kill();
    }
    for member in &mut cluster.members {
        member.restart();
    }
    wait_for_reason("app", "hook to be cleared");
    anneal.ok(&[
        "resource",
        "clear-hook",
        "web",
        "app",
        "pre-create",
        "--wait=60s",
    ]);
    let shown = anneal
        .json(&["stack", "show", "web"])
        .expect("the stack exists");
    assert!(
        shown["outputs"]["message"].to_string().contains(":1"),
        "{shown}"
    );
}
