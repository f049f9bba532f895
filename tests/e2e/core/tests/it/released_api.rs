//! Backward compatibility tests for the Python package and the Heat REST API. Each script in
//! `tests/released/` describes an API, one fact per line. Every line recorded for the latest
//! release must still appear in the output.

use std::{
    collections::HashSet,
    fs,
    path::{Path, PathBuf},
    process::Command,
};

use anneal_test_harness::Cluster;

use crate::steps::environment;

fn released() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../../released")
}

fn assert_prints_recorded_facts(script: &mut Command, recording: &str) {
    let output = script.env("PYTHONDONTWRITEBYTECODE", "1").output();
    let output = output.expect("Python starts");
    let stderr = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{stderr}");
    let stdout = String::from_utf8_lossy(&output.stdout);
    let current: HashSet<&str> = stdout.lines().collect();

    let versions = fs::read_to_string(released().join("versions.txt")).expect("the versions");
    let commit = versions.split_whitespace().last().expect("a release");
    let recorded = fs::read_to_string(released().join(commit).join(recording)).expect(recording);
    let lost: Vec<&str> = recorded
        .lines()
        .filter(|fact| !current.contains(fact))
        .collect();
    assert!(lost.is_empty(), "no longer true:\n{}", lost.join("\n"));
}

#[test]
fn python_package_keeps_its_released_api() {
    let (python, package) = environment();
    let mut script = Command::new(python);
    script.arg(released().join("python_surface.py"));
    script.env("PYTHONPATH", package.join("src"));
    assert_prints_recorded_facts(&mut script, "python_api.txt");
}

#[test]
fn heat_api_keeps_its_released_routes_and_fields() {
    let cluster = Cluster::start(1, &[]);
    let mut script = Command::new("python3");
    script.arg(released().join("heat_surface.py"));
    script.arg(cluster.members[0].address());
    assert_prints_recorded_facts(&mut script, "heat_api.txt");
}
