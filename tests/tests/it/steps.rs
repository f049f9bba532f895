//! Runs the Python package's linters and test suite. The test suite starts embedded members in the
//! same way as user code.

use std::{
    path::{Path, PathBuf},
    process::Command,
};

use anneal_tests::{TEST_TIMEOUT, binary, eventually, python};
use tempfile::TempDir;

const PACKAGES: &str = "grpcio\nprotobuf\nruff\nmypy\ngrpc-stubs\ntypes-protobuf\n";

fn assert_succeeds(command: &mut Command) {
    let output = command.output().expect("the process starts");
    assert!(
        output.status.success(),
        "{command:?}\n{}{}",
        String::from_utf8_lossy(&output.stdout),
        String::from_utf8_lossy(&output.stderr)
    );
}

/// Returns the interpreter and the package's directory, or `None` if pip cannot install the
/// dependencies.
pub(crate) fn environment() -> Option<(PathBuf, PathBuf)> {
    let python = python("python", PACKAGES)
        .inspect_err(|error| println!("skipped: cannot install the Python packages: {error}"))
        .ok()?;
    Some((
        python,
        Path::new(env!("CARGO_MANIFEST_DIR")).join("../python"),
    ))
}

#[test]
fn python_package_passes_ruff_and_mypy() {
    let Some((python, package)) = environment() else {
        return;
    };
    let module = |name: &str| {
        let mut command = Command::new(&python);
        command.current_dir(&package).arg("-m").arg(name);
        command
    };
    assert_succeeds(module("ruff").args(["check", "--no-cache", ".", "../tests/released"]));
    assert_succeeds(module("ruff").args([
        "format",
        "--no-cache",
        "--check",
        ".",
        "../examples/python",
    ]));
    assert_succeeds(module("mypy").args(["--cache-dir", "/dev/null"]));
}

#[test]
fn python_flow_tests_pass_and_leave_no_members() {
    let Some((python, package)) = environment() else {
        return;
    };
    let temp_dir = TempDir::with_prefix("anneal-test-").expect("a directory");
    assert_succeeds(
        Command::new(&python)
            .arg(package.join("tests/test_flows.py"))
            .env("TMPDIR", temp_dir.path())
            .env("PYTHONPATH", package.join("src"))
            .env("PYTHONDONTWRITEBYTECODE", "1")
            .env("ANNEAL_BINARY", binary()),
    );
    // Embedded members exit automatically once they have no clients.
    let temp_dir = temp_dir.path().to_str().expect("a UTF-8 path");
    eventually("no member is left", TEST_TIMEOUT, || {
        let remaining = Command::new("pgrep").args(["-fa", temp_dir]).output();
        let remaining = remaining.expect("pgrep runs").stdout;
        match remaining.is_empty() {
            true => Ok(()),
            false => Err(String::from_utf8_lossy(&remaining).into_owned()),
        }
    });
}
