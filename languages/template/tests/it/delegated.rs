//! Rights that whoever declares a stack has handed on reach every provider of their source, and change no definition.

use std::collections::BTreeMap;

use anneal_template::{
    Compiled, Delegated, Files, Input, Limits, ParameterValues, ProviderConfig, SourceText, compile,
};
use serde_json::{Value as Json, json};

const UNDECLARED: &str = "resources: { it: { type: Cloud::Server, properties: { size: 1 } } }";
const DECLARED: &str = "
providers: { near: { source: cloud, config: { region: north, password: x } }, other: { source: other } }
resources:
  it: { type: Cloud::Server, provider: near, properties: { size: 1 } }
  beside: { type: Other::Server }
";

fn compiled(
    text: &str,
    delegated: Option<&Delegated>,
    previous: Option<&ParameterValues>,
) -> Compiled {
    let text = format!("heat_template_version: 2021-04-16\n{text}");
    let compiled = compile(&Input {
        stack_name: "shop",
        namespace: "default",
        template: SourceText {
            name: "t",
            text: &text,
        },
        environments: &[],
        parameters: &BTreeMap::new(),
        files: &Files::new(),
        previous,
        delegated,
        catalog: &crate::catalog::catalog(),
        limits: &Limits::default(),
    });
    compiled.unwrap_or_else(|problems| panic!("{problems:?}"))
}

fn rights(trust: &str) -> Delegated {
    Delegated {
        source: "cloud".to_owned(),
        config: json!({ "trust": trust }),
    }
}

fn body<'a>(compiled: &'a Compiled, name: &str) -> &'a [u8] {
    let mut resources = compiled.resources.iter();
    let found = resources.find(|resource| resource.name == name);
    let definition = found.and_then(|resource| resource.definition.as_ref());
    &definition.expect("it is compiled").body
}

/// What the resource's provider is told.
fn config(compiled: &Compiled, name: &str) -> Json {
    let said = ProviderConfig::of(body(compiled, name)).expect("a body");
    let said = said.expect("a provider");
    let secrets = said.secrets(&compiled.parameters).expect("they are kept");
    let secrets = secrets.clone();
    said.with(&secrets)
}

#[test]
fn every_provider_of_the_source_has_them() {
    let given = rights("t1");
    let undeclared = compiled(UNDECLARED, Some(&given), None);
    assert_eq!(
        config(&undeclared, "it"),
        json!({ "delegated": { "trust": "t1" } })
    );
    let declared = compiled(DECLARED, Some(&given), None);
    let expected = json!({ "region": "north", "password": "x", "delegated": { "trust": "t1" } });
    assert_eq!(config(&declared, "it"), expected);
    assert_eq!(config(&declared, "beside"), json!({}));
}

#[test]
fn they_stay_until_somebody_hands_on_others_and_change_no_definition() {
    for text in [UNDECLARED, DECLARED] {
        let first = compiled(text, Some(&rights("t1")), None);
        let kept = compiled(text, None, Some(&first.parameters));
        assert_eq!(config(&kept, "it"), config(&first, "it"));
        let others = rights("t2");
        let other = compiled(text, Some(&others), Some(&kept.parameters));
        assert_eq!(config(&other, "it")["delegated"], json!({ "trust": "t2" }));
        assert_eq!(Delegated::kept(&other.parameters), Some(others));
        assert_eq!(body(&other, "it"), body(&first, "it"));
    }
}
