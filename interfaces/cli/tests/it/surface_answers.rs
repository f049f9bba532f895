//! Golden tests for the table output, JSON output and exit code of every command, run against the
//! fake cluster.
//!
//! Run `BLESS=1 make test CRATE=cli ONLY=surface_answers::` to update the golden file.

use std::path::Path;
use std::process::Stdio;

use crate::canned::CannedCluster;
use crate::program::{CliOutput, anneal_in, command, compare_with_golden};
use regex::Regex;
use serde_json::Value;

const TEMPLATE: &str =
    "heat_template_version: 2021-04-16\nresources:\n  a: { type: OS::Heat::Nome }\n";

/// Command lines to run in both output formats. Every subcommand must appear at least once.
const COMMAND_LINES: &[&str] = &[
    "stack list",
    "stack list --namespace empty",
    "stack show web",
    "stack show web --show-secrets",
    "stack show nothing",
    "stack show web --template",
    "stack resources web",
    "stack resources web --phase failed",
    "stack resources nothing",
    "stack events web",
    "stack events web --last 1",
    "stack history web",
    "stack history web --last 1",
    "stack history nothing",
    "stack watch web",
    "stack graph web",
    "stack explain slow",
    "stack check web",
    "stack check web --report-only",
    "stack approve web",
    "stack approve web --preview",
    "stack approve web data --yes",
    "stack resolve web",
    "stack resolve web --absent page",
    "stack adopt web -f stack.yaml",
    "stack adopt slow -f stack.yaml",
    "stack export web",
    "stack abandon gone --wait",
    "stack suspend web --wait",
    "stack snapshot take web --name before",
    "stack snapshot list web",
    "stack snapshot restore web 0192b5d0-0000-7000-8000-000000000001",
    "stack snapshot delete web 0192b5d0-0000-7000-8000-000000000001",
    "stack patch web",
    "stack patch web -f stack.yaml",
    "stack patch web -f stack.yaml --preview",
    "stack patch web -f stack.yaml --base-revision 2",
    "stack patch nothing -f stack.yaml",
    "stack patch broken -f stack.yaml --wait",
    "stack patch rolled -f stack.yaml --wait",
    "stack patch web -p size=2 --wait",
    "stack delete gone",
    "stack delete gone --wait",
    "stack delete anew --wait",
    "stack delete nothing",
    "stack pause quiet --wait",
    "stack resume web --wait",
    "stack cancel web",
    "stack signal web approved --data true",
    "stack rollback web --to 2",
    "stack rollback web --to 2 --preview",
    "resource show web page",
    "resource show web page --show-secrets",
    "resource show web server",
    "resource show web nothing",
    "resource find i-123",
    "resource find nothing",
    "resource explain web server",
    "resource logs web server",
    "resource logs web server --tail 1",
    "resource logs web page",
    "resource retry broken server --wait",
    "resource restart web page",
    "resource restart web server",
    "resource resolve web server --absent",
    "resource signal web server --id disk",
    "resource signal web page",
    "resource metadata web server",
    "resource clear-hook web server pre-update",
    "resource mark web page --reason slow",
    "cluster members",
    "cluster status",
    "cluster promote 3",
    "cluster demote 9",
    "cluster demote 3 --wait",
    "cluster remove 3",
    "cluster transfer-leader --wait",
    "cluster revoke stack.yaml",
    "cluster revoked",
    "cluster upgrade",
    "cluster drain 3",
    "cluster undrain 3",
    "cluster alarms",
    "cluster alarms --clear clock_jumped",
    "cluster plans",
    "cluster plans --cancel 5d41402abc4b",
    "cluster audit",
    "cluster audit shop",
    "cluster pause",
    "cluster resume --no-refresh",
    "cluster inspect stack.yaml",
    "engine list",
    "engine forget host-b",
    "provider list",
    "provider schema OS::Heat::None",
    "provider schema OS::Heat::Nine",
    "plan web -f stack.yaml --detailed-exitcode",
    "plan bad -f stack.yaml",
    "apply web -f stack.yaml",
    "apply web -f stack.yaml --yes",
    "apply --stack web --clear-parameter size --yes",
    "destroy gone --yes",
    "destroy",
    "up web -f stack.yaml",
    "up web -f stack.yaml -p size=2",
    "up bad -f stack.yaml",
    "up broken -f stack.yaml",
    "up silent -f stack.yaml --no-refresh --wait=200ms",
    "up web -f stack.yaml --preview",
    "up web -f missing.yaml",
    "output web",
    "output web ports",
    "output web password",
    "output web later",
    "output web nonsense",
    // Use an invalid role. A successful command prints a random token, which cannot be compared
    // with a golden file, so `access.rs` covers that case.
    "token create --role boss",
    "token list",
    "token revoke a1b2c3d4",
    "token revoke nothing1",
    "whoami",
    // Only failing `tls` commands are listed. Generated certificates are random and cannot be
    // compared with a golden file, so the `tls` tests cover the success cases.
    "tls ca --dir stack.yaml",
    "tls member db.example",
    "tls client alice --role viewer",
    "tls show",
    "tls show stack.yaml",
    "validate -f stack.yaml",
    "version",
];

/// Subcommands that need no cluster, or that need a cluster whose state changes. Other tests cover
/// these with real members. The `heat` commands need Heat, so `make compare NAME=heat-move` covers
/// them.
const TESTED_ELSEWHERE: &[&str] = &[
    "namespace set",
    "namespace show",
    "namespace list",
    "namespace unset",
    "namespace credentials set",
    "namespace credentials unset",
    "namespace credentials list",
    "review rollback",
    "review list",
    "review show",
    "review approve",
    "review reject",
    "review apply",
    "init",
    "console",
    "secret set",
    "secret list",
    "secret delete",
    "webhook add",
    "webhook list",
    "webhook remove",
    "webhook test",
    "login",
    "logout",
    "heat import",
    "heat export",
    "serve",
    "ui",
    "completion",
    "config check",
    "config example",
    "cluster backup",
    "cluster restore",
    "cluster recover",
    "cluster replace",
    "cluster settings",
    "cluster issuer enable",
    "cluster issuer disable",
    "cluster issuer show",
    "cluster issuer export",
    "cluster issuer rotate",
    "cluster issuer activate",
    "provider install",
];

/// The commands for which the client's output differs from the golden file.
const FULL_BUILD_ONLY: [&str; 3] = ["cluster inspect", "validate", "version"];

#[test]
fn output_matches_golden_file() {
    let cluster = CannedCluster::start();
    let directory = directory();
    let mut text = String::new();
    let is_client = anneal_test_support::client().is_some();
    let differs_in_client =
        |line: &str| FULL_BUILD_ONLY.iter().any(|start| line.starts_with(start));
    for command_line in COMMAND_LINES {
        if is_client && differs_in_client(command_line) {
            continue;
        }
        for output_format in ["table", "json"] {
            let result = run_command(&cluster, directory.path(), command_line, output_format);
            if output_format == "json" {
                assert_is_json(command_line, &result);
            }
            let transcript = transcript(&cluster, command_line, output_format, &result);
            let is_recorded = || include_str!("../golden/answers.txt").contains(&transcript);
            assert!(!is_client || is_recorded(), "{transcript}");
            text.push_str(&transcript);
        }
    }
    if !is_client {
        compare_with_golden("answers.txt", &text);
    }
}

#[test]
fn every_subcommand_has_a_golden_test() {
    let help = include_str!("../golden/help.txt");
    let commands: Vec<&str> = help
        .lines()
        .filter_map(|line| line.strip_prefix("$ anneal ")?.strip_suffix(" --help"))
        .collect();
    assert!(commands.len() > 30, "{commands:?}");
    let has_prefix = |line: &str, command: &str| {
        let rest = line.strip_prefix(command);
        rest.is_some_and(|rest| rest.is_empty() || rest.starts_with(' '))
    };
    let is_group = |command: &str| {
        let mut others = commands.iter().filter(|other| **other != command);
        others.any(|other| has_prefix(other, command))
    };
    let is_covered = |command: &str| {
        COMMAND_LINES
            .iter()
            .any(|command_line| has_prefix(command_line, command))
    };
    let missing: Vec<&&str> = commands
        .iter()
        .filter(|command| !is_group(command) && !is_covered(command))
        .filter(|command| !TESTED_ELSEWHERE.contains(command))
        .collect();
    assert!(
        missing.is_empty(),
        "missing from COMMAND_LINES: {missing:?}"
    );
}

#[test]
fn exit_codes_match_documentation() {
    let cluster = CannedCluster::start();
    let directory = directory();
    for (command_line, code) in [
        ("stack show web", 0),
        ("stack show nothing", 1),
        ("stack adopt web -f stack.yaml", 1),
        ("up bad -f stack.yaml", 1),
        ("stack patch nothing -f stack.yaml", 1),
        ("stack show", 2),
        ("stack show web --nonsense", 2),
        ("stack nonsense", 2),
        ("stack show web -o yaml", 2),
        ("stack adopt web", 2),
        ("up -f stack.yaml -p novalue", 2),
        ("stack patch broken -f stack.yaml", 0),
        ("stack delete anew --wait", 0),
        ("stack patch broken -f stack.yaml --wait", 3),
        ("up broken -f stack.yaml", 3),
        ("up rolled -f stack.yaml", 3),
        ("resource retry broken server --wait", 3),
        ("stack adopt slow -f stack.yaml --wait=100ms", 4),
        ("up slow -f stack.yaml --wait=100ms", 4),
        ("stack pause slow --wait=100ms", 4),
    ] {
        let result = run_command(&cluster, directory.path(), command_line, "table");
        assert_eq!(
            result.code, code,
            "{command_line}: {}{}",
            result.stdout, result.stderr
        );
        assert_eq!(
            result.stderr.is_empty(),
            code == 0,
            "{command_line}: {}",
            result.stderr
        );
    }
}

#[test]
fn secrets_are_shown_only_when_permitted() {
    let cluster = CannedCluster::start();
    let directory = directory();
    let random = "random-string-value";
    let hidden = "hidden-parameter-value";
    for (command_line, output_format, random_shown, hidden_shown) in [
        ("stack show web", "table", false, false),
        ("stack show web", "json", true, false),
        ("output web", "table", false, false),
        ("output web password", "json", true, false),
        ("up web -f stack.yaml", "table", false, false),
        ("up web -f stack.yaml", "json", true, false),
        ("stack show web --show-secrets", "table", true, true),
        ("stack show web --show-secrets", "json", true, true),
    ] {
        let result = run_command(&cluster, directory.path(), command_line, output_format);
        assert_eq!(
            result.stdout.contains(random),
            random_shown,
            "{command_line} {output_format}"
        );
        assert_eq!(
            result.stdout.contains(hidden),
            hidden_shown,
            "{command_line} {output_format}"
        );
    }
}

#[test]
fn closed_stdout_is_not_an_error() {
    let cluster = CannedCluster::start();
    let mut child = command()
        .args([
            "--endpoints",
            &cluster.endpoint(),
            "stack",
            "list",
            "-o",
            "json",
        ])
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .expect("the binary starts");
    drop(child.stdout.take());
    let result: CliOutput = child.wait_with_output().expect("the process exits").into();
    assert_eq!((result.code, result.stderr.as_str()), (0, ""));
}

fn directory() -> tempfile::TempDir {
    let directory = tempfile::tempdir().expect("a directory");
    std::fs::write(directory.path().join("stack.yaml"), TEMPLATE).expect("a template");
    directory
}

fn run_command(
    cluster: &CannedCluster,
    directory: &Path,
    command_line: &str,
    output_format: &str,
) -> CliOutput {
    let endpoint = cluster.endpoint();
    let mut arguments: Vec<&str> = command_line.split_whitespace().collect();
    arguments.extend(["--endpoints", &endpoint]);
    if !command_line.contains(" -o ") {
        arguments.extend(["-o", output_format]);
    }
    anneal_in(directory, &arguments)
}

/// Asserts that stdout is a single JSON document or one document per line.
fn assert_is_json(command_line: &str, result: &CliOutput) {
    let text = result.stdout.trim();
    let is_text = command_line.contains("--template");
    if text.is_empty() || is_text {
        return;
    }
    let is_document = serde_json::from_str::<Value>(text).is_ok();
    let lines = text
        .lines()
        .all(|line| serde_json::from_str::<Value>(line).is_ok());
    assert!(is_document || lines, "{command_line}: {text}");
}

fn transcript(
    cluster: &CannedCluster,
    command_line: &str,
    output_format: &str,
    result: &CliOutput,
) -> String {
    let mut text = format!(
        "{}\n$ anneal {command_line} -o {output_format}\n",
        "=".repeat(100)
    );
    for (name, stream) in [("", &result.stdout), ("! ", &result.stderr)] {
        for line in stream.lines() {
            text.push_str(&format!("{name}{line}\n"));
        }
    }
    text.push_str(&format!("exit {}\n", result.code));
    // The id of a new snapshot is random.
    let snapshot_id = Regex::new(r#"(snapshot |"snapshot_id": ")[0-9a-f-]{36}"#).expect("a regex");
    let text = snapshot_id.replace_all(&text, "${1}ID");
    text.replace(&cluster.endpoint(), "ENDPOINT")
}
