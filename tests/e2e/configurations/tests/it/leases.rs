//! Tests that plugin calls and provisioners last as long as the engine renews its lease.

use std::fs;
use std::thread;

use anneal_test_configurations::Project;
use anneal_test_support::{Launch, MemberProcess, TEST_TIMEOUT, eventually, outlast_leases};

/// Applies `project` on a member with `flags`, and fails if the result of a call was lost.
pub(crate) fn apply_without_interruption(
    project: &mut Project,
    flags: &[&str],
    meanwhile: impl FnOnce(&Project),
) -> Result<(), String> {
    let launch = Launch {
        variables: project.variables(),
        ..Launch::new(project.path("../member"))
    };
    let member = MemberProcess::start(launch.with_flags(flags));
    project.member.insert(member).wait_until_serving();
    let anneal = project.anneal();
    let applied = thread::scope(|scope| {
        let apply = scope.spawn(|| anneal.run(&["apply", "--yes"]));
        meanwhile(project);
        apply.join().unwrap()
    });
    let events = project.ok(&["stack", "events", "app"]).out;
    let is_interrupted = applied.code != 0 || events.contains("unknown");
    (!is_interrupted).then_some(()).ok_or(events)
}

#[test]
fn plugin_call_outlasts_leases() {
    outlast_leases(|flags, time| {
        let mut project = Project::new("").with_provider();
        let gate = project.path("../gate");
        project.write("../gate", "");
        let source = format!(
            r#"
resource "rehearsal_thing" "a" {{
  name       = "a"
  fault      = "hang@create"
  while_file = {gate:?}
}}"#
        );
        project.write("main.tf", &source);
        apply_without_interruption(&mut project, flags, |project| {
            eventually("the create begins", TEST_TIMEOUT, || {
                let names = project.cloud.names();
                (names == ["a"]).then_some(()).ok_or(format!("{names:?}"))
            });
            thread::sleep(time);
            fs::remove_file(&gate).unwrap();
        })
    });
}

#[test]
fn local_provisioner_outlasts_leases() {
    outlast_leases(|flags, time| {
        let source = format!(
            "resource \"terraform_data\" \"a\" {{\n\
             provisioner \"local-exec\" {{ command = \"sleep {}\" }}\n}}",
            time.as_secs()
        );
        apply_without_interruption(&mut Project::new(&source), flags, |_| {})
    });
}
