//! Finds the outputs that a module reads from a `terraform_remote_state` data source.

use std::collections::BTreeSet;

use anneal_tf_modules::Module;
use anneal_tf_syntax::{Body, Ident, StepKind, Traversal, parse_file};

const TYPE: &str = "terraform_remote_state";

/// The outputs that the expressions of a module refer to.
#[derive(Default)]
pub(super) struct Usage {
    pub(super) names: BTreeSet<String>,
    /// Whether an expression uses the `outputs` object as a whole, instead of a named output.
    pub(super) is_whole: bool,
}

impl Usage {
    /// Analyzes the references to the data source `name`.
    pub(super) fn of(module: &Module, name: &str) -> Self {
        let mut usage = Self::default();
        for source in module.sources.iter().filter(|it| it.text().contains(TYPE)) {
            usage.add_body(&parse_file(source).0, name, false);
        }
        usage
    }

    /// Records the references to the data source `name` in `body` and its nested blocks. Set
    /// `is_inside` within the data source's own block, where `self` also refers to the data source.
    fn add_body(&mut self, body: &Body, name: &str, is_inside: bool) {
        let content = body.content(|_| None, &mut Vec::new());
        let is_reference = |it: &&Traversal| match it.root.as_str() {
            "data" => it.attr(0) == Some(TYPE) && it.attr(1) == Some(name),
            root => root == "self" && is_inside,
        };
        for attribute in &content.attributes {
            let traversals = attribute.expr.traversals().into_iter();
            traversals.filter(is_reference).for_each(|it| self.add(it));
        }
        for block in &content.blocks {
            let is_own = block.labels.iter().map(Ident::as_str).eq([TYPE, name]);
            self.add_body(&block.body, name, is_inside || is_own);
        }
    }

    fn add(&mut self, traversal: &Traversal) {
        // Find the `outputs` step in `self.outputs`, `data.TYPE.NAME.outputs` or
        // `data.TYPE.NAME[KEY].outputs`.
        let at = [0, 2, 3]
            .into_iter()
            .find(|at| traversal.attr(*at) == Some("outputs"));
        let output = at.and_then(|at| traversal.steps.get(at + 1));
        match output.map(|step| &step.kind) {
            Some(StepKind::Attr(name) | StepKind::Key(name)) => {
                self.names.insert(name.to_string());
            }
            Some(StepKind::Index(_)) | None => self.is_whole = true,
        }
    }
}
