//! A member as a service: what the unit file says, and that a member started by it does what the file is made for.

use std::{collections::BTreeMap, fs, path::Path, process::Command};

use anneal_tests::{Anneal, Daemon, PATIENCE, binary, eventually, free_address};
use tempfile::TempDir;

const UNIT: &str = include_str!("../../../packaging/anneal.service");

const TEMPLATE: &str = "heat_template_version: 2021-04-16
resources:
  daemon: {type: 'Anneal::Process', properties: {command: [sleep, '1000']}}
  told: {type: 'Anneal::Command', properties: {create: 'echo \"{\\\"files\\\": \\\"$(ulimit -n)\\\"}\"'}}
outputs:
  pid: {value: {get_attr: [daemon, pid]}}
  files: {value: {get_attr: [told, files]}}
";

/// The settings of the unit. One that is given twice keeps both values, one a line.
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
fn the_unit_leaves_alone_what_outlives_a_member() {
    let settings = settings();
    for (name, value) in [
        // By default, systemd ends all that a service has started, whoever started it.
        ("KillMode", "process"),
        ("OOMPolicy", "continue"),
        ("Restart", "always"),
        ("StateDirectory", "anneal"),
        ("StateDirectoryMode", "0700"),
        ("WantedBy", "multi-user.target"),
    ] {
        assert_eq!(
            settings.get(name).map(String::as_str),
            Some(value),
            "{name}"
        );
    }
    let files = settings["LimitNOFILE"].split_once(':').expect("two limits");
    assert_eq!(files.0, "1024", "what commands expect");
    assert!(files.1.parse::<u64>().expect("a number") > 100_000);
    let stop: u64 = settings["TimeoutStopSec"].parse().expect("a number");
    assert!(stop > 15, "actions have 10 s, and leadership moves before");
}

/// What systemd makes of the unit, in a directory of its own, and with few files.
fn start(home: &Path, listen: &str) -> Daemon {
    let own = home.to_str().expect("its name is plain");
    let config = home.join("anneal.toml");
    fs::write(&config, format!("data-dir = '{own}/member'\n")).expect("a configuration");
    let line = settings()["ExecStart"].replace("/etc/anneal", own);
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

/// As `KillMode=process` has it: the member alone is told to end.
fn stop(member: &mut Daemon) {
    assert!(member.terminate(PATIENCE).success());
}

/// The soft limit of open files.
fn open_files(pid: &str) -> String {
    let limits = fs::read_to_string(format!("/proc/{pid}/limits")).expect("it runs");
    let line = limits
        .lines()
        .find(|line| line.starts_with("Max open files"));
    let mut words = line.expect("a limit").split_whitespace().skip(3);
    words.next().expect("the soft one").to_owned()
}

#[test]
fn a_process_outlives_the_restart_of_its_member_and_has_the_usual_limit_of_files() {
    let home = TempDir::with_prefix("anneal-test-").expect("a temporary directory");
    fs::write(home.path().join("one.yaml"), TEMPLATE).expect("a template");
    let listen = free_address();
    let anneal = Anneal::against(&listen, home.path());
    let mut member = start(home.path(), &listen);
    eventually("it leads", PATIENCE, || {
        anneal.json(&["cluster", "members"])
    });
    anneal.ok(&["stack", "create", "one", "-f", "one.yaml", "--wait"]);
    let outputs = || {
        let shown = anneal.json(&["stack", "show", "one"]).expect("a stack");
        let told = |name: &str| {
            let value = &shown["outputs"][name];
            let value = value.get("value").unwrap_or(value);
            value
                .as_str()
                .map_or_else(|| value.to_string(), str::to_owned)
        };
        (told("pid"), told("files"))
    };
    let (pid, files) = outputs();
    assert_eq!(
        open_files(&member.pid().to_string()),
        "1024",
        "all there are"
    );
    assert_eq!((files.as_str(), open_files(&pid).as_str()), ("700", "700"));

    stop(&mut member);
    assert!(Path::new(&format!("/proc/{pid}")).exists(), "it runs on");
    member = start(home.path(), &listen);
    eventually("it leads again", PATIENCE, || {
        anneal.json(&["cluster", "members"])
    });
    anneal.ok(&["stack", "check", "one", "--wait"]);
    assert_eq!(outputs().0, pid);
    anneal.ok(&["stack", "delete", "one", "--wait"]);
    assert!(!Path::new(&format!("/proc/{pid}")).exists());
    stop(&mut member);
}
