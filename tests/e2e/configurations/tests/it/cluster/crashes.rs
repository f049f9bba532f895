//! Tests for applies on a cluster when a member or the CLI is killed with `SIGKILL`, and for
//! applies that run concurrently.

use std::fs;
use std::process::Child;

use anneal_test_configurations::{Project, ROOT};
use anneal_test_support::{TEST_TIMEOUT, eventually};

use super::{Cluster, MEMBERS};
use crate::transient::contains;

/// A chain of three resources with two calls that a test can stall. Each call blocks while the file
/// in its `while_file` exists. The create of `b` blocks after creating the object, and the delete
/// of `a` blocks before deleting the object.
const SOURCE: &str = r#"
resource "rehearsal_thing" "a" {
  name       = "a"
  place      = local.place
  fault      = "wait@delete"
  while_file = "@GATES@/delete b"
}

resource "rehearsal_thing" "b" {
  name       = "b"
  place      = local.place
  refs       = [rehearsal_thing.a.id]
  fault      = "hang@create"
  while_file = "@GATES@/create b"
}

resource "rehearsal_thing" "c" {
  name  = "c"
  place = local.place
  refs  = [rehearsal_thing.b.id]
}

locals {
  place = "east"
}
"#;

const CREATES: [&str; 3] = ["create a", "create b", "create c"];
/// The changes that the cloud should record when Anneal loses the response to `create b`, and an
/// operator resolves the object as present.
///
/// The cloud does not store all arguments of `b`, so the resolved object differs from the
/// configuration. Anneal corrects the difference with `update b`.
const ADOPTION: [&str; 4] = ["create a", "create b", "update b", "create c"];
const DELETES: [&str; 3] = ["delete c", "delete b", "delete a"];

fn project() -> Project {
    let project = Project::new("").with_provider();
    let gates = project.path("../gates").display().to_string();
    project.write("main.tf", &SOURCE.replace("@GATES@", &gates));
    project
}

/// A running CLI command that is blocked in a provider call. The call blocks once the cloud has
/// seen a given change, such as `create b`, and resumes when the `gate` file is removed.
struct Stalled {
    command: Option<Child>,
    gate: String,
    changes: Vec<String>,
}

impl Stalled {
    fn start(cluster: &Cluster, verb: &str, change: &str) -> Self {
        let gate = format!("../gates/{change}");
        cluster.project.write(&gate, "");
        let command = Some(cluster.spawn(&[verb, "--yes"]));
        let mut changes = Vec::new();
        eventually(change, TEST_TIMEOUT, || {
            changes.extend(cluster.project.cloud.take_changes());
            let is_reached = changes.iter().any(|it| it == change);
            is_reached.then_some(()).ok_or(format!("{changes:?}"))
        });
        Self {
            command,
            gate,
            changes,
        }
    }

    fn kill_command(&mut self) {
        let mut command = self.command.take().unwrap();
        command.kill().unwrap();
        command.wait().unwrap();
    }

    /// Unblocks the stalled provider call, and waits for the CLI command and the cluster to finish.
    /// Returns all changes that the fake cloud recorded.
    fn finish(mut self, cluster: &Cluster) -> Vec<String> {
        fs::remove_file(cluster.project.path(&self.gate)).unwrap();
        if let Some(command) = self.command {
            let output = command.wait_with_output().unwrap();
            assert!(output.status.success(), "{output:#?}");
        }
        cluster.wait_until_idle();
        self.changes.extend(cluster.project.cloud.take_changes());
        self.changes
    }
}

/// Runs a replacement and a destroy, and calls `crash` while the replacement is blocked in a create
/// and the destroy in a delete. Asserts that the cloud sees every change exactly once.
fn crash_in_each_phase(crash: impl Fn(&mut Cluster, &mut Stalled, &str)) {
    let mut cluster = Cluster::start(project());
    let run = |cluster: &mut Cluster, verb: &str, change: &str| {
        let mut stalled = Stalled::start(cluster, verb, change);
        crash(cluster, &mut stalled, verb);
        stalled.finish(cluster)
    };
    cluster.anneal().ok(&["apply", "--yes"]);
    assert_eq!(cluster.project.cloud.take_changes(), CREATES);

    cluster.project.edit("east", "west");
    let changes = run(&mut cluster, "apply", "create b");
    assert_eq!(changes, [DELETES, CREATES].concat());
    let cloud = &cluster.project.cloud;
    assert_eq!(cloud.object("c")["refs"][0], cloud.object("b")["id"]);
    cluster.assert_no_changes();

    assert_eq!(run(&mut cluster, "destroy", "delete b"), DELETES);
    assert_eq!(cluster.project.cloud.names(), [""; 0]);
}

#[test]
fn killing_the_leader_repeats_no_change() {
    crash_in_each_phase(|cluster, _, _| {
        let leader = (cluster.executor() + 1) % MEMBERS;
        cluster.make_leader(leader);
        cluster.kill(leader);
        cluster.restart(leader);
    });
}

#[test]
fn killing_the_executing_member_repeats_no_change() {
    crash_in_each_phase(|cluster, stalled, verb| {
        let executor = cluster.executor();
        let is_leader_too = verb == "destroy";
        cluster.make_leader((executor + usize::from(!is_leader_too)) % MEMBERS);
        cluster.kill(executor);
        // Kill the CLI command, which would fail while the host has no engine. The cluster must
        // finish the change by itself once the member has restarted.
        stalled.kill_command();
        cluster.restart(executor);
    });
}

#[test]
fn killing_the_command_and_running_it_again_repeats_no_change() {
    crash_in_each_phase(|cluster, stalled, verb| {
        stalled.kill_command();
        cluster.submit(verb);
    });
}

/// Starts an apply, and permanently removes the executing host while it is creating the resource
/// `b`. Returns the changes that the fake cloud has recorded so far, such as `create a`.
fn lose_host_during_create(cluster: &mut Cluster) -> Vec<String> {
    let mut stalled = Stalled::start(cluster, "apply", "create b");
    stalled.kill_command();
    let executor = cluster.executor();
    cluster.kill(executor);
    fs::remove_file(cluster.project.path(&stalled.gate)).unwrap();
    cluster.remove(executor);
    stalled.changes
}

/// The changes that the cloud should record when the object of the lost `create b` is tainted.
const REPLACEMENT: [&str; 5] = ["create a", "create b", "delete b", "create b", "create c"];

#[test]
fn object_of_a_lost_host_is_tainted_and_replaced_by_the_next_apply() {
    let mut cluster = Cluster::start(project());
    let mut changes = lose_host_during_create(&mut cluster);
    // A new plan would race with the probe, and could not show the replacement.
    eventually("the object is tainted", TEST_TIMEOUT, || {
        let shown = cluster.anneal().run(&["stack", "explain", ROOT]).out;
        shown.contains("tainted").then_some(()).ok_or(shown)
    });
    assert_eq!(cluster.project.cloud.take_changes(), [""; 0]);
    cluster.anneal().ok(&["apply", "--yes"]);
    changes.extend(cluster.project.cloud.take_changes());
    assert_eq!(changes, REPLACEMENT);
    cluster.assert_no_changes();
}

#[test]
fn object_that_cannot_be_found_is_not_created_again() {
    let project = project();
    project.install_provider("1.0.0", "REHEARSAL_IDENTITY=none");
    let mut cluster = Cluster::start(project);
    let mut changes = lose_host_during_create(&mut cluster);
    let held = cluster.anneal().run(&["apply", "--yes"]);
    assert_ne!(held.code, 0, "{held:#?}");
    assert!(held.err.contains("anneal stack resolve"), "{held:#?}");
    assert_eq!(cluster.project.cloud.names(), ["a", "b"]);
    let warnings = cluster.anneal().ok(&["plan"]).err;
    assert!(
        warnings.contains("so an apply does not create"),
        "{warnings}"
    );

    let object = cluster.project.cloud.object("b");
    let present = format!("--present={}", object["id"].as_str().unwrap());
    let anneal = cluster.anneal();
    // Without the pause, an engine could read the object before the plan starts.
    anneal.ok(&["stack", "pause", ROOT]);
    anneal.ok(&["resource", "resolve", ROOT, "rehearsal_thing.b", &present]);
    let warnings = anneal.ok(&["plan"]).err;
    assert!(warnings.contains("resolved as present"), "{warnings}");
    anneal.ok(&["stack", "resume", ROOT]);
    // The engine on the lost host may have been assigned the creates of `b` and `c` together. In
    // that case Anneal does not know whether `c` exists either, and the apply fails. Tell Anneal
    // that `c` does not exist.
    if anneal.run(&["apply", "--yes"]).code != 0 {
        anneal.ok(&["resource", "resolve", ROOT, "rehearsal_thing.c", "--absent"]);
    }
    anneal.ok(&["apply", "--yes"]);
    changes.extend(cluster.project.cloud.take_changes());
    assert_eq!(changes, ADOPTION);
}

#[test]
fn saved_plan_survives_the_leader_and_applies_once() {
    let mut cluster = Cluster::start(project());
    cluster.make_leader(0);
    cluster.through(1).ok(&["plan", "-out=saved"]);
    cluster.kill(0);
    cluster.through(1).ok(&["apply", "--yes", "saved"]);
    let again = cluster.through(2).run(&["apply", "--yes", "saved"]);
    assert!(again.err.contains("stale"), "{again:#?}");
    assert_eq!(cluster.project.cloud.take_changes(), CREATES);
}

#[test]
fn concurrent_applies_create_each_object_once() {
    let cluster = Cluster::start(project());
    let applies = [0, 1, 2].map(|member| {
        let mut command = cluster.through(member).command(&["apply", "--yes"]);
        std::thread::spawn(move || command.output().unwrap())
    });
    for apply in applies {
        let output = apply.join().unwrap();
        assert!(output.status.success(), "{output:#?}");
    }
    assert_eq!(cluster.project.cloud.take_changes(), CREATES);
}

/// Two resources share a password. The ephemeral resource yields the contents of `../login`.
const SHARED_PASSWORD: &str = r#"
variable "suffix" { ephemeral = true }
ephemeral "rehearsal_login" "shared" { file = "@TOP@/login" }
locals { password = "${ephemeral.rehearsal_login.shared.token}${var.suffix}" }

resource "rehearsal_thing" "a" {
  name       = "a"
  password   = local.password
  fault      = "hang@create"
  while_file = "@TOP@/gates/create a"
}

resource "rehearsal_thing" "b" {
  name     = "b"
  password = local.password
  refs     = [rehearsal_thing.a.id]
}

output "lengths" { value = [rehearsal_thing.a.password_length, rehearsal_thing.b.password_length] }
"#;

#[test]
fn ephemeral_password_survives_the_planning_member_and_a_rolling_restart() {
    let project = Project::new("").with_provider();
    let top = project.path("../").display().to_string();
    project.write("main.tf", &SHARED_PASSWORD.replace("@TOP@", &top));
    project.write("terraform.tfvars", "suffix = \"hunter2\"");
    project.write("../login", "swordfish");
    project.write("../mode", "keep_password");
    // A member is the parent of the plugins that plan and evaluate.
    let variables = format!("REHEARSAL_LOGIN=1 REHEARSAL_CALLS='{top}/calls-'$PPID");
    project.install_provider("1.0.0", &variables);
    let mut cluster = Cluster::start(project);

    let mut stalled = Stalled::start(&cluster, "apply", "create a");
    cluster.anneal().ok(&["stack", "pause", ROOT]);
    stalled.kill_command();
    fs::remove_file(cluster.project.path(&stalled.gate)).unwrap();
    cluster.wait_for(["engine", "list"], |engines| {
        (engines.iter().all(|it| it["in_flight"] == 0)).then_some(())
    });
    cluster
        .project
        .write("../login", "a later, longer password");
    let planner = cluster.members.iter().position(|member| {
        let calls = cluster.project.path(&format!("../calls-{}", member.pid()));
        contains(&calls, "OpenEphemeralResource")
    });
    let planner = planner.unwrap();

    // `restart` kills a member that is still running.
    cluster.restart(planner);
    for member in (0..MEMBERS).filter(|member| *member != planner) {
        cluster.members[member].terminate(TEST_TIMEOUT);
        cluster.restart(member);
    }
    cluster.kill(planner);
    cluster.anneal().run(&["stack", "resume", ROOT]);
    cluster.wait_until_idle();

    let length = format!("login:{top}/login:swordfishhunter2").len();
    let lengths = cluster.anneal().ok(&["output", "-json", "lengths"]).out;
    let lengths: Vec<usize> = serde_json::from_str(&lengths).unwrap();
    assert_eq!(lengths, [length, length]);
    for member in 0..MEMBERS {
        let places = [
            format!("../member-{member}"),
            format!("../member-{member}.log"),
            format!("../host-{member}"),
        ];
        for path in places.map(|place| cluster.project.path(&place)) {
            let has_secret = contains(&path, "swordfish") || contains(&path, "hunter2");
            assert!(!has_secret, "{}", path.display());
        }
    }
}
