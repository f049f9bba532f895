//! Computes the digests with which an incremental plan detects unchanged parts of child modules.
//!
//! An incremental plan may skip the [`Interior`] of a module instance if two digests are unchanged.
//! [`input_digests`] covers the values of its arguments, and [`CompiledInterior::digest`] covers
//! everything else that determines its definitions. Any new input that affects arguments or
//! resource definitions must be added to one of them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use anneal_definition::CompiledResource;
use anneal_definition::order::dependency_names;
use anneal_hcl_config::ModuleNode;
use anneal_hcl_config::address::{
    AbsResource, ConfigResource, InstanceKey, ModuleInstance, ModulePath,
};
use anneal_hcl_plan::{Context, Input, InputName, Interior, Plan, ProviderInstance};
use anneal_hcl_syntax::Diagnostic;

use super::Compiler;
use super::conditions::{POSTCONDITION, owner};
use super::dependencies::{BARRIER, Barrier, shared_module};
use super::hashing::{Digest, Digests, Fields};
use super::instances::{Instance, schema_and_estimate, with_marks_of};
use crate::symbolic::not_planned;
use crate::term::Term;

/// The data that a later compilation needs in order to skip the interior of a module instance.
#[derive(Clone, Debug, PartialEq)]
pub struct CompiledInterior {
    /// While this digest, the [input digest](input_digests), the plugins and the stored objects are
    /// unchanged, the interior compiles to the same definitions.
    pub digest: [u8; 32],
    /// The barriers that the interior waits for. Empty if this compilation skipped the interior.
    pub barriers: Vec<Barrier>,
}

/// Hashes the source, the files and the input values of the interior of each module instance in
/// `plan`. An instance gets no digest if an input is unknown or ephemeral.
///
/// The digests are derived from secrets, and must never be persisted.
pub fn input_digests(context: Context<'_>, plan: &Plan) -> BTreeMap<ModuleInstance, [u8; 32]> {
    let (mut found, mut digests) = (Vec::new(), Digests::default());
    for (path, interior) in &plan.interiors {
        let Some(node) = context.config.module(path) else {
            continue;
        };
        let mut fields = Fields::default();
        fields.add(&*node.directory);
        for source in &node.module.sources {
            fields.add(source.name()).add(source.text());
        }
        fields.list(interior.blocks.keys());
        fields.list(interior.exported.iter());
        for file in &interior.files {
            fields.add(digests.value(file));
        }
        let source = fields.finish();
        found.extend(interior.inputs.iter().filter_map(|(address, inputs)| {
            let mut fields = Fields::default();
            fields.add(source);
            for call in node.module.module_calls.keys() {
                fields.list(plan.module_keys.get(&(address.clone(), call.clone()))?);
            }
            for input in inputs {
                if !input.value.is_wholly_known() || input.value.deep_marks().ephemeral {
                    return None;
                }
                add_name(&mut fields, input);
                fields.add(digests.value(&input.value));
            }
            Some((address.clone(), fields.finish()))
        }));
    }
    found.into_iter().collect()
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
    /// Makes the exported objects of the skipped interiors available to expressions.
    pub(super) fn add_exported(&mut self) -> Result<(), Diagnostic> {
        let (context, plan) = (self.context, self.plan);
        for (path, interior) in &plan.interiors {
            let modules = interior.inputs.iter();
            let omitted = modules.filter_map(|(address, _)| plan.omitted.modules.get(address));
            let omitted = Vec::from_iter(omitted);
            for resource in interior.exported.iter().filter(|_| !omitted.is_empty()) {
                let (module, resource) = (path.clone(), resource.clone());
                let block = ConfigResource { module, resource };
                let declared = context.config.resource(&block);
                let declared = declared.ok_or_else(|| not_planned(&block))?;
                let provider = ProviderInstance {
                    config: interior.blocks[&block.resource].clone(),
                    key: InstanceKey::None,
                };
                let (_, unknown) = schema_and_estimate(context, &provider, declared)?;
                let modules = omitted.iter().copied();
                for instance in modules.flat_map(|module| module.instances_of(&block.resource)) {
                    let Some(object) = &instance.object else {
                        continue;
                    };
                    let name: Arc<str> = instance.address.to_resource_name().into();
                    let term = Term::resource(name.clone(), with_marks_of(&unknown, object));
                    (self.dependencies.exported).insert(name.clone(), block.clone());
                    (self.symbolic).add_exported((&instance.address, name), term, object);
                }
            }
        }
        Ok(())
    }

    /// Describes each interior that a later plan may skip. `resources` were compiled from
    /// `instances`.
    pub(super) fn compiled_interiors(
        &mut self,
        instances: &[Instance<'a>],
        resources: &BTreeMap<String, CompiledResource>,
    ) -> BTreeMap<ModuleInstance, CompiledInterior> {
        let plan = self.plan;
        if plan.interiors.is_empty() {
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
        };
        let stack = hasher.stack(resources, &unchecked);
        let mut found = Vec::new();
        for (path, interior) in &plan.interiors {
            let Some(module) = hasher.module(stack, path, interior) else {
                continue;
            };
            hasher.awaited.clear();
            for (address, inputs) in &interior.inputs {
                let compiled = hasher.instance(&module, address, inputs);
                found.extend(compiled.map(|compiled| (address.clone(), compiled)));
            }
        }
        let mut found = BTreeMap::from_iter(found);
        for address in unchecked.into_iter().map(|instance| instance.address) {
            let interior = plan.interiors.get(&address.module.path());
            if interior.is_some_and(|interior| interior.blocks.contains_key(&address.resource)) {
                found.remove(&address.module);
            }
        }
        found
    }
}

struct InteriorHasher<'c, 'a> {
    compiler: &'c mut Compiler<'a>,
    digests: Digests,
    /// Cache for `add_awaited`, which is valid for the instances of a single module.
    awaited: BTreeMap<(&'a ConfigResource, ModuleInstance), Digest>,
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
        fields.add(context.workspace).add(context.cwd);
        fields.add(&*context.config.root().directory);
        fields.add(&options.directory).list(&options.host);
        for (provider, config) in &self.compiler.plan.provider_configs {
            let config = self.digests.value(config);
            fields.add(provider.to_string()).add(config);
        }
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

    fn module(
        &self,
        stack: Digest,
        path: &ModulePath,
        interior: &Interior,
    ) -> Option<HashedModule<'a>> {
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
    ) -> Option<CompiledInterior> {
        let mut fields = Fields::default();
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
            }
        }
        self.add_awaited(&mut fields, module, address);
        let awaited = &self.compiler.dependencies.awaited_barriers;
        let blocks = module.blocks.iter().filter(|_| !awaited.is_empty());
        let barriers = blocks.filter_map(|block| {
            awaited.get(&AbsResource {
                module: address.clone(),
                resource: block.resource.clone(),
            })
        });
        let barriers = BTreeSet::from_iter(barriers.flatten());
        Some(CompiledInterior {
            digest: fields.finish(),
            barriers: barriers.into_iter().cloned().collect(),
        })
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

fn add_postconditions(fields: &mut Fields, node: &ModuleNode) {
    let blocks = node.module.resources.values();
    for block in blocks.filter(|block| !block.lifecycle.postconditions.is_empty()) {
        fields.add(node.path.manifest_key());
        fields.add(block.address.to_string());
    }
}
