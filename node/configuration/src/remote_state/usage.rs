//! Finds the outputs that a module reads from a `terraform_remote_state` data source.

use std::collections::BTreeSet;

use anneal_hcl_config::Module;
use anneal_hcl_syntax::{Body, StepKind, Traversal, parse_file};

const TYPE: &str = "terraform_remote_state";

/// The outputs that the expressions of a module refer to.
#[derive(Default)]
pub(super) struct Usage {
    pub(super) names: BTreeSet<String>,
    /// Whether an expression uses the outputs without naming one.
    pub(super) is_whole: bool,
}

impl Usage {
    /// Analyzes the references to the data source `name`.
    pub(super) fn of(module: &Module, name: &str) -> Self {
        let mut usage = Self::default();
        for source in module.sources.iter().filter(|it| it.text().contains(TYPE)) {
            usage.add_body(&parse_file(source).0, name);
        }
        usage
    }

    fn add_body(&mut self, body: &Body, name: &str) {
        let content = body.content(|_| None, &mut Vec::new());
        let is_reference = |it: &&Traversal| {
            it.root.as_str() == "data" && it.attr(0) == Some(TYPE) && it.attr(1) == Some(name)
        };
        for attribute in &content.attributes {
            let traversals = attribute.expr.traversals().into_iter();
            traversals.filter(is_reference).for_each(|it| self.add(it));
        }
        for block in &content.blocks {
            self.add_body(&block.body, name);
        }
    }

    fn add(&mut self, traversal: &Traversal) {
        // An instance key may come before the attribute.
        let at = [2, 3]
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
