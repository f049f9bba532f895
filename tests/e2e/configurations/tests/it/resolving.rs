//! Answers to held creates: `stack resolve`, `import` blocks, and the questions of `apply` and
//! `destroy`.

mod terminal;

use anneal_test_configurations::{Project, ROOT};

use self::terminal::Terminal;
use crate::credentials::{has_called, job, served};
use crate::lifecycle::{applied, assert_applies, thing};
use crate::order::{clear_fault, fault};

const QUESTION: &str = "Answer for rehearsal_thing.a: ";
const CONFIRMATION: &str = "Type 'yes' to continue: ";

/// Declares the object `a`, whose plugin crashes at `moment` of the create.
fn declare_crash(project: &Project, moment: &str) {
    let crash = fault(project, "create").replace("fail_before", moment);
    project.write("main.tf", &thing("a", &crash));
}

/// Holds the create of `a` after it has made its object. Returns the object's id.
fn hold(project: &Project) -> String {
    declare_crash(project, "crash_after");
    let held = project.anneal().run(&["apply", "--yes"]);
    assert_eq!(held.code, 3, "{held:#?}");
    let command = "\n    anneal stack resolve app --tainted 'rehearsal_thing.a=<ID>'\n";
    assert!(held.err.contains(command), "{held:#?}");
    clear_fault(project);
    assert_eq!(project.cloud.take_changes(), ["create a"]);
    id_of(project)
}

fn id_of(project: &Project) -> String {
    project.cloud.object("a")["id"].as_str().unwrap().to_owned()
}

fn taint(id: &str) -> String {
    format!("--tainted=rehearsal_thing.a={id}")
}

#[test]
fn resolved_object_is_deleted_by_the_first_destroy() {
    for destroys_first in [false, true] {
        let project = Project::new("").with_provider().served();
        let id = hold(&project);
        if destroys_first {
            let error = project.fails(&["destroy", "--yes"]);
            let (_, error) = error.split_once("error: ").unwrap();
            assert_eq!(error.matches(" resolve").count(), 1, "{error}");
        }
        // The resource may no longer be declared, and its id is checked all the same.
        let error = project.fails(&["stack", "resolve", ROOT, &taint("typo")]);
        assert!(error.contains("nothing was resolved"), "{error}");
        let resolved = project.ok(&["stack", "resolve", ROOT, &taint(&id)]);
        assert!(!resolved.err.contains("warning"), "{resolved:#?}");
        project.destroy();
        assert_eq!(project.cloud.take_changes(), ["delete a"]);
    }
}

#[test]
fn wrong_id_can_be_corrected_or_removed() {
    let project = Project::new("").with_provider();
    let id = hold(&project);
    let present = [
        "resource",
        "resolve",
        ROOT,
        "rehearsal_thing.a",
        "--present=typo",
    ];
    assert!(project.fails(&present).contains("nothing was resolved"));
    project.ok(&["stack", "resolve", ROOT, &taint("typo"), "--no-verify"]);
    // The provider now rejects the id, so the deletion fails.
    project.write("../mode", "reject_import");
    let error = project.fails(&["destroy", "--yes"]);
    assert!(error.contains("give the right one"), "{error}");
    project.write("../mode", "");
    project.ok(&["stack", "resolve", ROOT, &taint(&id)]);
    assert_applies(&project, &[], &["delete a", "create a"]);
    let error = project.fails(&["stack", "resolve", ROOT, &taint(&id)]);
    assert!(error.contains("no action with an unknown"), "{error}");

    project.destroy();
    project.cloud.take_changes();
    hold(&project);
    project.ok(&["stack", "resolve", ROOT, &taint("typo"), "--no-verify"]);
    project.ok(&["tofu", "state", "rm", "rehearsal_thing.a"]);
    assert_eq!(project.actions(&[]), ["rehearsal_thing.a: create"]);
}

#[test]
fn id_is_checked_with_the_credentials_of_the_run_or_not_at_all() {
    let project = served("");
    declare_crash(&project, "crash_after");
    let held = job(&project, project.anneal(), "first").run(&["apply", "--yes"]);
    assert_eq!(held.code, 3, "{held:#?}");
    let job = job(&project, project.anneal(), "second");
    let refused = job.run(&["stack", "resolve", ROOT, &taint("typo")]);
    assert!(refused.err.contains("nothing was resolved"), "{refused:#?}");
    assert!(has_called(&project, "second", "ImportResourceState"));

    let unchecked = project.ok(&["stack", "resolve", ROOT, &taint("typo")]).err;
    assert!(unchecked.contains("was not checked"), "{unchecked}");
    assert!(unchecked.contains("--pass-env 'CLOUD_*'"), "{unchecked}");
    let checked = job.ok(&["stack", "resolve", ROOT, &taint(&id_of(&project))]);
    assert!(!checked.err.contains("warning"), "{checked:#?}");
    assert!(!project.path("../calls-member").exists());
}

#[test]
fn id_that_no_plugin_reads_needs_no_credentials() {
    let project = served("");
    let template = "heat_template_version: 2021-04-16\nresources: {a: {type: OS::Heat::None}}\n";
    project.write("../site.yaml", template);
    project.anneal().submit(&["site", "-f", "../site.yaml"]);
    let answer = ["resource", "resolve", "site", "a", "--present=x"];
    let error = project.fails(&[&answer[..], &["--pass-file", "../missing"]].concat());
    assert!(error.contains("is not waiting for an operator"), "{error}");
}

#[test]
fn id_on_record_is_not_imported() {
    let project = applied(&[thing("a", "")]);
    project.write("../mode", "reject_import");
    let resolve = |id: &str| {
        let present = format!("--present={id}");
        project.fails(&["resource", "resolve", ROOT, "rehearsal_thing.a", &present])
    };
    assert!(resolve("other").contains("cannot use other"));
    // The id passes its check, and only the missing hold stops the answer.
    let error = resolve(&id_of(&project));
    assert!(error.contains("is not waiting for an operator"), "{error}");
}

#[test]
fn equal_id_is_refused_only_if_the_object_is_the_same() {
    let project = applied(&[thing("a", "")]);
    project.write("../mode", "account=1");
    project.ok(&["apply", "--yes", "--refresh-only"]);
    let answer = taint(&id_of(&project));
    let crash = fault(&project, "create").replace("fail_before", "crash_before");
    project.write("../other/main.tf", &thing("a", &crash));
    project.write("../other/provider.tf", &project.read("provider.tf"));
    project.fails(&["apply", "../other", "--yes"]);

    let error = project.fails(&["stack", "resolve", "other", &answer]);
    assert!(error.contains("of stack app already manages"), "{error}");
    project.write("../mode", "account=2");
    // Without a read, nothing shows that the objects differ.
    let error = project.fails(&["stack", "resolve", "other", &answer, "--no-verify"]);
    assert!(error.contains("omit --no-verify"), "{error}");
    let resolved = project.ok(&["stack", "resolve", "other", &answer]);
    assert!(!resolved.err.contains("warning"), "{resolved:#?}");
    project.ok(&["destroy", "../other", "--yes"]);
    assert_eq!(project.cloud.take_changes(), ["delete a"]);
}

#[test]
fn import_block_settles_a_hold_without_a_question() {
    let project = Project::new("").with_provider();
    let id = hold(&project);
    let import = format!("import {{\n to = rehearsal_thing.a\n id = {id:?}\n}}\n");
    project.write("main.tf", &(thing("a", "value = 2") + &import));
    let mut apply = Terminal::start(&project, &["apply"]);
    apply.answer(CONFIRMATION, "yes\n");
    let screen = apply.succeeds();
    assert!(screen.contains("1 to import"), "{screen}");
    assert!(!screen.contains("stack resolve"), "{screen}");
    assert_eq!(project.cloud.take_changes(), ["update a"]);
    let events = project.ok(&["stack", "events", ROOT]).out;
    assert!(!events.contains("does not exist"), "{events}");
}

#[test]
fn apply_asks_until_it_has_a_checked_answer() {
    let project = Project::new("").with_provider().served();
    let id = hold(&project);
    for keys in ["\x04", "\x03"] {
        let mut apply = Terminal::start(&project, &["apply"]);
        apply.answer(QUESTION, keys);
        assert_ne!(apply.finish().0, 0);
    }
    for flag in ["--yes", "-input=false"] {
        let mut apply = Terminal::start(&project, &["apply", flag]);
        if flag != "--yes" {
            apply.answer(CONFIRMATION, "yes\n");
        }
        let (code, screen) = apply.finish();
        assert!(code == 3 && !screen.contains(QUESTION), "{screen}");
    }

    let mut apply = Terminal::start(&project, &["tofu", "apply"]);
    for keys in ["\n", "tainted typo\n", &format!("tainted {id}\n")] {
        apply.answer(QUESTION, keys);
    }
    apply.answer("Enter a value: ", "yes\n");
    let screen = apply.succeeds();
    assert!(screen.contains(&format!("candidate: {id}")), "{screen}");
    assert!(screen.contains("cannot use typo"), "{screen}");
    assert_eq!(project.cloud.take_changes(), ["delete a", "create a"]);
}

#[test]
fn destroy_does_not_create_what_is_answered_as_absent() {
    for destroys_first in [false, true] {
        let project = Project::new("").with_provider().served();
        project.install_provider("1.0.0", "REHEARSAL_IDENTITY=none");
        declare_crash(&project, "crash_before");
        project.fails(&["apply", "--yes"]);
        clear_fault(&project);
        if destroys_first {
            project.fails(&["destroy", "--yes"]);
        }
        let mut destroy = Terminal::start(&project, &["destroy"]);
        destroy.answer(QUESTION, "absent\n");
        // An earlier destroy needs only the answer.
        if !destroys_first {
            destroy.answer(CONFIRMATION, "yes\n");
        }
        let screen = destroy.succeeds();
        assert!(screen.contains("app: deleted"), "{screen}");
        assert_eq!(project.cloud.take_changes(), [""; 0]);
    }
}
