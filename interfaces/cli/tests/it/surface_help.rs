//! Golden test for the help of every command. Scripts and users depend on the flags, so any change
//! must be visible in code review.
//!
//! Run `BLESS=1 make test CRATE=anneal ONLY=surface_help::` to update the golden file.

use crate::program::{anneal, compare_with_golden};

#[test]
fn help_matches_golden_file() {
    let mut text = String::new();
    let mut pending = vec![Vec::new()];
    while let Some(command) = pending.pop() {
        let help_text = help(&command);
        text.push_str(&format!(
            "{}\n$ anneal {}--help\n\n{}\n",
            "=".repeat(100),
            command
                .iter()
                .map(|word| format!("{word} "))
                .collect::<String>(),
            help_text
        ));
        for name in commands_in(&help_text).into_iter().rev() {
            let mut inner = command.clone();
            inner.push(name);
            pending.push(inner);
        }
    }
    compare_with_golden("help.txt", &text);
}

/// Checks the subcommands against a hand-written list. Other tests would miss a removed subcommand:
/// the golden file can simply be regenerated, and the `released` tests know only the subcommands of
/// earlier releases.
#[test]
fn all_expected_subcommands_exist() {
    for (group, subcommands) in [
        (
            None,
            "plan apply destroy review output up down serve config validate init console stack resource cluster ui engine provider heat namespace secret webhook token login logout whoami tls completion version",
        ),
        (
            Some("stack"),
            "create update patch preview import adopt export delete abandon check approve list show resources outputs events history watch \
             graph explain pause resume suspend cancel signal rollback snapshot",
        ),
        (Some("heat"), "import export"),
        (
            Some("review"),
            "request rollback list show approve reject apply",
        ),
        (
            Some("resource"),
            "show explain logs retry restart resolve signal metadata clear-hook mark",
        ),
        (
            Some("cluster"),
            "members status settings promote demote remove transfer-leader revoke revoked upgrade backup inspect restore recover replace drain undrain \
             alarms audit pause resume",
        ),
        (Some("config"), "check example"),
        (Some("engine"), "list forget"),
        (Some("provider"), "list schema install"),
        (Some("namespace"), "set show list unset"),
        (Some("secret"), "set list delete"),
        (Some("webhook"), "add list remove test"),
        (Some("token"), "create list revoke"),
        (Some("tls"), "ca member client show"),
    ] {
        let command: Vec<String> = group.into_iter().map(String::from).collect();
        let expected: Vec<&str> = subcommands.split_whitespace().collect();
        assert_eq!(commands_in(&help(&command)), expected, "{command:?}");
    }
}

fn help(command: &[String]) -> String {
    let mut arguments: Vec<&str> = command.iter().map(String::as_str).collect();
    arguments.push("--help");
    let result = anneal(&arguments);
    assert_eq!(result.code, 0, "{arguments:?}: {}", result.stderr);
    result.stdout
}

/// Returns the subcommand names in the `Commands:` section of `help`.
fn commands_in(help: &str) -> Vec<String> {
    help.lines()
        .skip_while(|line| *line != "Commands:")
        .skip(1)
        .take_while(|line| !line.is_empty())
        .filter(|line| line.starts_with("  ") && !line.starts_with("    "))
        .filter_map(|line| line.split_whitespace().next())
        .map(String::from)
        .collect()
}
