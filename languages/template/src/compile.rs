//! Compiles a whole template. Knows the order of the steps; what each does is elsewhere.
//!
//! The submodules form one recursive unit: a resource folds expressions, an expression evaluates
//! conditions, and a nested template compiles resources again.

pub(crate) mod condition;
pub(crate) mod fold;
pub(crate) mod meta;
pub(crate) mod nested;
pub(crate) mod output;
pub(crate) mod provider;
pub(crate) mod resource;

use std::cell::RefCell;

use anneal_definition::budget::{self, KEYS_PER_STEP};
use anneal_definition::lookup::LookupTable;
use anneal_definition::nested::{DeployedGroups, Inside, NESTED};
use anneal_definition::order::in_order;
use anneal_definition::problem::{Collector, SourceId};
use anneal_definition::{
    Compiled, CompiledOutput, CompiledResource, Delegated, Head, Input, Moved, ParameterValue,
    ParameterValues, Position, Problems,
};

use self::condition::Conditions;
use self::fold::{Folder, Neighbour, Neighbours, Scope, Uses};
use self::nested::{
    Deployed, Grown, Level, OF_MEMBER, SizeEstimator, Wanted, former_names, join, keep_heard,
};
use self::provider::providers;
use self::resource::{Outline, ResourceCompiler, State, Surroundings};
use crate::environment::Environment;
use crate::head::{self, Sections};
use crate::literal::Reporter;
use crate::moved::moved;
use crate::older::{in_todays_words, older_text};
use crate::parameter::{self, Given, Parameters};
use crate::place::Place;
use crate::source::{finish, read, says_nothing};
use crate::tree::{NodeKind, NodeRef};
use crate::unwritten::{self, Rules};

/// Compiles a whole template, or tells all that is wrong.
pub fn compile(input: &Input<'_>) -> Result<Compiled, Problems> {
    compile_update(input, None)
}

/// Like [`compile`], for a stack whose `deployed` members decide which ones its groups keep.
pub fn compile_update(
    input: &Input<'_>,
    deployed: Option<&dyn DeployedGroups>,
) -> Result<Compiled, Problems> {
    budget::metered(input.limits, || {
        let mut collector = Collector::new(input.limits.problems);
        let compiled = compile_into(input, None, deployed, &mut collector);
        finish(collector, compiled, |compiled, warnings| {
            compiled.warnings = warnings
        })
    })
}

/// What the nested template that stands for this resource is given and gives; none if none does. `input`: as the stack was compiled.
pub fn inside(input: &Input<'_>, resource: &str) -> Result<Option<Inside>, Problems> {
    let wanted = Wanted {
        name: resource.to_owned(),
        found: RefCell::default(),
    };
    let compiled = budget::metered(input.limits, || {
        let mut collector = Collector::new(input.limits.problems);
        let compiled = compile_into(input, Some(&wanted), None, &mut collector);
        finish(collector, compiled, |_, _| {})
    })?;
    Ok(wanted.end(compiled.resources))
}

/// Environments merged, and the parameters given beside them; none if one of them can't be read: what is missing then is
/// nobody's fault, and telling it would hide the cause.
fn environment(input: &Input<'_>, collector: &mut Collector) -> Option<Environment> {
    let mut environment = Environment::default();
    let mut unreadable = false;
    for text in input.environments {
        let source = collector.source(text.name);
        if says_nothing(text.text) {
            let message = "the text is empty, so this environment sets nothing";
            collector.warning(source, Position::default(), String::new(), message);
            continue;
        }
        match read(text.text, source, input.limits, collector) {
            Some(tree) => {
                budget::retain(tree.root().footprint()).ok()?;
                environment.merge(tree.root(), &mut Reporter { collector, source });
            }
            None => unreadable = true,
        }
    }
    let source = collector.unplaced_source("parameters");
    for (name, value) in input.parameters {
        environment.parameters.insert(
            name.clone(),
            Given {
                value: value.clone(),
                source,
                position: None,
                misread: Vec::new(),
            },
        );
    }
    (!unreadable).then_some(environment)
}

fn compile_into(
    input: &Input<'_>,
    wanted: Option<&Wanted>,
    deployed: Option<&dyn DeployedGroups>,
    collector: &mut Collector,
) -> Option<Compiled> {
    let source = collector.source(input.template.name);
    // A text has fewer nodes than bytes, so this pays for parsing it.
    budget::credit(input.template.text.len() as u64);
    let tree = read(input.template.text, source, input.limits, collector);
    let errors_before = collector.errors();
    let mut environment = environment(input, collector)?;
    let is_environment_wrong = collector.errors() > errors_before;
    let mut reporter = Reporter { collector, source };
    let tree = tree?;
    let written = older_text(&tree).unwrap_or_default();
    let tree = in_todays_words(tree, input.limits, &mut reporter)?;
    let sections = head::sections(tree.root(), &mut reporter)?;
    let mut parameters = Parameters::new(is_environment_wrong);
    add_parameters(
        &mut parameters,
        &sections,
        &mut environment,
        input.previous,
        &mut reporter,
    );
    let mut custom_checks = parameters.take_custom_checks();
    let scope = Scope {
        stack_name: input.stack_name,
        namespace: input.namespace,
        parameters: &parameters,
        files: input.files,
        limits: input.limits,
        neighbours: &Nobody,
        level: Level::default(),
    };
    let conditions = decide(sections.conditions, scope, reporter);
    let providers = providers(
        sections.providers,
        &environment,
        scope,
        &conditions,
        input.catalog,
        input
            .delegated
            .cloned()
            .or_else(|| Delegated::kept(input.previous?)),
        Reporter { collector, source },
    );
    let former_names = former_names(sections.moved, sections.resources);
    let around = Surroundings {
        environment: &environment,
        catalog: input.catalog,
        providers: &providers,
        previous: input.previous,
        wanted,
        deployed: Deployed {
            groups: deployed,
            former_names: Some(&former_names),
        },
    };
    let mut compiler = ResourceCompiler::new(collector, source, around, &conditions);
    let whole = Whole {
        sections: &sections,
        scope,
        conditions: &conditions,
        source,
    };
    let (mut grown, mut uses) = (Grown::default(), Uses::default());
    let outputs = whole.compile(&mut compiler, &mut grown, &mut uses)?;
    let rules = match grown.joints.is_empty() {
        true => compiler.rules(),
        false => Rules::of_all(input.catalog),
    };
    let missing = match wanted {
        None => {
            let mut missing = join(&mut grown.resources, &grown.joints, &outputs);
            // What only an output refers to may be gone: that is null then.
            budget::spend(missing.len() * grown.resources.len() / KEYS_PER_STEP).ok()?;
            missing.retain(|missing| is_needed(&grown.resources, missing));
            missing
        }
        Some(wanted) => {
            // What nobody else refers to may lack something: it is null then.
            join(&mut grown.resources, &grown.joints, &wanted.with(&outputs));
            Vec::new()
        }
    };
    for (resource, member) in missing {
        let at = grown
            .resources
            .iter()
            .position(|found| found.name == resource);
        let position = at.map_or(Position::default(), |at| grown.positions[at]);
        let message =
            format!("something refers to its resource {member:?}, which it does not have");
        collector.error(source, position, format!("resources.{resource}"), message);
    }
    let Grown {
        mut resources,
        positions,
        ..
    } = grown;
    custom_checks.append(&mut grown.custom_checks);
    providers.add_files(&mut uses);
    uses.written.sort_unstable();
    let mut moved = moved(
        sections.moved,
        resources.iter().map(|resource| &*resource.name),
        &mut Reporter { collector, source },
    );
    move_all_within(&mut moved, &resources, |name| {
        grown.joints.contains_key(name)
    });
    let awaiting = grown.joints.iter().filter(|(_, joint)| joint.awaits());
    let awaiting = awaiting.map(|(path, _)| path.clone()).collect();
    let head = Head {
        text: head::normal_form(tree.root(), &uses.written, None),
        files: uses.file_contents(),
        written,
    };
    budget::spend(0).ok()?;
    // The tree of a template of 10^6 resources is as large as what they are compiled to.
    drop(tree);
    if !rules.is_empty() {
        let found = unwritten::add(&mut resources, &rules, input.limits);
        if let Err(much) = found {
            let position = positions[much.resource];
            let path = format!("resources.{}", resources[much.resource].name);
            collector.error(source, position, path, much.message);
        }
    }
    in_order(&mut resources, &positions, source, collector).ok()?;
    if collector.errors() > 0 {
        return None;
    }
    let environment = environment.normal_form();
    let mut parameters = parameters.into_values();
    providers.put_secrets(&mut parameters);
    if !grown.joints.is_empty() {
        let said = ParameterValue {
            value: true.into(),
            hidden: true,
            given: false,
        };
        parameters.insert(NESTED.to_owned(), said);
    }
    parameters.append(&mut grown.kept);
    keep_heard(&mut parameters, input.previous, &resources);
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

/// Whether a resource refers to a member of another one.
fn is_needed(resources: &[CompiledResource], (group, member): &(String, String)) -> bool {
    let of_member = format!("{OF_MEMBER}{member}");
    let is_it = |attribute: &str| {
        let rest = attribute.strip_prefix(&of_member);
        rest.is_some_and(|rest| rest.is_empty() || rest.starts_with('.'))
    };
    let definitions = resources.iter().filter_map(|it| it.definition.as_ref());
    let mut references = definitions.flat_map(|definition| &definition.references);
    references
        .any(|found| found.resource == *group && found.attribute.as_deref().is_some_and(is_it))
}

/// What stands for others has moved with all of them.
fn move_all_within(
    moved: &mut Moved,
    resources: &[CompiledResource],
    stands_for_others: impl Fn(&str) -> bool,
) {
    let outer: Vec<(String, String)> = moved
        .iter()
        .filter(|(_, new)| stands_for_others(new))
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

fn add_parameters(
    parameters: &mut Parameters,
    sections: &Sections<'_>,
    environment: &mut Environment,
    previous: Option<&ParameterValues>,
    reporter: &mut Reporter<'_>,
) {
    let declared = sections
        .parameters
        .map(|section| parameter::declarations(section, reporter))
        .unwrap_or_default();
    if let Some(groups) = sections.parameter_groups {
        parameter::check_groups(groups, &declared, reporter);
    }
    let (source, collector) = (reporter.source, &mut *reporter.collector);
    environment.merge_values(&declared, collector);
    parameter::resolve_into(
        parameters,
        &declared,
        &environment.parameters,
        &environment.defaults,
        previous,
        source,
        collector,
    );
}

/// Decides the conditions of a section.
pub(crate) fn decide(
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
        place: Place::default(),
        uses: Uses::default(),
        constant: Some("a condition"),
    };
    condition::decide(section, &mut folder)
}

/// Stands for the neighbours where none may be referred to.
pub(crate) struct Nobody;

impl Neighbours for Nobody {
    fn neighbour(&self, _: &str) -> Neighbour<'_> {
        Neighbour::Missing
    }

    fn names(&self) -> Box<dyn Iterator<Item = &str> + '_> {
        Box::new(std::iter::empty())
    }
}

/// The resources of one text, by name.
struct Neighbourhood<'x, 't, 'a> {
    outlines: &'x [Outline<'t, 'a>],
    index: LookupTable<&'t str, u32>,
}

impl Neighbours for Neighbourhood<'_, '_, '_> {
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

/// Rejects a root template that is certain to expand to too many resources, without expanding it.
fn check_minimum_size(
    outlines: &[Outline<'_, '_>],
    compiler: &mut ResourceCompiler<'_, '_>,
    scope: Scope<'_>,
) -> Option<()> {
    let registry = &compiler.around.environment.registry;
    let mut estimator = SizeEstimator::new(scope.files, registry, scope.limits);
    let mut total: usize = 0;
    for outline in outlines {
        if let State::Nesting(_) = outline.state {
            total = total.saturating_add(estimator.minimum(outline.entry.value));
            compiler.charged(budget::check_expansion(total), outline.entry)?;
        }
    }
    Some(())
}

/// A whole template, when parameters and conditions are known.
pub(crate) struct Whole<'x, 't, 'a> {
    pub(crate) sections: &'x Sections<'t>,
    pub(crate) scope: Scope<'a>,
    pub(crate) conditions: &'a Conditions,
    pub(crate) source: SourceId,
}

impl<'t, 'a> Whole<'_, 't, 'a> {
    /// Adds the resources, in the order of the text, and gives the outputs. `uses`: what those use.
    pub(crate) fn compile(
        &self,
        compiler: &mut ResourceCompiler<'a, '_>,
        grown: &mut Grown,
        uses: &mut Uses,
    ) -> Option<Vec<CompiledOutput>> {
        let outlines = self.outlines(compiler)?;
        let index = outlines
            .iter()
            .enumerate()
            .map(|(at, outline)| (outline.name, at as u32))
            .collect();
        let neighbourhood = Neighbourhood {
            outlines: &outlines,
            index,
        };
        let scope = Scope {
            neighbours: &neighbourhood,
            ..self.scope
        };
        if scope.level.depth == 0 {
            check_minimum_size(&outlines, compiler, scope)?;
        }
        grown.resources.reserve(outlines.len());
        grown.positions.reserve(outlines.len());
        for outline in &outlines {
            compiler.add(outline, scope, grown);
            compiler.charged(budget::spend(0), outline.entry)?;
        }
        Some(self.outputs(scope, compiler.collector, uses))
    }

    fn outlines(&self, compiler: &mut ResourceCompiler<'a, '_>) -> Option<Vec<Outline<'t, 'a>>> {
        let Some(section) = self.sections.resources else {
            return Some(Vec::new());
        };
        if section.kind() == NodeKind::Null {
            return Some(Vec::new());
        }
        let mut tell = |message: String| {
            compiler.collector.error(
                self.source,
                section.position(),
                "resources".to_owned(),
                message,
            );
        };
        let Some(entries) = section.entries() else {
            tell(format!("must be a map, not {}", section.in_words()));
            return None;
        };
        if section.len() > self.scope.limits.resources {
            tell(format!(
                "there are {} resources; at most {} are taken",
                section.len(),
                self.scope.limits.resources
            ));
            return None;
        }
        if let Err(exhausted) = budget::admit(section.len(), self.scope.level.depth > 0) {
            tell(exhausted.to_string());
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
    ) -> Vec<CompiledOutput> {
        let Some(section) = self.sections.outputs else {
            return Vec::new();
        };
        if section.kind() == NodeKind::Null {
            return Vec::new();
        }
        let Some(entries) = section.entries() else {
            let message = format!("must be a map, not {}", section.in_words());
            collector.error(
                self.source,
                section.position(),
                "outputs".to_owned(),
                message,
            );
            return Vec::new();
        };
        let compile =
            |entry| output::compile(entry, scope, self.conditions, collector, self.source, uses);
        let mut outputs: Vec<CompiledOutput> = entries.filter_map(compile).collect();
        outputs.sort_by(|a, b| a.name.cmp(&b.name));
        outputs
    }
}
