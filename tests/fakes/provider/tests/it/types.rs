//! Tests that the CLI describes and validates provider types without a running cluster.

use std::fs;

use anneal_test_harness::{Anneal, CommandOutput, Plugins};
use tempfile::TempDir;

/// The CLI in a temporary directory, with the test provider installed.
struct CliFixture {
    anneal: Anneal,
    dir: TempDir,
    _plugins: Plugins,
}

impl CliFixture {
    fn new() -> Self {
        let plugins = Plugins::with(env!("CARGO_BIN_EXE_terraform-provider-rehearsal").as_ref());
        let plugins = plugins.expect("failed to install the test provider");
        let dir = tempfile::tempdir().expect("failed to create a temporary directory");
        Self {
            anneal: Anneal::in_dir(dir.path()).with_variables(plugins.variables()),
            dir,
            _plugins: plugins,
        }
    }

    fn validate(&self, properties: &str) -> CommandOutput {
        let template = format!(
            "heat_template_version: 2021-04-16\nproviders:\n  rehearsal: {{ source: anneal/rehearsal }}\nresources:\n  one:\n    type: rehearsal_thing\n    properties: {{ name: one, {properties} }}\n"
        );
        fs::write(self.dir.path().join("stack.yaml"), template)
            .expect("failed to write the template");
        self.anneal.run(&["validate", "stack.yaml"])
    }
}

#[test]
fn schema_output_includes_valid_example_template() {
    let fixture = CliFixture::new();
    let described = fixture
        .anneal
        .ok(&["provider", "schema", "rehearsal_thing"]);
    for words in [
        "Provided by anneal/rehearsal 1.0.0.",
        "name        string       required",
        "password_length  number",
        "rehearsal: { source: anneal/rehearsal, version: \"~> 1.0\" }",
        "          name: NAME",
    ] {
        assert!(
            described.out.contains(words),
            "expected {words} in {}",
            described.out
        );
    }
    // The example template must validate without changes.
    let (_, template) = described
        .out
        .split_once("Example:\n")
        .expect("the output has an example");
    fs::write(fixture.dir.path().join("first.yaml"), template)
        .expect("failed to write the template");
    fixture.anneal.ok(&["validate", "first.yaml"]);

    let json = ["provider", "schema", "data.rehearsal_thing"];
    let json = fixture
        .anneal
        .json(&json)
        .expect("failed to get the schema");
    assert_eq!(
        (&json["source"], &json["version"]),
        (&"anneal/rehearsal".into(), &"1.0.0".into())
    );

    let types = ["provider", "list", "--provider", "anneal/rehearsal@~> 1.0"];
    let types = fixture.anneal.json(&types).expect("types");
    let types = types
        .as_array()
        .expect("the type listing is not an array")
        .iter();
    let names: Vec<_> = types.filter_map(|one| one["type"].as_str()).collect();
    assert_eq!(
        names,
        ["data.rehearsal_thing", "rehearsal_old", "rehearsal_thing"]
    );
}

#[test]
fn unknown_type_error_suggests_closest_match() {
    let fixture = CliFixture::new();
    for (arguments, expected) in [
        (&["rehearsal_thnig"][..], "did you mean rehearsal_thing?"),
        (&["rehersal_thing"], "did you mean rehearsal_thing?"),
        (&["data.rehearsal_old"], "has no type data.rehearsal_old"),
        (
            &["aws_s3_bucket"],
            "--provider SOURCE`, for example hashicorp/aws",
        ),
        (
            &["x", "--provider", "anneal/rehearsal@2.0"],
            "no version matches",
        ),
    ] {
        let result = fixture
            .anneal
            .run(&[&["provider", "schema"], arguments].concat());
        assert_eq!(result.code, 1, "{result:?}");
        assert!(
            result.err.contains(expected),
            "expected {expected} in {}",
            result.err
        );
    }
}

#[test]
fn single_block_may_be_written_without_list() {
    let fixture = CliFixture::new();
    let valid =
        fixture.validate("port: { number: 80 }, rule: [{ name: a }], label: { x: { text: b } }");
    assert_eq!(valid.code, 0, "{valid:?}");
    for (invalid, expected) in [
        ("port: { nubmer: 80 }", "did you mean `number`?"),
        ("port: { number: [80] }", "a list is not a number"),
        ("refs: { a: b }", "a map is not a list"),
    ] {
        let result = fixture.validate(invalid);
        assert_eq!(result.code, 1, "{result:?}");
        assert!(
            result.out.contains(expected),
            "expected {expected} in {result:?}"
        );
    }
}
