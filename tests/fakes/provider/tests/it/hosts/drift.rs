//! Tests `ignore_changes` on Terraform types, and the rereading of data sources.

use serde_json::{Value, json};

use super::fixture::MultiHostFixture;

impl MultiHostFixture {
    fn converge(&self, stack: &str, resources: &str, flags: &[&str]) {
        self.declare(stack, resources);
        let file = format!("{stack}.yaml");
        let up = ["up", &file, "--observe-interval=0"];
        self.anneal().ok(&[&up, flags].concat());
    }

    fn has_drifted(&self, stack: &str) -> bool {
        let check = [
            "stack",
            "check",
            stack,
            "--report-only",
            "--detailed-exitcode",
        ];
        let result = self.anneal().run(&check);
        assert_ne!(result.code, 1, "{result:?}");
        result.code != 0
    }

    fn attributes(&self, stack: &str, resource: &str) -> Value {
        let shown = self.anneal().json(&["resource", "show", stack, resource]);
        shown.expect("failed to show the resource")["attributes"].take()
    }

    fn set_value_of_first_object(&self, value: u64) {
        let change = json!({ "id": self.created()[0], "value": value });
        self.modify_out_of_band("change", &change);
    }
}

fn thing(ignored: &str, properties: &str) -> String {
    format!(
        "  it: {{ type: rehearsal_thing, ignore_changes: {ignored}, properties: {{ name: one, {properties} }} }}\n"
    )
}

#[test]
fn ignored_attributes_are_not_drift_and_survive_an_update() {
    let fixture = MultiHostFixture::new(1, &[]);
    let declare = |properties| fixture.converge("stack", &thing("[value, place]", properties), &[]);
    declare("value: 1, place: north, saw: [1]");
    fixture.set_value_of_first_object(7);
    assert!(!fixture.has_drifted("stack"));

    // `place` is listed in `ignore_changes`. Otherwise, this change would replace the object.
    declare("value: 2, place: south, saw: [1]");
    assert_eq!((fixture.created().len(), fixture.updated().len()), (1, 0));

    declare("value: 2, place: south, saw: [2]");
    assert_eq!((fixture.created().len(), fixture.updated().len()), (1, 1));
    let state = fixture.attributes("stack", "it");
    assert_eq!(
        json!([state["value"], state["place"], state["saw"]]),
        json!([7, "north", [2]])
    );
}

#[test]
fn import_keeps_an_object_that_differs_only_in_ignored_attributes() {
    let fixture = MultiHostFixture::new(1, &[]);
    fixture.converge("first", &thing("[]", "value: 1, place: north"), &[]);
    fixture
        .anneal()
        .ok(&["stack", "abandon", "first", "--wait=60s"]);
    let import = format!("it={}", fixture.created()[0]);
    for (ignored, properties, expected) in [
        (
            "[]",
            "value: 2, place: north",
            "then updated to match the template value: 2 Plan",
        ),
        ("[]", "value: 2, place: south", "the import may fail"),
        (
            "all",
            "value: 2, place: south",
            "already matches the template",
        ),
    ] {
        fixture.declare("second", &thing(ignored, properties));
        let plan = fixture
            .anneal()
            .ok(&["plan", "second.yaml", "--import", &import]);
        let text = Vec::from_iter(plan.out.split_whitespace()).join(" ");
        assert!(text.contains(expected), "{text}");
    }
    let declared = thing("all", "value: 2, place: south");
    fixture.converge("second", &declared, &["--import", &import]);
    assert_eq!((fixture.created().len(), fixture.updated().len()), (1, 0));
    assert_eq!(fixture.attributes("second", "it")["place"], "north");
    assert!(!fixture.has_drifted("second"));
}

#[test]
fn data_source_is_reported_when_it_changes_and_reread_by_up() {
    let fixture = MultiHostFixture::new(1, &[]);
    fixture.converge("source", &thing("[value]", "value: 1"), &[]);
    let resources = "  seen: { type: data.rehearsal_thing, properties: { name: one } }
  user: { type: rehearsal_thing, properties: { name: user, value: { get_attr: [seen, value] } } }
";
    for _ in 0..2 {
        fixture.converge("stack", resources, &[]);
    }
    assert!(!fixture.has_drifted("stack") && fixture.updated().is_empty());

    fixture.set_value_of_first_object(7);
    assert!(fixture.has_drifted("stack"));
    fixture
        .anneal()
        .run(&["stack", "check", "stack", "--wait=90s"]);
    assert_eq!(fixture.attributes("stack", "user")["value"], 1);

    fixture.converge("stack", resources, &[]);
    assert_eq!(fixture.attributes("stack", "user")["value"], 7);
    assert!(!fixture.has_drifted("stack"));
}
