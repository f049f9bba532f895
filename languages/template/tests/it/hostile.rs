//! Inputs made to hurt: a clear error or a right answer, in bounded memory, on a thread with a small stack.

use std::collections::BTreeMap;
use std::fmt::Write;
use std::sync::Arc;
use std::time::Duration;

use anneal_template::{
    Compiled, Files, Input, Known, Limits, Lookup, Problems, SourceText, compile, evaluate,
    evaluate_output, render_template,
};

/// What a caller's thread may have: engines run on tokio's blocking threads.
const STACK_BYTES: usize = 1 << 20;

/// What a thread has if nothing else is said.
const USUAL_STACK_BYTES: usize = 2 << 20;

fn compiled_with(template: &str, files: Files, limits: Limits) -> Result<Compiled, Problems> {
    let stack_bytes = match limits.nesting > Limits::default().nesting {
        true => USUAL_STACK_BYTES,
        false => STACK_BYTES,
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

struct Nothing;

impl Lookup for Nothing {
    fn stack_id(&self) -> Option<String> {
        None
    }
    fn reference_id(&self, _: &str) -> Option<Known> {
        Some(Known {
            value: serde_json::json!("id"),
            sensitive: false,
        })
    }
    fn attribute(&self, _: &str, _: &str) -> Option<Known> {
        Some(Known {
            value: serde_json::json!(["a"]),
            sensitive: false,
        })
    }
}

#[test]
fn the_deepest_legal_nesting_is_compiled_and_evaluated_and_one_more_is_told() {
    // Root, outputs, o are three levels.
    let nested = |levels: usize| {
        format!(
            "{HEAD}outputs: {{o: {{value: {}1{}}}}}\n",
            "[".repeat(levels),
            "]".repeat(levels)
        )
    };
    let deepest = compiled(&nested(125)).unwrap();
    evaluate_output(&deepest.outputs[0].body, &Nothing).unwrap();
    assert!(
        compiled(&nested(126))
            .unwrap_err()
            .contains("nested deeper than 128 levels")
    );
}

#[test]
fn what_is_nested_as_deep_as_can_be_allowed_is_stored_and_given_back() {
    // Root, resources, a, metadata are four levels.
    let levels = Limits::NESTING_MOST - 4;
    let nested = |levels: usize| format!("{}1{}", "[".repeat(levels), "]".repeat(levels));
    let template = |properties: &str, metadata: &str| {
        format!(
            r#"{{"heat_template_version": "2021-04-16", "resources": {{"a": {{"type": "OS::Heat::None",
                "metadata": {{"m": {metadata}}}, "properties": {{"p": {properties}}}}}}}}}"#
        )
    };
    let limits = Limits {
        nesting: Limits::NESTING_MOST,
        ..Limits::default()
    };
    let compiled = |text: &str| compiled_with(text, Files::new(), limits.clone());
    let taken = compiled(&template("1", &nested(levels))).unwrap();
    let fragment = &taken.resources[0].fragment.text;
    let given_back = render_template(&taken.head.text, [("a", fragment.as_str())]).unwrap();
    assert_eq!(given_back.matches("- - ").count(), levels / 2);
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
    let told = compiled(&brackets).unwrap_err().to_string();
    assert!(told.contains("more than 255 levels of brackets"), "{told}");
}

#[test]
fn a_resource_that_no_entry_of_the_log_could_hold_is_told_where_it_stands() {
    let text = "x".repeat(13 << 20);
    let two = format!(
        "{HEAD}resources:\n  a: {{type: OS::Heat::None, properties: {{a: {text}, b: {text}}}}}\n"
    );
    let told = compiled(&two).unwrap_err();
    assert!(
        told.starts_with("t:3:3: resources.a: its text and its definition have")
            && told.contains("get_file"),
        "{told}"
    );
    let content: Arc<[u8]> = Arc::from(text.into_bytes());
    let files = Files::from([("x".to_owned(), content)]);
    let named = format!(
        "{HEAD}resources:\n  a: {{type: OS::Heat::None, properties: {{a: {{get_file: x}}, b: {{get_file: x}}}}}}\n"
    );
    compiled_with(&named, files, Limits::default()).unwrap();
}

#[test]
fn functions_within_functions_end_in_a_clear_error_not_in_the_engine() {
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
        evaluate(&definition.body, &Nothing).unwrap().properties["value"],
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
                evaluate(&definition.body, &Nothing).unwrap();
            }
            Err(problems) => assert!(problems.contains("nested deeper"), "{problems}"),
        }
    }
}

#[test]
fn an_output_too_deep_for_the_engine_is_told() {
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
            .contains("name each other more than 64 deep")
    );
}

#[test]
fn many_problems_are_counted_and_the_first_ones_listed() {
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
fn a_file_used_by_everybody_cannot_fill_the_memory() {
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
    assert!(problems.to_string().contains("all definitions together"));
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
fn too_many_resources_are_told_by_number() {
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
        "t:3:3: resources: there are 11 resources; at most 10 are taken\n"
    );
}

/// How long this thread has had a processor for itself: what else the machine does is not counted.
fn worked() -> Duration {
    let told = std::fs::read_to_string("/proc/thread-self/schedstat").unwrap();
    let nanoseconds = told.split_whitespace().next().unwrap();
    Duration::from_nanos(nanoseconds.parse().unwrap())
}

#[test]
fn twice_the_resources_take_about_twice_the_time() {
    let seconds = |count: usize| {
        let mut text = format!("{HEAD}resources:\n");
        for n in 0..count {
            let before = n.saturating_sub(1);
            writeln!(text, "  r{n}:\n    type: OS::Heat::Value\n    properties:\n      value: {{get_resource: r{before}x}}").unwrap();
            writeln!(text, "  r{n}x:\n    type: OS::Heat::None").unwrap();
        }
        let start = worked();
        compiled(&text).unwrap();
        worked() - start
    };
    seconds(100);
    let (small, large) = (seconds(2_000), seconds(16_000));
    // 8 times as many; quadratic work would take 64 times as long.
    assert!(
        large < small * 40 + Duration::from_millis(200),
        "{small:?} became {large:?}"
    );
}
