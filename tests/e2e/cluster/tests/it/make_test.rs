//! Runs the programs behind `make test` and `make check` on a small workspace whose tests fail in
//! every possible way.

use std::{
    ffi::OsStr,
    fs,
    path::{Path, PathBuf},
    process::{Command, Output, Stdio},
};

use anneal_test_harness::{TEST_TIMEOUT, eventually};
use tempfile::TempDir;

const CRATES: [(&str, &str); 5] = [
    ("features", "anneal-test-features"),
    ("node", "failing"),
    ("template", "pure"),
    ("tests", "aborting"),
    ("tests/tools/architecture", "rules"),
];

const TIERS: &str = "
binaries = []
check = { tests = ['slow::smoke'] }
test = { tests = ['slow::chosen'] }
groups = [{ name = 'slow tests', tests = { tests = ['*'] } }]
";

const SOURCES: [(&str, &str); 8] = [
    ("tests/tiers.toml", TIERS),
    ("tests/tools/architecture/src/lib.rs", ""),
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
        "#[test] fn holds() {}\n#[test] #[ignore = \"a reason\"] fn is_ignored() {}\n",
    ),
    ("tests/src/lib.rs", ""),
    (
        "tests/tests/it.rs",
        "#[test] fn aborts() { std::process::abort() }\n\
         mod slow { #[test] fn smoke() {} #[test] fn chosen() {} #[test] fn left_out() {} }\n",
    ),
];

const SUMMARY: &str = "
Skipped:
  template is_ignored: a reason

To rerun the failed tests:
  make test CRATE=node ONLY=doctests
  make test CRATE=node ONLY=inner::prints_a_failure_list
  make test CRATE=node ONLY=one
  make test CRATE=node ONLY=other
  make test CRATE=tests ONLY=aborts

5 passed, 5 failed, 1 skipped
";

fn script(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("../../..")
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
            .stdin(Stdio::null())
            .output()
            .expect("the program runs")
    }

    /// Runs the test runner. Asserts the exit code and that stdout ends with `ending`. For usage
    /// errors (code 2), checks stderr instead.
    #[track_caller]
    fn assert_run(&self, arguments: &[&str], code: i32, ending: &str) -> String {
        let runner = script("tests/tools/runner");
        let output = self.run(
            "python3",
            &[&["-B", runner.to_str().unwrap()], arguments].concat(),
        );
        let stdout = String::from_utf8_lossy(&output.stdout);
        let stderr = String::from_utf8_lossy(&output.stderr);
        assert_eq!(output.status.code(), Some(code), "{stdout}{stderr}");
        let text = if code == 2 { &stderr } else { &stdout };
        assert!(text.ends_with(ending), "{stdout}{stderr}");
        stdout.into_owned()
    }
}

#[test]
fn full_run_continues_after_failures_and_lists_the_slowest_tests_and_rerun_commands() {
    let workspace = Workspace::new();
    let output = workspace.assert_run(&["all"], 101, SUMMARY);
    let (_, slowest) = output.split_once("Slowest tests:\n").unwrap();
    let seconds: Vec<f64> = slowest
        .lines()
        .map_while(|line| line.split_whitespace().next()?.parse().ok())
        .collect();
    assert_eq!(seconds.len(), 10, "{output}");
    assert!(seconds.is_sorted_by(|a, b| a >= b), "{output}");
}

#[test]
fn quick_tier_and_the_rest_run_each_test_once() {
    let workspace = Workspace::new();
    let run = |tier, ending| {
        workspace.assert_run(&[tier], 101, ending);
        let times = fs::read_to_string(workspace.0.path().join("target/test-times.tsv")).unwrap();
        let rows = times.lines().skip(1).map(|row| row.splitn(3, '\t').last());
        rows.flatten().map(str::to_owned).collect::<Vec<_>>()
    };
    let left_out = "`make test-all`:\n     2 slow tests\n\n4 passed, 4 failed, 1 skipped\n";
    let mut parts = [run("test", left_out), run("rest", "\n1 passed, 1 failed\n")].concat();
    let mut all = run("all", SUMMARY);
    parts.sort();
    all.sort();
    assert_eq!((parts.len(), parts), (11, all));
}

#[test]
fn crate_and_filter_select_tests() {
    let workspace = Workspace::new();
    for (selection, code, summary) in [
        ("--crates=template/", 0, "1 passed, 0 failed, 1 skipped"),
        ("--crates=node --only=holds", 0, "1 passed, 0 failed"),
        ("--crates=node --only=other", 101, "0 passed, 1 failed"),
        ("--only=holds", 0, "2 passed, 0 failed"),
        ("--module=slow", 0, "3 passed, 0 failed"),
    ] {
        let arguments: Vec<_> = selection.split(' ').chain(["all"]).collect();
        workspace.assert_run(&arguments, code, &format!("\n{summary}\n"));
    }
}

#[test]
fn selection_that_matches_nothing_is_an_error() {
    let workspace = Workspace::new();
    let crates =
        "error: unknown crate 'nod'; choose one of: node template tests tests/tools/architecture\n";
    workspace.assert_run(&["all", "--crates=nod"], 2, crates);
    let tests = "error: no test name contains 'typo'\n";
    workspace.assert_run(&["all", "--only=typo"], 2, tests);
    workspace.assert_run(&["all", "--module=typo"], 2, "the module 'typo'\n");
    workspace.write("tests/tiers.toml", &TIERS.replace("chosen", "renamed"));
    let stale = "names 'slow::renamed', but tests has no such integration test\n";
    workspace.assert_run(&["test"], 2, stale);
}

#[test]
fn tiers_that_would_drop_tests_are_rejected() {
    let workspace = Workspace::new();
    for (setting, error) in [
        ("at_once = 0", "must be 1 or more\n"),
        ("target = 'typo'", "does not run 'slow tests'\n"),
        ("target = 'verify'", "does not run 'slow tests'\n"),
    ] {
        let tiers = TIERS.replace("name =", &format!("{setting}, name ="));
        workspace.write("tests/tiers.toml", &tiers);
        workspace.assert_run(&["all"], 2, error);
    }
    workspace.write("tests/tiers.toml", TIERS);
    workspace.write("tests/tests/it.rs", "");
    workspace.assert_run(&["test"], 2, "tests has no such integration test\n");
}

#[test]
fn test_that_cannot_run_is_reported_as_skipped() {
    let workspace = Workspace::new();
    let helper = include_str!("../../../../support/src/skip.rs");
    let test = "#[test] fn mounts() { skip(\"needs root\") }";
    workspace.write("template/src/lib.rs", &format!("{helper}{test}"));
    let ending = "Skipped:\n  template mounts: needs root\n\n0 passed, 0 failed, 1 skipped\n";
    workspace.assert_run(&["all", "--crates=template"], 0, ending);

    let test = "#[test] fn fails() { let _ = std::thread::spawn(|| skip(1)).join(); panic!() }";
    workspace.write("template/src/lib.rs", &format!("{helper}{test}"));
    workspace.assert_run(&["all", "--crates=template"], 101, "\n0 passed, 1 failed\n");
}

#[test]
fn long_tier_repeats_the_listed_tests_and_no_test_may_be_missing_from_the_list() {
    let workspace = Workspace::new();
    let helper = include_str!("../../../../support/src/repetitions.rs");
    let tests = "#[test] fn listed() { assert_eq!(repetitions(1, 9), 9) }\n\
                 #[test] fn unlisted() { repetitions(1, 9); }";
    workspace.write("template/src/lib.rs", &format!("{helper}{tests}"));
    // The long tier builds no crate that has no long test.
    workspace.write("node/src/lib.rs", "does not compile");
    workspace.write(
        "tests/tiers.toml",
        &format!("{TIERS}long = {{ template = ['listed'] }}"),
    );
    workspace.assert_run(&["long"], 0, "\n1 passed, 0 failed\n");
    let short = workspace.assert_run(&["all", "--crates=template"], 101, "\n0 passed, 2 failed\n");
    assert!(
        short.contains("left: 1") && short.contains("add it to [long]"),
        "{short}"
    );
}

#[test]
fn crate_that_only_make_verify_runs_is_not_built() {
    let workspace = Workspace::new();
    let group = "groups = [{ name = 'rules', target = 'verify', tests = { 'tests/tools/architecture' = ['*'] } }, ";
    workspace.write("tests/tiers.toml", &TIERS.replace("groups = [", group));
    workspace.write("tests/tools/architecture/src/lib.rs", "does not compile");
    workspace.assert_run(&["test", "--only=holds"], 0, "\n2 passed, 0 failed\n");
}

#[test]
fn suite_is_not_built_by_make_test_but_runs_with_the_rest() {
    let workspace = Workspace::new();
    workspace.write("tests/tiers.toml", &format!("suites = ['template']{TIERS}"));
    workspace.assert_run(&["rest", "--only=holds"], 0, "\n1 passed, 0 failed\n");
    workspace.write("template/src/lib.rs", "does not compile");
    let ending = "all tests of template\n\n1 passed, 0 failed\n";
    workspace.assert_run(&["test", "--only=holds"], 0, ending);

    workspace.write("tests/tiers.toml", &format!("suites = ['tests']{TIERS}"));
    workspace.assert_run(&["test"], 2, "but does not build it\n");
}

#[test]
fn long_only_test_runs_in_the_long_tier_instead_of_ci() {
    let workspace = Workspace::new();
    let tiers = format!("long_only = {{ tests = ['slow::left_out'] }}{TIERS}");
    workspace.write("tests/tiers.toml", &tiers);
    let ending = "no test name contains 'left_out'\n";
    workspace.assert_run(&["rest", "--only=left_out"], 2, ending);
    workspace.assert_run(&["long"], 0, "\n1 passed, 0 failed\n");
}

#[test]
fn background_tests_take_no_slot_and_have_the_lowest_priority() {
    let workspace = Workspace::new();
    workspace.write(
        "tests/tiers.toml",
        &TIERS.replace("name =", "background = true, at_once = 1, name ="),
    );
    // Each test waits for the other, so the two must share the only slot.
    let meet = |own: &str, other: &str| {
        let script = format!(
            "nice >../{own}; timeout 60 sh -c 'until [ -s ../{other} ]; do sleep 0.1; done'"
        );
        format!(
            "#[test] fn meets() {{ assert!(std::process::Command::new(\"sh\").args([\"-c\", {script:?}])\
             .status().unwrap().success()) }}"
        )
    };
    let slow = "mod slow { #[test] fn smoke() {} #[test] fn chosen() {} }";
    workspace.write("tests/tests/it.rs", &(meet("background", "normal") + slow));
    workspace.write("template/src/lib.rs", &meet("normal", "background"));
    workspace.assert_run(
        &["all", "--only=meets", "--slots=1"],
        0,
        "\n2 passed, 0 failed\n",
    );
    let priority = fs::read_to_string(workspace.0.path().join("background"));
    assert_eq!(priority.unwrap(), "19\n");
}

#[test]
fn terminated_runner_fails_the_run_and_stops_its_tests() {
    let workspace = Workspace::new();
    let kills_parent = r#"#[test] fn kills_parent() {
        let lock = std::fs::File::create("lock").unwrap();
        lock.lock().unwrap();
        let script = format!("kill {}; sleep 600", std::os::unix::process::parent_id());
        std::process::Command::new("sh").args(["-c", &script]).stdout(lock).status().unwrap();
    }"#;
    workspace.write("template/src/lib.rs", kills_parent);
    workspace.assert_run(&["all", "--crates=template"], 143, "test.log\n");
    let lock = fs::File::open(workspace.0.path().join("template/lock")).unwrap();
    eventually("the test and its child exit", TEST_TIMEOUT, || {
        lock.try_lock().map_err(|error| error.to_string())
    });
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
    let ending = "\n2 passed, 2 failed, 1 skipped\n";
    workspace.assert_run(&["all", "--crates=template"], 101, ending);
}

#[test]
fn check_tests_the_changed_crates_and_type_checks_their_dependents() {
    let workspace = Workspace::new();
    workspace.write(".gitignore", "target\n");
    workspace.write("tests/src/lib.rs", "pub use pure::used;\n");
    let commit = "cargo add --offline -p aborting --path template && \
                  cargo fmt --all && git init -q && git add . && \
                  git -c user.name=test -c user.email=test@localhost commit -qm first";
    assert!(workspace.run("sh", &["-c", commit]).status.success());
    let check = |path, text| {
        workspace.write(path, text);
        let output = workspace.run(script("scripts/check.sh"), &[]);
        let text = [output.stdout, output.stderr].concat();
        (output.status.success(), String::from_utf8(text).unwrap())
    };
    let library = "template/src/lib.rs";
    for (source, expected) in [
        ("pub fn renamed() {}\n", "unresolved import `pure::used`"),
        ("fn  unformatted() {}\n", "Diff in"),
        (
            "pub fn lint() -> u8 {\n    return 1;\n}\n",
            "needless_return",
        ),
        (
            "pub fn used() {}\n#[test]\nfn fails() {\n    panic!()\n}\n",
            "CRATE=template ONLY=fails",
        ),
    ] {
        let (passed, output) = check(library, source);
        assert!(!passed && output.contains(expected), "{output}");
    }
    // The other crates have failing tests. Only `slow::smoke` runs after every change.
    let (passed, output) = check(library, "pub fn used() {}\n#[test]\nfn holds() {}\n");
    assert!(
        passed && output.contains("\n2 passed, 0 failed\n"),
        "{output}"
    );
    // A new file selects its crate, whose integration test is slow and would abort.
    let (passed, output) = check("tests/notes.txt", "");
    assert!(
        passed && output.contains(" 2 slow tests\n\n3 passed, 0 failed\n"),
        "{output}"
    );
}
