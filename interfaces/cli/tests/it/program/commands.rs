//! Finds every command of the binary.

use super::anneal;

/// The flags that still work, but that the help does not list: the command, the flag, and what to
/// use instead.
pub(crate) const HIDDEN_FLAGS: [[&str; 3]; 14] = [
    ["plan", "--json", "-o json"],
    ["apply", "--json", "-o json"],
    ["apply", "--destroy", "anneal destroy"],
    ["destroy", "--json", "-o json"],
    ["plan", "--file FILE", "anneal plan FILE"],
    ["apply", "--file FILE", "anneal apply FILE"],
    ["destroy", "--file FILE", "anneal destroy FILE"],
    ["apply", "--auto-approve", "--yes"],
    ["apply", "--var NAME=VALUE", "-p"],
    ["stack cancel", "--rollback", "anneal stack rollback"],
    ["output", "--json", "-o json"],
    ["validate", "--json", "-o json"],
    ["validate", "--file FILE", "anneal validate FILE"],
    ["stack patch", "--parameter NAME=VALUE", "anneal apply -p"],
];

/// Returns the complete help of `command`, such as `stack show`, or of `anneal` if it is empty.
pub(crate) fn help(command: &str) -> String {
    let topic = if command.is_empty() { "all" } else { command };
    let result = anneal(&Vec::from_iter(
        ["help"].into_iter().chain(topic.split(' ')),
    ));
    assert_eq!(result.code, 0, "{command}: {}", result.stderr);
    result.stdout
}

/// Returns the subcommand names in the `Commands:` section of `help`.
pub(crate) fn subcommands(help: &str) -> Vec<&str> {
    help.lines()
        .skip_while(|line| *line != "Commands:")
        .skip(1)
        .take_while(|line| !line.is_empty())
        .filter(|line| line.starts_with("  ") && !line.starts_with("    "))
        .filter_map(|line| line.split_whitespace().next())
        .collect()
}

/// Returns `command` and every listed command below it, each with its help.
pub(crate) fn tree(command: &str) -> Vec<(String, String)> {
    let text = help(command);
    let mut all = vec![(command.to_owned(), text.clone())];
    for name in subcommands(&text) {
        all.extend(tree(format!("{command} {name}").trim()));
    }
    all
}
