//! Parses the `ignore_changes` setting of a resource.

use std::collections::BTreeSet;
use std::sync::Arc;

use anneal_definition::problem::nearest;
use anneal_definition::push_pointer;
use anneal_definition::value::{Entries, Value};

/// Maximum number of paths. The paths are stored with every resource that inherits them.
const MAX_PATHS: usize = 64;
/// Maximum length of a path.
const MAX_PATH_BYTES: usize = 256;

/// The value of `ignore_changes` that ignores changes to all properties.
pub(crate) const ALL: &str = "all";

/// Converts the value of `ignore_changes` to JSON pointers. The value is either a list of property
/// paths or the word `all`, which becomes the empty pointer.
pub(crate) fn parse(value: Value) -> Result<BTreeSet<Arc<str>>, String> {
    let paths = match value {
        Value::Text(word) if word == ALL => return Ok(BTreeSet::from(["".into()])),
        Value::List(paths) if paths.len() <= MAX_PATHS => paths,
        Value::List(_) => return Err(format!("may list at most {MAX_PATHS} paths")),
        other => {
            return Err(format!(
                "must be a list of property paths, such as [body.size], or the word {ALL}, not {}",
                other.describe_type()
            ));
        }
    };
    let pointers = paths.into_iter().map(|path| match path {
        Value::Text(path) if path.len() > MAX_PATH_BYTES => {
            Err(format!("a path may be at most {MAX_PATH_BYTES} bytes long"))
        }
        Value::Text(path) => to_pointer(&path).map(Arc::from).ok_or_else(|| {
            format!(
                "{path:?} is not a property path; write a path like body.size, rules[0].port or \
                 tags[\"a.b\"]"
            )
        }),
        other => Err(format!(
            "a property path must be a string, not {}",
            other.describe_type()
        )),
    });
    pointers.collect()
}

/// Returns the top-level property name of each JSON pointer, for example `body` for `/body/size`.
pub(crate) fn property_names(pointers: &BTreeSet<Arc<str>>) -> BTreeSet<String> {
    let names = pointers.iter().filter_map(|it| segments(it).next());
    names.collect()
}

fn segments(pointer: &str) -> impl Iterator<Item = String> {
    let escaped = pointer.split('/').skip(1);
    escaped.map(|name| name.replace("~1", "/").replace("~0", "~"))
}

/// Checks an `ignore_changes` path, given as a JSON pointer, for typos. Warns only if the path
/// names a key that is missing from `properties` while a similar key exists. A missing key alone is
/// fine, because another system may add that key to the object.
pub(crate) fn typo_warning(pointer: &str, properties: &Entries) -> Option<String> {
    let mut segments = segments(pointer);
    let mut path = segments.next()?;
    let mut value = properties.get(&path)?;
    for segment in segments {
        // A `Value::Sensitive` is deliberately not searched, because the warning could reveal the
        // keys of a secret value.
        match value {
            Value::List(items) => {
                value = items.get(segment.parse::<usize>().ok()?)?;
                path = format!("{path}[{segment}]");
            }
            Value::Map(entries) => {
                let Some(inner) = entries.get(&segment) else {
                    let similar = nearest(&segment, entries.keys().map(String::as_str))?;
                    return Some(format!(
                        "{path} has no key {segment:?}; did you mean {similar:?}?"
                    ));
                };
                (value, path) = (inner, format!("{path}.{segment}"));
            }
            _ => return None,
        }
    }
    None
}

fn to_pointer(path: &str) -> Option<String> {
    let mut pointer = String::new();
    let (mut segment, mut rest) = split_name(path)?;
    loop {
        push_pointer(&mut pointer, segment);
        if rest.is_empty() {
            return Some(pointer);
        }
        (segment, rest) = match rest.strip_prefix('.') {
            Some(rest) => split_name(rest)?,
            None => split_subscript(rest.strip_prefix('[')?)?,
        };
    }
}

/// Parses an unquoted name up to the next `.` or `[`. Returns the name and the remaining text.
fn split_name(text: &str) -> Option<(&str, &str)> {
    let (name, rest) = text.split_at(text.find(['.', '[']).unwrap_or(text.len()));
    let is_reserved = |letter: char| letter.is_whitespace() || "]*\"'".contains(letter);
    (!name.is_empty() && !name.contains(is_reserved)).then_some((name, rest))
}

/// Parses the list index or quoted key that follows a `[`. Returns the index or key, and the text
/// after the closing `]`.
fn split_subscript(text: &str) -> Option<(&str, &str)> {
    for (opening, closing) in [('"', "\"]"), ('\'', "']")] {
        if let Some(quoted) = text.strip_prefix(opening) {
            return quoted.split_once(closing);
        }
    }
    let (index, rest) = text.split_once(']')?;
    let number: usize = index.parse().ok()?;
    (number.to_string() == index).then_some((index, rest))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paths_are_converted_to_json_pointers() {
        for (path, pointer) in [
            ("image", "/image"),
            ("body.desired", "/body/desired"),
            ("rules[0].port", "/rules/0/port"),
            (r#"tags["a.b/c"]"#, "/tags/a.b~1c"),
            ("a['b]'][10]", "/a/b]/10"),
        ] {
            assert_eq!(to_pointer(path).as_deref(), Some(pointer), "{path}");
        }
    }

    #[test]
    fn malformed_paths_are_rejected() {
        for path in [
            "", ".a", "a.", "a..b", "[0]", "a[", "a[x]", "a[*]", "a.*", "a[01]", "a[0]b", "a b",
            "a[\"b]",
        ] {
            assert_eq!(to_pointer(path), None, "{path}");
        }
    }
}
