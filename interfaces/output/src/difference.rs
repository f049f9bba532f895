//! Renders compact diffs of old and new property values.
//!
//! Values arrive as JSON text with secrets already masked.

use anneal_client::v1;
use serde_json::{Map, Value};

use super::text::{MASK, cell, printable};

/// Maximum number of characters shown for a value. Longer values are cut to the part that differs.
const MAX_VALUE_CHARS: usize = 60;
/// Characters of context shown before the first difference.
const CONTEXT_CHARS: usize = 20;
/// Maximum number of removed lines shown for a multi-line string. The same limit applies to added
/// lines.
const MAX_DIFF_LINES: usize = 8;
/// Maximum number of lines that are compared one by one, not counting the common leading and
/// trailing lines. Above this limit, all remaining lines are reported as changed.
const MAX_COMPARED_LINES: usize = 400;
/// Maximum depth to which nested maps are compared by key.
const MAX_DEPTH: usize = 8;
/// Maximum length of a line that shows both an old and a new value. With the indentation of a plan,
/// such a line fits in 80 columns.
const MAX_LINE_CHARS: usize = 74;
/// Placeholder for a value that is not known until the plan is applied.
const UNKNOWN: &str = "(known after apply)";

/// Formats a planned property change, with a line for each difference.
pub(super) fn of_change(change: &v1::PropertyChange) -> Vec<String> {
    let name = cell(&change.property);
    let mut lines = Vec::new();
    if change.hidden && change.before == change.after && !change.unknown {
        lines.push(format!("{name}: a hidden value differs"));
    } else {
        let (before, after) = (side(&change.before), planned_side(change));
        compare(&mut lines, &name, &before, &after, MAX_DEPTH);
    }
    if change.forces_replacement {
        let remark = if change.unknown {
            "(may force replacement)"
        } else {
            "(forces replacement)"
        };
        match lines.first_mut() {
            Some(line) if line.chars().count() + 2 + remark.len() <= MAX_LINE_CHARS => {
                line.push_str(&format!("  {remark}"));
            }
            _ => lines.push(format!("  {remark}")),
        }
    }
    lines
}

/// Formats a property of a resource that will be created.
pub(super) fn of_new_value(change: &v1::PropertyChange) -> Vec<String> {
    let mut lines = Vec::new();
    let name = cell(&change.property);
    describe(&mut lines, &name, &planned_side(change), MAX_DEPTH);
    lines
}

fn describe(lines: &mut Vec<String>, name: &str, value: &Side, depth: usize) {
    match (value.map(), value.text()) {
        // Omit null properties, because null means that the property is not set.
        _ if matches!(value, Side::Value(Value::Null)) => {}
        (Some(map), _) if depth > 0 && !map.is_empty() => {
            for (key, value) in map {
                let name = format!("{name}.{}", cell(key));
                describe(lines, &name, &Side::Value(value.clone()), depth - 1);
            }
        }
        (_, Some(text)) if text.contains('\n') => {
            lines.push(format!("{name}:"));
            lines.extend(format_line_diff("", text));
        }
        _ => {
            let value = value.abbreviated();
            if name.chars().count() + 2 + value.chars().count() <= MAX_LINE_CHARS {
                lines.push(format!("{name}: {value}"))
            } else {
                lines.extend([format!("{name}:"), format!("  + {value}")])
            }
        }
    }
}

/// Returns the new value of a property, with a placeholder for each unknown part. Unknown parts are
/// transmitted as null.
fn planned_side(change: &v1::PropertyChange) -> Side {
    match side(&change.after) {
        known if !change.unknown => known,
        // Replace only the unknown parts of the value. Older members send no `unknown_paths`, in
        // which case the next arm shows the whole value as unknown.
        Side::Value(mut value) if !change.unknown_paths.is_empty() => {
            for path in &change.unknown_paths {
                if let Some(part) = value.pointer_mut(path) {
                    *part = UNKNOWN.into();
                }
            }
            Side::Value(value)
        }
        _ => Side::Value(UNKNOWN.into()),
    }
}

/// The old or new value in a comparison.
enum Side {
    None,
    Value(Value),
    /// A value that was truncated in transit and is no longer valid JSON.
    Truncated(String),
}

fn side(json: &str) -> Side {
    if json.is_empty() {
        return Side::None;
    }
    match serde_json::from_str(json) {
        Ok(value) => Side::Value(value),
        Err(_) => Side::Truncated(json.into()),
    }
}

impl Side {
    fn text(&self) -> Option<&str> {
        match self {
            Self::Value(Value::String(text)) if text != MASK => Some(text),
            _ => None,
        }
    }

    fn map(&self) -> Option<&Map<String, Value>> {
        match self {
            Self::Value(Value::Object(map)) => Some(map),
            _ => None,
        }
    }

    /// Formats the value on a single line. Strings are unquoted unless that would be ambiguous.
    fn line(&self) -> String {
        match self {
            Self::None => "not set".into(),
            Self::Value(Value::String(text)) if is_plain(text) => text.clone(),
            Self::Value(value) => value.to_string(),
            Self::Truncated(text) => text.clone(),
        }
    }

    fn abbreviated(&self) -> String {
        shorten(&self.line(), 0)
    }
}

fn is_plain(text: &str) -> bool {
    let is_other = || serde_json::from_str::<Value>(text).is_ok();
    !text.is_empty() && text.trim() == text && !text.contains('\n') && !is_other()
}

fn compare(lines: &mut Vec<String>, name: &str, before: &Side, after: &Side, depth: usize) {
    if let (Some(old), Some(new), 1..) = (before.map(), after.map(), depth) {
        let added = new.keys().filter(|key| !old.contains_key(*key));
        for key in old.keys().chain(added) {
            let (old, new) = (old.get(key), new.get(key));
            if old != new {
                let side = |value: Option<&Value>| value.cloned().map_or(Side::None, Side::Value);
                let name = format!("{name}.{}", cell(key));
                compare(lines, &name, &side(old), &side(new), depth - 1);
            }
        }
        return;
    }
    match (before.text(), after.text()) {
        (Some(old), Some(new)) if old.contains('\n') || new.contains('\n') => {
            lines.push(format!("{name}:"));
            lines.extend(format_line_diff(old, new));
        }
        _ => {
            let (old, new) = (before.line(), after.line());
            let same = old.chars().zip(new.chars()).take_while(|(a, b)| a == b);
            let same = same.count();
            let (old, new) = (shorten(&old, same), shorten(&new, same));
            let line = format!("{name}: {old} → {new}");
            if line.chars().count() <= MAX_LINE_CHARS {
                lines.push(line)
            } else {
                lines.extend([
                    format!("{name}:"),
                    format!("  - {old}"),
                    format!("  + {new}"),
                ])
            }
        }
    }
}

/// Truncates a long value so that the changed part stays visible. `same` is the number of leading
/// characters that the old and new values share, and the excerpt starts shortly before that
/// position.
fn shorten(line: &str, same: usize) -> String {
    let characters = line.chars().count();
    if characters <= MAX_VALUE_CHARS {
        return cell(line);
    }
    let skipped = same.min(characters).saturating_sub(CONTEXT_CHARS);
    let mut shown: String = line.chars().skip(skipped).take(MAX_VALUE_CHARS).collect();
    if skipped > 0 {
        shown.insert(0, '…');
    }
    if characters > skipped + MAX_VALUE_CHARS {
        shown.push('…');
    }
    cell(&shown)
}

/// Formats the removed and added lines of a multi-line string.
fn format_line_diff(before: &str, after: &str) -> Vec<String> {
    let (old, new): (Vec<&str>, Vec<&str>) = (before.lines().collect(), after.lines().collect());
    let (removed, added) = diff_lines(&old, &new);
    if removed.is_empty() && added.is_empty() {
        return vec!["  only line endings differ".into()];
    }
    let mut lines = Vec::new();
    for (sign, changed) in [('-', removed), ('+', added)] {
        let shown = changed.iter().take(MAX_DIFF_LINES);
        lines.extend(shown.map(|line| format!("  {sign} {}", cell(line)).trim_end().to_owned()));
        if changed.len() > MAX_DIFF_LINES {
            let more = changed.len() - MAX_DIFF_LINES;
            lines.push(format!("  {sign} … and {more} more lines"));
        }
    }
    lines
}

/// Returns the removed lines and the added lines, each in their original order.
fn diff_lines<'t>(mut old: &[&'t str], mut new: &[&'t str]) -> (Vec<&'t str>, Vec<&'t str>) {
    while let ([first, old_rest @ ..], [same, new_rest @ ..]) = (old, new)
        && first == same
    {
        (old, new) = (old_rest, new_rest);
    }
    while let ([old_rest @ .., last], [new_rest @ .., same]) = (old, new)
        && last == same
    {
        (old, new) = (old_rest, new_rest);
    }
    if old.len() > MAX_COMPARED_LINES || new.len() > MAX_COMPARED_LINES {
        return (old.to_vec(), new.to_vec());
    }
    // `common[i][j]` is the length of the longest common subsequence of `old[i..]` and `new[j..]`.
    let mut common = vec![vec![0_u16; new.len() + 1]; old.len() + 1];
    for (i, line) in old.iter().enumerate().rev() {
        for (j, other) in new.iter().enumerate().rev() {
            common[i][j] = if line == other {
                common[i + 1][j + 1] + 1
            } else {
                common[i + 1][j].max(common[i][j + 1])
            };
        }
    }
    let (mut removed, mut added, mut i, mut j) = (Vec::new(), Vec::new(), 0, 0);
    while i < old.len() || j < new.len() {
        if i < old.len() && j < new.len() && old[i] == new[j] {
            (i, j) = (i + 1, j + 1);
        } else if j == new.len() || (i < old.len() && common[i + 1][j] >= common[i][j + 1]) {
            removed.push(old[i]);
            i += 1;
        } else {
            added.push(new[j]);
            j += 1;
        }
    }
    (removed, added)
}

/// Formats the difference between a property's actual and declared value.
pub(super) fn of_drift(difference: &v1::PropertyDifference) -> Vec<String> {
    let name = difference.path.trim_start_matches('/').replace('/', ".");
    let name = printable(&name);
    let is_hidden = |json: &str| json.trim_matches('"').chars().all(|c| c == '*');
    let (found, desired) = (&difference.found, &difference.desired);
    if !found.is_empty() && is_hidden(found) && is_hidden(desired) {
        return vec![format!("{name}: a hidden value differs")];
    }
    let (actual, expected) = (side(found), side(desired));
    match (actual.text(), expected.text()) {
        (Some(old), Some(new)) if old.contains('\n') || new.contains('\n') => {
            let mut lines = vec![format!("{name}: (- actual, + expected)")];
            lines.extend(format_line_diff(old, new));
            lines
        }
        _ => vec![format!(
            "{name}: is {}, expected {}",
            actual.abbreviated(),
            expected.abbreviated()
        )],
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn change(before: &str, after: &str) -> v1::PropertyChange {
        v1::PropertyChange {
            property: "p".into(),
            before: before.into(),
            after: after.into(),
            ..Default::default()
        }
    }

    fn shown(before: &str, after: &str) -> String {
        of_change(&change(before, after)).join("\n")
    }

    #[test]
    fn change_shows_old_and_new_value() {
        assert_eq!(shown("80", "8080"), "p: 80 → 8080");
        assert_eq!(shown("\"port = 80\"", "\"b\""), "p: port = 80 → b");
        assert_eq!(shown("80", "\"80\""), "p: 80 → \"80\"", "the types differ");
        assert_eq!(shown("", "\"\""), "p: not set → \"\"");
        assert_eq!(shown("true", ""), "p: true → not set");
    }

    #[test]
    fn map_diff_shows_only_changed_entries() {
        let before = r#"{"A": 1, "B": {"x": 1, "y": 2}, "gone": "g"}"#;
        let after = r#"{"A": 1, "B": {"x": 1, "y": 3}, "new": [1]}"#;
        assert_eq!(
            shown(before, after),
            "p.B.y: 2 → 3\np.gone: g → not set\np.new: not set → [1]"
        );
    }

    #[test]
    fn hidden_and_unknown_values_are_labelled() {
        let hidden = v1::PropertyChange {
            hidden: true,
            ..change("\"******\"", "\"******\"")
        };
        assert_eq!(of_change(&hidden), ["p: a hidden value differs"]);
        let later = v1::PropertyChange {
            unknown: true,
            ..change("\"a\"", "")
        };
        assert_eq!(of_change(&later), ["p: a → (known after apply)"]);
        let partly = v1::PropertyChange {
            unknown: true,
            unknown_paths: vec!["/id".into()],
            ..change(r#"{"id":"a"}"#, r#"{"id":null}"#)
        };
        assert_eq!(of_change(&partly), ["p.id: a → (known after apply)"]);
    }

    #[test]
    fn long_value_is_cut_around_the_difference() {
        let long = |end: &str| format!("\"{}{end}\"", "x".repeat(500));
        let shown = shown(&long("80"), &long("8080"));
        assert!(shown.contains("x80 → …"), "{shown}");
        assert!(shown.ends_with("x8080"), "{shown}");
        assert!(shown.chars().count() < 150, "{shown}");
    }

    #[test]
    fn multi_line_diff_shows_only_changed_lines() {
        let text = |port: u32, user: &str| {
            let many: String = (0..200).map(|n| format!("line {n}\n")).collect();
            Value::from(format!("port = {port}\n{many}user = {user}\n")).to_string()
        };
        assert_eq!(
            shown(&text(80, "a"), &text(81, "b")),
            "p:\n  - port = 80\n  - user = a\n  + port = 81\n  + user = b"
        );
        let all = |word: &str| Value::from(format!("{word}\n").repeat(1000)).to_string();
        assert_eq!(
            shown(&all("a"), &all("b")).lines().count(),
            2 * MAX_DIFF_LINES + 3
        );
        assert!(shown("\"a\\nb\\n\"", "\"a\\nb\"").contains("line endings"));
    }

    #[test]
    fn drift_output_omits_hidden_values() {
        let drift = |found: &str, desired: &str| {
            let difference = v1::PropertyDifference {
                path: "/content".into(),
                desired: desired.into(),
                found: found.into(),
            };
            of_drift(&difference).join("\n")
        };
        assert_eq!(drift("\"a\"", "\"b\""), "content: is a, expected b");
        assert_eq!(
            drift("\"***\"", "\"***\""),
            "content: a hidden value differs"
        );
        assert!(drift("\"a\\nc\"", "\"b\\nc\"").ends_with("  - a\n  + b"));
        assert!(drift("\"cut off…", "\"b\"").contains("\"cut off…"));
    }
}
