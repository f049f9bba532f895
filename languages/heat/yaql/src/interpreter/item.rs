//! Runtime values of the YAQL evaluator: the JSON types plus sets, sequences and regular
//! expressions. Clones share their contents.

use std::cmp::Ordering;
use std::fmt::Write;
use std::rc::Rc;
use std::sync::Arc;

use anneal_definition::budget;
use anneal_definition::pattern::Linear;
use anneal_definition::value::{Value, number_text};
use indexmap::IndexMap;
use serde_json::Number;

use super::YaqlResult;
use super::evaluator::Evaluator;

#[derive(Clone, Debug)]
pub(super) enum Item {
    Null,
    Bool(bool),
    Int(i128),
    Float(f64),
    Text(Rc<str>),
    Collection(Rc<Collection>),
    Map(Rc<Map>),
    Pattern(Arc<Linear>),
}

/// An ordered collection of values: a list, a sequence or a set.
#[derive(Debug)]
pub(super) struct Collection {
    pub(super) shape: Shape,
    pub(super) items: Vec<Item>,
    pub(super) extent: Extent,
    /// The keys that `orderBy` sorted the items by, retained for `thenBy`.
    pub(super) order: SortKeys,
}

/// The sort keys of each item, and the sort direction of each key.
#[derive(Clone, Debug, Default)]
pub(super) struct SortKeys {
    pub(super) keys: Vec<Vec<Item>>,
    pub(super) ascending: Vec<bool>,
}

/// The YAQL type of a collection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Shape {
    List,
    /// The result of a query such as `where`. `list()` expands a sequence into its elements.
    Sequence,
    /// A collection without duplicates.
    Set,
}

/// A map that preserves insertion order.
#[derive(Debug)]
pub(super) struct Map {
    /// Key-value pairs, indexed by the canonical form of the key.
    pub(super) entries: IndexMap<String, (Item, Item)>,
    pub(super) extent: Extent,
}

/// The nesting depth and size of a YAQL value. A nested value that is shared in memory counts once
/// per occurrence, because converting to a template value copies each occurrence.
#[derive(Clone, Copy, Debug)]
pub(super) struct Extent {
    /// Nesting depth of lists and maps.
    pub(super) depth: usize,
    /// Number of values, plus one for every [`BYTES_PER_SIZE_UNIT`] bytes of string data.
    pub(super) size: usize,
}

/// Number of string bytes per unit of size in an [`Extent`].
pub(super) const BYTES_PER_SIZE_UNIT: usize = 64;

impl Map {
    pub(super) fn get(&self, key: &Item) -> Option<&Item> {
        self.entries
            .get(&key.canonical_key())
            .map(|(_, value)| value)
    }

    pub(super) fn pairs(&self) -> impl Iterator<Item = (Item, Item)> + '_ {
        self.entries.values().cloned()
    }
}

impl Item {
    pub(super) fn text(text: &str) -> Self {
        Self::Text(text.into())
    }

    pub(super) fn extent(&self) -> Extent {
        let bytes = match self {
            Self::Collection(collection) => return collection.extent,
            Self::Map(map) => return map.extent,
            Self::Text(text) => text.len(),
            Self::Pattern(pattern) => pattern.as_str().len(),
            _ => 0,
        };
        Extent {
            depth: 0,
            size: 1 + bytes / BYTES_PER_SIZE_UNIT,
        }
    }

    /// Converts a template value to a YAQL value. Map keys are sorted, because their original order
    /// is lost when a value is stored.
    pub(super) fn from_value(value: &Value, evaluator: &mut Evaluator<'_>) -> YaqlResult<Self> {
        Ok(match value {
            Value::Null | Value::Call(_) | Value::Unknown => Self::Null,
            Value::Bool(flag) => Self::Bool(*flag),
            Value::Number(number) => match number.as_i128() {
                Some(integer) => Self::Int(integer),
                None => Self::Float(number.as_f64().unwrap_or_default()),
            },
            Value::Text(text) => Self::text(text),
            Value::Sensitive(inner) => Self::from_value(inner, evaluator)?,
            Value::List(items) => {
                let items = items.iter().map(|item| Self::from_value(item, evaluator));
                let items = items.collect::<YaqlResult<Vec<_>>>()?;
                evaluator.collection(Shape::List, items)?
            }
            Value::Map(entries) => {
                let mut sorted: Vec<_> = entries.iter().collect();
                sorted.sort_by_key(|(key, _)| *key);
                let pairs = sorted
                    .into_iter()
                    .map(|(key, value)| Ok((Self::text(key), Self::from_value(value, evaluator)?)));
                let pairs = pairs.collect::<YaqlResult<Vec<_>>>()?;
                evaluator.map(pairs)?
            }
        })
    }

    /// Converts the item to a template value.
    pub(super) fn to_value(&self) -> YaqlResult<Value> {
        Ok(match self {
            Self::Null => Value::Null,
            Self::Bool(flag) => Value::Bool(*flag),
            Self::Int(number) => match Number::from_i128(*number) {
                Some(number) => Value::Number(number),
                None => return Err("the result is an integer that does not fit in 64 bits".into()),
            },
            Self::Float(number) => match Number::from_f64(*number) {
                Some(number) => Value::Number(number),
                None => return Err("the result is not a finite number".into()),
            },
            Self::Text(text) => Value::Text(text.to_string()),
            Self::Collection(collection) => {
                let items = collection.items.iter().map(Self::to_value);
                Value::List(items.collect::<YaqlResult<_>>()?)
            }
            Self::Map(map) => {
                let pairs = map.entries.values();
                let pairs =
                    pairs.map(|(key, value)| Ok((key.to_display_string(), value.to_value()?)));
                Value::Map(pairs.collect::<YaqlResult<_>>()?)
            }
            Self::Pattern(_) => {
                return Err(
                    "the result is a regular expression, which cannot be used as a template value"
                        .into(),
                );
            }
        })
    }

    /// Returns the item's truth value. Null, `false`, zero, and empty strings, lists, sets and maps
    /// are false. A `Shape::Sequence` is true even when empty.
    pub(super) fn is_truthy(&self) -> bool {
        match self {
            Self::Null => false,
            Self::Bool(flag) => *flag,
            Self::Int(number) => *number != 0,
            Self::Float(number) => *number != 0.0,
            Self::Text(text) => !text.is_empty(),
            Self::Collection(collection) => {
                collection.shape == Shape::Sequence || !collection.items.is_empty()
            }
            Self::Map(map) => !map.entries.is_empty(),
            Self::Pattern(_) => true,
        }
    }

    /// Returns a key for equality comparisons: two items have the same key if and only if they are
    /// equal. `1`, `1.0` and `true` are equal.
    pub(super) fn canonical_key(&self) -> String {
        let mut out = String::new();
        if self.try_charge_formatting() {
            self.write_canonical_key(&mut out);
        }
        out
    }

    /// Charges the evaluation budget for formatting a list or map as a string. Returns `false` if
    /// the budget is exhausted. The caller then writes nothing, and the expression fails the next
    /// time it uses the budget.
    fn try_charge_formatting(&self) -> bool {
        let size = self.extent().size;
        size == 1 || budget::spend(size).is_ok()
    }

    fn write_canonical_key(&self, out: &mut String) {
        let _ = match self {
            Self::Null => write!(out, "null"),
            Self::Bool(flag) => write!(out, "{}", i128::from(*flag)),
            Self::Int(number) => write!(out, "{number}"),
            Self::Float(number) if number.fract() == 0.0 && number.abs() < 1e30 => {
                write!(out, "{}", *number as i128)
            }
            Self::Float(number) => write!(out, "{number:e}"),
            Self::Text(text) => write!(out, "{text:?}"),
            Self::Pattern(pattern) => write!(out, "/{:?}/", pattern.as_str()),
            Self::Collection(collection) => {
                let mut items: Vec<String> =
                    collection.items.iter().map(Self::canonical_key).collect();
                if collection.shape == Shape::Set {
                    items.sort();
                }
                let brackets = match collection.shape {
                    Shape::List => "[]",
                    Shape::Sequence => "()",
                    Shape::Set => "<>",
                };
                write!(
                    out,
                    "{}{}{}",
                    &brackets[..1],
                    items.join(","),
                    &brackets[1..]
                )
            }
            Self::Map(map) => {
                let entries = map.entries.iter();
                let mut entries: Vec<String> = entries
                    .map(|(key, (_, value))| format!("{key}:{}", value.canonical_key()))
                    .collect();
                entries.sort();
                write!(out, "{{{}}}", entries.join(","))
            }
        };
    }

    pub(super) fn is_same(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::Text(a), Self::Text(b)) => a == b,
            (Self::Int(a), Self::Int(b)) => a == b,
            (Self::Null, Self::Null) => true,
            (Self::Null | Self::Text(_), _) | (_, Self::Null | Self::Text(_)) => false,
            _ => self.canonical_key() == other.canonical_key(),
        }
    }

    /// Compares two items, with null sorting first. Returns `None` if their types are not
    /// comparable.
    pub(super) fn compare(&self, other: &Self) -> Option<Ordering> {
        match (self, other) {
            (Self::Null, Self::Null) => Some(Ordering::Equal),
            (Self::Null, _) => Some(Ordering::Less),
            (_, Self::Null) => Some(Ordering::Greater),
            (Self::Text(a), Self::Text(b)) => Some(a.cmp(b)),
            (Self::Int(a), Self::Int(b)) => Some(a.cmp(b)),
            _ => self.as_float()?.partial_cmp(&other.as_float()?),
        }
    }

    /// Returns a number as `f64`, or `None` for other types.
    pub(super) fn as_float(&self) -> Option<f64> {
        match self {
            Self::Int(number) => Some(*number as f64),
            Self::Float(number) => Some(*number),
            _ => None,
        }
    }

    /// Formats the item as YAQL's `str` and `join` functions do.
    pub(super) fn to_display_string(&self) -> String {
        match self {
            Self::Null => "null".to_owned(),
            Self::Bool(flag) => flag.to_string(),
            Self::Int(number) => number.to_string(),
            Self::Float(number) => match Number::from_f64(*number) {
                Some(number) => number_text(&number),
                None => number.to_string(),
            },
            _ if !self.try_charge_formatting() => String::new(),
            Self::Text(text) => text.to_string(),
            _ => self.python_repr(),
        }
    }

    /// Formats the item like Python's `repr`, as used for items nested in a collection.
    fn python_repr(&self) -> String {
        let listed = |items: &mut dyn Iterator<Item = String>| items.collect::<Vec<_>>().join(", ");
        match self {
            Self::Null => "None".to_owned(),
            Self::Bool(true) => "True".to_owned(),
            Self::Bool(false) => "False".to_owned(),
            Self::Text(text) => {
                let quote = if text.contains('\'') && !text.contains('"') {
                    '"'
                } else {
                    '\''
                };
                let mut out = String::from(quote);
                for c in text.chars() {
                    match c {
                        '\n' => out.push_str("\\n"),
                        '\r' => out.push_str("\\r"),
                        '\t' => out.push_str("\\t"),
                        '\\' => out.push_str("\\\\"),
                        c if c == quote => out.extend(['\\', c]),
                        c => out.push(c),
                    }
                }
                out.push(quote);
                out
            }
            Self::Collection(collection) => {
                let comma = if collection.items.len() == 1 { "," } else { "" };
                let items = listed(&mut collection.items.iter().map(Self::python_repr));
                format!("({items}{comma})")
            }
            Self::Map(map) => {
                let pairs = map.entries.values();
                let mut pairs = pairs
                    .map(|(key, value)| format!("{}: {}", key.python_repr(), value.python_repr()));
                format!("{{{}}}", listed(&mut pairs))
            }
            Self::Pattern(pattern) => pattern.as_str().to_owned(),
            number => number.to_display_string(),
        }
    }

    /// Describes the item's type for error messages, e.g. "a list".
    pub(super) fn describe_type(&self) -> &'static str {
        match self {
            Self::Null => "null",
            Self::Bool(_) => "a boolean",
            Self::Int(_) | Self::Float(_) => "a number",
            Self::Text(_) => "a string",
            Self::Collection(collection) => match collection.shape {
                Shape::Set => "a set",
                _ => "a list",
            },
            Self::Map(_) => "a map",
            Self::Pattern(_) => "a pattern",
        }
    }
}
