//! Renders diffs of old and new property values. Only unchanged parts are omitted: a value that
//! does not fit on a line is split into its parts or printed in full, but never cut.
//!
//! Values arrive as JSON text with secrets already masked.

use anneal_client::v1;
use anneal_diff::Line;
use serde_json::Value;

use super::text::{MASK, one_line, printable};

/// Maximum length of a line that shows both an old and a new value. With the indentation of a plan,
/// such a line fits in 80 columns.
const MAX_LINE_CHARS: usize = 74;
/// Placeholder for a value that is not known until the plan is applied.
const UNKNOWN: &str = "(known after apply)";
/// Placeholder for an absent value.
const NOT_SET: &str = "not set";
/// The mask in the drift that release 0.2.0 and earlier have recorded.
const OLD_MASK: &str = "***";

/// Formats a planned property change, with a line for each difference.
pub(super) fn of_change(change: &v1::PropertyChange) -> Vec<String> {
    let name = one_line(&change.property);
    let (before, after) = (parse(&change.before), planned_value(change));
    let mut lines = Vec::new();
    if before != after {
        compare(&mut lines, &name, before.as_ref(), after.as_ref());
        lines.extend(change.hidden_change_paths.iter().map(|pointer| {
            format!(
                "{name}{}: a hidden value differs",
                one_line(&dotted(pointer))
            )
        }));
    } else if change.hidden || change.after.contains(MASK) {
        lines.push(format!("{name}: a hidden value differs"));
    } else {
        lines.extend(old_and_new(&name, before.as_ref(), after.as_ref()));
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
    if let Some(value) = planned_value(change).filter(|it| !it.is_null()) {
        describe(
            &mut lines,
            &one_line(&change.property),
            &value,
            Part::Initial,
        );
    }
    lines
}

/// Returns the new value of a property, with a placeholder for each unknown part. Unknown parts are
/// transmitted as null.
fn planned_value(change: &v1::PropertyChange) -> Option<Value> {
    match parse(&change.after) {
        known if !change.unknown => known,
        // Replace only the unknown parts of the value. Without `unknown_paths`, the next arm
        // shows the whole value as unknown.
        Some(mut value) if !change.unknown_paths.is_empty() => {
            for path in &change.unknown_paths {
                if let Some(part) = value.pointer_mut(path) {
                    *part = UNKNOWN.into();
                }
            }
            Some(value)
        }
        _ => Some(UNKNOWN.into()),
    }
}

/// Returns `None` for an absent value. A drift report may cut a value, which is then no longer
/// valid JSON and is treated as a string.
fn parse(json: &str) -> Option<Value> {
    (!json.is_empty()).then(|| serde_json::from_str(json).unwrap_or_else(|_| json.into()))
}

/// The reason why a value has no counterpart to be compared with.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Part {
    /// The value belongs to a new resource.
    Initial,
    Added,
    Removed,
}

/// Formats the whole of `value`.
fn describe(lines: &mut Vec<String>, name: &str, value: &Value, part: Part) {
    let (label, sign) = match part {
        Part::Initial => ("", '+'),
        Part::Added => ("(added) ", '+'),
        Part::Removed => ("(removed) ", '-'),
    };
    let line = format!("{name}: {label}{}", inline(Some(value)));
    let is_initial = part == Part::Initial;
    match value {
        Value::Object(map) if !map.is_empty() && (is_initial || !fits(&line)) => {
            // In a new resource, null means that the key is not set.
            for (key, value) in map.iter().filter(|(_, it)| !(is_initial && it.is_null())) {
                describe(lines, &format!("{name}.{}", one_line(key)), value, part);
            }
        }
        Value::Array(items) if !items.is_empty() && !fits(&line) => {
            for (index, item) in items.iter().enumerate() {
                describe(lines, &format!("{name}[{index}]"), item, part);
            }
        }
        Value::String(text) if text.contains('\n') => {
            let text = Some(text.as_str());
            lines.push(format!("{name}:"));
            lines.extend(match part {
                Part::Removed => changed_lines(text, None),
                _ => changed_lines(None, text),
            });
        }
        _ if fits(&line) => lines.push(line),
        _ => lines.extend([
            format!("{name}:"),
            format!("  {sign} {}", inline(Some(value))),
        ]),
    }
}

/// Formats the parts in which two values differ.
fn compare(lines: &mut Vec<String>, name: &str, before: Option<&Value>, after: Option<&Value>) {
    if before == after {
        return;
    }
    if let (Some(Value::Object(old)), Some(Value::Object(new))) = (before, after) {
        for key in anneal_diff::keys(old.keys().chain(new.keys()).map(String::as_str)) {
            let name = format!("{name}.{}", one_line(key));
            compare(lines, &name, old.get(key), new.get(key));
        }
        return;
    }
    if let Some(changed) = text_diff(before, after) {
        lines.push(format!("{name}:"));
        return lines.extend(changed);
    }
    let whole = old_and_new(name, before, after);
    match (before, after) {
        _ if whole.len() == 1 => lines.extend(whole),
        (Some(Value::Array(old)), Some(Value::Array(new))) => compare_lists(lines, name, old, new),
        (None, Some(new)) => describe(lines, name, new, Part::Added),
        (Some(old), None) => describe(lines, name, old, Part::Removed),
        _ => lines.extend(whole),
    }
}

/// Names a removed element by its old position, and any other element by its new position.
fn compare_lists(lines: &mut Vec<String>, name: &str, before: &[Value], after: &[Value]) {
    let at = |index: usize| format!("{name}[{index}]");
    for pair in anneal_diff::elements(before, after, true, Value::to_string) {
        match pair {
            (Some(old), Some(new)) => compare(lines, &at(new), before.get(old), after.get(new)),
            (Some(old), None) => describe(lines, &at(old), &before[old], Part::Removed),
            (None, Some(new)) => describe(lines, &at(new), &after[new], Part::Added),
            (None, None) => {}
        }
    }
}

/// Formats both values in full, on one line if they fit.
fn old_and_new(name: &str, before: Option<&Value>, after: Option<&Value>) -> Vec<String> {
    let (old, new) = (inline(before), inline(after));
    let line = format!("{name}: {old} → {new}");
    if fits(&line) {
        return vec![line];
    }
    vec![
        format!("{name}:"),
        format!("  - {old}"),
        format!("  + {new}"),
    ]
}

fn fits(line: &str) -> bool {
    line.chars().nth(MAX_LINE_CHARS).is_none()
}

/// Formats a value on a single line. Strings are unquoted unless that would be ambiguous.
fn inline(value: Option<&Value>) -> String {
    match value {
        None => NOT_SET.into(),
        Some(Value::String(text)) if is_plain(text) => printable(text).into_owned(),
        Some(value) => printable(&value.to_string()).into_owned(),
    }
}

fn is_plain(text: &str) -> bool {
    let is_other = || text == NOT_SET || serde_json::from_str::<Value>(text).is_ok();
    !text.is_empty() && text.trim() == text && !text.contains(char::is_control) && !is_other()
}

/// Compares two strings line by line. Returns `None` unless either string has several lines.
fn text_diff(before: Option<&Value>, after: Option<&Value>) -> Option<Vec<String>> {
    let (old, new) = (before?.as_str()?, after?.as_str()?);
    if old == new || old == MASK || new == MASK || !(old.contains('\n') || new.contains('\n')) {
        return None;
    }
    if old.lines().eq(new.lines()) {
        return Some(vec!["  only line endings differ".into()]);
    }
    Some(changed_lines(Some(old), Some(new)))
}

/// Formats the removed and added lines of a text. A line that ends in whitespace is quoted, because
/// the whitespace may be the only difference.
fn changed_lines(before: Option<&str>, after: Option<&str>) -> Vec<String> {
    let format = |line| {
        let (sign, text) = match line {
            Line::Unchanged(_) => return None,
            Line::Removed(text) => ('-', text),
            Line::Added(text) => ('+', text),
        };
        Some(match text {
            "" => format!("  {sign}"),
            _ if text.trim_end() == text => format!("  {sign} {}", printable(text)),
            _ => format!("  {sign} {}", inline(Some(&text.into()))),
        })
    };
    let lines = anneal_diff::lines(before, after);
    lines.into_iter().filter_map(format).collect()
}

/// Converts a JSON pointer such as `/a~1b/c` to `.a/b.c`.
fn dotted(pointer: &str) -> String {
    let path = pointer.replace('/', ".");
    path.replace("~1", "/").replace("~0", "~")
}

/// Formats the difference between a property's actual and declared value.
pub(super) fn of_drift(difference: &v1::PropertyDifference) -> Vec<String> {
    let name = dotted(&difference.path);
    let name = printable(name.strip_prefix('.').unwrap_or(&name));
    let is_hidden = |json: &str| parse(json).is_some_and(|it| it == MASK || it == OLD_MASK);
    let (found, desired) = (&difference.found, &difference.desired);
    if is_hidden(found) && is_hidden(desired) {
        return vec![format!("{name}: a hidden value differs")];
    }
    let (actual, expected) = (parse(found), parse(desired));
    let (actual, expected) = (actual.as_ref(), expected.as_ref());
    match text_diff(actual, expected) {
        Some(changed) => [vec![format!("{name}: (- actual, + expected)")], changed].concat(),
        None => vec![format!(
            "{name}: is {}, expected {}",
            inline(actual),
            inline(expected)
        )],
    }
}

#[cfg(test)]
mod tests {
    use anneal_test_support::edits::edited_value;
    use serde_json::json;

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
    fn long_list_shows_each_changed_element() {
        let rule = |port: u32, from: &str| json!({"protocol": "tcp", "port": port, "from": from});
        let before = json!([
            rule(80, "a"),
            rule(1, "a"),
            rule(22, "10.0.0.0/8"),
            rule(2, "a"),
            3
        ]);
        let after = json!([
            0,
            rule(80, "a"),
            rule(1, "a"),
            rule(22, "0.0.0.0/0"),
            rule(2, "a")
        ]);
        assert_eq!(
            shown(&before.to_string(), &after.to_string()),
            "p[0]: (added) 0\np[3].from: 10.0.0.0/8 → 0.0.0.0/0\np[4]: (removed) 3"
        );
        assert_eq!(shown("[1,2]", "[1,3]"), "p: [1,2] → [1,3]");
    }

    #[test]
    fn trailing_whitespace_is_visible() {
        let shown = shown(r#""a\nb""#, r#""a \nb""#);
        assert_eq!(shown, "p:\n  - a\n  + \"a \"");
    }

    proptest::proptest! {
        #[test]
        fn every_changed_value_appears_in_the_text(edit in edited_value()) {
            let (before, after) = (edit.before.to_string(), edit.after.to_string());
            let created = of_new_value(&change("", &after)).join("\n");
            let (updated, removed) = (shown(&before, &after), shown(&before, ""));
            for word in &edit.changed_words {
                let whole = if after.contains(word) { &created } else { &removed };
                for text in [&updated, whole] {
                    proptest::prop_assert!(text.contains(word), "{} is missing:\n{}", word, text);
                }
            }
        }
    }

    #[test]
    fn multi_line_diff_shows_only_changed_lines() {
        let text = |port: u32, user: &str| {
            let many: String = (0..200).map(|n| format!("line {n}\n")).collect();
            Value::from(format!("port = {port}\n{many}user = {user}\n")).to_string()
        };
        assert_eq!(
            shown(&text(80, "a"), &text(81, "b")),
            "p:\n  - port = 80\n  + port = 81\n  - user = a\n  + user = b"
        );
        let all = |word: &str| Value::from(format!("{word}\n").repeat(1000)).to_string();
        assert_eq!(shown(&all("a"), &all("b")).lines().count(), 2001);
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

    fn drift_at(path: &str, found: &str, desired: &str) -> Vec<String> {
        of_drift(&v1::PropertyDifference {
            path: path.into(),
            desired: json!(desired).to_string(),
            found: json!(found).to_string(),
        })
    }

    #[test]
    fn drift_is_hidden_only_if_both_values_are_the_mask() {
        assert_eq!(drift_at("/p", "", "*"), ["p: is \"\", expected *"]);
        assert_eq!(drift_at("/p", MASK, MASK), ["p: a hidden value differs"]);
    }

    #[test]
    fn drift_shows_keys_without_pointer_escapes() {
        let lines = drift_at("/labels/a~1b~0c", "x", "y");
        assert_eq!(lines, ["labels.a/b~c: is x, expected y"]);
    }
}
