//! A preview tells what would be done to the objects as they are, and no secret.

use serde_json::json;

use super::stage::Stage;

fn declare(stage: &Stage, properties: &str) {
    let thing =
        format!("  one: {{ type: rehearsal_thing, properties: {{ name: one, {properties} }} }}\n");
    stage.declare("stack", &thing);
}

fn preview(stage: &Stage) -> String {
    stage.anneal().ok(&["up", "stack.yaml", "--preview"]).out
}

#[test]
fn a_plan_is_refused_after_drift_that_nobody_has_seen_and_the_next_one_shows_that() {
    let stage = Stage::new(1, &[]);
    declare(&stage, "value: 1");
    stage.anneal().ok(&["up", "stack.yaml"]);
    declare(&stage, "value: 2");
    let thing = json!({ "id": stage.made()[0], "value": 7 });
    for (by_hand, then) in [("change", "value: 7 → 2"), ("remove", "it has vanished")] {
        let plan = stage.plan();
        stage.by_hand(by_hand, &thing);

        let refused = stage.anneal().run(&["up", "stack.yaml", "--plan", &plan]);
        assert!(refused.err.contains("stale"), "{}", refused.err);
        let shown = preview(&stage);
        assert!(shown.contains(then), "{shown}");
    }
    assert_eq!(stage.made().len(), 1);
}

#[test]
fn a_data_source_that_is_asked_otherwise_has_a_plan() {
    let stage = Stage::new(1, &[]);
    let things = |name: &str| {
        format!(
            "  one: {{ type: rehearsal_thing, properties: {{ name: one }} }}
  two: {{ type: rehearsal_thing, properties: {{ name: two }} }}
  seen: {{ type: data.rehearsal_thing, depends_on: [one, two], properties: {{ name: {name} }} }}
"
        )
    };
    stage.declare("stack", &things("one"));
    stage.anneal().ok(&["up", "stack.yaml"]);
    stage.declare("stack", &things("two"));
    let shown = preview(&stage);
    assert!(shown.contains("name: one → two"), "{shown}");
    assert!(!shown.contains("can't plan"), "{shown}");
}

#[test]
fn a_provider_that_refuses_a_hidden_value_does_not_tell_it() {
    let stage = Stage::new(1, &[]);
    let thing =
        "  one: { type: rehearsal_thing, properties: { name: one, value: { get_param: pin } } }
parameters:
  pin: { type: number, hidden: true }
";
    stage.declare("stack", thing);
    let refused = stage
        .anneal()
        .run(&["up", "stack.yaml", "-p", "pin=987654321"]);
    assert!(refused.err.contains("is more than"), "{}", refused.err);
    assert!(!refused.err.contains("987654321"), "{}", refused.err);
}

#[test]
fn drift_beside_a_secret_is_not_shown_and_makes_a_plan_stale_all_the_same() {
    let stage = Stage::new(1, &[]);
    let with = |value: u32| {
        let thing = format!(
            "  one: {{ type: rehearsal_thing, properties: {{ name: one, value: {value}, comment: {{ get_param: word }} }} }}
parameters:
  word: {{ type: string, hidden: true, default: sesame }}
"
        );
        stage.declare("stack", &thing);
    };
    with(1);
    stage.anneal().ok(&["up", "stack.yaml"]);
    with(2);
    let plan = stage.plan();
    stage.by_hand("change", &json!({ "id": stage.made()[0], "value": 7 }));
    let refused = stage.anneal().run(&["up", "stack.yaml", "--plan", &plan]);
    assert!(refused.err.contains("stale"), "{}", refused.err);
}

#[test]
fn a_secret_of_the_provider_is_not_shown_where_an_object_has_drifted_to_it() {
    let stage = Stage::new(1, &[]);
    let up = |value: u32, more: &[&str]| {
        let thing = format!(
            "  one: {{ type: rehearsal_thing, properties: {{ name: one, value: {value} }} }}\n"
        );
        stage.declare_in_region("stack", &thing);
        let words = [&["up", "stack.yaml", "-p", "where=987654"], more].concat();
        stage.anneal().ok(&words).out
    };
    up(1, &["--drift", "report"]);
    stage.by_hand(
        "change",
        &json!({ "id": stage.made()[0], "value": 987_654 }),
    );
    let checked = stage.anneal().ok(&["stack", "check", "stack"]).out;
    for shown in [checked, up(2, &["--preview"])] {
        assert!(
            shown.contains("value") && !shown.contains("987654"),
            "{shown}"
        );
    }
}
