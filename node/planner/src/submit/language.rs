//! Prevents a stack that was created from a template from being updated with a Terraform
//! configuration, and vice versa.

use anneal_definition::head_language;

use super::{
    blobs::stored_head,
    error::SubmitError,
    reader::{CurrentStack, StackReader, each_desired},
};

/// Returns whether the stack's source is a Terraform configuration instead of a template.
pub(crate) fn is_configuration(
    stored: &dyn StackReader,
    current: &CurrentStack,
) -> Result<bool, SubmitError> {
    let head = current.head.map(|digest| stored_head(stored, digest));
    Ok(head
        .transpose()?
        .is_some_and(|head| head_language(&head.template).is_some()))
}

/// Rejects an `operation`, such as `"suspend"`, that only a stack with a template supports.
///
/// # Errors
/// Returns an error if a Terraform configuration declares the stack, or storage cannot be read.
pub fn require_template(
    stored: &dyn StackReader,
    (namespace, name): (&str, &str),
    operation: &str,
) -> Result<(), SubmitError> {
    match stored.stack(namespace, name) {
        Some(current) if is_configuration(stored, &current)? => {
            Err(SubmitError::Argument(format!(
                "cannot {operation} stack {name}: it is declared by a Terraform configuration; edit \
             the configuration and run `anneal apply` in its directory"
            )))
        }
        _ => Ok(()),
    }
}

/// Rejects the deletion of a Terraform stack if any resource has `prevent_destroy`. Used for
/// deletions that skip planning.
pub(crate) fn check_prevent_destroy(
    stored: &dyn StackReader,
    (namespace, name): (&str, &str),
) -> Result<(), SubmitError> {
    let Some(current) = stored.stack(namespace, name) else {
        return Ok(());
    };
    if !is_configuration(stored, &current)? {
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
