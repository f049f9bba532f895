//! Decides whether later requests may rely on what a plan has read: its apply, which then does not
//! plan again, and later plans, which then do not read unchanged objects.

use std::any::Any;
use std::collections::BTreeMap;

use anneal_tf_modules::address::ProviderAddress;
use anneal_tf_plan::PlannedChanges;
use anneal_tf_plan_io::providers::read_lock_file;
use anneal_tf_plan_io::sources::Reader;
use anneal_tf_syntax::Source;

use super::changes::Changes;
use super::{Run, Session};
use crate::files::{Answers, TrackingHost};
use crate::outdated_reads::OutdatedReads;
use crate::record::Record;

/// The number of instances from which a stack counts as large, unless the request says otherwise.
const LARGE_STACK: usize = 500;

/// The files and directories that a preview has read.
pub(crate) struct PreviewInputs {
    /// Identifies the preview's plugin processes.
    seed: [u8; 32],
    time: i64,
    /// The digests of the source files in each module directory.
    modules: BTreeMap<String, BTreeMap<String, blake3::Hash>>,
    lock_file: Option<String>,
    answers: Answers,
}

impl Run<'_> {
    /// Completes `changes` as an apply would, and returns the inputs for [`Self::confirm`]. Returns
    /// `None` if the apply must plan again.
    pub(super) fn offer_reuse(
        &self,
        session: &Session<'_>,
        host: &TrackingHost,
        record: &Record,
        changes: Option<&mut Changes>,
    ) -> Option<Box<dyn Any + Send + Sync>> {
        let changes = changes?;
        // After a pause, the apply must notice the objects that have changed in the meantime.
        let has_current_reads = self.configuration.is_auto_approved
            || session.programs.keys().all(ProviderAddress::is_builtin);
        // The apply stages the files that its own data sources have generated.
        let stages_files = changes.is_pinned || self.directory.pin.is_some();
        let imports = self.import.is_some() || self.request.terraform_state.is_some();
        if !has_current_reads || stages_files || imports {
            return None;
        }
        if let Some(compiled) = &mut changes.compiled {
            self.directory.store_layout(&mut compiled.head.text);
        }
        let mut modules = BTreeMap::new();
        for node in session.context.config.modules() {
            let sources = node.module.sources.iter();
            (modules.entry(node.directory.to_string()))
                .or_insert_with(|| sources.map(digest).collect());
        }
        Some(Box::new(PreviewInputs {
            seed: record.seed(),
            time: record.run.time,
            modules,
            lock_file: session.lock_file.clone(),
            answers: host.take_answers(),
        }))
    }

    /// Returns whether the disk still has the preview's `inputs`. If so, finishes the apply's work
    /// on this host.
    pub(crate) fn confirm(&self, inputs: &PreviewInputs) -> bool {
        let root = &self.directory.plan_root;
        let mut reader = Reader::new(root).with_access(self.files.clone());
        let is_confirmed = inputs.modules.iter().all(|(directory, digests)| {
            (reader.module(directory))
                .is_ok_and(|sources| BTreeMap::from_iter(sources.iter().map(digest)) == *digests)
        }) && read_lock_file(&self.files, root).ok() == inputs.lock_file
            && self.host(inputs.time).repeats(&inputs.answers)
            && (!self.configuration.destroys_stack() || self.directory.mark_destroyed().is_ok());
        if is_confirmed {
            // The engine is about to start its own processes.
            self.pool.stop_plan(&inputs.seed);
        }
        is_confirmed
    }

    /// Returns the objects that plans must read once `plan` is applied, despite any drift check.
    /// The flag says whether the apply may remove some of them along with a dependency.
    pub(super) fn outdated_reads_after(
        &self,
        session: &Session<'_>,
        plan: &PlannedChanges,
    ) -> (OutdatedReads, bool) {
        let settings = self.configuration;
        // Until the stack has converged, an earlier plan's deletion may follow this plan's reads.
        let has_read_them = session.stored.stack.is_converged
            && !(settings.skip_refresh || settings.is_partial() || settings.destroy)
            && self.import.is_none()
            && plan.deferred.is_empty();
        let mut outdated = if has_read_them {
            OutdatedReads::default()
        } else {
            session.outdated_reads.clone()
        };
        // A destroy deletes the dependents too, and local state has no drift checks.
        let is_needed = !settings.destroy && settings.local_directory.is_empty();
        if is_needed {
            outdated.add_dependents(plan);
        }
        let has_dependents = !outdated.is_empty();
        // In a large stack, reading a whole type would make a small change cost as much as a full
        // plan. There, the next drift check finds a damaged sibling.
        let size = plan.resources.len() + plan.omitted.instances;
        let large = (self.request.incremental).map_or(LARGE_STACK, |it| it.minimum);
        if is_needed && size < large {
            outdated.add_siblings(plan);
        }
        (outdated, has_dependents)
    }

    /// Returns whether `plan`, which refreshes, is as good as a drift check without findings. With
    /// local state, plans do not rely on drift checks.
    pub(super) fn confirms_all_objects(&self, plan: &PlannedChanges, changes: &Changes) -> bool {
        let settings = self.configuration;
        self.request.stack.is_some_and(|stack| stack.is_converged)
            && settings.local_directory.is_empty()
            && !(settings.is_partial() || settings.destroy || self.import.is_some())
            && plan.drift.is_empty()
            && plan.deferred.is_empty()
            && changes.retained.is_empty()
            && changes
                .instances
                .iter()
                .all(|planned| planned.drift.is_none())
    }
}

fn digest(source: &Source) -> (String, blake3::Hash) {
    (
        source.name().to_owned(),
        blake3::hash(source.text().as_bytes()),
    )
}
