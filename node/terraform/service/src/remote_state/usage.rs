//! Finds the outputs that a module reads from a `terraform_remote_state` data source.

use std::collections::BTreeSet;

use anneal_tf_modules::Module;
use anneal_tf_syntax::{Body, Expr, ExprKind, Ident, StepKind, Traversal, parse_file};

const TYPE: &str = "terraform_remote_state";

/// The outputs that the expressions of a module refer to.
#[derive(Default)]
pub(super) struct Usage {
    pub(super) names: BTreeSet<String>,
    /// Whether an expression uses the `outputs` object as a whole, instead of a named output.
    pub(super) is_whole: bool,
}

/// The expressions that stand for a data source's outputs.
struct Subject<'a> {
    /// The name of the data source.
    name: &'a str,
    /// The locals whose value is exactly the `outputs` object.
    aliases: BTreeSet<&'a str>,
}

impl Usage {
    /// Analyzes the references to the data source `name`.
    pub(super) fn of(module: &Module, name: &str) -> Self {
        let aliases = BTreeSet::new();
        Self::of_subject(module, &Subject { name, aliases })
    }

    /// Like [`Self::of`], but a local that only renames `outputs` counts by its own uses.
    pub(super) fn through_locals(module: &Module, name: &str) -> Self {
        let locals = module.locals.values();
        let aliases = locals.filter(|it| is_outputs(&it.expr, name));
        let aliases = aliases.map(|it| &*it.name).collect();
        Self::of_subject(module, &Subject { name, aliases })
    }

    fn of_subject(module: &Module, subject: &Subject<'_>) -> Self {
        let mut usage = Self::default();
        for source in &module.sources {
            let text = source.text();
            if text.contains(TYPE) || subject.aliases.iter().any(|alias| text.contains(alias)) {
                usage.add_body(&parse_file(source).0, subject, false, false);
            }
        }
        usage
    }

    pub(super) fn merge(&mut self, mut other: Self) {
        self.names.append(&mut other.names);
        self.is_whole |= other.is_whole;
    }

    /// Records the references to `subject` in `body` and its nested blocks. Set `is_inside` within
    /// the data source's own block, where `self` also refers to the data source.
    fn add_body(&mut self, body: &Body, subject: &Subject<'_>, is_inside: bool, is_locals: bool) {
        let content = body.content(|_| None, &mut Vec::new());
        let is_alias = |name: &str| subject.aliases.contains(name);
        for attribute in &content.attributes {
            if is_locals && is_alias(attribute.name.as_str()) {
                continue;
            }
            for traversal in attribute.expr.traversals() {
                match traversal.root.as_str() {
                    "local" if traversal.attr(0).is_some_and(is_alias) => {
                        self.add(traversal, Some(0));
                    }
                    root if is_data_source(traversal, subject.name)
                        || (root == "self" && is_inside) =>
                    {
                        self.add(traversal, outputs_step(traversal));
                    }
                    _ => {}
                }
            }
        }
        for block in &content.blocks {
            let labels = block.labels.iter().map(Ident::as_str);
            let is_own = labels.eq([TYPE, subject.name]);
            let is_locals = block.kind.as_str() == "locals";
            self.add_body(&block.body, subject, is_inside || is_own, is_locals);
        }
    }

    /// `at` is the index of the step that selects the `outputs` object.
    fn add(&mut self, traversal: &Traversal, at: Option<usize>) {
        let output = at.and_then(|at| traversal.steps.get(at + 1));
        match output.map(|step| &step.kind) {
            Some(StepKind::Attr(name) | StepKind::Key(name)) => {
                self.names.insert(name.to_string());
            }
            Some(StepKind::Index(_)) | None => self.is_whole = true,
        }
    }
}

fn is_data_source(traversal: &Traversal, name: &str) -> bool {
    traversal.root.as_str() == "data"
        && traversal.attr(0) == Some(TYPE)
        && traversal.attr(1) == Some(name)
}

/// Finds the `outputs` step in `self.outputs`, `data.TYPE.NAME.outputs` or
/// `data.TYPE.NAME[KEY].outputs`.
fn outputs_step(traversal: &Traversal) -> Option<usize> {
    [0, 2, 3]
        .into_iter()
        .find(|at| traversal.attr(*at) == Some("outputs"))
}

fn is_outputs(expr: &Expr, name: &str) -> bool {
    matches!(expr.kind(), ExprKind::Traversal(it)
        if is_data_source(it, name) && outputs_step(it) == Some(it.steps.len() - 1))
}
