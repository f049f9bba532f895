//! Keeps templates and Terraform configurations apart: a stack never changes its language.

use anneal_definition::head_language;

use super::{
    blobs::stored_head,
    error::SubmitError,
    reader::{CurrentStack, StackReader},
};

/// Returns whether a Terraform configuration declares the stack.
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
