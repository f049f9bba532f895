//! Writes the report of `validate -json`.

use std::io::{self, Write};

use anneal_tf_syntax::{Diagnostic, Position, Span};
use serde_json::{Value, json};

const FORMAT_VERSION: &str = "1.0";

/// Maximum number of source bytes that a diagnostic quotes on each side of the error's position. A
/// generated `.tf.json` file is often a single huge line, which every diagnostic would otherwise
/// quote in full.
const MAX_SNIPPET_BYTES: usize = 2048;

/// Writes whether a configuration is valid, with its errors and warnings.
pub fn write_validation(out: &mut dyn Write, diagnostics: &[Diagnostic]) -> io::Result<()> {
    let errors = diagnostics.iter().filter(|it| it.is_error()).count();
    let report = json!({
        "format_version": FORMAT_VERSION,
        "valid": errors == 0,
        "error_count": errors,
        "warning_count": diagnostics.len() - errors,
        "diagnostics": diagnostics.iter().map(diagnostic).collect::<Vec<_>>(),
    });
    out.write_all(format!("{report:#}\n").as_bytes())
}

/// Converts a diagnostic to the form that `validate -json` and `plan -json` share.
pub fn diagnostic(diagnostic: &Diagnostic) -> Value {
    let mut json = json!({
        "severity": diagnostic.severity.as_str(),
        "summary": diagnostic.summary,
        "detail": diagnostic.detail,
    });
    if let Some(address) = diagnostic.context() {
        json["address"] = address.into();
    }
    if let Some(span) = &diagnostic.span {
        json["range"] = json!({
            "filename": span.source().name(),
            "start": position(span.start()),
            "end": position(span.end()),
        });
        json["snippet"] = snippet(span);
    }
    json
}

fn position(Position { line, column, byte }: Position) -> Value {
    json!({ "line": line, "column": column, "byte": byte })
}

/// Builds the `snippet` object of a JSON diagnostic: the source lines that contain `span`, and the
/// byte offsets of the text to highlight.
fn snippet(span: &Span) -> Value {
    let (text, range) = (span.source().text(), span.range());
    let earliest = text.ceil_char_boundary(range.start.saturating_sub(MAX_SNIPPET_BYTES));
    let latest = text.floor_char_boundary(range.start + MAX_SNIPPET_BYTES);
    let highlight_end = range.end.min(latest);
    let start = earliest
        + text[earliest..range.start]
            .rfind('\n')
            .map_or(0, |at| at + 1);
    let after = &text[highlight_end..latest];
    let end = highlight_end + after.find(['\r', '\n']).unwrap_or(after.len());
    json!({
        "context": null,
        "code": text[start..end],
        "start_line": span.start().line,
        "highlight_start_offset": range.start - start,
        "highlight_end_offset": highlight_end - start,
        "values": [],
    })
}
