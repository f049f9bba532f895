//! Parses the engine's own YAML files, such as `clouds.yaml`, into JSON.
//!
//! Scalars other than null stay strings, so that a password such as `0123` or `no` is unchanged.

use std::collections::HashMap;

use saphyr_parser::{Event, Parser, ScalarStyle};
use serde_json::{Map, Value};

/// The key that copies the entries of other maps into a map.
const MERGE_KEY: &str = "<<";

/// Parses the first document of `source`. Errors give a position but never quote the source.
pub(super) fn parse(source: &str) -> Result<Value, String> {
    let mut anchors = HashMap::new();
    // Stack of the lists and maps that are still being parsed, as `(anchor ID, items)`. The items
    // of a map alternate between keys and values.
    let mut open: Vec<(usize, Vec<Value>)> = Vec::new();
    for event in Parser::new_from_str(source.trim_start_matches('\u{feff}')) {
        let (event, _) = event.map_err(|error| error.to_string())?;
        let (anchor, value) = match event {
            Event::SequenceStart(anchor, _) | Event::MappingStart(anchor, _) => {
                open.push((anchor, Vec::new()));
                continue;
            }
            Event::SequenceEnd => {
                let (anchor, items) = open.pop().unwrap_or_default();
                (anchor, Value::Array(items))
            }
            Event::MappingEnd => {
                let (anchor, items) = open.pop().unwrap_or_default();
                (anchor, mapping(&items))
            }
            Event::Scalar(text, ScalarStyle::Plain, anchor, _)
                if matches!(&*text, "" | "~" | "null" | "Null" | "NULL") =>
            {
                (anchor, Value::Null)
            }
            Event::Scalar(text, _, anchor, _) => (anchor, text.into_owned().into()),
            Event::Alias(anchor) => (0, anchors.get(&anchor).cloned().unwrap_or_default()),
            _ => continue,
        };
        // An anchor ID of 0 means that the YAML node has no anchor.
        if anchor != 0 {
            anchors.insert(anchor, value.clone());
        }
        match open.last_mut() {
            Some((_, items)) => items.push(value),
            None => return Ok(value),
        }
    }
    Ok(Value::Null)
}

/// Builds a map from alternating keys and values.
fn mapping(items: &[Value]) -> Value {
    let mut map = Map::new();
    for [key, value] in items.as_chunks::<2>().0 {
        let key = key.as_str().unwrap_or_default();
        if key != MERGE_KEY {
            map.insert(key.to_owned(), value.clone());
            continue;
        }
        let sources = value.as_array().map(Vec::as_slice);
        let sources = sources.unwrap_or(std::slice::from_ref(value));
        for (key, value) in sources.iter().filter_map(Value::as_object).flatten() {
            map.entry(key).or_insert_with(|| value.clone());
        }
    }
    map.into()
}
