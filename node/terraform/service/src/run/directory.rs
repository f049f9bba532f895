//! The effects of a plan on the stack's working directory.

use std::path::PathBuf;

use anneal_planner::{HOME_PLACEMENT, InstanceAction, PlannedHome, SubmitError};
use anneal_proto::conflict::{Conflict, ConflictCode};
use anneal_proto::v1::plan_document::Kind;
use anneal_tf_modules::address::{InstanceAddress, ResourceMode};
use anneal_tf_modules::{Config, ProvisionerWhen};
use anneal_tf_plan::{Action, PlannedChanges};
use anneal_tf_syntax::printable;
use prost::Message as _;

use super::Run;
use super::changes::Changes;
use crate::directory::Orphans;
use crate::problems::Failure;
use crate::record::Record;
use crate::{archives, pin, plan_user};

/// Maximum number of paths that a note names.
const MAX_LISTED_PATHS: usize = 20;
/// Maximum number of paths in each list of a conflict, whose fact is a single sentence.
const MAX_CONFLICT_PATHS: usize = 3;

impl Run<'_> {
    /// Returns whether the apply runs in the stack's existing working directory, ignoring the
    /// uploaded files. Only a refresh-only plan and a destroy do so, unless that directory has been
    /// lost, or a destroy provisioner may need files that were never applied.
    pub(super) fn keeps_directory(&self, config: &Config) -> bool {
        let needs_upload = pin::has_removed_provisioner(config)
            || (self.directory.needs_destroy_upload() && has_destroy_provisioner(config));
        // An import that creates the stack brings its first files.
        let is_first = self.request.stack.is_none() && self.request.terraform_state.is_some();
        let runs_applied_files = (self.configuration.refresh_only && !is_first)
            || (self.configuration.destroy && !needs_upload);
        runs_applied_files && self.directory.lost_on().is_none() && !self.directory.is_incomplete()
    }

    /// Returns whether the client may send this preview back for an apply.
    pub(super) fn may_be_applied(&self) -> bool {
        !(self.configuration.is_discarded || self.is_speculative())
    }

    /// Keeps the files that a preview's data sources have written, or restores those of the
    /// `reviewed` preview. A `repeated` plan keeps the record of its first run.
    pub(super) fn carry_written_files(
        &self,
        config: &Config,
        plan: &PlannedChanges,
        record: &mut Record,
        reviewed: Option<&Record>,
        repeated: Option<&Record>,
    ) -> Result<(), Failure> {
        let seed = record.seed();
        let run = &mut record.run;
        let is_source = |address: &InstanceAddress| address.resource.mode == ResourceMode::Data;
        let has_sources = plan.configs.keys().any(is_source);
        let may_have_token = self.request.sandbox.run_credentials().is_some();
        if has_sources && may_have_token && reviewed.is_none() {
            self.directory.check_written_files()?;
        }
        if let Some(Record { run: reviewed, .. }) = reviewed {
            let files = &reviewed.preview_files;
            run.written_files =
                (self.directory).restore_preview(&seed, files, &reviewed.written_files)?;
        } else if let Some(repeated) = repeated {
            run.written_files.clone_from(&repeated.run.written_files);
            run.preview_files.clone_from(&repeated.run.preview_files);
        } else if self.may_be_applied() && has_sources {
            (run.preview_files, run.written_files) =
                self.directory.save_preview(config, plan, &seed)?;
        }
        Ok(())
    }

    /// Raises a conflict if the plan's programs could ship what is left of a deleted file, unless the
    /// user has chosen to keep the generated files.
    pub(super) fn check_orphans(&self, config: &Config, plan: &PlannedChanges) {
        // No other run can start without the generated files, and a destroy may need them.
        let builds = !(self.configuration.destroy || plan.is_refresh_only)
            && self.configuration.state_edits.is_empty()
            && runs_programs(config, plan);
        let Some(Orphans { generated, deleted }) = self.directory.find_orphans(builds) else {
            return;
        };
        let fact = format!(
            "the checkout has deleted {}, but the cluster keeps {}, which an earlier run may have \
             built from that",
            name_paths(&deleted),
            name_paths(&generated)
        );
        let way_out = "to build from the checkout alone, pass --clean-workdir\n  \
                       if the run needs the generated files, pass --clean-workdir=false";
        let conflict = Conflict::new(ConflictCode::OrphanedFile, fact, way_out);
        if !conflict.is_covered_by(&self.request.header.accepted_conflicts) {
            self.conflicts.borrow_mut().push(conflict);
        }
    }

    /// Fails before any action if a namespace with a plan user cannot rely on an archive outside the
    /// working directory.
    pub(super) fn check_shared_archives(
        &self,
        config: &Config,
        plan: &PlannedChanges,
    ) -> Result<(), Failure> {
        if let Some(upload) = &self.directory.view
            && self.request.sandbox.has_plan_user()
        {
            let shared = archives::shared(config, plan, upload);
            plan_user::check_shared_archives(plan, &shared, &self.files)?;
        }
        Ok(())
    }

    /// If the stack needs its directory, stages the files that the apply needs.
    /// Records the host and the upload id in the new revision, so that its actions can find the
    /// files. Also records where the root module lies, which later plans must keep.
    pub(super) fn stage_directory(
        &self,
        config: &Config,
        plan: &PlannedChanges,
        changes: Option<&mut Changes>,
    ) -> Result<(), SubmitError> {
        if self.configuration.destroys_stack() {
            self.directory.mark_destroyed()?;
        }
        let Some(Changes {
            compiled: Some(compiled),
            is_pinned,
            instances,
            home,
            ..
        }) = changes
        else {
            return Ok(());
        };
        self.directory.store_layout(&mut compiled.head.text);
        if !*is_pinned {
            return Ok(());
        }
        let staged = if self.keeps_directory(config) {
            self.directory.pin.clone().map(|pin| (pin, None))
        } else {
            let mut actions = instances.iter().map(|instance| &instance.action);
            let has_actions = actions.any(|action| !matches!(action, InstanceAction::Unchanged));
            self.directory
                .stage(plan, has_actions, has_destroy_provisioner(config))?
        };
        let Some((pin, bundle)) = staged else {
            return Ok(());
        };
        // A refresh-only plan evaluates no path anew.
        if pin.host == HOME_PLACEMENT && (bundle.is_some() || !self.configuration.refresh_only) {
            *home = Some(PlannedHome {
                host: self.request.host.into(),
                upload: bundle.map(Into::into),
            });
        }
        pin.store(&mut compiled.head.text);
        Ok(())
    }

    /// Returns a note about the resources that could not follow the stack to another host.
    pub(super) fn tied_resources_note(&self, plan: &PlannedChanges) -> Option<String> {
        self.request.store.filter(|store| !store.has_equal_paths)?;
        let (_, apply) = self.directory.copies()?;
        let mut tied = pin::storing_path(plan, apply);
        let (first, others) = (tied.next()?, tied.count());
        let subject = match others {
            0 => format!("{first} stores an absolute path"),
            _ => format!("{first} and {others} more store absolute paths"),
        };
        Some(format!(
            "{subject} of host {}, and cannot move if that host is lost.\nGive all hosts the same \
             host directory, or use a relative path.",
            self.request.host
        ))
    }

    /// Returns the archives that the plan has written, if the request asks for them.
    pub(super) fn planned_files(
        &self,
        plan: &PlannedChanges,
    ) -> Result<Option<(Kind, Vec<u8>)>, SubmitError> {
        if !self
            .configuration
            .extra_documents()
            .any(|it| it == Kind::Files)
        {
            return Ok(None);
        }
        let objects = plan.prior_state.resources.iter().filter(|(address, _)| {
            address.resource.mode == ResourceMode::Data
                && &*address.resource.type_name == "archive_file"
                && plan.configs.contains_key(*address)
        });
        let paths = objects.filter_map(|(_, object)| object.value.get("output_path")?.as_str());
        let files = self.directory.planned_outputs(paths, &self.files)?;
        Ok(Some((Kind::Files, files.encode_to_vec())))
    }

    /// Lists the paths that Git ignores, and what becomes of them.
    pub(super) fn ignored_files_notes(&self) -> Vec<String> {
        let note = |paths: &[String], start: &str, advice: &str| {
            let listed = paths
                .iter()
                .take(MAX_LISTED_PATHS)
                .map(|path| printable(path));
            let mut listed = Vec::from_iter(listed).join(", ");
            if let others @ 1.. = paths.len().saturating_sub(MAX_LISTED_PATHS) {
                listed = format!("{listed} and {others} more");
            }
            (!paths.is_empty()).then(|| format!("{start}: {listed}.\n{advice}"))
        };
        let notes = self.configuration.inventory.iter().flat_map(|inventory| {
            let sent = note(
                &inventory.temporary_paths,
                "this run also gets paths that Git ignores",
                "They last only for the run. To leave one out, list it in .terraformignore.",
            );
            let omitted = note(
                &inventory.omitted_paths,
                "programs do not get these ignored paths",
                "To send one, add the rule `!PATH` to .terraformignore.",
            );
            [sent, omitted]
        });
        notes.flatten().collect()
    }

    pub(super) fn lost_directory_note(&self) -> Option<String> {
        let (old, new) = (self.directory.lost_on()?, self.request.host);
        let cause = if old == HOME_PLACEMENT {
            "no reachable member has the stack's stored files".to_owned()
        } else if old == new {
            format!("the stack's working directory is missing on host {old}")
        } else {
            format!("the stack's working directory was on host {old}, which was removed")
        };
        Some(format!(
            "{cause}.\nApplying starts with an empty directory on host {new}. The files that \
             earlier applies generated are lost.\nAnneal recreates only the files listed in this \
             plan."
        ))
    }
}

fn name_paths(paths: &[PathBuf]) -> String {
    let named = paths.iter().take(MAX_CONFLICT_PATHS);
    let named = Vec::from_iter(named.map(|path| path.to_string_lossy())).join(", ");
    match paths.len().saturating_sub(MAX_CONFLICT_PATHS) {
        0 => printable(&named),
        others => format!("{} and {others} more", printable(&named)),
    }
}

/// Returns whether the plan has run a program, or its apply runs one for a new or changed object.
fn runs_programs(config: &Config, plan: &PlannedChanges) -> bool {
    let is_program = |address: &InstanceAddress| {
        anneal_terraform::runs_programs(address.resource.implied_provider())
    };
    let mut sources = plan.configs.keys();
    if sources.any(|address| address.resource.mode == ResourceMode::Data && is_program(address)) {
        return true;
    }
    plan.resources.iter().any(|change| {
        let Some(block) = config.resource(&change.address.config_resource()) else {
            return false;
        };
        let mut provisioners = block.provisioners.iter();
        match change.action {
            Action::Update => is_program(&change.address),
            action if action == Action::Create || action.is_replace() => {
                is_program(&change.address)
                    || provisioners.any(|it| it.when != ProvisionerWhen::Destroy)
            }
            _ => false,
        }
    })
}

fn has_destroy_provisioner(config: &Config) -> bool {
    let blocks = config
        .modules()
        .flat_map(|node| node.module.resources.values());
    let mut provisioners = blocks.flat_map(|block| &block.provisioners);
    provisioners.any(|provisioner| provisioner.when == ProvisionerWhen::Destroy)
        || pin::has_removed_provisioner(config)
}
