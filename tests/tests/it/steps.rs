//! The Python package: its own tests, on members that it starts as its users do, and what its source is held to.

use std::{
    path::{Path, PathBuf},
    process::Command,
};

use anneal_tests::{PATIENCE, binary, eventually, python};
use tempfile::TempDir;

const PACKAGES: &str = "grpcio\nprotobuf\nruff\nmypy\ngrpc-stubs\ntypes-protobuf\n";

fn runs(command: &mut Command) {
    let ended = command.output().expect("it starts");
    assert!(
        ended.status.success(),
        "{command:?}\n{}{}",
        String::from_utf8_lossy(&ended.stdout),
        String::from_utf8_lossy(&ended.stderr)
    );
}

/// Returns the interpreter and the package's directory, or `None` if pip cannot install here.
pub(crate) fn environment() -> Option<(PathBuf, PathBuf)> {
    let python = python("python", PACKAGES)
        .inspect_err(|why| println!("skipped: cannot install the Python packages: {why}"))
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
    runs(module("ruff").args(["check", "--no-cache", ".", "../tests/released"]));
    runs(module("ruff").args(["format", "--no-cache", "--check", ".", "../examples/python"]));
    runs(module("mypy").args(["--cache-dir", "/dev/null"]));
}

#[test]
fn flows_in_python_do_what_their_page_says() {
    let Some((python, package)) = environment() else {
        return;
    };
    let place = TempDir::with_prefix("anneal-test-").expect("a directory");
    runs(
        Command::new(&python)
            .arg(package.join("tests/test_flows.py"))
            .env("TMPDIR", place.path())
            .env("PYTHONPATH", package.join("src"))
            .env("PYTHONDONTWRITEBYTECODE", "1")
            .env("ANNEAL_BINARY", binary()),
    );
    // Members end by themselves when nobody uses them any more.
    let place = place.path().to_str().expect("a readable path");
    eventually("no member is left", PATIENCE, || {
        let left = Command::new("pgrep").args(["-fa", place]).output();
        let left = left.expect("pgrep runs").stdout;
        match left.is_empty() {
            true => Ok(()),
            false => Err(String::from_utf8_lossy(&left).into_owned()),
        }
    });
}
