//! Tests that the budget stops include cycles and templates that repeat a cheap operation an
//! excessive number of times.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use anneal_template::{
    Allowance, Budget, Compiled, Exhausted, Input, KnownValue, Limits, Lookup, SourceText, compile,
    evaluate,
};
use serde_json::{Map, Value, json};

const GROUP: &str = "OS::Heat::ResourceGroup";
const STEPS: &str = "steps: simplify";
const MEMORY: &str = "working memory";
const EXPANSION: &str = "expand to more than";

/// Returns limits that are low enough to exhaust the budget in a fraction of a second.
fn small() -> Limits {
    Limits {
        resources: 1_000,
        steps: 200_000,
        working_bytes: 32 << 20,
        ..Limits::default()
    }
}

fn template(mut sections: Value) -> Value {
    sections["heat_template_version"] = "2021-04-16".into();
    sections
}

fn resources(resources: Value) -> Value {
    template(json!({ "resources": resources }))
}

fn holding(value: Value) -> Value {
    json!({ "type": "OS::Heat::None", "properties": { "value": value } })
}

fn group(count: impl Into<Value>, member: Value) -> Value {
    json!({ "type": GROUP, "properties": { "count": count.into(), "resource_def": member } })
}

fn numbered(count: usize, each: impl Fn(usize) -> Value) -> Value {
    let entries = (0..count).map(|n| (format!("r{n}"), each(n)));
    Value::Object(entries.collect())
}

fn yaql(expression: &str) -> Value {
    json!({ "yaql": { "expression": expression, "data": 1 } })
}

/// Compiles the first of `files`, with the file `env` as its environment.
fn compiled(files: &[(impl AsRef<str>, Value)], limits: &Limits) -> Result<Compiled, String> {
    let texts: Vec<(&str, String)> = files
        .iter()
        .map(|(name, content)| (name.as_ref(), content.to_string()))
        .collect();
    let sources = texts.iter().map(|(name, text)| SourceText { name, text });
    let sources: Vec<_> = sources.collect();
    let environments: Vec<_> = sources
        .iter()
        .filter(|it| it.name == "env")
        .copied()
        .collect();
    let file = |it: &SourceText<'_>| (it.name.to_owned(), Arc::from(it.text.as_bytes()));
    compile(&Input {
        stack_name: "shop",
        namespace: "default",
        template: sources[0],
        environments: &environments,
        parameters: &BTreeMap::new(),
        files: &sources.iter().map(file).collect(),
        previous: None,
        delegated: None,
        catalog: &crate::catalog::catalog(),
        limits,
        uuid_tag: None,
    })
    .map_err(|problems| problems.to_string())
}

#[track_caller]
fn assert_rejected(files: &[(impl AsRef<str>, Value)], limits: &Limits, expected: &str) {
    let Err(problems) = compiled(files, limits) else {
        panic!(
            "accepted, but expected {expected:?}: {:.300}",
            files[0].1.to_string()
        );
    };
    assert!(problems.contains(expected), "{problems}");
}

fn twice(resource: Value) -> Value {
    resources(json!({ "a": resource, "b": resource }))
}

#[test]
fn include_cycles_are_named_after_few_steps() {
    let limits = Limits {
        steps: 10_000,
        ..Limits::default()
    };
    let include = |file: &str| json!({ "type": file });
    let direct = [("a.yaml", twice(include("a.yaml")))];
    assert_rejected(&direct, &limits, "include cycle a.yaml → a.yaml: remove");
    let indirect = [
        ("main.yaml", twice(include("a.yaml"))),
        ("a.yaml", twice(include("lib/b.yaml"))),
        ("lib/b.yaml", twice(include("../a.yaml"))),
    ];
    assert_rejected(
        &indirect,
        &limits,
        "cycle a.yaml → lib/b.yaml → a.yaml: remove",
    );
    let chain =
        json!({ "type": "OS::Heat::ResourceChain", "properties": { "resources": ["a.yaml"] } });
    let stack = json!({ "type": "OS::Heat::Stack", "properties": { "template": { "get_file": "a.yaml" } } });
    for through in [group(3, include("a.yaml")), chain, stack] {
        let files = [("a.yaml", twice(through))];
        assert_rejected(&files, &limits, "include cycle a.yaml → a.yaml: remove");
    }
    let registry = [
        ("a.yaml", twice(include("My::B"))),
        ("b.yaml", twice(include("My::A"))),
        (
            "env",
            json!({ "resource_registry": { "My::A": "a.yaml", "My::B": "b.yaml" } }),
        ),
    ];
    assert_rejected(&registry, &limits, "include cycle b.yaml → a.yaml → b.yaml");
}

#[test]
fn cycle_that_exhausts_the_budget_first_is_still_named() {
    let mut wide = json!({ "resources": { "a": group(json!({ "get_param": "n" }), json!({ "type": "a.yaml" })) } });
    wide["parameters"] = json!({ "n": { "type": "number", "default": 300 } });
    assert_rejected(
        &[("a.yaml", template(wide))],
        &small(),
        "include cycle a.yaml → a.yaml",
    );
}

/// Builds a recursive template with two resources that each instantiate the template again, with
/// the parameter `n` reduced by 1. `n` begins at `start`, and the recursion ends at zero.
fn countdown(start: u32, child: impl Fn(Value) -> Value) -> Value {
    let n = json!({ "get_param": "n" });
    let less = json!({ "yaql": { "expression": "$.data - 1", "data": n } });
    let child = child(json!({ "type": "a.yaml", "properties": { "n": less } }));
    template(json!({
        "parameters": { "n": { "type": "number", "default": start } },
        "conditions": { "more": { "not": { "equals": [n, 0] } } },
        "resources": { "a": child, "b": child, "leaf": holding(n) },
    }))
}

fn conditional(mut resource: Value) -> Value {
    resource["condition"] = "more".into();
    resource
}

#[test]
fn recursion_that_a_condition_or_a_zero_count_ends_is_compiled() {
    let counted = |member| group(json!({ "if": ["more", 1, 0] }), member);
    for template in [countdown(3, conditional), countdown(3, counted)] {
        let compiled = compiled(&[("a.yaml", template)], &small()).unwrap();
        let leaves = compiled
            .resources
            .iter()
            .filter(|it| it.name.ends_with("leaf"));
        assert_eq!(leaves.count(), 15);
    }
    let never = twice(group(0, json!({ "type": "a.yaml" })));
    compiled(&[("a.yaml", never)], &small()).unwrap();
}

fn fan_out(leaf: Value) -> Vec<(String, Value)> {
    let level = |n: usize| {
        (
            format!("{n}.yaml"),
            twice(json!({ "type": format!("{}.yaml", n + 1) })),
        )
    };
    (0..30)
        .map(level)
        .chain([("30.yaml".to_owned(), leaf)])
        .collect()
}

#[test]
fn certain_fan_out_is_rejected_without_being_expanded() {
    let requested = Arc::new(AtomicUsize::new(0));
    let total = Arc::clone(&requested);
    let limits = Limits {
        memory: Allowance::from_fn(move |bytes| {
            total.fetch_add(bytes, Ordering::Relaxed) < 8 << 20
        }),
        ..Limits::default()
    };
    assert_rejected(&fan_out(resources(json!({}))), &limits, EXPANSION);
    let cube = group(1_000, group(1_000, group(1_000, holding(json!(1)))));
    assert_rejected(
        &[("a.yaml", resources(json!({ "g": cube })))],
        &limits,
        EXPANSION,
    );
    assert!(requested.load(Ordering::Relaxed) < 8 << 20);
}

#[test]
fn fan_out_that_depends_on_parameters_is_stopped() {
    assert_rejected(
        &[("a.yaml", countdown(30, conditional))],
        &small(),
        EXPANSION,
    );
    let count = json!({ "get_param": "n" });
    let cube = group(
        count.clone(),
        group(count.clone(), group(count, holding(json!(1)))),
    );
    let parameters = json!({ "n": { "type": "number", "default": 100 } });
    let cube = template(json!({ "parameters": parameters, "resources": { "g": cube } }));
    assert!(compiled(&[("a.yaml", cube)], &small()).is_err());
}

#[test]
fn error_in_every_instance_is_reported_without_expanding_all_of_them() {
    let mut broken = countdown(30, conditional);
    broken["resources"]["leaf"]["type"] = "Missing".into();
    let problems = compiled(&[("a.yaml", broken)], &small()).unwrap_err();
    assert!(problems.contains("unknown resource type"), "{problems}");
    assert!(!problems.contains(EXPANSION), "{problems}");
}

#[test]
fn steps_are_shared_by_all_expressions_and_reported_once() {
    let each = |_| holding(yaql("range(20000).sum()"));
    compiled(&[("a.yaml", resources(numbered(2, each)))], &small()).unwrap();
    let problems = compiled(&[("a.yaml", resources(numbered(100, each)))], &small()).unwrap_err();
    assert!(problems.contains(STEPS), "{problems}");
    assert!(problems.contains("resources.r"), "{problems}");
    assert_eq!(problems.lines().count(), 1, "{problems}");
}

#[test]
fn ordinary_resources_pay_for_themselves() {
    let limits = Limits {
        resources: 3_000,
        steps: 50_000,
        working_bytes: 2 << 20,
        ..Limits::default()
    };
    let name =
        json!({ "type": "string", "constraints": [{ "allowed_pattern": "[a-z]+[0-9]{1,5}" }] });
    let upper = json!({ "yaql": { "expression": "$.data.replace(regex('[0-9]'), x)", "data": { "get_param": "name" } } });
    let member = template(json!({
        "parameters": { "name": name },
        "resources": { "server": holding(upper) },
        "outputs": { "id": { "value": { "get_resource": "server" } } },
    }));
    let members = group(
        3_000,
        json!({ "type": "m.yaml", "properties": { "name": "web%index%" } }),
    );
    let outputs = json!({ "ids": { "value": { "get_attr": ["g", "id"] } } });
    let root = template(json!({ "resources": { "g": members }, "outputs": outputs }));
    let nested = compiled(&[("a.yaml", root), ("m.yaml", member)], &limits).unwrap();
    assert_eq!(nested.resources.len(), 6_001);
    let flat = resources(numbered(3_000, |n| holding(json!([n, "a", "b", "c"]))));
    compiled(&[("a.yaml", flat)], &limits).unwrap();
}

#[test]
fn values_that_multiply_are_stopped_before_they_are_allocated() {
    let limits = Limits {
        working_bytes: 32 << 20,
        ..Limits::default()
    };
    let megabyte = yaql("'x' * 1000000");
    let thousand = yaql("range(1000)");
    let keys: Map<String, Value> = (0..5_000).map(|n| (n.to_string(), json!("v"))).collect();
    let cases = [
        (
            json!({ "repeat": { "for_each": { "a": thousand, "b": thousand }, "template": yaql("[0] * 1000") } }),
            MEMORY,
        ),
        (
            json!({ "repeat": { "for_each": { "a": [[megabyte]], "b": thousand }, "template": "a" } }),
            MEMORY,
        ),
        (
            json!({ "repeat": { "for_each": { "x": [megabyte] }, "template": megabyte } }),
            "longer than",
        ),
        (
            json!({ "map_replace": [keys, { "values": { "v": megabyte } }] }),
            MEMORY,
        ),
        (
            json!({ "str_replace": { "template": yaql("'x' * 2000000"), "params": { "x": "" } } }),
            MEMORY,
        ),
        (
            json!({ "Fn::Select": [0, yaql("'[' + '0,' * 200000 + '0]'")] }),
            MEMORY,
        ),
        (
            yaql("let(s => 'x' * 1000000) -> range(100000).select($s.split(y)).len()"),
            MEMORY,
        ),
        (
            yaql(&format!(
                "let(r => range(100000)) -> list({}1)",
                "$r, ".repeat(1_000)
            )),
            MEMORY,
        ),
        (
            yaql("let(s => 'x' * 100000) -> $s.replace(regex('x+'), '\\\\0' * 100000)"),
            MEMORY,
        ),
        (yaql("regex('\\\\w' * 1000000)"), MEMORY),
        (yaql("regex('()' * 3000).search(x)"), MEMORY),
        (
            yaql("let(s => 'x' * 1000000) -> $s.trim('y' * 1000000 + x)"),
            STEPS,
        ),
        (yaql("('ab' * 2000000) =~ '[ab]*a[ab]{5000}c'"), STEPS),
    ];
    for (value, expected) in cases {
        // A placeholder would only omit a value that is too long.
        let resource = json!({ "type": "OS::Heat::Value", "properties": { "value": value } });
        let files = [("a.yaml", resources(json!({ "r": resource })))];
        assert_rejected(&files, &limits, expected);
    }
    let empty = resources(json!({ "r": holding(yaql("[] * 1000000000000000000")) }));
    compiled(&[("a.yaml", empty)], &limits).unwrap();
}

#[test]
fn copies_in_members_outputs_and_dependencies_are_charged() {
    let limits = Limits {
        working_bytes: 16 << 20,
        ..Limits::default()
    };
    let megabyte = yaql("'x' * 1000000");
    let members = resources(json!({ "g": group(100_000, holding(megabyte.clone())) }));
    let outputs = template(json!({ "outputs": numbered(100, |_| json!({ "value": megabyte })) }));
    let attributes = template(json!({
        "resources": { "g": group(1_000, holding(json!(1))) },
        "outputs": numbered(200, |n| json!({ "value": { "get_attr": ["g", format!("a{n}")] } })),
    }));
    let mut dependencies = numbered(1_000, |_| holding(json!(1)));
    dependencies["g"] = group(1_000, holding(json!(1)));
    dependencies["g"]["depends_on"] = (0..1_000).map(|n| format!("r{n}")).collect();
    let lookup = json!({ "Fn::FindInMap": ["m", "a", "b"] });
    let mappings = json!({
        "AWSTemplateFormatVersion": "2010-09-09",
        "Mappings": { "m": { "a": { "b": vec![0; 10_000] } } },
        "Outputs": { "o": { "Value": vec![lookup; 10_000] } },
    });
    for template in [
        members,
        outputs,
        attributes,
        resources(dependencies),
        mappings,
    ] {
        assert_rejected(&[("a.yaml", template)], &limits, MEMORY);
    }
}

#[test]
fn aliases_are_charged_in_every_nested_file() {
    let text = format!(
        "heat_template_version: 2021-04-16\noutputs:\n  o: {{value: [&a [{}], {}]}}",
        "0,".repeat(100),
        "*a,".repeat(1_000)
    );
    let stack = json!({ "type": "OS::Heat::Stack", "properties": { "template": text } });
    let files = [("a.yaml", resources(json!({ "g": group(900, stack) })))];
    assert_rejected(&files, &small(), STEPS);
}

fn wrapped(inner: Value, levels: usize, wrap: impl Fn(Value) -> Value) -> Value {
    (0..levels).fold(inner, |inner, _| wrap(inner))
}

#[test]
fn nesting_that_multiplies_does_not_overflow_the_stack() {
    let limits = Limits::default();
    let negated = |inner| json!({ "not": inner });
    let combined = |inner| json!({ "and": [true, inner] });
    let chains = [
        numbered(60, |n| wrapped(format!("r{}", n + 1).into(), 120, negated)),
        numbered(60, |n| wrapped(format!("r{}", n + 1).into(), 60, combined)),
    ];
    for conditions in chains {
        let files = [("a.yaml", template(json!({ "conditions": conditions })))];
        assert_rejected(
            &files,
            &limits,
            "conditions are nested more than 256 levels",
        );
    }
    let deep = wrapped("%".into(), 120, |inner| json!({ "k": inner }));
    let repeated = wrapped(
        json!([1]),
        35,
        |inner| json!({ "repeat": { "for_each": { "%": inner }, "template": { "get_param": "deep" } } }),
    );
    let root = template(json!({
        "parameters": { "deep": { "type": "json", "default": deep } },
        "resources": { "r": holding(repeated) },
    }));
    assert_rejected(
        &[("a.yaml", root)],
        &limits,
        "nested deeper than 256 levels",
    );
    let attribute = format!("{}0", "resource.0.".repeat(100_000) + "resource.");
    let root = template(json!({
        "resources": { "g": group(1, holding(json!(1))) },
        "outputs": { "o": { "value": { "get_attr": ["g", attribute, "name"] } } },
    }));
    compiled(&[("a.yaml", root)], &limits).unwrap();
}

struct ConstantLookup;

impl Lookup for ConstantLookup {
    fn stack_id(&self) -> Option<String> {
        None
    }

    fn reference_id(&self, _: &str) -> Option<KnownValue> {
        Some(KnownValue {
            value: 1.into(),
            sensitive: false,
        })
    }

    fn attribute(&self, resource: &str, _: &str) -> Option<KnownValue> {
        self.reference_id(resource)
    }
}

#[test]
fn evaluation_at_run_time_is_charged_to_one_budget() {
    let late =
        json!({ "yaql": { "expression": "range(20000).sum()", "data": { "get_resource": "a" } } });
    let root = resources(json!({ "a": holding(json!(1)), "b": holding(json!([late, late])) }));
    let compiled = compiled(&[("a.yaml", root)], &small()).unwrap();
    let body = &compiled.resources[1].definition.as_ref().unwrap().body;
    let budget = Budget::new(&small());
    let succeeded = budget.run(|| {
        (0..10)
            .filter(|_| evaluate(body, &ConstantLookup).is_ok())
            .count()
    });
    assert_eq!(succeeded, 2);
    assert_eq!(budget.exhausted(), Some(Exhausted::Steps(small().steps)));
}

#[test]
fn cancellation_interrupts_a_running_expression() {
    let budget = Arc::new(std::sync::OnceLock::<Budget>::new());
    let running = Arc::clone(&budget);
    // Cancel the budget on the first memory request above 1 MiB. Only the YAQL expression requests
    // that much, so the cancellation arrives while the expression is being evaluated.
    let cancel = move |bytes| {
        if bytes > 1 << 20 {
            running.get().unwrap().cancel();
        }
        true
    };
    let limits = Limits {
        memory: Allowance::from_fn(cancel),
        ..Limits::default()
    };
    let slow = holding(yaql("range(100000).select(range(100000).sum()).sum()"));
    let files = [("a.yaml", resources(numbered(1_000, |_| slow.clone())))];
    let budget = budget.get_or_init(|| Budget::new(&limits));
    budget.run(|| {
        assert_rejected(
            &files,
            &limits,
            "resources.r0.properties.value.yaql: the request",
        )
    });
    assert_eq!(budget.exhausted(), Some(Exhausted::Cancelled));
}
