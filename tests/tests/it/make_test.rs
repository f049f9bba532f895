//! Runs `scripts/test.sh` on a small workspace whose tests fail in every possible way.

use std::{
    fs,
    path::Path,
    process::{Command, Stdio},
};

use tempfile::TempDir;

const CRATES: [(&str, &str); 4] = [
    ("features", "anneal-test-features"),
    ("node", "failing"),
    ("template", "pure"),
    ("tests", "aborting"),
];

const SOURCES: [(&str, &str); 6] = [
    ("features/src/main.rs", "fn main() {}"),
    (
        "node/src/lib.rs",
        "//! ```\n//! assert!(false);\n//! ```\n\
         #[cfg(test)] mod inner {\n\
         #[test] fn holds() {}\n\
         #[test] fn prints_a_failure_list() { panic!(\"\\nfailures:\\n    nothing\\n\") }\n}\n",
    ),
    (
        "node/tests/it.rs",
        "#[test] fn one() { panic!() }\n#[test] fn other() { panic!() }\n",
    ),
    (
        "template/src/lib.rs",
        "#[test] fn holds() {}\n#[test] #[ignore] fn is_ignored() {}\n",
    ),
    ("tests/src/lib.rs", ""),
    (
        "tests/tests/it.rs",
        "#[test] fn aborts() { std::process::abort() }\n\
         mod chaos_runs { #[test] fn runs_once() {} }\n",
    ),
];

const SUMMARY: &str = "
To rerun the failed tests:

  make test CRATE=tests  # a test binary exited before its tests finished
  make test CRATE=node ONLY=inner::prints_a_failure_list
  make test CRATE=node ONLY=one
  make test CRATE=node ONLY=other
  make test CRATE=node  # doctest node/src/lib.rs - (line 1)

3 passed, 5 failed
";

struct Workspace(TempDir);

impl Workspace {
    fn new() -> Self {
        let workspace = Self(TempDir::with_prefix("anneal-test-").unwrap());
        let members = CRATES.map(|(directory, _)| directory);
        let manifest = format!("[workspace]\nresolver = '3'\nmembers = {members:?}\n");
        workspace.write("Cargo.toml", &manifest);
        let mut lock = "version = 4\n".to_owned();
        for (directory, name) in CRATES {
            let package = format!("name = '{name}'\nversion = '0.0.0'\n");
            let manifest = format!("[package]\n{package}edition = '2024'\n");
            workspace.write(&format!("{directory}/Cargo.toml"), &manifest);
            lock += &format!("[[package]]\n{package}");
        }
        workspace.write("Cargo.lock", &lock);
        for (name, text) in SOURCES {
            workspace.write(name, text);
        }
        workspace
    }

    fn write(&self, name: &str, text: &str) {
        let path = self.0.path().join(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, text).unwrap();
    }

    /// Asserts the exit code and that stdout ends with `ending`. For usage errors (code 2), checks
    /// stderr instead.
    #[track_caller]
    fn assert_run(&self, arguments: &[&str], code: i32, ending: &str) {
        let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("../scripts/test.sh");
        let output = Command::new(script)
            .args(arguments)
            .current_dir(self.0.path())
            .env("CARGO_TARGET_DIR", self.0.path().join("target"))
            .stdin(Stdio::null())
            .output()
            .expect("the script runs");
        let stdout = String::from_utf8_lossy(&output.stdout);
        let stderr = String::from_utf8_lossy(&output.stderr);
        assert_eq!(output.status.code(), Some(code), "{stdout}{stderr}");
        let text = if code == 2 { &stderr } else { &stdout };
        assert!(text.ends_with(ending), "{stdout}{stderr}");
    }
}

#[test]
fn full_run_continues_after_failures_and_lists_rerun_commands() {
    Workspace::new().assert_run(&[], 101, SUMMARY);
}

#[test]
fn crate_and_filter_select_tests() {
    let workspace = Workspace::new();
    workspace.assert_run(&["template/"], 0, "\n1 passed, 0 failed\n");
    workspace.assert_run(&["node", "holds"], 0, "\n1 passed, 0 failed\n");
    workspace.assert_run(&["node", "other"], 101, "\n0 passed, 1 failed\n");
    workspace.assert_run(&["", "holds"], 0, "\n2 passed, 0 failed\n");
}

#[test]
fn selection_that_matches_nothing_is_an_error() {
    let workspace = Workspace::new();
    let crates = "error: unknown crate 'nod'; choose one of: node template tests\n";
    workspace.assert_run(&["nod"], 2, crates);
    let tests = "error: no test name contains 'typo'\n";
    workspace.assert_run(&["template", "typo"], 2, tests);
}

#[test]
fn killed_cargo_fails_the_run() {
    let workspace = Workspace::new();
    let kills_cargo = r#"#[test] fn kills_cargo() {
        let script = format!("printf unfinished; kill -9 {}", std::os::unix::process::parent_id());
        std::process::Command::new("sh").args(["-c", &script]).status().unwrap();
    }"#;
    workspace.write("template/src/lib.rs", kills_cargo);
    workspace.assert_run(&["template"], 101, " passed, 1 failed\n");
}
