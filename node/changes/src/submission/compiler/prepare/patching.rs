//! Prepares a submission that patches the stored stack.

use anneal_definition::{self as template, ParameterValues, SourceText};
use anneal_statemachine::command::Difference;

use super::{
    Compiler, PatchSource, PreparedChange, PreviousRevision, SourceTexts, TemplateSource,
    request_parameters, stored_parameters,
};
use crate::submission::{
    blobs,
    compiler::{
        adoption, patch,
        renamed::{self, detect_renames},
    },
    difference,
    error::SubmitError,
    reader::{CurrentStack, StackReader},
    receive::ReceivedSubmission,
};

impl Compiler {
    pub(super) fn prepare_patch(
        &self,
        received: &ReceivedSubmission,
        stored: &dyn StackReader,
        current_stack: CurrentStack,
    ) -> Result<PreparedChange, SubmitError> {
        let texts = SourceTexts::read(received)?;
        let header = &received.header;
        if header.nested_update.is_some() {
            let message = "nested stacks do not support patch requests: for a partial change, \
                 send an update request with `keep_absent` set";
            return Err(SubmitError::Argument(message.to_owned()));
        }
        if !header.imports.is_empty() {
            let message = "a patch cannot import objects: run `anneal apply --import` separately, \
                           before or after the patch";
            return Err(SubmitError::Argument(message.to_owned()));
        }
        let environment = blobs::read_environment(stored, &current_stack)?;
        let mut before = stored_parameters(stored, &current_stack)?;
        template::nested::clear_rejections(&mut before);
        template::nested::clear_overrides(&mut before);
        if self
            .frontend
            .needs_whole(texts.document, &environment, &before, &self.limits)
        {
            return self.prepare_patch_by_recompiling(
                received,
                stored,
                current_stack,
                before,
                &environment,
            );
        }
        let patched = patch::compile(&patch::Input {
            compiler: self,
            stored,
            current: &current_stack,
            header,
            texts: &texts,
            parameters: &request_parameters(header),
            files: &received.files,
        })?;
        let mut options = difference::merge_template_options(
            header.options,
            current_stack.options.clone(),
            stored,
        );
        options.tags = difference::merge_tags(header.tags.as_ref(), options.tags)?;
        let mut difference = Difference {
            options: Some(options).filter(|options| *options != current_stack.options),
            ..patched.difference
        };
        detect_renames(
            &*self.frontend,
            &self.registry,
            stored,
            &current_stack,
            (&patched.moved, renamed::Origin::Submission),
            &mut difference,
        )?;
        let (base, mut warnings) = (Some(&current_stack), patched.warnings);
        warnings.extend(adoption::disable_rollback(
            self,
            stored,
            base,
            &mut difference,
        )?);
        let parameters = match &difference.parameters {
            Some(changed) => blobs::read_parameters(&changed.bytes)?,
            None => stored_parameters(stored, &current_stack)?,
        };
        Ok(PreparedChange {
            base: Some(current_stack),
            constraint_checks: self.constraint_checks(
                &received.document.name,
                &difference,
                patched.custom_checks,
                &parameters,
            )?,
            difference,
            warnings,
        })
    }

    /// Prepares a patch by recompiling the root template, as required for stacks with groups or
    /// nested templates. Unchanged members and nested templates are skipped.
    fn prepare_patch_by_recompiling(
        &self,
        received: &ReceivedSubmission,
        stored: &dyn StackReader,
        current_stack: CurrentStack,
        before: ParameterValues,
        environment: &str,
    ) -> Result<PreparedChange, SubmitError> {
        let texts = SourceTexts::read(received)?;
        patch::reject_environment(&texts)?;
        let patch = PatchSource {
            header: &received.header,
            document: texts.document,
            files: &received.files,
        };
        self.recompile_with_patch(stored, current_stack, before, environment, &patch)
    }

    /// Applies `patch` to the stack's stored source and compiles the result. `before` holds the
    /// previous revision's parameter values.
    pub fn recompile_with_patch(
        &self,
        stored: &dyn StackReader,
        current_stack: CurrentStack,
        before: ParameterValues,
        environment: &str,
        patch: &PatchSource<'_>,
    ) -> Result<PreparedChange, SubmitError> {
        let header = patch.header;
        let stored_source = blobs::read_source(stored, &current_stack)?;
        let patched = self.frontend.patched(
            template::StoredText {
                head: &stored_source.head,
                environment,
                fragments: &stored_source.fragments,
                parameters: &before,
            },
            patch.document,
            &request_parameters(header),
            &self.limits,
        )?;
        let mut files = stored_source.files;
        let given = patch.files.iter();
        files.extend(given.map(|(path, file)| (path.clone(), file.clone())));
        let given = TemplateSource {
            header,
            template: SourceText {
                name: "the patched template",
                text: &patched.template,
            },
            environments: &[SourceText {
                name: "the stack's environment",
                text: environment,
            }],
            parameters: &patched.parameters,
            files: &files,
            exported: None,
        };
        let before = PreviousRevision {
            parameters: before,
            deleting: current_stack.deleting,
            converged: stored.is_converged(current_stack.id),
        };
        let options = difference::merge_template_options(
            header.options,
            current_stack.options.clone(),
            stored,
        );
        self.compile_and_diff(stored, &given, &before, Some(current_stack), options)
    }
}
