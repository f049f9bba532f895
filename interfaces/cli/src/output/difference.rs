//! Old and new values, as people compare them: what differs, and little around it.
//!
//! Knows values as JSON text, masked already; nothing of where they come from.

use anneal_client::v1;
use serde_json::{Map, Value};

use super::json::MASK;
use super::text::{cell, printable};

/// Longest value that is shown on a line whole, in characters; of a longer one, the part that differs.
const SHOWN: usize = 60;
/// Characters before the first one that differs.
const BEFORE: usize = 20;
/// Lines of a text that are shown as gone, and as new.
const LINES: usize = 8;
/// Lines of two texts that are compared each with each; of longer ones, the first and last that differ are looked for.
const COMPARED: usize = 400;
/// Maps within maps are gone into this far.
const DEPTH: usize = 8;

/// What differs in a property that a submission changes, a line each.
pub(super) fn of_change(change: &v1::PropertyChange) -> Vec<String> {
    let name = &change.property;
    if change.hidden && change.before == change.after {
        return vec![format!("{name}: a hidden value differs")];
    }
    if change.unknown && change.after.is_empty() {
        let before = side(&change.before);
        return vec![format!("{name}: {} → not known yet", before.shown())];
    }
    let mut lines = between(name, &change.before, &change.after);
    if change.unknown {
        // A part that is not known travels as null.
        for line in &mut lines {
            if let Some(before) = line.strip_suffix(" → null") {
                *line = format!("{before} → not known yet");
            }
        }
        lines.push(format!("{name}: not all of it is known yet"));
    }
    lines
}

/// The lines that say how one value differs from another, both as JSON text, empty for none.
pub(super) fn between(name: &str, before: &str, after: &str) -> Vec<String> {
    let mut lines = Vec::new();
    compare(&mut lines, name, &side(before), &side(after), DEPTH);
    lines
}

/// One side: a value, or that there is none.
enum Side {
    None,
    Value(Value),
    /// It was cut on its way, and is no JSON any more.
    Cut(String),
}

fn side(json: &str) -> Side {
    if json.is_empty() {
        return Side::None;
    }
    match serde_json::from_str(json) {
        Ok(value) => Side::Value(value),
        Err(_) => Side::Cut(json.into()),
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

    /// On one line. Strings are bare, unless one could be taken for something else.
    fn line(&self) -> String {
        match self {
            Self::None => "not set".into(),
            Self::Value(Value::String(text)) if is_plain(text) => text.clone(),
            Self::Value(value) => value.to_string(),
            Self::Cut(text) => text.clone(),
        }
    }

    fn shown(&self) -> String {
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
                let name = format!("{name}.{key}");
                compare(lines, &name, &side(old), &side(new), depth - 1);
            }
        }
        return;
    }
    match (before.text(), after.text()) {
        (Some(old), Some(new)) if old.contains('\n') || new.contains('\n') => {
            lines.push(format!("{name}:"));
            lines.extend(texts(old, new));
        }
        _ => {
            let (old, new) = (before.line(), after.line());
            let same = old.chars().zip(new.chars()).take_while(|(a, b)| a == b);
            let same = same.count();
            let (old, new) = (shorten(&old, same), shorten(&new, same));
            lines.push(format!("{name}: {old} → {new}"));
        }
    }
}

/// A long value from a little before the place where it begins to differ.
fn shorten(line: &str, same: usize) -> String {
    let characters = line.chars().count();
    if characters <= SHOWN {
        return cell(line);
    }
    let skipped = same.min(characters).saturating_sub(BEFORE);
    let mut shown: String = line.chars().skip(skipped).take(SHOWN).collect();
    if skipped > 0 {
        shown.insert(0, '…');
    }
    if characters > skipped + SHOWN {
        shown.push('…');
    }
    cell(&shown)
}

/// The lines of a text that are gone, and those that are new.
fn texts(before: &str, after: &str) -> Vec<String> {
    let (old, new): (Vec<&str>, Vec<&str>) = (before.lines().collect(), after.lines().collect());
    let (gone, come) = differing(&old, &new);
    if gone.is_empty() && come.is_empty() {
        return vec!["  only ends of lines differ".into()];
    }
    let mut lines = Vec::new();
    for (sign, some) in [('-', gone), ('+', come)] {
        let shown = some.iter().take(LINES);
        lines.extend(shown.map(|line| format!("  {sign} {}", cell(line)).trim_end().to_owned()));
        if some.len() > LINES {
            let more = some.len() - LINES;
            lines.push(format!("  {sign} … and {more} more lines"));
        }
    }
    lines
}

/// Lines of one text that the other has not, in order, both ways.
fn differing<'t>(mut old: &[&'t str], mut new: &[&'t str]) -> (Vec<&'t str>, Vec<&'t str>) {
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
    if old.len() > COMPARED || new.len() > COMPARED {
        return (old.to_vec(), new.to_vec());
    }
    // How many lines the rest of both has in common, from each pair of places on.
    let mut common = vec![vec![0_u16; new.len() + 1]; old.len() + 1];
    for (i, line) in old.iter().enumerate().rev() {
        for (j, other) in new.iter().enumerate().rev() {
            common[i][j] = match line == other {
                true => common[i + 1][j + 1] + 1,
                false => common[i + 1][j].max(common[i][j + 1]),
            };
        }
    }
    let (mut gone, mut come, mut i, mut j) = (Vec::new(), Vec::new(), 0, 0);
    while i < old.len() || j < new.len() {
        if i < old.len() && j < new.len() && old[i] == new[j] {
            (i, j) = (i + 1, j + 1);
        } else if j == new.len() || (i < old.len() && common[i + 1][j] >= common[i][j + 1]) {
            gone.push(old[i]);
            i += 1;
        } else {
            come.push(new[j]);
            j += 1;
        }
    }
    (gone, come)
}

/// How what is there differs from what is declared, a line each.
pub(super) fn of_drift(difference: &v1::PropertyDifference) -> Vec<String> {
    let name = difference.path.trim_start_matches('/').replace('/', ".");
    let name = printable(&name);
    let is_hidden = |json: &str| json.trim_matches('"').chars().all(|c| c == '*');
    let (found, desired) = (&difference.found, &difference.desired);
    if !found.is_empty() && is_hidden(found) && is_hidden(desired) {
        return vec![format!("{name}: a hidden value differs")];
    }
    let (is, should_be) = (side(found), side(desired));
    match (is.text(), should_be.text()) {
        (Some(old), Some(new)) if old.contains('\n') || new.contains('\n') => {
            let mut lines = vec![format!(
                "{name}: has the lines with -, and should have those with +"
            )];
            lines.extend(texts(old, new));
            lines
        }
        _ => vec![format!(
            "{name}: is {}, should be {}",
            is.shown(),
            should_be.shown()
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
    fn a_value_is_shown_from_what_to_what() {
        assert_eq!(shown("80", "8080"), "p: 80 → 8080");
        assert_eq!(shown("\"port = 80\"", "\"b\""), "p: port = 80 → b");
        assert_eq!(shown("80", "\"80\""), "p: 80 → \"80\"", "a kind differs");
        assert_eq!(shown("", "\"\""), "p: not set → \"\"");
        assert_eq!(shown("true", ""), "p: true → not set");
    }

    #[test]
    fn of_a_map_only_the_entries_that_differ_are_shown() {
        let before = r#"{"A": 1, "B": {"x": 1, "y": 2}, "gone": "g"}"#;
        let after = r#"{"A": 1, "B": {"x": 1, "y": 3}, "new": [1]}"#;
        assert_eq!(
            shown(before, after),
            "p.B.y: 2 → 3\np.gone: g → not set\np.new: not set → [1]"
        );
    }

    #[test]
    fn what_is_hidden_or_not_known_yet_is_said() {
        let hidden = v1::PropertyChange {
            hidden: true,
            ..change("\"******\"", "\"******\"")
        };
        assert_eq!(of_change(&hidden), ["p: a hidden value differs"]);
        let later = v1::PropertyChange {
            unknown: true,
            ..change("\"a\"", "")
        };
        assert_eq!(of_change(&later), ["p: a → not known yet"]);
        let partly = v1::PropertyChange {
            unknown: true,
            ..change(r#"{"id":"a"}"#, r#"{"id":null}"#)
        };
        assert_eq!(of_change(&partly)[0], "p.id: a → not known yet");
    }

    #[test]
    fn a_long_value_is_shown_where_it_differs() {
        let long = |end: &str| format!("\"{}{end}\"", "x".repeat(500));
        let shown = shown(&long("80"), &long("8080"));
        assert!(shown.contains("x80 → …"), "{shown}");
        assert!(shown.ends_with("x8080"), "{shown}");
        assert!(shown.chars().count() < 150, "{shown}");
    }

    #[test]
    fn of_a_text_only_the_lines_that_differ_are_shown() {
        let text = |port: u32, user: &str| {
            let many: String = (0..200).map(|n| format!("line {n}\n")).collect();
            Value::from(format!("port = {port}\n{many}user = {user}\n")).to_string()
        };
        assert_eq!(
            shown(&text(80, "a"), &text(81, "b")),
            "p:\n  - port = 80\n  - user = a\n  + port = 81\n  + user = b"
        );
        let all = |word: &str| Value::from(format!("{word}\n").repeat(1000)).to_string();
        assert_eq!(shown(&all("a"), &all("b")).lines().count(), 2 * LINES + 3);
        assert!(shown("\"a\\nb\\n\"", "\"a\\nb\"").contains("ends of lines"));
    }

    #[test]
    fn drift_is_told_without_what_is_hidden() {
        let drift = |found: &str, desired: &str| {
            let difference = v1::PropertyDifference {
                path: "/content".into(),
                desired: desired.into(),
                found: found.into(),
            };
            of_drift(&difference).join("\n")
        };
        assert_eq!(drift("\"a\"", "\"b\""), "content: is a, should be b");
        assert_eq!(
            drift("\"***\"", "\"***\""),
            "content: a hidden value differs"
        );
        assert!(drift("\"a\\nc\"", "\"b\\nc\"").ends_with("  - a\n  + b"));
        assert!(drift("\"cut off…", "\"b\"").contains("\"cut off…"));
    }
}
