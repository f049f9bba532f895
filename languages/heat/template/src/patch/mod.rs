//! Compiles a patch document against a stored stack. The stack is accessed only through point
//! lookups, so the cost is proportional to the affected resources.

mod cycle;
mod document;
mod full_recompile;
mod implicit;
mod overlay;
mod touched;

use std::collections::BTreeSet;

use anneal_definition::order::sort_topologically;
use anneal_definition::problem::{Collector, SourceId};
use anneal_definition::provider::keep_provider_secrets;
use anneal_definition::{
    CompiledOutput, CompiledPatch, CompiledResource, Delegated, Files, Head, ParameterValues,
    PatchInput, Problems, budget,
};

use crate::compile::condition::Conditions;
use crate::compile::fold::{Scope, Uses};
use crate::compile::nested::NestingLevel;
use crate::compile::provider::{Providers, providers};
use crate::compile::resource::{Outline, ResourceCompiler, StackContext};
use crate::compile::{NoNeighbours, evaluate_conditions, output};
use crate::environment::Environment;
use crate::head;
use crate::implicit::ImplicitRules;
use crate::literal::{Reporter, write_json};
use crate::parameter::Parameters;
use crate::source::{finish, read};
use crate::tree::{Entry, NodeKind, Tree};

pub(crate) use full_recompile::{merge_patch, needs_full_compile};

use document::PatchDocument;
use overlay::Overlay;
use touched::AffectedResources;

/// Compiles a patch document, or returns all problems found.
pub fn compile_patch(input: &PatchInput<'_>) -> Result<CompiledPatch, Problems> {
    budget::metered(input.limits, || {
        // Extend the work budget to cover parsing the patch. One step per byte is enough, because a
        // document has fewer syntax nodes than bytes.
        budget::credit(input.patch.text.len() as u64);
        let mut collector = Collector::new(input.limits.problems);
        let compiled = compile_into(input, &mut collector);
        finish(collector, compiled, |compiled, warnings| {
            compiled.warnings = warnings
        })
    })
}

/// Source name for problems in the stored template. Such problems have no line numbers.
const STORED: &str = "the stored template";

fn compile_into(input: &PatchInput<'_>, collector: &mut Collector) -> Option<CompiledPatch> {
    let source = collector.source(input.patch.name);
    let stored = collector.generated_source(STORED);
    let overrides = collector.generated_source("parameters");
    let text = if input.patch.text.trim().is_empty() {
        "{}"
    } else {
        input.patch.text
    };
    let tree = read(text, source, input.limits, collector)?;
    let mut document = PatchDocument::read(tree.root(), &mut Reporter { collector, source })?;
    document.add_parameters(input.parameters, overrides);

    let old_head = input.view.head();
    let head_tree = read(&old_head.text, stored, input.limits, collector)?;
    let sections = head::sections(
        head_tree.root(),
        &mut Reporter {
            collector,
            source: stored,
        },
    )?;
    let environment = environment(input, stored, collector)?;
    let old_values = input.view.parameters();
    let mut reporter = Reporter {
        collector,
        source: stored,
    };
    let mut parameters = document.parameters(
        sections.parameters,
        &environment,
        &old_values,
        &mut reporter,
    );
    let custom_checks = parameters.take_custom_checks();
    let no_files = Files::new();
    let scope = Scope {
        stack_name: input.stack_name,
        namespace: input.namespace,
        uuid_tag: input.uuid_tag,
        parameters: &parameters,
        files: &no_files,
        limits: input.limits,
        neighbours: &NoNeighbours,
        level: NestingLevel::default(),
        version: sections.version,
    };
    let conditions = evaluate_conditions(
        sections.conditions,
        scope,
        Reporter {
            collector,
            source: stored,
        },
    );
    let head_files: Files = old_head
        .files
        .iter()
        .map(|file| (file.path.clone(), file.content.clone()))
        .collect();
    let providers = providers(
        sections.providers,
        &environment,
        Scope {
            files: &head_files,
            ..scope
        },
        &conditions,
        input.catalog,
        input
            .delegated
            .cloned()
            .or_else(|| Delegated::from_parameters(&old_values)),
        Reporter {
            collector,
            source: stored,
        },
    );
    let stack = PatchedStack {
        rules: ImplicitRules::of_all(input.catalog),
        input,
        scope,
        conditions: &conditions,
        providers: &providers,
        head_files: &head_files,
        environment: &environment,
        source,
        stored,
    };
    let (resources, outputs, mut uses) = stack.compile(
        &document,
        &parameters,
        &old_values,
        sections.outputs,
        collector,
    )?;
    providers.add_files(&mut uses);
    uses.verbatim_nodes.sort_unstable();
    let outputs_text = document.merged_outputs(sections.outputs, &uses.verbatim_nodes);
    let head = Head {
        text: head::normal_form(head_tree.root(), &[], outputs_text.as_deref()),
        files: uses.file_contents(),
        // Drop the original CloudFormation source, which would not reflect the patch.
        written: String::new(),
    };
    if collector.errors() > 0 {
        return None;
    }
    let mut values = parameters.into_values();
    providers.put_secrets(&mut values);
    keep_provider_secrets(&mut values, &old_values, false);
    Some(CompiledPatch {
        resources,
        removed: document
            .removed
            .keys()
            .map(|name| (*name).to_owned())
            .collect(),
        head: (head != old_head).then_some(head),
        parameters: (values != old_values).then_some(values),
        moved: document.moved,
        outputs,
        custom_checks,
        warnings: Vec::new(),
    })
}

fn environment(
    input: &PatchInput<'_>,
    stored: SourceId,
    collector: &mut Collector,
) -> Option<Environment> {
    let mut environment = Environment::default();
    let text = input.view.environment();
    if !text.trim().is_empty() {
        let tree = read(&text, stored, input.limits, collector)?;
        environment.merge(
            tree.root(),
            &mut Reporter {
                collector,
                source: stored,
            },
        );
    }
    Some(environment)
}

/// A stored resource that must be recompiled, parsed as a map with a single entry.
struct StoredFragment {
    tree: Tree,
    files: Files,
}

impl StoredFragment {
    fn entry(&self) -> Entry<'_> {
        self.tree
            .root()
            .entries()
            .into_iter()
            .flatten()
            .next()
            .expect("a stored fragment has exactly one entry")
    }
}

/// The patched stack, with its parameters and conditions resolved.
struct PatchedStack<'a> {
    input: &'a PatchInput<'a>,
    scope: Scope<'a>,
    conditions: &'a Conditions,
    providers: &'a Providers,
    /// The files that the stored template includes from outside its `resources` section.
    head_files: &'a Files,
    environment: &'a Environment,
    source: SourceId,
    stored: SourceId,
    /// The implicit dependency rules of all types in the catalog.
    rules: ImplicitRules,
}

type Parts = (Vec<CompiledResource>, Vec<CompiledOutput>, Uses);

impl<'a> PatchedStack<'a> {
    fn compiler<'c>(
        &self,
        collector: &'c mut Collector,
        source: SourceId,
    ) -> ResourceCompiler<'a, 'c> {
        let context = StackContext {
            environment: self.environment,
            catalog: self.input.catalog,
            providers: self.providers,
            previous: None,
            inspection: None,
            deployed: Default::default(),
        };
        ResourceCompiler::new(collector, source, context, self.conditions)
    }

    fn compile(
        &self,
        document: &PatchDocument<'_>,
        parameters: &Parameters,
        old_values: &ParameterValues,
        old_outputs: Option<crate::tree::NodeRef<'_>>,
        collector: &mut Collector,
    ) -> Option<Parts> {
        let view = self.input.view;
        document.check_removed(view, self.source, collector);
        let touched =
            AffectedResources::collect(self, document, parameters, old_values, collector)?;
        let mut compiler = self.compiler(collector, self.source);
        let mut outlines: Vec<Outline<'_, 'a>> = document
            .resources
            .iter()
            .map(|entry| compiler.outline(*entry, self.scope))
            .collect();
        compiler.source = self.stored;
        outlines.extend(
            touched
                .fragments
                .iter()
                .map(|fragment| compiler.outline(fragment.entry(), self.scope)),
        );
        budget::admit(outlines.len(), false).ok()?;
        let overlay = Overlay::new(&outlines, &document.removed, view, self.input.catalog);
        let mut resources = Vec::with_capacity(outlines.len());
        let mut positions = Vec::with_capacity(outlines.len());
        for (at, outline) in outlines.iter().enumerate() {
            let stored = at
                .checked_sub(document.resources.len())
                .map(|at| &touched.fragments[at]);
            compiler.source = if stored.is_some() {
                self.stored
            } else {
                self.source
            };
            let files = stored.map_or(self.input.files, |fragment| &fragment.files);
            let scope = Scope {
                files,
                neighbours: &overlay,
                ..self.scope
            };
            if let Some(resource) = compiler.compile(outline, scope) {
                resources.push(resource);
                positions.push(outline.position());
            }
        }
        let (outputs, uses) = self.outputs(document, old_outputs, &overlay, collector);
        self.check_still_needed(document, &touched, collector);
        if collector.errors() > 0 {
            return None;
        }
        implicit::add(self, &mut resources, &document.removed)
            .map_err(|exceeded| {
                let path = format!("resources.{}", resources[exceeded.resource].name);
                let position = positions[exceeded.resource];
                collector.error(self.source, position, path, exceeded.message);
            })
            .ok()?;
        sort_topologically(&mut resources, &positions, self.source, collector).ok()?;
        let position = |name: &str| overlay.position(name).unwrap_or_default();
        cycle::find(
            &resources,
            &document.removed,
            view,
            &position,
            self.source,
            collector,
        );
        Some((resources, outputs, uses))
    }

    fn outputs(
        &self,
        document: &PatchDocument<'_>,
        old: Option<crate::tree::NodeRef<'_>>,
        overlay: &Overlay<'_, '_, '_>,
        collector: &mut Collector,
    ) -> (Vec<CompiledOutput>, Uses) {
        let mut uses = Uses::default();
        let mut outputs = Vec::new();
        let is_removed = |problem: &anneal_definition::Problem| {
            let name = problem.arguments.get("name");
            name.is_some_and(|name| document.removed.contains_key(name.as_str()))
        };
        let stored_outputs = old.into_iter().filter_map(|node| node.entries()).flatten();
        for entry in stored_outputs.filter(|entry| !document.outputs.contains_key(entry.name())) {
            let scope = Scope {
                files: self.head_files,
                neighbours: overlay,
                ..self.scope
            };
            outputs.extend(output::compile(
                entry,
                scope,
                self.conditions,
                collector,
                self.stored,
                &mut uses,
                &is_removed,
            ));
        }
        for entry in document
            .outputs
            .values()
            .filter(|entry| entry.value.kind() != NodeKind::Null)
        {
            let scope = Scope {
                files: self.input.files,
                neighbours: overlay,
                ..self.scope
            };
            outputs.extend(output::compile(
                *entry,
                scope,
                self.conditions,
                collector,
                self.source,
                &mut uses,
                &is_removed,
            ));
        }
        outputs.sort_by(|a, b| a.name.cmp(&b.name));
        (outputs, uses)
    }

    /// Reports removed resources that unchanged resources still depend on. Recompiled resources
    /// report their own dangling references.
    fn check_still_needed(
        &self,
        document: &PatchDocument<'_>,
        touched: &AffectedResources,
        collector: &mut Collector,
    ) {
        /// Maximum number of dependents listed in the error.
        const MAX_LISTED: usize = 5;
        let set: BTreeSet<&str> = document
            .resources
            .iter()
            .map(|entry| entry.name())
            .collect();
        for (name, node) in &document.removed {
            let mut users = self.input.view.dependents_of(name);
            users.retain(|user| {
                let user = user.as_str();
                !(document.removed.contains_key(user)
                    || set.contains(user)
                    || touched.names.contains(user))
            });
            if users.is_empty() {
                continue;
            }
            users.sort();
            let more = users.len().saturating_sub(MAX_LISTED);
            let mut named = users[..users.len() - more].join(", ");
            if more > 0 {
                named.push_str(&format!(" and {more} more"));
            }
            let message = format!("the resource {name:?} is still needed by {named}");
            collector.error(self.source, node.position(), "remove".to_owned(), message);
        }
    }
}

/// Wraps the JSON of a stored fragment in a map with the single key `name`.
fn wrap_in_map(name: &str, text: &str) -> String {
    let mut map = String::from("{");
    anneal_definition::body::write_text(name, &mut map);
    map.push(':');
    map.push_str(text);
    map.push('}');
    map
}

#[cfg(test)]
mod tests;
