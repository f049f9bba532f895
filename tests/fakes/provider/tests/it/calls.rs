//! Tests that unchanged resources cause no provider calls, even in a stack of a thousand resources.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;
use std::fs;
use std::path::PathBuf;

use anneal_test_harness::cloud::serve_in_background;
use anneal_test_harness::{Cluster, Plugins};

const RESOURCES: usize = 1_000;

/// Path of the file in which the provider records its calls.
struct CallLog(PathBuf);

impl CallLog {
    /// Returns the call count per method and the number of distinct provider processes, then clears
    /// the log.
    fn take(&self) -> (BTreeMap<String, usize>, usize) {
        let log = fs::read_to_string(&self.0).unwrap_or_default();
        fs::write(&self.0, "").expect("failed to clear the call log");
        let (mut calls, mut processes) = (BTreeMap::new(), BTreeSet::new());
        for line in log.lines() {
            let (process, method) = line
                .split_once(' ')
                .expect("malformed line in the call log");
            processes.insert(process);
            *calls.entry(method.to_owned()).or_default() += 1;
        }
        (calls, processes.len())
    }
}

#[test]
fn changing_one_resource_causes_no_calls_for_others() {
    let plugins = Plugins::with(env!("CARGO_BIN_EXE_terraform-provider-rehearsal").as_ref());
    let plugins = plugins.expect("failed to install the test provider");
    let dir = tempfile::tempdir().expect("failed to create a temporary directory");
    let calls = CallLog(dir.path().join("calls"));
    let log = calls.0.display().to_string();
    let variables = [
        plugins.variables(),
        vec![("REHEARSAL_CALLS".to_owned(), log)],
    ];
    let cluster = Cluster::start_with(variables.concat(), 1, &[]);
    let url = serve_in_background(&dir.path().join("cloud.jsonl"))
        .expect("failed to start the simulated cloud");
    let declare = |changed: u64| {
        let mut template = format!(
            "heat_template_version: 2021-04-16\nproviders:\n  rehearsal: {{ source: anneal/rehearsal, config: {{ endpoint: \"{url}\" }} }}\nresources:\n"
        );
        for number in 0..RESOURCES {
            let value = if number == 0 { changed } else { 1 };
            // Writing to a `String` cannot fail.
            let _ = writeln!(
                template,
                "  r{number}: {{ type: rehearsal_thing, properties: {{ name: r{number}, value: {value} }} }}"
            );
        }
        fs::write(cluster.dir().join("stack.yaml"), template)
            .expect("failed to write the template");
    };
    let anneal = cluster.anneal();

    declare(1);
    let no_refresh = ["--observe-interval", "0", "--wait=300s"];
    anneal.ok(&[&["up", "many", "-f", "stack.yaml"], &no_refresh[..]].concat());
    let (created, _) = calls.take();
    assert_eq!(created["ApplyResourceChange"], RESOURCES);
    assert_eq!(
        created["Configure"], 1,
        "a single process should serve all resources: {created:?}"
    );

    let update = [
        "up",
        "many",
        "-f",
        "stack.yaml",
        "--no-refresh",
        "--wait=300s",
    ];
    anneal.ok(&update);
    assert_eq!(calls.take(), (BTreeMap::new(), 0));

    declare(2);
    anneal.ok(&update);
    let (changed, _) = calls.take();
    for (method, expected) in [
        ("ApplyResourceChange", 1),
        ("ReadResource", 1),
        ("PlanResourceChange", 1),
    ] {
        assert_eq!(changed.get(method), Some(&expected), "{changed:?}");
    }
    assert!(changed.values().sum::<usize>() <= 10, "{changed:?}");
}
