//! Translates `lifecycle` settings, and rejects the features that a definition cannot express.

use anneal_definition::{Meta, ReplacementPolicy, push_pointer};
use anneal_hcl_config::{IgnoreChanges, Resource};
use anneal_hcl_plan::{Action, CheckKind, CheckStatus, Plan};
use anneal_hcl_syntax::{Diagnostic, StepKind};

use crate::symbolic::unsupported;

pub(super) fn reject_unsupported(plan: &Plan) -> Result<(), Diagnostic> {
    for change in &plan.resources {
        let feature = match change.action {
            _ if change.import_id.is_some() => "an `import` block",
            Action::Forget => "a `removed` block that keeps its object",
            _ => continue,
        };
        return Err(unsupported(feature).for_address(&change.address));
    }
    let mut checks = plan
        .checks
        .iter()
        .filter(|check| check.kind != CheckKind::Check);
    match checks.find(|check| check.status() == CheckStatus::Unknown) {
        Some(check) => {
            let error = unsupported("a condition that is not known until apply");
            Err(error.for_address(&check.address))
        }
        None => Ok(()),
    }
}

pub(super) fn meta(block: &Resource, creates_first: bool) -> Result<Meta, Diagnostic> {
    if let Some(provisioner) = block.provisioners.first() {
        return Err(unsupported("a provisioner").at(&provisioner.span));
    }
    if let Some(trigger) = block.lifecycle.replace_triggered_by.first() {
        return Err(unsupported("`replace_triggered_by`").at(trigger.span()));
    }
    let pointer = |steps: &[StepKind]| {
        let mut pointer = String::new();
        for StepKind::Attr(name) | StepKind::Index(name) | StepKind::Key(name) in steps {
            push_pointer(&mut pointer, name);
        }
        pointer.into()
    };
    Ok(Meta {
        replacement_policy: match creates_first {
            true => ReplacementPolicy::CreateFirst,
            false => ReplacementPolicy::DeleteFirst,
        },
        protect: block.lifecycle.prevent_destroy,
        ignore_changes: match &block.lifecycle.ignore_changes {
            IgnoreChanges::All => [pointer(&[])].into(),
            IgnoreChanges::Paths(paths) => paths.iter().map(|(steps, _)| pointer(steps)).collect(),
        },
        ..Meta::default()
    })
}
