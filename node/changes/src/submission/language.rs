//! The table of the operations that each stack language supports. A stack keeps the language in
//! which it was created.

use anneal_definition::head_language;
use anneal_proto::stored::v1::Head;

use crate::submission::{
    blobs::stored_head,
    error::SubmitError,
    reader::{CurrentStack, StackReader, each_desired},
};

/// The language of a stack's source.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Language {
    /// A Heat or CloudFormation template.
    Template,
    /// A Terraform configuration.
    Configuration,
}

/// A request whose availability depends on the stack's [`Language`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Operation {
    /// Plans, updates or patches the stack with a template, which may be the stored template.
    ApplyTemplate,
    /// Plans or applies a Terraform configuration.
    ApplyConfiguration,
    /// Deletes the stack by name, without its source.
    Delete,
    /// Returns to an earlier revision.
    Rollback,
    /// Suspends the stack's servers.
    Suspend,
    /// Takes or restores a snapshot.
    Snapshot,
    /// Imports an object outside of a plan.
    Import,
    /// Exports the stack in Heat's format.
    ExportTemplate,
}

impl Operation {
    /// Every operation, with its name in `v1::Stack::operations` and its verb in error messages.
    const ALL: [(Self, &str, &str); 8] = [
        (Self::ApplyTemplate, "apply_template", "apply a template to"),
        (
            Self::ApplyConfiguration,
            "apply_configuration",
            "apply a Terraform configuration to",
        ),
        (Self::Delete, "delete", "delete"),
        (Self::Rollback, "rollback", "roll back"),
        (Self::Suspend, "suspend", "suspend"),
        (Self::Snapshot, "snapshot", "take or restore a snapshot of"),
        (Self::Import, "import", "import an object into"),
        (
            Self::ExportTemplate,
            "export_template",
            "export the template of",
        ),
    ];
}

impl Language {
    /// Returns the language of the stack whose stored head is `head`.
    pub fn of(head: &Head) -> Self {
        head_language(&head.template).map_or(Self::Template, |_| Self::Configuration)
    }

    pub fn of_stack(stored: &dyn StackReader, current: &CurrentStack) -> Result<Self, SubmitError> {
        let head = current.head.map(|digest| stored_head(stored, digest));
        Ok(Self::of(&head.transpose()?.unwrap_or_default()))
    }

    /// Returns `None` if this language supports `operation`, and otherwise what the user
    /// can do instead.
    fn alternative(self, operation: Operation) -> Option<&'static str> {
        use Operation::{
            ApplyConfiguration, ApplyTemplate, Delete, ExportTemplate, Import, Rollback, Snapshot,
            Suspend,
        };
        match (self, operation) {
            (Self::Template, ApplyConfiguration) => {
                Some("run `anneal apply` with another name in --stack")
            }
            // Deleting by name is the only way to remove a stack whose configuration is lost or can
            // no longer be planned. `check_prevent_destroy` still applies.
            (Self::Template, _) | (Self::Configuration, ApplyConfiguration | Delete) => None,
            (Self::Configuration, ApplyTemplate) => Some(
                "edit the configuration and run `anneal apply .` in its directory. If the stack \
                 reads other stacks, `--stored --stack NAME` plans it from anywhere",
            ),
            (Self::Configuration, Suspend) => {
                Some("edit the configuration and run `anneal apply .` in its directory")
            }
            // Restoring an earlier revision would disregard later imports, `removed` blocks and
            // `prevent_destroy`.
            (Self::Configuration, Rollback | Snapshot) => Some(
                "to return to an earlier version, check out its files and run `anneal apply` in \
                 their directory",
            ),
            (Self::Configuration, Import) => {
                Some("add an `import` block and run `anneal apply` in its directory")
            }
            (Self::Configuration, ExportTemplate) => {
                Some("to export its state, run `anneal stack export` with --tfstate --show-secrets")
            }
        }
    }

    /// Returns the names of the operations that this language supports.
    pub fn operations(self) -> Vec<String> {
        let all = Operation::ALL.into_iter();
        let supported = all.filter(|(operation, ..)| self.alternative(*operation).is_none());
        supported.map(|(_, name, _)| name.to_owned()).collect()
    }

    /// Checks that this language, in which `stack` is written, supports `operation`.
    ///
    /// # Errors
    /// Returns [`SubmitError::Unsupported`] otherwise.
    pub fn require(self, operation: Operation, stack: &str) -> Result<(), SubmitError> {
        let Some(alternative) = self.alternative(operation) else {
            return Ok(());
        };
        let row = Operation::ALL.iter().find(|row| row.0 == operation);
        let verb = row.map_or("change", |row| row.2);
        let source = match self {
            Self::Template => "a template",
            Self::Configuration => "a Terraform configuration",
        };
        Err(SubmitError::Unsupported(format!(
            "cannot {verb} stack {stack}: it is declared by {source}; {alternative}"
        )))
    }
}

/// Checks that a stack supports `operation`. A stack that does not exist passes the check.
///
/// # Errors
/// Returns an error if the stack's language lacks the operation, or storage cannot be read.
pub fn require_operation(
    stored: &dyn StackReader,
    (namespace, name): (&str, &str),
    operation: Operation,
) -> Result<(), SubmitError> {
    match stored.stack(namespace, name) {
        Some(current) => Language::of_stack(stored, &current)?.require(operation, name),
        None => Ok(()),
    }
}

/// Rejects the deletion of a Terraform stack if any resource has `prevent_destroy`. Used for
/// deletions that skip planning.
pub fn check_prevent_destroy(
    stored: &dyn StackReader,
    (namespace, name): (&str, &str),
) -> Result<(), SubmitError> {
    let Some(current) = stored.stack(namespace, name) else {
        return Ok(());
    };
    if Language::of_stack(stored, &current)? == Language::Template {
        return Ok(());
    }
    let mut protected = None;
    each_desired(stored, current.id, |resource, desired| {
        // `prevent_destroy` is stored as `allow_destructive_repair: false`. No other Terraform
        // setting produces that value.
        let policy = desired.policy.as_deref();
        if policy.is_some_and(|it| it.allow_destructive_repair == Some(false)) {
            protected.get_or_insert(resource);
        }
    });
    protected.map_or(Ok(()), |resource| {
        Err(SubmitError::Argument(format!(
            "cannot delete stack {name}: {resource} has `prevent_destroy`; remove that setting and \
             run `anneal destroy` in the configuration's directory"
        )))
    })
}
