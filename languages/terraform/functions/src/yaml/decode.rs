//! Builds a value from the events of a YAML document.

use std::collections::BTreeMap;

use anneal_budget as budget;
use anneal_tf_value::{Entries, Type, Value, convert};
use libyaml_safer::EventData;

use super::parse::for_each_event;
use super::scalar;
use crate::error::{Error, Result};
use crate::output;

const MERGE_KEY: &str = "<<";
const MERGE_TAG: &str = "tag:yaml.org,2002:merge";

/// A collection whose end has not been reached.
struct OpenCollection {
    anchor: Option<String>,
    is_mapping: bool,
    /// The elements of a sequence, or the alternating keys and values of a mapping.
    children: Vec<Value>,
}

#[derive(Default)]
struct Builder {
    open: Vec<OpenCollection>,
    anchors: BTreeMap<String, Value>,
    root: Option<Value>,
    /// The number of values and map entries allocated so far, to be charged to the evaluation
    /// budget. A YAML alias shares the anchored value instead of copying that value.
    created: usize,
}

pub(super) fn decode(text: &str) -> Result<Value> {
    let mut builder = Builder::default();
    for_each_event(text, |event| builder.event(event))?;
    output::charge_values(builder.created)?;
    builder
        .root
        .ok_or_else(|| Error::new("the string contains no YAML document"))
}

impl Builder {
    fn event(&mut self, event: EventData) -> Result<()> {
        match event {
            EventData::DocumentStart { .. } if self.root.is_some() => {
                Err(Error::new("only a single document is allowed"))
            }
            EventData::Scalar { tag, .. }
                if tag.as_deref() == Some(MERGE_TAG) && self.expects_key() =>
            {
                self.add(MERGE_KEY.into(), None)
            }
            EventData::Scalar {
                anchor,
                tag,
                value,
                style,
                ..
            } => self.add(scalar::resolve(&value, style, tag.as_deref())?, anchor),
            EventData::Alias { anchor } => {
                let target = self.anchors.get(&anchor).cloned();
                self.add(
                    target.ok_or_else(|| {
                        Error::new("an alias must refer to an earlier, complete node")
                    })?,
                    None,
                )
            }
            EventData::SequenceStart { anchor, tag, .. } => {
                self.start(anchor, tag.as_deref(), "seq")
            }
            EventData::MappingStart { anchor, tag, .. } => {
                self.start(anchor, tag.as_deref(), "map")
            }
            EventData::SequenceEnd | EventData::MappingEnd => {
                let Some(OpenCollection {
                    anchor, children, ..
                }) = self.open.pop()
                else {
                    return Ok(());
                };
                let value = match event {
                    EventData::SequenceEnd => Value::tuple(children),
                    _ => self.mapping(&children)?,
                };
                value.check_limits()?;
                self.add(value, anchor)
            }
            _ => Ok(()),
        }
    }

    fn expects_key(&self) -> bool {
        let parent = self.open.last();
        parent.is_some_and(|parent| parent.is_mapping && parent.children.len().is_multiple_of(2))
    }

    fn start(&mut self, anchor: Option<String>, tag: Option<&str>, expected: &str) -> Result<()> {
        scalar::core_tag(tag, &[expected])?;
        if let Some(anchor) = &anchor {
            self.anchors.remove(anchor);
        }
        self.open.push(OpenCollection {
            anchor,
            is_mapping: expected == "map",
            children: Vec::new(),
        });
        Ok(())
    }

    fn add(&mut self, value: Value, anchor: Option<String>) -> Result<()> {
        self.created += 1;
        output::check_values(self.created)?;
        if let Some(anchor) = anchor {
            self.anchors.insert(anchor, value.clone());
        }
        match self.open.last_mut() {
            Some(parent) => parent.children.push(value),
            None => self.root = Some(value),
        }
        Ok(())
    }

    /// Builds an object from alternating keys and values. If a key repeats, the last value wins,
    /// whether that value is written directly or merged in with `<<`.
    fn mapping(&mut self, children: &[Value]) -> Result<Value> {
        let mut entries = Entries::new();
        for [key, value] in children.as_chunks().0 {
            let key = convert(key, &Type::String).ok();
            match key.as_ref().and_then(Value::as_str) {
                None => return Err(Error::new("a key must be a string, number or boolean")),
                Some(MERGE_KEY) => {
                    for source in value.as_slice().unwrap_or(std::slice::from_ref(value)) {
                        let merged = source.as_entries().ok_or_else(|| {
                            Error::new("`<<` can only merge a mapping or a sequence of mappings")
                        })?;
                        budget::spend(1 + merged.len())?;
                        self.created += merged.len();
                        output::check_values(self.created)?;
                        entries.extend(merged.clone());
                    }
                }
                Some(key) => drop(entries.insert(key.into(), value.clone())),
            }
        }
        Ok(Value::object(entries))
    }
}
