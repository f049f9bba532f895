//! Compiles a patch against the stored stack using point lookups, so that the cost is independent
//! of the stack's size. Does not interpret the patch language.

use std::{
    cell::RefCell,
    collections::{BTreeMap, BTreeSet},
};

use anneal_definition::{
    self as template, CustomCheck, Files, Fragment, Head, Moved, ParameterValues, StackView,
};
use anneal_proto::v1;
use anneal_statemachine::{command::Difference, id::Text, row::DesiredRow};
use bytes::Bytes;
use serde_json::Value;

use super::{
    define::DefinitionBuilder,
    plugin_catalog::PluginCatalog,
    prepare::{Compiler, SourceTexts, parse_delegated, stored_parameters},
    suspend,
};
use crate::submission::{
    blobs,
    difference::is_unchanged,
    error::{self, SubmitError},
    reader::{CurrentStack, StackReader},
};

/// Inputs for compiling a patch.
pub(crate) struct Input<'a> {
    pub(crate) compiler: &'a Compiler,
    pub(crate) stored: &'a dyn StackReader,
    pub(crate) current: &'a CurrentStack,
    pub(crate) header: &'a v1::SubmitHeader,
    pub(crate) texts: &'a SourceTexts<'a>,
    pub(crate) parameters: &'a BTreeMap<String, Value>,
    pub(crate) files: &'a Files,
}

/// The result of compiling a patch.
pub(crate) struct PreparedPatch {
    pub(crate) difference: Difference,
    /// Custom parameter constraints that providers still have to check.
    pub(crate) custom_checks: Vec<CustomCheck>,
    pub(crate) moved: Moved,
    pub(crate) warnings: Vec<v1::Problem>,
}

/// Rejects a patch that is submitted with an environment.
///
/// # Errors
/// Returns an error that names the first environment.
pub(super) fn reject_environment(texts: &SourceTexts<'_>) -> Result<(), SubmitError> {
    match texts.environments.first() {
        None => Ok(()),
        Some(environment) => Err(SubmitError::Argument(format!(
            "a patch cannot change the stack's environment: submit `{}` with a full template",
            environment.name
        ))),
    }
}

/// Compiles a patch into a difference.
pub(crate) fn compile(input: &Input<'_>) -> Result<PreparedPatch, SubmitError> {
    reject_environment(input.texts)?;
    let frontend = &*input.compiler.frontend;
    let view = StoredStackView::new(input.stored, input.current)?;
    let plugins = PluginCatalog::new(
        input.compiler,
        Some(&view.parameters),
        !input.header.delegated.is_empty(),
    );
    let compiled = frontend.compile_patch(&template::PatchInput {
        stack_name: &input.header.name,
        namespace: &input.header.namespace,
        view: &view,
        patch: input.texts.document,
        parameters: input.parameters,
        files: input.files,
        delegated: parse_delegated(input.header)?.as_ref(),
        catalog: &plugins,
        limits: &input.compiler.limits,
        uuid_tag: input.current.options.uuid_tag,
    });
    // Report a storage error first, because a failed read causes spurious compile errors.
    view.failure.take().map_or(Ok(()), Err)?;
    let compiled = compiled?;

    let registry = &plugins.registry(&input.compiler.registry);
    let mut builder = DefinitionBuilder::new(frontend, registry, input.texts.document.name);
    builder.is_delegated = !input.header.delegated.is_empty();
    let mut set = Vec::new();
    for resource in compiled.resources {
        let mut resource = builder.define(resource)?;
        if let (true, Some(definition)) =
            (input.current.options.suspended, &mut resource.definition)
        {
            suspend::set_suspended(registry, definition, true);
        }
        let desired = input.stored.desired(input.current.id, &resource.name);
        if !desired.is_some_and(|desired| is_unchanged(&desired, &resource)) {
            set.push(resource);
        }
    }
    builder.finish(input.texts.document.text, &input.compiler.limits)?;
    let head = compiled.head.as_ref().unwrap_or(&view.head);
    let head = blobs::encode_head(head, &view.environment, &compiled.outputs);
    let parameters = compiled.parameters.as_ref().map(blobs::encode_parameters);
    let difference = Difference {
        set,
        remove: compiled.removed.into_iter().map(Text::from).collect(),
        head: Some(head).filter(|head| input.current.head != Some(head.digest)),
        parameters: parameters.filter(|it| input.current.parameters != Some(it.digest)),
        options: None,
        ..Difference::default()
    };
    Ok(PreparedPatch {
        difference,
        custom_checks: compiled.custom_checks,
        moved: compiled.moved,
        warnings: compiled
            .warnings
            .iter()
            .map(error::problem_to_proto)
            .collect(),
    })
}

/// The compiler's view of the stored stack. `StackView` methods cannot return errors, so the first
/// storage error is saved for the caller to check.
struct StoredStackView<'a> {
    stored: &'a dyn StackReader,
    current: &'a CurrentStack,
    head: Head,
    environment: String,
    parameters: ParameterValues,
    failure: RefCell<Option<SubmitError>>,
}

impl<'a> StoredStackView<'a> {
    fn new(stored: &'a dyn StackReader, current: &'a CurrentStack) -> Result<Self, SubmitError> {
        let bytes = match current.head {
            Some(digest) => stored.blob(digest)?,
            None => Bytes::new(),
        };
        let head = blobs::read_head(&bytes)?;
        Ok(Self {
            stored,
            current,
            head: blobs::template_head(&head),
            environment: head.environment,
            parameters: stored_parameters(stored, current)?,
            failure: RefCell::new(None),
        })
    }

    fn desired(&self, resource: &str) -> Option<DesiredRow> {
        self.stored.desired(self.current.id, resource)
    }

    fn save_error<T>(&self, result: Result<T, SubmitError>) -> Option<T> {
        result
            .map_err(|error| self.failure.borrow_mut().get_or_insert(error).clone())
            .ok()
    }
}

impl StackView for StoredStackView<'_> {
    fn head(&self) -> Head {
        self.head.clone()
    }

    fn environment(&self) -> String {
        self.environment.clone()
    }

    fn parameters(&self) -> ParameterValues {
        self.parameters.clone()
    }

    fn type_of(&self, resource: &str) -> Option<String> {
        let definition = self.desired(resource)?.definition?;
        let definition = self.save_error(self.stored.definition(definition))?;
        Some(definition.type_name.to_string())
    }

    fn body_of(&self, resource: &str) -> Option<Vec<u8>> {
        let definition = self.desired(resource)?.definition?;
        let definition = self.save_error(self.stored.definition(definition))?;
        Some(definition.body.into())
    }

    fn fragment(&self, resource: &str) -> Option<Fragment> {
        let digest = self.desired(resource)?.fragment;
        let bytes = self.save_error(self.stored.blob(digest))?;
        self.save_error(blobs::read_fragment(&bytes))
    }

    fn users_of_parameter(&self, parameter: &str) -> Vec<String> {
        let users = self.stored.users_of_parameter(self.current.id, parameter);
        users.iter().map(|name| name.to_string()).collect()
    }

    fn dependents_of(&self, resource: &str) -> Vec<String> {
        let dependents = self.stored.dependents(self.current.id, resource);
        dependents.iter().map(|name| name.to_string()).collect()
    }

    fn dependencies_of(&self, resource: &str) -> Vec<String> {
        let Some(desired) = self.desired(resource) else {
            return Vec::new();
        };
        let definition = desired.definition;
        let definition = definition.and_then(|it| self.save_error(self.stored.definition(it)));
        let referred = definition.iter().flat_map(|it| it.references.iter());
        let names: BTreeSet<&str> = referred
            .map(|reference| &*reference.resource)
            .chain(desired.depends_on.iter().map(|name| &**name))
            .collect();
        names.into_iter().map(str::to_owned).collect()
    }
}
