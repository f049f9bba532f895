//! Decides which parts of child modules an incremental plan can skip.
//!
//! Only a module's *interior* can be skipped: the blocks that nothing outside the interior depends
//! on. An interior is cached once a plan has evaluated all of its instances without calling a
//! provider.
//!
//! Later plans skip a cached interior until its digest or its stored state changes. This module
//! compares the digests, and the planner watches the stored state.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use anneal_definition::order::dependency_names;
use anneal_definition::provider::PREFIX;
use anneal_definition::{Compiled, CompiledResource};
use anneal_hcl_compile::late::LATE_KEY;
use anneal_hcl_compile::{InstanceRecord, output_references};
use anneal_hcl_config::address::{ConfigResource, InstanceAddress, ModuleInstance};
use anneal_hcl_host::providers::StoredPluginBuilds;
use anneal_hcl_plan::{Omitted, Plan, ProviderInstance};
use anneal_planner::configuration::{Retry, StoredStack, UnchangedModule, split_name};

use super::changes::Changes;
use super::{PluginBuilds, Run, Session};
use crate::data_sources::Results;
use crate::record::{Record, add};
use crate::stored::managed_address;

/// Cache entry for the skippable blocks of a module instance. While `digest` and `environment` are
/// unchanged, a plan uses `contents` instead of evaluating those blocks.
struct Summary {
    address: ModuleInstance,
    digest: [u8; 32],
    environment: blake3::Hash,
    contents: Arc<Contents>,
}

/// The skippable blocks of a module, and the providers that they use. Separate from `Summary`, so
/// that similar instances of the module can share this data.
struct Contents {
    /// Digest of the blocks in the skippable part of the module, and of the dependencies between
    /// them.
    shape: [u8; 32],
    /// The resource blocks in the skippable part of the module, excluding blocks without instances.
    blocks: BTreeSet<ConfigResource>,
    providers: BTreeSet<ProviderInstance>,
    programs: PluginBuilds,
}

/// State passed from one attempt at an incremental plan to the next. Another attempt is needed when
/// a skipped module turns out to be required.
#[derive(Default)]
pub(super) struct Progress {
    /// The seed of the first attempt, which lets later attempts reuse its plugins.
    pub(super) seed: [u8; 32],
    pub(super) data_sources: Results,
    /// The `Contents::shape` digests of the unchanged modules that were added back to the plan.
    ///
    /// Ordering deletions can require an unchanged module's dependency graph. Module instances with
    /// equal digests have the same graph, so only the first is added back.
    represented: BTreeSet<[u8; 32]>,
}

impl<'a> Run<'a> {
    pub(super) fn progress(&self) -> Option<&'a Progress> {
        self.request.incremental?.progress?.downcast_ref()
    }

    fn omitted_modules(&self) -> impl Iterator<Item = (&'a UnchangedModule, &'a Summary)> {
        let modules = self
            .request
            .incremental
            .into_iter()
            .flat_map(|it| it.omitted);
        modules.map(|module| {
            let summary = module.summary.downcast_ref();
            (*module, summary.expect("this planner wrote the summary"))
        })
    }

    fn omitted_contents(&self) -> impl Iterator<Item = &'a Contents> {
        let all = self.omitted_modules().map(|(_, it)| &*it.contents);
        BTreeMap::from_iter(all.map(|it| (it.shape, it))).into_values()
    }

    pub(super) fn omitted_instances(&self) -> usize {
        self.omitted_modules().map(|(it, _)| it.instances).sum()
    }

    pub(super) fn omitted(&self) -> Option<Omitted> {
        let modules = self.omitted_modules().map(|(_, it)| it.address.clone());
        let blocks = self.omitted_contents().flat_map(|it| &it.blocks);
        self.request.incremental.map(|_| Omitted {
            modules: modules.collect(),
            blocks: blocks.cloned().collect(),
            instances: self.omitted_instances(),
        })
    }

    pub(super) fn omitted_providers(&self) -> BTreeSet<ProviderInstance> {
        let providers = self.omitted_contents().flat_map(|it| &it.providers);
        providers.cloned().collect()
    }

    pub(super) fn add_omitted_programs(&self, programs: &mut StoredPluginBuilds) {
        for (provider, program) in self.omitted_contents().flat_map(|it| &it.programs) {
            (programs.entry(provider.clone())).or_insert_with(|| Some(program.clone()));
        }
    }

    /// Checks that an incremental plan is as good as a full plan. On success, returns the modules
    /// that were evaluated and found unchanged.
    ///
    /// Otherwise returns a `Retry` that lists the skipped modules to include next time. The `Retry`
    /// also carries the data source results in `reads`, for reuse.
    pub(super) fn check_interiors(
        &self,
        session: &Session<'_>,
        (plan, changes): (&Plan, Option<&Changes>),
        record: &Record,
        reads: &Results,
    ) -> Result<Vec<UnchangedModule>, Retry> {
        if self.request.incremental.is_none() {
            return Ok(Vec::new());
        }
        let changes = changes.filter(|it| record.run.trusts_observations && is_regular(plan, it));
        let current = changes.and_then(|changes| {
            let compiled = changes.compiled.as_ref()?;
            Some((changes, compiled, self.environment(session, compiled)))
        });
        let read_by_outputs = read_by_outputs(session.stored.stack);
        let is_unchanged = |(module, summary): &(&UnchangedModule, &Summary)| {
            let mut read = read_by_outputs.get(&module.prefix).into_iter().flatten();
            current.is_some_and(|(changes, _, environment)| {
                summary.environment == environment
                    && changes.interiors.get(&summary.address) == Some(&summary.digest)
            }) && !read.any(|block| module.blocks.contains(block))
        };
        let (unchanged, mut needed): (Vec<_>, Vec<_>) =
            self.omitted_modules().partition(is_unchanged);

        // Ordering deletions can require the dependency graph of an unchanged module, so add such
        // modules to `needed`. Deletions are ordered per block, and module instances with equal
        // `shape` digests have the same block graph. A single instance per digest is therefore
        // enough.
        let earlier = self.progress().map(|it| it.represented.clone());
        let mut represented = earlier.unwrap_or_default();
        let ordered = changes.filter(|_| !unchanged.is_empty());
        let ordered = ordered.map(|it| ordered_blocks(session.stored.stack, it));
        let ordered = ordered.unwrap_or_default();
        needed.extend(unchanged.into_iter().filter(|(_, it)| {
            !it.contents.blocks.is_disjoint(&ordered) && represented.insert(it.contents.shape)
        }));
        if !needed.is_empty() {
            return Err(Retry {
                needed: needed.iter().map(|(it, _)| it.prefix.clone()).collect(),
                progress: Box::new(Progress {
                    seed: record.seed(),
                    data_sources: if self.plans_omitted_block(plan) {
                        Results::new()
                    } else {
                        reads.clone()
                    },
                    represented,
                }),
            });
        }
        Ok(current.map_or_else(Vec::new, |it| summarize(plan, it, &session.programs)))
    }

    /// Returns whether the plan evaluated a block that should have been skipped.
    ///
    /// The state of such a block was not loaded, so the block may have evaluated to wrong values. A
    /// data source may then have been read through the wrong provider instance. The next attempt
    /// must therefore not reuse this plan's data source results.
    fn plans_omitted_block(&self, plan: &Plan) -> bool {
        let omitted = self.omitted_modules();
        let omitted: BTreeMap<_, _> = omitted.map(|(_, it)| (&it.address, &it.contents)).collect();
        plan.resources.iter().any(|change| {
            let contents = omitted.get(&change.address.module);
            contents.is_some_and(|it| it.blocks.contains(&change.address.config_resource()))
        })
    }

    /// Hashes the plan inputs that all modules share: the hidden provider parameters, the root path
    /// and the uploaded paths.
    ///
    /// A module's own digest does not cover these inputs. A module can be skipped only if both its
    /// digest and this hash are unchanged.
    fn environment(&self, session: &Session<'_>, compiled: &Compiled) -> blake3::Hash {
        let mut hasher = blake3::Hasher::new();
        for parameters in [&session.stored.stack.parameters, &compiled.parameters] {
            for (name, it) in parameters.iter().filter(|it| it.0.starts_with(PREFIX)) {
                add(&mut hasher, name.as_bytes());
                add(&mut hasher, it.value.to_string().as_bytes());
                add(&mut hasher, &[u8::from(it.given)]);
            }
            add(&mut hasher, &[]);
        }
        // Hash the uploaded paths too, because they affect the plan: if an argument names an
        // uploaded file, the stack's actions must run on the host that stores the file.
        add(&mut hasher, self.directory.apply_root.as_bytes());
        for path in self.request.files.keys() {
            add(&mut hasher, path.as_bytes());
        }
        hasher.finalize()
    }
}

/// Returns whether this plan is simple enough to be computed incrementally. Moves, imports,
/// deferred blocks and late inputs (such as ephemeral values) all require a full plan, because they
/// may refer to resources in skipped modules.
fn is_regular(plan: &Plan, changes: &Changes) -> bool {
    let mut all = plan.resources.iter().chain(&plan.drift);
    all.all(|it| it.previous_address.is_none() && it.import_id.is_none())
        && plan.deferred.is_empty()
        && changes.retained.is_empty()
        && changes.deferred_outputs.is_empty()
        && (changes.compiled.iter()).all(|it| !it.parameters.contains_key(LATE_KEY))
}

/// Returns the blocks used by the current revision's outputs, grouped by module prefix. The plan
/// needs these blocks to compute the outputs' previous values.
fn read_by_outputs(stack: &StoredStack) -> BTreeMap<String, BTreeSet<String>> {
    let mut blocks = BTreeMap::<_, BTreeSet<_>>::new();
    let bodies = stack.outputs.iter();
    for reference in bodies.filter_map(|it| output_references(&it.1)).flatten() {
        let (prefix, block) = split_name(&reference.resource);
        (blocks.entry(prefix.to_owned()).or_default()).insert(block.to_owned());
    }
    blocks
}

/// Returns the resource blocks whose dependencies can affect the order in which the plan deletes
/// objects.
fn ordered_blocks(stack: &StoredStack, changes: &Changes) -> BTreeSet<ConfigResource> {
    let names = changes.blocks.by_name.keys();
    let addresses = names.filter_map(|name| managed_address(name));
    let mut blocks: BTreeSet<_> = addresses.map(|it| it.config_resource()).collect();
    if !blocks.is_empty() {
        let fragments = BTreeSet::from_iter(stack.instances.iter().map(|it| &*it.fragment));
        let records = fragments.into_iter().filter_map(InstanceRecord::parse);
        blocks.extend(records.flat_map(|it| it.dependency_blocks()));
    }
    blocks
}

fn summarize(
    plan: &Plan,
    (changes, compiled, environment): (&Changes, &Compiled, blake3::Hash),
    programs: &PluginBuilds,
) -> Vec<UnchangedModule> {
    let mut by_prefix = BTreeMap::<_, Vec<_>>::new();
    for resource in &compiled.resources {
        let (prefix, _) = split_name(&resource.name);
        by_prefix.entry(prefix).or_default().push(resource);
    }
    let (mut names, mut shapes) = (BTreeMap::new(), BTreeMap::new());
    let modules = by_prefix.into_iter().filter_map(|(prefix, mut resources)| {
        let address = (resources.iter().find_map(|it| managed_address(&it.name)))?.module;
        let (path, interior) = plan.interiors.get_key_value(&address.path())?;
        let digest = changes.interiors.get(&address);
        let digest = *digest.filter(|_| !interior.unsettled.contains(&address))?;
        let blocks: &Arc<BTreeSet<String>> = names
            .entry(path)
            .or_insert_with(|| Arc::new(interior.blocks.keys().map(ToString::to_string).collect()));
        resources.retain(|it| blocks.contains(split_name(&it.name).1));
        let contents = contents(&resources, programs)?;
        let contents = shapes.entry(contents.shape).or_insert(Arc::new(contents));
        Some(UnchangedModule {
            prefix: prefix.to_owned(),
            blocks: Arc::clone(blocks),
            instances: resources.len(),
            summary: Box::new(Summary {
                address,
                digest,
                environment,
                contents: Arc::clone(contents),
            }),
        })
    });
    modules.filter(|it| it.instances > 0).collect()
}

fn contents(resources: &[&CompiledResource], programs: &PluginBuilds) -> Option<Contents> {
    let mut by_block = BTreeMap::new();
    for resource in resources {
        let entry = by_block.entry(split_name(&resource.name).1);
        let (_, needed) = entry.or_insert((resource, BTreeSet::new()));
        needed.extend(resource.definition.iter().flat_map(dependency_names));
    }
    let (mut blocks, mut providers) = (BTreeSet::new(), BTreeSet::new());
    let mut shape = blake3::Hasher::new();
    for (first, needed) in by_block.into_values() {
        let block = InstanceAddress::from_resource_name(&first.name)?.config_resource();
        let needed = needed.into_iter().map(|name| match managed_address(name) {
            Some(address) => address.config_resource().to_string(),
            None => name.to_owned(),
        });
        let (needed, record) = (BTreeSet::from_iter(needed), &first.fragment.text);
        add(
            &mut shape,
            format!("{block} {record} {needed:?}").as_bytes(),
        );
        providers.insert(InstanceRecord::parse(record)?.provider_instance()?);
        blocks.insert(block);
    }
    let mut programs = programs.clone();
    programs.retain(|source, _| providers.iter().any(|it| it.config.provider == *source));
    Some(Contents {
        shape: shape.finalize().into(),
        blocks,
        providers,
        programs,
    })
}
