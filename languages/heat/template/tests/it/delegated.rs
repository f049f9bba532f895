//! Tests that delegated credentials reach every provider with a matching `source`, without changing
//! any definition.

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
        uuid_tag: None,
    });
    compiled.unwrap_or_else(|problems| panic!("{problems:?}"))
}

fn credentials(trust: &str) -> Delegated {
    Delegated {
        source: "cloud".to_owned(),
        config: json!({ "trust": trust }),
    }
}

fn body<'a>(compiled: &'a Compiled, name: &str) -> &'a [u8] {
    let mut resources = compiled.resources.iter();
    let found = resources.find(|resource| resource.name == name);
    let definition = found.and_then(|resource| resource.definition.as_ref());
    &definition.expect("the resource has a definition").body
}

/// Returns the complete configuration of the resource's provider.
fn config(compiled: &Compiled, name: &str) -> Json {
    let provider = ProviderConfig::of(body(compiled, name)).expect("the body is valid");
    let provider = provider.expect("the resource has a provider");
    let secrets = provider
        .secrets(&compiled.parameters)
        .expect("the secrets are stored");
    let secrets = secrets.clone();
    provider.with_secrets(&secrets)
}

#[test]
fn credentials_reach_every_provider_of_their_source() {
    let given = credentials("t1");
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
fn credentials_persist_until_replaced_without_changing_definitions() {
    for text in [UNDECLARED, DECLARED] {
        let first = compiled(text, Some(&credentials("t1")), None);
        let unchanged = compiled(text, None, Some(&first.parameters));
        assert_eq!(config(&unchanged, "it"), config(&first, "it"));
        let others = credentials("t2");
        let other = compiled(text, Some(&others), Some(&unchanged.parameters));
        assert_eq!(config(&other, "it")["delegated"], json!({ "trust": "t2" }));
        assert_eq!(Delegated::from_parameters(&other.parameters), Some(others));
        assert_eq!(body(&other, "it"), body(&first, "it"));
    }
}
