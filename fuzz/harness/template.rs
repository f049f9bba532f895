//! Fuzz harnesses for templates and for yaql, a query language used in templates. No input may
//! cause a panic, a hang or excessive memory use.

use std::{collections::BTreeMap, sync::Arc};

use anneal_template::{
    Files, Input, KnownValue, Limits, Lookup, MapCatalog, SourceText, TypeSchema, compile,
    evaluate, evaluate_output, evaluate_partial, files_used, render_template, to_hot_json,
};
use serde_json::json;

/// Separates the documents of a template input.
const SEPARATOR: &str = "\n===\n";
/// A fuzz input is split into documents at `SEPARATOR`, and the documents get these file names in
/// order. The template can include any of these files.
const NAMES: [&str; 4] = ["main.yaml", "environment.yaml", "a.yaml", "lib/b.yaml"];

/// Returns reduced template limits, so that even the most expensive fuzz input finishes in well
/// under a second.
fn limits() -> Limits {
    Limits {
        resources: 500,
        scalar_bytes: 1 << 20,
        alias_nodes: 10_000,
        steps: 100_000,
        working_bytes: 64 << 20,
        ..Limits::default()
    }
}

/// A fake attribute lookup that returns the same values for every resource.
struct Attributes;

impl Lookup for Attributes {
    fn stack_id(&self) -> Option<String> {
        Some("1".to_owned())
    }

    fn reference_id(&self, resource: &str) -> Option<KnownValue> {
        Some(KnownValue {
            value: resource.into(),
            sensitive: false,
        })
    }

    fn attribute(&self, _: &str, attribute: &str) -> Option<KnownValue> {
        Some(KnownValue {
            value: json!({ "list": [1, "two", null], "name": attribute }),
            sensitive: attribute.len() > 5,
        })
    }
}

/// Compiles and evaluates a template, its environment and two nested templates. Returns whether the
/// template was valid.
pub(crate) fn template(input: &[u8]) -> bool {
    let input = String::from_utf8_lossy(input);
    let documents = NAMES.into_iter().zip(input.splitn(NAMES.len(), SEPARATOR));
    let documents: Vec<_> = documents
        .map(|(name, text)| SourceText { name, text })
        .collect();
    let _ = files_used(documents[0], &limits());
    let _ = to_hot_json(documents[0].text, &limits());
    compile_and_evaluate(&documents)
}

/// Evaluates a yaql expression over fixed data. Returns whether the expression was valid.
pub(crate) fn yaql(input: &[u8]) -> bool {
    let data = json!({ "list": [3, 1, 2.5, "x", null], "map": { "a": [1], "b": "text" } });
    let call = json!({ "expression": String::from_utf8_lossy(input), "data": data });
    let template = json!({
        "heat_template_version": "2021-04-16",
        "outputs": { "result": { "value": { "yaql": call } } },
    });
    compile_and_evaluate(&[SourceText {
        name: NAMES[0],
        text: &template.to_string(),
    }])
}

fn compile_and_evaluate(documents: &[SourceText<'_>]) -> bool {
    let file = |item: &SourceText<'_>| (item.name.to_owned(), Arc::from(item.text.as_bytes()));
    let files: Files = documents.iter().map(file).collect();
    let any = TypeSchema {
        any_property: true,
        any_attribute: true,
        ..TypeSchema::default()
    };
    let compiled = compile(&Input {
        stack_name: "fuzz",
        namespace: "default",
        template: documents[0],
        environments: documents.get(1..2).unwrap_or_default(),
        parameters: &BTreeMap::new(),
        files: &files,
        previous: None,
        delegated: None,
        catalog: &MapCatalog {
            types: [("T".to_owned(), any)].into(),
        },
        limits: &limits(),
        uuid_tag: None,
    });
    let Ok(compiled) = compiled else {
        return false;
    };
    let resources = compiled.resources.iter();
    let fragments = resources
        .clone()
        .map(|item| (&*item.name, &*item.fragment.text));
    let _ = render_template(&compiled.head.text, fragments);
    anneal_template::Budget::new(&limits()).run(|| {
        for definition in resources.filter_map(|resource| resource.definition.as_ref()) {
            let _ = evaluate(&definition.body, &Attributes);
            let _ = evaluate_partial(&definition.body, &Attributes);
        }
        for output in &compiled.outputs {
            let _ = evaluate_output(&output.body, &Attributes);
        }
    });
    true
}
