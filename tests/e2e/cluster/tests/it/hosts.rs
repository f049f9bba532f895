//! Tests that host ids stay stable across releases and that cloned machines are detected.

use std::{fs, path::Path, process::Command};

use anneal_test_harness::{
    Anneal, Build, Launch, MemberProcess, TEST_TIMEOUT, binary, eventually, skip, write_executable,
};
use serde_json::Value;
use tempfile::TempDir;

const TEMPLATE: &str = "heat_template_version: 2021-04-16
resources:
  page: {type: 'Anneal::File', properties: {path: PATH, content: hello}}
";

/// A temporary directory that holds the data directories of several members.
struct Machine {
    dir: TempDir,
}

impl Machine {
    fn new() -> Self {
        let dir = TempDir::with_prefix("anneal-test-").expect("a temporary directory");
        Self { dir }
    }

    fn path(&self, name: &str) -> String {
        let path = self.dir.path().join(name);
        path.to_str().expect("a UTF-8 path").to_owned()
    }

    fn launch(&self, name: &str, join: &[&MemberProcess], flags: &[&str]) -> Launch {
        Launch {
            join: join.iter().map(|it| it.address().to_owned()).collect(),
            ..Launch::new(self.dir.path().join(name)).with_flags(flags)
        }
    }

    fn anneal(&self, member: &MemberProcess) -> Anneal {
        Anneal::against(member.address(), self.dir.path())
    }
}

/// Waits until `engines` engines are live, and returns their host ids in member order.
fn hosts(anneal: &Anneal, engines: usize) -> Vec<String> {
    eventually("the engines are registered", TEST_TIMEOUT, || {
        let listing = anneal.json(&["engine", "list"])?;
        let live = listing.as_array().into_iter().flatten();
        let live = live.filter(|engine| engine["lease"] == "live");
        let host = |engine: &Value| engine["host_id"].as_str().unwrap_or_default().to_owned();
        let hosts: Vec<String> = live.map(host).collect();
        if hosts.len() == engines {
            Ok(hosts)
        } else {
            Err(listing.to_string())
        }
    })
}

fn machine_id() -> Option<String> {
    let id = fs::read_to_string("/etc/machine-id").ok()?;
    Some(id.trim().to_owned()).filter(|id| !id.is_empty() && id != "uninitialized")
}

#[test]
fn machine_id_is_hidden_but_legacy_host_id_is_kept() {
    let Some(id) = machine_id() else {
        skip("needs a machine id in /etc/machine-id");
    };
    let machine = Machine::new();
    let fresh = MemberProcess::start(machine.launch("fresh", &[], &[]));
    let found = hosts(&machine.anneal(&fresh), 1);
    assert!(
        !found[0].contains(&id) && found[0].len() == id.len(),
        "{found:?}"
    );

    // Anneal's first release used the machine id itself as the host id, instead of deriving a
    // different value. Simulate such a member by passing the machine id as `--host-id`.
    let page = machine.path("page");
    fs::write(machine.path("one.yaml"), TEMPLATE.replace("PATH", &page)).expect("a template");
    let before = machine.launch("early", &[], &["--host-id", &id]);
    let mut legacy = MemberProcess::start(before.clone());
    let anneal = machine.anneal(&legacy);
    assert_eq!(hosts(&anneal, 1), [id.as_str()]);
    anneal.ok(&["up", "one", "-f", "one.yaml"]);
    legacy.terminate(TEST_TIMEOUT);
    legacy = MemberProcess::start(Launch {
        flags: Vec::new(),
        ..before
    });
    let next = MemberProcess::start(machine.launch("next", &[&legacy], &[]));
    assert_eq!(hosts(&anneal, 2), [id.as_str(), id.as_str()]);
    anneal.ok(&["stack", "check", "one", "--wait"]);
    anneal.ok(&["stack", "delete", "one", "--wait"]);
    assert!(
        !Path::new(&page).exists(),
        "the file must be deleted on its original host"
    );
    drop((legacy, next, fresh));
}

/// Returns a build that simulates a clone of this machine, with the same machine id but a different
/// boot id. Skips the test if it may not mount.
fn cloned_machine_build(machine: &Machine) -> Build {
    let (boot, wrapper) = (machine.path("boot_id"), machine.path("anneal-on-a-clone"));
    fs::write(&boot, "00000000-0000-4000-8000-000000000000\n").expect("a boot id");
    let boot_id = "/proc/sys/kernel/random/boot_id";
    let mount = format!("mount --make-rprivate / && mount --bind {boot} {boot_id}");
    let probe = Command::new("unshare")
        .args(["--mount", "sh", "-c", &mount])
        .output();
    if !probe.is_ok_and(|probe| probe.status.success()) {
        skip("needs `unshare` and the right to mount, to replace the boot id");
    }
    let run = format!("{mount} && exec {} \"$@\"", binary().display());
    let script = format!("#!/bin/sh\nexec unshare --mount sh -c '{run}' sh \"$@\"\n");
    write_executable(&wrapper, script);
    Build {
        binary: wrapper.into(),
        flags: Vec::new(),
    }
}

#[test]
fn cloned_machine_cannot_join_without_distinct_host_id() {
    let machine = Machine::new();
    let clone = cloned_machine_build(&machine);
    let first = MemberProcess::start(machine.launch("first", &[], &[]));
    let anneal = machine.anneal(&first);
    let known = hosts(&anneal, 1);
    // A second member on the same machine shares the host id.
    let second = MemberProcess::start(machine.launch("second", &[&first], &[]));
    assert_eq!(hosts(&anneal, 2), [known[0].as_str(), &known[0]]);

    let launch = machine.launch("clone", &[&first], &[]);
    let mut rejected = MemberProcess::start_with_build(clone.clone(), launch.clone(), "");
    let status = eventually("the clone exits", TEST_TIMEOUT, || {
        rejected.exit_status().ok_or_else(|| rejected.log())
    });
    let log = rejected.log();
    assert_eq!(status.code(), Some(1), "{log}");
    assert!(log.contains("--host-id"), "{log}");

    let named = Launch {
        flags: vec!["--host-id".to_owned(), "clone".to_owned()],
        ..launch
    };
    let named = MemberProcess::start_with_build(clone.clone(), named, "");
    assert!(hosts(&anneal, 3).contains(&"clone".to_owned()));
    drop(named);

    // If an existing member restarts on a cloned machine, it logs the host id conflict.
    let mut moved = second;
    moved.terminate(TEST_TIMEOUT);
    moved.restart_with_build(clone);
    eventually("the member logs the host id conflict", TEST_TIMEOUT, || {
        let log = moved.log();
        let is_logged = log.contains("different machines with the same host id");
        is_logged.then_some(()).ok_or(log)
    });
}
