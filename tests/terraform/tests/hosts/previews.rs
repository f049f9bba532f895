//! A preview tells what would be done to the objects as they are, and no secret.

use serde_json::json;

use crate::stage::Stage;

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
        let shown = stage.anneal().json(&["up", "stack.yaml", "--preview"]);
        let shown = shown.expect("a preview");
        let plan = shown["plan_id"].as_str().expect("a plan");
        stage.by_hand(by_hand, &thing);

        let refused = stage.anneal().run(&["up", "stack.yaml", "--plan", plan]);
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
