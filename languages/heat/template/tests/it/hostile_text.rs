//! Checks with `proptest` that random or corrupted input never causes a panic. Set
//! `PROPTEST_CASES=100000` for a longer run.

use std::collections::BTreeMap;

use anneal_template::{
    Compiled, Files, Fragment, Head, Input, KnownValue, Limits, Lookup, ParameterValues,
    PatchInput, Problems, SourceText, StackView, compile, compile_patch, evaluate, evaluate_output,
    evaluate_partial, files_used,
};
use proptest::prelude::*;
use serde_json::json;

const TEMPLATES: [&str; 7] = [
    include_str!("../golden/web.yaml"),
    include_str!("../golden/environment.yaml"),
    include_str!("../golden/left_out.yaml"),
    include_str!("../golden/hidden.yaml"),
    include_str!("../golden/problems.yaml"),
    include_str!("../golden/environment.env.yaml"),
    PATCH,
];

const PATCH: &str = "parameters: {size: 3}
resources:
  a: {type: OS::Heat::Value, properties: {value: {get_param: size}}}
  b:
    type: OS::Heat::Value
    depends_on: [a]
    properties: {value: {list_join: [',', [{get_attr: [a, value]}, x]]}}
remove: [c]
outputs: {o: {value: {get_attr: [b, value]}}}
";

/// Tokens with a special meaning to YAML, the template language or the body format.
const WORDS: [&str; 24] = [
    "{get_param: x}",
    "{get_attr: [a, value]}",
    "{get_file: f}",
    "repeat:",
    "for_each:",
    "if:",
    "- ",
    "? ",
    "&a ",
    "*a",
    "<<: ",
    "!!binary ",
    "|+\n",
    ">-\n",
    "---\n",
    "%YAML 1.1\n",
    "\t",
    "\u{feff}",
    "\u{2028}",
    "0x",
    "1e999",
    "-9223372036854775808",
    "é😀",
    "$call",
];

#[derive(Clone, Debug)]
enum Mutation {
    Cut(usize),
    Drop(usize, usize),
    Insert(usize, &'static str),
    Byte(usize, u8),
    Splice(usize, usize),
}

fn any_mutation() -> impl Strategy<Value = Mutation> {
    prop_oneof![
        any::<usize>().prop_map(Mutation::Cut),
        (any::<usize>(), 1_usize..40).prop_map(|(at, count)| Mutation::Drop(at, count)),
        (any::<usize>(), prop::sample::select(WORDS.to_vec()))
            .prop_map(|(at, word)| Mutation::Insert(at, word)),
        (any::<usize>(), any::<u8>()).prop_map(|(at, byte)| Mutation::Byte(at, byte)),
        (any::<usize>(), any::<usize>()).prop_map(|(which, from)| Mutation::Splice(which, from)),
    ]
}

fn mutate(mut bytes: Vec<u8>, mutation: &Mutation, others: &[Vec<u8>]) -> Vec<u8> {
    let at = |at: usize| at % (bytes.len() + 1);
    match mutation {
        Mutation::Cut(offset) => bytes.truncate(at(*offset)),
        Mutation::Drop(offset, count) => {
            let from = at(*offset);
            bytes.drain(from..(from + count).min(bytes.len()));
        }
        Mutation::Insert(offset, word) => {
            let from = at(*offset);
            bytes.splice(from..from, word.bytes());
        }
        Mutation::Byte(offset, byte) => {
            let from = at(*offset);
            if let Some(old) = bytes.get_mut(from) {
                *old = *byte;
            }
        }
        Mutation::Splice(which, from) => {
            let other = &others[which % others.len()];
            bytes.extend(&other[from % (other.len() + 1)..]);
        }
    }
    bytes
}

fn mutated(samples: Vec<Vec<u8>>) -> impl Strategy<Value = Vec<u8>> {
    let picked = (
        any::<prop::sample::Index>(),
        prop::collection::vec(any_mutation(), 0..5),
    );
    picked.prop_map(move |(index, mutations)| {
        let bytes = index.get(&samples).clone();
        mutations
            .iter()
            .fold(bytes, |bytes, mutation| mutate(bytes, mutation, &samples))
    })
}

fn hostile_text() -> impl Strategy<Value = String> {
    let samples = TEMPLATES.map(|text| text.as_bytes().to_vec()).to_vec();
    prop_oneof![
        1 => any::<String>(),
        6 => mutated(samples).prop_map(|bytes| String::from_utf8_lossy(&bytes).into_owned()),
    ]
}

fn compiled(template: &str, environment: &str) -> Result<Compiled, Problems> {
    let catalog = crate::catalog::catalog();
    compile(&Input {
        stack_name: "shop",
        namespace: "default",
        template: SourceText {
            name: "t",
            text: template,
        },
        environments: &[SourceText {
            name: "e",
            text: environment,
        }],
        parameters: &BTreeMap::new(),
        files: &Files::new(),
        previous: None,
        delegated: None,
        catalog: &catalog,
        limits: &Limits::default(),
        uuid_tag: None,
    })
}

/// A stored stack with two resources, whose stored sources can be corrupt.
struct FakeStack {
    head: String,
    environment: String,
    fragment: String,
}

impl StackView for FakeStack {
    fn head(&self) -> Head {
        Head {
            text: self.head.clone(),
            files: Vec::new(),
            written: String::new(),
        }
    }
    fn environment(&self) -> String {
        self.environment.clone()
    }
    fn parameters(&self) -> ParameterValues {
        ParameterValues::new()
    }
    fn type_of(&self, resource: &str) -> Option<String> {
        ["a", "c"]
            .contains(&resource)
            .then(|| "OS::Heat::Value".to_owned())
    }
    fn body_of(&self, resource: &str) -> Option<Vec<u8>> {
        ["a", "c"]
            .contains(&resource)
            .then(|| self.fragment.clone().into_bytes())
    }
    fn fragment(&self, resource: &str) -> Option<Fragment> {
        ["a", "c"].contains(&resource).then(|| Fragment {
            text: self.fragment.clone(),
            parameters: vec!["size".to_owned()],
            files: Vec::new(),
            metadata: Vec::new(),
            nests: false,
        })
    }
    fn users_of_parameter(&self, _: &str) -> Vec<String> {
        vec!["a".to_owned()]
    }
    fn dependents_of(&self, resource: &str) -> Vec<String> {
        match resource {
            "c" => vec!["a".to_owned()],
            _ => Vec::new(),
        }
    }
    fn dependencies_of(&self, resource: &str) -> Vec<String> {
        match resource {
            "a" => vec!["c".to_owned()],
            _ => Vec::new(),
        }
    }
}

const HEAD: &str =
    r#"{"heat_template_version":"2021-04-16","parameters":{"size":{"type":"number","default":1}}}"#;
const FRAGMENT: &str = r#"{"properties":{"value":{"get_param":"size"}},"type":"OS::Heat::Value"}"#;

fn patched(stored: &FakeStack, patch: &str) -> bool {
    compile_patch(&PatchInput {
        stack_name: "shop",
        namespace: "default",
        view: stored,
        patch: SourceText {
            name: "p",
            text: patch,
        },
        parameters: &BTreeMap::new(),
        files: &Files::new(),
        delegated: None,
        catalog: &crate::catalog::catalog(),
        limits: &Limits::default(),
        uuid_tag: None,
    })
    .is_ok()
}

fn valid_stack() -> FakeStack {
    FakeStack {
        head: HEAD.to_owned(),
        environment: String::new(),
        fragment: FRAGMENT.to_owned(),
    }
}

#[test]
fn uncorrupted_patch_compiles() {
    assert!(patched(
        &valid_stack(),
        "resources: {a: {properties: {value: 2}, type: OS::Heat::Value}}"
    ));
}

/// A lookup that returns the same value for every id and attribute.
struct ConstantLookup(serde_json::Value);

impl Lookup for ConstantLookup {
    fn stack_id(&self) -> Option<String> {
        Some("1".to_owned())
    }
    fn reference_id(&self, _: &str) -> Option<KnownValue> {
        self.attribute("", "")
    }
    fn attribute(&self, _: &str, _: &str) -> Option<KnownValue> {
        Some(KnownValue {
            value: self.0.clone(),
            sensitive: true,
        })
    }
}

/// Returns valid bodies to use as seeds for mutation.
fn bodies() -> Vec<Vec<u8>> {
    let mut found = vec![
        br#"{"v":1,"value":{"$call":["get_attr",["web","address",0]]}}"#.to_vec(),
        br#"{"properties":{"a":{"$call":["list_join",[",",[{"$sensitive":"s"},{"$$x":1}]]]}},"type":"T","v":1}"#.to_vec(),
    ];
    for template in TEMPLATES {
        if let Ok(compiled) = compiled(template, "") {
            found.extend(compiled.outputs.into_iter().map(|output| output.body));
            let definitions = compiled.resources.into_iter().filter_map(|r| r.definition);
            found.extend(definitions.map(|definition| definition.body));
        }
    }
    found
}

proptest! {
    #[test]
    fn templates_and_environments(template in hostile_text(), environment in hostile_text()) {
        let text = SourceText { name: "t", text: &template };
        let _ = files_used(text, &Limits::default());
        let _ = compiled(&template, "");
        let _ = compiled(TEMPLATES[1], &environment);
        if let Ok(found) = compiled(&template, &environment) {
            let answers = ConstantLookup(json!(["a", {"b": 1}]));
            for output in &found.outputs {
                let _ = evaluate_output(&output.body, &answers);
            }
            for definition in found.resources.iter().filter_map(|r| r.definition.as_ref()) {
                let _ = evaluate(&definition.body, &answers);
            }
        }
    }

    #[test]
    fn patch_documents(patch in hostile_text(), stored in hostile_text()) {
        patched(&valid_stack(), &patch);
        // Corrupt stored data must produce an error, not a panic.
        patched(&FakeStack { head: stored.clone(), ..valid_stack() }, PATCH);
        patched(&FakeStack { fragment: stored.clone(), ..valid_stack() }, PATCH);
        patched(&FakeStack { environment: stored, ..valid_stack() }, PATCH);
    }

    #[test]
    fn bodies_of_definitions(body in mutated(bodies()), value in prop::sample::select(vec![
        json!(null), json!(1.5e300), json!("text"), json!([[], {}]), json!({"a": {"b": [1]}}), json!(-1),
    ])) {
        let answers = ConstantLookup(value);
        let _ = evaluate(&body, &answers);
        let _ = evaluate_partial(&body, &answers);
        let _ = evaluate_output(&body, &answers);
    }
}
