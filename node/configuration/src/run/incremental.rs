//! Decides which parts of child modules an incremental plan can skip.
//!
//! Only a module's [interior](anneal_hcl_plan::Interior) can be skipped. An interior is cached once
//! a plan has evaluated all of its instances without calling a provider.
//!
//! Later plans skip a cached interior until its digests or its stored state change. This module
//! compares the digests, and the planner watches the stored state.

mod outputs;
mod summary;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use anneal_definition::Compiled;
use anneal_definition::provider::PREFIX;
use anneal_hcl_compile::late::LATE_KEY;
use anneal_hcl_compile::{Barrier, InstanceRecord, input_digests};
use anneal_hcl_config::address::{ConfigResource, ModuleInstance};
use anneal_hcl_host::providers::StoredPluginBuilds;
use anneal_hcl_plan::{Omitted, Plan, ProviderInstance};
use anneal_planner::configuration::{Retry, StoredStack, UnchangedModule};

pub(super) use self::outputs::StoredAttributes;
use self::summary::{Contents, Summarizer, Summary};
use super::changes::Changes;
use super::{Run, Session};
use crate::data_sources::Results;
use crate::record::{Record, add};
use crate::shared_objects;
use crate::stored::managed_address;

/// The [`input_digests`] of a plan in which every skipped interior has its cached inputs.
pub(super) struct CheckedInputs(BTreeMap<ModuleInstance, [u8; 32]>);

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

    pub(super) fn unchanged_modules(&self) -> &'a [&'a UnchangedModule] {
        (self.request.incremental).map_or(&[], |incremental| incremental.omitted)
    }

    fn summaries(&self) -> impl Iterator<Item = (&'a UnchangedModule, &'a Summary)> {
        let modules = self.unchanged_modules().iter().copied();
        modules.map(|module| (module, Summary::of(module)))
    }

    fn omitted_contents(&self) -> impl Iterator<Item = &'a Contents> {
        let all = self.summaries().map(|(_, summary)| &*summary.contents);
        BTreeMap::from_iter(all.map(|contents| (contents.shape, contents))).into_values()
    }

    pub(super) fn omitted(&self) -> Option<Arc<Omitted>> {
        self.request.incremental?;
        let summaries = || self.summaries().map(|(_, summary)| summary);
        let modules = summaries().map(|summary| (summary.address.clone(), summary.module.clone()));
        let blocks = self
            .omitted_contents()
            .flat_map(|contents| &contents.blocks);
        Some(Arc::new(Omitted {
            modules: modules.collect(),
            blocks: blocks.cloned().collect(),
            instances: summaries()
                .map(|summary| summary.module.instances.len())
                .sum(),
        }))
    }

    pub(super) fn omitted_providers(&self) -> BTreeSet<ProviderInstance> {
        let providers = self
            .omitted_contents()
            .flat_map(|contents| &contents.providers);
        providers.cloned().collect()
    }

    pub(super) fn omitted_barriers(&self) -> BTreeSet<Barrier> {
        let barriers = self
            .summaries()
            .flat_map(|(_, summary)| &summary.compiled.barriers);
        barriers.cloned().collect()
    }

    pub(super) fn add_omitted_programs(&self, programs: &mut StoredPluginBuilds) {
        for (provider, program) in self
            .omitted_contents()
            .flat_map(|contents| &contents.programs)
        {
            (programs.entry(provider.clone())).or_insert_with(|| Some(program.clone()));
        }
    }

    /// Checks that `plan` has the same changes as a full plan. Until this check has passed, any
    /// value in `plan` may be outdated.
    ///
    /// On failure, returns a `Retry` that lists the skipped modules to include next time. The
    /// `Retry` also carries the data source results in `reads`, for reuse.
    pub(super) fn check_inputs(
        &self,
        session: &Session<'_>,
        (plan, attributes): (&Plan, &StoredAttributes<'_>),
        record: &Record,
        reads: Option<&Results>,
    ) -> Result<CheckedInputs, Retry> {
        let digests = input_digests(session.context, plan);
        // An object is spared if another resource manages it too, which takes both to find out.
        let deleted = shared_objects::deleted_fingerprints(plan);
        let needed = self.summaries().filter(|(module, summary)| {
            digests.get(&summary.address) != Some(&summary.inputs)
                || attributes.lacks_any_of(module)
                || (!deleted.is_empty() && summary.objects.iter().any(|id| deleted.contains(id)))
        });
        let needed = Vec::from_iter(needed.map(|(module, _)| module.prefix.clone()));
        if needed.is_empty() {
            return Ok(CheckedInputs(digests));
        }
        // A block that has left the interior was evaluated without its state, perhaps to a wrong
        // value. A data source may then have been read through the wrong provider instance.
        let reads = reads.filter(|_| !plans_omitted_block(plan));
        Err(retry(needed, record, reads, self.represented()))
    }

    /// Checks that `changes` has the same definitions and order as in a full plan. On success,
    /// returns the modules that were evaluated and found unchanged. Fails like
    /// [`Self::check_inputs`].
    pub(super) fn check_definitions(
        &self,
        session: &Session<'_>,
        (plan, inputs, changes): (&Plan, &CheckedInputs, Option<&Changes>),
        record: &Record,
        reads: Option<&Results>,
    ) -> Result<Vec<UnchangedModule>, Retry> {
        if self.request.incremental.is_none() {
            return Ok(Vec::new());
        }
        let changes =
            changes.filter(|changes| record.run.trusts_observations && is_regular(plan, changes));
        let current = changes.and_then(|changes| {
            let compiled = changes.compiled.as_ref()?;
            Some(Summarizer {
                plan,
                compiled,
                inputs: &inputs.0,
                interiors: &changes.interiors,
                environment: self.environment(session, compiled),
                stored: session.stored,
                programs: &session.programs,
            })
        });
        let (unchanged, mut needed): (Vec<_>, Vec<_>) =
            self.summaries().partition(|(_, summary)| {
                (current.as_ref()).is_some_and(|current| current.confirms(summary))
            });

        // Ordering deletions can require the dependency graph of an unchanged module, so add such
        // modules to `needed`. Deletions are ordered per block, and module instances with equal
        // `shape` digests have the same block graph. A single instance per digest is therefore
        // enough.
        let mut represented = self.represented();
        let ordered = changes.filter(|_| !unchanged.is_empty());
        let ordered = ordered.map(|changes| ordered_blocks(session.stored.stack, changes));
        let ordered = ordered.unwrap_or_default();
        needed.extend(unchanged.into_iter().filter(|(_, summary)| {
            let contents = &summary.contents;
            !contents.blocks.is_disjoint(&ordered) && represented.insert(contents.shape)
        }));
        if needed.is_empty() {
            return Ok(current.map_or_else(Vec::new, |current| current.summarize()));
        }
        let needed = needed.iter().map(|(module, _)| module.prefix.clone());
        Err(retry(needed.collect(), record, reads, represented))
    }

    fn represented(&self) -> BTreeSet<[u8; 32]> {
        let earlier = self.progress().map(|progress| progress.represented.clone());
        earlier.unwrap_or_default()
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

fn retry(
    needed: Vec<String>,
    record: &Record,
    reads: Option<&Results>,
    represented: BTreeSet<[u8; 32]>,
) -> Retry {
    let progress = Box::new(Progress {
        seed: record.seed(),
        data_sources: reads.cloned().unwrap_or_default(),
        represented,
    });
    Retry { needed, progress }
}

/// Returns whether the plan evaluated a block whose objects were not loaded.
fn plans_omitted_block(plan: &Plan) -> bool {
    plan.resources.iter().any(|change| {
        let module = plan.omitted.modules.get(&change.address.module);
        module.is_some_and(|module| !module.instances_of(&change.address.resource).is_empty())
    })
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
