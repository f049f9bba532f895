//! Something else is wanted while commands run: they are left to finish, unless they say that they may be cut short.

use std::fs;
use std::path::Path;

use crate::program::Member;
use anneal_test_support::{Observation as _, PATIENCE, eventually};

/// Both commands say for whom they run, and write it down once the gate is open.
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
fn a_command_that_nobody_needs_any_more_is_finished_unless_it_is_interruptible() {
    let directory = tempfile::tempdir().expect("a directory");
    let here = directory.path();
    let text = STACK.replace("HOME", &here.display().to_string());
    let template = here.join("shop.yaml").display().to_string();
    fs::write(&template, text).expect("a template");
    let member = Member::start(here, &[]);
    let declare = |verb: &str, who: &str| {
        let ended = member.ask(&["stack", verb, "shop", "-f", &template, "-p", who]);
        assert_eq!(ended.code, 0, "{}", ended.stderr);
    };
    let text = |name: &str| fs::read_to_string(here.join(name)).unwrap_or_default();
    let process = |name: &str| {
        eventually(name, PATIENCE, || match text(name).strip_suffix('\n') {
            Some(pid) => Ok(pid.to_owned()),
            None => Err("no pid yet".to_owned()),
        })
    };
    let runs = |pid: &str| Path::new("/proc").join(pid).exists();

    declare("create", "who=anna");
    let (patient, brief) = (process("patient-anna"), process("brief-anna"));
    declare("update", "who=ben");
    eventually("the superseded command is cancelled", PATIENCE, || {
        (!runs(&brief)).into_result()
    });
    assert!(runs(&patient), "it was cut short too");

    fs::write(here.join("go"), "").expect("the gate opens");
    let finished = ("anna\nben\n".to_owned(), "ben\n".to_owned());
    eventually("the new revision is applied", PATIENCE, || {
        ((text("patient"), text("brief")) == finished).into_result()
    });
}
