//! Keeps the state machine and the language crates deterministic and free of I/O.

use super::assert_no_violations;
use super::workspace::{self, without_test_module};

const LANGUAGES: &str = "languages";

/// Crates in or under these directories must be deterministic and free of I/O.
const PURE_DIRECTORIES: [&str; 4] = ["statemachine", "common/diff", "common/message", LANGUAGES];

/// Strings that must not appear in the source of a deterministic crate, because they indicate the
/// use of I/O, clocks, threads or randomness.
const EFFECTS: [&str; 14] = [
    "std::time",
    "Instant::now",
    "SystemTime",
    "std::fs",
    "std::net",
    "std::thread",
    "std::process",
    "std::env",
    "async fn",
    "tokio",
    "tracing",
    "rand::",
    "println!",
    "RandomState",
];

/// Collections that are forbidden because their iteration order differs between processes.
const HASH_COLLECTIONS: [&str; 2] = ["HashMap", "HashSet"];

/// Comment text that exempts a source file from the ban on `HashMap` and `HashSet`. Meant for
/// wrapper types that offer no iteration, so that the random order is never visible.
const LOOKUP_ONLY_MARKER: &str = "lookup only: it has no iteration";

/// Types that are forbidden in the state machine, because replicas must compute identical results
/// on every platform.
const FLOATS: [&str; 2] = ["f32", "f64"];

/// Returns the forbidden fragments in a source file, with their line numbers.
fn impurities(source: &str, is_state_machine: bool) -> Vec<(usize, &'static str)> {
    let mut forbidden = EFFECTS.to_vec();
    if !source.contains(LOOKUP_ONLY_MARKER) {
        forbidden.extend(HASH_COLLECTIONS);
    }
    if is_state_machine {
        forbidden.extend(FLOATS);
    }
    let mut found = Vec::new();
    for (number, line) in (1..).zip(without_test_module(source).lines()) {
        let code = line.split("//").next().unwrap_or_default();
        let fragments = forbidden
            .iter()
            .filter(|fragment| code.contains(**fragment));
        found.extend(fragments.map(|fragment| (number, *fragment)));
    }
    found
}

#[test]
fn pure_crates_have_no_effects() {
    let crates = workspace::crates();
    let mut violations = Vec::new();
    for directory in PURE_DIRECTORIES {
        let sources: Vec<_> = crates
            .iter()
            .filter(|member| member.directory.starts_with(directory))
            .flat_map(|member| member.sources())
            .collect();
        assert!(!sources.is_empty(), "{directory}/ contains no crate");
        for path in sources {
            let source = workspace::read(&path);
            for (line, fragment) in impurities(&source, directory != LANGUAGES) {
                let path = path.display();
                violations.push(format!(
                    "{path}:{line}: a pure crate must not use `{fragment}`"
                ));
            }
        }
    }
    assert_no_violations(&violations);
}

#[test]
fn effects_are_reported_outside_comments_and_tests() {
    let source = "use std::fs; // tokio\ntype T = HashMap<u8, f64>;\n\
                  #[cfg(test)]\nmod tests { use std::env; }";
    assert_eq!(impurities(source, false), [(1, "std::fs"), (2, "HashMap")]);
    let marked = format!("{source} // {LOOKUP_ONLY_MARKER}");
    assert_eq!(impurities(&marked, true), [(1, "std::fs"), (2, "f64")]);
}
