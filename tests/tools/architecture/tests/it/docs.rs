//! Keeps the contributor documentation consistent with the workspace.

use std::collections::BTreeSet;
use std::path::Path;

use super::assert_no_violations;
use super::workspace;

const CODE_MAP: &str = "docs/contributing/code-map.md";
const DEPENDENCIES: &str = "docs/contributing/dependencies.md";

/// Minimum number of paths to find in the code map. Finding fewer means that the page's format has
/// changed and this check no longer parses it.
const MIN_CODE_MAP_PATHS: usize = 20;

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
