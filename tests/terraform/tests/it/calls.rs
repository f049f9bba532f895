//! How much is asked of a provider: of what has not changed nothing, and of a thousand resources the one that has.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;
use std::fs;
use std::path::PathBuf;

use anneal_tests::cloud::serve_beside;
use anneal_tests::{Cluster, Plugins};

const RESOURCES: usize = 1_000;

/// What the provider has noted.
struct Calls(PathBuf);

impl Calls {
    /// How often each method was called since this was last asked, and by how many processes.
    fn take(&self) -> (BTreeMap<String, usize>, usize) {
        let noted = fs::read_to_string(&self.0).unwrap_or_default();
        fs::write(&self.0, "").expect("a file");
        let (mut calls, mut processes) = (BTreeMap::new(), BTreeSet::new());
        for line in noted.lines() {
            let (process, method) = line.split_once(' ').expect("a process and a method");
            processes.insert(process);
            *calls.entry(method.to_owned()).or_default() += 1;
        }
        (calls, processes.len())
    }
}

#[test]
fn a_change_of_one_resource_is_no_matter_of_the_others() {
    let plugins = Plugins::with(env!("CARGO_BIN_EXE_terraform-provider-rehearsal").as_ref());
    let plugins = plugins.expect("a folder");
    let dir = tempfile::tempdir().expect("a directory");
    let calls = Calls(dir.path().join("calls"));
    let noted = calls.0.display().to_string();
    let variables = [
        plugins.variables(),
        vec![("REHEARSAL_CALLS".to_owned(), noted)],
    ];
    let cluster = Cluster::start_with(variables.concat(), 1, &[]);
    let url = serve_beside(&dir.path().join("cloud.jsonl")).expect("a cloud");
    let declare = |changed: u64| {
        let mut template = format!(
            "heat_template_version: 2021-04-16\nproviders:\n  rehearsal: {{ source: anneal/rehearsal, config: {{ endpoint: \"{url}\" }} }}\nresources:\n"
        );
        for number in 0..RESOURCES {
            let value = if number == 0 { changed } else { 1 };
            // Writing to a string does not fail.
            let _ = writeln!(
                template,
                "  r{number}: {{ type: rehearsal_thing, properties: {{ name: r{number}, value: {value} }} }}"
            );
        }
        fs::write(cluster.dir().join("stack.yaml"), template).expect("a template");
    };
    let anneal = cluster.anneal();

    declare(1);
    let never = ["--observe-interval", "0", "--wait=300s"];
    anneal.ok(&[&["stack", "create", "many", "-f", "stack.yaml"], &never[..]].concat());
    let (made, _) = calls.take();
    assert_eq!(made["ApplyResourceChange"], RESOURCES);
    assert_eq!(made["Configure"], 1, "one process has them all: {made:?}");

    let update = ["stack", "update", "many", "-f", "stack.yaml", "--wait=300s"];
    anneal.ok(&update);
    assert_eq!(calls.take(), (BTreeMap::new(), 0));

    declare(2);
    anneal.ok(&update);
    let (changed, _) = calls.take();
    for (method, most) in [
        ("ApplyResourceChange", 1),
        ("ReadResource", 1),
        ("PlanResourceChange", 1),
    ] {
        assert_eq!(changed.get(method), Some(&most), "{changed:?}");
    }
    assert!(changed.values().sum::<usize>() <= 10, "{changed:?}");
}
