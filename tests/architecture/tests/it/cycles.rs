//! Rejects import cycles between the top-level modules of a crate.
//!
//! To break a cycle, move the shared items into a module that both sides import. If the modules
//! really form a single unit, nest them under a common parent.

use std::collections::{BTreeSet, VecDeque};
use std::fs;
use std::path::Path;

use super::assert_no_violations;
use super::imports::{ImportGraph, ReadFile, import_graph};
use super::workspace;

/// Returns a shortest cycle through `start`, as a list that begins and ends with `start`.
fn shortest_cycle<'a>(graph: &'a ImportGraph, start: &'a str) -> Option<Vec<&'a str>> {
    let mut visited = BTreeSet::new();
    let mut paths = VecDeque::from([vec![start]]);
    while let Some(path) = paths.pop_front() {
        let imports = graph.get(*path.last()?).into_iter().flatten();
        for (next, _) in imports {
            let extended = [path.as_slice(), &[next.as_str()]].concat();
            if next == start {
                return Some(extended);
            }
            if visited.insert(next) {
                paths.push_back(extended);
            }
        }
    }
    None
}

/// Reports the import cycles in a crate. Not every cycle is listed, but every module in a cycle
/// appears at least once.
fn violations(root: &Path, read_file: ReadFile<'_>) -> Vec<String> {
    let graph = import_graph(root, read_file);
    let mut reported = BTreeSet::new();
    let mut violations = Vec::new();
    for module in graph.keys() {
        if !reported.contains(module.as_str())
            && let Some(cycle) = shortest_cycle(&graph, module)
        {
            violations.push(format!(
                "{}: import cycle {}",
                root.display(),
                cycle.join(" -> ")
            ));
            for (from, to) in cycle.iter().zip(&cycle[1..]) {
                let file = graph[*from][*to].display();
                violations.push(format!("    {from} imports {to} in {file}"));
            }
            reported.extend(cycle);
        }
    }
    violations
}

#[test]
fn top_level_modules_have_no_import_cycles() {
    let read_file = |path: &Path| fs::read_to_string(workspace::root().join(path)).ok();
    let violations: Vec<_> = workspace::crates()
        .iter()
        .flat_map(|member| &member.roots)
        .flat_map(|root| violations(root, &read_file))
        .collect();
    assert_no_violations(&violations);
}

/// Checks an in-memory crate given as `(path, contents)` pairs. The root file is `src/lib.rs`.
fn check(files: &[(&str, &str)]) -> Vec<String> {
    let read_file = |path: &Path| {
        let (_, source) = files.iter().find(|(name, _)| path == Path::new(name))?;
        Some((*source).to_owned())
    };
    violations(Path::new("src/lib.rs"), &read_file)
}

/// Returns whether `source`, as the content of module `b`, is reported as creating an import cycle.
/// The test crate's module `a` already imports `b`, so any import of `a` completes a cycle.
fn closes_cycle(source: &str) -> bool {
    let root = "mod a; mod b; mod c; pub struct Root;
                pub use a::{Item, Item as Alias}; pub use self::a::inner::*; pub use c::*;";
    let a = "use crate::b; pub struct Item; pub mod inner { pub struct Globbed; }";
    let files = [
        ("src/lib.rs", root),
        ("src/a.rs", a),
        ("src/b.rs", source),
        ("src/c.rs", "pub struct Leaf;"),
    ];
    !check(&files).is_empty()
}

#[test]
fn every_form_of_import_is_an_edge() {
    for source in [
        "use crate::a::Item;",
        "use crate::{c::{self, Leaf}, a::{Item}};",
        "use super::a;",
        "use super::*;",
        "mod inner { use super::super::a; }",
        "use crate::Item;",
        "use crate::Alias;",
        "use crate::Globbed;",
        "fn f() -> Vec<crate::a::Item> {}",
        "fn f() { use crate::a; }",
        "fn f() { assert!(g(x, crate::a::f())); }",
        "macro_rules! m { () => { S { field: $crate::a::f() } } }",
        "struct S { #[arg(value_parser = crate::a::f)] field: u8 }",
        "#[cfg(not(test))] use crate::a;",
        "#[cfg(test)] mod tests {} use crate::a;",
    ] {
        assert!(closes_cycle(source), "{source}");
    }
}

#[test]
fn tests_comments_and_unrelated_paths_are_not_edges() {
    for source in [
        "use crate::{Leaf, Root, b, c::a};",
        "use external::a;",
        "mod a {} mod inner { use super::a; }",
        "/// See [`crate::a`].\nconst S: &str = \"crate::a\"; // crate::a",
        "#[cfg(test)] use crate::a;",
        "#[cfg(test)] mod tests;",
        "#[cfg(all(test, unix))] mod tests { use crate::a; }",
        "impl S { #[cfg(test)] fn f(_: crate::a::Item) {} }",
    ] {
        assert!(!closes_cycle(source), "{source}");
    }
}

#[test]
fn report_names_the_cycle_and_a_file_for_each_edge() {
    let report = check(&[
        (
            "src/lib.rs",
            "mod a; mod b; #[path = \"other.rs\"] mod c; mod d;",
        ),
        ("src/a.rs", "mod inner;"),
        ("src/a/inner.rs", "use super::super::b;"),
        ("src/b/mod.rs", "use crate::c;"),
        ("src/other.rs", "use crate::a;"),
        ("src/d.rs", "use crate::a;"),
    ]);
    assert_eq!(
        report,
        [
            "src/lib.rs: import cycle a -> b -> c -> a",
            "    a imports b in src/a/inner.rs",
            "    b imports c in src/b/mod.rs",
            "    c imports a in src/other.rs",
        ]
    );
}
