//! Parts of a text that are plain data: their values, and their normal form as JSON. Knows no functions.

use anneal_definition::body::{write_number, write_text};
use anneal_definition::problem::{Collector, Reported, SourceId};
use anneal_definition::value::{Entries, Value};
use serde_json::{Map, Value as Json};

use crate::tree::{NodeKind, NodeRef};
use anneal_definition::{ProblemCode, ProblemMessage};

/// Where a reader of a section tells its problems.
pub(crate) struct Reporter<'c> {
    pub(crate) collector: &'c mut Collector,
    pub(crate) source: SourceId,
}

impl Reporter<'_> {
    pub(crate) fn error(
        &mut self,
        node: NodeRef<'_>,
        path: impl Into<String>,
        message: impl Into<ProblemMessage>,
    ) -> Reported {
        self.collector
            .error(self.source, node.position(), path.into(), message)
    }

    pub(crate) fn warning(
        &mut self,
        node: NodeRef<'_>,
        path: impl Into<String>,
        message: impl Into<ProblemMessage>,
    ) {
        self.collector
            .warning(self.source, node.position(), path.into(), message);
    }

    /// An error about a key or word that is not known.
    pub(crate) fn unknown<'w>(
        &mut self,
        node: NodeRef<'_>,
        path: impl Into<String>,
        what: &str,
        word: &str,
        known: impl Iterator<Item = &'w str>,
    ) -> Reported {
        self.unknown_as(ProblemCode::UnknownName, node, path, what, word, known)
    }

    /// As [`Self::unknown`], with a specific code.
    pub(crate) fn unknown_as<'w>(
        &mut self,
        code: ProblemCode,
        node: NodeRef<'_>,
        path: impl Into<String>,
        what: &str,
        word: &str,
        known: impl Iterator<Item = &'w str>,
    ) -> Reported {
        let message = code
            .message(format!("unknown {what} {word:?}"))
            .with("name", word);
        self.collector.unknown_word(
            self.source,
            node.position(),
            path.into(),
            message,
            word,
            known,
        )
    }

    /// A number that 64 bits or JSON cannot hold.
    pub(crate) fn bad_number(&mut self, node: NodeRef<'_>, path: impl Into<String>) -> Reported {
        let message = format!(
            "{} is no number that can be held; quote it if it is meant as text",
            node.written()
        );
        self.error(node, path, message)
    }

    /// The value of a part that is plain data.
    pub(crate) fn literal(&mut self, node: NodeRef<'_>, path: &str) -> Result<Value, Reported> {
        Ok(match node.kind() {
            NodeKind::Null => Value::Null,
            NodeKind::Bool(flag) => Value::Bool(flag),
            NodeKind::Int | NodeKind::Float => match node.number() {
                Some(number) => Value::Number(number),
                None => return Err(self.bad_number(node, path)),
            },
            NodeKind::Text => Value::Text(node.written().to_owned()),
            NodeKind::List => {
                let items = node.items().into_iter().flatten();
                Value::List(
                    items
                        .map(|item| self.literal(item, path))
                        .collect::<Result<_, _>>()?,
                )
            }
            NodeKind::Map => {
                let mut entries = Entries::with_capacity(node.len());
                for entry in node.entries().into_iter().flatten() {
                    entries.insert(entry.name().to_owned(), self.literal(entry.value, path)?);
                }
                Value::Map(entries)
            }
        })
    }

    /// The same as JSON.
    pub(crate) fn literal_json(&mut self, node: NodeRef<'_>, path: &str) -> Result<Json, Reported> {
        self.literal(node, path).map(|value| value.to_json())
    }

    /// Text, or an error; null is none.
    pub(crate) fn text<'t>(
        &mut self,
        node: NodeRef<'t>,
        path: impl Into<String>,
    ) -> Option<&'t str> {
        match node.kind() {
            NodeKind::Null => None,
            NodeKind::Map | NodeKind::List => {
                self.error(
                    node,
                    path,
                    format!("must be a string, not {}", node.in_words()),
                );
                None
            }
            _ => Some(node.written()),
        }
    }

    /// A boolean, or an error. Words that Heat takes for one are taken.
    pub(crate) fn flag(&mut self, node: NodeRef<'_>, path: impl Into<String>) -> Option<bool> {
        match node.kind() {
            NodeKind::Bool(flag) => return Some(flag),
            NodeKind::Text if node.written().eq_ignore_ascii_case("true") => return Some(true),
            NodeKind::Text if node.written().eq_ignore_ascii_case("false") => return Some(false),
            _ => {}
        }
        self.error(
            node,
            path,
            format!("must be true or false, not {}", node.in_words()),
        );
        None
    }
}

/// Writes a part of a text as JSON. `written`, sorted: scalars that stand for their text, not for the number that
/// YAML makes of it, and what `list_concat_unique` is given, which has to be told from what the first releases stored.
pub(crate) fn write_json(node: NodeRef<'_>, written: &[u32], out: &mut String) {
    let is_written = || written.binary_search(&node.index()).is_ok();
    match node.kind() {
        NodeKind::Null => out.push_str("null"),
        NodeKind::List => {
            out.push('[');
            let is_told_apart = is_written();
            if is_told_apart {
                out.push_str("null");
            }
            for (count, item) in node.items().into_iter().flatten().enumerate() {
                if is_told_apart || count > 0 {
                    out.push(',');
                }
                write_json(item, written, out);
            }
            out.push(']');
        }
        NodeKind::Map => {
            let is_told_apart = is_written();
            if is_told_apart {
                out.push_str("[null,{\"list_concat\":");
            }
            out.push('{');
            for (count, entry) in node.entries().into_iter().flatten().enumerate() {
                if count > 0 {
                    out.push(',');
                }
                write_text(entry.name(), out);
                out.push(':');
                write_json(entry.value, written, out);
            }
            out.push('}');
            if is_told_apart {
                out.push_str("}]");
            }
        }
        _ if is_written() => write_text(node.written(), out),
        NodeKind::Bool(flag) => out.push_str(if flag { "true" } else { "false" }),
        NodeKind::Int | NodeKind::Float => match node.number() {
            Some(number) => write_number(&number, out),
            None => write_text(node.written(), out),
        },
        NodeKind::Text => write_text(node.written(), out),
    }
}

/// Converts a node to JSON without interpreting functions.
pub(crate) fn json(node: NodeRef<'_>) -> Json {
    match node.kind() {
        NodeKind::Null => Json::Null,
        NodeKind::Bool(flag) => Json::Bool(flag),
        NodeKind::Int | NodeKind::Float => match node.number() {
            Some(number) => Json::Number(number),
            // One that JSON has no number for.
            None => node.written().into(),
        },
        NodeKind::Text => node.written().into(),
        NodeKind::List => node.items().into_iter().flatten().map(json).collect(),
        NodeKind::Map => {
            let entries = node.entries().into_iter().flatten();
            let entries = entries.map(|entry| (entry.name().to_owned(), json(entry.value)));
            Json::Object(entries.collect::<Map<String, Json>>())
        }
    }
}
