//! The encoding of drifted properties in `DriftObservation::Changed` and in drift
//! events.
//!
//! This format must not change, because stored events use it and the API decodes it into a
//! list of differences.

const SEPARATOR: &str = "; ";
const DESIRED: &str = ": should be ";
const FOUND: &str = ", is ";
const HIDDEN: &str = ": a hidden value differs";

/// A property whose actual value differs from the template.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PropertyDifference<'a> {
    /// A JSON pointer into the properties.
    pub path: &'a str,
    /// The desired and the actual value as compact JSON, or `None` if they are secret.
    pub values: Option<(&'a str, &'a str)>,
}

/// Encodes differences as one string.
pub fn encode_differences<'a>(differences: impl Iterator<Item = PropertyDifference<'a>>) -> String {
    let encoded = differences.map(|PropertyDifference { path, values }| match values {
        Some((desired, found)) => format!("{path}{DESIRED}{desired}{FOUND}{found}"),
        None => format!("{path}{HIDDEN}"),
    });
    encoded.collect::<Vec<_>>().join(SEPARATOR)
}

/// Decodes a list of differences, stopping at the first malformed entry.
pub fn decode_differences(mut text: &str) -> Vec<PropertyDifference<'_>> {
    let mut differences = Vec::new();
    while let Some((difference, rest)) = decode_first(text) {
        differences.push(difference);
        text = rest.strip_prefix(SEPARATOR).unwrap_or_default();
    }
    differences
}

fn decode_first(text: &str) -> Option<(PropertyDifference<'_>, &str)> {
    let mut colons = text.match_indices(':').map(|(at, _)| text.split_at(at));
    let (path, rest) = colons.find(|(_, it)| it.starts_with(DESIRED) || it.starts_with(HIDDEN))?;
    if let Some(rest) = rest.strip_prefix(HIDDEN) {
        return Some((PropertyDifference { path, values: None }, rest));
    }
    let (desired, rest) = split_value(rest.strip_prefix(DESIRED)?, FOUND);
    let (found, rest) = split_value(rest.strip_prefix(FOUND)?, SEPARATOR);
    let values = Some((desired, found));
    Some((PropertyDifference { path, values }, rest))
}

/// Splits `text` at the first occurrence of `end` outside a JSON string.
fn split_value<'a>(text: &'a str, end: &str) -> (&'a str, &'a str) {
    let (mut in_string, mut is_escaped) = (false, false);
    for (at, character) in text.char_indices() {
        match character {
            _ if is_escaped => is_escaped = false,
            '\\' if in_string => is_escaped = true,
            '"' => in_string = !in_string,
            _ if !in_string && text[at..].starts_with(end) => return text.split_at(at),
            _ => {}
        }
    }
    (text, "")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn differences_round_trip_when_values_imitate_the_encoding() {
        let difference = |path, values| PropertyDifference { path, values };
        let differences = [
            difference("/a", Some((r#""x, is y; \"""#, "[1,2]"))),
            difference("/key", None),
            difference("/b", Some(("null", r#"{"c":"; /d: should be 1"}"#))),
        ];
        let stored = r#"/a: should be "x, is y; \"", is [1,2]; /key: a hidden value differs; /b: should be null, is {"c":"; /d: should be 1"}"#;
        assert_eq!(encode_differences(differences.into_iter()), stored);
        assert_eq!(decode_differences(stored), differences);
        assert_eq!(decode_differences("the process has exited"), []);
    }
}
