//! Decides which parts of a configuration an incremental plan can skip.
//!
//! Only an [interior](anneal_tf_plan::Interior) can be skipped. Each apply records a digest
//! for every interior. A later plan skips an interior if it computes the same digest, and changes
//! no attribute that the interior reads. The planner has already checked the stored state.
//!
//! The records also say whether the providers have planned every object with the files of that
//! apply. Only then may a plan skip a provider, and only for an object that names no changed file.

mod records;
mod skipped;

use std::collections::{BTreeMap, BTreeSet};

use anneal_planner::{
    ModuleRecords, OmittedParts, PartShape, Purpose, Retry, StoredPart, StoredStack,
};
use anneal_tf_compile::input_digests;
use anneal_tf_compile::late::LATE_KEY;
use anneal_tf_modules::address::ProviderAddress;
use anneal_tf_plan::{Part, PlannedChanges};
use anneal_tf_value::{Name, Value};

use self::records::Records;
pub(super) use self::skipped::Skipped;
use super::changes::Changes;
use super::{Run, Session};
use crate::changed_files::ChangedFiles;
use crate::data_sources::Results;
use crate::missing_objects::{SAMPLED_OBJECTS, Suspects};
use crate::record::{Record, add};
use crate::shared_objects;
use crate::stored::managed_address;

/// The [`input_digests`] of a plan in which every skipped interior has its recorded digest.
pub(super) struct CheckedInputs(BTreeMap<Part, [u8; 32]>);

/// State passed from one attempt at an incremental plan to the next. Another attempt is needed when
/// a skipped part turns out to be required.
pub(super) struct Progress {
    /// The seed of the first attempt, which lets later attempts reuse its plugins.
    pub(super) seed: [u8; 32],
    pub(super) data_sources: Results,
    /// The values of the stored outputs.
    pub(super) outputs: BTreeMap<Name, Value>,
    /// The shapes of the unchanged parts that were added back to the plan to order deletions.
    represented: BTreeSet<PartShape>,
}

impl<'a> Run<'a> {
    pub(super) fn progress(&self) -> Option<&'a Progress> {
        self.request.incremental?.progress?.downcast_ref()
    }

    /// Returns the files that have changed since the providers last planned every object. Returns
    /// `None` if that is unknown, as in a small stack or after a partial apply.
    ///
    /// An apply that failed in between does no harm. An object whose action has not succeeded is
    /// not settled, and no plan skips such an object.
    pub(super) fn changed_files(
        &self,
        stack: &StoredStack,
        record: &Record,
    ) -> Option<ChangedFiles> {
        if record.run.trusts_observations && Records::new(stack, record).cover_files() {
            self.directory.files_changed_since_last_plan()
        } else {
            None
        }
    }

    /// Returns whether an argument names an uploaded file that the digest of the inputs leaves out.
    /// The client cannot see a path that comes from a data source, an object or another stack.
    pub(super) fn names_file_outside_digest(
        &self,
        session: &Session<'_>,
        plan: &PlannedChanges,
    ) -> bool {
        if !self.may_be_applied() {
            return false;
        }
        let Some(files) = self.directory.files_outside_digest() else {
            return false;
        };
        let mut planned = plan.configs.values().chain(plan.provider_configs.values());
        if planned.any(|arguments| files.is_named_in_value(arguments)) {
            return true;
        }
        let Some(omitted) = &session.stored.stack.omitted else {
            return false;
        };
        // Without a working directory, no applied object names a file.
        self.directory.pin.is_some()
            && !(session.skipped.needing_plans(omitted, Some(&files))).is_empty()
    }

    /// Finds most changed parts before the costly compilation. Until [`Self::check_definitions`]
    /// has passed too, any value in `plan` may be outdated.
    ///
    /// On failure, returns a `Retry` that lists the skipped parts to include next time. The
    /// `Retry` also carries the data source results in `reads`, for reuse.
    pub(super) fn check_inputs(
        &self,
        session: &Session<'_>,
        plan: &PlannedChanges,
        record: &Record,
        reads: Option<&Results>,
    ) -> Result<CheckedInputs, Retry> {
        let (mut digests, stack) = (input_digests(session.context, plan), session.stored.stack);
        // An apply cannot store the upgrade of an object whose action is running or was lost. A plan
        // that skipped the object's part would then read the old attributes.
        let upgraded = plan.upgraded.iter().filter(|_| !stack.is_converged);
        for key in upgraded.filter_map(|address| plan.interiors.key_of(address)) {
            digests.remove(&key);
        }
        let Some(omitted) = &stack.omitted else {
            return Ok(CheckedInputs(digests));
        };
        let records = Records::new(stack, record);
        // An object is spared if another resource manages it too, which takes both to find out.
        let mut needed = omitted.with_ids(&shared_objects::deleted_ids(plan));
        let changed = session.skipped.parts.iter().filter(|(part, _)| {
            let inputs = plan
                .interiors
                .key(part.clone())
                .and_then(|key| digests.get(&key));
            inputs.is_none_or(|inputs| !records.may_contain(inputs))
                || plan.omitted_copies.contains(part)
        });
        needed.extend(changed.map(|(_, stored)| *stored));
        // These parts do not depend on the plan, so the first retry has already included them.
        if self.progress().is_none() {
            needed.extend(self.parts_for_providers(session, omitted));
        }
        if needed.is_empty() {
            return Ok(CheckedInputs(digests));
        }
        Err(retry(&needed, (plan, record), reads, self.represented()))
    }

    /// Returns the provider configurations that find none of their objects. Fails like
    /// [`Self::check_inputs`] if the objects that would tell are among the skipped parts.
    pub(super) fn providers_without_objects(
        &self,
        session: &Session<'_>,
        plan: &PlannedChanges,
        record: &Record,
        reads: Option<&Results>,
    ) -> Result<Vec<String>, Retry> {
        if !matches!(self.request.purpose, Purpose::Preview) {
            return Ok(Vec::new());
        }
        // A sample costs reads, so only the plans of `--all`, which fail on the result, take one.
        if record.run.trusts_observations && !self.request.header.seals_outputs {
            return Ok(Vec::new());
        }
        let suspects = Suspects::of(plan, record.run.trusts_observations);
        let parts = |provider| {
            session
                .skipped
                .with_provider(provider)
                .take(SAMPLED_OBJECTS)
        };
        let needed = Vec::from_iter(suspects.lacking_samples().flat_map(parts));
        if !needed.is_empty() {
            return Err(retry(&needed, (plan, record), reads, self.represented()));
        }
        Ok(suspects.confirm(session.context.providers))
    }

    /// Returns the skipped parts with an object that its provider must read or plan, even if the
    /// arguments are unchanged.
    fn parts_for_providers<'s>(
        &self,
        session: &Session<'s>,
        omitted: &OmittedParts,
    ) -> Vec<&'s StoredPart> {
        let skipped = session.skipped;
        let mut parts = skipped.with_outdated_reads(&session.outdated_reads);
        let changed = session.changed_files.as_deref();
        // Without a working directory, no applied object names a file. `digest_uploads` notices
        // if that may change, which spares such a stack the reading of all arguments.
        if changed.is_none_or(|changed| self.directory.pin.is_some() && !changed.is_empty()) {
            parts.extend(skipped.needing_plans(omitted, changed));
        }
        parts
    }

    /// Checks that `changes` has the same definitions and order as in a full plan. On success,
    /// returns the records that the apply stores. Fails like [`Self::check_inputs`].
    pub(super) fn check_definitions(
        &self,
        session: &Session<'_>,
        (plan, inputs, changes): (&PlannedChanges, &CheckedInputs, Option<&Changes>),
        record: &Record,
        reads: Option<&Results>,
    ) -> Result<Option<ModuleRecords>, Retry> {
        let Some(incremental) = self.request.incremental else {
            return Ok(None);
        };
        let stack = session.stored.stack;
        let covers_files = self.directory.copies().is_some()
            && !session.programs.keys().all(ProviderAddress::is_builtin)
            && plan.deferred.is_empty()
            && changes.is_some_and(|changes| changes.retained.is_empty());
        let changes = changes.filter(|changes| is_regular(plan, changes));
        let records = Records::new(stack, record);
        let uploads = self.digest_uploads(changes.is_some_and(|changes| changes.is_pinned));
        let interiors = changes.into_iter().flat_map(|changes| &changes.interiors);
        let current = BTreeMap::from_iter(interiors.filter_map(|(address, compiled)| {
            let inputs = inputs.0.get(address)?;
            (!compiled.has_changed_inputs)
                .then(|| (address, records.digest(inputs, &compiled.digest, &uploads)))
        }));
        let (mut represented, mut needed) = (self.represented(), Vec::new());
        let ordered = changes.iter().flat_map(|changes| &changes.blocks.relevant);
        let ordered = ordered.filter_map(|name| Some(managed_address(name)?.config_resource()));
        let ordered = BTreeSet::from_iter(ordered);
        for (part, stored) in &session.skipped.parts {
            let digest = plan
                .interiors
                .key(part.clone())
                .and_then(|key| current.get(&key).copied());
            let is_unchanged = record.run.trusts_observations
                && digest.is_some_and(|digest| records.contains(&digest));
            // Ordering deletions can require the dependency graph of an unchanged module. Deletions
            // are ordered per block, so a single module instance of each shape is enough.
            let omitted = stack.omitted.as_ref();
            if !is_unchanged
                || (session.skipped.has_any(stored, &ordered)
                    && omitted.is_some_and(|omitted| represented.insert(omitted.shape(stored))))
            {
                needed.push(*stored);
            }
        }
        if !needed.is_empty() {
            return Err(retry(&needed, (plan, record), reads, represented));
        }
        let size = plan.resources.len() + plan.omitted.instances;
        let is_useful = (covers_files || !current.is_empty()) && size >= incremental.minimum;
        Ok(is_useful.then(|| records.encode(plan, &current, covers_files)))
    }

    /// Hashes the paths of the uploaded data files, unless the stack `is_pinned` anyway. If an
    /// argument of a skipped resource names a new file, the stack must be pinned to this host.
    fn digest_uploads(&self, is_pinned: bool) -> [u8; 32] {
        let mut hasher = blake3::Hasher::new();
        for path in self.request.files.keys().filter(|_| !is_pinned) {
            if !matches!(path.rsplit('.').next(), Some("tf" | "tofu")) {
                add(&mut hasher, path.as_bytes());
            }
        }
        hasher.finalize().into()
    }

    fn represented(&self) -> BTreeSet<PartShape> {
        let earlier = self.progress().map(|progress| progress.represented.clone());
        earlier.unwrap_or_default()
    }
}

/// Returns whether this plan is simple enough to be computed incrementally. Moves, imports,
/// deferred blocks and late inputs (such as ephemeral values) all require a full plan, because they
/// may refer to resources in skipped parts.
fn is_regular(plan: &PlannedChanges, changes: &Changes) -> bool {
    let mut all = plan.resources.iter().chain(&plan.drift);
    all.all(|it| it.previous_address.is_none() && it.import_id.is_none())
        && plan.deferred.is_empty()
        && changes.retained.is_empty()
        && changes.deferred_outputs.is_empty()
        && (changes.compiled.iter()).all(|it| !it.parameters.contains_key(LATE_KEY))
}

fn retry(
    needed: &[&StoredPart],
    (plan, record): (&PlannedChanges, &Record),
    reads: Option<&Results>,
    represented: BTreeSet<PartShape>,
) -> Retry {
    // A block that has left the interior was evaluated without its state, perhaps to a wrong value.
    // A data source may then have been read through the wrong provider instance.
    let reads = reads.filter(|_| !plans_omitted_block(plan));
    let progress = Box::new(Progress {
        seed: record.seed(),
        data_sources: reads.cloned().unwrap_or_default(),
        outputs: plan.prior_state.outputs.clone(),
        represented,
    });
    let needed = needed.iter().map(|part| part.prefix.to_string());
    Retry {
        needed: needed.collect(),
        progress,
    }
}

/// Returns whether the plan evaluated a block whose objects were not loaded.
fn plans_omitted_block(plan: &PlannedChanges) -> bool {
    plan.resources.iter().any(|change| {
        (plan.omitted).has_part_of(&change.address.module, &change.address.resource)
            && (plan.omitted.blocks).contains(&change.address.config_resource())
    })
}
