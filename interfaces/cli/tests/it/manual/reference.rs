//! Generates the reference pages for commands, exit codes, configuration, metrics and error codes.

use std::collections::BTreeMap;
use std::fs;
use std::io::{Read, Write};
use std::net::TcpStream;

use anneal_proto::codes::ALL_ERROR_REASONS;
use anneal_proto::conflict::ConflictCode;
use anneal_statemachine::message::Message;
use anneal_template::ProblemCode;
use anneal_test_support::{Daemon, TEST_TIMEOUT, eventually, isolated_command};

use super::{BINARY, assert_reference_page, stdout_of, table};
use crate::program::commands::{HIDDEN_FLAGS, help, tree};

/// Returns the indented lines that follow `heading` in a help text.
fn help_section<'a>(help: &'a str, heading: &str) -> impl Iterator<Item = &'a str> {
    let lines = help.lines().skip_while(move |line| *line != heading);
    lines.skip(1).take_while(|line| line.starts_with(' '))
}

/// Splits a help text before each heading and each option.
fn help_entries(help: &str) -> Vec<String> {
    let mut entries = vec![String::new()];
    for line in help.lines().map(str::trim_end) {
        let is_option = line.starts_with("  -") || line.starts_with("      --");
        if is_option || !(line.is_empty() || line.starts_with(' ')) {
            entries.push(String::new());
        }
        *entries.last_mut().unwrap() += &format!("{line}\n");
    }
    entries
}

/// Formats the help of `command`, leaving out the global options.
fn command_section(command: &str, help: &str, global_entries: &[String]) -> String {
    let mut entries = help_entries(help);
    // Recognize a global option by the first five words of its help entry, because the layout of
    // the entry differs between commands.
    let start = |entry: &str| entry.split_whitespace().take(5).collect::<String>();
    let is_global = |entry: &String| global_entries.iter().any(|it| start(it) == start(entry));
    entries.retain(|entry| command.is_empty() || entry.trim() == "Options:" || !is_global(entry));
    let text = entries.concat();
    let text = text.trim_end().trim_end_matches("Options:").trim_end();
    let level = if command.contains(' ') { "###" } else { "##" };
    format!("\n{level} anneal {command}\n\n```text\n{text}\n```\n")
}

#[test]
fn command_reference_is_current() {
    let global_entries = help_entries(&help(""));
    let section =
        |(command, help): (String, String)| command_section(&command, &help, &global_entries);
    let commands: String = tree("").into_iter().map(section).collect();
    let flags = HIDDEN_FLAGS.map(|row| row.map(|cell| format!("`{cell}`")));
    let flags = table(["Command", "Flag", "Use instead"], flags);
    let page = format!(
        "# Commands\n\nThe options of `anneal` are global: every subcommand accepts them.\n{commands}\n\
         ## Hidden flags\n\nThese flags still work, but the help does not list them.\n\n{flags}"
    );
    assert_reference_page("cli.md", &page);
}

#[test]
fn exit_code_reference_is_current() {
    let help = help("");
    let rows = help_section(&help, "Exit codes:").map(|line| {
        let (code, meaning) = line.trim().split_once("  ").unwrap();
        [code.to_owned(), meaning.to_owned()]
    });
    let page = format!(
        "# Exit codes\n\nExit codes are stable across releases. For the cause of a failure, pass \
         `-o json` and read the\n[error code](error-codes.md).\n\n{}",
        table(["Code", "Meaning"], rows)
    );
    assert_reference_page("exit-codes.md", &page);
}

#[test]
fn configuration_reference_is_current() {
    let page = format!(
        "# Configuration\n\n\
         Every option of `anneal serve` can be set by a flag, an environment variable, or a key in \
         the TOML\nfile given with `--config`. Flags override variables, and variables override the \
         file.\n\n`anneal config example` prints the following file, which lists every key with its \
         default.\n\n```toml\n{}```\n",
        stdout_of(&["config", "example"])
    );
    assert_reference_page("configuration.md", &page);
}

/// Polls `/metrics` until the response contains `metric`.
fn scrape_until(address: &str, metric: &str) -> String {
    eventually(metric, TEST_TIMEOUT, || {
        let mut connection = TcpStream::connect(address).unwrap();
        write!(
            connection,
            "GET /metrics HTTP/1.0\r\nHost: {address}\r\n\r\n"
        )
        .unwrap();
        let mut response = String::new();
        connection.read_to_string(&mut response).unwrap();
        if response.contains(&format!("# HELP {metric} ")) {
            Ok(response)
        } else {
            Err(response)
        }
    })
}

/// Returns the metrics of a member. A metric is exported only once it has a sample, so this
/// function first makes the member run an action, write a backup and raise an alarm.
fn scrape_metrics() -> String {
    let directory = tempfile::tempdir().unwrap();
    let anneal = |arguments: &str| {
        let mut command = isolated_command(BINARY);
        command.current_dir(&directory).args(arguments.split(' '));
        command.env("ANNEAL_HOST_DIR", directory.path().join("host"));
        command
    };
    let serve =
        anneal("serve --data-dir data --listen 127.0.0.1:0 --backup-dir link --backup-every 1s");
    let (backups, link) = (
        directory.path().join("backups"),
        directory.path().join("link"),
    );
    fs::create_dir(&backups).unwrap();
    std::os::unix::fs::symlink(&backups, &link).unwrap();
    let mut member = Daemon::spawn(&serve, &directory.path().join("log"));
    let address = member.wait_until_serving();

    let template = "heat_template_version: 2021-04-16\n\
                    resources: { a: { type: Anneal::Command, properties: { create: 'true' } } }";
    fs::write(directory.path().join("stack.yaml"), template).unwrap();
    let up = anneal(&format!("--endpoints {address} up stack.yaml")).output();
    assert!(up.as_ref().unwrap().status.success(), "{up:?}");

    let healthy = scrape_until(&address, "anneal_backup_age_seconds");
    // Raise an alarm by making backups fail: replace their directory with a dangling link.
    fs::rename(&backups, directory.path().join("moved")).unwrap();
    healthy + &scrape_until(&address, "anneal_alarms")
}

#[test]
fn metrics_reference_is_current() {
    let metrics = scrape_metrics();
    let metadata = |prefix: &str| -> BTreeMap<&str, &str> {
        let lines = metrics.lines().filter_map(|line| line.strip_prefix(prefix));
        lines.filter_map(|line| line.split_once(' ')).collect()
    };
    let descriptions = metadata("# HELP ");
    assert!(
        descriptions.contains_key("anneal_action_seconds"),
        "{metrics}"
    );
    let rows = metadata("# TYPE ").into_iter().map(|(name, kind)| {
        let suffix = if kind == "counter" { "_total" } else { "" };
        [
            format!("`{name}{suffix}`"),
            kind.to_owned(),
            descriptions[name].to_owned(),
        ]
    });
    let page = format!(
        "# Metrics\n\nEach member serves these metrics at `/metrics`. See \
         [monitoring](../guides/monitoring.md) for the\nsetup.\n\n{}",
        table(["Name", "Type", "Description"], rows)
    );
    assert_reference_page("metrics.md", &page);
}

#[test]
fn error_code_reference_is_current() {
    let row = |code: &str, description: &str| [format!("`{code}`"), description.to_owned()];
    let errors = ALL_ERROR_REASONS.iter().map(|(code, text)| row(code, text));
    let conflicts = ConflictCode::ALL.iter().map(|(code, text)| row(code, text));
    let problems = ProblemCode::ALL.iter();
    let problems = problems.map(|code| row(code.as_str(), code.description()));
    let messages = Message::ALL.iter().map(|info| {
        let [code, description] = row(info.code, info.description.trim());
        let arguments: Vec<_> = info.arguments.iter().map(|it| format!("`{it}`")).collect();
        [code, arguments.join(", "), description]
    });
    let page = format!(
        "# Error codes\n\n\
         The wording of a message can change in any release. Programs should match on these codes, \
         which are\nstable.\n\n\
         ## Request errors\n\n\
         A failed request carries its code in the `reason` field of the gRPC `ErrorDetail`.\n\n{}\n\
         ## Conflicts\n\n\
         A plan lists each [conflict](../concepts/consent.md#conflicts) among its warnings, with the \
         severity\n`conflict`.\n\n{}\n\
         ## Template problems\n\n\
         Each error or warning about a template has a `code` and named `arguments`.\n\n{}\n\
         ## Events and wait reasons\n\n\
         Events have a `code` and named `arguments`. Stacks, resources and explanations list the \
         same pair\nin `reason_details`.\n\n{}",
        table(["Code", "Meaning"], errors),
        table(["Code", "Meaning"], conflicts),
        table(["Code", "Meaning"], problems),
        table(["Code", "Arguments", "Meaning"], messages),
    );
    assert_reference_page("error-codes.md", &page);
}
