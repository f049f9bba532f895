//! The configuration file, read: its keys are known ones, and their values are such that their flags take them.

use std::fmt;
use std::fs;
use std::ops::Range;
use std::path::Path;

use toml_edit::{Document, Item, Value};

use super::keys::{Key, Keys, Kind};

/// Words less alike than this are no slip of the fingers.
const ALIKE: f64 = 0.75;

/// All that is wrong, each with its place.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Problems(pub(super) Vec<String>);

impl fmt::Display for Problems {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0.join("\nerror: "))
    }
}

/// A key that the file has.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Entry {
    pub(super) name: String,
    pub(super) values: Vec<String>,
    pub(super) line: usize,
}

/// Reads a file.
pub(super) fn read(keys: &Keys, path: &Path) -> Result<Vec<Entry>, Problems> {
    let shown = path.display();
    let text = fs::read_to_string(path);
    let text = text.map_err(|error| Problems(vec![format!("cannot read {shown}: {error}")]))?;
    parse(keys, &text).map_err(|problems| {
        let problems = problems.into_iter();
        Problems(
            problems
                .map(|(line, what)| format!("{shown}:{line}: {what}"))
                .collect(),
        )
    })
}

/// What is in a text, or all problems with their lines.
fn parse(keys: &Keys, text: &str) -> Result<Vec<Entry>, Vec<(usize, String)>> {
    let line = |place: Option<Range<usize>>| {
        let before = place.and_then(|place| text.get(..place.start));
        1 + before.unwrap_or_default().matches('\n').count()
    };
    let document = Document::parse(text).map_err(|error| {
        let what = error.message().replace('\n', ", ");
        vec![(line(error.span()), what)]
    })?;
    let (mut entries, mut problems) = (Vec::new(), Vec::new());
    for (name, item) in document.iter() {
        let key = document.as_table().key(name);
        let own = line(key.and_then(toml_edit::Key::span).or_else(|| item.span()));
        let read = match keys.get(name) {
            Some(key) => values(&key, item),
            None => Err(unknown(keys, name)),
        };
        match read {
            Ok(values) => entries.push(Entry {
                name: name.to_owned(),
                values,
                line: own,
            }),
            Err(what) => problems.push((own, what)),
        }
    }
    match problems.is_empty() {
        true => Ok(entries),
        false => Err(problems),
    }
}

fn unknown(keys: &Keys, name: &str) -> String {
    let flag = name.trim_start_matches('-').replace('_', "-");
    let near = keys
        .all()
        .map(|key| (strsim::jaro_winkler(&flag, key.name), key.name));
    match near.max_by(|one, other| one.0.total_cmp(&other.0)) {
        Some((alike, near)) if alike >= ALIKE => {
            format!("there is no key {name}; the nearest is {near}")
        }
        _ => format!("there is no key {name}: the keys are the flags of `anneal serve`"),
    }
}

/// The values of a key as its flag takes them.
fn values(key: &Key<'_>, item: &Item) -> Result<Vec<String>, String> {
    let name = key.name;
    let expected = |what: &str| format!("{name}: expected {what}");
    let values = match (key.kind(), item) {
        (Kind::Switch, Item::Value(Value::Boolean(on))) => return Ok(vec![on.value().to_string()]),
        (Kind::Switch, _) => return Err(expected("true or false")),
        (Kind::List, Item::Value(Value::Array(list))) => list.iter().map(one).collect(),
        (Kind::List, Item::Value(Value::InlineTable(_)) | Item::Table(_)) => {
            let pairs = item
                .as_table_like()
                .into_iter()
                .flat_map(|table| table.iter());
            let pairs =
                pairs.map(|(name, value)| Some(format!("{name}={}", one(value.as_value()?)?)));
            pairs.collect()
        }
        (_, Item::Value(value)) => one(value).map(|value| vec![value]),
        _ => None,
    };
    let kind = match key.kind() {
        Kind::List => "a list of texts, or one",
        _ => "a text in quotes, or a number",
    };
    let values: Vec<String> = values.ok_or_else(|| expected(kind))?;
    match values
        .iter()
        .find_map(|value| Some((value, key.objection(value)?)))
    {
        Some(_) if key.is_secret() => Err(format!("{name}: its value is not one")),
        Some((value, why)) => Err(format!("{name}: {value:?}: {why}")),
        None => Ok(values),
    }
}

/// A text or a number.
fn one(value: &Value) -> Option<String> {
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

    fn entry(name: &str, values: &[&str], line: usize) -> Entry {
        Entry {
            name: name.into(),
            values: values.iter().copied().map(String::from).collect(),
            line,
        }
    }

    #[test]
    fn keys_are_flags_and_values_are_written_as_toml_has_them() {
        let text = "# a member\ndata-dir = '/data'\njoin = ['a:1', \"b:2\"]\ncapacity = 8\ninsecure = true\n\
                    max-memory = '1GiB'\nengine-lease = 7.5\n\n[label]\nzone = 'north'\nrack = 3\n";
        assert_eq!(
            parse(&Keys::known(), text),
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
    fn all_that_is_wrong_is_told_with_its_line_and_the_nearest_key() {
        let text = "data_dir = '/data'\nlisen = 'a:1'\nlisten = 'a'\ncapacity = true\nlearner = 'yes'\njoin = [['a:1']]\n\
                    colour = 'red'\nconfig = 'other.toml'\n";
        let problems = parse(&Keys::known(), text).expect_err("nothing of it is right");
        let problems: Vec<(usize, &str)> = problems
            .iter()
            .map(|(line, what)| (*line, what.as_str()))
            .collect();
        assert_eq!(
            problems,
            [
                (1, "there is no key data_dir; the nearest is data-dir"),
                (2, "there is no key lisen; the nearest is listen"),
                (3, "listen: \"a\": expected HOST:PORT"),
                (4, "capacity: expected a text in quotes, or a number"),
                (5, "learner: expected true or false"),
                (6, "join: expected a list of texts, or one"),
                (
                    7,
                    "there is no key colour: the keys are the flags of `anneal serve`"
                ),
                (
                    8,
                    "there is no key config: the keys are the flags of `anneal serve`"
                ),
            ]
        );
        let broken = parse(&Keys::known(), "listen = 'a:1'\ncapacity = \n");
        assert_eq!(broken.expect_err("it is no TOML")[0].0, 2);
    }
}
