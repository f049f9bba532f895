//! Tests that commands a new user is likely to try either work or suggest the right command.

use std::fs;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::path::Path;

use anneal_test_support::free_port;

use crate::canned::CannedCluster;
use crate::program::{CliOutput, LOCAL_MEMBER_NOTE, anneal, anneal_in, command};

const STACK: &str = "heat_template_version: 2021-04-16
parameters: { region: { type: string } }
resources:
  where: { type: OS::Heat::Value, properties: { value: { get_param: region } } }
";

#[test]
fn help_subcommand_works_at_every_level() {
    for (arguments, equivalent) in [
        (["help"].as_slice(), ["--help"].as_slice()),
        (&["help", "stack", "show"], &["stack", "show", "--help"]),
        (&["stack", "help"], &["stack", "--help"]),
    ] {
        let result = anneal(arguments);
        assert_eq!(result.code, 0, "{arguments:?}: {}", result.stderr);
        assert_eq!(result.stdout, anneal(equivalent).stdout, "{arguments:?}");
    }
}

#[test]
fn commands_from_other_tools_print_a_tip() {
    for (word, tip) in [
        ("diff", "anneal plan"),
        ("deploy", "anneal apply"),
        ("rm", "anneal destroy"),
        ("ps", "anneal stack list"),
        ("logs", "anneal stack events"),
    ] {
        let result = anneal(&[word]);
        assert_eq!(result.code, 2, "{word}");
        assert!(result.stderr.contains(tip), "{word}: {}", result.stderr);
    }
}

#[test]
fn positional_template_is_accepted_and_missing_parameters_are_reported() {
    let directory = tempfile::tempdir().expect("a directory");
    let dir = directory.path();
    fs::write(dir.join("shop.yaml"), STACK).expect("a template");
    let run = |arguments: &[&str], code: i32| -> CliOutput {
        let result = anneal_in(dir, arguments);
        assert_eq!(
            result.code, code,
            "{arguments:?}: {}{}",
            result.stdout, result.stderr
        );
        result
    };
    let missing = run(&["up", "shop.yaml"], 1);
    assert!(
        missing.stderr.contains("-p region=VALUE"),
        "{}",
        missing.stderr
    );

    let region = ["-p", "region=north"];
    let preview = run(
        &[&["up", "shop.yaml", "--preview"], &region[..]].concat(),
        0,
    );
    assert!(preview.stdout.contains("1 to add"), "{}", preview.stdout);
    run(&[&["up", "shop.yaml"], &region[..]].concat(), 0);
    run(&["stack", "show", "shop"], 0);
    run(&["destroy", "shop.yaml", "--yes"], 0);
    run(&["stack", "show", "shop"], 1);
}

#[test]
fn named_template_takes_precedence_over_default() {
    let directory = tempfile::tempdir().expect("a directory");
    let dir = directory.path().join("shop");
    fs::create_dir(&dir).expect("a directory");
    for word in ["anneal", "other", "kept"] {
        let text = format!(
            "heat_template_version: 2021-04-16
resources: {{}}
outputs: {{ made_of: {{ value: {word} }} }}
"
        );
        fs::write(dir.join(format!("{word}.yaml")), text).expect("a template");
    }
    let run = |arguments: &[&str]| {
        let result = anneal_in(&dir, arguments);
        assert_eq!(result.code, 0, "{arguments:?}: {}", result.stderr);
        result.stdout
    };
    // The first release treated `anneal up kept.yaml` as a stack named `kept.yaml`. Such a stack
    // must keep working.
    run(&["up", "-f", "anneal.yaml", "kept.yaml"]);
    for template in ["kept.yaml", "other.yaml", "anneal.yaml"] {
        run(&["up", template]);
    }
    for (stack, template) in [
        ("kept.yaml", "anneal"),
        ("other", "other"),
        ("shop", "anneal"),
    ] {
        let source = run(&["output", "--stack", stack, "made_of", "--raw"]);
        assert_eq!(source, template, "{stack}");
    }
}

#[test]
fn local_state_notice_is_printed_only_once() {
    let directory = tempfile::tempdir().expect("a directory");
    let dir = directory.path();
    fs::write(dir.join("shop.yaml"), STACK).expect("a template");
    let up = || anneal_in(dir, &["up", "-f", "shop.yaml", "-p", "region=north"]);
    let first = up();
    assert_eq!(
        (first.code, first.stderr.as_str()),
        (0, ""),
        "{}",
        first.stdout
    );
    assert!(
        first.stdout.contains("/.anneal. To use a cluster"),
        "{}",
        first.stdout
    );
    assert!(!up().stdout.contains("./.anneal"));
}

/// Runs in a separate network namespace, where the default port is free and other tests cannot see
/// the member.
#[test]
fn up_warns_about_unused_local_member() {
    let in_network_namespace = |script: &str| {
        let mut unshare = std::process::Command::new("unshare");
        unshare.args(["--map-root-user", "--net", "sh", "-c", script]);
        unshare
    };
    let probe = in_network_namespace("ip link set lo up").output();
    if !probe.is_ok_and(|result| result.status.success()) {
        anneal_test_support::skip(
            "needs `unshare`, `ip` and the right to create a network namespace",
        );
    }
    let directory = tempfile::tempdir().expect("a directory");
    let dir = directory.path();
    fs::write(dir.join("shop.yaml"), STACK).expect("a template");
    let script = "ip link set lo up
\"$ANNEAL\" serve --data-dir member 2>log & member=$!
trap 'kill $member 2>/dev/null' EXIT
until \"$ANNEAL\" --endpoints 127.0.0.1:7400 stack list >/dev/null 2>&1; do
    kill -0 $member || exit 9
    sleep 0.1
done
for time in first second; do
    \"$ANNEAL\" up -f shop.yaml -p region=north -o json >/dev/null || exit 8
done
kill $member; wait $member";
    let result = in_network_namespace(script)
        .current_dir(dir)
        .env("ANNEAL", command().get_program())
        .env_remove("ANNEAL_ENDPOINTS")
        .output();
    let result = result.expect("the process starts");
    let stderr = String::from_utf8_lossy(&result.stderr);
    assert_eq!(result.status.code(), Some(0), "{stderr}");
    assert_eq!(stderr.matches(LOCAL_MEMBER_NOTE).count(), 2, "{stderr}");
    assert!(stderr.contains("--endpoints 127.0.0.1:7400"), "{stderr}");
}

#[test]
fn destroy_on_remote_cluster_deletes_only_current_directory_stack() {
    let cluster = CannedCluster::start();
    let directory = tempfile::tempdir().expect("a directory");
    let endpoint = cluster.endpoint();
    for (folder, code, expected) in [
        ("nothing", 1, "no stack nothing"),
        ("gone", 0, "gone: deleted"),
    ] {
        let dir = directory.path().join(folder);
        fs::create_dir(&dir).expect("a directory");
        fs::write(dir.join("anneal.yaml"), STACK).expect("a template");
        let result = anneal_in(&dir, &["--endpoints", &endpoint, "destroy", "--yes"]);
        let output = format!("{}{}", result.stdout, result.stderr);
        assert_eq!(result.code, code, "{output}");
        assert!(output.contains(expected), "{output}");
    }
}

/// Guard that deletes the example's stack on drop, even if the test fails.
struct ExampleGuard<'a>(&'a Path);

impl Drop for ExampleGuard<'_> {
    fn drop(&mut self) {
        let result = anneal_in(self.0, &["stack", "delete", "web", "--wait"]);
        assert!(
            result.code == 0 || std::thread::panicking(),
            "{}",
            result.stderr
        );
    }
}

#[test]
fn web_example_serves_its_page() {
    let directory = tempfile::tempdir().expect("a directory");
    let dir = directory.path();
    let port = free_port();
    let example = concat!(env!("CARGO_MANIFEST_DIR"), "/../../examples/web.yaml");
    let root_parameter = format!("root={}", dir.join("world").display());
    let port_parameter = format!("port={port}");
    let _site = ExampleGuard(dir);
    let up = anneal_in(
        dir,
        &["up", example, "-p", &root_parameter, "-p", &port_parameter],
    );
    assert_eq!(up.code, 0, "{}{}", up.stdout, up.stderr);
    let mut connection =
        TcpStream::connect(("127.0.0.1", port)).expect("the site accepts connections");
    write!(connection, "GET / HTTP/1.1\r\nHost: localhost\r\n\r\n")
        .expect("the request can be sent");
    let mut page = String::new();
    connection
        .read_to_string(&mut page)
        .expect("the site responds");
    assert!(page.contains("The world matches"), "{page}");
    // The stack reads the server's status, which a visit must not change.
    let plan = ["plan", example, "--refresh", "--detailed-exitcode"];
    let parameters = ["-p", &root_parameter, "-p", &port_parameter];
    let plan = anneal_in(dir, &[plan, parameters].concat());
    assert_eq!(plan.code, 0, "{}{}", plan.stdout, plan.stderr);
}

/// Returns the completions that Bash offers after `words`.
fn bash_completions(cluster: &CannedCluster, words: &str) -> Vec<String> {
    let script = format!(
        "source <(\"$ANNEAL\" completion bash)
COMP_WORDS=(\"$ANNEAL\" {words} '')
COMP_CWORD=$((${{#COMP_WORDS[@]}} - 1))
_anneal_or_names \"$ANNEAL\" '' \"${{COMP_WORDS[COMP_CWORD-1]}}\"
printf '%s\\n' \"${{COMPREPLY[@]}}\""
    );
    let program = command();
    let output = std::process::Command::new("bash")
        .args(["--norc", "-c", &script])
        .env("ANNEAL", program.get_program())
        .env("ANNEAL_ENDPOINTS", cluster.endpoint())
        .env_remove("ANNEAL_NAMESPACE")
        .output();
    let result: CliOutput = output.expect("bash runs").into();
    result.stdout.lines().map(String::from).collect()
}

#[test]
fn stack_and_resource_names_are_completed() {
    let cluster = CannedCluster::start();
    let stacks = bash_completions(&cluster, "stack show");
    assert!(stacks.contains(&"broken".to_owned()), "{stacks:?}");
    assert_eq!(
        bash_completions(&cluster, "resource show web"),
        ["page", "server"]
    );
    let subcommands = bash_completions(&cluster, "stack");
    assert!(
        subcommands.contains(&"history".to_owned()),
        "{subcommands:?}"
    );
}
