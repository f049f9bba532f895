//! A submission worked out against the stored stack: compiled, defined, compared. Everything that costs time and
//! nothing that has an effect; it blocks, and is run off the async threads. Knows nothing of proposals.

use std::{collections::BTreeMap, sync::Arc};

use anneal_definition::{
    self as template, CustomCheck, Delegated, Files, Frontend, Limits, MapCatalog, Moved,
    ParameterValues, SourceText, nested::DeployedGroups,
};
use anneal_proto::v1;
use anneal_provider::Registry;
use anneal_statemachine::{
    command::{Difference, StackAction, StackOptions},
    level::Feature,
    outcome::Rejection,
};
use serde_json::Value;

use super::{
    absent,
    define::Definer,
    deployed::DeployedStack,
    difference::{self, Declared},
    export::Left as Exported,
    import::{
        add_known, adopt, check_declared, has_object, imports, known_elsewhere, leave_undeclared,
        no_rollback, tell_apart,
    },
    patch,
    programs::{Programs, check_hosted},
    questions::{Checkers, Questions},
    reading::{StackNow, Stored},
    receive::{Received, Text},
    refusal::{self, Invalid, Refused},
    renamed::{check_deferred, note_renamed},
    stage, stored, suspend,
};

/// Compiles submissions and compares them with the stored stack. Works on threads that may block and know a runtime: those of
/// `spawn_blocking` and `block_in_place`.
#[derive(Clone)]
pub struct Compiler {
    /// The language in which submissions are written.
    pub frontend: Arc<dyn Frontend>,
    /// The providers.
    pub registry: Arc<Registry>,
    /// Their types, as templates are checked against them.
    pub catalog: Arc<MapCatalog>,
    /// Who checks custom constraints.
    pub checkers: Checkers,
    /// The bounds of templates.
    pub limits: Arc<Limits>,
}

/// What a submission comes to.
#[derive(Debug, Clone)]
pub struct Prepared {
    /// The stack that it changes; `None`: a new one.
    pub base: Option<StackNow>,
    /// The change.
    pub difference: Difference,
    /// What providers are still to be asked about it.
    pub questions: Questions,
    /// What is odd but not wrong.
    pub warnings: Vec<v1::Problem>,
}

/// A submission that nothing is wrong with.
#[derive(Debug, Clone)]
pub struct Validated {
    /// How many resources it declares.
    pub resources: usize,
    /// What providers are still to be asked about it.
    pub questions: Questions,
    /// What is odd but not wrong.
    pub warnings: Vec<v1::Problem>,
}

impl Compiler {
    /// A compiler with these providers and the default bounds.
    pub fn new(frontend: Arc<dyn Frontend>, registry: Arc<Registry>) -> Self {
        Self {
            frontend,
            catalog: Arc::new(super::catalog(&registry)),
            checkers: Checkers::of(&registry),
            registry,
            limits: Arc::default(),
        }
    }

    /// Works out a submission against the stack as it is now.
    ///
    /// # Errors
    /// Whatever the user must mend; and if the verb does not fit what is there.
    pub fn prepare(&self, received: &Received, stored: &dyn Stored) -> Result<Prepared, Refused> {
        let prepared = self.within(&received.memory).work_out(received, stored);
        // Of what ends for want of memory the compiler only says where.
        received.memory.check()?;
        let prepared = prepared?;
        // A preview says so too.
        stage::check(&prepared.difference)?;
        Ok(prepared)
    }

    fn work_out(&self, received: &Received, stored: &dyn Stored) -> Result<Prepared, Refused> {
        let header = &received.header;
        let now = stored.stack(&header.namespace, &header.name);
        let base = fit(header, now)?;
        let completed = absent::complete(&*self.frontend, received, stored, base.as_ref())?;
        let received = completed.as_ref().unwrap_or(received);
        let header = &received.header;
        if header.verb() == v1::Verb::Patch {
            let now = base.ok_or_else(|| not_found(&header.name))?;
            return self.prepare_patch(received, stored, now);
        }
        let mut before = Before::default();
        if let Some(now) = &base {
            before.parameters = values(stored, now)?;
            template::nested::forget_refused(&mut before.parameters);
            before.deleting = now.deleting;
            before.converged = stored.is_converged(now.id);
        } else {
            before.parameters = received.left.groups.clone();
        }
        let options = base
            .as_ref()
            .map_or_else(StackOptions::default, |now| now.options.clone());
        let mut options = difference::options(header.options, options);
        options.tags = difference::tags(header.tags.as_ref(), options.tags)?;
        // One that begins anew is awake.
        options.suspended &= !before.deleting;
        let texts = Texts::read(received)?;
        let given = Given {
            header,
            template: texts.document,
            environments: &texts.environments,
            parameters: &parameters(header),
            files: &received.files,
            left: received.is_export.then_some(&received.left),
        };
        self.compare(stored, &given, &before, base, options)
    }

    /// Compiles a whole template and compares it with the stored stack.
    fn compare(
        &self,
        stored: &dyn Stored,
        given: &Given<'_>,
        before: &Before,
        base: Option<StackNow>,
        options: StackOptions,
    ) -> Result<Prepared, Refused> {
        let header = given.header;
        let level = stored.feature_level();
        let deployed = base.as_ref();
        let deployed = deployed.map(|now| DeployedStack::new(self, stored, header, now));
        let groups = deployed.as_ref().map(|it| it as &dyn DeployedGroups);
        let declared = self.declare(level, given, before, options, groups);
        deployed.map_or(Ok(()), DeployedStack::finish)?;
        let (mut declared, left) = declared?;
        check_hosted(level, &declared.resources)?;
        let mut imports = imports(&header.imports)?;
        let mut warnings = left.warnings;
        let is_new_export = given.left.is_some() && base.is_none();
        warnings.extend(no_rollback(header, is_new_export, &mut declared.options));
        if let Some(exported) = given.left {
            // Values and the like have no object to be taken over.
            imports.retain(|import| has_object(import, &declared));
            warnings.extend(leave_undeclared(&mut imports, &declared));
            add_known(&mut imports, exported, &declared);
            tell_apart(&self.registry, stored, &mut imports, &declared)?;
            let left = (exported, &*header.imports);
            let known = known_elsewhere(&self.registry, stored, left, &declared);
            imports.extend(known);
        }
        check_declared(&imports, &declared)?;
        let mut difference = match &base {
            None => difference::from_nothing(declared),
            Some(now) => {
                check_deferred(stored, now, &left.moved, &declared.awaiting)?;
                difference::from_now(stored, now, declared)
            }
        };
        difference.imports = imports;
        if let Some(now) = &base {
            note_renamed(
                &*self.frontend,
                &self.registry,
                stored,
                now,
                &left.moved,
                &mut difference,
            )?;
        }
        if given.left.is_some() {
            difference.action = Some(StackAction::Adopt);
        }
        if header.adopt {
            adopt(stored, base.as_ref(), &mut difference);
        }
        Ok(Prepared {
            base,
            questions: self.questions(
                given.template.name,
                &difference,
                left.custom_checks,
                &left.parameters,
            )?,
            difference,
            warnings,
        })
    }

    /// Compiles a whole template on its own.
    ///
    /// # Errors
    /// Every problem.
    pub fn validate(&self, received: &Received) -> Result<Validated, Refused> {
        let nothing = Before::default();
        let options = StackOptions::default();
        let texts = Texts::read(received)?;
        let given = Given {
            header: &received.header,
            template: texts.document,
            environments: &texts.environments,
            parameters: &parameters(&received.header),
            files: &received.files,
            left: received.is_export.then_some(&received.left),
        };
        let declared = self
            .within(&received.memory)
            .declare(0, &given, &nothing, options, None);
        received.memory.check()?;
        let (declared, left) = declared?;
        // What no entry of the log could hold is refused when it is submitted.
        let difference = difference::from_nothing(declared);
        stage::check(&difference)?;
        Ok(Validated {
            resources: difference.set.len(),
            questions: self.questions(
                &received.document.name,
                &difference,
                left.custom_checks,
                &left.parameters,
            )?,
            warnings: left.warnings,
        })
    }

    fn questions(
        &self,
        document: &str,
        difference: &Difference,
        parameters: Vec<CustomCheck>,
        values: &ParameterValues,
    ) -> Result<Questions, Refused> {
        Questions::about(self, document, difference, parameters, values)
    }

    fn declare(
        &self,
        level: u32,
        given: &Given<'_>,
        before: &Before,
        options: StackOptions,
        deployed: Option<&dyn DeployedGroups>,
    ) -> Result<(Declared, Left), Refused> {
        let header = given.header;
        let previous = Some(&before.parameters);
        let programs = Programs::of(self, previous, !header.delegated.is_empty());
        let delegated = delegated(header)?;
        let input = template::Input {
            stack_name: &header.name,
            namespace: &header.namespace,
            template: given.template,
            environments: given.environments,
            parameters: given.parameters,
            files: given.files,
            previous: previous.filter(|values| !values.is_empty() && !before.deleting),
            delegated: delegated.as_ref(),
            catalog: &programs,
            limits: &self.limits,
        };
        let mut compiled = self.frontend.compile(&input, deployed)?;
        let pause_ms = self
            .frontend
            .longest_pause_ms(&compiled.parameters, &before.parameters);
        let most_ms = options.timeout_ms.unwrap_or(header.usual_timeout_ms);
        if most_ms > 0 && pause_ms >= most_ms {
            return Err(refusal::takes_too_long(given.template.name));
        }
        if level < Feature::StacksAreOperated.since() {
            // Members of the first release read no head that has it.
            compiled.head.written.clear();
        }
        let values = &mut compiled.parameters;
        template::provider::keep_provider_secrets(values, &before.parameters, before.converged);
        let registry = programs.registry(&self.registry);
        let mut definer = Definer::new(&*self.frontend, &registry, given.template.name);
        definer.is_for_a_visitor = !header.delegated.is_empty();
        let mut resources = Vec::with_capacity(compiled.resources.len());
        for resource in compiled.resources {
            let mut resource = definer.define(resource)?;
            if let (true, Some(definition)) = (options.suspended, &mut resource.definition) {
                suspend::put(&registry, definition, true);
            }
            resources.push(resource);
        }
        definer.end(given.template.text, &self.limits)?;
        let declared = Declared {
            resources,
            head: stored::head(&compiled.head, &compiled.environment, &compiled.outputs),
            parameters: stored::parameters(&compiled.parameters),
            options,
            awaiting: compiled.awaiting,
        };
        let left = Left {
            custom_checks: compiled.custom_checks,
            parameters: compiled.parameters,
            moved: compiled.moved,
            warnings: compiled.warnings.iter().map(refusal::problem).collect(),
        };
        Ok((declared, left))
    }

    fn prepare_patch(
        &self,
        received: &Received,
        stored: &dyn Stored,
        now: StackNow,
    ) -> Result<Prepared, Refused> {
        let texts = Texts::read(received)?;
        let header = &received.header;
        if !header.imports.is_empty() {
            let message = "a patch imports nothing: `anneal stack import` does, also before it";
            return Err(Refused::Argument(message.to_owned()));
        }
        let environment = stored::environment(stored, &now)?;
        let mut before = values(stored, &now)?;
        template::nested::forget_refused(&mut before);
        if self
            .frontend
            .needs_whole(texts.document, &environment, &before, &self.limits)
        {
            return self.prepare_patched_whole(received, stored, now, before, &environment);
        }
        let patched = patch::compile(&patch::Input {
            compiler: self,
            stored,
            now: &now,
            header,
            texts: &texts,
            parameters: &parameters(header),
            files: &received.files,
        })?;
        let mut options = difference::options(header.options, now.options.clone());
        options.tags = difference::tags(header.tags.as_ref(), options.tags)?;
        let mut difference = Difference {
            options: Some(options).filter(|options| *options != now.options),
            ..patched.difference
        };
        note_renamed(
            &*self.frontend,
            &self.registry,
            stored,
            &now,
            &patched.moved,
            &mut difference,
        )?;
        let parameters = match &difference.parameters {
            Some(changed) => stored::read_parameters(&changed.bytes)?,
            None => values(stored, &now)?,
        };
        Ok(Prepared {
            base: Some(now),
            questions: self.questions(
                &received.document.name,
                &difference,
                patched.custom_checks,
                &parameters,
            )?,
            difference,
            warnings: patched.warnings,
        })
    }

    /// Works out a patch of a stack in which something stands for others: its text is compiled as a whole.
    fn prepare_patched_whole(
        &self,
        received: &Received,
        stored: &dyn Stored,
        now: StackNow,
        before: ParameterValues,
        environment: &str,
    ) -> Result<Prepared, Refused> {
        let texts = Texts::read(received)?;
        patch::refuse_environment(&texts)?;
        let patch = Patch {
            header: &received.header,
            document: texts.document,
            files: &received.files,
        };
        self.prepare_again(stored, now, before, environment, &patch)
    }

    /// The same declaration with a patch in it, compiled with these values of the revision before.
    pub(crate) fn prepare_again(
        &self,
        stored: &dyn Stored,
        now: StackNow,
        before: ParameterValues,
        environment: &str,
        patch: &Patch<'_>,
    ) -> Result<Prepared, Refused> {
        let header = patch.header;
        let kept = stored::whole(stored, &now)?;
        let patched = self.frontend.patched(
            template::StoredText {
                head: &kept.head,
                environment,
                fragments: &kept.fragments,
                parameters: &before,
            },
            patch.document,
            &parameters(header),
            &self.limits,
        )?;
        let mut files = kept.files;
        let given = patch.files.iter();
        files.extend(given.map(|(path, file)| (path.clone(), file.clone())));
        let given = Given {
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
            left: None,
        };
        let before = Before {
            parameters: before,
            deleting: now.deleting,
            converged: stored.is_converged(now.id),
        };
        let options = difference::options(header.options, now.options.clone());
        self.compare(stored, &given, &before, Some(now), options)
    }
}

/// A patch, and what is given with it.
pub(crate) struct Patch<'a> {
    pub(crate) header: &'a v1::SubmitHeader,
    pub(crate) document: SourceText<'a>,
    pub(crate) files: &'a Files,
}

/// A whole template, and what is given with it.
struct Given<'a> {
    header: &'a v1::SubmitHeader,
    template: SourceText<'a>,
    environments: &'a [SourceText<'a>],
    parameters: &'a BTreeMap<String, Value>,
    files: &'a Files,
    /// What an exported stack has left: its objects are there.
    left: Option<&'a Exported>,
}

/// What a compilation leaves to others.
struct Left {
    custom_checks: Vec<CustomCheck>,
    parameters: ParameterValues,
    moved: Moved,
    warnings: Vec<v1::Problem>,
}

/// What matters to a declaration of the one before; nothing if there was none.
#[derive(Default)]
struct Before {
    parameters: ParameterValues,
    /// The stack is to go, and begins anew.
    deleting: bool,
    /// Nothing is there but what was declared.
    converged: bool,
}

/// The stack that a verb is about: none for a create, one for an update, either for an up.
fn fit(header: &v1::SubmitHeader, now: Option<StackNow>) -> Result<Option<StackNow>, Refused> {
    let name = || header.name.as_str().into();
    match (header.verb(), &now) {
        (v1::Verb::Unspecified, _) => {
            let message = "a submission without a verb".to_owned();
            return Err(Refused::Argument(message));
        }
        (v1::Verb::Create, Some(_)) => {
            return Err(Rejection::AlreadyExists { name: name() }.into());
        }
        (v1::Verb::Update | v1::Verb::Patch, None) => return Err(not_found(&header.name)),
        (v1::Verb::Patch, Some(now)) if now.deleting => {
            return Err(Refused::Deleting(header.name.clone()));
        }
        _ => {}
    }
    let revision = now.as_ref().map_or(0, |now| now.revision.0);
    match header.base_revision {
        Some(base) if base != revision && now.is_none() => Err(not_found(&header.name)),
        Some(base) if base != revision => {
            let current = anneal_statemachine::id::Revision(revision);
            Err(Rejection::BaseMoved { current }.into())
        }
        _ => Ok(now),
    }
}

fn not_found(name: &str) -> Refused {
    Rejection::StackNotFound { name: name.into() }.into()
}

/// The stored parameter values.
pub(crate) fn values(stored: &dyn Stored, now: &StackNow) -> Result<ParameterValues, Refused> {
    match now.parameters {
        Some(digest) => stored::read_parameters(&stored.blob(digest)?),
        None => Ok(ParameterValues::new()),
    }
}

fn parameters(header: &v1::SubmitHeader) -> BTreeMap<String, Value> {
    header
        .parameters
        .iter()
        .map(|given| (given.name.clone(), Value::String(given.value.clone())))
        .collect()
}

/// What whoever submits this has handed on.
pub(super) fn delegated(header: &v1::SubmitHeader) -> Result<Option<Delegated>, Refused> {
    if header.delegated.is_empty() {
        return Ok(None);
    }
    let rights = serde_json::from_str(&header.delegated);
    let rights = rights.map_err(|error| Refused::Argument(format!("delegated: {error}")))?;
    Ok(Some(rights))
}

/// The texts of a submission, as text.
pub(crate) struct Texts<'a> {
    pub(crate) document: SourceText<'a>,
    pub(crate) environments: Vec<SourceText<'a>>,
}

impl<'a> Texts<'a> {
    fn read(received: &'a Received) -> Result<Self, Refused> {
        let environments: Result<_, _> = received.environments.iter().map(source).collect();
        Ok(Self {
            document: source(&received.document)?,
            environments: environments?,
        })
    }
}

fn source(text: &Text) -> Result<SourceText<'_>, Refused> {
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
                message: "not UTF-8 text".to_owned(),
                code: anneal_template::ProblemCode::InvalidDocument.to_string(),
                ..Default::default()
            };
            Err(Refused::Invalid(Invalid {
                problems: vec![problem],
                total: 1,
            }))
        }
    }
}

#[cfg(test)]
mod tests;
