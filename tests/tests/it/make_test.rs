//! Runs the scripts behind `make test` and `make check` on a small workspace whose tests fail in
//! every possible way.

use std::{
    ffi::OsStr,
    fs,
    path::{Path, PathBuf},
    process::{Command, Output, Stdio},
};

use tempfile::TempDir;

const CRATES: [(&str, &str); 5] = [
    ("features", "anneal-test-features"),
    ("node", "failing"),
    ("template", "pure"),
    ("tests", "aborting"),
    ("tests/architecture", "rules"),
];

const SOURCES: [(&str, &str); 7] = [
    ("tests/architecture/src/lib.rs", ""),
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

  make test CRATE=node  # doctest node/src/lib.rs - (line 1)
  make test CRATE=node ONLY=one
  make test CRATE=node ONLY=other
  make test CRATE=node ONLY=inner::prints_a_failure_list
  make test CRATE=tests  # a test program exited before its tests finished

3 passed, 5 failed
";

fn script(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("../scripts")
        .join(name)
}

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

    fn run(&self, program: impl AsRef<OsStr>, arguments: &[&str]) -> Output {
        Command::new(program)
            .args(arguments)
            .current_dir(self.0.path())
            .env("CARGO_TARGET_DIR", self.0.path().join("target"))
            .env_remove("FAST")
            .stdin(Stdio::null())
            .output()
            .expect("the program runs")
    }

    /// Runs `test.sh`. Asserts the exit code and that stdout ends with `ending`. For usage errors
    /// (code 2), checks stderr instead.
    #[track_caller]
    fn assert_run(&self, arguments: &[&str], code: i32, ending: &str) {
        let output = self.run(script("test.sh"), arguments);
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
    let crates =
        "error: unknown crate 'nod'; choose one of: node template tests tests/architecture\n";
    workspace.assert_run(&["nod"], 2, crates);
    let tests = "error: no test name contains 'typo'\n";
    workspace.assert_run(&["template", "typo"], 2, tests);
}

#[test]
fn killed_runner_fails_the_run() {
    let workspace = Workspace::new();
    let kills_parent = r#"#[test] fn kills_parent() {
        let script = format!("printf unfinished; kill -9 {}", std::os::unix::process::parent_id());
        std::process::Command::new("sh").args(["-c", &script]).status().unwrap();
    }"#;
    workspace.write("template/src/lib.rs", kills_parent);
    workspace.assert_run(&["template"], 101, " passed, 1 failed\n");
}

#[test]
fn every_program_of_a_crate_must_finish_and_pass() {
    let workspace = Workspace::new();
    workspace.write("template/tests/a.rs", "#[test] fn fails() { panic!() }");
    workspace.write(
        "template/tests/b.rs",
        "#[test] fn exits() { std::process::exit(0) }",
    );
    workspace.write("template/tests/c.rs", "#[test] fn holds() {}");
    workspace.assert_run(&["template"], 101, "\n2 passed, 2 failed\n");
}

#[test]
fn check_covers_only_the_changed_crates() {
    let workspace = Workspace::new();
    workspace.write(".gitignore", "target\n");
    let commit = "cargo fmt --all && git init -q && git add . && \
                  git -c user.name=test -c user.email=test@localhost commit -qm first";
    assert!(workspace.run("sh", &["-c", commit]).status.success());
    let check = |path, text| {
        workspace.write(path, text);
        let output = workspace.run(script("check.sh"), &[]);
        let text = [output.stdout, output.stderr].concat();
        (output.status.success(), String::from_utf8(text).unwrap())
    };
    let library = "template/src/lib.rs";
    for (source, expected) in [
        ("fn  unformatted() {}\n", "Diff in"),
        (
            "pub fn lint() -> u8 {\n    return 1;\n}\n",
            "needless_return",
        ),
        (
            "#[test]\nfn fails() {\n    panic!()\n}\n",
            "CRATE=template ONLY=fails",
        ),
    ] {
        let (passed, output) = check(library, source);
        assert!(!passed && output.contains(expected), "{output}");
    }
    // The other crates have failing tests.
    let (passed, output) = check(library, "#[test]\nfn holds() {}\n");
    assert!(
        passed && output.contains("\n1 passed, 0 failed\n"),
        "{output}"
    );
    // A new file selects its crate, whose integration test is slow and would abort.
    let (passed, output) = check("tests/notes.txt", "");
    assert!(
        passed && output.contains("Skipping the integration tests of tests."),
        "{output}"
    );
}
