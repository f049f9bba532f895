//! Parses recorded help text into command lines that the current binary must accept.

use std::collections::BTreeSet;

/// Maximum indentation of an option line. Lines with more indentation are descriptions.
const OPTION_INDENT: usize = 6;

/// Flags that stop argument parsing.
const TERMINATING_FLAGS: [&str; 2] = ["--help", "--version"];

/// Builds two command lines that together use every argument and flag in `help`. They cover long
/// and short forms, and optional values both present and omitted.
pub(crate) fn command_lines(command: &str, help: &str) -> [String; 2] {
    let command = command.trim_end_matches("--help").trim();
    let positionals: Vec<String> = arguments(help)
        .map(|name| sample_value(command, name))
        .collect();
    let prefix = format!("{command} {}", positionals.join(" "));
    let (mut long, mut short) = (prefix.clone(), prefix);
    for line in help.lines().filter(|line| is_option(line)) {
        // Example lines: `-f, --file <FILE>  The template …` or `--wait[=<DURATION>]  Follow …`
        let usage = line.trim_start().split("  ").next().unwrap_or_default();
        let (names, placeholder) = usage.split_once(['<', '[']).unwrap_or((usage, ""));
        let names = names.trim_end();
        if TERMINATING_FLAGS.iter().any(|flag| names.ends_with(flag)) {
            continue;
        }
        let (abbreviated, name) = match names.split_once(", ") {
            Some((abbreviated, name)) => (Some(abbreviated), name),
            None => (None, names),
        };
        let value = sample_value(name, placeholder.trim_start_matches(['=', '<']));
        if placeholder.is_empty() {
            long += &format!(" {name}");
        } else if placeholder.starts_with('=') {
            long += &format!(" {name}={value}");
            short += &format!(" {name}");
        } else {
            long += &format!(" {name} {value}");
        }
        match abbreviated {
            Some(flag) if placeholder.is_empty() => short += &format!(" {flag}"),
            Some(flag) => short += &format!(" {flag} {value}"),
            None => {}
        }
    }
    [long, short]
}

fn is_option(line: &str) -> bool {
    let text = line.trim_start();
    // Unindented lines are prose that happens to wrap before a flag.
    text.starts_with('-') && (1..=OPTION_INDENT).contains(&(line.len() - text.len()))
}

/// Returns the names of the positional arguments in the `Arguments:` section.
fn arguments(help: &str) -> impl Iterator<Item = &str> {
    help.lines()
        .skip_while(|line| *line != "Arguments:")
        .skip(1)
        .take_while(|line| !line.is_empty())
        .filter_map(|line| line.strip_prefix("  ")?.strip_prefix(['<', '[']))
}

/// Returns a valid value for `placeholder` in the flag or command `owner`.
fn sample_value(owner: &str, placeholder: &str) -> String {
    let name = placeholder.split(['>', ']']).next().unwrap_or_default();
    let value = match (owner, name) {
        (_, "HOST:PORT" | "HOST:PORT,…") => "127.0.0.1:7400",
        (_, "DURATION") => "5s",
        (_, "KEY=VALUE" | "NAME=VALUE") => "size=2",
        (_, "RESOURCE=ID") => "page=1",
        (_, "ID=HOST:PORT") => "1=127.0.0.1:7400",
        (_, "URL") => "https://127.0.0.1:7400",
        (_, "HOST") => "localhost",
        (_, "HOOK") => "pre-create",
        (_, "ROLE") => "viewer",
        (_, "BOOL") => "false",
        (_, "SIZE") => "1GiB",
        (_, "FORM") => "json",
        (_, "N" | "BYTES" | "MEMBER") => "1",
        ("--on-failure", _) => "halt",
        ("--drift" | "--heat-drift", _) => "report",
        ("--when-out-of-date", _) => "report",
        ("--cluster-credentials", _) => "run",
        ("--publish-state", _) => "false",
        ("--phase", _) => "failed",
        ("--lockfile", _) => "readonly",
        ("--preset", _) => "restricted",
        ("--host-access", _) => "deny",
        ("--require-approval", _) => "always",
        ("--clear", "RULE") => "pool",
        ("--format", "FORMAT") => "json",
        ("--event", _) => "failed",
        ("completion", _) => "bash",
        // The remaining placeholders are names, which accept any value.
        _ => "1",
    };
    value.to_owned()
}

/// Returns the environment variables listed in `help`.
pub(crate) fn variables(help: &str) -> BTreeSet<String> {
    // Normalize whitespace, because the help text may wrap inside an `[env: …]` note.
    let text: Vec<&str> = help.split_whitespace().collect();
    let text = text.join(" ");
    let named = text.split("[env: ").skip(1);
    let names = named.filter_map(|rest| rest.split([']', '=']).next());
    names.map(str::to_owned).collect()
}
