//! Tests that adversarial input produces a clear error or a correct result, in bounded memory and
//! on a small thread stack.

use std::collections::BTreeMap;
use std::fmt::Write;
use std::sync::Arc;
use std::time::Duration;

use anneal_template::{
    Compiled, Files, Input, KnownValue, Limits, Lookup, Problems, SourceText, compile, evaluate,
    evaluate_output, render_template,
};

/// The smallest thread stack that the compiler must work with. In production, the compiler runs on
/// Tokio's blocking threads.
const STACK_BYTES: usize = 1 << 20;

/// The default stack size of a spawned thread.
const DEFAULT_STACK_BYTES: usize = 2 << 20;

fn compiled_with(template: &str, files: Files, limits: Limits) -> Result<Compiled, Problems> {
    let stack_bytes = if limits.nesting > Limits::default().nesting {
        DEFAULT_STACK_BYTES
    } else {
        STACK_BYTES
    };
    let template = template.to_owned();
    let run = move || {
        let catalog = crate::catalog::catalog();
        compile(&Input {
            stack_name: "shop",
            namespace: "default",
            template: SourceText {
                name: "t",
                text: &template,
            },
            environments: &[],
            parameters: &BTreeMap::new(),
            files: &files,
            previous: None,
            delegated: None,
            catalog: &catalog,
            limits: &limits,
            uuid_tag: None,
        })
    };
    std::thread::Builder::new()
        .stack_size(stack_bytes)
        .spawn(run)
        .unwrap()
        .join()
        .unwrap()
}

fn compiled(template: &str) -> Result<Compiled, String> {
    compiled_with(template, Files::new(), Limits::default())
        .map_err(|problems| problems.to_string())
}

const HEAD: &str = "heat_template_version: 2021-04-16\n";

struct ConstantLookup;

impl Lookup for ConstantLookup {
    fn stack_id(&self) -> Option<String> {
        None
    }
    fn reference_id(&self, _: &str) -> Option<KnownValue> {
        Some(KnownValue {
            value: serde_json::json!("id"),
            sensitive: false,
        })
    }
    fn attribute(&self, _: &str, _: &str) -> Option<KnownValue> {
        Some(KnownValue {
            value: serde_json::json!(["a"]),
            sensitive: false,
        })
    }
}

#[test]
fn maximum_nesting_is_accepted_and_deeper_nesting_is_rejected() {
    // The root map, `outputs` and `o` use three levels of the nesting limit, which leaves 125 for
    // the value.
    let nested = |levels: usize| {
        format!(
            "{HEAD}outputs: {{o: {{value: {}1{}}}}}\n",
            "[".repeat(levels),
            "]".repeat(levels)
        )
    };
    let deepest = compiled(&nested(125)).unwrap();
    evaluate_output(&deepest.outputs[0].body, &ConstantLookup).unwrap();
    assert!(
        compiled(&nested(126))
            .unwrap_err()
            .contains("nested deeper than 128 levels")
    );
}

#[test]
fn deepest_configurable_nesting_is_stored_and_rendered() {
    // Subtract the four levels that enclose the value: the root map, `resources`, `a` and
    // `metadata`.
    let levels = Limits::MAX_NESTING - 4;
    let nested = |levels: usize| format!("{}1{}", "[".repeat(levels), "]".repeat(levels));
    let template = |properties: &str, metadata: &str| {
        format!(
            r#"{{"heat_template_version": "2021-04-16", "resources": {{"a": {{"type": "OS::Heat::None",
                "metadata": {{"m": {metadata}}}, "properties": {{"p": {properties}}}}}}}}}"#
        )
    };
    let limits = Limits {
        nesting: Limits::MAX_NESTING,
        ..Limits::default()
    };
    let compiled = |text: &str| compiled_with(text, Files::new(), limits.clone());
    let taken = compiled(&template("1", &nested(levels))).unwrap();
    let fragment = &taken.resources[0].fragment.text;
    let rendered = render_template(&taken.head.text, [("a", fragment.as_str())]).unwrap();
    assert_eq!(rendered.matches("- - ").count(), levels / 2);
    let refused = compiled(&template(&nested(levels), "1")).unwrap_err();
    assert!(
        refused
            .to_string()
            .contains("nested deeper than 126 levels")
    );
    let brackets = format!(
        "{HEAD}resources: {{}}\noutputs: {{o: {{value: {}}}}}\n",
        nested(300)
    );
    let message = compiled(&brackets).unwrap_err().to_string();
    assert!(
        message.contains("at most 255 levels of nested brackets"),
        "{message}"
    );
}

#[test]
fn resource_too_large_for_a_log_entry_is_rejected() {
    let text = "x".repeat(13 << 20);
    let two = format!(
        "{HEAD}resources:\n  a: {{type: OS::Heat::None, properties: {{a: {text}, b: {text}}}}}\n"
    );
    let message = compiled(&two).unwrap_err();
    assert!(
        message.starts_with("t:3:3: resources.a: the resource is too large: its template text")
            && message.contains("get_file"),
        "{message}"
    );
    let content: Arc<[u8]> = Arc::from(text.into_bytes());
    let files = Files::from([("x".to_owned(), content)]);
    let named = format!(
        "{HEAD}resources:\n  a: {{type: OS::Heat::None, properties: {{a: {{get_file: x}}, b: {{get_file: x}}}}}}\n"
    );
    compiled_with(&named, files, Limits::default()).unwrap();
}

#[test]
fn deeply_nested_functions_fail_at_compile_time() {
    let inside = |levels: usize| {
        let (open, close) = ("{list_join: [\"\", [".repeat(levels), "]]}".repeat(levels));
        let value = format!("{open}{{get_attr: [v, value, 0]}}{close}");
        format!(
            "{HEAD}resources:\n  v: {{type: \"OS::Heat::Value\", properties: {{value: 1}}}}\n  \
             w: {{type: \"OS::Heat::Value\", properties: {{value: {value}}}}}\n"
        )
    };
    let fine = compiled(&inside(25)).unwrap();
    let definition = fine
        .resources
        .iter()
        .find(|r| r.name == "w")
        .unwrap()
        .definition
        .as_ref()
        .unwrap();
    assert_eq!(
        evaluate(&definition.body, &ConstantLookup)
            .unwrap()
            .properties["value"],
        serde_json::json!("a")
    );
    for levels in 26..50 {
        match compiled(&inside(levels)) {
            Ok(compiled) => {
                let definition = compiled
                    .resources
                    .iter()
                    .find(|r| r.name == "w")
                    .unwrap()
                    .definition
                    .as_ref()
                    .unwrap();
                evaluate(&definition.body, &ConstantLookup).unwrap();
            }
            Err(problems) => assert!(problems.contains("nested deeper"), "{problems}"),
        }
    }
}

#[test]
fn output_too_deep_to_evaluate_is_rejected() {
    let value = format!(
        "{}{{get_attr: [v, value]}}{}",
        "{list_join: [\"\", [".repeat(41),
        "]]}".repeat(41)
    );
    let text = format!(
        "{HEAD}resources: {{v: {{type: \"OS::Heat::Value\", properties: {{value: 1}}}}}}\noutputs: {{o: {{value: {value}}}}}\n"
    );
    assert!(compiled(&text).unwrap_err().contains("nested deeper"));
}

#[test]
fn a_chain_of_conditions_is_bounded() {
    let mut text = format!("{HEAD}conditions:\n  c0: true\n");
    for n in (1..10_000).rev() {
        writeln!(text, "  c{n}: {{not: c{}}}", n - 1).unwrap();
    }
    assert!(
        compiled(&text)
            .unwrap_err()
            .contains("reference each other more than 64 levels deep")
    );
}

#[test]
fn excess_problems_are_counted_but_not_listed() {
    let mut text = format!("{HEAD}resources:\n");
    for n in 0..5_000 {
        writeln!(
            text,
            "  r{n}: {{type: \"OS::Heat::Value\", properties: {{value: {{get_resource: x{n}}}}}}}"
        )
        .unwrap();
    }
    let problems = compiled_with(&text, Files::new(), Limits::default()).unwrap_err();
    assert_eq!((problems.list.len(), problems.total), (100, 5_000));
    assert_eq!(problems.list[0].line, 3);
}

#[test]
fn file_included_by_many_resources_hits_size_limits() {
    let mut text = format!("{HEAD}resources:\n");
    for n in 0..100 {
        writeln!(
            text,
            "  r{n}: {{type: \"OS::Heat::Value\", properties: {{value: {{get_file: big}}}}}}"
        )
        .unwrap();
    }
    let files = Files::from([("big".to_owned(), Arc::from(vec![b'x'; 1 << 20]))]);
    let limits = Limits {
        compiled_bytes: 10 << 20,
        ..Limits::default()
    };
    let problems = compiled_with(&text, files.clone(), limits).unwrap_err();
    assert!(
        problems
            .to_string()
            .contains("total size of all resource definitions")
    );
    let limits = Limits {
        scalar_bytes: 1 << 19,
        ..Limits::default()
    };
    assert!(
        compiled_with(&text, files, limits)
            .unwrap_err()
            .to_string()
            .contains("1048576 bytes long")
    );
}

#[test]
fn resource_limit_error_reports_the_count() {
    let mut text = format!("{HEAD}resources:\n");
    for n in 0..11 {
        writeln!(text, "  r{n}: {{type: \"OS::Heat::None\"}}").unwrap();
    }
    let limits = Limits {
        resources: 10,
        ..Limits::default()
    };
    let problems = compiled_with(&text, Files::new(), limits).unwrap_err();
    assert_eq!(
        problems.to_string(),
        "t:3:3: resources: the template has 11 resources, but the limit is 10\n"
    );
}

/// Returns the CPU time of the current thread, which is unaffected by other load on the machine.
fn thread_cpu_time() -> Duration {
    let schedstat = std::fs::read_to_string("/proc/thread-self/schedstat").unwrap();
    let nanoseconds = schedstat.split_whitespace().next().unwrap();
    Duration::from_nanos(nanoseconds.parse().unwrap())
}

#[test]
fn compile_time_scales_linearly_with_resource_count() {
    let seconds = |count: usize| {
        let mut text = format!("{HEAD}resources:\n");
        for n in 0..count {
            let before = n.saturating_sub(1);
            writeln!(text, "  r{n}:\n    type: OS::Heat::Value\n    properties:\n      value: {{get_resource: r{before}x}}").unwrap();
            writeln!(text, "  r{n}x:\n    type: OS::Heat::None").unwrap();
        }
        let start = thread_cpu_time();
        compiled(&text).unwrap();
        thread_cpu_time() - start
    };
    seconds(100);
    let (small, large) = (seconds(2_000), seconds(16_000));
    // The input is 8 times larger, so quadratic work would take 64 times as long.
    assert!(
        large < small * 40 + Duration::from_millis(200),
        "{small:?} became {large:?}"
    );
}
