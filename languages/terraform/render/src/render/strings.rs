//! Prints diffs of JSON strings field by field, and of multi-line strings line by line.

use anneal_diff::Line;
use anneal_tf_value::Value;

use super::diff::Diff;
use super::printer::{Printer, Symbol};
use super::values::{self, Label};
use crate::embedded_json::decode_json;

/// Unchanged lines to show on each side of a changed line.
const CONTEXT_LINES: usize = 3;

fn has_lines(text: &str) -> bool {
    text.trim_end_matches('\n').contains('\n')
}

/// Returns `true` if `text` has several lines or contains a JSON document. When such a string is
/// added or removed, [`structured`] prints it on several lines.
pub(super) fn is_structured(text: &str) -> bool {
    has_lines(text) || decode_json(text).is_some()
}

/// Prints a detailed diff of a string: as a JSON diff if the old and new values are both JSON, or
/// line by line if either has several lines. Returns `false` if neither form applies.
pub(super) fn structured(printer: &mut Printer, label: &Label, diff: &Diff<'_>) -> bool {
    if !diff.sides().all(|value| value.as_str().is_some()) {
        return false;
    }
    let texts = [diff.before, diff.after].map(|side| side.and_then(Value::as_str));
    let [before, after] = texts.map(|text| text.and_then(decode_json));
    let mut decoded = Diff::new(before.as_ref(), after.as_ref());
    decoded.in_json = true;
    let mut notes = diff.notes(false);
    if decoded.sides().count() == diff.sides().count()
        && (decoded.is_mapping() || decoded.is_sequence())
    {
        if decoded.symbol() != diff.symbol() {
            notes.push("only the JSON formatting will change");
        }
        values::collection(
            printer,
            &label.around("jsonencode(", ")"),
            &decoded,
            diff.symbol(),
            &notes,
        );
    } else if texts.into_iter().flatten().any(has_lines) {
        printer.annotated(diff.symbol(), &format!("{}<<-EOT", label.prefix), &notes);
        printer.nested(&format!("EOT{}", label.suffix), |printer| {
            lines(printer, texts)
        });
    } else {
        return false;
    }
    true
}

fn lines(printer: &mut Printer, texts: [Option<&str>; 2]) {
    let is_update = texts[0]
        .zip(texts[1])
        .is_some_and(|(before, after)| before != after);
    let line = |line| match line {
        Line::Removed(text) if is_update => (Symbol::REMOVED, text),
        Line::Added(text) if is_update => (Symbol::ADDED, text),
        Line::Unchanged(text) | Line::Removed(text) | Line::Added(text) => {
            (Symbol::UNCHANGED, text)
        }
    };
    let lines = Vec::from_iter(anneal_diff::lines(texts[0], texts[1]).into_iter().map(line));
    let changed: Vec<_> = lines
        .iter()
        .map(|(symbol, _)| !is_update || *symbol != Symbol::UNCHANGED)
        .collect();
    printer.with_context(&changed, CONTEXT_LINES, "line", |printer, index| {
        let (symbol, text) = lines[index];
        printer.line(symbol, &printer.secrets.mask(text))
    });
}
