//! Parses the configuration file, and validates each key and value against the corresponding flag.

use std::fmt;
use std::fs;
use std::ops::Range;
use std::path::Path;

use toml_edit::{Document, Item, Value};

use super::keys::{ConfigKey, ConfigKeys, ValueKind};

/// Minimum Jaro-Winkler similarity for suggesting a key as a spelling correction.
const MIN_SIMILARITY: f64 = 0.75;

/// Configuration errors, each prefixed with its location.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct ConfigErrors(pub(super) Vec<String>);

impl fmt::Display for ConfigErrors {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0.join("\nerror: "))
    }
}

/// A key that is set in the file, with its values and line number.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct FileEntry {
    pub(super) name: String,
    pub(super) values: Vec<String>,
    pub(super) line: usize,
}

/// Reads and validates a configuration file.
pub(super) fn read(keys: &ConfigKeys, path: &Path) -> Result<Vec<FileEntry>, ConfigErrors> {
    let display_path = path.display();
    let text = fs::read_to_string(path);
    let text =
        text.map_err(|error| ConfigErrors(vec![format!("cannot read {display_path}: {error}")]))?;
    parse(keys, &text).map_err(|problems| {
        let problems = problems.into_iter();
        ConfigErrors(
            problems
                .map(|(line, message)| format!("{display_path}:{line}: {message}"))
                .collect(),
        )
    })
}

/// Parses TOML text into entries, or returns all errors with their line numbers.
fn parse(keys: &ConfigKeys, text: &str) -> Result<Vec<FileEntry>, Vec<(usize, String)>> {
    let line = |range: Option<Range<usize>>| {
        let before = range.and_then(|range| text.get(..range.start));
        1 + before.unwrap_or_default().matches('\n').count()
    };
    let document = Document::parse(text).map_err(|error| {
        let message = error.message().replace('\n', ", ");
        vec![(line(error.span()), message)]
    })?;
    let (mut entries, mut problems) = (Vec::new(), Vec::new());
    for (name, item) in document.iter() {
        let key = document.as_table().key(name);
        let key_line = line(key.and_then(toml_edit::Key::span).or_else(|| item.span()));
        let read = match keys.get(name) {
            Some(key) => values(&key, item),
            None => Err(unknown_key_message(keys, name)),
        };
        match read {
            Ok(values) => entries.push(FileEntry {
                name: name.to_owned(),
                values,
                line: key_line,
            }),
            Err(message) => problems.push((key_line, message)),
        }
    }
    if problems.is_empty() {
        Ok(entries)
    } else {
        Err(problems)
    }
}

fn unknown_key_message(keys: &ConfigKeys, name: &str) -> String {
    let flag = name.trim_start_matches('-').replace('_', "-");
    let near = keys
        .all()
        .map(|key| (strsim::jaro_winkler(&flag, key.name), key.name));
    match near.max_by(|one, other| one.0.total_cmp(&other.0)) {
        Some((similarity, near)) if similarity >= MIN_SIMILARITY => {
            format!("unknown key {name}; did you mean {near}?")
        }
        _ => format!("unknown key {name}; valid keys are the flags of `anneal serve`"),
    }
}

/// Converts a TOML item into validated flag values.
fn values(key: &ConfigKey<'_>, item: &Item) -> Result<Vec<String>, String> {
    let name = key.name;
    let invalid = |message: &str| format!("{name}: {message}");
    let values = match (key.kind(), item) {
        (ValueKind::Switch, Item::Value(Value::Boolean(on))) => {
            return Ok(vec![on.value().to_string()]);
        }
        (ValueKind::Switch, _) => return Err(invalid("expected true or false")),
        (ValueKind::List, Item::Value(Value::Array(list))) => {
            list.iter().map(scalar_to_string).collect()
        }
        (ValueKind::List, Item::Value(Value::InlineTable(_)) | Item::Table(_)) => {
            let pairs = item
                .as_table_like()
                .into_iter()
                .flat_map(|table| table.iter());
            let pairs = pairs.map(|(name, value)| {
                Some(format!("{name}={}", scalar_to_string(value.as_value()?)?))
            });
            pairs.collect()
        }
        (_, Item::Value(value)) => scalar_to_string(value).map(|value| vec![value]),
        _ => None,
    };
    let message = match key.kind() {
        ValueKind::List => "expected a string or a list of strings",
        _ => "expected a quoted string or a number",
    };
    let values: Vec<String> = values.ok_or_else(|| invalid(message))?;
    match values
        .iter()
        .find_map(|value| Some((value, key.validation_error(value)?)))
    {
        Some(_) if key.is_secret() => Err(format!("{name}: invalid value")),
        Some((value, reason)) => Err(format!("{name}: {value:?}: {reason}")),
        None => Ok(values),
    }
}

/// Converts a TOML string or number into a flag value.
fn scalar_to_string(value: &Value) -> Option<String> {
    match value {
        Value::String(text) => Some(text.value().clone()),
        Value::Integer(number) => Some(number.value().to_string()),
        Value::Float(number) => Some(number.value().to_string()),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entry(name: &str, values: &[&str], line: usize) -> FileEntry {
        FileEntry {
            name: name.into(),
            values: values.iter().copied().map(String::from).collect(),
            line,
        }
    }

    #[test]
    fn toml_values_convert_to_flag_values() {
        let text = "# a member\ndata-dir = '/data'\njoin = ['a:1', \"b:2\"]\ncapacity = 8\ninsecure = true\n\
                    max-memory = '1GiB'\nengine-lease = 7.5\n\n[label]\nzone = 'north'\nrack = 3\n";
        assert_eq!(
            parse(&ConfigKeys::load(), text),
            Ok(vec![
                entry("data-dir", &["/data"], 2),
                entry("join", &["a:1", "b:2"], 3),
                entry("capacity", &["8"], 4),
                entry("insecure", &["true"], 5),
                entry("max-memory", &["1GiB"], 6),
                entry("engine-lease", &["7.5"], 7),
                entry("label", &["zone=north", "rack=3"], 9),
            ])
        );
    }

    #[test]
    fn all_errors_are_reported_with_line_and_suggestion() {
        let text = "data_dir = '/data'\nlisen = 'a:1'\nlisten = 'a'\ncapacity = true\nlearner = 'yes'\njoin = [['a:1']]\n\
                    colour = 'red'\nconfig = 'other.toml'\n";
        let problems = parse(&ConfigKeys::load(), text).expect_err("every line should be invalid");
        let problems: Vec<(usize, &str)> = problems
            .iter()
            .map(|(line, message)| (*line, message.as_str()))
            .collect();
        assert_eq!(
            problems,
            [
                (1, "unknown key data_dir; did you mean data-dir?"),
                (2, "unknown key lisen; did you mean listen?"),
                (3, "listen: \"a\": expected HOST:PORT"),
                (4, "capacity: expected a quoted string or a number"),
                (5, "learner: expected true or false"),
                (6, "join: expected a string or a list of strings"),
                (
                    7,
                    "unknown key colour; valid keys are the flags of `anneal serve`"
                ),
                (
                    8,
                    "unknown key config; valid keys are the flags of `anneal serve`"
                ),
            ]
        );
        let broken = parse(&ConfigKeys::load(), "listen = 'a:1'\ncapacity = \n");
        assert_eq!(broken.expect_err("the text should be invalid TOML")[0].0, 2);
    }
}
