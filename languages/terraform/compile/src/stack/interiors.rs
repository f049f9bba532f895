//! Computes the digests with which an incremental plan detects unchanged parts of a configuration.
//!
//! An incremental plan may skip the [`Interior`] of a module instance if two digests are the same
//! as in the last apply. [`input_digests`] covers what is known before compiling, and
//! [`CompiledInterior::digest`] covers everything else that determines the definitions. Any new
//! input that affects resource definitions must be added to one of them.
//!
//! Neither digest depends on the attributes of resources, which the plan of a create does not know.
//! Unchanged definitions that read unchanged attributes yield the arguments that were last applied.
//!
//! The digests are derived from secrets, and must never be shown.

use std::collections::{BTreeMap, BTreeSet};

use anneal_definition::order::dependency_names;
use anneal_definition::provider::PREFIX;
use anneal_definition::{CompiledResource, KnownValue, Lookup, budget};
use anneal_tf_modules::ModuleNode;
use anneal_tf_modules::address::{AbsResource, ConfigResource, InstanceKey, ModuleInstance};
use anneal_tf_plan::{Context, Input, InputName, Interior, Part, PlannedChanges, ProviderInstance};
use anneal_tf_syntax::Diagnostic;
use anneal_tf_value::Value;
use anneal_tf_value::schema::{AttributeKind, Block};

use super::conditions::{POSTCONDITION, owner};
use super::dependencies::{BARRIER, shared_module};
use super::hashing::{Digest, Digests, Fields};
use super::instances::{Instance, schema_and_estimate};
use super::{CompileOptions, Compiler, rejection};
use crate::evaluator::stored_attribute;
use crate::operation::Operation;
use crate::term::{Kind, Term};

/// What a compilation found out about the interior of a module instance.
#[derive(Clone, Debug, PartialEq)]
pub struct CompiledInterior {
    /// While this digest and the [input digest](input_digests) are unchanged, the interior compiles
    /// to the same definitions.
    pub digest: [u8; 32],
    /// Whether the plan skipped the interior, although it changes an attribute in the inputs.
    pub has_changed_inputs: bool,
}

/// Hashes the source, the files, the constant inputs and the number of resource instances of each
/// interior in `plan`, by its key. An interior gets no digest if it has no instances or an ephemeral input, or
/// if it was skipped and has an unknown input.
pub fn input_digests(context: Context<'_>, plan: &PlannedChanges) -> BTreeMap<Part, [u8; 32]> {
    let (mut found, mut digests) = (Vec::new(), Digests::default());
    for interior in plan.interiors.all() {
        let Some(node) = context.config.module(&interior.module) else {
            continue;
        };
        let mut fields = Fields::default();
        fields.add(&*node.directory);
        for source in &interior.source {
            fields.add(source.source().name()).add(source.text());
            // `path.cwd` differs between hosts, and few modules use it.
            fields.list(source.text().contains("cwd").then_some(context.cwd));
        }
        fields.list(interior.blocks.keys());
        for file in &interior.files {
            fields.add(digests.value(file));
        }
        let source = fields.finish();
        found.extend(interior.inputs.iter().filter_map(|(address, inputs)| {
            let omitted = interior.omitted_count(address, &plan.omitted);
            let count = omitted.or_else(|| planned_count(plan, address, interior));
            let mut fields = Fields::default();
            fields.add(source).add(address.to_string());
            fields.add(count.filter(|count| *count > 0)?.to_le_bytes());
            for call in &interior.calls {
                fields.list(plan.module_keys.get(&(address.clone(), call.clone()))?);
            }
            for input in inputs {
                let value = &input.value;
                if value.deep_marks().ephemeral || (omitted.is_some() && !value.is_wholly_known()) {
                    return None;
                }
                add_name(&mut fields, input);
                if input.is_constant {
                    fields.add(digests.value(value));
                } else {
                    fields.add(format!("{:?}", value.marked_paths()));
                }
            }
            Some((interior.key(address)?, fields.finish()))
        }));
    }
    found.into_iter().collect()
}

fn planned_count(
    plan: &PlannedChanges,
    module: &ModuleInstance,
    interior: &Interior,
) -> Option<usize> {
    let counts = interior.blocks.keys().map(|resource| {
        let (module, resource) = (module.clone(), resource.clone());
        let keys = plan.resource_keys.get(&AbsResource { module, resource })?;
        Some(keys.len())
    });
    counts.sum()
}

fn add_name(fields: &mut Fields, input: &Input) {
    match &input.name {
        InputName::Variable(name) => fields.add("var").add(&**name),
        InputName::Local(name) => fields.add("local").add(&**name),
        InputName::Resource(address) => fields.add("resource").add(address.to_string()),
        InputName::Output(name) => {
            let call = input.module.steps().last().map_or("", |step| &*step.name);
            fields.add("output").add(call).add(&**name)
        }
    };
}

impl<'a> Compiler<'a> {
    /// Makes the skipped instances available to expressions, and adds their providers to the stack.
    pub(super) fn add_omitted(&mut self) -> Result<(), Diagnostic> {
        let (context, plan) = (self.context, self.plan);
        for provider in &self.options.omitted_providers {
            self.providers.encode(provider).map_err(rejection)?;
        }
        for block in &plan.omitted.blocks {
            let interior = plan.interiors.of(block);
            let config = interior.and_then(|interior| interior.blocks.get(&block.resource));
            let Some((config, declared)) = config.zip(context.config.resource(block)) else {
                continue;
            };
            let provider = ProviderInstance {
                config: config.clone(),
                key: InstanceKey::None,
            };
            let (_, unknown) = schema_and_estimate(context, &provider, declared)?;
            let blocks = self.symbolic.omitted.entry(&block.module).or_default();
            blocks.push((&block.resource, unknown));
        }
        Ok(())
    }

    /// Describes each interior that a later plan may skip. `resources` were compiled from
    /// `instances`.
    pub(super) fn compiled_interiors(
        &mut self,
        instances: &[Instance<'a>],
        resources: &BTreeMap<String, CompiledResource>,
    ) -> BTreeMap<Part, CompiledInterior> {
        let plan = self.plan;
        if plan.interiors.all().is_empty() {
            return BTreeMap::new();
        }
        // The plan has already decided the postconditions of these instances. Their interiors are
        // never skipped, so that every skipped instance with postconditions is known to have a
        // check.
        let unchecked = Vec::from_iter(instances.iter().filter(|instance| {
            !instance.block.lifecycle.postconditions.is_empty()
                && !resources.contains_key(&format!("{}{POSTCONDITION}", instance.name))
        }));
        let mut hasher = InteriorHasher {
            compiler: self,
            digests: Digests::default(),
            awaited: BTreeMap::new(),
            changes: BTreeMap::new(),
        };
        let stack = hasher.stack(resources, &unchecked);
        let mut found = Vec::new();
        for interior in plan.interiors.all() {
            let Some(module) = hasher.module(stack, interior) else {
                continue;
            };
            hasher.awaited.clear();
            for (address, inputs) in &interior.inputs {
                let is_omitted = interior.omitted_count(address, &plan.omitted).is_some();
                let compiled = hasher.instance(&module, address, inputs, is_omitted);
                found.extend(interior.key(address).zip(compiled));
            }
        }
        let mut found = BTreeMap::from_iter(found);
        let addresses = unchecked.into_iter().map(|instance| instance.address);
        let unchecked = addresses
            .filter(|address| plan.interiors.of(&address.config_resource()).is_some())
            .filter_map(|address| plan.interiors.key_of(address));
        let provisional = self.provisional_marks.iter().cloned();
        for key in (provisional.chain(may_gain_marks(plan, instances))).chain(unchecked) {
            found.remove(&key);
        }
        found
    }
}

/// Returns the keys of the interiors in which an unknown value may turn out to contain a secret that the
/// terms do not show. Terms know only the marks of constants and of whole attributes.
///
/// A skipped object keeps the marks with which it was planned, so those marks must be final. They
/// are final unless an unknown value meets a secret, which has one of three sources: a call of
/// `sensitive`, an object of the same interior, or an input. `Term::has_secret_operand` covers the
/// calls, the whole attributes and the constant inputs, and this function covers the rest.
fn may_gain_marks(plan: &PlannedChanges, instances: &[Instance<'_>]) -> BTreeSet<Part> {
    let has_inner_marks = |value: &Value| value.children().any(Value::contains_marks);
    let (mut found, mut unknown, mut marked) = (BTreeSet::new(), BTreeSet::new(), BTreeSet::new());
    for instance in instances {
        let key = || plan.interiors.key_of(instance.address);
        if !(plan.configs.get(instance.address)).is_some_and(Value::is_wholly_known) {
            unknown.extend(key());
        }
        if instance.planned.children().any(has_inner_marks) {
            marked.extend(key());
        }
        if !instance.planned.is_wholly_known() && may_nest_secrets(&instance.schema.block) {
            found.extend(key());
        }
    }
    // The term of an input such as `a.b.tags["key"]` lacks the mark that its value has.
    let is_secret = |input: &Input| !input.is_constant && input.value.contains_marks();
    for interior in plan.interiors.all().iter().filter(|_| !unknown.is_empty()) {
        for (module, inputs) in &interior.inputs {
            found.extend(interior.key(module).filter(|key| {
                unknown.contains(key) && (marked.contains(key) || inputs.iter().any(is_secret))
            }));
        }
    }
    found
}

fn may_nest_secrets(block: &Block) -> bool {
    let mut attributes = block.attributes.values();
    (block.blocks.values()).any(|nested| nested.block.has_secrets())
        || (attributes.any(|attribute| matches!(attribute.kind, AttributeKind::Nested { .. }))
            && block.has_secrets())
}

struct InteriorHasher<'c, 'a> {
    compiler: &'c mut Compiler<'a>,
    digests: Digests,
    /// Cache for `add_awaited`, which is valid for the instances of a single module.
    awaited: BTreeMap<(&'a ConfigResource, ModuleInstance), Digest>,
    /// Cache for `is_changed`. Holding each term prevents its address from being reused.
    changes: BTreeMap<usize, (bool, Term)>,
}

/// The digest and dependencies of a module. These are the same for all instances of the module, so
/// they are computed only once.
struct HashedModule<'a> {
    digest: Digest,
    /// The blocks of the module's `Interior`.
    blocks: Vec<ConfigResource>,
    /// The other blocks on which `blocks` directly depend.
    dependencies: BTreeSet<&'a ConfigResource>,
}

impl<'a> InteriorHasher<'_, 'a> {
    fn stack(
        &mut self,
        resources: &BTreeMap<String, CompiledResource>,
        unchecked: &[&Instance<'a>],
    ) -> Digest {
        let (context, options) = (self.compiler.context, self.compiler.options);
        let mut fields = Fields::default();
        fields.add(context.workspace);
        fields.add(&*context.config.root().directory);
        fields.add(&options.directory).list(&options.host);
        for node in context.config.modules() {
            for moved in &node.module.moved {
                fields.add(node.path.manifest_key());
                fields.list([&moved.from, &moved.to]);
            }
            add_postconditions(&mut fields, node);
        }
        // Conditions compile to helper resources, which can appear in the `depends_on` list of a
        // resource in any module. The blocks with postconditions and `unchecked` determine the
        // helpers of postconditions. Only its own resource waits for the helper of a precondition.
        fields.list(unchecked.iter().map(|instance| &instance.name));
        let checks_value = |name: &str| {
            !name.ends_with(BARRIER)
                && owner(name)
                    .is_some_and(|owner| self.compiler.dependencies.block_of(owner).is_none())
        };
        for (name, check) in resources.iter().filter(|(name, _)| checks_value(name)) {
            let needed = check.definition.iter().flat_map(dependency_names);
            fields.add(name).list(needed);
        }
        fields.finish()
    }

    fn module(&self, stack: Digest, interior: &Interior) -> Option<HashedModule<'a>> {
        let path = &interior.module;
        let (config, plan) = (self.compiler.context.config, self.compiler.plan);
        let mut fields = Fields::default();
        fields.add(stack);
        let mut called = path;
        while let Some((parent, call)) = config.caller(called) {
            fields.list(&call.depends_on);
            called = &parent.path;
        }
        let (mut blocks, mut dependencies) = (Vec::new(), BTreeSet::new());
        for (resource, provider) in &interior.blocks {
            let (module, resource) = (path.clone(), resource.clone());
            let block = ConfigResource { module, resource };
            let direct = plan.dependencies.get(&block)?;
            fields.add(block.to_string()).add(provider.to_string());
            // The name of the hidden parameter contains a digest of the other arguments.
            let prefix = format!("{PREFIX}{provider}.");
            let parameters = self.compiler.providers.parameters.iter();
            for (name, hidden) in parameters.filter(|(name, _)| name.starts_with(&prefix)) {
                fields.add(name).add(hidden.value.to_string());
            }
            fields.add([u8::from(plan.create_before_destroy.contains(&block))]);
            fields.list(direct.iter());
            dependencies.extend(direct.iter());
            blocks.push(block);
        }
        dependencies.retain(|other: &&ConfigResource| {
            other.module != *path || !interior.blocks.contains_key(&other.resource)
        });
        Some(HashedModule {
            digest: fields.finish(),
            blocks,
            dependencies,
        })
    }

    fn instance(
        &mut self,
        module: &HashedModule<'a>,
        address: &ModuleInstance,
        inputs: &[Input],
        is_omitted: bool,
    ) -> Option<CompiledInterior> {
        if !is_omitted && self.has_fixed_instances(module, address) != Some(true) {
            return None;
        }
        let (mut fields, mut has_changed_inputs) = (Fields::default(), false);
        fields.add(module.digest);
        for input in inputs {
            // `a.id` and `b.id` compile to different definitions, even if their values are equal.
            // A constant compiles to its value, which the input digest covers.
            if input.is_constant {
                fields.add("constant");
            } else {
                let symbolic = &self.compiler.symbolic;
                let term = symbolic.run(|| symbolic.input(input)).ok()?;
                fields.add(self.digests.term(&term)?);
                has_changed_inputs |= is_omitted && self.is_changed(&term);
            }
        }
        self.add_awaited(&mut fields, module, address);
        Some(CompiledInterior {
            digest: fields.finish(),
            has_changed_inputs,
        })
    }

    /// Returns whether `count`, `for_each`, `enabled` and `prevent_destroy` are independent of the
    /// attributes of resources. Only a plan evaluates these arguments, so no definition has them.
    fn has_fixed_instances(
        &self,
        module: &HashedModule<'a>,
        address: &ModuleInstance,
    ) -> Option<bool> {
        let symbolic = &self.compiler.symbolic;
        let site = symbolic.site(address).ok()?;
        for block in &module.blocks {
            let block = site.declarations().resources.get(&block.resource)?;
            let exprs =
                (block.repetition.expr().into_iter()).chain(&block.lifecycle.prevent_destroy);
            for expr in exprs.filter(|expr| !expr.traversals().is_empty()) {
                budget::credit_resource();
                let term = symbolic.run(|| symbolic.evaluate(&site, expr)).ok()?;
                if !term.estimate().is_wholly_known() && term.estimate().as_entries().is_none() {
                    return Some(false);
                }
            }
        }
        Some(true)
    }

    /// Returns whether `term` reads an attribute whose planned value is not the stored value.
    fn is_changed(&mut self, term: &Term) -> bool {
        if let Some((is_changed, _)) = self.changes.get(&term.identity()) {
            return *is_changed;
        }
        let is_changed = match term.kind() {
            Kind::Known => false,
            Kind::Blocked(_) => true,
            Kind::Pending(Operation::Attribute(read), _) => {
                let name = (&*read.resource, &*read.attribute);
                let planned = self.compiler.symbolic.planned_object(name.0);
                let planned = planned.and_then(|object| object.get(name.1));
                let stored = || stored_attribute(self.compiler.options, name, &read.ty);
                let is_equal = || planned?.known_equals(&stored()?);
                self.compiler.plan.omitted.marks(name.0).is_none() && is_equal() != Some(true)
            }
            Kind::Pending(_, operands) => operands.iter().any(|part| self.is_changed(part)),
            Kind::Resource(_) | Kind::Sequence(_) | Kind::Mapping(_) => {
                (term.parts()).is_none_or(|parts| parts.iter().any(|part| self.is_changed(part)))
            }
        };
        (self.changes).insert(term.identity(), (is_changed, term.clone()));
        is_changed
    }

    /// Adds what `Dependencies::unreferenced` learns about each block in `module.dependencies` to
    /// `fields`: the block's instances, and which blocks of the interior would use a barrier.
    ///
    /// The edges are counted across module instances, so a change in `module.a[0]` can affect the
    /// `depends_on` lists in `module.a[1]`.
    fn add_awaited(
        &mut self,
        fields: &mut Fields,
        module: &HashedModule<'a>,
        address: &ModuleInstance,
    ) {
        let plan = self.compiler.plan;
        let dependencies = &mut self.compiler.dependencies;
        let mut open = Vec::from_iter(module.dependencies.iter().copied());
        let mut visited = BTreeSet::new();
        while let Some(needed) = open.pop() {
            if !visited.insert(needed) {
                continue;
            }
            let shared = shared_module(address, needed);
            if dependencies.below(needed, &shared).is_empty()
                && let Some(direct) = plan.dependencies.get(needed)
            {
                fields.list(direct.iter());
                open.extend(direct.iter());
            }
            let entry = self.awaited.entry((needed, shared));
            fields.add(entry.or_insert_with_key(|(_, shared)| {
                let mut awaited = Fields::default();
                awaited.list(dependencies.below(needed, shared));
                for own in &module.blocks {
                    awaited.add([u8::from(dependencies.needs_barrier(own, needed, shared))]);
                }
                awaited.finish()
            }));
        }
    }
}

impl Lookup for CompileOptions {
    fn stack_id(&self) -> Option<String> {
        None
    }

    fn reference_id(&self, _resource: &str) -> Option<KnownValue> {
        None
    }

    fn attribute(&self, resource: &str, attribute: &str) -> Option<KnownValue> {
        let value = self.stored_attributes.get(resource)?.get(attribute);
        Some(KnownValue {
            value: value.cloned().unwrap_or_default(),
            sensitive: false,
        })
    }
}

fn add_postconditions(fields: &mut Fields, node: &ModuleNode) {
    let blocks = node.module.resources.values();
    for block in blocks.filter(|block| !block.lifecycle.postconditions.is_empty()) {
        fields.add(node.path.manifest_key());
        fields.add(block.address.to_string());
    }
}
