//! Prints diffs of JSON strings field by field, and of multi-line strings line by line.

use anneal_hcl_value::Value;

use super::align::align;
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
    // A trailing newline would print as an extra empty line. Hide that line only if both the old
    // and the new text have it, so that adding or removing the newline stays visible.
    let terminated = texts.into_iter().flatten().all(|text| text.ends_with('\n'));
    let [before, after] = texts.map(|text| match text {
        Some(text) => text[..text.len() - usize::from(terminated)]
            .split('\n')
            .collect(),
        None => Vec::new(),
    });
    let is_update = texts[0]
        .zip(texts[1])
        .is_some_and(|(before, after)| before != after);
    let line = |pair| match pair {
        (Some(old), None) if is_update => Some((Symbol::REMOVED, before[old])),
        (None, Some(new)) if is_update => Some((Symbol::ADDED, after[new])),
        (Some(old), _) => Some((Symbol::UNCHANGED, before[old])),
        (None, new) => new.map(|new: usize| (Symbol::UNCHANGED, after[new])),
    };
    let lines: Vec<(Symbol, &str)> = align(&before, &after, |_, _| false)
        .into_iter()
        .filter_map(line)
        .collect();
    let changed: Vec<_> = lines
        .iter()
        .map(|(symbol, _)| !is_update || *symbol != Symbol::UNCHANGED)
        .collect();
    printer.with_context(&changed, CONTEXT_LINES, "line", |printer, index| {
        let (symbol, text) = lines[index];
        printer.line(symbol, &printer.secrets.mask(text))
    });
}
