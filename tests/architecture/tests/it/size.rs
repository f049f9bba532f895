//! Limits the size of source files and crates.

use super::assert_no_violations;
use super::workspace::{self, Crate, without_test_module};

/// Maximum lines per file, excluding its test module. A longer file usually has more than one
/// responsibility.
const MAX_FILE_LINES: usize = 600;

/// Maximum lines per crate, including unit tests. A larger crate is slow to rebuild and hard to
/// navigate.
const MAX_CRATE_LINES: usize = 25_000;

#[test]
fn source_files_are_within_the_line_limit() {
    let mut violations = Vec::new();
    for path in workspace::crates().iter().flat_map(Crate::sources) {
        let lines = without_test_module(&workspace::read(&path)).lines().count();
        if lines > MAX_FILE_LINES {
            let path = path.display();
            violations.push(format!(
                "{path} has {lines} lines; the limit is {MAX_FILE_LINES}"
            ));
        }
    }
    assert_no_violations(&violations);
}

#[test]
fn crates_are_within_the_line_limit() {
    let mut violations = Vec::new();
    for member in workspace::crates() {
        let sources = member.sources().into_iter().map(workspace::read);
        let lines: usize = sources.map(|source| source.lines().count()).sum();
        if lines > MAX_CRATE_LINES {
            let name = member.name;
            violations.push(format!(
                "{name} has {lines} lines in src/; the limit is {MAX_CRATE_LINES}"
            ));
        }
    }
    assert_no_violations(&violations);
}
