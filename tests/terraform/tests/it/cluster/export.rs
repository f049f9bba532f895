//! Exports of stacks with nested templates and conflicting addresses.

use std::fs;

use serde_json::json;

use super::Stage;

const EXPORT: &[&str] = &[
    "stack",
    "export",
    "stack",
    "--show-secrets",
    "--tfstate",
    "out.tfstate",
];

/// Applies `resources` with a second provider configuration, `rehearsal.other`.
fn up_with_alias(stage: &Stage, resources: &str) {
    stage.declare(resources);
    let config = format!("{{ endpoint: \"{}\" }}", stage.url);
    let alias = format!(
        "providers:\n  rehearsal.other: {{ source: anneal/rehearsal, config: {config} }}\n"
    );
    let template = stage.read("stack.yaml").replace("providers:\n", &alias);
    fs::write(stage.in_dir("stack.yaml"), template).unwrap();
    stage.anneal().ok(&["up", "stack.yaml"]);
}

#[test]
fn nested_resources_are_exported_like_top_level_ones() {
    let stage = Stage::new(1);
    stage.up("  it: { type: rehearsal_thing, properties: { name: theirs } }\n");
    let theirs = &stage.attributes("it")["id"];
    stage
        .anneal()
        .ok(&["stack", "abandon", "stack", "--wait=60s"]);
    let part = format!(
        "heat_template_version: 2021-04-16
parameters:
  outer: {{ type: string }}
  word: {{ type: string, hidden: true, default: hush-hush }}
resources:
  theirs: {{ type: rehearsal_thing, external_id: {theirs} }}
  base: {{ type: rehearsal_thing, properties: {{ name: base, refs: [{{ get_param: outer }}] }} }}
  own:
    type: rehearsal_thing
    provider: rehearsal.other
    replacement_policy: create_first
    metadata: {{ terraform: module.part.rehearsal_thing.own }}
    properties:
      name: own
      comment: {{ get_param: word }}
      refs: [{{ get_resource: base }}, {{ get_resource: theirs }}]
"
    );
    fs::write(stage.in_dir("part.yaml"), part).unwrap();
    up_with_alias(
        &stage,
        "  top: { type: rehearsal_thing, properties: { name: top } }
  part: { type: part.yaml, properties: { outer: { get_resource: top } } }
",
    );
    stage.anneal().ok(EXPORT);
    let state = stage.state("out.tfstate");
    let resources = state["resources"].as_array().unwrap();
    let names: Vec<_> = resources.iter().map(|it| &it["name"]).collect();
    assert_eq!(names, ["own", "part_base", "top"]);
    let own = &resources[0];
    assert_eq!(own["module"], "module.part");
    assert_eq!(
        own["provider"],
        "provider[\"registry.terraform.io/anneal/rehearsal\"].other"
    );
    let instance = &own["instances"][0];
    assert_eq!(
        instance["dependencies"],
        json!(["rehearsal_thing.part_base", "rehearsal_thing.top"])
    );
    assert_eq!(instance["create_before_destroy"], true);
    assert_eq!(
        instance["sensitive_attributes"],
        json!([[{"type": "get_attr", "value": "comment"}]])
    );
}

#[test]
fn conflicting_addresses_are_refused_with_both_names() {
    let stage = Stage::new(1);
    let thing = |name: &str, address: &str, provider: &str| {
        format!(
            "  {name}: {{ type: rehearsal_thing, provider: {provider}, properties: {{ name: {name} }}, metadata: {{ terraform: \"rehearsal_thing.{address}\" }} }}\n"
        )
    };
    for (address, provider, conflict) in [
        (
            "pet[0]",
            "rehearsal",
            "both have the address rehearsal_thing.pet[0]",
        ),
        ("pet", "rehearsal", "different kinds of keys"),
        ("pet[1]", "rehearsal.other", "different providers"),
    ] {
        let resources = thing("one", "pet[0]", "rehearsal") + &thing("two", address, provider);
        up_with_alias(&stage, &resources);
        let export = stage.anneal().run(EXPORT);
        assert_eq!(export.code, 1, "{export:?}");
        assert!(
            export.err.contains("one and two") && export.err.contains(conflict),
            "{export:?}"
        );
        assert!(!stage.in_dir("out.tfstate").exists());
    }
}

#[test]
fn state_file_is_not_overwritten_if_it_would_lose_an_external_object() {
    let stage = Stage::new(1);
    stage.up("  it: { type: rehearsal_thing, properties: { name: it } }\n");
    let id = &stage.attributes("it")["id"];
    stage.anneal().ok(EXPORT);
    stage
        .anneal()
        .ok(&["stack", "abandon", "stack", "--wait=60s"]);
    let before = stage.read("out.tfstate");
    stage.up(&format!(
        "  it: {{ type: rehearsal_thing, external_id: {id} }}\n"
    ));
    let export = stage.anneal().run(EXPORT);
    assert!(
        export.err.contains("has not: rehearsal_thing.it"),
        "{export:?}"
    );
    assert_eq!(stage.read("out.tfstate"), before);
}
