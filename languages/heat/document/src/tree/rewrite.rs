//! Builds a new tree from an existing tree by copying or replacing nodes while preserving source
//! positions. Does not interpret the nodes.

use anneal_definition::Position;

use super::{Node, NodeKind, NodeRef, Tree};

/// Builder for a tree that is derived from another tree.
pub struct Rewriter<'t> {
    from: &'t Tree,
    nodes: Vec<Node>,
    /// String storage for the new tree. Starts as a copy of `from.text`, and new strings are
    /// appended.
    text: String,
}

/// Handle to a list or map that must still be closed.
#[must_use]
pub struct OpenNode(usize);

impl<'t> Rewriter<'t> {
    pub fn new(from: &'t Tree) -> Self {
        Self {
            from,
            nodes: Vec::with_capacity(from.nodes.len()),
            text: from.text.clone(),
        }
    }

    /// Copies a subtree of the source tree unchanged.
    pub fn copy(&mut self, node: NodeRef<'t>) {
        let (start, span) = (node.index as usize, node.span() as usize);
        self.nodes
            .extend_from_slice(&self.from.nodes[start..start + span]);
    }

    /// Adds a string node that is attributed to `position` in the source.
    pub fn push_string(&mut self, string: &str, position: Position) {
        let first = self.text.len() as u32;
        self.text.push_str(string);
        self.nodes.push(Node {
            kind: NodeKind::Text,
            position,
            first,
            second: string.len() as u32,
        });
    }

    pub fn open(&mut self, kind: NodeKind, position: Position) -> OpenNode {
        self.nodes.push(Node {
            kind,
            position,
            first: 0,
            second: 0,
        });
        OpenNode(self.nodes.len() - 1)
    }

    /// Closes a list with `count` items or a map with `count` entries.
    pub fn close(&mut self, open: OpenNode, count: usize) {
        let content = self.nodes.len() - open.0 - 1;
        let node = &mut self.nodes[open.0];
        (node.first, node.second) = (count as u32, content as u32);
    }

    /// Returns the number of nodes by which the new tree exceeds the source tree.
    pub fn added_nodes(&self) -> usize {
        self.nodes.len().saturating_sub(self.from.nodes.len())
    }

    /// Returns the new tree. The source tree's errors and warnings were already reported and are
    /// not carried over.
    pub fn finish(self) -> Tree {
        Tree {
            nodes: self.nodes,
            text: self.text,
            ..Tree::default()
        }
    }
}
