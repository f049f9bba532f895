//! Reads plain data from a syntax tree and serializes nodes as normalized JSON. Functions are not
//! evaluated here.

use anneal_definition::body::{write_number, write_text};
use anneal_definition::problem::{Collector, Reported, SourceId, nearest};
use anneal_definition::value::{Entries, Value};
use serde_json::{Map, Value as Json};

use crate::tree::{Entry, NodeKind, NodeRef};
use anneal_definition::{ProblemCode, ProblemMessage};

/// Reports problems for the nodes of a single source document.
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

    /// Reports an unknown key or keyword, suggesting the closest of `known`.
    pub(crate) fn unknown<'w>(
        &mut self,
        node: NodeRef<'_>,
        path: impl Into<String>,
        category: &str,
        word: &str,
        known: impl Iterator<Item = &'w str>,
    ) -> Reported {
        self.unknown_as(ProblemCode::UnknownName, node, path, category, word, known)
    }

    /// Like [`Self::unknown`], but with a specific problem code.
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

    /// Warns about an unknown key or keyword that Heat ignores, suggesting the closest of `known`.
    pub(crate) fn ignored<'w>(
        &mut self,
        node: NodeRef<'_>,
        path: impl Into<String>,
        category: &str,
        known: impl Iterator<Item = &'w str>,
    ) {
        let word = node.raw_text();
        let suggestion = nearest(word, known).map(|near| format!("; did you mean {near}?"));
        let suggestion = suggestion.unwrap_or_default();
        let message = format!("unknown {category} {word:?} is ignored{suggestion}");
        self.warning(node, path, message);
    }

    /// Reports a number that does not fit in 64 bits or that JSON cannot represent.
    pub(crate) fn bad_number(&mut self, node: NodeRef<'_>, path: impl Into<String>) -> Reported {
        let message = format!(
            "the number {} is out of range; quote it to use it as a string",
            node.raw_text()
        );
        self.error(node, path, message)
    }

    /// Returns the entries of an optional section. Reports a section that is neither a map nor null.
    pub(crate) fn section<'t>(
        &mut self,
        node: NodeRef<'t>,
        path: &str,
    ) -> Option<impl Iterator<Item = Entry<'t>> + use<'t>> {
        let entries = node.entries();
        if entries.is_none() && node.kind() != NodeKind::Null {
            let message = format!("must be a map, not {}", node.describe_type());
            self.error(node, path, message);
        }
        entries
    }

    /// Converts a node to a value without evaluating functions.
    pub(crate) fn literal(&mut self, node: NodeRef<'_>, path: &str) -> Result<Value, Reported> {
        Ok(match node.kind() {
            NodeKind::Null => Value::Null,
            NodeKind::Bool(flag) => Value::Bool(flag),
            NodeKind::Int | NodeKind::Float => match node.number() {
                Some(number) => Value::Number(number),
                None => return Err(self.bad_number(node, path)),
            },
            NodeKind::Text => Value::Text(node.raw_text().to_owned()),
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

    /// Like [`Self::literal`], but returns JSON.
    pub(crate) fn literal_json(&mut self, node: NodeRef<'_>, path: &str) -> Result<Json, Reported> {
        self.literal(node, path).map(|value| value.to_json())
    }

    /// Returns the text of a scalar, or `None` for null. Reports an error for a list or map.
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
                    format!("must be a string, not {}", node.describe_type()),
                );
                None
            }
            _ => Some(node.raw_text()),
        }
    }

    /// Like [`Self::text`], but reports a warning instead of an error for a list or map. Used for
    /// descriptions and labels, where Heat accepts any value.
    pub(crate) fn documentation<'t>(
        &mut self,
        node: NodeRef<'t>,
        path: impl Into<String>,
    ) -> Option<&'t str> {
        if !matches!(node.kind(), NodeKind::Map | NodeKind::List) {
            return self.text(node, path);
        }
        let found = node.describe_type();
        let message = format!(
            "expected a string, so {found} is ignored here; quote the text to \
             make it a string"
        );
        self.warning(node, path, message);
        None
    }

    /// Reads a boolean, or the string `true` or `false` in any case. Any other value causes a
    /// warning, and is true unless it is empty or zero, as in Heat.
    pub(crate) fn flag(&mut self, node: NodeRef<'_>, path: impl Into<String>) -> bool {
        let flag = match node.kind() {
            NodeKind::Bool(flag) => return flag,
            NodeKind::Text if node.raw_text().eq_ignore_ascii_case("true") => return true,
            NodeKind::Text if node.raw_text().eq_ignore_ascii_case("false") => return false,
            _ => !is_empty(node),
        };
        let found = node.describe_type();
        let message =
            format!("expected true or false, but found {found}; treating the value as {flag}");
        self.warning(node, path, message);
        flag
    }
}

/// Returns whether Python treats the node's value as false.
pub(crate) fn is_empty(node: NodeRef<'_>) -> bool {
    match node.kind() {
        NodeKind::Null => true,
        NodeKind::Bool(flag) => !flag,
        NodeKind::Int | NodeKind::Float => node.number().and_then(|it| it.as_f64()) == Some(0.0),
        NodeKind::Text => node.raw_text().is_empty(),
        NodeKind::List | NodeKind::Map => node.len() == 0,
    }
}

/// Serializes a node as JSON.
///
/// The `written` argument is a sorted list of node indices that need special handling. A listed
/// scalar keeps its source text, such as `"0644"` instead of 420.
///
/// A listed collection holds the arguments of `list_concat_unique`, and is serialized with an extra
/// null in front. The null is a flag that means "keep the first occurrence of a duplicate". Early
/// releases kept the last.
pub(crate) fn write_json(node: NodeRef<'_>, written: &[u32], out: &mut String) {
    let is_written = || written.binary_search(&node.index()).is_ok();
    match node.kind() {
        NodeKind::Null => out.push_str("null"),
        NodeKind::List => {
            out.push('[');
            let needs_marker = is_written();
            if needs_marker {
                out.push_str("null");
            }
            for (count, item) in node.items().into_iter().flatten().enumerate() {
                if needs_marker || count > 0 {
                    out.push(',');
                }
                write_json(item, written, out);
            }
            out.push(']');
        }
        NodeKind::Map => {
            let needs_marker = is_written();
            if needs_marker {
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
            if needs_marker {
                out.push_str("}]");
            }
        }
        _ if is_written() => write_text(node.raw_text(), out),
        NodeKind::Bool(flag) => out.push_str(if flag { "true" } else { "false" }),
        NodeKind::Int | NodeKind::Float => match node.number() {
            Some(number) => write_number(&number, out),
            None => write_text(node.raw_text(), out),
        },
        NodeKind::Text => write_text(node.raw_text(), out),
    }
}

/// Converts a node to JSON without interpreting functions.
pub(crate) fn json(node: NodeRef<'_>) -> Json {
    match node.kind() {
        NodeKind::Null => Json::Null,
        NodeKind::Bool(flag) => Json::Bool(flag),
        NodeKind::Int | NodeKind::Float => match node.number() {
            Some(number) => Json::Number(number),
            // JSON cannot represent this number, so use its source text.
            None => node.raw_text().into(),
        },
        NodeKind::Text => node.raw_text().into(),
        NodeKind::List => node.items().into_iter().flatten().map(json).collect(),
        NodeKind::Map => {
            let entries = node.entries().into_iter().flatten();
            let entries = entries.map(|entry| (entry.name().to_owned(), json(entry.value)));
            Json::Object(entries.collect::<Map<String, Json>>())
        }
    }
}
