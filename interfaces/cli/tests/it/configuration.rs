//! Tests for member configuration: flags override environment variables, which override the file.
//! Errors in the file include line numbers.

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

/// Runs `config check` and returns a function that maps a key to its effective value and source.
fn effective_settings(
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
        let source = setting["place"].as_str().or(setting["source"].as_str());
        (
            setting["value"].to_string(),
            source.expect("text").to_owned(),
        )
    }
}

#[test]
fn flags_override_variables_and_variables_override_file() {
    let directory = directory_with(
        "data-dir = 'of-the-file'\nlisten = '192.0.2.1:1'\nhost-id = 'of-the-file'\nlabel = { zone = 'north' }\n",
    );
    let mut serve = command();
    serve.args(["serve", "--config", "anneal.toml"]);
    serve.env("ANNEAL_DATA_DIR", "of-the-variable");
    serve.env("ANNEAL_LISTEN", "192.0.2.2:1");
    // The addresses in the file and the environment cannot be bound, so a successful start proves
    // that the flag takes precedence.
    let member = Member::spawn(serve.current_dir(directory.path()));
    assert!(member.address.starts_with("127.0.0.1:"));
    assert!(directory.path().join("of-the-variable").is_dir());
    assert!(!directory.path().join("of-the-file").exists());
    let engines = member.run_client(&["engine", "list", "-o", "json"]).stdout;
    assert!(engines.contains("\"of-the-file\""), "{engines}");
}

#[test]
fn config_check_reports_effective_values_and_sources() {
    let directory = directory_with(
        "data-dir = 'd'\njoin = ['a:1', 'b:1']\ncapacity = 3\nencryption-key-file = 'gone'\nlearner = true\n",
    );
    let key = "k".repeat(32);
    let setting = effective_settings(
        directory.path(),
        &[
            ("ANNEAL_CAPACITY", "9"),
            ("ANNEAL_LEARNER", "no"),
            ("ANNEAL_JOIN", ""),
            ("ANNEAL_MAX_NESTING", "70"),
            ("ANNEAL_ENCRYPTION_KEY_COMMAND", &format!("echo {key}")),
        ],
    );
    let assert_setting = |key: &str, value: &str, source: &str| {
        assert_eq!(setting(key), (value.to_owned(), source.to_owned()), "{key}");
    };
    assert_setting("data-dir", "\"d\"", "anneal.toml:1");
    assert_setting("join", "[\"a:1\",\"b:1\"]", "anneal.toml:2");
    assert_setting("capacity", "\"9\"", "ANNEAL_CAPACITY");
    assert_setting("learner", "false", "ANNEAL_LEARNER");
    assert_setting("max-nesting", "\"70\"", "ANNEAL_MAX_NESTING");
    assert_setting("listen", "\"127.0.0.1:7400\"", "default");
    // `encryption-key-command` and `encryption-key-file` are mutually exclusive. Setting the first
    // in the environment therefore unsets the second, which comes from the file.
    assert_setting(
        "encryption-key-command",
        "\"******\"",
        "ANNEAL_ENCRYPTION_KEY_COMMAND",
    );
    assert_setting("encryption-key-file", "null", "default");
}

#[test]
fn member_does_not_start_with_invalid_config_file() {
    let directory = directory_with("data-dir = 'd'\nlisen = '127.0.0.1:0'\ncapacity = 'many'\n");
    let expected = "error: anneal.toml:2: unknown key lisen; did you mean listen?\n\
                error: anneal.toml:3: capacity: \"many\": invalid digit found in string\n";
    let check = anneal_in(directory.path(), &["config", "check", "anneal.toml"]);
    assert_eq!((check.code, check.stderr.as_str()), (1, expected));
    let serve = anneal_in(directory.path(), &["serve", "--config", "anneal.toml"]);
    assert_eq!((serve.code, serve.stderr.as_str()), (2, expected));
    assert!(!directory.path().join("d").exists());
}

#[test]
fn config_check_validates_files_and_required_options() {
    for (config, expected) in [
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
        assert_eq!(
            (check.code, check.stderr.as_str()),
            (1, expected),
            "{config}"
        );
        assert!(!directory.path().join("d").exists());
    }
}

#[test]
fn example_config_keeps_defaults_until_uncommented() {
    let directory = directory_with("");
    let example = anneal_in(directory.path(), &["config", "example"]).stdout;
    let edited = example.replace("#data-dir = \"DIR\"", "data-dir = 'd'");
    assert_ne!(edited, example);
    fs::write(directory.path().join("anneal.toml"), edited).expect("a file");
    let setting = effective_settings(directory.path(), &[]);
    assert_eq!(setting("capacity"), ("\"64\"".into(), "default".into()));
    assert_eq!(setting("data-dir").0, "\"d\"");
}

#[test]
fn backup_schedule_is_read_from_file_and_variables() {
    let directory = directory_with("data-dir = 'd'\nbackup-dir = 'b'\nbackup-every = '2h'\n");
    let setting = effective_settings(directory.path(), &[("ANNEAL_BACKUP_KEEP", "3")]);
    assert_eq!(setting("backup-every").0, "\"2h\"");
    assert_eq!(setting("backup-keep").0, "\"3\"");
}

#[test]
fn json_log_format_emits_only_json() {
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
        // Ignore the error: if the configuration is invalid, the member has already exited.
        let _ = member.kill();
        assert_eq!(
            member.wait_with_output().expect("the process exits").stdout,
            b""
        );
        read.expect("a line");
        serde_json::from_str::<serde_json::Value>(&first).expect(&first)
    };
    let startup = serve("d");
    assert!(startup["message"].to_string().contains("anneal serves on"));
    let failure = serve("anneal.toml");
    assert_eq!(failure["level"], "ERROR");
    assert!(failure["message"].to_string().contains("anneal.toml"));
}

#[test]
fn every_command_has_a_man_page() {
    let directory = directory_with("");
    let generated = anneal_in(directory.path(), &["manual", "man"]);
    assert_eq!(generated.code, 0, "{}", generated.stderr);
    for (page, expected) in [
        ("anneal.1", "keep the infrastructure as declared"),
        ("anneal-serve.1", "data\\-dir"),
        ("anneal-apply.1", "on\\-failure"),
    ] {
        let text = fs::read_to_string(directory.path().join("man").join(page)).expect(page);
        assert!(text.contains(expected), "{page}");
    }
}
