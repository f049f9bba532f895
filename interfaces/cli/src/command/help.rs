//! Shortens the help of the main commands to one screen. `anneal help all` and `anneal COMMAND
//! --help` show the rest.

use std::fmt::Write as _;

use clap::{Arg, Command};

/// The groups of commands that the overview describes one by one.
const MAIN_GROUPS: [(&str, &[&str]); 2] = [
    ("Deploy", &["plan", "apply", "destroy", "output"]),
    ("Operate", &["stack", "resource", "review", "ui"]),
];

/// The groups of commands that the overview only names. All other commands form a last group.
const OTHER_GROUPS: [(&str, &[&str]); 3] = [
    ("Write", &["validate", "init", "console", "provider"]),
    ("Cluster", &["serve", "cluster", "engine", "config", "tls"]),
    (
        "Teams",
        &[
            "login",
            "logout",
            "whoami",
            "token",
            "namespace",
            "secret",
            "webhook",
        ],
    ),
];

/// The flags that `-h` shows for `plan`, `apply` and `destroy`.
const COMMON_FLAGS: [&str; 15] = [
    "all",
    "parameter",
    "environment",
    "var-file",
    "stack",
    "yes",
    "out",
    "replace",
    "target",
    "import-state",
    "request-review",
    "detailed-exitcode",
    "endpoints",
    "namespace",
    "output",
];

/// Replaces the help of `anneal` itself with an overview of the commands, grouped by task.
pub(crate) fn with_overview(root: Command) -> Command {
    let heading = *root.get_styles().get_header();
    let mut rest: Vec<&Command> = root.get_subcommands().collect();
    rest.retain(|command| !command.is_hide_set());
    let mut text = format!(
        "{}\n\n{heading}Usage:{heading:#} anneal [OPTIONS] <COMMAND>\n\n",
        root.get_about().unwrap_or_default()
    );
    for (title, names) in MAIN_GROUPS {
        let _ = writeln!(text, "{heading}{title}:{heading:#}");
        for command in rest.extract_if(.., |command| names.contains(&command.get_name())) {
            let about = command.get_about().unwrap_or_default();
            let _ = writeln!(text, "  {:<9} {about}", command.get_name());
        }
        text.push('\n');
    }
    let mut rest: Vec<&str> = rest.into_iter().map(Command::get_name).collect();
    rest.retain(|name| !OTHER_GROUPS.iter().any(|(_, names)| names.contains(name)));
    for (title, names) in OTHER_GROUPS.into_iter().chain([("Other", &rest[..])]) {
        let padding = " ".repeat(10 - title.len());
        let _ = writeln!(
            text,
            "{heading}{title}:{heading:#}{padding} {}",
            names.join(", ")
        );
    }
    text.push_str(if cfg!(feature = "server") {
        "\nState is kept in ./.anneal, unless --endpoints HOST:PORT selects a cluster.\n"
    } else {
        "\nThis build is only a client, without local state, serve, config and heat.\nSelect a \
         cluster with --endpoints HOST:PORT.\n"
    });
    text.push_str("To use OpenTofu's commands and flags, run `anneal tofu COMMAND`.\n");
    text.push_str("For details, run `anneal COMMAND -h` or `anneal help all`.");
    root.override_help(text)
}

/// Hides all but the [`COMMON_FLAGS`] of the subcommand `name`. Clap's `hide_short_help` is not
/// used, because it would switch `--help` to a layout that is twice as long.
pub(crate) fn with_common_flags(root: Command, name: &str) -> Command {
    let hide_rare = |flag: Arg| match flag.get_long() {
        Some(long) if !COMMON_FLAGS.contains(&long) => flag.hide(true),
        _ if flag.is_global_set() => flag,
        _ => flag.help_heading(None),
    };
    let footer = format!("For all flags, run `anneal {name} --help`.");
    root.mut_args(hide_rare).mut_subcommand(name, |command| {
        command.mut_args(hide_rare).after_help(footer)
    })
}
