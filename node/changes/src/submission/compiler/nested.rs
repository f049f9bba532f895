//! Computes the parameters and outputs of a nested template. These are not stored, so the stack is
//! recompiled from its stored source.

use std::sync::Arc;

use anneal_definition::{self as template, SourceText, nested::NestedView};
use anneal_proto::stored::v1 as proto;

use super::{
    plugin_catalog::PluginCatalog,
    prepare::{Compiler, stored_parameters},
};
use crate::submission::{
    blobs,
    error::SubmitError,
    reader::{CurrentStack, StackReader},
};

/// The parameters, outputs and members of a nested template, ready for evaluation.
pub struct NestedTemplateView {
    /// Resolves references inside the nested template.
    pub inside: Arc<NestedView>,
    /// Each parameter, and whether the parameter is hidden.
    pub parameters: Vec<(proto::Output, bool)>,
    pub outputs: Vec<proto::Output>,
    /// Desired members, if the resource is a group.
    pub members: Vec<proto::Output>,
}

impl Compiler {
    /// Returns the nested template that `resource` expands to, or `None` if the resource is not
    /// nested.
    ///
    /// # Errors
    /// Returns an error if storage cannot be read, or the stored stack no longer compiles.
    pub fn nested_template(
        &self,
        stored: &dyn StackReader,
        (namespace, name): (&str, &str),
        current: &CurrentStack,
        resource: &str,
    ) -> Result<Option<NestedTemplateView>, SubmitError> {
        let environment = blobs::read_environment(stored, current)?;
        let before = stored_parameters(stored, current)?;
        let source = blobs::read_source(stored, current)?;
        let text = template::StoredText {
            head: &source.head,
            environment: &environment,
            fragments: &source.fragments,
            parameters: &before,
        };
        let empty_patch = SourceText {
            name: "nothing",
            text: "{}",
        };
        let patched =
            self.frontend
                .patched(text, empty_patch, &Default::default(), &self.limits)?;
        let found = self.frontend.inside(
            &template::Input {
                stack_name: name,
                namespace,
                template: SourceText {
                    name,
                    text: &patched.template,
                },
                environments: &[SourceText {
                    name: "the stack's environment",
                    text: &environment,
                }],
                parameters: &patched.parameters,
                files: &source.files,
                previous: Some(&before),
                delegated: None,
                catalog: &PluginCatalog::new(self, Some(&before), false),
                limits: &self.limits,
                uuid_tag: current.options.uuid_tag,
            },
            resource,
        )?;
        Ok(found.map(|inside| {
            let parameters = inside.parameters.iter();
            let parameters =
                parameters.map(|(value, hidden)| (blobs::encode_output(value), *hidden));
            NestedTemplateView {
                parameters: parameters.collect(),
                outputs: inside.outputs.iter().map(blobs::encode_output).collect(),
                members: inside.members.iter().map(blobs::encode_output).collect(),
                inside: Arc::new(inside),
            }
        }))
    }
}
