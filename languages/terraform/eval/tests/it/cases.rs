//! Evaluates generated test expressions, and formats the results as
//! `tests/compare/hcl/expressions/oracle.py` does, so that they can be compared with OpenTofu's.

use std::collections::BTreeMap;

use anneal_tf_eval::{
    Memo, Resolved, Scope, evaluate_constant, evaluate_for_console, type_constraint,
};
use anneal_tf_syntax::{Diagnostic, Source, Traversal, parse_expression, parse_native};
use anneal_tf_value::{Marks, Value};

const PLACEHOLDERS: [(&str, &str); 3] = [
    ("(known after apply)", "<?>"),
    ("(sensitive value)", "<S>"),
    ("(ephemeral value)", "<E>"),
];

/// The variables of `operands.tf`.
pub(crate) struct Operands(BTreeMap<String, Value>, Memo);

impl Scope for Operands {
    fn resolve(&self, traversal: &Traversal) -> Result<Resolved, Diagnostic> {
        let name = traversal
            .attr(0)
            .filter(|_| traversal.root.as_str() == "var");
        let value = name.and_then(|name| self.0.get(name)).cloned();
        let value = value.ok_or_else(|| Diagnostic::error(format!("undeclared: {traversal}")))?;
        Ok(Resolved { value, consumed: 1 })
    }

    fn memo(&self) -> Option<&Memo> {
        Some(&self.1)
    }
}

impl Operands {
    pub(crate) fn load() -> Self {
        let source = Source::new("operands.tf", include_str!("../data/operands.tf"));
        let (body, mut errors) = parse_native(&source);
        let mut variables = BTreeMap::new();
        for block in body.content(|_| Some(1), &mut errors).blocks {
            let attributes = block.body.content(|_| None, &mut errors).attributes;
            let find = |name: &str| attributes.iter().find(|item| item.name.as_str() == name);
            let constraint = find("type").map(|item| type_constraint(&item.expr).unwrap());
            let default = find("default").map(|item| evaluate_constant(&item.expr).unwrap());
            let value = match (constraint, default) {
                (Some(constraint), Some(default)) => constraint.apply(&default).unwrap(),
                (Some(constraint), None) => Value::unknown(constraint.ty().clone()),
                (None, default) => default.unwrap(),
            };
            let marks = Marks::new(find("sensitive").is_some(), find("ephemeral").is_some());
            variables.insert(block.labels[0].to_string(), value.with_marks(marks));
        }
        assert_eq!(errors, []);
        Self(variables, Memo::default())
    }

    /// Evaluates `expression`, and returns `VALUE | TYPE` in console notation.
    ///
    /// If the console hides part of the value, such as a secret, returns `VALUE | TYPE | PROBE`.
    /// `PROBE` is the result of inspecting the value with the HCL expression in `data/probe.txt`.
    pub(crate) fn describe(&self, expression: &str) -> String {
        let Some(value) = self.console(expression) else {
            return "error".to_owned();
        };
        let mut inputs = vec![format!("type({expression})")];
        if PLACEHOLDERS.iter().any(|(_, short)| value.contains(short)) {
            inputs.push(include_str!("../data/probe.txt").replace("EXPRESSION", expression));
        }
        inputs.iter().fold(value, |answer, input| {
            answer + " | " + self.console(input).as_deref().unwrap_or("error")
        })
    }

    fn console(&self, input: &str) -> Option<String> {
        let expr = parse_expression(&Source::new("case", input)).ok()?;
        let mut text = evaluate_for_console(&expr, self).ok()?;
        for (placeholder, short) in PLACEHOLDERS {
            text = text.replace(placeholder, short);
        }
        let lines = text.split('\n').map(|line| line.trim_start_matches(' '));
        Some(lines.collect::<Vec<_>>().join(" "))
    }
}
