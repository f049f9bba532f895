//! Lists the supported template versions and functions, and converts documents to JSON for clients
//! that do not read YAML.

use crate::eval::function::Function;
use anneal_definition::problem::Collector;
use anneal_definition::{Limits, budget};
use serde_json::Value as Json;

use crate::compile::condition;
use crate::head;
use crate::legacy::{self, translate_legacy};
use crate::literal::{Reporter, json};
use crate::tree::{NodeRef, Tree};

/// Returns the supported HOT versions, oldest first.
pub fn versions() -> &'static [&'static str] {
    head::VERSIONS
}

/// Returns the names of the HOT functions, excluding those of legacy formats.
pub fn functions() -> impl Iterator<Item = &'static str> {
    Function::names().filter(|name| !name.contains(':'))
}

/// Returns the functions that are available only in conditions.
pub fn condition_functions() -> impl Iterator<Item = &'static str> {
    let all = condition::FUNCTIONS.iter().copied();
    all.filter(|name| functions().all(|function| function != *name))
}

/// Returns the supported legacy format versions, each paired with the top-level key that declares
/// it.
pub fn legacy_versions() -> &'static [(&'static str, &'static str)] {
    &legacy::VERSIONS
}

/// Returns the functions of the legacy formats.
pub fn legacy_functions() -> &'static [&'static str] {
    legacy::FUNCTIONS
}

/// Converts a template in any supported format to current HOT, as JSON.
///
/// # Errors
///
/// Returns a message with the source position if the template cannot be parsed.
pub fn to_hot_json(text: &str, limits: &Limits) -> Result<Json, String> {
    charged_json(translated(text, limits)?.root())
}

/// Returns the `parameters` section of a template in any supported format, or null if there is
/// none.
///
/// # Errors
///
/// Returns an error if the template cannot be parsed.
pub(crate) fn declared_parameters(text: &str, limits: &Limits) -> Result<Json, String> {
    budget::metered(limits, || {
        budget::credit(text.len() as u64);
        let tree = translated(text, limits)?;
        let section = tree.root().get("parameters");
        section.map_or(Ok(Json::Null), charged_json)
    })
}

fn translated(text: &str, limits: &Limits) -> Result<Tree, String> {
    let tree = read(text, limits)?;
    let mut collector = Collector::new(limits.problems);
    let source = collector.source("template");
    let mut reporter = Reporter {
        collector: &mut collector,
        source,
    };
    let translated = budget::metered(limits, || translate_legacy(tree, limits, &mut reporter));
    translated.ok_or_else(|| {
        collector.finish().map_or_else(
            |problems| problems.to_string(),
            |_| "failed to parse the template".to_owned(),
        )
    })
}

/// Converts a node to JSON. The memory stays charged to the caller's budget until the request ends.
fn charged_json(node: NodeRef<'_>) -> Result<Json, String> {
    budget::retain(node.footprint())?;
    Ok(json(node))
}

/// Converts a template or environment to JSON without validating its contents.
///
/// # Errors
///
/// Returns a message with the source position if the document cannot be parsed.
pub fn document(text: &str, limits: &Limits) -> Result<Json, String> {
    charged_json(read(text, limits)?.root())
}

fn read(text: &str, limits: &Limits) -> Result<Tree, String> {
    Tree::read(text, limits).map_err(|error| {
        let position = error.position;
        format!(
            "line {}, column {}: {}",
            position.line, position.column, error.message
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn converts_yaml_and_legacy_templates_to_json() {
        let text =
            "heat_template_version: 2021-04-16\nparameters:\n  a: {default: 0644, hidden: yes}\n";
        let expected = serde_json::json!({
            "heat_template_version": "2021-04-16",
            "parameters": { "a": { "default": 420, "hidden": true } },
        });
        let limits = Limits::default();
        assert_eq!(document(text, &limits), Ok(expected));
        let older = "HeatTemplateFormatVersion: '2012-12-12'\nParameters: {a: {Type: Number, Default: 1}}\n";
        let expected = serde_json::json!({
            "heat_template_version": "2021-04-16",
            "parameters": { "a": { "type": "number", "default": 1 } },
        });
        assert_eq!(to_hot_json(older, &limits), Ok(expected));
        let broken = document("a: [", &limits).expect_err("the list is not closed");
        assert!(broken.starts_with("line "), "{broken}");
    }
}
