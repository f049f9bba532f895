//! Compiles a whole template. This module only sequences the compilation steps, which other modules
//! implement.
//!
//! The submodules are mutually recursive: compiling a resource folds expressions, folding an
//! expression evaluates conditions, and expanding a nested template compiles more resources.

pub(crate) mod blocks;
pub(crate) mod condition;
mod excerpt;
pub(crate) mod fold;
pub(crate) mod ignore_changes;
mod inputs;
pub(crate) mod meta;
pub(crate) mod nested;
pub(crate) mod output;
pub(crate) mod provider;
pub(crate) mod resource;
mod root;

use std::cell::RefCell;

use anneal_definition::budget::{self, KEYS_PER_STEP};
use anneal_definition::lookup::LookupTable;
use anneal_definition::nested::{DeployedGroups, HEAT_FORM, NESTED, NestedView};
use anneal_definition::order::sort_topologically;
use anneal_definition::problem::{Collector, SourceId};
use anneal_definition::{
    Compiled, CompiledOutput, CompiledResource, Head, Input, Moved, ParameterValue, Position,
    Problem, ProblemCode, Problems, SourceText,
};

use self::blocks::{Blocks, Selection};
use self::condition::Conditions;
use self::excerpt::{ExcerptResources, omitted_in_moved};
use self::fold::{Folder, Neighbour, Neighbours, Scope, Uses};
use self::inputs::{add_parameters, environment};
use self::nested::{
    Deployed, ExpandedResources, InspectionTarget, MEMBER_PREFIX, NestingLevel, SizeEstimator,
    former_names, join, keep_processed_signals,
};
use self::resource::{Outline, ResourceCompiler, ResourceKind, StackContext};
use self::root::RootTemplate;
use crate::field_path::FieldPath;
use crate::head::{self, Sections};
use crate::implicit::{self, ImplicitRules};
use crate::legacy::{legacy_source, translate_legacy};
use crate::literal::Reporter;
use crate::moved::moved;
use crate::parameter::Parameters;
use crate::source::{finish, read};
use crate::tree::{NodeKind, NodeRef};

/// Compiles a whole template, or returns all problems found.
pub fn compile(input: &Input<'_>) -> Result<Compiled, Problems> {
    compile_update(input, None)
}

/// Like [`compile`], but for an existing stack. `deployed` describes each group's current members,
/// and is used to decide which of them to keep.
pub(crate) fn compile_update(
    input: &Input<'_>,
    deployed: Option<&dyn DeployedGroups>,
) -> Result<Compiled, Problems> {
    compile_with_blocks(input, deployed, &mut Blocks::default(), None)
}

/// Compiles a template, possibly incrementally. `blocks` decides which nested templates and group
/// members are unchanged, and `selection` does so for the root template's resources. Those are left
/// out of the result.
fn compile_with_blocks(
    input: &Input<'_>,
    deployed: Option<&dyn DeployedGroups>,
    blocks: &mut Blocks,
    selection: Option<&Selection<'_>>,
) -> Result<Compiled, Problems> {
    let excerpt = selection.and_then(Selection::excerpt);
    let template = SourceText {
        text: excerpt.as_deref().unwrap_or(input.template.text),
        ..input.template
    };
    let input = &Input { template, ..*input };
    budget::metered(input.limits, || {
        let mut collector = Collector::new(input.limits.problems);
        let compiled = compile_into(input, None, deployed, blocks, selection, &mut collector);
        finish(collector, compiled, |compiled, warnings| {
            compiled.warnings = warnings
        })
    })
}

/// Returns the parameters and outputs of `resource` if it is a nested template or group, and `None`
/// otherwise. `input` must be the input from which the stack was compiled.
pub fn inspect_nested(input: &Input<'_>, resource: &str) -> Result<Option<NestedView>, Problems> {
    let target = InspectionTarget {
        name: resource.to_owned(),
        found: RefCell::default(),
    };
    let compiled = budget::metered(input.limits, || {
        let mut collector = Collector::new(input.limits.problems);
        let blocks = &mut Blocks::default();
        let compiled = compile_into(input, Some(&target), None, blocks, None, &mut collector);
        finish(collector, compiled, |_, _| {})
    })?;
    Ok(target.finish(compiled.resources))
}

fn compile_into(
    input: &Input<'_>,
    target: Option<&InspectionTarget>,
    deployed: Option<&dyn DeployedGroups>,
    blocks: &mut Blocks,
    selection: Option<&Selection<'_>>,
    collector: &mut Collector,
) -> Option<Compiled> {
    let source = collector.source(input.template.name);
    // Extend the work budget to cover parsing the template. One step per byte is enough, because a
    // document has fewer syntax nodes than bytes.
    budget::credit(input.template.text.len() as u64);
    let tree = read(input.template.text, source, input.limits, collector);
    let errors_before = collector.errors();
    let mut environment = environment(input, collector)?;
    let environment_has_errors = collector.errors() > errors_before;
    let mut reporter = Reporter { collector, source };
    let tree = tree?;
    let written = legacy_source(&tree).unwrap_or_default();
    let tree = translate_legacy(tree, input.limits, &mut reporter)?;
    let sections = head::sections(tree.root(), &mut reporter)?;
    let mut parameters = Parameters::new(environment_has_errors);
    add_parameters(
        &mut parameters,
        &sections,
        &mut environment,
        input,
        &mut reporter,
    );
    let mut custom_checks = parameters.take_custom_checks();
    let scope = Scope {
        stack_name: input.stack_name,
        namespace: input.namespace,
        uuid_tag: input.uuid_tag,
        parameters: &parameters,
        files: input.files,
        limits: input.limits,
        neighbours: &NoNeighbours,
        level: NestingLevel::default(),
        version: sections.version,
    };
    let conditions = evaluate_conditions(sections.conditions, scope, reporter);
    let root = RootTemplate {
        input,
        sections: &sections,
        environment: &environment,
        scope,
        conditions: &conditions,
    };
    let providers = root.providers(Reporter { collector, source });
    let former_names = former_names(sections.moved, sections.resources);
    let context = StackContext {
        environment: &environment,
        catalog: input.catalog,
        providers: &providers,
        previous: input.previous,
        inspection: target,
        deployed: Deployed {
            groups: deployed,
            former_names: Some(&former_names),
        },
    };
    // A provider configuration that reads resources requires the full list of resources.
    if providers.may_read_resources {
        blocks.reject_all();
    }
    blocks.start(input, &environment, collector);
    let mut compiler = ResourceCompiler::new(collector, source, context, &conditions);
    let template = TemplateCompiler {
        sections: &sections,
        scope,
        conditions: &conditions,
        source,
        selection,
    };
    let (mut expanded, mut uses) = (ExpandedResources::default(), Uses::default());
    expanded.blocks = std::mem::take(blocks);
    let outputs = template.compile(&mut compiler, &mut expanded, &mut uses);
    *blocks = expanded.finish_expansion();
    let outputs = outputs?;
    // Renaming a nested template or group requires the full list of resources.
    if sections.moved.is_some() && !expanded.composites.is_empty() {
        blocks.reject_all();
    }
    let rules = if expanded.composites.is_empty() {
        compiler.rules()
    } else {
        ImplicitRules::of_all(input.catalog)
    };
    let missing = match target {
        None => {
            let readers = providers.secret_readers();
            let readers = readers.map(|readers| [&outputs[..], &[readers]].concat());
            let readers = readers.as_deref().unwrap_or(&outputs);
            let mut missing = join(
                &mut expanded.resources,
                &expanded.composites,
                readers,
                blocks,
            );
            // A reference to a missing group member is an error in a resource, but evaluates to
            // null in an output. Filter `missing` down to the errors, after charging the search to
            // the evaluation budget.
            budget::spend(missing.len() * expanded.resources.len() / KEYS_PER_STEP).ok()?;
            missing.retain(|missing| is_member_referenced(&expanded.resources, missing));
            missing
        }
        Some(target) => {
            // This compilation only inspects a nested template or group, so references to missing
            // group members are not errors. They evaluate to null.
            join(
                &mut expanded.resources,
                &expanded.composites,
                &target.extend_outputs(&outputs),
                blocks,
            );
            Vec::new()
        }
    };
    for (resource, member) in missing {
        let at = expanded
            .resources
            .iter()
            .position(|found| found.name == resource);
        let position = at.map_or(Position::default(), |at| expanded.positions[at]);
        let message = format!("invalid reference: this resource has no nested resource {member:?}");
        collector.error(source, position, format!("resources.{resource}"), message);
    }
    if let (None, Some((at, message))) = (target, expanded.find_needed_output_error()) {
        let path = format!("resources.{}", expanded.resources[at].name);
        collector.error(source, expanded.positions[at], path, message);
    }
    let ExpandedResources {
        mut resources,
        positions,
        ..
    } = expanded;
    custom_checks.append(&mut expanded.custom_checks);
    providers.add_files(&mut uses);
    providers.ignore_renewals(&mut resources, input.catalog);
    uses.verbatim_nodes.sort_unstable();
    let is_omitted = |name: &str| selection.is_some_and(|it| it.omitted(name).is_some());
    let omitted = omitted_in_moved(sections.moved, is_omitted);
    let mut moved = moved(
        sections.moved,
        resources.iter().map(|it| &*it.name).chain(omitted),
        &mut Reporter { collector, source },
    );
    extend_moves_to_nested(&mut moved, &resources, |name| {
        expanded.composites.contains_key(name)
    });
    let awaiting = expanded
        .composites
        .iter()
        .filter(|(_, joint)| joint.is_deferred());
    let awaiting = awaiting.map(|(path, _)| path.clone()).collect();
    let head = Head {
        text: head::normal_form(tree.root(), &uses.verbatim_nodes, None),
        files: uses.file_contents(),
        written,
    };
    budget::spend(0).ok()?;
    // Free the tree early: with 10^6 resources it is as large as the compiled definitions.
    drop(tree);
    if !rules.is_empty() {
        // A rule can read the definition of any resource in the root template.
        if let Some(selection) = selection
            && blocks.has_implicit_dependent(&resources, &rules)
        {
            selection.reject();
        }
        match implicit::add(&mut resources, &rules, input.limits) {
            Ok(0) => blocks.record_implicit(&resources, &rules),
            // Some implicit dependencies were dropped because they would form cycles. Finding those
            // cycles requires the whole dependency graph, so disable incremental compilation.
            Ok(_) => blocks.reject_all(),
            Err(exceeded) => {
                let position = positions[exceeded.resource];
                let path = format!("resources.{}", resources[exceeded.resource].name);
                collector.error(source, position, path, exceeded.message);
            }
        }
    }
    sort_topologically(&mut resources, &positions, source, collector).ok()?;
    if collector.errors() > 0 {
        return None;
    }
    let environment = environment.normal_form();
    let mut parameters = parameters.into_values();
    providers.put_secrets(&mut parameters);
    if !expanded.composites.is_empty() {
        let marker = ParameterValue {
            value: match input.previous.and_then(|values| values.get(NESTED)) {
                Some(stored) => stored.value.clone(),
                None if deployed.is_some_and(DeployedGroups::uses_heat_form) => HEAT_FORM.into(),
                None => true.into(),
            },
            hidden: true,
            given: false,
        };
        parameters.insert(NESTED.to_owned(), marker);
    }
    parameters.append(&mut expanded.internal_state);
    keep_processed_signals(&mut parameters, input.previous, |policy| {
        blocks.is_skipped(policy)
            || resources.iter().any(|it| it.name == policy)
            || is_omitted(policy)
    });
    Some(Compiled {
        head,
        environment,
        custom_checks,
        parameters,
        resources,
        outputs,
        moved,
        awaiting,
        warnings: Vec::new(),
    })
}

/// Returns whether any resource references `member` of `group`.
fn is_member_referenced(
    resources: &[CompiledResource],
    (group, member): &(String, String),
) -> bool {
    let of_member = format!("{MEMBER_PREFIX}{member}");
    let matches_member = |attribute: &str| {
        let rest = attribute.strip_prefix(&of_member);
        rest.is_some_and(|rest| rest.is_empty() || rest.starts_with('.'))
    };
    let definitions = resources.iter().filter_map(|it| it.definition.as_ref());
    let mut references = definitions.flat_map(|definition| &definition.references);
    references.any(|found| {
        found.resource == *group && found.attribute.as_deref().is_some_and(matches_member)
    })
}

/// Extends the rename of a nested template or group to all resources inside it.
fn extend_moves_to_nested(
    moved: &mut Moved,
    resources: &[CompiledResource],
    is_composite: impl Fn(&str) -> bool,
) {
    let outer: Vec<(String, String)> = moved
        .iter()
        .filter(|(_, new)| is_composite(new))
        .map(|(old, new)| (old.clone(), new.clone()))
        .collect();
    if budget::spend(outer.len() * resources.len() / KEYS_PER_STEP).is_err() {
        return;
    }
    for (old, new) in outer {
        let own = resources.iter().filter_map(|resource| {
            let within = resource.name.strip_prefix(&new)?;
            within
                .starts_with('/')
                .then(|| (format!("{old}{within}"), resource.name.clone()))
        });
        moved.extend(own);
    }
}

/// Evaluates the `conditions` section.
pub(crate) fn evaluate_conditions(
    section: Option<NodeRef<'_>>,
    scope: Scope<'_>,
    reporter: Reporter<'_>,
) -> Conditions {
    let Some(section) = section else {
        return Conditions::default();
    };
    let mut folder = Folder {
        scope,
        conditions: None,
        reporter,
        place: FieldPath::default(),
        uses: Uses::default(),
        constant: Some("a condition"),
    };
    condition::decide(section, &mut folder)
}

/// An empty resource namespace, for contexts in which resources cannot be referenced.
pub(crate) struct NoNeighbours;

impl Neighbours for NoNeighbours {
    fn neighbour(&self, _: &str) -> Neighbour<'_> {
        Neighbour::Missing
    }

    fn names(&self) -> Box<dyn Iterator<Item = &str> + '_> {
        Box::new(std::iter::empty())
    }
}

/// The resources of a single template, indexed by name.
struct TemplateResources<'x, 't, 'a> {
    outlines: &'x [Outline<'t, 'a>],
    index: LookupTable<&'t str, u32>,
}

impl<'x, 't, 'a> TemplateResources<'x, 't, 'a> {
    fn new(outlines: &'x [Outline<'t, 'a>]) -> Self {
        let positions = outlines.iter().enumerate();
        let index = positions.map(|(at, it)| (it.name, at as u32)).collect();
        Self { outlines, index }
    }
}

impl Neighbours for TemplateResources<'_, '_, '_> {
    fn neighbour(&self, name: &str) -> Neighbour<'_> {
        match self.index.get(name) {
            Some(index) => self.outlines[*index as usize].as_neighbour(),
            None => Neighbour::Missing,
        }
    }

    fn names(&self) -> Box<dyn Iterator<Item = &str> + '_> {
        Box::new(self.outlines.iter().map(|outline| outline.name))
    }
}

/// Rejects a root template before expansion if even a lower bound on its expanded size exceeds the
/// resource limit.
fn check_minimum_size(
    outlines: &[Outline<'_, '_>],
    compiler: &mut ResourceCompiler<'_, '_>,
    scope: Scope<'_>,
) -> Option<()> {
    let registry = &compiler.context.environment.registry;
    let mut estimator = SizeEstimator::new(scope.files, registry, scope.limits);
    let mut total: usize = 0;
    for outline in outlines {
        if let ResourceKind::Composite(_) = outline.state {
            total = total.saturating_add(estimator.minimum(outline.entry.value));
            compiler.charged(budget::check_expansion(total), outline.entry)?;
        }
    }
    Some(())
}

/// Compiles the resources and outputs of a template whose parameters and conditions are resolved.
pub(crate) struct TemplateCompiler<'x, 't, 'a> {
    pub(crate) sections: &'x Sections<'t>,
    pub(crate) scope: Scope<'a>,
    pub(crate) conditions: &'a Conditions,
    pub(crate) source: SourceId,
    /// The resources to omit. Only the root template has a selection.
    pub(crate) selection: Option<&'x Selection<'x>>,
}

impl<'t, 'a> TemplateCompiler<'_, 't, 'a> {
    /// Compiles the template. Adds its resources to `expanded`, and returns its outputs. Records
    /// the parameters and files that the outputs need in `uses`.
    pub(crate) fn compile(
        &self,
        compiler: &mut ResourceCompiler<'a, '_>,
        expanded: &mut ExpandedResources,
        uses: &mut Uses,
    ) -> Option<Vec<CompiledOutput>> {
        let outlines = self.outlines(compiler)?;
        let present = TemplateResources::new(&outlines);
        let blocks = &mut expanded.blocks;
        let neighbourhood = ExcerptResources::new(&present, self, &outlines, compiler, blocks)?;
        let scope = Scope {
            neighbours: &neighbourhood,
            ..self.scope
        };
        if scope.level.depth == 0 {
            check_minimum_size(&outlines, compiler, scope)?;
        }
        expanded.resources.reserve(outlines.len());
        expanded.positions.reserve(outlines.len());
        for outline in resource::in_compile_order(&outlines) {
            compiler.add(outline, scope, expanded);
            neighbourhood.finish_resource(outline, expanded.resources.last());
            compiler.charged(budget::spend(0), outline.entry)?;
        }
        // An output that reads an unknown attribute of a nested template is an error only in a new
        // stack. Heat likewise checks these attributes on create, but not on update.
        let is_new = compiler.context.previous.is_none();
        let is_fatal = |problem: &Problem| is_new && problem.code == ProblemCode::UnknownName;
        let mut outputs = self.outputs(scope, compiler.collector, uses, &is_fatal);
        expanded.propagate_output_errors(&mut outputs);
        Some(outputs)
    }

    fn outlines(&self, compiler: &mut ResourceCompiler<'a, '_>) -> Option<Vec<Outline<'t, 'a>>> {
        let Some(section) = self.sections.resources else {
            return Some(Vec::new());
        };
        if section.kind() == NodeKind::Null {
            return Some(Vec::new());
        }
        let mut report = |message: String| {
            compiler.collector.error(
                self.source,
                section.position(),
                "resources".to_owned(),
                message,
            );
        };
        let Some(entries) = section.entries() else {
            report(format!("must be a map, not {}", section.describe_type()));
            return None;
        };
        if section.len() > self.scope.limits.resources {
            report(format!(
                "the template has {} resources, but the limit is {}",
                section.len(),
                self.scope.limits.resources
            ));
            return None;
        }
        if let Err(exhausted) = budget::admit(section.len(), self.scope.level.depth > 0) {
            report(exhausted.to_string());
            return None;
        }
        let outlines = entries.map(|entry| {
            let outline = compiler.outline(entry, self.scope);
            compiler.charged(budget::spend(0), entry).map(|()| outline)
        });
        outlines.collect()
    }

    fn outputs(
        &self,
        scope: Scope<'_>,
        collector: &mut Collector,
        uses: &mut Uses,
        is_fatal: &dyn Fn(&Problem) -> bool,
    ) -> Vec<CompiledOutput> {
        let Some(section) = self.sections.outputs else {
            return Vec::new();
        };
        if section.kind() == NodeKind::Null {
            return Vec::new();
        }
        let Some(entries) = section.entries() else {
            let message = format!("must be a map, not {}", section.describe_type());
            collector.error(
                self.source,
                section.position(),
                "outputs".to_owned(),
                message,
            );
            return Vec::new();
        };
        let compile = |entry| {
            output::compile(
                entry,
                scope,
                self.conditions,
                collector,
                self.source,
                uses,
                is_fatal,
            )
        };
        let mut outputs: Vec<CompiledOutput> = entries.filter_map(compile).collect();
        outputs.sort_by(|a, b| a.name.cmp(&b.name));
        outputs
    }
}
