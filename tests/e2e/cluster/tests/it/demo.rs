//! Runs the script behind `make demo`.

use std::{path::Path, process::Output};

use anneal_test_harness::{TEST_TIMEOUT, binary, eventually, script, write_executable};
use tempfile::TempDir;

/// The demo must be short enough to read.
const MAX_LINES: usize = 120;

/// Runs the demo with the `anneal` in `directory`, and asserts that the demo cleans up.
fn run_demo(directory: &Path) -> Output {
    let temporary = TempDir::with_prefix("anneal-test-").unwrap();
    let mut demo = script("demo.sh");
    demo.arg(directory).env("TMPDIR", temporary.path());
    demo.env("TERM", "xterm").env("CDPATH", ".");
    // The demo must ignore the user's settings.
    demo.env("ANNEAL_TOKEN_FILE", "/nonexistent");
    let output = demo.output().expect("the script starts");
    eventually("no process is left", TEST_TIMEOUT, || {
        let processes = Path::new("/proc").read_dir().unwrap().flatten();
        let mut directories = processes.flat_map(|process| process.path().join("cwd").read_link());
        let left = directories.find(|path| path.starts_with(temporary.path()));
        left.map_or(Ok(()), |path| Err(path.display().to_string()))
    });
    // A demo that has failed keeps its logs.
    let kept = temporary.path().read_dir().unwrap().count();
    assert_eq!(kept, usize::from(!output.status.success()));
    output
}

#[test]
fn demo_is_short_and_prints_no_error_or_colour_into_a_pipe() {
    let output = run_demo(binary().parent().unwrap());
    let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    assert!(output.status.success(), "{text}");
    assert!(text.lines().count() <= MAX_LINES, "{text}");
    for unwanted in ["\x1b", "error", "warning"] {
        assert!(!text.contains(unwanted), "{unwanted:?} in {text}");
    }
}

#[test]
fn demo_fails_if_an_apply_only_claims_success() {
    let directory = TempDir::with_prefix("anneal-test-").unwrap();
    let wrapper = format!(
        "#!/bin/sh\n[ \"$1\" != apply ] || exec '{0}' plan \"$2\"\nexec '{0}' \"$@\"\n",
        binary().display()
    );
    write_executable(directory.path().join("anneal"), wrapper);
    let output = run_demo(directory.path());
    let errors = String::from_utf8_lossy(&output.stderr);
    assert_eq!(output.status.code(), Some(1), "{errors}");
    assert!(
        errors.contains("not true that release 1 is deployed"),
        "{errors}"
    );
}
