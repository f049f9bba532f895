//! Recursive-descent parsers that read the text directly, without a separate tokenizer.

mod access;
mod collection;
mod cursor;
mod directive;
mod expression;
mod json;
mod structure;
mod template;

use self::cursor::{Parsed, Parser, leading_name};
use crate::{
    body::Body,
    diagnostic::{Diagnostic, Diagnostics},
    expr::{Expr, ExprKind, Traversal},
    limits::{MAX_ERRORS, MAX_SOURCE_BYTES},
    source::{Source, Span},
};

/// Parses a file in the native syntax. After errors, the body holds the items that were valid.
pub fn parse_native(source: &Source) -> (Body, Diagnostics) {
    parse_body(source, |parser, errors| Ok(parser.file(errors)))
}

/// Parses a file in the JSON syntax. After a syntax error, the body is empty.
pub fn parse_json(source: &Source) -> (Body, Diagnostics) {
    parse_body(source, |parser, errors| {
        Ok(Body::from_json(&parser.json_document()?, errors))
    })
}

/// Parses a source that holds a single native expression. Newlines are ignored.
pub fn parse_expression(source: &Source) -> Result<Expr, Diagnostics> {
    let parsed = parser_for(source).and_then(whole_expression);
    parsed.map_err(|error| vec![*error])
}

/// Parses the whole source as a string template, as `templatefile` does. The text is not enclosed
/// in quotes.
pub fn parse_template(source: &Source) -> Result<Expr, Diagnostics> {
    let parsed = parser_for(source).and_then(|mut parser| {
        let kind = parser.bare_template()?;
        parser.node(0, kind)
    });
    parsed.map_err(|error| vec![*error])
}

/// Parses a source that holds a static traversal, such as the address given to `-target`.
pub fn parse_traversal(source: &Source) -> Result<Traversal, Diagnostics> {
    let expr = parse_expression(source)?;
    match expr.kind() {
        ExprKind::Traversal(traversal) => Ok(traversal.clone()),
        _ => Err(
            Diagnostic::error("expected an address such as `aws_instance.web`")
                .with_detail("Use only names and literal indexes, as in `module.a[\"x\"].b.c[0]`.")
                .at(expr.span())
                .into(),
        ),
    }
}

/// Returns whether `text` is a valid name in the native syntax.
pub fn is_identifier(text: &str) -> bool {
    !text.is_empty() && leading_name(text) == text
}

/// Parses the decoded `text` of the JSON string at `span` as a native expression.
pub(crate) fn embedded_expression(text: &str, span: &Span) -> Result<Expr, Diagnostic> {
    whole_expression(Parser::embedded(text, span, 0)).map_err(|error| *error)
}

fn whole_expression(mut parser: Parser<'_>) -> Parsed<Expr> {
    parser.multiline = true;
    let expr = parser.expression()?;
    if !parser.peek().is_empty() {
        return Err(parser.expected("expected the end of the expression"));
    }
    Ok(expr)
}

fn parse_body(
    source: &Source,
    parse: impl FnOnce(&mut Parser<'_>, &mut Diagnostics) -> Parsed<Body>,
) -> (Body, Diagnostics) {
    let mut errors = Vec::new();
    let parsed = parser_for(source).and_then(|mut parser| parse(&mut parser, &mut errors));
    let body = parsed.unwrap_or_else(|error| {
        errors.push(*error);
        Body::empty(source.span(0..0))
    });
    errors.truncate(MAX_ERRORS);
    (body, errors)
}

fn parser_for(source: &Source) -> Parsed<Parser<'_>> {
    if source.text().len() > MAX_SOURCE_BYTES {
        let (name, limit) = (source.name(), MAX_SOURCE_BYTES >> 20);
        let error = Diagnostic::error(format!("{name} is larger than {limit} MiB"));
        return Err(Box::new(error.with_detail("Split the file.")));
    }
    Ok(Parser::new(source))
}
