//! The steps of an edit, and how its plan presents them.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use anneal_plan_summary::history;
use anneal_planner::{
    InstanceAction, ObjectRecord, PlannedEdit, PlannedInstance, StoredInstance, StoredStack,
};
use anneal_proto::v1;
use anneal_tf_modules::address::{InstanceAddress, ResourceMode};
use anneal_tf_syntax::Diagnostic;

use crate::problems::to_problems;

#[derive(Default)]
pub(crate) struct Steps {
    pub(super) list: Vec<Step>,
    /// The objects that the steps add, or that take the place of others.
    pub(super) objects: Vec<ObjectRecord>,
    pub(super) planned: PlannedEdit,
    /// A sentence for each change that concerns no object.
    pub(super) notes: Vec<String>,
}

/// What the edit does to one resource.
pub(super) struct Step {
    /// The resource's name and instance before the edit, unless the edit adds the resource.
    pub(super) before: Option<(String, u64)>,
    /// The resource's name after the edit.
    pub(super) name: String,
    type_name: String,
    is_managed: bool,
    pub(super) action: Action,
    /// The sentence that the plan shows.
    pub(super) text: String,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Action {
    Import,
    Overwrite,
    ReplaceProvider,
    Move,
    Taint,
    Untaint,
    Forget,
}

impl Action {
    /// Returns the name in the API and in the plan's record.
    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Import => "import",
            Self::Overwrite => "overwrite",
            Self::ReplaceProvider => "replace_provider",
            Self::Move => "move",
            Self::Taint => "taint",
            Self::Untaint => "untaint",
            Self::Forget => "forget",
        }
    }
}

impl Step {
    /// `address` is the address after the edit.
    pub(super) fn new(
        address: &InstanceAddress,
        instance: Option<&StoredInstance>,
        action: Action,
        text: String,
    ) -> Self {
        let declared = || address.resource.type_name.to_string();
        Self {
            before: instance.map(|instance| (instance.name.clone(), instance.id)),
            name: address.to_resource_name(),
            type_name: instance.map_or_else(declared, |instance| instance.type_name.clone()),
            is_managed: address.resource.mode == ResourceMode::Managed,
            action,
            text,
        }
    }

    pub(super) fn forget(address: &InstanceAddress, instance: &StoredInstance) -> Self {
        let text = format!("{address} will be removed from the state, but not destroyed");
        Self::new(address, Some(instance), Action::Forget, text)
    }
}

impl Steps {
    /// Returns the actions on the stored instances.
    pub(crate) fn instances(&self) -> Vec<PlannedInstance> {
        let instances = self.list.iter().filter_map(|step| {
            Some(PlannedInstance {
                name: step.name.clone(),
                type_name: step.type_name.clone(),
                instance: Some(step.before.as_ref()?.1),
                action: match step.action {
                    Action::Forget | Action::Overwrite | Action::ReplaceProvider => {
                        InstanceAction::Forget
                    }
                    _ => InstanceAction::Unchanged,
                },
                drift: None,
                is_outdated: false,
                read: None,
                import: None,
                clears_taint: false,
            })
        });
        instances.collect()
    }

    pub(crate) fn resources(&self) -> Vec<v1::PreviewResource> {
        let resources = self.list.iter().map(|step| v1::PreviewResource {
            name: step.name.clone(),
            r#type: step.type_name.clone(),
            action: step.action.name().to_owned(),
            stateful: step.is_managed,
            ..Default::default()
        });
        resources.collect()
    }

    pub(crate) fn summary(&self) -> v1::PreviewSummary {
        if self.list.is_empty() && self.notes.is_empty() {
            let warning = Diagnostic::warning("no object in the state has this address");
            return v1::PreviewSummary {
                warnings: to_problems(&[warning]),
                ..Default::default()
            };
        }
        let mut counts = BTreeMap::<Action, u64>::new();
        for step in &self.list {
            *counts.entry(step.action).or_default() += 1;
        }
        let parts = counts.iter().map(|(action, count)| match action {
            Action::ReplaceProvider => format!("{count} with another provider"),
            _ => format!("{count} to {}", action.name()),
        });
        let parts = Vec::from_iter(parts);
        let count = |action| counts.get(&action).copied().unwrap_or(0);
        v1::PreviewSummary {
            forget: count(Action::Forget),
            import: count(Action::Import),
            changes: if parts.is_empty() {
                "the state changes".to_owned()
            } else {
                parts.join(", ")
            },
            has_changes: true,
            ..Default::default()
        }
    }

    pub(crate) fn document(&self, stack: &StoredStack) -> String {
        let mut text = "This plan edits the state, and changes no object:\n\n".to_owned();
        for line in self.list.iter().map(|step| &step.text).chain(&self.notes) {
            let _ = writeln!(text, "  # {line}");
        }
        if stack.revision > 0 && !stack.is_converged {
            text.push_str("\nNote: the work of an unfinished apply is left to a later plan.\n");
        }
        text
    }
}

/// Returns the plan as its revision keeps it.
pub(crate) fn recorded(
    summary: &v1::PreviewSummary,
    resources: &[v1::PreviewResource],
) -> v1::RecordedPlan {
    v1::RecordedPlan {
        changes: summary.changes.clone(),
        ..history::record(resources, &[], history::REVISION_BYTES)
    }
}

pub(super) fn unknown_deletion(address: &InstanceAddress) -> Diagnostic {
    let summary = format!("the outcome of deleting {address} is not known yet");
    Diagnostic::error(summary).with_detail("Apply again, or see `anneal stack explain`.")
}
