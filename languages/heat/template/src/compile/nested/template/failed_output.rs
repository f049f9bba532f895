//! Handles errors in the outputs of nested templates.
//!
//! A generated resource evaluates all referenced outputs of a nested template. If any of those
//! outputs fails, the resource fails, and so does the stack.
//!
//! That is too severe if the failing output is only used by an output of the parent template. In
//! that case, the compiler copies the error into the parent's output, replacing its expression. The
//! nested output is then no longer referenced, so only the parent's output fails.

use crate::eval::function::{failure, failure_message};
use anneal_definition::value::Value;
use anneal_definition::{CompiledOutput, Reference, body};

use crate::compile::nested::expand::ExpandedResources;
use crate::compile::nested::join::CompositeContents;

fn error_in(output: &Value) -> Option<&str> {
    match output {
        // The attribute `outputs` of an `OS::Heat::Stack` holds all outputs.
        Value::Map(all) => all.values().find_map(failure_message),
        value => failure_message(value),
    }
}

impl ExpandedResources {
    /// Returns the error of the nested output that `reference` reads, if that output failed.
    fn output_error(&self, reference: &Reference) -> Option<String> {
        let CompositeContents::Outputs(outputs) =
            &self.composites.get(&reference.resource)?.contents
        else {
            return None;
        };
        let output = reference.attribute.as_deref()?;
        let message = error_in(outputs.get(output)?)?;
        let resource = reference.resource.rsplit('/').next()?;
        Some(format!("Error in {resource} output {output}: {message}"))
    }

    /// Returns whether an output of any nested template failed.
    pub(crate) fn has_failed_output(&self) -> bool {
        self.composites.values().any(|it| match &it.contents {
            CompositeContents::Outputs(all) => all.values().any(|it| error_in(it).is_some()),
            _ => false,
        })
    }

    /// Makes each of `outputs` fail if it references a nested output that failed.
    pub(crate) fn propagate_output_errors(&self, outputs: &mut [CompiledOutput]) {
        for output in outputs {
            if let Some(message) = output
                .references
                .iter()
                .find_map(|it| self.output_error(it))
            {
                output.body = body::encode_output(&failure(message));
                output.references.clear();
            }
        }
    }

    /// Finds the first resource that references a failed output of a nested template. Returns the
    /// resource's index and the output's error.
    pub(crate) fn find_needed_output_error(&self) -> Option<(usize, String)> {
        self.resources
            .iter()
            .enumerate()
            .find_map(|(index, resource)| {
                let mut references = resource.definition.as_ref()?.references.iter();
                Some((index, references.find_map(|it| self.output_error(it))?))
            })
    }
}
