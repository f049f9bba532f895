//! Resolves the Terraform variables and locals that have literal values, using the sources that
//! Terraform loads automatically.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

use anneal_definition::{Limits, budget};
use anneal_hcl_eval::{Resolved, Scope};
use anneal_hcl_syntax::{Diagnostic, Expr, StepKind, Traversal};
use anneal_hcl_value::json;
use serde_json::{Map, Value as Json};

use crate::files::{read_text, skipped_file_note};
use crate::outline::{self, Body, literal, parse_literal};

/// Known values, keyed by expression, such as `var.region` or `local.name`.
pub(crate) type Values = BTreeMap<String, VariableValue>;

/// The value of a variable or a local.
#[derive(Debug, Clone)]
pub(crate) struct VariableValue {
    pub(crate) value: Json,
    /// Whether the variable is declared `sensitive`.
    pub(crate) is_secret: bool,
    /// Whether the value is the variable's default, with no override.
    pub(crate) is_default: bool,
}

/// Collects the literal values of variables and locals.
pub(crate) fn resolve_values(dir: &Path, bodies: &[Body], notes: &mut Vec<String>) -> Values {
    let mut values = Values::new();
    let given = given(dir, notes);
    for block in bodies.iter().flat_map(|body| &body.blocks) {
        let arguments = &block.body.arguments;
        match (block.kind.as_str(), block.labels.as_slice()) {
            ("variable", [name]) => {
                let is_string = block.body.text("type").is_none_or(|it| it == "string");
                let from_env = std::env::var(format!("TF_VAR_{name}")).ok();
                let from_env = from_env.map(|text| match parse_literal(&text) {
                    Some(value) if !is_string => value,
                    _ => Json::String(text),
                });
                let given = given.get(name).cloned().or(from_env);
                let is_default = given.is_none();
                let default = arguments.get("default").and_then(literal);
                let variable = given.or(default).map(|value| VariableValue {
                    value,
                    is_secret: block.body.text("sensitive") == Some("true"),
                    is_default,
                });
                values.extend(variable.map(|variable| (format!("var.{name}"), variable)));
            }
            ("locals", []) => {
                let variable = |value| VariableValue {
                    value,
                    is_secret: false,
                    is_default: false,
                };
                let locals = arguments.iter();
                let locals = locals.filter_map(|(name, it)| {
                    Some((format!("local.{name}"), variable(literal(it)?)))
                });
                values.extend(locals);
            }
            _ => {}
        }
    }
    values
}

/// The result of [`evaluate`].
pub(crate) struct Evaluated<'a> {
    pub(crate) value: Json,
    /// Whether the expression calls `sensitive`.
    pub(crate) is_secret: bool,
    /// The variables and locals that the expression references.
    pub(crate) inputs: BTreeMap<&'a String, &'a VariableValue>,
}

/// Evaluates an expression. Returns `None` if the expression fails, or needs anything but `values`.
pub(crate) fn evaluate<'a>(expr: &Expr, values: &'a Values) -> Option<Evaluated<'a>> {
    // Files are not available here, and `try` and `can` would turn that error into a wrong value.
    let mut calls = expr.calls().into_iter();
    if calls.any(|call| {
        matches!(
            call.name.as_str().trim_start_matches("core::"),
            "try" | "can"
        )
    }) {
        return None;
    }
    let scope = KnownValues(values);
    let traversals = expr.traversals().into_iter();
    let inputs = traversals.map(|it| scope.find(it)).collect::<Option<_>>()?;
    let value = budget::metered(&Limits::default(), || {
        anneal_hcl_eval::evaluate(expr, &scope)
    });
    let (value, marks) = value.ok()?.unmark_deep();
    Some(Evaluated {
        value: serde_json::from_str(&json::encode(&value).ok()?).ok()?,
        is_secret: marks.sensitive,
        inputs,
    })
}

struct KnownValues<'a>(&'a Values);

impl<'a> KnownValues<'a> {
    fn find(&self, traversal: &Traversal) -> Option<(&'a String, &'a VariableValue)> {
        let StepKind::Attr(name) = &traversal.steps.first()?.kind else {
            return None;
        };
        self.0.get_key_value(&format!("{}.{name}", traversal.root))
    }
}

impl Scope for KnownValues<'_> {
    fn resolve(&self, traversal: &Traversal) -> Result<Resolved, Diagnostic> {
        let known = self.find(traversal);
        let value = known.and_then(|(_, it)| json::decode(&it.value.to_string()).ok());
        let value = value.ok_or_else(|| Diagnostic::error("the value is not known"))?;
        Ok(Resolved { value, consumed: 1 })
    }
}

/// Reads the variable files that Terraform loads automatically. Later files take precedence.
fn given(dir: &Path, notes: &mut Vec<String>) -> BTreeMap<String, Json> {
    let entries = fs::read_dir(dir).into_iter().flatten().flatten();
    let names = entries.filter_map(|entry| entry.file_name().into_string().ok());
    let mut names: Vec<String> = names
        .filter(|name| name.ends_with(".auto.tfvars") || name.ends_with(".auto.tfvars.json"))
        .collect();
    names.sort();
    let standard = ["terraform.tfvars", "terraform.tfvars.json"].map(str::to_owned);
    let mut given = BTreeMap::new();
    let paths = standard.into_iter().chain(names).map(|name| dir.join(name));
    for path in paths.filter(|path| path.exists()) {
        match read_tfvars(&path) {
            Ok(values) => given.extend(values),
            Err(reason) => notes.push(skipped_file_note(&path, &reason)),
        }
    }
    given
}

fn read_tfvars(path: &Path) -> Result<Map<String, Json>, String> {
    let text = read_text(path)?;
    if path.extension().is_some_and(|it| it == "json") {
        return serde_json::from_str(&text).map_err(|error| error.to_string());
    }
    let values = outline::read(&text)?.arguments.into_iter();
    Ok(values
        .filter_map(|(name, it)| Some((name, literal(&it)?)))
        .collect())
}
