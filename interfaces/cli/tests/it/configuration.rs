//! A member's settings: a flag before a variable, a variable before the file, and what is wrong told with its line.

use std::fs;
use std::io::{BufRead, BufReader};
use std::path::Path;
use std::process::{Command, Stdio};

use crate::program::{Member, anneal_in, command};
use tempfile::TempDir;

fn directory_with(config: &str) -> TempDir {
    let directory = TempDir::with_prefix("anneal-test-").expect("a temporary directory");
    fs::write(directory.path().join("anneal.toml"), config).expect("a file");
    directory
}

/// What `config check` says of a key: its value, and where that comes from.
fn shown(
    directory: &Path,
    variables: &[(&str, &str)],
) -> impl Fn(&str) -> (String, String) + use<> {
    let mut check = command();
    check.args(["config", "check", "anneal.toml", "-o", "json"]);
    let check: &mut Command = check.current_dir(directory).envs(variables.iter().copied());
    let output = check.output().expect("the binary starts");
    assert!(output.status.success(), "{output:?}");
    let listed: Vec<serde_json::Value> =
        serde_json::from_slice(&output.stdout).expect("a list in JSON");
    move |key| {
        let found = listed.iter().find(|setting| setting["key"] == key);
        let setting = found.unwrap_or_else(|| panic!("{key} is not listed"));
        let from = setting["place"].as_str().or(setting["source"].as_str());
        (setting["value"].to_string(), from.expect("text").to_owned())
    }
}

#[test]
fn flags_count_before_variables_and_these_before_the_file() {
    let directory = directory_with(
        "data-dir = 'of-the-file'\nlisten = '192.0.2.1:1'\nhost-id = 'of-the-file'\nlabel = { zone = 'north' }\n",
    );
    let mut serve = command();
    serve.args(["serve", "--config", "anneal.toml"]);
    serve.env("ANNEAL_DATA_DIR", "of-the-variable");
    serve.env("ANNEAL_LISTEN", "192.0.2.2:1");
    // It listens where its flag says, or it would not start.
    let member = Member::run(serve.current_dir(directory.path()));
    assert!(member.address.starts_with("127.0.0.1:"));
    assert!(directory.path().join("of-the-variable").is_dir());
    assert!(!directory.path().join("of-the-file").exists());
    let engines = member.ask(&["engine", "list", "-o", "json"]).stdout;
    assert!(engines.contains("\"of-the-file\""), "{engines}");
}

#[test]
fn the_check_says_what_counts_and_where_it_comes_from() {
    let directory = directory_with(
        "data-dir = 'd'\njoin = ['a:1', 'b:1']\ncapacity = 3\nencryption-key-file = 'gone'\nlearner = true\n",
    );
    let key = "k".repeat(32);
    let of = shown(
        directory.path(),
        &[
            ("ANNEAL_CAPACITY", "9"),
            ("ANNEAL_LEARNER", "no"),
            ("ANNEAL_JOIN", ""),
            ("ANNEAL_MAX_NESTING", "70"),
            ("ANNEAL_ENCRYPTION_KEY_COMMAND", &format!("echo {key}")),
        ],
    );
    let is = |key: &str, value: &str, from: &str| {
        assert_eq!(of(key), (value.to_owned(), from.to_owned()), "{key}");
    };
    is("data-dir", "\"d\"", "anneal.toml:1");
    is("join", "[\"a:1\",\"b:1\"]", "anneal.toml:2");
    is("capacity", "\"9\"", "ANNEAL_CAPACITY");
    is("learner", "false", "ANNEAL_LEARNER");
    is("max-nesting", "\"70\"", "ANNEAL_MAX_NESTING");
    is("listen", "\"127.0.0.1:7400\"", "default");
    // Only one of both can be given, so that of the file gives way.
    is(
        "encryption-key-command",
        "\"***\"",
        "ANNEAL_ENCRYPTION_KEY_COMMAND",
    );
    is("encryption-key-file", "null", "default");
}

#[test]
fn a_member_does_not_start_with_a_file_that_is_wrong() {
    let directory = directory_with("data-dir = 'd'\nlisen = '127.0.0.1:0'\ncapacity = 'many'\n");
    let told = "error: anneal.toml:2: there is no key lisen; the nearest is listen\n\
                error: anneal.toml:3: capacity: \"many\": invalid digit found in string\n";
    let check = anneal_in(directory.path(), &["config", "check", "anneal.toml"]);
    assert_eq!((check.code, check.stderr.as_str()), (1, told));
    let serve = anneal_in(directory.path(), &["serve", "--config", "anneal.toml"]);
    assert_eq!((serve.code, serve.stderr.as_str()), (2, told));
    assert!(!directory.path().join("d").exists());
}

#[test]
fn certificates_and_the_key_are_read_by_the_check() {
    for (config, told) in [
        (
            "",
            "error: the following required arguments were not provided: --data-dir <DIR>\n",
        ),
        (
            "data-dir = 'd'\ntls-ca = 'gone.crt'\ntls-cert = 'a'\ntls-key = 'b'\n",
            "error: cannot use gone.crt: No such file or directory (os error 2)\n",
        ),
        (
            "data-dir = 'd'\nencryption-key-file = 'gone'\n",
            "error: --encryption-key-file gone: No such file or directory (os error 2)\n",
        ),
        (
            "data-dir = 'anneal.toml'\n",
            "error: --data-dir anneal.toml: anneal.toml is not a directory\n",
        ),
        (
            "data-dir = 'd'\nbackup-dir = 'anneal.toml/b'\n",
            "error: --backup-dir anneal.toml/b: anneal.toml is not a directory\n",
        ),
        (
            "data-dir = 'd'\nbackup-keep = 5\n",
            "error: the following required arguments were not provided: --backup-dir <DIR>\n",
        ),
        (
            "data-dir = 'd'\nengine-lease = '1s'\n",
            "error: --engine-lease must be longer than --engine-heartbeat\n",
        ),
    ] {
        let directory = directory_with(config);
        let check = anneal_in(directory.path(), &["config", "check", "anneal.toml"]);
        assert_eq!((check.code, check.stderr.as_str()), (1, told), "{config}");
        assert!(!directory.path().join("d").exists());
    }
}

#[test]
fn the_example_changes_nothing_until_something_is_uncommented() {
    let directory = directory_with("");
    let example = anneal_in(directory.path(), &["config", "example"]).stdout;
    let own = example.replace("#data-dir = \"DIR\"", "data-dir = 'd'");
    assert_ne!(own, example);
    fs::write(directory.path().join("anneal.toml"), own).expect("a file");
    let of = shown(directory.path(), &[]);
    assert_eq!(of("capacity"), ("\"64\"".into(), "default".into()));
    assert_eq!(of("data-dir").0, "\"d\"");
}

#[test]
fn backups_are_scheduled_by_the_file_and_by_variables() {
    let directory = directory_with("data-dir = 'd'\nbackup-dir = 'b'\nbackup-every = '2h'\n");
    let of = shown(directory.path(), &[("ANNEAL_BACKUP_KEEP", "3")]);
    assert_eq!(of("backup-every").0, "\"2h\"");
    assert_eq!(of("backup-keep").0, "\"3\"");
}

#[test]
fn a_log_for_programs_has_nothing_but_json_whatever_is_filtered() {
    let directory = directory_with("");
    let serve = |data_dir: &str| {
        let mut serve = command();
        serve.args(["serve", "--listen", "127.0.0.1:0", "--data-dir", data_dir]);
        serve.envs([("ANNEAL_LOG_FORMAT", "json"), ("ANNEAL_LOG", "off")]);
        serve.stdout(Stdio::piped()).stderr(Stdio::piped());
        let started = serve.current_dir(directory.path()).spawn();
        let mut member = started.expect("the binary starts");
        let mut first = String::new();
        let read = BufReader::new(member.stderr.take().expect("a pipe")).read_line(&mut first);
        // A member that was refused has ended by itself.
        let _ = member.kill();
        assert_eq!(member.wait_with_output().expect("it ends").stdout, b"");
        read.expect("a line");
        serde_json::from_str::<serde_json::Value>(&first).expect(&first)
    };
    let serves = serve("d");
    assert!(serves["message"].to_string().contains("anneal serves on"));
    let refused = serve("anneal.toml");
    assert_eq!(refused["level"], "ERROR");
    assert!(refused["message"].to_string().contains("anneal.toml"));
}

#[test]
fn every_command_has_a_man_page() {
    let directory = directory_with("");
    let made = anneal_in(directory.path(), &["manual", "man"]);
    assert_eq!(made.code, 0, "{}", made.stderr);
    for (page, has) in [
        ("anneal.1", "makes the world match"),
        ("anneal-serve.1", "data\\-dir"),
        ("anneal-stack-create.1", "on\\-failure"),
    ] {
        let text = fs::read_to_string(directory.path().join("man").join(page)).expect(page);
        assert!(text.contains(has), "{page}");
    }
}
