//! Tests that previews reflect the actual state of objects and reveal no secrets.

use serde_json::json;

use super::fixture::MultiHostFixture;

fn declare(fixture: &MultiHostFixture, properties: &str) {
    let thing =
        format!("  one: {{ type: rehearsal_thing, properties: {{ name: one, {properties} }} }}\n");
    fixture.declare("stack", &thing);
}

fn preview(fixture: &MultiHostFixture) -> String {
    fixture.anneal().ok(&["up", "stack.yaml", "--preview"]).out
}

#[test]
fn undetected_drift_invalidates_plan_and_appears_in_next_preview() {
    let fixture = MultiHostFixture::new(1, &[]);
    declare(&fixture, "value: 1");
    fixture.anneal().ok(&["up", "stack.yaml"]);
    declare(&fixture, "value: 2");
    let thing = json!({ "id": fixture.created()[0], "value": 7 });
    for (operation, expected) in [
        ("change", "value: 7 → 2"),
        ("remove", "the object no longer exists"),
    ] {
        let plan = fixture.plan();
        fixture.modify_out_of_band(operation, &thing);

        let rejected = fixture.anneal().run(&["up", "stack.yaml", "--plan", &plan]);
        assert!(rejected.err.contains("stale"), "{}", rejected.err);
        let shown = preview(&fixture);
        assert!(shown.contains(expected), "{shown}");
    }
    assert_eq!(fixture.created().len(), 1);
}

#[test]
fn unknown_value_of_an_updated_resource_may_replace() {
    let fixture = MultiHostFixture::new(1, &[]);
    let things = |place: &str| {
        format!(
            "  site: {{ type: OS::Heat::TestResource, properties: {{ value: {place} }} }}
  one: {{ type: rehearsal_thing, properties: {{ name: one, place: {{ get_attr: [site, output] }} }} }}
"
        )
    };
    fixture.declare("stack", &things("here"));
    fixture.anneal().ok(&["up", "stack.yaml"]);
    fixture.declare("stack", &things("there"));
    let shown = preview(&fixture);
    assert!(shown.contains("0 to destroy"), "{shown}");
    assert!(shown.contains("1 may be replaced"), "{shown}");
    let plan = fixture.plan();
    fixture.anneal().ok(&["up", "stack.yaml", "--plan", &plan]);
    assert_eq!((fixture.created().len(), fixture.deleted().len()), (2, 1));
}

#[test]
fn data_source_with_changed_arguments_is_previewed() {
    let fixture = MultiHostFixture::new(1, &[]);
    let things = |name: &str| {
        format!(
            "  one: {{ type: rehearsal_thing, properties: {{ name: one }} }}
  two: {{ type: rehearsal_thing, properties: {{ name: two }} }}
  seen: {{ type: data.rehearsal_thing, depends_on: [one, two], properties: {{ name: {name} }} }}
"
        )
    };
    fixture.declare("stack", &things("one"));
    fixture.anneal().ok(&["up", "stack.yaml"]);
    fixture.declare("stack", &things("two"));
    let shown = preview(&fixture);
    assert!(shown.contains("name: one → two"), "{shown}");
    assert!(!shown.contains("failed to plan"), "{shown}");
}

#[test]
fn validation_error_does_not_reveal_hidden_value() {
    let fixture = MultiHostFixture::new(1, &[]);
    let thing =
        "  one: { type: rehearsal_thing, properties: { name: one, value: { get_param: pin } } }
parameters:
  pin: { type: number, hidden: true }
";
    fixture.declare("stack", thing);
    let rejected = fixture
        .anneal()
        .run(&["up", "stack.yaml", "-p", "pin=987654321"]);
    assert!(rejected.err.contains("is more than"), "{}", rejected.err);
    assert!(!rejected.err.contains("987654321"), "{}", rejected.err);
}

#[test]
fn drift_on_resource_with_secret_invalidates_plan() {
    let fixture = MultiHostFixture::new(1, &[]);
    let with = |value: u32| {
        let thing = format!(
            "  one: {{ type: rehearsal_thing, properties: {{ name: one, value: {value}, comment: {{ get_param: word }} }} }}
parameters:
  word: {{ type: string, hidden: true, default: sesame }}
"
        );
        fixture.declare("stack", &thing);
    };
    with(1);
    fixture.anneal().ok(&["up", "stack.yaml"]);
    with(2);
    let plan = fixture.plan();
    fixture.modify_out_of_band("change", &json!({ "id": fixture.created()[0], "value": 7 }));
    let rejected = fixture.anneal().run(&["up", "stack.yaml", "--plan", &plan]);
    assert!(rejected.err.contains("stale"), "{}", rejected.err);
}

#[test]
fn drifted_value_equal_to_provider_secret_is_redacted() {
    let fixture = MultiHostFixture::new(1, &[]);
    let up = |value: u32, extra_args: &[&str]| {
        let thing = format!(
            "  one: {{ type: rehearsal_thing, properties: {{ name: one, value: {value} }} }}\n"
        );
        fixture.declare_in_region("stack", &thing);
        let args = [&["up", "stack.yaml", "-p", "where=987654"], extra_args].concat();
        fixture.anneal().ok(&args).out
    };
    up(1, &["--drift", "report"]);
    fixture.modify_out_of_band(
        "change",
        &json!({ "id": fixture.created()[0], "value": 987_654 }),
    );
    let checked = fixture.anneal().ok(&["stack", "check", "stack"]).out;
    for shown in [checked, up(2, &["--preview"])] {
        assert!(
            shown.contains("value") && !shown.contains("987654"),
            "{shown}"
        );
    }
}
