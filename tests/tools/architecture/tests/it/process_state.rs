//! Keeps the state of the process out of operations, so that several can run in one process.

use std::path::Path;

use super::assert_no_violations;
use super::workspace::{self, without_test_module};

/// The crates that get their directory, variables and terminal as arguments.
const DIRECTORIES: [&str; 2] = ["interfaces/operations", "interfaces/report"];

/// Code that prints, or that reads or changes what all threads of a process share.
const FORBIDDEN: [&str; 14] = [
    "env::",
    "current_dir",
    "path::absolute",
    "process::",
    "signal::",
    "stdin(",
    "stdout(",
    "stderr(",
    "print!",
    "println!",
    "print_notices",
    "run::execute",
    "run::inspect",
    "thread_local!",
];

/// Returns the forbidden fragments in a source file, with their line numbers.
fn uses_of_process_state(source: &str) -> Vec<(usize, &'static str)> {
    let mut found = Vec::new();
    for (number, line) in (1..).zip(without_test_module(source).lines()) {
        let code = line.split("//").next().unwrap_or_default();
        let fragments = FORBIDDEN.into_iter().filter(|it| code.contains(it));
        found.extend(fragments.map(|fragment| (number, fragment)));
        let mut words = code.split_whitespace();
        if words.find(|word| !word.starts_with("pub")) == Some("static") {
            found.push((number, "static"));
        }
    }
    found
}

#[test]
fn operations_neither_print_nor_use_the_state_of_the_process() {
    let crates = workspace::crates();
    let mut violations = Vec::new();
    for directory in DIRECTORIES {
        let member = crates
            .iter()
            .find(|it| it.directory == Path::new(directory));
        for path in member.expect("a crate in the directory").sources() {
            for (line, fragment) in uses_of_process_state(&workspace::read(&path)) {
                let path = path.display();
                violations.push(format!(
                    "{path}:{line}: instead of `{fragment}`, use the operation's `Context`"
                ));
            }
        }
    }
    assert_no_violations(&violations);
}

#[test]
fn static_items_are_reported_but_static_lifetimes_are_not() {
    let source = "pub static A: u8 = 0;\nconst B: &'static str = \"\"; // env::var\nenv::args();";
    assert_eq!(uses_of_process_state(source), [(1, "static"), (3, "env::")]);
}
