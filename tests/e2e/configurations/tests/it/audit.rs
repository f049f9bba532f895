//! Short runs of the auditor in `tests/e2e/audit/`. Use `make audit` for more and longer histories.

use std::path::Path;
use std::process::Command;

use anneal_test_support::{binary, provider};

fn python() -> Command {
    let mut command = Command::new("python3");
    command.current_dir(Path::new(env!("CARGO_MANIFEST_DIR")).join("../audit"));
    command.arg("-B");
    command
}

fn assert_succeeds(command: &mut Command) {
    let output = command.output().unwrap();
    let stdout = String::from_utf8_lossy(&output.stdout);
    let stderr = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{command:?}\n{stdout}{stderr}");
}

#[test]
fn each_rule_rejects_a_faulty_journal() {
    assert_succeeds(python().args(["-m", "unittest"]));
}

/// Seed 9 uses a template with local state, and has a rollback and an update of a missing object.
/// Seed 14 uses `.tf` files on three members, and has background drift repair, an approval and a
/// failover. Release 0.2.0 fails both seeds. Seed 6 fails to delete a removed, tainted object.
/// After changing the auditor's random choices, pick seeds that cover the same steps.
///
/// Mutation tests set `ANNEAL_SIM_SEEDS`, which selects that many histories of full length instead.
#[test]
fn short_histories_break_no_rule() {
    let mut auditor = python();
    match std::env::var("ANNEAL_SIM_SEEDS") {
        Ok(count) => auditor.args([".", "--fail-fast", "--seeds", &format!("1-{count}")]),
        Err(_) => auditor.args([".", "--seeds", "6,9,14", "--steps", "4"]),
    };
    auditor.arg("--anneal").arg(binary());
    auditor.arg("--provider").arg(provider());
    assert_succeeds(&mut auditor);
}
