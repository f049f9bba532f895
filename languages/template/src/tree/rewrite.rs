//! A tree made of another one, part by part: some are taken as they are, others are said anew at the same place in the text.
//! Knows nodes, not what they mean.

use anneal_definition::Position;

use super::{Node, NodeKind, NodeRef, Tree};

/// A tree that is being made.
pub(crate) struct Rewriter<'t> {
    from: &'t Tree,
    nodes: Vec<Node>,
    /// That of the other tree, and after it the words that are new.
    text: String,
}

/// A list or map that is not complete yet.
#[must_use]
pub(crate) struct Open(usize);

impl<'t> Rewriter<'t> {
    pub(crate) fn new(from: &'t Tree) -> Self {
        Self {
            from,
            nodes: Vec::with_capacity(from.nodes.len()),
            text: from.text.clone(),
        }
    }

    /// Adds a part as it is.
    pub(crate) fn copy(&mut self, node: NodeRef<'t>) {
        let (start, span) = (node.index as usize, node.span() as usize);
        self.nodes
            .extend_from_slice(&self.from.nodes[start..start + span]);
    }

    /// Adds a text that stands for what was at the position.
    pub(crate) fn word(&mut self, word: &str, position: Position) {
        let first = self.text.len() as u32;
        self.text.push_str(word);
        self.nodes.push(Node {
            kind: NodeKind::Text,
            position,
            first,
            second: word.len() as u32,
        });
    }

    pub(crate) fn open(&mut self, kind: NodeKind, position: Position) -> Open {
        self.nodes.push(Node {
            kind,
            position,
            first: 0,
            second: 0,
        });
        Open(self.nodes.len() - 1)
    }

    /// Ends a list of so many items, or a map of so many entries.
    pub(crate) fn close(&mut self, open: Open, count: usize) {
        let content = self.nodes.len() - open.0 - 1;
        let node = &mut self.nodes[open.0];
        (node.first, node.second) = (count as u32, content as u32);
    }

    /// How many nodes more it has than the other one, once that is all in it.
    pub(crate) fn added(&self) -> usize {
        self.nodes.len().saturating_sub(self.from.nodes.len())
    }

    /// The tree; what was odd in the other one has been told.
    pub(crate) fn finish(self) -> Tree {
        Tree {
            nodes: self.nodes,
            text: self.text,
            ..Tree::default()
        }
    }
}
