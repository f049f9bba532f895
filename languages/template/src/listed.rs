//! The language described, for whoever asks what there is; and texts as JSON, for whoever only speaks that.

use anneal_definition::problem::Collector;
use anneal_definition::{Limits, budget};
use serde_json::Value as Json;

use crate::compile::condition;
use crate::function::Function;
use crate::head;
use crate::literal::{Reporter, json};
use crate::older::{self, in_todays_words};
use crate::tree::{NodeRef, Tree};

/// Versions of the language that templates may name, oldest first.
pub fn versions() -> &'static [&'static str] {
    head::VERSIONS
}

/// Functions of the language, without those of older forms.
pub fn functions() -> impl Iterator<Item = &'static str> {
    Function::names().filter(|name| !name.contains(':'))
}

/// Functions that only conditions have.
pub fn condition_functions() -> impl Iterator<Item = &'static str> {
    let all = condition::FUNCTIONS.iter().copied();
    all.filter(|name| functions().all(|function| function != *name))
}

/// Versions of older forms, each with the key that names it.
pub fn older_versions() -> &'static [(&'static str, &'static str)] {
    &older::VERSIONS
}

/// Functions of the older forms.
pub fn older_functions() -> &'static [&'static str] {
    older::FUNCTIONS
}

/// A template as JSON in today's words, whichever form it has.
///
/// # Errors
/// It can't be read; says where.
pub fn today(text: &str, limits: &Limits) -> Result<Json, String> {
    charged_json(translated(text, limits)?.root())
}

/// Returns the `parameters` section of a template in any form, or null if there is none.
///
/// # Errors
/// The template cannot be parsed.
pub fn declared_parameters(text: &str, limits: &Limits) -> Result<Json, String> {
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
    let translated = budget::metered(limits, || in_todays_words(tree, limits, &mut reporter));
    translated.ok_or_else(|| {
        collector.finish().map_or_else(
            |problems| problems.to_string(),
            |_| "it can't be read".to_owned(),
        )
    })
}

/// Converts a node for the caller, whose budget pays for the memory until the request ends.
fn charged_json(node: NodeRef<'_>) -> Result<Json, String> {
    budget::retain(node.footprint())?;
    Ok(json(node))
}

/// A template or environment as JSON, without a look at what it says.
///
/// # Errors
/// It can't be read; says where.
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
    fn a_text_is_read_as_yaml_reads_it() {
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
        assert_eq!(today(older, &limits), Ok(expected));
        let broken = document("a: [", &limits).expect_err("it has no end");
        assert!(broken.starts_with("line "), "{broken}");
    }
}
