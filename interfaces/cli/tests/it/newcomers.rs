//! What people type before they have read anything: it is understood, or they are told what to type.

use std::fs;
use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};
use std::path::Path;

use crate::canned::CannedCluster;
use crate::program::{Ended, OF_A_MEMBER, anneal, anneal_in, command};

const STACK: &str = "heat_template_version: 2021-04-16
parameters: { region: { type: string } }
resources:
  where: { type: OS::Heat::Value, properties: { value: { get_param: region } } }
";

#[test]
fn help_is_understood_wherever_it_is_asked_for() {
    for (asked, meant) in [
        (["help"].as_slice(), ["--help"].as_slice()),
        (&["help", "stack", "show"], &["stack", "show", "--help"]),
        (&["stack", "help"], &["stack", "--help"]),
    ] {
        let shown = anneal(asked);
        assert_eq!(shown.code, 0, "{asked:?}: {}", shown.stderr);
        assert_eq!(shown.stdout, anneal(meant).stdout, "{asked:?}");
    }
}

#[test]
fn words_of_other_tools_get_a_tip() {
    for (word, tip) in [
        ("plan", "anneal up --preview"),
        ("apply", "anneal up -f FILE"),
        ("destroy", "anneal down"),
        ("ps", "anneal stack list"),
        ("logs", "anneal stack events"),
    ] {
        let ended = anneal(&[word]);
        assert_eq!(ended.code, 2, "{word}");
        assert!(ended.stderr.contains(tip), "{word}: {}", ended.stderr);
    }
}

#[test]
fn a_template_is_taken_without_a_flag_and_asks_for_its_parameters() {
    let directory = tempfile::tempdir().expect("a directory");
    let here = directory.path();
    fs::write(here.join("shop.yaml"), STACK).expect("a template");
    let run = |arguments: &[&str], code: i32| -> Ended {
        let ended = anneal_in(here, arguments);
        assert_eq!(
            ended.code, code,
            "{arguments:?}: {}{}",
            ended.stdout, ended.stderr
        );
        ended
    };
    let missing = run(&["up", "shop.yaml"], 1);
    assert!(
        missing.stderr.contains("-p region=VALUE"),
        "{}",
        missing.stderr
    );

    let region = ["-p", "region=north"];
    let preview = run(
        &[&["up", "shop.yaml", "--dry-run"], &region[..]].concat(),
        0,
    );
    assert!(preview.stdout.contains("1 to create"), "{}", preview.stdout);
    run(&[&["up", "shop.yaml"], &region[..]].concat(), 0);
    run(&["stack", "show", "shop"], 0);
    run(&["down", "shop.yaml"], 0);
    run(&["stack", "show", "shop"], 1);
}

#[test]
fn a_template_that_is_named_is_taken_where_there_is_a_default_one_too() {
    let directory = tempfile::tempdir().expect("a directory");
    let here = directory.path().join("shop");
    fs::create_dir(&here).expect("a directory");
    for word in ["anneal", "other", "kept"] {
        let text = format!(
            "heat_template_version: 2021-04-16
resources: {{}}
outputs: {{ made_of: {{ value: {word} }} }}
"
        );
        fs::write(here.join(format!("{word}.yaml")), text).expect("a template");
    }
    let run = |arguments: &[&str]| {
        let ended = anneal_in(&here, arguments);
        assert_eq!(ended.code, 0, "{arguments:?}: {}", ended.stderr);
        ended.stdout
    };
    // As the first release made it of `anneal up kept.yaml`. It goes on.
    run(&["up", "-f", "anneal.yaml", "kept.yaml"]);
    for template in ["kept.yaml", "other.yaml", "anneal.yaml"] {
        run(&["up", template]);
    }
    for (stack, template) in [
        ("kept.yaml", "anneal"),
        ("other", "other"),
        ("shop", "anneal"),
    ] {
        let made_of = run(&["stack", "outputs", stack, "made_of"]);
        assert_eq!(made_of.trim_end(), template, "{stack}");
    }
}

#[test]
fn a_new_cluster_is_said_to_be_one_and_only_once() {
    let directory = tempfile::tempdir().expect("a directory");
    let here = directory.path();
    fs::write(here.join("shop.yaml"), STACK).expect("a template");
    let up = || anneal_in(here, &["up", "-f", "shop.yaml", "-p", "region=north"]);
    let first = up();
    assert_eq!(
        (first.code, first.stderr.as_str()),
        (0, ""),
        "{}",
        first.stdout
    );
    assert!(
        first.stdout.contains("this one lives in ./.anneal"),
        "{}",
        first.stdout
    );
    assert!(!up().stdout.contains("./.anneal"));
}

/// In a network of its own, where the port is free and nobody else hears of it.
#[test]
fn each_up_tells_of_the_member_that_runs_here_and_has_no_part_in_it() {
    let alone = |script: &str| {
        let mut unshare = std::process::Command::new("unshare");
        unshare.args(["--map-root-user", "--net", "sh", "-c", script]);
        unshare
    };
    let may = alone("ip link set lo up").output();
    if !may.is_ok_and(|ended| ended.status.success()) {
        eprintln!("needs a network of its own");
        return;
    }
    let directory = tempfile::tempdir().expect("a directory");
    let here = directory.path();
    fs::write(here.join("shop.yaml"), STACK).expect("a template");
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
    let ended = alone(script)
        .current_dir(here)
        .env("ANNEAL", command().get_program())
        .env_remove("ANNEAL_ENDPOINTS")
        .output();
    let ended = ended.expect("it starts");
    let told = String::from_utf8_lossy(&ended.stderr);
    assert_eq!(ended.status.code(), Some(0), "{told}");
    assert_eq!(told.matches(OF_A_MEMBER).count(), 2, "{told}");
    assert!(told.contains("--endpoints 127.0.0.1:7400"), "{told}");
}

#[test]
fn in_a_named_cluster_down_deletes_the_stack_of_this_folder_and_no_other() {
    let cluster = CannedCluster::start();
    let directory = tempfile::tempdir().expect("a directory");
    let endpoint = cluster.endpoint();
    for (folder, code, told) in [
        ("nothing", 1, "no stack nothing"),
        ("gone", 0, "gone: deleted"),
    ] {
        let here = directory.path().join(folder);
        fs::create_dir(&here).expect("a directory");
        fs::write(here.join("anneal.yaml"), STACK).expect("a template");
        let down = anneal_in(&here, &["--endpoints", &endpoint, "down"]);
        let said = format!("{}{}", down.stdout, down.stderr);
        assert_eq!(down.code, code, "{said}");
        assert!(said.contains(told), "{said}");
    }
}

/// Takes the stack of an example down, whatever became of it.
struct Example<'a>(&'a Path);

impl Drop for Example<'_> {
    fn drop(&mut self) {
        let ended = anneal_in(self.0, &["down", "web"]);
        assert!(
            ended.code == 0 || std::thread::panicking(),
            "{}",
            ended.stderr
        );
    }
}

#[test]
fn the_example_of_a_site_runs_by_hand() {
    let directory = tempfile::tempdir().expect("a directory");
    let here = directory.path();
    let free = TcpListener::bind("127.0.0.1:0").expect("a free port");
    let port = free.local_addr().expect("an address").port();
    drop(free);
    let example = concat!(env!("CARGO_MANIFEST_DIR"), "/../../examples/web.yaml");
    let world = format!("root={}", here.join("world").display());
    let on_port = format!("port={port}");
    let _site = Example(here);
    let up = anneal_in(here, &["up", example, "-p", &world, "-p", &on_port]);
    assert_eq!(up.code, 0, "{}{}", up.stdout, up.stderr);
    let mut connection = TcpStream::connect(("127.0.0.1", port)).expect("it serves");
    write!(connection, "GET / HTTP/1.1\r\nHost: localhost\r\n\r\n").expect("it listens");
    let mut page = String::new();
    connection.read_to_string(&mut page).expect("it answers");
    assert!(page.contains("The world matches"), "{page}");
}

/// What Bash offers after these words.
fn completed(cluster: &CannedCluster, words: &str) -> Vec<String> {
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
    let ended: Ended = output.expect("there is a Bash").into();
    ended.stdout.lines().map(String::from).collect()
}

#[test]
fn the_names_of_stacks_and_resources_are_completed() {
    let cluster = CannedCluster::start();
    let stacks = completed(&cluster, "stack show");
    assert!(stacks.contains(&"broken".to_owned()), "{stacks:?}");
    assert_eq!(completed(&cluster, "resource show web"), ["page", "server"]);
    let verbs = completed(&cluster, "stack");
    assert!(verbs.contains(&"history".to_owned()), "{verbs:?}");
}
