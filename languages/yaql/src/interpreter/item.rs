//! Values while an expression is computed: JSON's, and sets, sequences and patterns. Copies share what is in them.

use std::cmp::Ordering;
use std::fmt::Write;
use std::rc::Rc;
use std::sync::Arc;

use anneal_definition::budget;
use anneal_definition::pattern::Linear;
use anneal_definition::value::{Value, number_text};
use indexmap::IndexMap;
use serde_json::Number;

use super::Outcome;
use super::evaluator::Evaluator;

#[derive(Clone, Debug)]
pub(super) enum Item {
    Null,
    Bool(bool),
    Int(i128),
    Float(f64),
    Text(Rc<str>),
    Many(Rc<Many>),
    Map(Rc<Map>),
    Pattern(Arc<Linear>),
}

/// Several values in order.
#[derive(Debug)]
pub(super) struct Many {
    pub(super) shape: Shape,
    pub(super) items: Vec<Item>,
    pub(super) extent: Extent,
    /// By what `orderBy` has sorted them.
    pub(super) order: Order,
}

/// The keys of each item, and whether they rise.
#[derive(Clone, Debug, Default)]
pub(super) struct Order {
    pub(super) keys: Vec<Vec<Item>>,
    pub(super) rising: Vec<bool>,
}

/// What the language takes several values for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Shape {
    List,
    /// What `where` and the like give: `list()` takes the values out of it.
    Sequence,
    /// Each value is there once.
    Set,
}

/// Values by key, in the order in which they were put in.
#[derive(Debug)]
pub(super) struct Map {
    /// By what equal keys have in common.
    pub(super) entries: IndexMap<String, (Item, Item)>,
    pub(super) extent: Extent,
}

/// How much there is in a value. What it shares with itself counts each time: it will be written out.
#[derive(Clone, Copy, Debug)]
pub(super) struct Extent {
    /// Lists and maps in each other.
    pub(super) levels: usize,
    /// Values, and pieces of text of [`BYTES_IN_A_PIECE`].
    pub(super) size: usize,
}

/// Bytes of text that count as much as a value.
pub(super) const BYTES_IN_A_PIECE: usize = 64;

impl Map {
    pub(super) fn get(&self, key: &Item) -> Option<&Item> {
        self.entries.get(&key.identity()).map(|(_, value)| value)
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
            Self::Many(many) => return many.extent,
            Self::Map(map) => return map.extent,
            Self::Text(text) => text.len(),
            Self::Pattern(pattern) => pattern.as_str().len(),
            _ => 0,
        };
        Extent {
            levels: 0,
            size: 1 + bytes / BYTES_IN_A_PIECE,
        }
    }

    /// Keys of maps come in their alphabetical order: what is stored keeps no other.
    pub(super) fn read(value: &Value, evaluator: &mut Evaluator<'_>) -> Outcome<Self> {
        Ok(match value {
            Value::Null | Value::Call(_) | Value::Unknown => Self::Null,
            Value::Bool(flag) => Self::Bool(*flag),
            Value::Number(number) => match number.as_i128() {
                Some(whole) => Self::Int(whole),
                None => Self::Float(number.as_f64().unwrap_or_default()),
            },
            Value::Text(text) => Self::text(text),
            Value::Sensitive(inner) => Self::read(inner, evaluator)?,
            Value::List(items) => {
                let items = items.iter().map(|item| Self::read(item, evaluator));
                let items = items.collect::<Outcome<Vec<_>>>()?;
                evaluator.many(Shape::List, items)?
            }
            Value::Map(entries) => {
                let mut sorted: Vec<_> = entries.iter().collect();
                sorted.sort_by_key(|(key, _)| *key);
                let pairs = sorted
                    .into_iter()
                    .map(|(key, value)| Ok((Self::text(key), Self::read(value, evaluator)?)));
                let pairs = pairs.collect::<Outcome<Vec<_>>>()?;
                evaluator.map(pairs)?
            }
        })
    }

    /// What the template gets of it.
    pub(super) fn write(&self) -> Outcome<Value> {
        Ok(match self {
            Self::Null => Value::Null,
            Self::Bool(flag) => Value::Bool(*flag),
            Self::Int(number) => match Number::from_i128(*number) {
                Some(number) => Value::Number(number),
                None => return Err("the result is a number of more than 64 bits".into()),
            },
            Self::Float(number) => match Number::from_f64(*number) {
                Some(number) => Value::Number(number),
                None => return Err("the result is no number that can be held".into()),
            },
            Self::Text(text) => Value::Text(text.to_string()),
            Self::Many(many) => {
                let items = many.items.iter().map(Self::write);
                Value::List(items.collect::<Outcome<_>>()?)
            }
            Self::Map(map) => {
                let pairs = map.entries.values();
                let pairs = pairs.map(|(key, value)| Ok((key.printed(), value.write()?)));
                Value::Map(pairs.collect::<Outcome<_>>()?)
            }
            Self::Pattern(_) => return Err("the result is a pattern, which is no value".into()),
        })
    }

    /// What counts as false: nothing, zero, and whatever is empty.
    pub(super) fn holds(&self) -> bool {
        match self {
            Self::Null => false,
            Self::Bool(flag) => *flag,
            Self::Int(number) => *number != 0,
            Self::Float(number) => *number != 0.0,
            Self::Text(text) => !text.is_empty(),
            Self::Many(many) => many.shape == Shape::Sequence || !many.items.is_empty(),
            Self::Map(map) => !map.entries.is_empty(),
            Self::Pattern(_) => true,
        }
    }

    /// A text that equal values have in common, and no others: `1`, `1.0` and true are equal.
    pub(super) fn identity(&self) -> String {
        let mut out = String::new();
        if self.may_write_out() {
            self.identify(&mut out);
        }
        out
    }

    /// Charges the budget for converting a list or map to a string. If that fails, the string is
    /// left empty, and the expression fails at its next charge.
    fn may_write_out(&self) -> bool {
        let size = self.extent().size;
        size == 1 || budget::spend(size).is_ok()
    }

    fn identify(&self, out: &mut String) {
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
            Self::Many(many) => {
                let mut items: Vec<String> = many.items.iter().map(Self::identity).collect();
                if many.shape == Shape::Set {
                    items.sort();
                }
                let signs = match many.shape {
                    Shape::List => "[]",
                    Shape::Sequence => "()",
                    Shape::Set => "<>",
                };
                write!(out, "{}{}{}", &signs[..1], items.join(","), &signs[1..])
            }
            Self::Map(map) => {
                let entries = map.entries.iter();
                let mut entries: Vec<String> = entries
                    .map(|(key, (_, value))| format!("{key}:{}", value.identity()))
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
            _ => self.identity() == other.identity(),
        }
    }

    /// Which of two comes first; none if they can't be compared.
    pub(super) fn order(&self, other: &Self) -> Option<Ordering> {
        match (self, other) {
            (Self::Null, Self::Null) => Some(Ordering::Equal),
            (Self::Null, _) => Some(Ordering::Less),
            (_, Self::Null) => Some(Ordering::Greater),
            (Self::Text(a), Self::Text(b)) => Some(a.cmp(b)),
            (Self::Int(a), Self::Int(b)) => Some(a.cmp(b)),
            _ => self.as_float()?.partial_cmp(&other.as_float()?),
        }
    }

    /// A number as one with a fraction.
    pub(super) fn as_float(&self) -> Option<f64> {
        match self {
            Self::Int(number) => Some(*number as f64),
            Self::Float(number) => Some(*number),
            _ => None,
        }
    }

    /// As `str` and `join` print it.
    pub(super) fn printed(&self) -> String {
        match self {
            Self::Null => "null".to_owned(),
            Self::Bool(flag) => flag.to_string(),
            Self::Int(number) => number.to_string(),
            Self::Float(number) => match Number::from_f64(*number) {
                Some(number) => number_text(&number),
                None => number.to_string(),
            },
            _ if !self.may_write_out() => String::new(),
            Self::Text(text) => text.to_string(),
            _ => self.quoted(),
        }
    }

    /// As Python prints it within a list.
    fn quoted(&self) -> String {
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
            Self::Many(many) => {
                let comma = if many.items.len() == 1 { "," } else { "" };
                let items = listed(&mut many.items.iter().map(Self::quoted));
                format!("({items}{comma})")
            }
            Self::Map(map) => {
                let pairs = map.entries.values();
                let mut pairs =
                    pairs.map(|(key, value)| format!("{}: {}", key.quoted(), value.quoted()));
                format!("{{{}}}", listed(&mut pairs))
            }
            Self::Pattern(pattern) => pattern.as_str().to_owned(),
            number => number.printed(),
        }
    }

    /// What it is, in words with article.
    pub(super) fn in_words(&self) -> &'static str {
        match self {
            Self::Null => "null",
            Self::Bool(_) => "a boolean",
            Self::Int(_) | Self::Float(_) => "a number",
            Self::Text(_) => "a string",
            Self::Many(many) => match many.shape {
                Shape::Set => "a set",
                _ => "a list",
            },
            Self::Map(_) => "a map",
            Self::Pattern(_) => "a pattern",
        }
    }
}
