//! Computes the digests with which an incremental plan detects unchanged parts of child modules.
//!
//! An [`Interior`] is the part of a child module that the rest of the configuration does not depend
//! on. An incremental plan skips an interior if the digest of its inputs is unchanged. Any new
//! input that affects arguments or resource definitions must therefore be added to the digest.

use std::collections::{BTreeMap, BTreeSet};

use anneal_definition::CompiledResource;
use anneal_definition::order::dependency_names;
use anneal_hcl_config::ModuleNode;
use anneal_hcl_config::address::{ConfigResource, ModuleInstance};
use anneal_hcl_plan::{Input, Interior};

use super::dependencies::{BARRIER, shared_module};
use super::hashing::{Digest, Digests, Fields};
use super::{Compiler, is_auxiliary};

impl Compiler<'_> {
    /// Hashes the inputs of each module instance. If the digest is unchanged, a later incremental
    /// plan can skip the module's `Interior`, provided that its plugins and objects are unchanged.
    ///
    /// An instance gets no digest if an input is unknown, or if changes in other module instances
    /// can affect its `depends_on` lists (see `Dependencies::coupled`).
    pub(super) fn interior_digests(
        &self,
        resources: &[CompiledResource],
    ) -> BTreeMap<ModuleInstance, Digest> {
        let mut found = BTreeMap::new();
        if self.plan.interiors.is_empty() {
            return found;
        }
        let mut hasher = InteriorHasher {
            compiler: self,
            digests: Digests::default(),
            awaited: BTreeMap::new(),
        };
        let stack = hasher.stack(resources);
        for (path, interior) in &self.plan.interiors {
            let node = self.context.config.module(path);
            let Some(module) = node.and_then(|node| hasher.module(stack, node, interior)) else {
                continue;
            };
            for (address, inputs) in &interior.inputs {
                let digest = hasher.instance(&module, address, inputs);
                found.extend(digest.map(|digest| (address.clone(), digest)));
            }
        }
        found
    }
}

struct InteriorHasher<'c, 'a> {
    compiler: &'c Compiler<'a>,
    digests: Digests,
    /// Cache for `add_awaited`. Holds a digest of the resource instances that `Dependencies::below`
    /// returns for each key.
    awaited: BTreeMap<(&'a ConfigResource, ModuleInstance), Digest>,
}

/// The digest and dependencies of a module. These are the same for all instances of the module, so
/// they are computed only once.
struct HashedModule<'a> {
    node: &'a ModuleNode,
    digest: Digest,
    /// The blocks outside the module's `Interior` on which blocks inside the `Interior` directly
    /// depend.
    dependencies: BTreeSet<&'a ConfigResource>,
}

impl<'a> InteriorHasher<'_, 'a> {
    fn stack(&mut self, resources: &[CompiledResource]) -> Digest {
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
        }
        // Validations and other conditions compile to helper resources, which can appear in the
        // `depends_on` list of a resource in any module. Hash all helpers here, so that changing a
        // helper invalidates the digest of every module.
        let is_condition = |name: &str| is_auxiliary(name) && !name.ends_with(BARRIER);
        for condition in resources.iter().filter(|it| is_condition(&it.name)) {
            let needed = condition.definition.iter().flat_map(dependency_names);
            fields.add(&condition.name).list(needed);
        }
        fields.finish()
    }

    fn module(
        &self,
        stack: Digest,
        node: &'a ModuleNode,
        interior: &Interior,
    ) -> Option<HashedModule<'a>> {
        let (config, plan) = (self.compiler.context.config, self.compiler.plan);
        let mut fields = Fields::default();
        fields.add(stack).add(&*node.directory);
        for source in &node.module.sources {
            fields.add(source.name()).add(source.text());
        }
        let mut path = &node.path;
        while let Some((parent, call)) = config.caller(path) {
            fields.list(&call.depends_on);
            path = &parent.path;
        }
        let mut dependencies = BTreeSet::new();
        for (resource, provider) in &interior.blocks {
            let (module, resource) = (node.path.clone(), resource.clone());
            let block = ConfigResource { module, resource };
            if self.compiler.dependencies.coupled.contains(&block) {
                return None;
            }
            let direct = plan.dependencies.get(&block)?;
            fields.add(block.to_string()).add(provider.to_string());
            fields.add([u8::from(plan.create_before_destroy.contains(&block))]);
            fields.list(direct.iter());
            dependencies.extend(direct.iter());
        }
        dependencies
            .retain(|it| it.module != node.path || !interior.blocks.contains_key(&it.resource));
        Some(HashedModule {
            node,
            digest: fields.finish(),
            dependencies,
        })
    }

    fn instance(
        &mut self,
        module: &HashedModule<'a>,
        address: &ModuleInstance,
        inputs: &[Input],
    ) -> Option<Digest> {
        let Compiler { symbolic, plan, .. } = self.compiler;
        let mut fields = Fields::default();
        fields.add(module.digest);
        for call in module.node.module.module_calls.keys() {
            fields.list(plan.module_keys.get(&(address.clone(), call.clone()))?);
        }
        for input in inputs {
            if !input.value.is_wholly_known() {
                return None;
            }
            // Hash the input's expression as well as its value. `a.id` and `b.id` compile to
            // different definitions, even if their values are equal.
            let term = symbolic.run(|| symbolic.input(input)).ok()?;
            fields.add(format!("{:?}", input.name));
            fields.add(self.digests.value(&input.value));
            fields.add(self.digests.term(&term)?);
        }
        self.add_awaited(&mut fields, module, address);
        Some(fields.finish())
    }

    /// Adds the module's dependencies to the digest in `fields`, by hashing the list of instances
    /// of each block in `module.dependencies`.
    ///
    /// These instances can appear in the `depends_on` lists that `Dependencies::unreferenced`
    /// computes. Adding or removing an instance must therefore change the digest.
    fn add_awaited(
        &mut self,
        fields: &mut Fields,
        module: &HashedModule<'a>,
        address: &ModuleInstance,
    ) {
        let mut open = Vec::from_iter(module.dependencies.iter().copied());
        let mut visited = BTreeSet::new();
        while let Some(needed) = open.pop() {
            if !visited.insert(needed) {
                continue;
            }
            let shared = shared_module(address, needed);
            let instances = self.compiler.dependencies.below(needed, &shared);
            if instances.is_empty()
                && let Some(direct) = self.compiler.plan.dependencies.get(needed)
            {
                fields.list(direct.iter());
                open.extend(direct.iter());
            }
            fields.add(self.awaited.entry((needed, shared)).or_insert_with(|| {
                let mut names = Fields::default();
                names.list(instances);
                names.finish()
            }));
        }
    }
}
