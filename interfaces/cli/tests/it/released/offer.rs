//! What a help text offers, as command lines that have to be taken.

use std::collections::BTreeSet;

/// Options begin no further to the right than this; what stands further right explains them.
const OPTION_INDENT: usize = 6;

/// Nothing after these is read.
const ENDS_ALL: [&str; 2] = ["--help", "--version"];

/// Two command lines that together have every flag, long and short, with its value and, where it may be left out, without,
/// and every argument that the help of a command shows.
pub(crate) fn command_lines(command: &str, help: &str) -> [String; 2] {
    let command = command.trim_end_matches("--help").trim();
    let places: Vec<String> = arguments(help).map(|name| value(command, name)).collect();
    let begun = format!("{command} {}", places.join(" "));
    let (mut long, mut short) = (begun.clone(), begun);
    for line in help.lines().filter(|line| is_option(line)) {
        // `-f, --file <FILE>  The template …`, or `--wait[=<DURATION>]  Follow …`
        let shown = line.trim_start().split("  ").next().unwrap_or_default();
        let (names, placeholder) = shown.split_once(['<', '[']).unwrap_or((shown, ""));
        let names = names.trim_end();
        if ENDS_ALL.iter().any(|flag| names.ends_with(flag)) {
            continue;
        }
        let (abbreviated, name) = match names.split_once(", ") {
            Some((abbreviated, name)) => (Some(abbreviated), name),
            None => (None, names),
        };
        let value = value(name, placeholder.trim_start_matches(['=', '<']));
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

/// The names under `Arguments:`.
fn arguments(help: &str) -> impl Iterator<Item = &str> {
    help.lines()
        .skip_while(|line| *line != "Arguments:")
        .skip(1)
        .take_while(|line| !line.is_empty())
        .filter_map(|line| line.strip_prefix("  ")?.strip_prefix(['<', '[']))
}

/// Something that is taken where a help text has this placeholder.
fn value(of: &str, placeholder: &str) -> String {
    let name = placeholder.split(['>', ']']).next().unwrap_or_default();
    let value = match (of, name) {
        (_, "HOST:PORT" | "HOST:PORT,…") => "127.0.0.1:7400",
        (_, "DURATION") => "5s",
        (_, "KEY=VALUE") => "size=2",
        (_, "RESOURCE=ID") => "page=1",
        (_, "ID=HOST:PORT") => "1=127.0.0.1:7400",
        (_, "URL") => "https://127.0.0.1:7400",
        (_, "HOST") => "localhost",
        (_, "HOOK") => "pre-create",
        (_, "ROLE") => "viewer",
        (_, "BOOL") => "false",
        (_, "FORM") => "json",
        (_, "N" | "BYTES" | "MEMBER") => "1",
        ("--on-failure", _) => "halt",
        ("--drift", _) => "report",
        ("--phase", _) => "failed",
        ("completion", _) => "bash",
        // Names are free.
        _ => "1",
    };
    value.to_owned()
}

/// The environment variables that a help text names.
pub(crate) fn variables(help: &str) -> BTreeSet<String> {
    // Lines are broken anywhere.
    let text: Vec<&str> = help.split_whitespace().collect();
    let text = text.join(" ");
    let named = text.split("[env: ").skip(1);
    let names = named.filter_map(|rest| rest.split([']', '=']).next());
    names.map(str::to_owned).collect()
}
