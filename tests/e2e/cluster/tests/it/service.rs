//! Tests for the systemd unit file, and for a member started with the unit's settings.

use std::{collections::BTreeMap, fs, path::Path, process::Command};

use anneal_test_harness::{Anneal, Daemon, TEST_TIMEOUT, binary, eventually, free_address};
use tempfile::TempDir;

const UNIT: &str = include_str!("../../../../../packaging/anneal.service");

const TEMPLATE: &str = "heat_template_version: 2021-04-16
resources:
  daemon: {type: 'Anneal::Process', properties: {command: [sleep, '1000']}}
  probe: {type: 'Anneal::Command', properties: {create: 'echo \"{\\\"files\\\": \\\"$(ulimit -n)\\\"}\"'}}
outputs:
  pid: {value: {get_attr: [daemon, pid]}}
  files: {value: {get_attr: [probe, files]}}
";

/// Parses the unit's settings. The values of a repeated setting are joined with newlines.
fn settings() -> BTreeMap<&'static str, String> {
    let mut settings = BTreeMap::<_, String>::new();
    let lines = UNIT.lines().filter(|line| !line.starts_with(['#', '[']));
    for (name, value) in lines.filter_map(|line| line.split_once('=')) {
        let known = settings.entry(name).or_default();
        if !known.is_empty() {
            known.push('\n');
        }
        known.push_str(value);
    }
    settings
}

#[test]
fn unit_does_not_kill_managed_processes() {
    let settings = settings();
    for (name, value) in [
        // By default, systemd kills every process of a service, including managed processes that
        // must outlive the member.
        ("KillMode", "process"),
        ("OOMPolicy", "continue"),
        ("Restart", "always"),
        ("StateDirectory", "anneal"),
        ("StateDirectoryMode", "0711"),
        ("WantedBy", "multi-user.target"),
    ] {
        assert_eq!(
            settings.get(name).map(String::as_str),
            Some(value),
            "{name}"
        );
    }
    let files = settings["LimitNOFILE"].split_once(':').expect("two limits");
    assert_eq!(
        files.0, "1024",
        "commands expect the conventional soft limit"
    );
    assert!(files.1.parse::<u64>().expect("a number") > 100_000);
    let stop: u64 = settings["TimeoutStopSec"].parse().expect("a number");
    assert!(
        stop > 55,
        "shutdown needs 25 s for running actions, and 30 s to publish a state"
    );
    assert!(settings["Environment"].contains("ANNEAL_PLUGINS_SURVIVE=true"));
}

/// Starts the unit's `ExecStart` command as systemd would, but in `home` and with a low open-file
/// limit.
fn start(home: &Path, listen: &str) -> Daemon {
    let home_path = home.to_str().expect("a UTF-8 path");
    let config = home.join("anneal.toml");
    fs::write(&config, format!("data-dir = '{home_path}/member'\n")).expect("a configuration");
    let line = settings()["ExecStart"].replace("/etc/anneal", home_path);
    let line = line.replace("$ANNEAL_FLAGS", &format!("--listen {listen}"));
    let (program, flags) = line.split_once(' ').expect("a program and its flags");
    assert!(program.ends_with("/anneal"), "{program}");
    let mut command = Command::new("prlimit");
    command
        .arg("--nofile=700:1024")
        .arg(binary())
        .args(flags.split(' '))
        .env("ANNEAL_HOST_DIR", home.join("host"));
    Daemon::spawn(&command, &home.join("log"))
}

/// Sends `SIGTERM` to the member only, as systemd does with `KillMode=process`.
fn stop(member: &mut Daemon) {
    assert!(member.terminate(TEST_TIMEOUT).success());
}

/// Returns the soft limit on open files of process `pid`.
fn open_file_limit(pid: &str) -> String {
    let limits = fs::read_to_string(format!("/proc/{pid}/limits")).expect("the process is running");
    let line = limits
        .lines()
        .find(|line| line.starts_with("Max open files"));
    let mut words = line.expect("a limit").split_whitespace().skip(3);
    words.next().expect("a soft limit").to_owned()
}

#[test]
fn process_survives_member_restart_and_keeps_original_file_limit() {
    let home = TempDir::with_prefix("anneal-test-").expect("a temporary directory");
    fs::write(home.path().join("one.yaml"), TEMPLATE).expect("a template");
    let listen = free_address();
    let anneal = Anneal::against(&listen, home.path());
    let mut member = start(home.path(), &listen);
    eventually("the member becomes leader", TEST_TIMEOUT, || {
        anneal.json(&["cluster", "members"])
    });
    anneal.ok(&["up", "one", "-f", "one.yaml"]);
    let outputs = || {
        let shown = anneal.json(&["stack", "show", "one"]).expect("a stack");
        let output = |name: &str| {
            let value = &shown["outputs"][name];
            let value = value.get("value").unwrap_or(value);
            value
                .as_str()
                .map_or_else(|| value.to_string(), str::to_owned)
        };
        (output("pid"), output("files"))
    };
    let (pid, files) = outputs();
    assert_eq!(
        open_file_limit(&member.pid().to_string()),
        "1024",
        "the member raises its soft limit to the hard limit"
    );
    assert_eq!(
        (files.as_str(), open_file_limit(&pid).as_str()),
        ("700", "700")
    );

    stop(&mut member);
    assert!(
        Path::new(&format!("/proc/{pid}")).exists(),
        "the process must keep running"
    );
    member = start(home.path(), &listen);
    eventually("the member becomes leader again", TEST_TIMEOUT, || {
        anneal.json(&["cluster", "members"])
    });
    anneal.ok(&["stack", "check", "one", "--wait"]);
    assert_eq!(outputs().0, pid);
    anneal.ok(&["stack", "delete", "one", "--wait"]);
    assert!(!Path::new(&format!("/proc/{pid}")).exists());
    stop(&mut member);
}
