//! Translates legacy templates to current HOT syntax. Handles CloudFormation templates and the
//! first HOT version, which allowed CloudFormation functions. The output is an ordinary tree whose
//! nodes keep their original source positions.
//!
//! Constructs with no HOT equivalent are copied unchanged. They are either implemented directly by
//! [`Function`](crate::eval::function::Function), such as `Fn::Select`, or reported as errors by a later
//! pass.

mod call;
mod cloudformation;

use std::collections::BTreeSet;

use anneal_definition::Limits;

pub(crate) use cloudformation::VERSIONS;

use crate::literal::{Reporter, json};
use crate::tree::{NodeKind, NodeRef, Rewriter, Tree};

/// The only HOT version that supports CloudFormation functions.
pub(crate) const FIRST_VERSION: &str = "2013-05-23";

/// Translates a legacy template to current HOT syntax. Other templates are returned unchanged.
///
/// Reports an error and returns `None` if the translated template is too large.
pub(crate) fn translate_legacy(
    tree: Tree,
    limits: &Limits,
    reporter: &mut Reporter<'_>,
) -> Option<Tree> {
    let root = tree.root();
    let is_cloudformation = |(key, _): &(&str, &str)| root.get(key).is_some();
    let mut translator = Translator {
        out: Rewriter::new(&tree),
        resources: BTreeSet::new(),
        mappings: None,
        max_added_nodes: limits.alias_nodes,
        is_too_large: false,
    };
    match root.get("heat_template_version") {
        Some(version) if version.raw_text() == FIRST_VERSION => {
            translator.resources = section_keys(root.get("resources"));
            translator.translate_value(root);
        }
        None if cloudformation::VERSIONS.iter().any(is_cloudformation) => {
            translator.resources = section_keys(root.get("Resources"));
            translator.mappings = root.get("Mappings");
            translator.template(root, reporter);
        }
        _ => return Some(tree),
    }
    if translator.is_too_large {
        let limit = limits.alias_nodes;
        let message =
            format!("Fn::FindInMap expands to more than {limit} values; use smaller mappings");
        reporter.error(root, "Mappings", message);
        return None;
    }
    Some(translator.out.finish())
}

fn section_keys(section: Option<NodeRef<'_>>) -> BTreeSet<&str> {
    let entries = section.and_then(NodeRef::entries).into_iter().flatten();
    entries.map(|entry| entry.name()).collect()
}

/// Names of the CloudFormation intrinsic functions.
pub(crate) const FUNCTIONS: &[&str] = &[
    "Fn::Base64",
    "Fn::FindInMap",
    "Fn::GetAZs",
    "Fn::GetAtt",
    "Fn::If",
    "Fn::Join",
    "Fn::MemberListToMap",
    "Fn::Replace",
    "Fn::ResourceFacade",
    "Fn::Select",
    "Fn::Split",
    "Ref",
];

struct Translator<'t> {
    out: Rewriter<'t>,
    /// Resource names, used to decide whether a `Ref` refers to a resource or a parameter.
    resources: BTreeSet<&'t str>,
    mappings: Option<NodeRef<'t>>,
    /// Maximum number of syntax nodes that the translation may add by copying the `Mappings`
    /// section into `Fn::FindInMap` calls.
    max_added_nodes: usize,
    is_too_large: bool,
}

impl<'t> Translator<'t> {
    /// Translates a value that may contain function calls.
    fn translate_value(&mut self, node: NodeRef<'t>) {
        match node.kind() {
            NodeKind::List => self.list(node, Self::translate_value),
            NodeKind::Map => {
                let first = node.entries().into_iter().flatten().next();
                if !first.is_some_and(|entry| node.len() == 1 && self.call(entry)) {
                    self.map(node, Self::translate_value);
                }
            }
            _ => self.out.copy(node),
        }
    }

    fn list(&mut self, node: NodeRef<'t>, mut item: impl FnMut(&mut Self, NodeRef<'t>)) {
        let open = self.out.open(NodeKind::List, node.position());
        for element in node.items().into_iter().flatten() {
            item(self, element);
        }
        self.out.close(open, node.len());
    }

    fn map(&mut self, node: NodeRef<'t>, mut value: impl FnMut(&mut Self, NodeRef<'t>)) {
        let open = self.out.open(NodeKind::Map, node.position());
        for entry in node.entries().into_iter().flatten() {
            self.out.copy(entry.key);
            value(self, entry.value);
        }
        self.out.close(open, node.len());
    }
}

/// Maximum size of a legacy template that is stored in addition to its HOT translation. Matches
/// Heat's template size limit.
const MAX_LEGACY_BYTES: usize = 1 << 20;

/// Returns a CloudFormation template as JSON, or `None` if `tree` has another format or is too
/// large.
pub(crate) fn legacy_source(tree: &Tree) -> Option<String> {
    let root = tree.root();
    let is_legacy = |(key, _): &(&str, &str)| root.get(key).is_some();
    let is_legacy = root.get("heat_template_version").is_none() && VERSIONS.iter().any(is_legacy);
    // Skip the conversion if the node count alone exceeds the byte limit, because every node takes
    // at least one byte of JSON.
    let may_fit = root.span() as usize <= MAX_LEGACY_BYTES;
    let text = (is_legacy && may_fit).then(|| json(root).to_string())?;
    (text.len() <= MAX_LEGACY_BYTES).then_some(text)
}

#[cfg(test)]
mod tests;
