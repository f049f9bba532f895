//! Parses YAML and JSON into a compact tree with source positions. Has no knowledge of templates.
//!
//! Nodes are stored in one array in document order, and all scalar text in one string. A node takes
//! 20 bytes and each list or map is directly followed by its descendants, so the tree of a template
//! with 10^6 resources needs about as much memory as its source.

mod builder;
mod json;
mod layout;
mod lookalike;
mod rewrite;
mod split;
mod yaml;

use anneal_definition::{Limits, Position};
use serde_json::Number;

use crate::scalar;

pub use rewrite::Rewriter;
pub use split::split;

/// A problem found while parsing a document, with its source position.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SyntaxError {
    pub position: Position,
    pub message: String,
}

impl SyntaxError {
    fn new(position: Position, message: impl Into<String>) -> Self {
        Self {
            position,
            message: message.into(),
        }
    }
}

/// The type of a tree node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NodeKind {
    Null,
    Bool(bool),
    /// An unquoted integer. The node stores its source spelling.
    Int,
    /// An unquoted floating-point number. The node stores its source spelling.
    Float,
    Text,
    List,
    Map,
}

#[derive(Clone, Copy, Debug)]
struct Node {
    kind: NodeKind,
    position: Position,
    /// For a scalar, the byte offset in `Tree::text`. For a list or map, the number of items or
    /// entries.
    first: u32,
    /// For a scalar, the length in bytes. For a list or map, the number of descendant nodes.
    second: u32,
}

/// A parsed YAML or JSON document. The root is node 0, which always exists.
#[derive(Clone, Debug, Default)]
pub struct Tree {
    nodes: Vec<Node>,
    text: String,
    errors: Vec<SyntaxError>,
    warnings: Vec<SyntaxError>,
    is_malformed: bool,
}

impl Tree {
    /// Parses a YAML or JSON document, enforcing `limits`.
    pub fn read(text: &str, limits: &Limits) -> Result<Self, SyntaxError> {
        if text.len() > limits.text_bytes {
            let message = format!(
                "the document is {} bytes long, which exceeds the limit of {}",
                text.len(),
                limits.text_bytes
            );
            return Err(SyntaxError::new(Position::default(), message));
        }
        let begin = text.trim_start_matches('\u{feff}').trim_start();
        if !["{", "//", "/*"]
            .iter()
            .any(|prefix| begin.starts_with(prefix))
        {
            return yaml::read(text, limits);
        }
        // JSON has its own parser because the YAML scanner buffers all tokens of a flow collection
        // and does not support surrogate pairs. A small document that is not valid JSON is retried
        // as flow-style YAML.
        match json::read(text, limits) {
            Err(json::JsonError::Other(error)) if text.len() <= json::MAX_FLOW_STYLE_BYTES => {
                yaml::read(text, limits).map_err(|_| error)
            }
            Err(json::JsonError::Other(mut error)) => {
                error.message.push_str(
                    "; a large document that starts with `{` must be valid JSON, not YAML",
                );
                Err(error)
            }
            Err(json::JsonError::Fatal(error)) => Err(error),
            Ok(tree) => Ok(tree),
        }
    }

    /// Returns the errors that did not stop parsing. At most
    /// `Limits::problems` are recorded.
    pub fn errors(&self) -> &[SyntaxError] {
        &self.errors
    }

    /// Returns `true` if an error made it impossible to tell keys from values. Further validation
    /// would then be misleading.
    pub fn is_malformed(&self) -> bool {
        self.is_malformed
    }

    /// Returns warnings about valid but probably unintended syntax. At most `Limits::problems` are
    /// recorded.
    pub fn warnings(&self) -> &[SyntaxError] {
        &self.warnings
    }

    pub fn root(&self) -> NodeRef<'_> {
        NodeRef {
            tree: self,
            index: 0,
        }
    }
}

/// A reference to a node, used to traverse the tree.
#[derive(Clone, Copy, Debug)]
pub struct NodeRef<'t> {
    tree: &'t Tree,
    index: u32,
}

impl<'t> NodeRef<'t> {
    fn node(self) -> &'t Node {
        &self.tree.nodes[self.index as usize]
    }

    pub fn kind(self) -> NodeKind {
        self.node().kind
    }

    pub fn position(self) -> Position {
        self.node().position
    }

    /// Identifies the node within its tree.
    pub fn index(self) -> u32 {
        self.index
    }

    /// Returns the number of nodes in this subtree, including the node itself.
    pub fn span(self) -> u32 {
        let node = self.node();
        match node.kind {
            NodeKind::List | NodeKind::Map => node.second + 1,
            _ => 1,
        }
    }

    /// Estimates how many bytes this node would use if converted to a value, with aliases expanded.
    pub fn footprint(self) -> usize {
        /// Memory overhead of a value in bytes, excluding its string data.
        const VALUE_BYTES: usize = 80;
        let start = self.index as usize;
        let nodes = self.tree.nodes[start..start + self.span() as usize].iter();
        let bytes = nodes.map(|node| match node.kind {
            NodeKind::List | NodeKind::Map => VALUE_BYTES,
            _ => VALUE_BYTES + node.second as usize,
        });
        bytes.sum()
    }

    /// Returns `true` if both subtrees have the same content, ignoring source positions.
    fn content_eq(self, other: Self) -> bool {
        let nodes = |node: Self| {
            let start = node.index as usize;
            node.tree.nodes[start..start + node.span() as usize].iter()
        };
        let text = |node: &Node| {
            let start = node.first as usize;
            &self.tree.text[start..start + node.second as usize]
        };
        self.span() == other.span()
            && nodes(self).zip(nodes(other)).all(|(one, other)| {
                one.kind == other.kind
                    && match one.kind {
                        NodeKind::List | NodeKind::Map => one.first == other.first,
                        _ => text(one) == text(other),
                    }
            })
    }

    /// Returns a scalar's source text with quotes removed and escapes resolved. Empty for lists and
    /// maps.
    pub fn raw_text(self) -> &'t str {
        let node = self.node();
        match node.kind {
            NodeKind::List | NodeKind::Map => "",
            _ => &self.tree.text[node.first as usize..(node.first + node.second) as usize],
        }
    }

    /// Returns the node's text if the node is a string.
    pub fn text(self) -> Option<&'t str> {
        (self.kind() == NodeKind::Text).then(|| self.raw_text())
    }

    /// Returns the node's numeric value, or `None` if the node is not a number or is out of range.
    pub fn number(self) -> Option<Number> {
        match self.kind() {
            NodeKind::Int => scalar::parse_int(self.raw_text()),
            NodeKind::Float => scalar::parse_float(self.raw_text()),
            _ => None,
        }
    }

    /// Returns the number of list items or map entries, or 0 for a scalar.
    #[expect(clippy::len_without_is_empty, reason = "a scalar is not empty")]
    pub fn len(self) -> usize {
        match self.kind() {
            NodeKind::List | NodeKind::Map => self.node().first as usize,
            _ => 0,
        }
    }

    fn children(self) -> Children<'t> {
        let end = self.index + self.span();
        Children {
            tree: self.tree,
            next: self.index + 1,
            end,
        }
    }

    /// Iterates over the items of a list. Returns `None` for other nodes.
    pub fn items(self) -> Option<impl Iterator<Item = NodeRef<'t>>> {
        (self.kind() == NodeKind::List).then(|| self.children())
    }

    /// Iterates over the entries of a map, whose keys are distinct strings. Returns `None` for
    /// other nodes.
    pub fn entries(self) -> Option<impl Iterator<Item = Entry<'t>>> {
        (self.kind() == NodeKind::Map).then(|| {
            let mut content = self.children();
            std::iter::from_fn(move || {
                let key = content.next()?;
                let value = content.next().expect("every map key should have a value");
                Some(Entry { key, value })
            })
        })
    }

    /// Returns the value for key `name`, or `None` if the key is missing or the node is not a map.
    /// The lookup is a linear scan, intended for small maps.
    pub fn get(self, name: &str) -> Option<NodeRef<'t>> {
        self.entries()?
            .find(|entry| entry.name() == name)
            .map(|entry| entry.value)
    }

    /// Describes the node's type for error messages, e.g. "a list".
    pub fn describe_type(self) -> &'static str {
        match self.kind() {
            NodeKind::Null => "nothing",
            NodeKind::Bool(_) => "a boolean",
            NodeKind::Int | NodeKind::Float => "a number",
            NodeKind::Text => "a string",
            NodeKind::List => "a list",
            NodeKind::Map => "a map",
        }
    }
}

/// A key-value pair of a map.
#[derive(Clone, Copy, Debug)]
pub struct Entry<'t> {
    pub key: NodeRef<'t>,
    pub value: NodeRef<'t>,
}

impl<'t> Entry<'t> {
    pub fn name(self) -> &'t str {
        self.key.raw_text()
    }
}

struct Children<'t> {
    tree: &'t Tree,
    next: u32,
    end: u32,
}

impl<'t> Iterator for Children<'t> {
    type Item = NodeRef<'t>;

    fn next(&mut self) -> Option<NodeRef<'t>> {
        if self.next >= self.end {
            return None;
        }
        let node = NodeRef {
            tree: self.tree,
            index: self.next,
        };
        self.next += node.span();
        Some(node)
    }
}

#[cfg(test)]
mod tests;
