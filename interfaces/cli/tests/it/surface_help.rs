//! Golden test for the help of every command. Scripts and users depend on the flags, so any change
//! must be visible in code review.
//!
//! Run `BLESS=1 make test CRATE=cli ONLY=surface_help::` to update the golden file.

use crate::program::commands::{HIDDEN_FLAGS, help, subcommands, tree};
use crate::program::{anneal, compare_with_golden};

/// Formats a block as `tests/released/` records it.
fn block(arguments: &str, help: &str) -> String {
    let arguments = arguments.trim_start();
    format!("{}\n$ anneal {arguments}\n\n{help}\n", "=".repeat(100))
}

#[test]
fn help_matches_golden_file() {
    let mut text = String::new();
    for (command, help) in tree("") {
        text += &block(&format!("{command} --help"), &help);
    }
    compare_with_golden("help.txt", &text);
}

#[test]
fn hidden_flags_are_accepted_but_not_listed() {
    for [command, flag, _] in HIDDEN_FLAGS {
        let line = format!("{command} {flag} --help");
        let help = anneal(&Vec::from_iter(line.split(' ')));
        assert_eq!(help.code, 0, "{line}: {}", help.stderr);
        let name = flag.split(' ').next().unwrap();
        let mut words = help.stdout.split([' ', ',', ']', '\n']);
        assert!(!words.any(|word| word == name), "{line}: {}", help.stdout);
    }
}

#[test]
fn short_help_fits_on_one_screen() {
    let overview = anneal(&["--help"]).stdout;
    assert!(overview.lines().count() <= 24, "{overview}");
    assert!(overview.lines().all(|line| line.len() <= 80), "{overview}");
    let words: Vec<&str> = overview.split([' ', ',', '\n']).collect();
    for name in subcommands(&help("")) {
        assert!(words.contains(&name), "{name}");
    }
    let plan = anneal(&["plan", "-h"]).stdout;
    compare_with_golden(
        "short_help.txt",
        &(block("--help", &overview) + &block("plan -h", &plan)),
    );
}

/// Checks the subcommands against a hand-written list. Other tests would miss a removed subcommand:
/// the golden file can simply be regenerated, and the `released` tests know only the subcommands of
/// the last release.
#[test]
fn all_expected_subcommands_exist() {
    for (group, expected) in [
        (
            None,
            "plan apply destroy review output up serve config validate init console stack resource cluster ui engine provider heat namespace secret webhook token login logout whoami tls completion version",
        ),
        (
            Some("stack"),
            "patch adopt export delete abandon check approve resolve list show resources events history watch \
             graph explain pause resume suspend cancel signal rollback snapshot",
        ),
        (Some("heat"), "import export"),
        (Some("review"), "rollback list show approve reject apply"),
        (
            Some("resource"),
            "show find explain logs retry restart resolve signal metadata clear-hook mark",
        ),
        (
            Some("cluster"),
            "members status settings promote demote remove transfer-leader revoke revoked issuer upgrade backup inspect restore recover replace drain undrain \
             alarms plans audit pause resume",
        ),
        (
            Some("cluster issuer"),
            "enable disable show export rotate activate",
        ),
        (Some("config"), "check example"),
        (Some("engine"), "list forget"),
        (Some("provider"), "list schema install"),
        (Some("namespace"), "set show list unset credentials"),
        (Some("secret"), "set list delete"),
        (Some("webhook"), "add list remove test"),
        (Some("token"), "create list revoke"),
        (Some("tls"), "ca member client show"),
    ] {
        let expected: Vec<&str> = expected.split_whitespace().collect();
        assert_eq!(
            subcommands(&help(group.unwrap_or_default())),
            expected,
            "{group:?}"
        );
    }
}
