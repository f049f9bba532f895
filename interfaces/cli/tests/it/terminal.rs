//! Tests for signals, non-UTF-8 arguments, unreachable clusters, unusual terminals and shell
//! completion.

use std::ffi::OsString;
use std::io::{BufRead, BufReader, Read};
use std::os::unix::ffi::OsStringExt;
use std::process::{Child, Stdio};

use crate::canned::CannedCluster;
use crate::program::{CliOutput, anneal, command};
use anneal_test_support::free_address;
use rustix::process::{Pid, Signal, kill_process};

const TEMPLATE: &str = "heat_template_version: 2021-04-16\nresources: {}\n";

#[test]
fn interrupted_up_detaches_with_watch_hint() {
    for signal in [Signal::INT, Signal::TERM] {
        let cluster = CannedCluster::start();
        let mut child = spawn_up(&cluster);
        let mut lines = BufReader::new(child.stdout.take().expect("a pipe")).lines();
        let first = lines.next().expect("a line of progress").expect("text");
        assert!(first.contains("created"), "{first}");
        let pid = Pid::from_raw(child.id().cast_signed()).expect("a process");
        kill_process(pid, signal).expect("the child accepts signals");
        let mut message = String::new();
        let mut stderr = child.stderr.take().expect("a pipe");
        stderr.read_to_string(&mut message).expect("text");
        let status = child.wait().expect("the process exits");
        assert_eq!(status.code(), Some(4), "{message}");
        assert!(message.contains("anneal stack watch slow"), "{message}");
    }
}

fn spawn_up(cluster: &CannedCluster) -> Child {
    let mut child = command()
        .args(["--endpoints", &cluster.endpoint(), "up", "slow", "-f", "-"])
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .expect("the binary starts");
    let mut stdin = child.stdin.take().expect("a pipe");
    std::io::Write::write_all(&mut stdin, TEMPLATE.as_bytes()).expect("the template is read");
    child
}

#[test]
fn non_utf8_argument_is_a_usage_error() {
    let non_utf8 = OsString::from_vec(vec![0x66, 0xff, 0x6f]);
    let result: CliOutput = command()
        .args(["stack", "show"])
        .arg(non_utf8)
        .output()
        .expect("the binary starts")
        .into();
    assert_eq!(result.code, 2, "{}", result.stderr);
}

#[test]
fn non_utf8_file_name_is_accepted() {
    let directory = tempfile::tempdir().expect("a directory");
    let cluster = CannedCluster::start();
    let name = OsString::from_vec(b"w\xffb.yaml".to_vec());
    std::fs::write(directory.path().join(&name), TEMPLATE).expect("a template");
    let result: CliOutput = command()
        .current_dir(directory.path())
        .args(["--endpoints", &cluster.endpoint(), "up", "web", "-f"])
        .arg(&name)
        .output()
        .expect("the binary starts")
        .into();
    assert_eq!(result.code, 0, "{}", result.stderr);
}

#[test]
fn unreachable_cluster_times_out() {
    let address = free_address();
    let result = anneal(&["--timeout", "1s", "--endpoints", &address, "stack", "list"]);
    assert_eq!(result.code, 1, "{}", result.stderr);
    assert!(result.stderr.contains(&address), "{}", result.stderr);
}

#[test]
fn terminal_width_does_not_change_output() {
    let cluster = CannedCluster::start();
    let run_with_columns = |columns: &str| -> CliOutput {
        command()
            .env("COLUMNS", columns)
            .env("TERM", "dumb")
            .env("NO_COLOR", "1")
            .args([
                "--endpoints",
                &cluster.endpoint(),
                "stack",
                "resources",
                "web",
            ])
            .output()
            .expect("the binary starts")
            .into()
    };
    let baseline = run_with_columns("80");
    for columns in ["0", "1", "99999999999999999999", "-1", "x"] {
        let result = run_with_columns(columns);
        assert_eq!(
            (result.code, &result.stdout),
            (0, &baseline.stdout),
            "{columns}"
        );
    }
    assert!(!baseline.stdout.contains('\u{1b}'), "{}", baseline.stdout);
}

#[test]
fn completion_scripts_include_subcommands() {
    for shell in ["bash", "zsh", "fish"] {
        let result = anneal(&["completion", shell]);
        assert_eq!(result.code, 0, "{}", result.stderr);
        assert!(result.stdout.contains("transfer-leader"), "{shell}");
    }
    assert_eq!(anneal(&["completion", "csh"]).code, 2);
}
