//! Builds the cache entries with which later plans skip the unchanged interiors of a plan.
//!
//! An entry holds objects and attributes, which may be secret, and is kept only in memory.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use anneal_definition::order::dependency_names;
use anneal_definition::{Compiled, CompiledResource, KnownValue, Lookup as _, Reference};
use anneal_hcl_compile::{CompiledInterior, InstanceRecord, condition_provider, is_auxiliary};
use anneal_hcl_config::address::{ConfigResource, ModuleInstance};
use anneal_hcl_plan::{
    Action, Interior, OmittedInstance, OmittedModule, Plan, ProviderInstance, ResourceChange,
};
use anneal_planner::configuration::{UnchangedModule, split_name};

use crate::record::add;
use crate::run::PluginBuilds;
use crate::shared_objects;
use crate::stored::{Stored, managed_address};

/// Estimated memory usage of a nested value or of a cached attribute, in bytes.
const VALUE_BYTES: usize = 128;

/// Cache entry for the interior of a module instance.
pub(super) struct Summary {
    pub(super) address: ModuleInstance,
    /// The interior's [input digest](anneal_hcl_compile::input_digests).
    pub(super) inputs: [u8; 32],
    pub(super) compiled: CompiledInterior,
    environment: blake3::Hash,
    pub(super) module: Arc<OmittedModule>,
    /// The [`shared_objects::fingerprint`] of each object.
    pub(super) objects: Vec<u64>,
    /// The stored attributes that the root outputs read, sorted by reference.
    attributes: Vec<(Reference, KnownValue)>,
    pub(super) contents: Arc<Contents>,
}

/// The skippable blocks of a module, and the providers that they use. Separate from `Summary`, so
/// that similar instances of the module can share this data.
pub(super) struct Contents {
    /// Digest of the blocks in the skippable part of the module, and of the dependencies between
    /// them.
    pub(super) shape: [u8; 32],
    /// The resource blocks in the skippable part of the module, excluding blocks without instances.
    pub(super) blocks: BTreeSet<ConfigResource>,
    pub(super) providers: BTreeSet<ProviderInstance>,
    pub(super) programs: PluginBuilds,
}

impl Summary {
    pub(super) fn of(module: &UnchangedModule) -> &Self {
        let summary = module.summary.downcast_ref();
        summary.expect("this planner wrote the summary")
    }

    pub(super) fn attribute(&self, resource: &str, attribute: &str) -> Option<KnownValue> {
        let position = self.attributes.binary_search_by(|(reference, _)| {
            let name = reference.attribute.as_deref();
            (reference.resource.as_str(), name).cmp(&(resource, Some(attribute)))
        });
        Some(self.attributes[position.ok()?].1.clone())
    }

    fn bytes(&self) -> usize {
        let instances = &self.module.instances;
        let objects = instances.iter().flat_map(|instance| &instance.object);
        let attributes = self.attributes.iter();
        let attributes = attributes.map(|(_, known)| VALUE_BYTES + known.value.to_string().len());
        size_of_val(instances.as_slice())
            + size_of_val(self.objects.as_slice())
            + objects
                .map(|object| object.size() * VALUE_BYTES)
                .sum::<usize>()
            + attributes.sum::<usize>()
    }
}

/// A compiled plan, against which summaries are checked and from which new ones are built.
pub(super) struct Summarizer<'a> {
    pub(super) plan: &'a Plan,
    pub(super) compiled: &'a Compiled,
    pub(super) inputs: &'a BTreeMap<ModuleInstance, [u8; 32]>,
    pub(super) interiors: &'a BTreeMap<ModuleInstance, CompiledInterior>,
    pub(super) environment: blake3::Hash,
    pub(super) stored: &'a Stored<'a>,
    pub(super) programs: &'a PluginBuilds,
}

impl<'a> Summarizer<'a> {
    /// Returns whether the interior would still compile to its stored definitions, provided that
    /// its inputs are unchanged.
    pub(super) fn confirms(&self, summary: &Summary) -> bool {
        let current = self.interiors.get(&summary.address);
        summary.environment == self.environment
            && current.is_some_and(|current| current.digest == summary.compiled.digest)
    }

    /// Returns an entry for each interior that the plan has evaluated and found unchanged.
    pub(super) fn summarize(&self) -> Vec<UnchangedModule> {
        let mut by_prefix = BTreeMap::<_, Vec<_>>::new();
        for resource in &self.compiled.resources {
            let (prefix, _) = split_name(&resource.name);
            by_prefix.entry(prefix).or_default().push(resource);
        }
        let mut read = BTreeMap::<_, BTreeSet<_>>::new();
        for reference in self
            .compiled
            .outputs
            .iter()
            .flat_map(|output| &output.references)
        {
            if self
                .stored
                .current
                .contains_key(reference.resource.as_str())
            {
                let (prefix, _) = split_name(&reference.resource);
                read.entry(prefix).or_default().insert(reference);
            }
        }
        let (mut names, mut shapes) = (BTreeMap::new(), BTreeMap::new());
        let modules = by_prefix.into_iter().filter_map(|(prefix, mut resources)| {
            let mut all = resources.iter();
            let address = all
                .find_map(|resource| managed_address(&resource.name))?
                .module;
            let (path, interior) = self.plan.interiors.get_key_value(&address.path())?;
            let changes = self.unchanged(&address, interior)?;
            let blocks: &Arc<BTreeSet<String>> = names.entry(path).or_insert_with(|| {
                Arc::new(interior.blocks.keys().map(ToString::to_string).collect())
            });
            resources.retain(|resource| blocks.contains(owning_block(&resource.name)));
            let contents = contents(&resources, self.programs)?;
            let contents = shapes.entry(contents.shape).or_insert(Arc::new(contents));
            let objects = changes.iter();
            let objects =
                objects.map(|change| shared_objects::fingerprint(&change.address, &change.after));
            let summary = Summary {
                inputs: *self.inputs.get(&address)?,
                compiled: self.interiors.get(&address)?.clone(),
                address,
                environment: self.environment,
                module: Arc::new(omitted_module(&changes, interior)),
                objects: objects.flatten().collect(),
                attributes: self.attributes(read.remove(prefix).unwrap_or_default()),
                contents: Arc::clone(contents),
            };
            Some(UnchangedModule {
                prefix: prefix.to_owned(),
                blocks: with_conditions(blocks, &resources),
                instances: resources.len(),
                bytes: summary.bytes(),
                summary: Box::new(summary),
            })
        });
        modules.collect()
    }

    /// Returns the changes of the interior of `module`, if there are any and all do nothing.
    fn unchanged(
        &self,
        module: &ModuleInstance,
        interior: &Interior,
    ) -> Option<Vec<&'a ResourceChange>> {
        let all = &self.plan.resources;
        let start = all.partition_point(|change| change.address.module < *module);
        let own = all[start..].iter();
        let own = own.take_while(|change| change.address.module == *module);
        let own = own.filter(|change| interior.blocks.contains_key(&change.address.resource));
        let changes = Vec::from_iter(own);
        let is_unchanged = !changes.is_empty()
            && !interior.unsettled.contains(module)
            && changes.iter().all(|change| change.action == Action::NoOp);
        is_unchanged.then_some(changes)
    }

    fn attributes(&self, references: BTreeSet<&Reference>) -> Vec<(Reference, KnownValue)> {
        let known = references.into_iter().filter_map(|reference| {
            let name = reference.attribute.as_deref()?;
            let value = self.stored.attribute(&reference.resource, name)?;
            Some((reference.clone(), value))
        });
        known.collect()
    }
}

fn omitted_module(changes: &[&ResourceChange], interior: &Interior) -> OmittedModule {
    let instances = changes.iter().map(|change| {
        let is_exported = interior.exported.contains(&change.address.resource);
        OmittedInstance {
            address: change.address.clone(),
            object: is_exported.then(|| change.after.clone()),
        }
    });
    OmittedModule {
        instances: instances.collect(),
        exported: Arc::clone(&interior.exported),
    }
}

/// Returns `a.b` for the names `module.m/a.b[0]` and `module.m/a.b:precondition`.
fn owning_block(name: &str) -> &str {
    let (_, block) = split_name(name);
    block.split_once(':').map_or(block, |(owner, _)| owner)
}

/// Adds the names such as `a.b:precondition` in `resources` to `blocks`. To `split_name`, they are
/// blocks of their own.
fn with_conditions(
    blocks: &Arc<BTreeSet<String>>,
    resources: &[&CompiledResource],
) -> Arc<BTreeSet<String>> {
    let mut blocks = Arc::clone(blocks);
    for (_, block) in resources.iter().map(|resource| split_name(&resource.name)) {
        if !blocks.contains(block) {
            Arc::make_mut(&mut blocks).insert(block.to_owned());
        }
    }
    blocks
}

fn contents(resources: &[&CompiledResource], programs: &PluginBuilds) -> Option<Contents> {
    let (mut blocks, mut providers) = (BTreeSet::new(), BTreeSet::new());
    let mut by_block = BTreeMap::new();
    for resource in resources {
        let key = (owning_block(&resource.name), is_auxiliary(&resource.name));
        let (_, needed) = by_block.entry(key).or_insert((resource, BTreeSet::new()));
        needed.extend(resource.definition.iter().flat_map(dependency_names));
    }
    let mut shape = blake3::Hasher::new();
    for ((name, is_condition), (first, needed)) in by_block {
        let needed = needed.into_iter().map(|name| match managed_address(name) {
            Some(address) => address.config_resource().to_string(),
            None => name.to_owned(),
        });
        let (needed, record) = (BTreeSet::from_iter(needed), &first.fragment.text);
        add(&mut shape, format!("{name} {record} {needed:?}").as_bytes());
        if is_condition {
            providers.insert(condition_provider().clone());
        } else {
            let block = managed_address(&first.name)?.config_resource();
            add(&mut shape, block.to_string().as_bytes());
            providers.insert(InstanceRecord::parse(record)?.provider_instance()?);
            blocks.insert(block);
        }
    }
    let mut programs = programs.clone();
    programs.retain(|source, _| (providers.iter()).any(|used| used.config.provider == *source));
    Some(Contents {
        shape: shape.finalize().into(),
        blocks,
        providers,
        programs,
    })
}
