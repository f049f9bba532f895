//! The arguments and lifecycle rules from an imported object's `resource` block.

use std::collections::BTreeSet;

use anneal_tf_compile::trace::TracedArguments;
use anneal_tf_modules::{IgnoreChanges, ProvisionerWhen, Resource};
use anneal_tf_syntax::StepKind;

/// A `resource` block, evaluated for one of its instances.
#[derive(Debug)]
pub(crate) struct ResourceBlock {
    pub(crate) arguments: TracedArguments,
    /// Value of `prevent_destroy`. An expression other than a constant counts as true.
    pub(crate) protect: bool,
    /// Whether the block has `destroy = false`.
    pub(crate) retain: bool,
    /// Names of the arguments that appear in Terraform's `lifecycle.ignore_changes`, even if only a
    /// nested field is listed. Contains `all` for `ignore_changes = all`.
    ignored: BTreeSet<String>,
    /// The provisioners and lifecycle rules that a template cannot express.
    pub(crate) unconverted: Vec<String>,
}

impl ResourceBlock {
    pub(crate) fn new(block: &Resource, arguments: TracedArguments) -> Self {
        let lifecycle = &block.lifecycle;
        let ignored = match &lifecycle.ignore_changes {
            IgnoreChanges::All => ["all".to_owned()].into(),
            IgnoreChanges::Paths(paths) => {
                let first = paths.iter().filter_map(|(steps, _)| steps.first());
                let name = |step: &StepKind| {
                    let (StepKind::Attr(name) | StepKind::Key(name) | StepKind::Index(name)) = step;
                    name.to_string()
                };
                first.map(name).collect()
            }
        };
        let provisioners = block.provisioners.iter().map(|it| match it.when {
            ProvisionerWhen::Create => format!("provisioner \"{}\"", it.type_name),
            ProvisionerWhen::Destroy => format!("destroy-time provisioner \"{}\"", it.type_name),
        });
        let rules = [
            ("replace_triggered_by", lifecycle.replace_triggered_by.len()),
            ("precondition", lifecycle.preconditions.len()),
            ("postcondition", lifecycle.postconditions.len()),
        ];
        let rules = rules.iter().filter(|(_, count)| *count > 0);
        Self {
            arguments,
            protect: lifecycle.constant_prevent_destroy().unwrap_or(true),
            retain: lifecycle.skip_destroy,
            ignored,
            unconverted: provisioners.chain(rules.map(|it| it.0.into())).collect(),
        }
    }

    pub(crate) fn ignores(&self, name: &str) -> bool {
        self.ignored.contains(name) || self.ignored.contains("all")
    }
}
