//! Prepares a submission: compiles it, builds the definitions, and compares them with the stored
//! stack. Preparation is slow and blocking but has no side effects, so it runs on blocking threads.
//! Does not depend on proposals.

mod incremental;
mod patching;

use std::{collections::BTreeMap, sync::Arc};

use anneal_definition::{
    self as template, CompileIndex, CustomCheck, Delegated, Files, Frontend, Limits, MapCatalog,
    Moved, ParameterValues, SourceText, nested::DeployedGroups,
};
use anneal_proto::v1;
use anneal_provider_core::Registry;
use anneal_statemachine::{
    command::{Difference, StackAction, StackOptions},
    outcome::Rejection,
};
use serde_json::Value;

use self::incremental::{CachedIndex, Settings, partial_difference, random_seed};
use super::{
    admission::{Admission, CompliantStacks},
    adoption,
    cache::StackCache,
    constraints::{ConstraintCheckers, ConstraintChecks},
    define::DefinitionBuilder,
    deployed::DeployedStack,
    import::{
        adopt_leftovers, attach_provider_state, check_declared, data_only_imports,
        disable_rollback, disambiguate_ids, drop_undeclared, has_object, imports_from_proto,
    },
    keep_absent,
    plugin_catalog::PluginCatalog,
    renamed::{self, check_deferred, detect_renames},
    sources::{OutputReader, Sources},
    suspend,
};
use crate::submission::{
    blobs,
    difference::{self, StackDeclaration},
    error::{self, InvalidTemplate, SubmitError},
    language::{Operation, require_operation},
    reader::{CurrentStack, StackReader},
    receive::{ReceivedSubmission, SubmittedFile, export::ExportedState as Exported, is_revert},
    stage,
};

/// Compiles submissions and compares them with the stored stack. Must be used from `spawn_blocking`
/// or `block_in_place`, because it blocks on the Tokio runtime.
#[derive(Clone)]
pub struct Compiler {
    /// The language in which submissions are written.
    pub frontend: Arc<dyn Frontend>,
    /// The available providers.
    pub registry: Arc<Registry>,
    /// Schemas of the providers' types, against which templates are checked.
    pub catalog: Arc<MapCatalog>,
    /// The provider that checks each custom constraint.
    pub checkers: ConstraintCheckers,
    /// Size and complexity limits for templates.
    pub limits: Arc<Limits>,
    /// Reads the outputs of other stacks. `None` without a cluster.
    pub output_reader: Option<Arc<dyn OutputReader>>,
    /// The policy of the job's namespace, if the namespace has a policy.
    pub(crate) admission: Option<Arc<Admission>>,
    pub(crate) compliant: Arc<CompliantStacks>,
    /// Cached indexes for incremental compilation.
    pub(crate) indexes: StackCache<CachedIndex>,
}

/// A compiled submission, ready to be previewed or proposed.
#[derive(Debug, Clone)]
pub struct PreparedChange {
    /// The stack to change, or `None` for a new stack.
    pub base: Option<CurrentStack>,
    /// The difference from `base`.
    pub difference: Difference,
    /// Custom constraints that providers still have to check.
    pub constraint_checks: ConstraintChecks,
    /// Non-fatal problems found during compilation.
    pub warnings: Vec<v1::Problem>,
}

/// The result of successfully validating a submission.
#[derive(Debug, Clone)]
pub struct ValidatedTemplate {
    /// Number of declared resources.
    pub resources: usize,
    /// Custom constraints that providers still have to check.
    pub constraint_checks: ConstraintChecks,
    /// Non-fatal problems found during compilation.
    pub warnings: Vec<v1::Problem>,
}

impl Compiler {
    /// Creates a compiler with the given providers and the default limits.
    pub fn new(frontend: Arc<dyn Frontend>, registry: Arc<Registry>) -> Self {
        Self {
            frontend,
            catalog: Arc::new(super::catalog::catalog(&registry)),
            checkers: ConstraintCheckers::of(&registry),
            registry,
            limits: Arc::default(),
            output_reader: None,
            admission: None,
            compliant: Arc::default(),
            indexes: StackCache::default(),
        }
    }

    /// Compiles a submission and compares it with the current stack.
    ///
    /// # Errors
    /// Returns an error if the submission is invalid, or its verb conflicts with the stack's state,
    /// such as creating a stack that exists.
    pub fn prepare(
        &self,
        received: &ReceivedSubmission,
        stored: &dyn StackReader,
    ) -> Result<PreparedChange, SubmitError> {
        let prepared = self.prepare_unchecked(received, stored);
        // If memory ran out, report that error instead of the compiler's error, which only says
        // where compilation stopped.
        received.memory.check()?;
        let mut prepared = prepared?;
        if !is_revert(&received.header) {
            self.confirm_endpoints(&received.header, stored, &mut prepared)?;
        }
        // Check the size here, so that previews report oversized changes too.
        stage::check(&prepared.difference)?;
        self.admit(&received.header, &prepared.difference)?;
        Ok(prepared)
    }

    fn prepare_unchecked(
        &self,
        received: &ReceivedSubmission,
        stored: &dyn StackReader,
    ) -> Result<PreparedChange, SubmitError> {
        let header = &received.header;
        let current_stack = stored.stack(&header.namespace, &header.name);
        let base = resolve_base(header, current_stack)?;
        let operation = match header.verb() {
            v1::Verb::Delete => Operation::Delete,
            v1::Verb::Rollback => Operation::Rollback,
            _ => Operation::ApplyTemplate,
        };
        require_operation(stored, (&header.namespace, &header.name), operation)?;
        if is_revert(header) {
            let current_stack = base.ok_or_else(|| not_found(&header.name))?;
            return self.prepare_revert(header, stored, current_stack);
        }
        let completed = keep_absent::complete(&*self.frontend, received, stored, base.as_ref())?;
        let received = completed.as_ref().unwrap_or(received);
        let header = &received.header;
        if header.verb() == v1::Verb::Patch {
            let current_stack = base.ok_or_else(|| not_found(&header.name))?;
            return self.prepare_patch(received, stored, current_stack);
        }
        let mut before = PreviousRevision::default();
        if let Some(current_stack) = &base {
            before.parameters = stored_parameters(stored, current_stack)?;
            template::nested::clear_rejections(&mut before.parameters);
            super::nested_update::record(header, stored, current_stack, &mut before.parameters)?;
            before.deleting = current_stack.deleting;
            before.converged = stored.is_converged(current_stack.id);
        } else {
            before.parameters = received.exported.groups.clone();
        }
        let options = match &base {
            Some(current_stack) => current_stack.options.clone(),
            None => stored.initial_options(header.heat_groups),
        };
        let mut options = difference::merge_template_options(header.options, options, stored);
        options.tags = difference::merge_tags(header.tags.as_ref(), options.tags)?;
        // If the submission recreates a stack that is being deleted, the new stack does not inherit
        // the `suspended` option.
        options.suspended &= !before.deleting;
        let texts = SourceTexts::read(received)?;
        let given = TemplateSource {
            header,
            template: texts.document,
            environments: &texts.environments,
            parameters: &request_parameters(header),
            files: &received.files,
            exported: received.is_export.then_some(&received.exported),
        };
        self.compile_and_diff(stored, &given, &before, base, options)
    }

    /// Compiles a full template and compares the result with the stored stack.
    fn compile_and_diff(
        &self,
        stored: &dyn StackReader,
        given: &TemplateSource<'_>,
        before: &PreviousRevision,
        base: Option<CurrentStack>,
        options: StackOptions,
    ) -> Result<PreparedChange, SubmitError> {
        let header = given.header;
        let deployed = DeployedStack::new(self, stored, header, base.as_ref());
        let settings = Settings::new(self, header, &options);
        // An index describes only revisions that can exist, which rules out planned outputs.
        let uses_cache = header.planned_sources.is_empty();
        let earlier =
            uses_cache.then(|| self.cached_index(stored, header, base.as_ref(), &settings));
        let earlier = earlier.flatten();
        // Do not compile incrementally if the submission imports objects, because validating
        // imports requires all declared resources.
        let earlier = earlier.filter(|_| header.imports.is_empty() && given.exported.is_none());
        let declared = self.declare(given, before, options, Some(&deployed), earlier);
        deployed.finish()?;
        let (mut declared, extras) = declared?;
        let mut imports = imports_from_proto(&header.imports)?;
        let mut warnings = extras.warnings;
        let is_new_export = given.exported.is_some() && base.is_none();
        warnings.extend(disable_rollback(
            header,
            is_new_export,
            &mut declared.options,
        ));
        if let Some(exported) = given.exported {
            // Types such as `OS::Heat::Value` have no object to import.
            imports.retain(|import| has_object(import, &declared));
            warnings.extend(drop_undeclared(&mut imports, &declared));
            attach_provider_state(&mut imports, exported, &declared);
            disambiguate_ids(&self.registry, stored, &mut imports, &declared)?;
            let extras = (exported, &*header.imports);
            let known = data_only_imports(&self.registry, stored, extras, &declared);
            imports.extend(known);
        }
        check_declared(&imports, &declared)?;
        let mut difference = match &base {
            None => difference::for_new_stack(declared),
            Some(current_stack) => {
                check_deferred(stored, current_stack, &extras.moved, &declared.deferred)?;
                match extras.removed {
                    Some(names) => partial_difference(stored, current_stack, declared, names),
                    None => difference::for_existing_stack(stored, current_stack, declared),
                }
            }
        };
        if let Some(index) = extras.index.filter(|_| uses_cache) {
            self.offer_index(header, base.as_ref(), &difference, index, settings);
        }
        difference.imports = imports;
        if let Some(current_stack) = &base {
            detect_renames(
                &*self.frontend,
                &self.registry,
                stored,
                current_stack,
                (&extras.moved, renamed::Origin::Submission),
                &mut difference,
            )?;
        }
        if given.exported.is_some() {
            difference.action = Some(StackAction::Adopt);
        }
        if !is_new_export {
            let base = base.as_ref();
            warnings.extend(adoption::disable_rollback(
                self,
                stored,
                base,
                &mut difference,
            )?);
        }
        if header.adopt {
            adopt_leftovers(stored, base.as_ref(), &mut difference);
        }
        crate::submission::template_link::record(header, base.as_ref(), &mut difference)?;
        Ok(PreparedChange {
            base,
            constraint_checks: self.constraint_checks(
                given.template.name,
                &difference,
                extras.custom_checks,
                &extras.parameters,
            )?,
            difference,
            warnings,
        })
    }

    /// Validates a full template without reference to a stored stack.
    ///
    /// # Errors
    /// Returns all problems found in the template.
    pub fn validate(
        &self,
        received: &ReceivedSubmission,
    ) -> Result<ValidatedTemplate, SubmitError> {
        let no_previous = PreviousRevision::default();
        let options = StackOptions::default();
        let texts = SourceTexts::read(received)?;
        let given = TemplateSource {
            header: &received.header,
            template: texts.document,
            environments: &texts.environments,
            parameters: &request_parameters(&received.header),
            files: &received.files,
            exported: received.is_export.then_some(&received.exported),
        };
        let declared = self.declare(&given, &no_previous, options, None, None);
        received.memory.check()?;
        let (declared, extras) = declared?;
        // Apply the log entry size limit that a real submission would hit.
        let difference = difference::for_new_stack(declared);
        stage::check(&difference)?;
        self.admit_template(&difference)?;
        Ok(ValidatedTemplate {
            resources: difference.set.len(),
            constraint_checks: self.constraint_checks(
                &received.document.name,
                &difference,
                extras.custom_checks,
                &extras.parameters,
            )?,
            warnings: extras.warnings,
        })
    }

    fn constraint_checks(
        &self,
        document: &str,
        difference: &Difference,
        parameters: Vec<CustomCheck>,
        values: &ParameterValues,
    ) -> Result<ConstraintChecks, SubmitError> {
        ConstraintChecks::for_change(self, document, difference, parameters, values)
    }

    fn declare(
        &self,
        given: &TemplateSource<'_>,
        before: &PreviousRevision,
        options: StackOptions,
        deployed: Option<&dyn DeployedGroups>,
        earlier: Option<Arc<dyn CompileIndex>>,
    ) -> Result<(StackDeclaration, CompileExtras), SubmitError> {
        let header = given.header;
        let previous = Some(&before.parameters);
        let mut plugins = PluginCatalog::new(self, previous, !header.delegated.is_empty());
        plugins.sources = Sources::new(self.output_reader.as_deref(), header, deployed.is_none());
        let delegated = parse_delegated(header)?;
        let input = template::Input {
            stack_name: &header.name,
            namespace: &header.namespace,
            template: given.template,
            environments: given.environments,
            parameters: given.parameters,
            files: given.files,
            previous: previous.filter(|values| !values.is_empty() && !before.deleting),
            delegated: delegated.as_ref(),
            catalog: &plugins,
            limits: &self.limits,
            uuid_tag: options.uuid_tag,
        };
        let incremental = if deployed.is_some() {
            (self.frontend).compile_incremental(&input, deployed, earlier, random_seed())?
        } else {
            // A validation has no use for an index.
            self.frontend.compile(&input, None)?.into()
        };
        let mut compiled = incremental.compiled;
        let pause_ms = self
            .frontend
            .longest_pause_ms(&compiled.parameters, &before.parameters);
        let timeout_ms = options.timeout_ms.unwrap_or(header.usual_timeout_ms);
        if timeout_ms > 0 && pause_ms >= timeout_ms {
            return Err(error::update_timeout_error(given.template.name));
        }
        let values = &mut compiled.parameters;
        super::secret_parameters::record(values, &before.parameters);
        plugins.sources.store(values, &before.parameters)?;
        template::provider::keep_provider_secrets(values, &before.parameters, before.converged);
        let registry = plugins.registry(&self.registry);
        let mut builder = DefinitionBuilder::new(&*self.frontend, &registry, given.template.name);
        builder.is_delegated = !header.delegated.is_empty();
        let mut resources = Vec::with_capacity(compiled.resources.len());
        for resource in compiled.resources {
            let mut resource = builder.define(resource)?;
            if let (true, Some(definition)) = (options.suspended, &mut resource.definition) {
                suspend::set_suspended(&registry, definition, true);
            }
            resources.push(resource);
        }
        builder.finish(given.template.text, &self.limits)?;
        let declared = StackDeclaration {
            resources,
            head: blobs::encode_head(&compiled.head, &compiled.environment, &compiled.outputs),
            parameters: blobs::encode_parameters(&compiled.parameters),
            options,
            deferred: compiled.awaiting,
        };
        let extras = CompileExtras {
            custom_checks: compiled.custom_checks,
            parameters: compiled.parameters,
            moved: compiled.moved,
            removed: incremental.removed,
            index: incremental.index,
            warnings: compiled
                .warnings
                .iter()
                .map(error::problem_to_proto)
                .collect(),
        };
        Ok((declared, extras))
    }
}

/// A patch document with its request header and files.
pub struct PatchSource<'a> {
    pub header: &'a v1::SubmitHeader,
    pub document: SourceText<'a>,
    pub files: &'a Files,
}

/// A full template with its environments, parameters and files.
struct TemplateSource<'a> {
    header: &'a v1::SubmitHeader,
    template: SourceText<'a>,
    environments: &'a [SourceText<'a>],
    parameters: &'a BTreeMap<String, Value>,
    files: &'a Files,
    /// The resource state from a stack export. Set only if the submission adopts an exported stack.
    exported: Option<&'a Exported>,
}

/// Compiler results that are needed after the declaration is built.
struct CompileExtras {
    custom_checks: Vec<CustomCheck>,
    parameters: ParameterValues,
    moved: Moved,
    /// The names of the removed resources. Set only by an incremental compilation: its output omits
    /// unchanged resources, so absence does not imply removal.
    removed: Option<Vec<String>>,
    index: Option<Arc<dyn CompileIndex>>,
    warnings: Vec<v1::Problem>,
}

/// The parts of the previous revision that affect compilation. The default value represents a new
/// stack.
#[derive(Default)]
struct PreviousRevision {
    parameters: ParameterValues,
    /// Whether the stack is being deleted, in which case the submission recreates it.
    deleting: bool,
    /// Whether the stack has converged, so that no obsolete objects remain.
    converged: bool,
}

/// Checks the request's verb and base revision, and returns the base stack. `create` requires that
/// no stack exists, `update` and `patch` require a stack, and `up` accepts both.
pub fn resolve_base(
    header: &v1::SubmitHeader,
    current_stack: Option<CurrentStack>,
) -> Result<Option<CurrentStack>, SubmitError> {
    let name = || header.name.as_str().into();
    match (header.verb(), &current_stack) {
        (v1::Verb::Unspecified, _) => {
            let message = "the request does not specify an operation: set `verb` in its \
                header"
                .to_owned();
            return Err(SubmitError::Argument(message));
        }
        (v1::Verb::Create, Some(_)) => {
            return Err(Rejection::AlreadyExists { name: name() }.into());
        }
        (v1::Verb::Update | v1::Verb::Patch, None) => return Err(not_found(&header.name)),
        (v1::Verb::Patch, Some(current_stack)) if current_stack.deleting => {
            return Err(SubmitError::Deleting(header.name.clone()));
        }
        _ => {}
    }
    let revision = current_stack
        .as_ref()
        .map_or(0, |current_stack| current_stack.revision.0);
    match header.base_revision {
        Some(base) if base != revision && current_stack.is_none() => Err(not_found(&header.name)),
        Some(base) if base != revision => {
            let current = anneal_statemachine::id::Revision(revision);
            Err(Rejection::BaseMoved { current }.into())
        }
        _ => Ok(current_stack),
    }
}

fn not_found(name: &str) -> SubmitError {
    Rejection::StackNotFound { name: name.into() }.into()
}

/// Reads the stack's stored parameter values.
pub fn stored_parameters(
    stored: &dyn StackReader,
    current_stack: &CurrentStack,
) -> Result<ParameterValues, SubmitError> {
    match current_stack.parameters {
        Some(digest) => blobs::read_parameters(&stored.blob(digest)?),
        None => Ok(ParameterValues::new()),
    }
}

fn request_parameters(header: &v1::SubmitHeader) -> BTreeMap<String, Value> {
    header
        .parameters
        .iter()
        .map(|given| (given.name.clone(), Value::String(given.value.clone())))
        .collect()
}

/// Parses the credentials that the submitter delegated, if any.
pub(super) fn parse_delegated(header: &v1::SubmitHeader) -> Result<Option<Delegated>, SubmitError> {
    if header.delegated.is_empty() {
        return Ok(None);
    }
    let rights = serde_json::from_str(&header.delegated);
    let rights = rights
        .map_err(|error| SubmitError::Argument(format!("invalid `delegated` field: {error}")))?;
    Ok(Some(rights))
}

/// The documents of a submission, validated as UTF-8.
pub(crate) struct SourceTexts<'a> {
    pub(crate) document: SourceText<'a>,
    pub(crate) environments: Vec<SourceText<'a>>,
}

impl<'a> SourceTexts<'a> {
    fn read(received: &'a ReceivedSubmission) -> Result<Self, SubmitError> {
        let environments: Result<_, _> = received.environments.iter().map(decode_utf8).collect();
        Ok(Self {
            document: decode_utf8(&received.document)?,
            environments: environments?,
        })
    }
}

fn decode_utf8(text: &SubmittedFile) -> Result<SourceText<'_>, SubmitError> {
    let name = &text.name;
    match str::from_utf8(&text.data) {
        Ok(text) => Ok(SourceText { name, text }),
        Err(error) => {
            let before = &text.data[..error.valid_up_to()];
            let line = before.iter().filter(|byte| **byte == b'\n').count() + 1;
            let problem = v1::Problem {
                severity: "error".to_owned(),
                source: name.clone(),
                line: u32::try_from(line).unwrap_or(u32::MAX),
                message: "the file is not valid UTF-8".to_owned(),
                code: anneal_template::ProblemCode::InvalidDocument.to_string(),
                ..Default::default()
            };
            Err(SubmitError::Invalid(InvalidTemplate {
                problems: vec![problem],
                total: 1,
            }))
        }
    }
}

#[cfg(test)]
mod tests;
