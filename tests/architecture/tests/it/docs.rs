//! Keeps the manual short, and the contributor documentation consistent with the workspace.

use std::collections::BTreeSet;
use std::path::Path;

use super::assert_no_violations;
use super::workspace;

const CODE_MAP: &str = "docs/contributing/code-map.md";
const DEPENDENCIES: &str = "docs/contributing/dependencies.md";

/// Minimum number of paths to find in the code map. Finding fewer means that the page's format has
/// changed and this check no longer parses it.
const MIN_CODE_MAP_PATHS: usize = 20;

/// Maximum size of the hand-written manual, in words as `wc -w` counts them. A newcomer can read
/// this much in a day.
const MAX_MANUAL_WORDS: usize = 55_000;

/// Maximum length of a hand-written page, in lines. A longer page has more than a single topic.
const MAX_PAGE_LINES: usize = 400;

/// Returns the code spans of a Markdown page that look like paths.
fn paths_in(page: &str) -> BTreeSet<&str> {
    let spans = page.split('`').skip(1).step_by(2);
    spans
        .filter(|span| span.contains('/') && !span.contains([' ', '*', ':', '\n']))
        .collect()
}

#[test]
fn code_map_names_only_existing_paths() {
    let page = workspace::read(CODE_MAP);
    let paths = paths_in(&page);
    let count = paths.len();
    assert!(
        count >= MIN_CODE_MAP_PATHS,
        "{CODE_MAP} names only {count} paths"
    );
    let violations: Vec<_> = paths
        .iter()
        .filter(|path| !workspace::root().join(path).exists())
        .map(|path| format!("{CODE_MAP} names {path}, which does not exist"))
        .collect();
    assert_no_violations(&violations);
}

#[test]
fn code_map_covers_every_crate() {
    let page = workspace::read(CODE_MAP);
    let paths = paths_in(&page);
    let violations: Vec<_> = workspace::crates()
        .into_iter()
        .map(|member| member.directory)
        .filter(|directory| {
            !paths
                .iter()
                .any(|path| Path::new(path).starts_with(directory))
        })
        .map(|directory| format!("{CODE_MAP} does not mention {}/", directory.display()))
        .collect();
    assert_no_violations(&violations);
}

#[test]
fn every_external_dependency_has_a_documented_reason() {
    let manifest = workspace::read("Cargo.toml");
    let page = workspace::read(DEPENDENCIES);
    let (_, rest) = manifest
        .split_once("[workspace.dependencies]")
        .expect("the workspace declares its dependencies");
    let violations: Vec<_> = rest
        .lines()
        .take_while(|line| !line.starts_with('['))
        .filter_map(|line| line.split([' ', '=']).next())
        .filter(|name| !name.is_empty() && !name.starts_with('#') && !name.starts_with("anneal-"))
        .filter(|name| !page.contains(&format!("`{name}`")))
        .map(|name| format!("{DEPENDENCIES} gives no reason for `{name}`"))
        .collect();
    assert_no_violations(&violations);
}

#[test]
fn hand_written_manual_is_short() {
    let mut pages = workspace::files(Path::new("docs"), &["md"]);
    pages.extend(["README.md", "CONTRIBUTING.md", "SECURITY.md"].map(Into::into));
    let mut violations = Vec::new();
    let mut words = 0;
    for path in pages {
        let page = workspace::read(&path);
        if page.starts_with("<!-- Generated") {
            continue;
        }
        words += page.split_whitespace().count();
        let (path, lines) = (path.display(), page.lines().count());
        if lines > MAX_PAGE_LINES {
            violations.push(format!("{path} has {lines} lines, over {MAX_PAGE_LINES}"));
        }
    }
    if words > MAX_MANUAL_WORDS {
        violations.push(format!(
            "the hand-written manual has {words} words, over {MAX_MANUAL_WORDS}"
        ));
    }
    assert_no_violations(&violations);
}
