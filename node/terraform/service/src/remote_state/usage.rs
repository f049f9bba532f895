//! Finds the outputs that a module reads from a `terraform_remote_state` data source.

use std::collections::BTreeSet;

use anneal_tf_modules::{Config, Module, ModuleNode};
use anneal_tf_syntax::{Body, Expr, ExprKind, Ident, StepKind, Traversal, parse_file};
use anneal_tf_value::Type;

const TYPE: &str = "terraform_remote_state";

/// The functions whose result holds every value of an object. `keys` and `length` are missing,
/// because they often only test whether one output exists.
const ENUMERATING_FUNCTIONS: [&str; 3] = ["jsonencode", "values", "yamlencode"];

/// The outputs that the expressions of a module refer to.
#[derive(Default)]
pub(super) struct Usage {
    pub(super) names: BTreeSet<String>,
    /// Whether an expression uses the `outputs` object as a whole, instead of a named output.
    pub(super) is_whole: bool,
    /// The literal keys of the `lookup` calls on the `outputs` object.
    pub(super) looked_up: BTreeSet<String>,
    /// Whether the value of an expression is sure to depend on every output.
    pub(super) needs_all: bool,
}

/// How a module gets the `outputs` object.
#[derive(Clone, Copy)]
enum Source<'a> {
    /// From the data source of this name.
    Data(&'a str),
    /// From its caller, as the variable of this name.
    Variable(&'a str),
}

/// The expressions that stand for a data source's outputs.
struct Subject<'a> {
    source: Source<'a>,
    /// The locals whose value is exactly the `outputs` object.
    aliases: BTreeSet<&'a str>,
}

impl<'a> Subject<'a> {
    fn with_aliases(module: &'a Module, source: Source<'a>) -> Self {
        let locals = module.locals.values();
        let aliases = locals.filter(|it| is_outputs(&it.expr, source));
        let aliases = aliases.map(|it| &*it.name).collect();
        Self { source, aliases }
    }

    /// Returns whether `expr` is exactly the `outputs` object, or one of its aliases.
    fn is(&self, expr: &Expr) -> bool {
        is_outputs(expr, self.source)
            || matches!(expr.kind(), ExprKind::Traversal(it)
                if it.root.as_str() == "local"
                    && it.steps.len() == 1
                    && it.attr(0).is_some_and(|name| self.aliases.contains(name)))
    }
}

impl Usage {
    /// Analyzes the references to the data source `name`.
    pub(super) fn of(module: &Module, name: &str) -> Self {
        let source = Source::Data(name);
        let aliases = BTreeSet::new();
        Self::of_subject(module, &Subject { source, aliases })
    }

    /// Like [`Self::of`], but a local that only renames `outputs` counts by its own uses.
    pub(super) fn through_locals(module: &Module, name: &str) -> Self {
        Self::of_subject(module, &Subject::with_aliases(module, Source::Data(name)))
    }

    /// Like [`Self::through_locals`], and adds the uses in the modules that are given `outputs`.
    pub(super) fn through_modules(config: &Config, node: &ModuleNode, name: &str) -> Self {
        Self::follow(config, node, Source::Data(name))
    }

    fn follow(config: &Config, node: &ModuleNode, source: Source<'_>) -> Self {
        let subject = Subject::with_aliases(&node.module, source);
        let mut usage = Self::of_subject(&node.module, &subject);
        for (call, child) in config.children(node) {
            for (name, _) in call.arguments.iter().filter(|(_, it)| subject.is(&it.expr)) {
                let mut inner = Self::follow(config, child, Source::Variable(name));
                let variable = child.module.variables.get(name);
                // The conversion to an object type drops the other outputs.
                if inner.needs_all
                    && let Some(constraint) = variable.and_then(|it| it.constraint.as_ref())
                    && let Type::Object(attributes) = constraint.ty()
                {
                    inner.needs_all = false;
                    inner
                        .looked_up
                        .extend(attributes.keys().map(ToString::to_string));
                }
                usage.merge(inner);
            }
        }
        usage
    }

    fn of_subject(module: &Module, subject: &Subject<'_>) -> Self {
        let mut usage = Self::default();
        let word = match subject.source {
            Source::Data(_) => TYPE,
            Source::Variable(name) => name,
        };
        for source in &module.sources {
            let text = source.text();
            if text.contains(word) || subject.aliases.iter().any(|alias| text.contains(alias)) {
                usage.add_body(&parse_file(source).0, subject, false, "");
            }
        }
        usage
    }

    pub(super) fn merge(&mut self, mut other: Self) {
        self.names.append(&mut other.names);
        self.is_whole |= other.is_whole;
        self.looked_up.append(&mut other.looked_up);
        self.needs_all |= other.needs_all;
    }

    /// Records the references to `subject` in `body` and its nested blocks. Set `is_inside` within
    /// the data source's own block, where `self` also refers to the data source. `kind` is the type
    /// of the block that has `body`.
    fn add_body(&mut self, body: &Body, subject: &Subject<'_>, is_inside: bool, kind: &str) {
        let content = body.content(|_| None, &mut Vec::new());
        let is_alias = |name: &str| subject.aliases.contains(name);
        for attribute in &content.attributes {
            let name = attribute.name.as_str();
            if kind == "locals" && is_alias(name) {
                continue;
            }
            // The receiver of a local or of a module's variable may use any part of the object.
            let is_passed_on = kind == "locals" || (kind == "module" && name != "for_each");
            self.needs_all |= !is_passed_on && subject.is(&attribute.expr);
            attribute.expr.walk(&mut |expr| self.add_use(expr, subject));
            for traversal in attribute.expr.traversals() {
                match (traversal.root.as_str(), subject.source) {
                    ("local", _) if traversal.attr(0).is_some_and(is_alias) => {
                        self.add(traversal, Some(0));
                    }
                    ("var", Source::Variable(variable)) if traversal.attr(0) == Some(variable) => {
                        self.add(traversal, Some(0));
                    }
                    (root, Source::Data(data))
                        if is_data_source(traversal, data) || (root == "self" && is_inside) =>
                    {
                        self.add(traversal, outputs_step(traversal));
                    }
                    _ => {}
                }
            }
        }
        for block in &content.blocks {
            let is_own = match subject.source {
                Source::Data(name) => block.labels.iter().map(Ident::as_str).eq([TYPE, name]),
                Source::Variable(_) => false,
            };
            self.add_body(
                &block.body,
                subject,
                is_inside || is_own,
                block.kind.as_str(),
            );
        }
    }

    /// Records what `expr` needs if it operates directly on the `outputs` object.
    fn add_use(&mut self, expr: &Expr, subject: &Subject<'_>) {
        match expr.kind() {
            ExprKind::For(it) if it.condition.is_none() && subject.is(&it.collection) => {
                self.needs_all = true;
            }
            ExprKind::Call(call) if call.args.first().is_some_and(|it| subject.is(it)) => {
                match (call.name.as_str(), call.args.get(1).map(Expr::kind)) {
                    ("lookup", Some(ExprKind::String(key))) => {
                        self.looked_up.insert(key.to_string());
                    }
                    (function, _) => self.needs_all |= ENUMERATING_FUNCTIONS.contains(&function),
                }
            }
            _ => {}
        }
    }

    /// Returns whether the configuration is sure to read the output `name`.
    pub(super) fn needs(&self, name: &str) -> bool {
        self.needs_all || self.names.contains(name) || self.looked_up.contains(name)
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

fn is_outputs(expr: &Expr, source: Source<'_>) -> bool {
    let ExprKind::Traversal(it) = expr.kind() else {
        return false;
    };
    match source {
        Source::Data(name) => {
            is_data_source(it, name) && outputs_step(it) == Some(it.steps.len() - 1)
        }
        Source::Variable(name) => {
            it.root.as_str() == "var" && it.steps.len() == 1 && it.attr(0) == Some(name)
        }
    }
}

#[cfg(test)]
mod tests {
    use anneal_tf_functions::NoHost;
    use anneal_tf_modules::MemoryLoader;

    use super::*;

    const MAIN: &str = r#"
        data "terraform_remote_state" "net" { backend = "anneal" }
        module "child" {
          source = "./child"
          net    = data.terraform_remote_state.net.outputs
        }"#;

    #[test]
    fn module_that_gets_the_whole_map_needs_only_what_it_uses() {
        let with_password = "object({ cidr = string, password = optional(string) })";
        for (ty, input, expected) in [
            ("any", "var.net.cidr", false),
            ("any", "local.net.cidr", false),
            ("any", "try(var.net.password, 0)", true),
            ("any", "lookup(local.net, \"password\", 0)", true),
            ("any", "jsonencode(var.net)", true),
            ("object({ cidr = string })", "jsonencode(var.net)", false),
            (with_password, "jsonencode(var.net)", true),
        ] {
            let child = format!(
                "variable \"net\" {{ type = {ty} }}\nlocals {{ net = var.net }}\n\
                 resource \"terraform_data\" \"a\" {{ input = {input} }}"
            );
            let mut loader = MemoryLoader::new([("main.tf", MAIN), ("child/main.tf", &*child)]);
            let mut errors = Vec::new();
            let loaded = anneal_tf_modules::load(&mut loader, &[], &NoHost, "default", &mut errors);
            let config = &loaded.unwrap_or_else(|| panic!("{errors:?}")).config;
            let usage = Usage::through_modules(config, config.root(), "net");
            assert_eq!(usage.needs("password"), expected, "{ty} {input}");
        }
    }
}
