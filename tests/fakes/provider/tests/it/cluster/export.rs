//! Tests for exporting the stack of a template as a Terraform state.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::PathBuf;

use serde_json::{Value as Json, json};

use super::ClusterFixture;

const EXPORT: &[&str] = &[
    "stack",
    "export",
    "stack",
    "--show-secrets",
    "--tfstate",
    "out.tfstate",
];

const SECRET: &str = "hush-hush-hush";

/// Two objects. The address of the second has a module path and an index key.
const THINGS: &str = r#"  first:
    type: rehearsal_thing
    properties: { name: one, value: 7, secret: hush-hush-hush }
  second:
    type: rehearsal_thing
    metadata: { terraform: 'module.in["a"].rehearsal_thing.second["eu/1"]' }
    properties: { name: two, refs: [{ get_resource: first }] }
"#;

impl ClusterFixture {
    /// Returns the path of a file in the CLI's working directory.
    fn in_dir(&self, name: &str) -> PathBuf {
        self.cluster.dir().join(name)
    }

    fn read(&self, name: &str) -> String {
        fs::read_to_string(self.in_dir(name)).expect(name)
    }

    fn state(&self, name: &str) -> Json {
        serde_json::from_str(&self.read(name)).expect("invalid state file")
    }
}

/// Applies `resources` with a second provider configuration, `rehearsal.other`.
fn up_with_alias(fixture: &ClusterFixture, resources: &str) {
    fixture.declare(resources);
    let config = format!("{{ endpoint: \"{}\" }}", fixture.url);
    let alias = format!(
        "providers:\n  rehearsal.other: {{ source: anneal/rehearsal, config: {config} }}\n"
    );
    let template = fixture.read("stack.yaml").replace("providers:\n", &alias);
    fs::write(fixture.in_dir("stack.yaml"), template).unwrap();
    fixture.anneal().ok(&["up", "stack.yaml"]);
}

#[test]
fn export_continues_the_previous_state() {
    let fixture = ClusterFixture::new(1);
    let anneal = fixture.anneal();
    fixture.up(THINGS);
    anneal.ok(EXPORT);
    fixture.up(&THINGS.replace("value: 7", "value: 8"));

    let masked = anneal.run(&["stack", "export", "stack", "--tfstate", "out.tfstate"]);
    assert_eq!(masked.code, 2, "the export should require `--show-secrets`");
    anneal.ok(EXPORT);
    let metadata = fs::metadata(fixture.in_dir("out.tfstate")).unwrap();
    assert_eq!(metadata.permissions().mode() & 0o777, 0o600);
    let old = fixture.state("out.tfstate.backup");
    let new = fixture.state("out.tfstate");
    assert_eq!(new["lineage"], old["lineage"]);
    assert!(new["serial"].as_u64() > old["serial"].as_u64());

    let find = |state: &Json, name: &str| {
        let mut resources = state["resources"].as_array().into_iter().flatten();
        let found = resources.find(|it| it["name"] == name);
        found.cloned().expect(name)
    };
    let attributes = &find(&new, "first")["instances"][0]["attributes"];
    assert_eq!(attributes["value"], 8);
    assert_eq!(attributes["secret"], SECRET);
    let second = find(&new, "second");
    assert_eq!(second, find(&old, "second"));
    assert_eq!(second["module"], r#"module.in["a"]"#);
    let instance = &second["instances"][0];
    assert_eq!(instance["index_key"], "eu/1");
    assert_eq!(instance["dependencies"], json!(["rehearsal_thing.first"]));
}

#[test]
fn export_does_not_overwrite_state_with_extra_resources() {
    let fixture = ClusterFixture::new(1);
    let anneal = fixture.anneal();
    fixture.up(THINGS);
    anneal.ok(EXPORT);
    let mut state = fixture.state("out.tfstate");
    let resources = state["resources"].as_array_mut().expect("resources");
    let mut added = resources[0].clone();
    added["name"] = "colleagues".into();
    resources.push(added);
    let state = state.to_string();
    fs::write(fixture.in_dir("out.tfstate"), &state).unwrap();

    let export = anneal.run(EXPORT);
    assert_eq!(export.code, 1, "{export:?}");
    assert!(
        export.err.contains("rehearsal_thing.colleagues"),
        "{export:?}"
    );
    assert_eq!(fixture.read("out.tfstate"), state);
}

#[test]
fn export_has_current_outputs_and_omits_external_objects() {
    let fixture = ClusterFixture::new(1);
    let anneal = fixture.anneal();
    fixture.up(THINGS);
    let external_id = &fixture.attributes("first")["id"];
    anneal.ok(&["stack", "abandon", "stack", "--wait=60s"]);
    for value in [1, 2] {
        fixture.up(&format!(
            "  own:
    type: rehearsal_thing
    properties: {{ name: own, value: {value}, password: {SECRET} }}
  theirs: {{ type: rehearsal_thing, external_id: {external_id} }}
outputs:
  value: {{ value: {{ get_attr: [own, value] }} }}
"
        ));
        anneal.ok(EXPORT);
        let state = fixture.state("out.tfstate");
        assert_eq!(state["outputs"]["value"]["value"], value);
        assert_eq!(state["resources"].as_array().map(Vec::len), Some(1));
        assert!(
            !state.to_string().contains(SECRET),
            "the write-only password should not be exported"
        );
    }
}

#[test]
fn nested_resources_are_exported_like_top_level_ones() {
    let fixture = ClusterFixture::new(1);
    fixture.up("  it: { type: rehearsal_thing, properties: { name: theirs } }\n");
    let external_id = &fixture.attributes("it")["id"];
    fixture
        .anneal()
        .ok(&["stack", "abandon", "stack", "--wait=60s"]);
    let part = format!(
        "heat_template_version: 2021-04-16
parameters:
  outer: {{ type: string }}
  word: {{ type: string, hidden: true, default: hush-hush }}
resources:
  theirs: {{ type: rehearsal_thing, external_id: {external_id} }}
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
    fs::write(fixture.in_dir("part.yaml"), part).unwrap();
    up_with_alias(
        &fixture,
        "  top: { type: rehearsal_thing, properties: { name: top } }
  part: { type: part.yaml, properties: { outer: { get_resource: top } } }
",
    );
    fixture.anneal().ok(EXPORT);
    let state = fixture.state("out.tfstate");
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
fn export_of_an_unfinished_stack_warns() {
    let fixture = ClusterFixture::new(1);
    let anneal = fixture.anneal();
    fixture.up("  one: { type: OS::Heat::None }\n");
    let warnings = || anneal.ok(&["stack", "export", "stack"]).err;
    assert!(!warnings().contains("has not converged"));
    anneal.ok(&["cluster", "pause"]);
    fixture.declare("  two: { type: rehearsal_thing, properties: { name: two } }\n");
    let submitted = anneal.run(&["up", "stack.yaml", "--wait=0"]);
    assert!(warnings().contains("has not converged"), "{submitted:?}");
}

#[test]
fn conflicting_addresses_are_rejected_with_both_names() {
    let fixture = ClusterFixture::new(1);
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
        up_with_alias(&fixture, &resources);
        let export = fixture.anneal().run(EXPORT);
        assert_eq!(export.code, 1, "{export:?}");
        assert!(
            export.err.contains("one and two") && export.err.contains(conflict),
            "{export:?}"
        );
        assert!(!fixture.in_dir("out.tfstate").exists());
    }
}

#[test]
fn state_file_is_not_overwritten_if_it_would_lose_an_external_object() {
    let fixture = ClusterFixture::new(1);
    fixture.up("  it: { type: rehearsal_thing, properties: { name: it } }\n");
    let id = &fixture.attributes("it")["id"];
    fixture.anneal().ok(EXPORT);
    fixture
        .anneal()
        .ok(&["stack", "abandon", "stack", "--wait=60s"]);
    let before = fixture.read("out.tfstate");
    fixture.up(&format!(
        "  it: {{ type: rehearsal_thing, external_id: {id} }}\n"
    ));
    let export = fixture.anneal().run(EXPORT);
    assert!(
        export.err.contains("not in the stack: rehearsal_thing.it"),
        "{export:?}"
    );
    assert_eq!(fixture.read("out.tfstate"), before);
}
