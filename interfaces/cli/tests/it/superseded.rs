//! Tests that running commands finish when a new revision supersedes them, unless they are marked
//! as interruptible.

use std::fs;
use std::path::Path;

use crate::program::Member;
use anneal_test_support::{Observation as _, TEST_TIMEOUT, eventually};

/// Template with two commands that record their PID, block until the test releases them, and then
/// append the parameter `who` to a file.
const STACK: &str = "heat_template_version: 2021-04-16
parameters:
  who: { type: string }
resources:
  patient:
    type: Anneal::Command
    properties:
      environment: { WHO: { get_param: who } }
      create: 'echo $$ > HOME/patient-$WHO; until [ -e HOME/go ]; do sleep 0.05; done; echo $WHO >> HOME/patient'
      delete: 'true'
  brief:
    type: Anneal::Command
    properties:
      interruptible: true
      environment: { WHO: { get_param: who } }
      create: 'echo $$ > HOME/brief-$WHO; until [ -e HOME/go ]; do sleep 0.05; done; echo $WHO >> HOME/brief'
      read: test -e HOME/brief
      delete: rm HOME/brief
";

#[test]
fn superseded_command_finishes_unless_interruptible() {
    let directory = tempfile::tempdir().expect("a directory");
    let dir = directory.path();
    let text = STACK.replace("HOME", &dir.display().to_string());
    let template = dir.join("shop.yaml").display().to_string();
    fs::write(&template, text).expect("a template");
    let member = Member::start(dir, &[]);
    // The commands are blocked, so `up` commits the change and times out.
    let declare = |who: &str| {
        let result = member.run_client(&["up", &template, "-p", who, "--no-refresh", "--wait=0"]);
        assert_eq!(result.code, 4, "{}", result.stderr);
    };
    let text = |name: &str| fs::read_to_string(dir.join(name)).unwrap_or_default();
    let wait_for_pid = |name: &str| {
        eventually(name, TEST_TIMEOUT, || match text(name).strip_suffix('\n') {
            Some(pid) => Ok(pid.to_owned()),
            None => Err("no pid yet".to_owned()),
        })
    };
    let is_running = |pid: &str| Path::new("/proc").join(pid).exists();

    declare("who=anna");
    let (uninterruptible, interruptible) =
        (wait_for_pid("patient-anna"), wait_for_pid("brief-anna"));
    declare("who=ben");
    eventually("the superseded command is cancelled", TEST_TIMEOUT, || {
        (!is_running(&interruptible)).into_result()
    });
    assert!(
        is_running(&uninterruptible),
        "the uninterruptible command was cancelled"
    );

    fs::write(dir.join("go"), "").expect("the gate opens");
    let expected = ("anna\nben\n".to_owned(), "ben\n".to_owned());
    eventually("the new revision is applied", TEST_TIMEOUT, || {
        ((text("patient"), text("brief")) == expected).into_result()
    });
}
