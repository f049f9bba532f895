//! Reads the blocks, arguments and literal values of a `.tf` file without a schema.

use std::collections::BTreeMap;

use anneal_hcl_syntax::{Expr, ExprKind, Source, UnaryOp, parse_expression, parse_native};
use serde_json::Value as Json;

/// The contents of a file or block.
#[derive(Clone, Debug, Default)]
pub(crate) struct Body {
    pub(crate) arguments: BTreeMap<String, Expr>,
    /// Nested blocks, in source order.
    pub(crate) blocks: Vec<Block>,
}

#[derive(Clone, Debug)]
pub(crate) struct Block {
    /// The block type, such as `resource`.
    pub(crate) kind: String,
    pub(crate) labels: Vec<String>,
    pub(crate) body: Body,
}

impl Body {
    /// Returns the source text of an argument's expression.
    pub(crate) fn text(&self, name: &str) -> Option<&str> {
        self.arguments.get(name).map(|expr| expr.span().text())
    }

    fn of(body: &anneal_hcl_syntax::Body) -> Self {
        let content = body.content(|_| None, &mut Vec::new());
        let arguments = content.attributes.into_iter();
        let blocks = content.blocks.iter().map(|block| Block {
            kind: block.kind.to_string(),
            labels: block.labels.iter().map(ToString::to_string).collect(),
            body: Self::of(&block.body),
        });
        Self {
            arguments: arguments
                .map(|item| (item.name.to_string(), item.expr))
                .collect(),
            blocks: blocks.collect(),
        }
    }
}

/// Parses a whole file. An error message includes the line number.
pub(crate) fn read(text: &str) -> Result<Body, String> {
    let (body, errors) = parse_native(&Source::new("the file", text));
    match errors.first() {
        None => Ok(Body::of(&body)),
        Some(error) => {
            let line = error.span.as_ref().map_or(1, |span| span.start().line);
            Err(format!("line {line}: {}", error.summary))
        }
    }
}

/// Parses `text` as an expression, and returns its value if [`literal`] finds a value.
pub(crate) fn parse_literal(text: &str) -> Option<Json> {
    literal(&parse_expression(&Source::new("the value", text)).ok()?)
}

/// Returns the value of an expression that consists only of literals. Heredocs and strings that
/// contain `${` or `%{`, even if escaped, do not count as literals.
pub(crate) fn literal(expr: &Expr) -> Option<Json> {
    match expr.kind() {
        ExprKind::Null => Some(Json::Null),
        ExprKind::Bool(value) => Some((*value).into()),
        ExprKind::Number(_) | ExprKind::Unary(UnaryOp::Negate, _) => {
            serde_json::from_str(expr.span().text()).ok()
        }
        ExprKind::String(text) => {
            let is_template =
                expr.span().text().starts_with("<<") || text.contains("${") || text.contains("%{");
            (!is_template).then(|| Json::from(&**text))
        }
        ExprKind::Tuple(elements) => elements.iter().map(literal).collect(),
        ExprKind::Object(items) => {
            let entries = items.iter().map(|item| {
                let key = match literal(&item.key)? {
                    Json::String(key) => key,
                    Json::Number(key) => key.to_string(),
                    _ => return None,
                };
                Some((key, literal(&item.value)?))
            });
            entries.collect::<Option<_>>().map(Json::Object)
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn only_literal_expressions_have_a_value() {
        for (text, value) in [
            ("\"a\\n\"", json!("a\n")),
            ("-1.5", json!(-1.5)),
            ("true", json!(true)),
            ("[\"a\", 1, ] # x", json!(["a", 1])),
            ("{ a = 1\n \"b\" : [] }", json!({"a": 1, "b": []})),
        ] {
            assert_eq!(parse_literal(text), Some(value), "{text}");
        }
        for text in ["var.a", "\"${var.a}\"", "1 + 1", "f(1)", "[a]", "", "-a"] {
            assert_eq!(parse_literal(text), None, "{text}");
        }
    }

    #[test]
    fn syntax_error_reports_line_number() {
        let error = read("a = 1\nb {").expect_err("the block is not closed");
        assert!(error.starts_with("line 2: "), "{error}");
    }
}
