//! The help of every command, held against the committed copy: flags and their words are what scripts and people rely
//! on, so a change of them must be seen in a review.
//!
//! `BLESS=1 make test CRATE=anneal ONLY=surface_help::` writes the copy anew.

use crate::program::{anneal, compare_with_golden};

#[test]
fn help_is_as_committed() {
    let mut text = String::new();
    let mut waiting = vec![Vec::new()];
    while let Some(command) = waiting.pop() {
        let shown = help(&command);
        text.push_str(&format!(
            "{}\n$ anneal {}--help\n\n{}\n",
            "=".repeat(100),
            command
                .iter()
                .map(|word| format!("{word} "))
                .collect::<String>(),
            shown
        ));
        for name in commands_in(&shown).into_iter().rev() {
            let mut inner = command.clone();
            inner.push(name);
            waiting.push(inner);
        }
    }
    compare_with_golden("help.txt", &text);
}

/// By hand, so that no verb is lost when the copy is written anew: what earlier releases had is held by `released.rs`, but not
/// what has come since.
#[test]
fn the_promised_commands_are_all_there() {
    for (family, verbs) in [
        (
            None,
            "up down serve config validate stack resource cluster ui engine provider token whoami tls completion version",
        ),
        (
            Some("stack"),
            "create update patch preview import adopt export delete abandon check list show resources outputs events history watch \
             graph explain pause resume suspend cancel rollback snapshot",
        ),
        (
            Some("resource"),
            "show explain logs retry restart resolve signal metadata clear-hook mark",
        ),
        (
            Some("cluster"),
            "members status promote demote remove transfer-leader revoke revoked upgrade backup inspect restore recover replace drain undrain \
             alarms audit pause resume",
        ),
        (Some("config"), "check example"),
        (Some("engine"), "list forget"),
        (Some("provider"), "list schema install"),
        (Some("token"), "create list revoke"),
        (Some("tls"), "ca member client show"),
    ] {
        let command: Vec<String> = family.into_iter().map(String::from).collect();
        let promised: Vec<&str> = verbs.split_whitespace().collect();
        assert_eq!(commands_in(&help(&command)), promised, "{command:?}");
    }
}

fn help(command: &[String]) -> String {
    let mut arguments: Vec<&str> = command.iter().map(String::as_str).collect();
    arguments.push("--help");
    let ended = anneal(&arguments);
    assert_eq!(ended.code, 0, "{arguments:?}: {}", ended.stderr);
    ended.stdout
}

/// The names in the `Commands:` part of a help text.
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
