//! Rejects import cycles between sibling modules, at every depth of a crate. A module and its own
//! descendants may use each other.
//!
//! To break a cycle, move the shared items into a module that both sides import. If the modules
//! really form a single unit, nest them under a common parent.

use std::collections::{BTreeSet, VecDeque};
use std::fs;
use std::path::{Path, PathBuf};

use super::assert_no_violations;
use super::imports::{ImportGraph, ReadFile, import_graph};
use super::workspace;

/// The modules inside which cycles are allowed, because their children are mutually recursive parts
/// of the same job. A cycle between modules with different responsibilities does not belong here.
const ALLOWED: &[&str] = &[
    // A session runs calls, and the calls reply on that session.
    "client/src/worker",
    // An identity includes what `init` has recorded.
    "interfaces/terraform/workdir/src/identity",
    // Templates nest, and expressions refer to resources.
    "languages/heat/template/src/compile",
    // Functions and lazy collections evaluate expressions.
    "languages/heat/yaql/src/interpreter",
    // The address types share a parser.
    "languages/terraform/modules/src/address",
    // A value has strings, and a string may hold JSON values.
    "languages/terraform/render/src/render",
    // Conversion and unification are defined by each other.
    "languages/terraform/value/src/convert",
    // The limits count the entries of the store that enforces them.
    "node/api/src/service/reviews",
    // A plan and the stored stack are views of the same instances.
    "node/changes/src/configuration",
    // The methods and caches of the `Planner`.
    "node/changes/src/preview",
    // The methods and caches of the `Compiler`.
    "node/changes/src/submission/compiler",
    // The steps and the state of the `Executor`.
    "node/runtime/src/execute",
    // The stored messages contain each other.
    "node/store/src/codec",
    // The tasks, state and errors of the `Replica`.
    "node/store/src/replica",
    // The layers of the encrypted write-behind store.
    "node/store/src/storage",
    // The owner, quota and upkeep of a working directory.
    "node/terraform/service/src/directory",
    // A refresh-only plan is a variant of the same compilation.
    "node/terraform/service/src/run",
    // A command's actions record ownership, which depends on their results.
    "providers/builtin/src/command",
    // Reading a path and finding its owner need each other.
    "providers/builtin/src/files",
    // A record holds the history of the checks that read the record.
    "providers/builtin/src/process",
    // A request logs in and looks up names, which are requests too.
    "providers/openstack/src/cloud",
    // The steps of a server's lifecycle.
    "providers/openstack/src/nova",
    // A descriptor includes a status and a tag, which are read through the descriptor.
    "providers/openstack/src/object",
    // The limits enter a cgroup, which is configured from those limits.
    "providers/sdk/src/sandbox",
    // A session records where its pool found the plugin.
    "providers/terraform/plan-io/src/providers",
    // The steps and sources of an installation.
    "providers/terraform/plugins/src/install",
    // Values contain refinements, whose bounds are values.
    "providers/terraform/plugins/src/value",
    // The steps of applying a change.
    "statemachine/src/apply",
    // The rules of old feature levels share steps with the current rules.
    "statemachine/src/permit",
    // A rule's outcome starts the next rule.
    "statemachine/src/rules",
    // The simulated servers and volumes are attached to each other.
    "tests/fakes/openstack/src/world",
    // The workloads, faults and checks of a run.
    "tests/chaos/src/chaos",
];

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

/// An import cycle, with the lines of its report.
struct Cycle {
    /// The directory of the module whose children form the cycle.
    parent: PathBuf,
    report: Vec<String>,
}

/// Finds the import cycles in a crate. Not every cycle is listed, but every module in a cycle
/// appears at least once.
fn cycles(root: &Path, read_file: ReadFile<'_>) -> Vec<Cycle> {
    let graph = import_graph(root, read_file);
    let mut reported = BTreeSet::new();
    let mut cycles = Vec::new();
    for module in graph.keys() {
        if !reported.contains(module.as_str())
            && let Some(cycle) = shortest_cycle(&graph, module)
        {
            let path = cycle.join(" -> ");
            let mut report = vec![format!("{}: import cycle {path}", root.display())];
            for (from, to) in cycle.iter().zip(&cycle[1..]) {
                let file = graph[*from][*to].display();
                report.push(format!("    {from} imports {to} in {file}"));
            }
            let mut parent = root.with_file_name(module.replace("::", "/"));
            parent.pop();
            cycles.push(Cycle { parent, report });
            reported.extend(cycle);
        }
    }
    cycles
}

/// Reports the cycles outside the `allowed` directories, and the directories that have no cycle.
fn violations(cycles: Vec<Cycle>, allowed: &[&str]) -> Vec<String> {
    let mut unused = BTreeSet::from_iter(allowed);
    let mut violations = Vec::new();
    for cycle in cycles {
        if let Some(directory) = allowed.iter().find(|it| cycle.parent.starts_with(it)) {
            unused.remove(directory);
        } else {
            violations.extend(cycle.report);
        }
    }
    let unused = unused.into_iter();
    violations.extend(unused.map(|it| format!("{it} has no import cycle; remove it from ALLOWED")));
    violations
}

#[test]
fn sibling_modules_have_no_import_cycles() {
    let read_file = |path: &Path| fs::read_to_string(workspace::root().join(path)).ok();
    let cycles = workspace::crates()
        .iter()
        .flat_map(|member| &member.roots)
        .flat_map(|root| cycles(root, &read_file))
        .collect();
    assert_no_violations(&violations(cycles, ALLOWED));
}

/// Checks an in-memory crate given as `(path, contents)` pairs. The root file is `src/lib.rs`.
fn check(files: &[(&str, &str)], allowed: &[&str]) -> Vec<String> {
    let read_file = |path: &Path| {
        let (_, source) = files.iter().find(|(name, _)| path == Path::new(name))?;
        Some((*source).to_owned())
    };
    violations(cycles(Path::new("src/lib.rs"), &read_file), allowed)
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
    !check(&files, &[]).is_empty()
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
    let report = check(
        &[
            (
                "src/lib.rs",
                "mod a; mod b; #[path = \"other.rs\"] mod c; mod d;",
            ),
            ("src/a.rs", "mod inner;"),
            ("src/a/inner.rs", "use super::super::b;"),
            ("src/b/mod.rs", "use crate::c;"),
            ("src/other.rs", "use crate::a;"),
            ("src/d.rs", "use crate::a;"),
        ],
        &[],
    );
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

/// Checks a crate whose module `p` has the child `a`, which imports the child `b` with this `source`.
fn check_nested(source: &str, allowed: &[&str]) -> Vec<String> {
    let files = [
        ("src/lib.rs", "mod p; pub use p::Item;"),
        ("src/p.rs", "mod a; mod b; pub use a::Item; struct Shared;"),
        ("src/p/a.rs", "use super::b; pub struct Item;"),
        ("src/p/b.rs", source),
    ];
    check(&files, allowed)
}

#[test]
fn cycles_between_nested_siblings_are_reported() {
    for source in [
        "use super::a;",
        "use super::Item;",
        "use crate::Item;",
        "use crate::p::a::Item;",
        "use super::*; fn f(_: a::Item) {}",
        "use crate::p; fn f(_: p::Item) {}",
        "mod inner { use super::super::a; }",
    ] {
        let report = check_nested(source, &[]);
        let expected = "src/lib.rs: import cycle p::a -> p::b -> p::a";
        assert_eq!(
            report.first().map(String::as_str),
            Some(expected),
            "{source}"
        );
    }
}

#[test]
fn parent_and_child_may_use_each_other() {
    for source in [
        "use super::Shared;",
        "use super::*; fn f(_: Shared) {}",
        "struct Outer(inner::Inner); mod inner { pub struct Inner(super::Outer); }",
    ] {
        assert!(check_nested(source, &[]).is_empty(), "{source}");
    }
}

#[test]
fn allowed_directory_must_contain_a_cycle() {
    assert!(check_nested("use super::a;", &["src/p"]).is_empty());
    assert_eq!(
        check_nested("", &["src/p"]),
        ["src/p has no import cycle; remove it from ALLOWED"]
    );
}
