//! Compiles a patch document against a stored stack, at the cost of what it touches. Knows the stack only
//! through single look-ups.

mod circle;
mod document;
mod overlay;
mod touched;
mod unwritten;
mod whole;

use std::collections::BTreeSet;

use anneal_definition::order::in_order;
use anneal_definition::problem::{Collector, SourceId};
use anneal_definition::provider::keep_provider_secrets;
use anneal_definition::{
    CompiledOutput, CompiledPatch, CompiledResource, Delegated, Files, Head, ParameterValues,
    PatchInput, Problems, budget,
};

use crate::compile::condition::Conditions;
use crate::compile::fold::{Scope, Uses};
use crate::compile::nested::Level;
use crate::compile::provider::{Providers, providers};
use crate::compile::resource::{Outline, ResourceCompiler, Surroundings};
use crate::compile::{Nobody, decide, output};
use crate::environment::Environment;
use crate::head;
use crate::literal::{Reporter, write_json};
use crate::parameter::Parameters;
use crate::source::{finish, read};
use crate::tree::{Entry, NodeKind, Tree};
use crate::unwritten::Rules;

pub use whole::{needs_whole, patched};

use document::Document;
use overlay::Overlay;
use touched::Touched;

/// Compiles a patch document, or tells all that is wrong.
pub fn compile_patch(input: &PatchInput<'_>) -> Result<CompiledPatch, Problems> {
    budget::metered(input.limits, || {
        // A text has fewer nodes than bytes, so this pays for parsing it.
        budget::credit(input.patch.text.len() as u64);
        let mut collector = Collector::new(input.limits.problems);
        let compiled = compile_into(input, &mut collector);
        finish(collector, compiled, |compiled, warnings| {
            compiled.warnings = warnings
        })
    })
}

/// How problems in what is stored call it: it has no lines.
const STORED: &str = "the stored template";

fn compile_into(input: &PatchInput<'_>, collector: &mut Collector) -> Option<CompiledPatch> {
    let source = collector.source(input.patch.name);
    let stored = collector.unplaced_source(STORED);
    let beside = collector.unplaced_source("parameters");
    let text = if input.patch.text.trim().is_empty() {
        "{}"
    } else {
        input.patch.text
    };
    let tree = read(text, source, input.limits, collector)?;
    let mut document = Document::read(tree.root(), &mut Reporter { collector, source })?;
    document.add_parameters(input.parameters, beside);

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
        parameters: &parameters,
        files: &no_files,
        limits: input.limits,
        neighbours: &Nobody,
        level: Level::default(),
    };
    let conditions = decide(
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
            .or_else(|| Delegated::kept(&old_values)),
        Reporter {
            collector,
            source: stored,
        },
    );
    let stack = Stack {
        rules: Rules::of_all(input.catalog),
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
    uses.written.sort_unstable();
    let outputs_text = document.merged_outputs(sections.outputs, &uses.written);
    let head = Head {
        text: head::normal_form(head_tree.root(), &[], outputs_text.as_deref()),
        files: uses.file_contents(),
        // It would not say what the patch says.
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

/// A stored fragment that is compiled anew: its text as a map of one.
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
            .expect("a stored fragment is a map of one")
    }
}

/// The stack with the patch on it, when parameters and conditions are known.
struct Stack<'a> {
    input: &'a PatchInput<'a>,
    scope: Scope<'a>,
    conditions: &'a Conditions,
    providers: &'a Providers,
    /// What the head includes.
    head_files: &'a Files,
    environment: &'a Environment,
    source: SourceId,
    stored: SourceId,
    /// What comes first unwritten, of all types that there are.
    rules: Rules,
}

type Parts = (Vec<CompiledResource>, Vec<CompiledOutput>, Uses);

impl<'a> Stack<'a> {
    fn compiler<'c>(
        &self,
        collector: &'c mut Collector,
        source: SourceId,
    ) -> ResourceCompiler<'a, 'c> {
        let around = Surroundings {
            environment: self.environment,
            catalog: self.input.catalog,
            providers: self.providers,
            previous: None,
            wanted: None,
            deployed: Default::default(),
        };
        ResourceCompiler::new(collector, source, around, self.conditions)
    }

    fn compile(
        &self,
        document: &Document<'_>,
        parameters: &Parameters,
        old_values: &ParameterValues,
        old_outputs: Option<crate::tree::NodeRef<'_>>,
        collector: &mut Collector,
    ) -> Option<Parts> {
        let view = self.input.view;
        document.check_removed(view, self.source, collector);
        let touched = Touched::by(self, document, parameters, old_values, collector)?;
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
        unwritten::add(self, &mut resources, &document.removed)
            .map_err(|much| {
                let path = format!("resources.{}", resources[much.resource].name);
                let position = positions[much.resource];
                collector.error(self.source, position, path, much.message);
            })
            .ok()?;
        in_order(&mut resources, &positions, self.source, collector).ok()?;
        let position = |name: &str| overlay.position(name).unwrap_or_default();
        circle::find(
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
        document: &Document<'_>,
        old: Option<crate::tree::NodeRef<'_>>,
        overlay: &Overlay<'_, '_, '_>,
        collector: &mut Collector,
    ) -> (Vec<CompiledOutput>, Uses) {
        let mut uses = Uses::default();
        let mut outputs = Vec::new();
        let kept = old.into_iter().filter_map(|node| node.entries()).flatten();
        for entry in kept.filter(|entry| !document.outputs.contains_key(entry.name())) {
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
            ));
        }
        outputs.sort_by(|a, b| a.name.cmp(&b.name));
        (outputs, uses)
    }

    /// What goes must not be needed by what stays as it is. What is compiled anew tells that itself.
    fn check_still_needed(
        &self,
        document: &Document<'_>,
        touched: &Touched,
        collector: &mut Collector,
    ) {
        /// How many of those that need it are named.
        const NAMED: usize = 5;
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
            let more = users.len().saturating_sub(NAMED);
            let mut named = users[..users.len() - more].join(", ");
            if more > 0 {
                named.push_str(&format!(" and {more} more"));
            }
            let message = format!("the resource {name:?} is still needed by {named}");
            collector.error(self.source, node.position(), "remove".to_owned(), message);
        }
    }
}

/// JSON of a stored fragment as a map of one.
fn as_map_of_one(name: &str, text: &str) -> String {
    let mut map = String::from("{");
    anneal_definition::body::write_text(name, &mut map);
    map.push(':');
    map.push_str(text);
    map.push('}');
    map
}

#[cfg(test)]
mod tests;
