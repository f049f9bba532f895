//! Which machine a member is on: what a cluster has called a machine stays, and clones are told apart.

use std::{fs, path::Path, process::Command};

use anneal_tests::{
    Anneal, Build, Launch, MemberProcess, PATIENCE, binary, eventually, write_executable,
};
use serde_json::Value;
use tempfile::TempDir;

const TEMPLATE: &str = "heat_template_version: 2021-04-16
resources:
  page: {type: 'Anneal::File', properties: {path: PATH, content: hello}}
";

/// Members below one directory.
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
        path.to_str().expect("its name is plain").to_owned()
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

/// The hosts of all engines, by member, once there are so many.
fn hosts(anneal: &Anneal, engines: usize) -> Vec<String> {
    eventually("the engines are registered", PATIENCE, || {
        let listing = anneal.json(&["engine", "list"])?;
        let live = listing.as_array().into_iter().flatten();
        let live = live.filter(|engine| engine["lease"] == "live");
        let host = |engine: &Value| engine["host_id"].as_str().unwrap_or_default().to_owned();
        let hosts: Vec<String> = live.map(host).collect();
        match hosts.len() == engines {
            true => Ok(hosts),
            false => Err(listing.to_string()),
        }
    })
}

fn machine_id() -> Option<String> {
    let id = fs::read_to_string("/etc/machine-id").ok()?;
    Some(id.trim().to_owned()).filter(|id| !id.is_empty() && id != "uninitialized")
}

#[test]
fn a_machine_id_is_not_shown_and_a_host_that_was_known_by_it_stays_the_same() {
    let Some(id) = machine_id() else {
        eprintln!("this machine has no id");
        return;
    };
    let machine = Machine::new();
    let fresh = MemberProcess::start(machine.launch("fresh", &[], &[]));
    let found = hosts(&machine.anneal(&fresh), 1);
    assert!(
        !found[0].contains(&id) && found[0].len() == id.len(),
        "{found:?}"
    );

    // The first release called a machine by its bare id.
    let page = machine.path("page");
    fs::write(machine.path("one.yaml"), TEMPLATE.replace("PATH", &page)).expect("a template");
    let before = machine.launch("early", &[], &["--host-id", &id]);
    let mut early = MemberProcess::start(before.clone());
    let anneal = machine.anneal(&early);
    assert_eq!(hosts(&anneal, 1), [id.as_str()]);
    anneal.ok(&["stack", "create", "one", "-f", "one.yaml", "--wait"]);
    early.terminate(PATIENCE);
    early = MemberProcess::start(Launch {
        flags: Vec::new(),
        ..before
    });
    let next = MemberProcess::start(machine.launch("next", &[&early], &[]));
    assert_eq!(hosts(&anneal, 2), [id.as_str(), id.as_str()]);
    anneal.ok(&["stack", "check", "one", "--wait"]);
    anneal.ok(&["stack", "delete", "one", "--wait"]);
    assert!(!Path::new(&page).exists(), "it was found where it was made");
    drop((early, next, fresh));
}

/// The binary as it would run on a clone of this machine: with the same id, and another boot.
fn on_a_clone(machine: &Machine) -> Result<Build, String> {
    let (boot, program) = (machine.path("boot_id"), machine.path("anneal-on-a-clone"));
    fs::write(&boot, "00000000-0000-4000-8000-000000000000\n").map_err(|it| it.to_string())?;
    let boot_id = "/proc/sys/kernel/random/boot_id";
    let mount = format!("mount --make-rprivate / && mount --bind {boot} {boot_id}");
    let run = format!("{mount} && exec {} \"$@\"", binary().display());
    let script = format!("#!/bin/sh\nexec unshare --mount sh -c '{run}' sh \"$@\"\n");
    write_executable(&program, script);
    let tried = Command::new(&program).arg("--version").output();
    let tried = tried.map_err(|it| it.to_string())?;
    match tried.status.success() {
        true => Ok(Build {
            binary: program.into(),
            flags: Vec::new(),
        }),
        false => Err(String::from_utf8_lossy(&tried.stderr).into_owned()),
    }
}

#[test]
fn a_clone_of_a_machine_is_not_let_in_before_it_has_a_name_of_its_own() {
    let machine = Machine::new();
    let clone = match on_a_clone(&machine) {
        Ok(clone) => clone,
        Err(why) => return eprintln!("needs root, to mount: {why}"),
    };
    let first = MemberProcess::start(machine.launch("first", &[], &[]));
    let anneal = machine.anneal(&first);
    let known = hosts(&anneal, 1);
    // Another member on the same machine is on the same host.
    let second = MemberProcess::start(machine.launch("second", &[&first], &[]));
    assert_eq!(hosts(&anneal, 2), [known[0].as_str(), &known[0]]);

    let launch = machine.launch("clone", &[&first], &[]);
    let mut refused = MemberProcess::start_as(clone.clone(), launch.clone(), "");
    let ended = eventually("the clone ends", PATIENCE, || {
        refused.ended_with().ok_or_else(|| refused.log())
    });
    let log = refused.log();
    assert_eq!(ended.code(), Some(1), "{log}");
    assert!(log.contains("--host-id"), "{log}");

    let named = Launch {
        flags: vec!["--host-id".to_owned(), "clone".to_owned()],
        ..launch
    };
    let named = MemberProcess::start_as(clone.clone(), named, "");
    assert!(hosts(&anneal, 3).contains(&"clone".to_owned()));
    drop(named);

    // One that was in before it was cloned is told of.
    let mut moved = second;
    moved.terminate(PATIENCE);
    moved.restart_as(clone);
    eventually("it says that it is on another machine", PATIENCE, || {
        let log = moved.log();
        let is_told = log.contains("two machines that say they are the same host");
        is_told.then_some(()).ok_or(log)
    });
}
