//! Tests `-exclude` and `-refresh-only`.

use anneal_test_configurations::{Project, ROOT};
use serde_json::json;

use crate::lifecycle::{applied, assert_applies, thing};

fn output(name: &str, value: &str) -> String {
    format!("output \"{name}\" {{ value = {value} }}\n")
}

/// Applies with `args`, and returns the provider's changes in alphabetical order.
fn apply(project: &Project, args: &[&str]) -> Vec<String> {
    project.ok(&[&["apply", "--yes"], args].concat());
    let mut changes = project.cloud.take_changes();
    changes.sort();
    changes
}

#[test]
fn excluded_objects_stay_as_they_are_until_a_later_plan() {
    let numbered = |value: u8| {
        let arguments = format!("count = 2\n name = \"n${{count.index}}\"\n value = {value}");
        format!("resource \"rehearsal_thing\" \"n\" {{\n {arguments}\n}}\n")
            + &output("values", "rehearsal_thing.n[*].value")
    };
    let user = |refs: &str| thing("user", &format!("value = rehearsal_thing.a.value\n{refs}"));
    let project = applied(&[
        numbered(1),
        thing("a", "value = 1"),
        thing("old", ""),
        thing("spared", ""),
        output("removed", "1"),
        user("refs = [rehearsal_thing.old.id]"),
    ]);
    project.write(
        "main.tf",
        &(numbered(2) + &thing("a", "value = 2") + &user("")),
    );
    project.write(
        "../list",
        "# Later.\n\nrehearsal_thing.user\n rehearsal_thing.n[0]\n",
    );
    let args = [
        "-exclude-file=../list",
        "-exclude=rehearsal_thing.spared",
        "--drift=heal",
    ];
    assert_eq!(
        apply(&project, &args),
        ["delete old", "update a", "update n1"]
    );
    assert_eq!(project.output("values"), json!([1, 2]));
    assert_eq!(project.output("removed"), 1);
    project.anneal().run(&["stack", "check", ROOT]);
    assert_eq!(
        apply(&project, &[]),
        ["delete spared", "update n0", "update user"]
    );
    project.assert_no_changes();

    project.ok(&["destroy", "--yes", "-exclude=rehearsal_thing.user"]);
    assert_eq!(project.cloud.names(), ["a", "user"]);
    // Even an exclusion that matches nothing keeps the stack.
    let destroyed = project.ok(&["destroy", "--yes", "-exclude=rehearsal_thing.typo"]);
    assert!(
        destroyed.err.contains("matches no resource"),
        "{destroyed:#?}"
    );
    project.ok(&["stack", "show", ROOT]);
}

#[test]
fn refresh_only_records_drift_and_changes_no_object() {
    let project = applied(&[
        thing("changed", "value = 1"),
        thing("gone", ""),
        thing(
            "user",
            "value = rehearsal_thing.changed.value\n refs = [rehearsal_thing.gone.id]",
        ),
        output("value", "rehearsal_thing.changed.value"),
    ]);
    let plan = ["plan", "-refresh-only", "-detailed-exitcode"];
    assert!(project.ok(&plan).out.contains("still matches"));
    // Without drift, the apply leaves saved plans valid.
    project.ok(&["plan", "-out=../saved"]);
    apply(&project, &["-refresh-only"]);
    project.ok(&["apply", "--yes", "../saved"]);
    project.cloud.set_value("changed", 9);
    project.cloud.remove("gone");
    project.write(
        "new.tf",
        &(thing("new", "") + &output("id", "rehearsal_thing.new.id")),
    );
    assert_eq!(project.anneal().run(&plan).code, 2);
    let shown = project.plan_json(&["-refresh-only"]);
    assert_eq!(shown["resource_drift"][0]["change"]["after"]["value"], 9);
    assert_eq!(
        shown["resource_drift"][1]["change"]["actions"],
        json!(["delete"])
    );
    assert!(shown["resource_changes"].is_null());

    project.ok(&["plan", "-refresh-only", "-out=../stale"]);
    project.cloud.set_value("changed", 8);
    assert!(
        project
            .fails(&["apply", "--yes", "../stale"])
            .contains("stale")
    );
    project.take_calls();
    assert!(apply(&project, &["-refresh-only", "--drift=heal"]).is_empty());
    assert!(!project.take_calls().contains_key("PlanResourceChange"));
    assert_eq!(project.output("value"), 8);
    let stored = project.ok(&[
        "resource",
        "show",
        ROOT,
        "rehearsal_thing.changed",
        "-o",
        "json",
    ]);
    assert!(stored.out.contains("\"value\": 8"), "{stored:#?}");
    // The check finds that the object differs from its arguments, but must not start a repair.
    project.anneal().run(&["stack", "check", ROOT]);
    assert!(project.plan_json(&[])["resource_drift"].is_null());
    assert!(project.cloud.take_changes().is_empty());
    let changes = ["create gone", "create new", "update changed", "update user"];
    assert_eq!(apply(&project, &[]), changes);
    assert_applies(&project, &[], &[]);
    assert_eq!(project.output("value"), 1);
}

#[test]
fn refresh_only_records_moves() {
    let user = |name: &str| thing("user", &format!("value = rehearsal_thing.{name}.value"));
    let project = applied(&[thing("a", "value = 1"), thing("b", ""), user("a")]);
    let moved = |name: &str, body: &str| {
        thing(name, body).replacen(&format!("\"{name}\""), &format!("\"new_{name}\""), 1)
            + &format!(
                "moved {{\n from = rehearsal_thing.{name}\n to = rehearsal_thing.new_{name}\n}}\n"
            )
    };
    let blocks = [moved("a", "value = 1"), moved("b", ""), user("new_a")];
    project.write("main.tf", &blocks.concat());
    project.cloud.set_value("a", 9);
    let applied = project.ok(&["apply", "--yes", "-refresh-only"]);
    assert!(applied.out.contains("b has moved to"), "{applied:#?}");
    assert!(project.cloud.take_changes().is_empty());
    project.ok(&["plan", "-refresh-only", "-detailed-exitcode"]);
    assert!(!project.ok(&["plan"]).out.contains("moved"));
    assert_applies(&project, &[], &["update a"]);
}

#[test]
fn contradictory_planning_options_are_refused() {
    let project = Project::new("");
    project.write("../empty", "# Nothing.\n");
    for (args, problem) in [
        (["-exclude=a.b", "-target=a.c"], "with --target"),
        (["-refresh-only", "-destroy"], "with --destroy"),
        (["-refresh-only", "-replace=a.b"], "with --replace"),
        (["-refresh-only", "-refresh=false"], "with --refresh=false"),
        (["-target-file", "../empty"], "lists no address"),
        (["-exclude", "a"], "invalid value for --exclude"),
    ] {
        let message = project.fails(&[&["plan"], &args[..]].concat());
        assert!(message.contains(problem), "{message}");
    }
}
