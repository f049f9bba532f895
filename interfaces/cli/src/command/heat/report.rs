//! Renders the plans and results of `anneal heat`.

use std::path::PathBuf;

use anneal_heat_migration::{Error, MigrationPlan, Progress};
use serde::Serialize;
use serde_json::{Value, json};

use crate::output::{self, Out, plan, text};

/// The status of a stack's migration to or from Heat when the command ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum MoveResult {
    Ready,
    Interrupted,
    Blocked,
    Moved,
    Failed,
}

/// The outcome of migrating a stack to or from Heat. Serialized as part of the command's JSON
/// output.
#[derive(Debug, Serialize)]
pub(super) struct Report {
    pub(super) name: String,
    /// The name in messages, which includes the namespace if several projects move.
    #[serde(skip)]
    pub(super) label: String,
    project: String,
    namespace: String,
    pub(super) status: MoveResult,
    resources: Vec<Value>,
    blockers: Vec<String>,
    warnings: Vec<String>,
    error: Option<String>,
    /// Path of the stack export that was saved before the move to or from OpenStack Heat. After a
    /// failed move, running the command again resumes from this file.
    backup_file: Option<String>,
}

impl Report {
    pub(super) fn of((project, namespace): (&str, &str), plan: &MigrationPlan) -> Self {
        let resources = plan.resources.iter().map(|resource| {
            json!({
                "name": resource.name,
                "type": resource.r#type,
                "action": resource.action,
                "properties": resource.properties,
                "because": Some(&resource.because).filter(|because| !because.is_empty()),
            })
        });
        Self {
            name: plan.name.clone(),
            label: plan.name.clone(),
            project: project.to_owned(),
            namespace: namespace.to_owned(),
            status: match plan.progress {
                _ if !plan.blockers.is_empty() => MoveResult::Blocked,
                Progress::NotStarted => MoveResult::Ready,
                Progress::Interrupted => MoveResult::Interrupted,
                Progress::Finished => MoveResult::Moved,
            },
            resources: resources.collect(),
            blockers: plan.blockers.clone(),
            warnings: plan.warnings.clone(),
            error: None,
            backup_file: None,
        }
    }

    pub(super) fn add_namespace_to_label(&mut self) {
        self.label = format!("{}/{}", self.namespace, self.name);
    }

    pub(super) fn finish(&mut self, moved: Result<(), Error>, backup_file: Option<PathBuf>) {
        self.backup_file = backup_file.map(|path| path.display().to_string());
        self.error = moved.err().map(|error| {
            let message = super::migration_failure(error).to_string();
            message.trim_start_matches("error: ").to_owned()
        });
        self.status = match self.error {
            None => MoveResult::Moved,
            Some(_) => MoveResult::Failed,
        };
    }

    /// Prints whether the stack was migrated to `target`. Ignores write errors, so that a closed
    /// standard output does not stop the migration of the remaining stacks.
    pub(super) fn print(&self, target: &str) {
        let Some(error) = &self.error else {
            let mut out = Out::new();
            let line = format!("Moved {} to {target}.", text::one_line(&self.label));
            return drop(out.line(&line).and_then(|()| out.finish()));
        };
        output::note(&format!("error: {error}"));
        if let Some(file) = &self.backup_file {
            output::note(&format!(
                "  the stack's export is saved in {file}; to finish moving the stack, run the \
                 command again"
            ));
        }
    }
}

/// Formats the plans for migrating stacks to `target` (Anneal or Heat). Lists only the resources
/// that need the operator's attention.
pub(super) fn describe(
    (project, namespace): (&str, &str),
    plans: &[MigrationPlan],
    target: &str,
) -> String {
    let project = text::one_line(project);
    if plans.is_empty() {
        return format!("Heat has no stacks in project {project}.\n");
    }
    let mut lines = format!(
        "Project {project}, namespace {}:\n",
        text::one_line(namespace)
    );
    for plan in plans {
        let updated = plan.resources.iter().filter(|it| !it.properties.is_empty());
        let resources = text::pluralize(plan.resources.len() as u64, "resource");
        let summary = match (plan.progress, updated.count()) {
            _ if !plan.blockers.is_empty() => "cannot be moved".to_owned(),
            (Progress::Finished, _) => format!("already in {target}"),
            (Progress::Interrupted, _) => "an earlier move of this stack was interrupted and can \
                be resumed"
                .to_owned(),
            (Progress::NotStarted, 0) => {
                format!("{target} can adopt {resources} without changing any")
            }
            (_, count) => {
                format!("{target} can adopt {resources}, and will update {count} of them")
            }
        };
        lines += &format!("{}: {summary}\n", text::one_line(&plan.name));
        for resource in &plan.resources {
            let has_details = !resource.properties.is_empty() || !resource.because.is_empty();
            if resource.action == "import" && has_details && !resource.depends_on_unknown {
                lines += &format!("{}\n{}", plan::heading(resource), plan::details(resource));
            }
        }
        for (label, messages) in [("blocked", &plan.blockers), ("warning", &plan.warnings)] {
            for message in messages {
                lines += &format!("  {label}: {}\n", text::one_line(message));
            }
        }
    }
    lines
}
