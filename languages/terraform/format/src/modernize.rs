//! Replaces the spellings of Terraform 0.11: bare labels, quoted types and `"${value}"`.

use std::ops::Range;

use anneal_tf_syntax::{Block, Body, quote};

use crate::token::{Kind, Token, scan};

/// The new text of a byte range of the source.
type Replacement = (Range<usize>, String);

#[derive(Clone, Copy, PartialEq)]
enum Place {
    File,
    /// The body of a top-level `variable` block, where `type` is not a value.
    Variable,
    Other,
}

/// Returns `source`, which `body` was parsed from, with the current spellings.
pub(crate) fn modernize(source: &str, body: &Body) -> String {
    let mut replacements = Vec::new();
    collect(body, Place::File, &mut replacements);
    replacements.sort_by_key(|(range, _)| range.start);

    let (mut result, mut copied) = (String::with_capacity(source.len()), 0);
    for (range, text) in replacements {
        result.push_str(&source[copied..range.start]);
        result.push_str(&text);
        copied = range.end;
    }
    result + &source[copied..]
}

fn collect(body: &Body, place: Place, replacements: &mut Vec<Replacement>) {
    // Without a schema, a body in the native syntax has no errors to report.
    let content = body.content(|_| None, &mut Vec::new());
    for attribute in &content.attributes {
        let span = attribute.expr.span();
        let text = if place == Place::Variable && attribute.name.as_str() == "type" {
            current_type(span.text()).map(str::to_owned)
        } else {
            sole_interpolation(span.text())
        };
        replacements.extend(text.map(|text| (span.range(), text)));
    }
    for block in &content.blocks {
        replacements.push(quoted_labels(block));
        let is_variable = place == Place::File && block.kind.as_str() == "variable";
        let inner = if is_variable {
            Place::Variable
        } else {
            Place::Other
        };
        collect(&block.body, inner, replacements);
    }
}

fn quoted_labels(block: &Block) -> Replacement {
    let labels = block.labels.iter().map(|label| quote(label.as_str()));
    let range = block.kind.span.range().end..block.span.range().end;
    (range, labels.collect())
}

fn current_type(written: &str) -> Option<&'static str> {
    Some(match written {
        "list" => "list(any)",
        "map" => "map(any)",
        "set" => "set(any)",
        // Terraform 0.11 converted the elements of collections to strings.
        "\"list\"" => "list(string)",
        "\"map\"" => "map(string)",
        "\"string\"" => "string",
        _ => return None,
    })
}

/// Returns the expression within a string that consists of a single interpolation.
fn sole_interpolation(expression: &str) -> Option<String> {
    if !expression.starts_with("\"${") {
        return None;
    }
    let tokens = scan(expression);
    let [_, _, inner @ .., close, end] = tokens.as_slice() else {
        return None;
    };
    if !close.delimits_sequence || end.kind != Kind::TemplateEnd || has_own_sequence(inner) {
        return None;
    }
    let is_code = |token: &Token<'_>| token.kind != Kind::LineBreak;
    let inner = &inner[inner.iter().position(is_code)?..=inner.iter().rposition(is_code)?];
    let (first, last) = (inner.first()?, inner.last()?);
    let text = &expression[first.start..last.end()];
    // Outside of the string, a line break could end the argument.
    if inner.iter().all(is_code) || (first.is("(") && last.is(")")) {
        Some(text.to_owned())
    } else {
        Some(format!("({text})"))
    }
}

/// Returns whether a sequence starts or ends in `tokens`, other than within a nested string.
fn has_own_sequence(tokens: &[Token<'_>]) -> bool {
    let mut strings = 0_usize;
    tokens.iter().any(|token| {
        match token.kind {
            Kind::StringStart => strings += 1,
            Kind::TemplateEnd if token.text == "\"" => strings = strings.saturating_sub(1),
            _ => {}
        }
        token.delimits_sequence && strings == 0
    })
}
