//! Compares the parser with answers recorded from OpenTofu 1.11.

use std::{fs, path::Path};

use anneal_tf_syntax::{Expr, ExprKind, Source, parse_native};
use serde_json::Value;

/// Reads `[source, expected]` JSON lines from `tests/data/FILE`, and asserts that `answer(source)`
/// equals `expected` for each line.
fn compare(file: &str, answer: impl Fn(&str) -> Value) {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/data");
    let lines = fs::read_to_string(path.join(file)).unwrap();
    let differences: Vec<String> = (lines.lines())
        .filter_map(|line| {
            let (source, expected): (String, Value) = serde_json::from_str(line).unwrap();
            let found = answer(&source);
            (found != expected).then(|| format!("{line} but found {found}"))
        })
        .collect();
    assert!(lines.lines().count() > 100);
    assert!(differences.is_empty(), "{}", differences.join("\n"));
}

#[test]
fn the_same_files_are_valid() {
    compare("validity.jsonl", |text| {
        parse_native(&Source::new("a.tf", text)).1.is_empty().into()
    });
}

/// Renders a template whose conditions and collections are literals.
fn render(expr: &Expr) -> String {
    match expr.kind() {
        ExprKind::String(text) => text.to_string(),
        ExprKind::Template(parts) => parts.iter().map(render).collect(),
        ExprKind::TemplateWrap(inner) | ExprKind::TemplateJoin(inner) => render(inner),
        ExprKind::For(each) => render(&each.value).repeat(each.collection.as_list().unwrap().len()),
        ExprKind::Conditional {
            condition,
            then,
            otherwise,
        } => match condition.kind() {
            ExprKind::Bool(true) => render(then),
            _ => render(otherwise),
        },
        other => panic!("not a constant: {other:?}"),
    }
}

#[test]
fn templates_yield_the_same_text() {
    compare(
        "templates.jsonl",
        |text| match anneal_tf_syntax::parse_expression(&Source::new("a", text)) {
            Ok(expr) => render(&expr).into(),
            Err(error) => error[0].summary.to_string().into(),
        },
    );
}
