//! Property tests for all templates: stored templates recompile to the same result, key order is
//! insignificant, and no input causes a panic.

use std::collections::BTreeMap;

use anneal_template::{
    Compiled, Files, Input, KnownValue, Limits, Lookup, Problems, SourceText, compile, evaluate,
    files_used, render_template,
};
use proptest::prelude::*;
use serde_json::{Map, Value as Json, json};

fn compiled(text: &str, environment: &str) -> Result<Compiled, Problems> {
    let catalog = crate::catalog::catalog();
    compile(&Input {
        stack_name: "shop",
        namespace: "default",
        template: SourceText { name: "t", text },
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

/// Generates strings, including some that YAML could misinterpret.
fn text() -> impl Strategy<Value = String> {
    prop_oneof![
        "[a-z ]{0,6}",
        "[-:#{}\\[\\],&*!|>'\"%@`?~=<.0-9a-z \n\t$]{0,8}",
        prop::sample::select(vec![
            "yes",
            "0644",
            "1e3",
            "1.0",
            "null",
            "~",
            "",
            "<<",
            "2021-01-01",
            "$call",
            "é😀\u{2028}\n"
        ])
        .prop_map(str::to_owned),
    ]
}

fn scalar() -> impl Strategy<Value = Json> {
    prop_oneof![
        Just(Json::Null),
        any::<bool>().prop_map(Json::from),
        any::<i64>().prop_map(Json::from),
        any::<f64>().prop_filter_map("finite", |f| f.is_finite().then(|| json!(f))),
        text().prop_map(Json::from),
    ]
}

/// Generates a property value that may reference the first `before` resources.
fn value(before: usize) -> impl Strategy<Value = Json> {
    let leaf = prop_oneof![
        4 => scalar(),
        1 => prop::sample::select(vec!["s", "n", "j", "l", "h", "OS::stack_name", "OS::stack_id"]).prop_map(|p| json!({"get_param": p})),
        1 => Just(json!({"get_param": ["j", "a", 0]})),
        1 => (0..before.max(1)).prop_map(move |r| {
            if before == 0 { json!("none yet") } else { json!({"get_attr": [format!("r{r}"), "value", "x", 0]}) }
        }),
        1 => (0..before.max(1)).prop_map(move |r| {
            if before == 0 { json!(1) } else { json!({"get_resource": format!("r{r}")}) }
        }),
    ];
    leaf.prop_recursive(4, 24, 4, |inner| {
        prop_oneof![
            prop::collection::vec(inner.clone(), 0..4).prop_map(Json::from),
            prop::collection::vec((text(), inner.clone()), 2..4)
                .prop_map(|pairs| Json::Object(pairs.into_iter().collect::<Map<_, _>>())),
            (text(), inner.clone(), inner.clone()).prop_map(|(key, a, b)| json!({"map_merge": [{key: a, "k": 1}, {"k": b}]})),
            (text(), inner.clone()).prop_map(|(text, v)| json!({"str_replace": {"template": text, "params": {"a": v}}})),
            (prop::sample::select(vec!["yes", "no"]), inner.clone(), inner.clone())
                .prop_map(|(condition, a, b)| json!({"if": [condition, a, b]})),
            inner.clone().prop_map(|v| json!([{"if": ["no", v]}, {"list_join": [",", ["a", "b"]]}])),
            inner.prop_map(|v| json!({"repeat": {"for_each": {"%i%": {"get_param": "l"}}, "template": {"%i%": v}}})),
        ]
    })
}

fn template() -> impl Strategy<Value = Json> {
    (1..5usize)
        .prop_flat_map(|count| {
            let values: Vec<_> = (0..count).map(|before| value(before).boxed()).collect();
            (values, prop::collection::vec(any::<u8>(), count), value(count), text())
        })
        .prop_map(|(values, choices, output, description)| {
            let mut resources = Map::new();
            for (at, (value, choice)) in values.into_iter().zip(choices).enumerate() {
                let mut resource = json!({"type": "OS::Heat::None", "properties": {"p": value, "yes": "no"}});
                if choice % 4 == 0 && at > 0 {
                    resource["depends_on"] = json!([format!("r{}", at - 1)]);
                }
                if choice % 5 == 0 {
                    resource["metadata"] = json!({"m": {"get_param": "s"}, "0644": 644});
                }
                resources.insert(format!("r{at}"), resource);
            }
            json!({
                "heat_template_version": "2021-04-16",
                "description": description,
                "parameters": {
                    "s": {"type": "string", "default": "text: {x}"}, "n": {"type": "number", "default": 1.5},
                    "j": {"type": "json", "default": {"a": ["x"]}}, "l": {"type": "comma_delimited_list", "default": "p,q"},
                    "h": {"type": "string", "default": "hidden", "hidden": true},
                },
                "conditions": {"yes": {"equals": [{"get_param": "s"}, "text: {x}"]}, "no": {"not": "yes"}},
                "resources": resources,
                "outputs": {"o": {"value": output}},
            })
        })
}

/// Reverses the keys of every map, except where key order is significant.
fn reverse_keys(json: &Json) -> Json {
    match json {
        Json::Object(map) if map.contains_key("for_each") => json.clone(),
        Json::Object(map) => Json::Object(
            map.iter()
                .rev()
                .map(|(k, v)| (k.clone(), reverse_keys(v)))
                .collect(),
        ),
        Json::Array(items) => Json::Array(items.iter().map(reverse_keys).collect()),
        scalar => scalar.clone(),
    }
}

/// Generates plausible function arguments.
fn argument() -> impl Strategy<Value = Json> {
    let word =
        || prop::sample::select(vec!["", "a", "b", "ab", "a-b", "ü", "1"]).prop_map(Json::from);
    let scalar = prop_oneof![
        4 => word(),
        1 => prop::sample::select(vec![json!(null), json!(1), json!(1.0), json!(true), json!(-2)]),
    ];
    let map = prop::collection::btree_map("[a-c]{1,2}", word(), 0..4);
    prop_oneof![
        2 => scalar.clone(),
        3 => prop::collection::vec(scalar, 0..4).prop_map(Json::from),
        2 => map.prop_map(|map| Json::Object(map.into_iter().collect())),
    ]
}

/// `yaql` expressions whose result depends on all of the input data, including its order.
const EXPRESSIONS: &[&str] = &[
    "$.data",
    "$.data.a.len()",
    "$.data.a + $.data.b",
    "$.data.a.items()",
    "$.data.a.mergeWith($.data.b)",
    "$.data.a.where($ != null).select(str($)).join('-')",
    "$.data.a.groupBy($, $.data)",
    "coalesce($.data.a, $.data.b).distinct()",
];

/// Generates a function call, usually well-formed. A new function must be added to `listed` or
/// given its own strategy.
fn call() -> impl Strategy<Value = Json> {
    let word = || "[ab]{1,2}";
    let listed = prop::sample::select(vec![
        "list_join",
        "str_split",
        "list_concat",
        "list_concat_unique",
        "map_merge",
        "map_replace",
        "filter",
        "contains",
        "digest",
        "Fn::Select",
        "Fn::FindInMap",
        "Fn::MemberListToMap",
    ]);
    let first = prop_oneof![
        argument(),
        prop::sample::select(vec!["-", "sha256"]).prop_map(Json::from)
    ];
    prop_oneof![
        (listed, first, prop::collection::vec(argument(), 1..3)).prop_map(|(name, first, rest)| {
            let arguments: Vec<Json> = std::iter::once(first).chain(rest).collect();
            json!({name: arguments})
        }),
        (prop::collection::vec((word(), argument()), 1..4), "[ab -]{0,6}", any::<bool>()).prop_map(
            |(lists, template, permutations)| {
                let lists: Map<String, Json> = lists.into_iter().collect();
                json!({"repeat": {"template": [template], "for_each": lists, "permutations": permutations}})
            }
        ),
        (prop::collection::vec((word(), argument()), 1..4), "[ab -]{0,6}").prop_map(|(params, template)| {
            let params: Map<String, Json> = params.into_iter().collect();
            json!({"str_replace": {"template": template, "params": params}})
        }),
        (prop::sample::select(EXPRESSIONS), argument(), argument()).prop_map(|(expression, a, b)| {
            json!({"yaql": {"expression": expression, "data": {"a": a, "b": b}}})
        }),
        (argument(), argument()).prop_map(|(path, query)| json!({"make_url": {"host": "h", "path": path, "query": query}})),
    ]
}

/// Replaces some arguments of `call` with references to a resource attribute, and appends the
/// replaced values to `values`.
fn defer_arguments(
    call: &Json,
    chosen: &mut impl Iterator<Item = bool>,
    levels: usize,
    values: &mut Vec<Json>,
) -> Json {
    if levels == 0 {
        return call.clone();
    }
    if levels < 3 && chosen.next() == Some(true) {
        values.push(call.clone());
        return json!({"get_attr": ["later", "value", values.len() - 1]});
    }
    match call {
        Json::Array(items) => items
            .iter()
            .map(|item| defer_arguments(item, chosen, levels - 1, values))
            .collect(),
        Json::Object(map) => map
            .iter()
            // Booleans such as `permutations` must be known at compile time.
            .map(|(key, value)| {
                if value.is_boolean() {
                    (key.clone(), value.clone())
                } else {
                    (
                        key.clone(),
                        defer_arguments(value, chosen, levels - 1, values),
                    )
                }
            })
            .collect::<Map<_, _>>()
            .into(),
        scalar => scalar.clone(),
    }
}

struct DeferredLookup(Vec<Json>);

impl Lookup for DeferredLookup {
    fn stack_id(&self) -> Option<String> {
        None
    }

    fn reference_id(&self, _: &str) -> Option<KnownValue> {
        None
    }

    fn attribute(&self, _: &str, _: &str) -> Option<KnownValue> {
        let (value, sensitive) = (Json::Array(self.0.clone()), false);
        Some(KnownValue { value, sensitive })
    }
}

/// Compiles and evaluates `value`. Returns `None` if either step fails.
fn value_of(value: &Json, later: Vec<Json>) -> Option<Json> {
    let template = json!({
        "heat_template_version": "2021-04-16",
        "resources": {
            "later": {"type": "OS::Heat::Value", "properties": {"value": 1}},
            "now": {"type": "OS::Heat::Value", "properties": {"value": [value]}},
        },
    });
    let compiled = compiled(&template.to_string(), "").ok()?;
    let now = compiled
        .resources
        .into_iter()
        .find(|resource| resource.name == "now")?;
    let properties = evaluate(&now.definition?.body, &DeferredLookup(later))
        .ok()?
        .properties;
    Some(properties.get("value").cloned().unwrap_or_default())
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 2_000, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn deferred_evaluation_matches_immediate_evaluation(
        call in call(), chosen in prop::collection::vec(any::<bool>(), 12)
    ) {
        let mut values = Vec::new();
        let later = defer_arguments(&call, &mut chosen.into_iter(), 3, &mut values);
        prop_assert_eq!(value_of(&call, Vec::new()), value_of(&later, values), "{}", later);
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 300, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn stored_template_recompiles_identically(template in template()) {
        let text = template.to_string();
        let first = compiled(&text, "");
        prop_assume!(first.is_ok());
        let mut first = first.unwrap();
        first.warnings.clear();
        let mut fragments: Vec<_> = first.resources.iter().map(|r| (&r.name, &r.fragment.text)).collect();
        fragments.sort();
        let rendered = render_template(&first.head.text, fragments).unwrap();
        let mut second = compiled(&rendered, &first.environment)
            .map_err(|problems| TestCaseError::fail(format!("{problems}{rendered}")))?;
        second.warnings.clear();
        prop_assert_eq!(first, second, "{}", rendered);
    }

    #[test]
    fn key_order_does_not_affect_definitions(template in template()) {
        let first = compiled(&template.to_string(), "");
        prop_assume!(first.is_ok());
        let second = compiled(&reverse_keys(&template).to_string(), "");
        let bodies = |compiled: Result<Compiled, Problems>| -> Vec<_> {
            let compiled = compiled.unwrap();
            compiled.resources.into_iter().map(|r| (r.name, r.definition)).collect()
        };
        prop_assert_eq!(bodies(first), bodies(second));
    }

    #[test]
    fn arbitrary_input_does_not_panic(text in "[-a-c:#{}\\[\\],&*!|>'\"%?~<\n\t 0.]{0,60}") {
        let _ = compiled(&text, &text);
        let _ = files_used(SourceText { name: "t", text: &text }, &Limits::default());
    }

    #[test]
    fn corrupted_template_does_not_panic(
        template in template(), cut in any::<prop::sample::Index>(), length in 0..6usize, put in "[-:{}\\[\\]*&a\" \n]{0,3}"
    ) {
        let rendered = compiled(&template.to_string(), "").ok().and_then(|compiled| {
            let fragments: Vec<_> = compiled.resources.iter().map(|r| (&r.name, &r.fragment.text)).collect();
            render_template(&compiled.head.text, fragments).ok()
        });
        for text in [rendered.unwrap_or_default(), template.to_string()] {
            let characters: Vec<char> = text.chars().collect();
            if characters.is_empty() {
                continue;
            }
            let at = cut.index(characters.len());
            let rest = characters.iter().skip(at + length);
            let damaged: String = characters[..at].iter().copied().chain(put.chars()).chain(rest.copied()).collect();
            let _ = compiled(&damaged, "");
        }
    }
}
