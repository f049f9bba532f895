//! Templates in older forms, said in today's words: CloudFormation's, and the first version of HOT with CloudFormation's
//! functions. What comes out is a tree like any other, whose parts stand where the user wrote them.
//!
//! What has no word today stays as it is: a function of its own ([`Function`](crate::function::Function) knows `Fn::Select` and the
//! like), or a mistake, which is told where it is read.

mod call;
mod cloudformation;

use std::collections::BTreeSet;

use anneal_definition::Limits;

pub(crate) use cloudformation::VERSIONS;

use crate::literal::{Reporter, json};
use crate::tree::{NodeKind, NodeRef, Rewriter, Tree};

/// The version of HOT that had CloudFormation's functions.
const FIRST_VERSION: &str = "2013-05-23";

/// The template in today's words; none if it is too large in them, which has been told.
pub(crate) fn in_todays_words(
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
        most_added: limits.alias_nodes,
        is_too_large: false,
    };
    match root.get("heat_template_version") {
        Some(version) if version.written() == FIRST_VERSION => {
            translator.resources = names(root.get("resources"));
            translator.part(root);
        }
        None if cloudformation::VERSIONS.iter().any(is_cloudformation) => {
            translator.resources = names(root.get("Resources"));
            translator.mappings = root.get("Mappings");
            translator.template(root, reporter);
        }
        _ => return Some(tree),
    }
    if translator.is_too_large {
        let most = limits.alias_nodes;
        let message =
            format!("Fn::FindInMap puts in more than {most} values: take smaller mappings");
        reporter.error(root, "Mappings", message);
        return None;
    }
    Some(translator.out.finish())
}

fn names(section: Option<NodeRef<'_>>) -> BTreeSet<&str> {
    let entries = section.and_then(NodeRef::entries).into_iter().flatten();
    entries.map(|entry| entry.name()).collect()
}

/// What CloudFormation's templates call functions.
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
    /// What `Ref` may mean beside a parameter.
    resources: BTreeSet<&'t str>,
    mappings: Option<NodeRef<'t>>,
    /// How many nodes mappings may add.
    most_added: usize,
    is_too_large: bool,
}

impl<'t> Translator<'t> {
    /// Any part in which functions may be called.
    fn part(&mut self, node: NodeRef<'t>) {
        match node.kind() {
            NodeKind::List => self.list(node, Self::part),
            NodeKind::Map => {
                let first = node.entries().into_iter().flatten().next();
                if !first.is_some_and(|entry| node.len() == 1 && self.call(entry)) {
                    self.map(node, Self::part);
                }
            }
            _ => self.out.copy(node),
        }
    }

    fn list(&mut self, node: NodeRef<'t>, mut item: impl FnMut(&mut Self, NodeRef<'t>)) {
        let open = self.out.open(NodeKind::List, node.position());
        for each in node.items().into_iter().flatten() {
            item(self, each);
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

/// The most that is kept of a template beside what it says in today's words: as much as Heat takes.
const OLDER_BYTES: usize = 1 << 20;

/// A template of CloudFormation's as JSON; `None`: it is none, or too large.
pub(crate) fn older_text(tree: &Tree) -> Option<String> {
    let root = tree.root();
    let is_older = |(key, _): &(&str, &str)| root.get(key).is_some();
    let is_older = root.get("heat_template_version").is_none() && VERSIONS.iter().any(is_older);
    // Every node takes at least one byte of JSON, so a larger tree need not be converted.
    let may_fit = root.span() as usize <= OLDER_BYTES;
    let text = (is_older && may_fit).then(|| json(root).to_string())?;
    (text.len() <= OLDER_BYTES).then_some(text)
}

#[cfg(test)]
mod tests;
