//! Runs the Python package's linters and test suite. The test suite starts embedded members in the
//! same way as user code.

use std::{
    path::{Path, PathBuf},
    process::Command,
};

use anneal_test_harness::{TEST_TIMEOUT, binary, eventually, script, skip};
use tempfile::TempDir;

fn repository() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../../..")
}

/// Returns the standard output of `command`, which must succeed.
fn run(command: &mut Command) -> String {
    let output = command.output().expect("the process starts");
    let stdout = String::from_utf8_lossy(&output.stdout).into_owned();
    let stderr = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{command:?}\n{stdout}{stderr}");
    stdout
}

/// Returns an interpreter with the pinned test requirements, and the package's directory.
pub(crate) fn environment() -> (PathBuf, PathBuf) {
    let python = run(script("venv.sh").arg("test"));
    (python.trim_end().into(), repository().join("python"))
}

#[test]
fn python_code_passes_ruff_and_mypy() {
    let (python, package) = environment();
    let module = |name: &str| {
        let mut command = Command::new(&python);
        command.env("RUFF_NO_CACHE", "true").arg("-m").arg(name);
        command.current_dir(&package);
        command
    };
    run(module("ruff").arg("check").current_dir(repository()));
    run(module("ruff").args(["format", "--check", ".", "../examples/python"]));
    run(module("mypy").args(["--cache-dir", "/dev/null"]));
    let runner = repository().join("tests/tools/runner");
    run(module("mypy")
        .args(["--cache-dir", "/dev/null"])
        .arg(runner));
}

/// Declares a test for each file in `python/tests`.
macro_rules! test_files {
    ($($name:ident,)+) => {
        $(#[test]
        fn $name() {
            passes_and_leaves_no_members(concat!(stringify!($name), ".py"));
        })+

        const FILES: &[&str] = &[$(concat!(stringify!($name), ".py"),)+];
    };
}

test_files! {
    test_async_flows,
    test_async_steps,
    test_dynamic_flows,
    test_errors,
    test_failed_steps,
    test_flows,
    test_fork,
    test_http2,
    test_identity,
    test_killed_flows,
    test_leases,
    test_notices,
    test_plugin,
    test_servers,
    test_teams,
    test_transport,
    test_typing,
    test_unrequested_changes,
    test_values,
    test_values_compatibility,
    test_values_timestamps,
    test_waiting,
    test_wheel,
    test_worker,
}

#[test]
fn every_python_test_file_runs() {
    let entries = repository().join("python/tests").read_dir().unwrap();
    let mut files: Vec<_> = entries
        .map(|entry| entry.unwrap().file_name().into_string().unwrap())
        .filter(|name| name.starts_with("test_") && name.ends_with(".py"))
        .collect();
    files.sort();
    assert_eq!(files, FILES, "update the list in `test_files!`");
}

fn passes_and_leaves_no_members(file: &str) {
    let temp_dir = TempDir::with_prefix("anneal-test-").expect("a directory");
    let mut pytest = script("test-python.sh");
    let output = run(pytest
        .arg(binary())
        .arg(file)
        .env("TMPDIR", temp_dir.path()));
    println!("{output}");
    // Embedded members exit automatically once they have no clients.
    let temp_dir = temp_dir.path().to_str().expect("a UTF-8 path");
    eventually("no member is left", TEST_TIMEOUT, || {
        let remaining = Command::new("pgrep").args(["-fa", temp_dir]).output();
        let remaining = remaining.expect("pgrep runs").stdout;
        if remaining.is_empty() {
            Ok(())
        } else {
            Err(String::from_utf8_lossy(&remaining).into_owned())
        }
    });
    let summary = output.lines().last().expect("pytest prints a summary");
    if summary.contains(" skipped") {
        skip(format!("pytest reports {summary}"));
    }
}
