//! Writes the expressions of a configuration in Terraform's JSON plan format. That format gives an
//! expression's value if it is constant, and otherwise lists the objects that it references.

use anneal_tf_eval::evaluate_constant;
use anneal_tf_syntax::{Block, Body, Expr, Traversal};
use anneal_tf_value::schema::{self, Nesting};

use super::values::known;
use super::writer::Json;

pub(super) fn expression(json: &mut Json<'_>, expr: &Expr) {
    json.object(|json| {
        if let Ok(value) = evaluate_constant(expr) {
            known(json.key("constant_value"), &value);
        }
        let references = expr.traversals().into_iter().flat_map(prefixes);
        let functions = expr.calls().into_iter().map(|call| call.name.to_string());
        let references = references.chain(functions.filter(|it| it.starts_with("provider::")));
        json.unless_empty("references", |json| json.array(references, Json::display));
    });
}

/// Lists a reference together with its shorter forms, as Terraform's JSON plan does. For
/// `aws_vpc.a[0].id`, yields that string, then `aws_vpc.a[0]`, then `aws_vpc.a`.
fn prefixes(traversal: &Traversal) -> impl Iterator<Item = String> {
    let steps = traversal.steps.len();
    let shortest = match traversal.root.as_str() {
        "self" => 0,
        "data" | "ephemeral" => 2,
        // The instance key is part of the module's address. For `module.a[0].out`, stop at
        // `module.a[0]`, and do not list `module.a`.
        "module" if steps > 2 && traversal.attr(1).is_none() => 2,
        _ => 1,
    };
    (shortest..=steps).rev().map(move |length| {
        let steps = traversal.steps[..length].iter();
        steps.fold(traversal.root.to_string(), |text, step| {
            format!("{text}{}", step.kind)
        })
    })
}

/// Writes the arguments and nested blocks of a body. As in Terraform, `dynamic` blocks are omitted.
/// Without a schema, all nested blocks are omitted.
pub(super) fn body(json: &mut Json<'_>, body: &Body, schema: Option<&schema::Block>) {
    let labels = |name: &str| match schema?.blocks.get(name) {
        Some(nested) => Some(usize::from(nested.nesting == Nesting::Map)),
        None => (name == "dynamic").then_some(1),
    };
    let mut content = body.content(labels, &mut Vec::new());
    content.attributes.sort_by_key(|it| it.name.name.clone());
    json.object(|json| {
        for attribute in &content.attributes {
            expression(json.key(attribute.name.as_str()), &attribute.expr);
        }
        for (name, nested) in schema.iter().flat_map(|schema| &schema.blocks) {
            let mut blocks = content.blocks_of(name).peekable();
            let Some(&first) = blocks.peek() else {
                continue;
            };
            let write = |json: &mut Json<'_>, block: &Block| {
                self::body(json, &block.body, Some(&nested.block));
            };
            match nested.nesting {
                Nesting::Single | Nesting::Group => write(json.key(name), first),
                Nesting::List | Nesting::Set => json.key(name).array(blocks, write),
                Nesting::Map => json
                    .key(name)
                    .map(blocks.map(|it| (it.labels[0].as_str(), it)), write),
            }
        }
    });
}
