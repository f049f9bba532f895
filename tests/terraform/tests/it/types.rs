//! Types that a provider brings, as people meet them before there is any member: described, and checked.

use std::fs;

use anneal_tests::{Anneal, Answer, Plugins};
use tempfile::TempDir;

/// The command line in a directory of its own, where it finds the provider.
struct Desk {
    anneal: Anneal,
    dir: TempDir,
    _plugins: Plugins,
}

impl Desk {
    fn new() -> Self {
        let plugins = Plugins::with(env!("CARGO_BIN_EXE_terraform-provider-rehearsal").as_ref());
        let plugins = plugins.expect("a folder");
        let dir = tempfile::tempdir().expect("a directory");
        Self {
            anneal: Anneal::in_dir(dir.path()).showing(plugins.variables()),
            dir,
            _plugins: plugins,
        }
    }

    fn validate(&self, properties: &str) -> Answer {
        let template = format!(
            "heat_template_version: 2021-04-16\nproviders:\n  rehearsal: {{ source: anneal/rehearsal }}\nresources:\n  one:\n    type: rehearsal_thing\n    properties: {{ name: one, {properties} }}\n"
        );
        fs::write(self.dir.path().join("stack.yaml"), template).expect("a template");
        self.anneal.run(&["validate", "stack.yaml"])
    }
}

#[test]
fn a_type_is_described_with_a_template_to_start_from() {
    let desk = Desk::new();
    let described = desk.anneal.ok(&["provider", "schema", "rehearsal_thing"]);
    for words in [
        "Of anneal/rehearsal 1.0.0.",
        "name        string       required",
        "password_length  number",
        "rehearsal: { source: anneal/rehearsal, version: \"~> 1.0\" }",
        "          name: NAME",
    ] {
        assert!(
            described.out.contains(words),
            "{words} in {}",
            described.out
        );
    }
    // What it says to start from is right as it is.
    let (_, template) = described.out.split_once("To start from:\n").expect("one");
    fs::write(desk.dir.path().join("first.yaml"), template).expect("a template");
    desk.anneal.ok(&["validate", "first.yaml"]);

    let json = ["provider", "schema", "data.rehearsal_thing"];
    let json = desk.anneal.json(&json).expect("a schema");
    assert_eq!(
        (&json["source"], &json["version"]),
        (&"anneal/rehearsal".into(), &"1.0.0".into())
    );

    let types = ["provider", "list", "--provider", "anneal/rehearsal@~> 1.0"];
    let types = desk.anneal.json(&types).expect("types");
    let types = types.as_array().expect("a list").iter();
    let names: Vec<_> = types.filter_map(|one| one["type"].as_str()).collect();
    assert_eq!(
        names,
        ["data.rehearsal_thing", "rehearsal_old", "rehearsal_thing"]
    );
}

#[test]
fn an_unknown_type_is_told_with_the_nearest_word() {
    let desk = Desk::new();
    for (arguments, words) in [
        (&["rehearsal_thnig"][..], "did you mean rehearsal_thing?"),
        (&["rehersal_thing"], "did you mean rehearsal_thing?"),
        (&["data.rehearsal_old"], "has no type data.rehearsal_old"),
        (
            &["aws_s3_bucket"],
            "--provider SOURCE, such as hashicorp/aws",
        ),
        (
            &["x", "--provider", "anneal/rehearsal@2.0"],
            "no version fits",
        ),
    ] {
        let answer = desk
            .anneal
            .run(&[&["provider", "schema"], arguments].concat());
        assert_eq!(answer.code, 1, "{answer:?}");
        assert!(answer.err.contains(words), "{words} in {}", answer.err);
    }
}

#[test]
fn one_block_may_be_written_without_a_list() {
    let desk = Desk::new();
    let right =
        desk.validate("port: { number: 80 }, rule: [{ name: a }], label: { x: { text: b } }");
    assert_eq!(right.code, 0, "{right:?}");
    for (wrong, words) in [
        ("port: { nubmer: 80 }", "did you mean `number`?"),
        ("port: { number: [80] }", "a list is not a number"),
        ("refs: { a: b }", "a map is not a list"),
    ] {
        let answer = desk.validate(wrong);
        assert_eq!(answer.code, 1, "{answer:?}");
        assert!(answer.out.contains(words), "{words} in {answer:?}");
    }
}
