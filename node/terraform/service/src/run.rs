//! The steps of a preview or an apply.

mod changes;
mod checks;
mod conditions;
mod directory;
mod encryption;
mod evaluation;
mod generation;
mod import;
mod incremental;
mod late;
mod plan_role;
mod planned_outputs;
mod push;
mod recording;
mod refresh;
mod reuse;
mod source;
mod temporary_copy;

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::fmt::Display;
use std::path::Path;
use std::str::FromStr;
use std::sync::Arc;

use anneal_definition::budget;
use anneal_plan_summary::{Stale, id_of};
use anneal_planner::publication::Destination;
use anneal_planner::{
    Attempt, ConfigurationPlan, ConfigurationRequest, PlannedEdit, Purpose, StoredStack,
    SubmitError,
};
use anneal_proto::v1::{self, plan_document::Kind};
use anneal_provider_core::PluginPeers;
use anneal_provider_core::provider_log::ProviderLog;
use anneal_terraform::FileAccess;
use anneal_tf_modules::Config;
use anneal_tf_modules::address::{InstanceAddress, ProviderAddress};
use anneal_tf_plan::{AppliedConfigs, Context, Options, PlannedChanges, Providers, State};
use anneal_tf_plan_io::files::{LocalHost, Phase};
use anneal_tf_plan_io::providers::{PluginOptions, PluginPool, Plugins, read_lock_file};
use anneal_tf_syntax::{Diagnostic, Diagnostics, has_errors};
use serde_json::Value as Json;

use self::changes::Changes;
use self::incremental::Skipped;
use crate::applied::Applied;
use crate::changed_files::ChangedFiles;
use crate::data_sources::{self, Recorder, Results};
use crate::directory::WorkingDirectory;
use crate::environment::Environments;
use crate::files::TrackingHost;
use crate::late::LateInputs;
use crate::later_plan::PlanFacts;
use crate::outdated_reads::OutdatedReads;
use crate::plan_user::{LocalFiles, PrivateArchives};
use crate::problems::{Failure, to_problems};
use crate::publishing::Publishing;
use crate::record::{self, Record};
use crate::remote_state::{FileSecrets, SourceStacks};
use crate::state_file::{self, ImportedState};
use crate::stored::{self, Stored};
use crate::{
    actions, archives, deposed, document, load, lost_creates, namespace, other_accounts, outputs,
    pin, relocation, resources, shared_objects, state_import, tokens, type_changes,
    unfinished_imports, unfinished_updates,
};

/// The plugin selected for each provider. Each value is the JSON stored under `$program` in that
/// provider's configuration.
type PluginBuilds = BTreeMap<ProviderAddress, Json>;

pub(crate) struct Run<'a> {
    pub(crate) request: &'a ConfigurationRequest<'a>,
    pub(crate) configuration: &'a v1::Configuration,
    pub(crate) directory: &'a WorkingDirectory<'a>,
    pub(crate) host_directory: &'a Path,
    pub(crate) files: FileAccess,
    pub(crate) pool: &'a PluginPool,
    pub(crate) late: Option<&'a LateInputs>,
    pub(crate) peers: Option<Arc<dyn PluginPeers>>,
    /// Whether to stop after planning, without compiling.
    pub(crate) is_display_only: bool,
    /// If set, the plan only imports the object with this id to this address.
    pub(crate) import: Option<(InstanceAddress, String)>,
    /// Set after planning, if a data source has read one of the request's planned sources.
    pub(crate) reads_planned_outputs: Cell<bool>,
    /// The conflicts that planning has found. They are not masked, and so must quote no value.
    pub(crate) conflicts: RefCell<Vec<anneal_proto::conflict::Conflict>>,
}

/// State shared by the steps of a plan, once the configuration is loaded and its provider plugins
/// have started.
struct Session<'a> {
    context: Context<'a>,
    stored: &'a Stored<'a>,
    /// The state file whose objects the apply records. `stored` then presents that file.
    imported: Option<&'a ImportedState>,
    skipped: &'a Skipped<'a>,
    programs: PluginBuilds,
    lock_file: Option<String>,
    outdated_reads: OutdatedReads,
    /// See [`Run::changed_files`].
    changed_files: Option<Arc<ChangedFiles>>,
}

/// The prior state of a plan, and the plugins that have started for it.
struct Started {
    state: State,
    /// See [`Session::imported`].
    imported: Option<ImportedState>,
    plugins: Plugins,
    programs: PluginBuilds,
}

impl Run<'_> {
    pub(crate) fn execute(&self) -> Result<Attempt<ConfigurationPlan>, SubmitError> {
        let reviewed = Record::reviewed(self.request)?;
        let no_stack = StoredStack::default();
        let stored = Stored::new(self.request.stack.unwrap_or(&no_stack));
        let mut diagnostics = Diagnostics::new();
        let mut result = self.plan(&stored, reviewed.as_ref(), &mut diagnostics);
        namespace::mask(self.request.sandbox, &mut diagnostics);
        if let Err(Failure::Invalid(errors)) = &mut result {
            namespace::mask(self.request.sandbox, errors);
        }
        match result {
            Ok(Attempt::Complete(mut plan)) => {
                plan.summary.warnings = to_problems(&diagnostics);
                let conflicts = self.conflicts.take().into_iter();
                (plan.summary.warnings).extend(conflicts.map(v1::Problem::from));
                Ok(Attempt::Complete(plan))
            }
            Ok(incomplete) => Ok(incomplete),
            Err(failure) => Err(failure.into_error(diagnostics)),
        }
    }

    fn plan(
        &self,
        stored: &Stored<'_>,
        reviewed: Option<&Record>,
        diagnostics: &mut Diagnostics,
    ) -> Result<Attempt<ConfigurationPlan>, Failure> {
        let has_replace = !self.request.header.replace.is_empty();
        if let Some(conflict) = self.configuration.conflict(has_replace) {
            return Err(SubmitError::Argument(conflict.to_owned()).into());
        }
        let is_directory_lost = self.directory.lost_on().is_some();
        let repeated = Record::repeated(self.request);
        let earlier = repeated.as_ref().or(reviewed);
        // The plan that this plan must equal.
        let expected = reviewed.or(earlier.filter(|_| self.configuration.repeats_plan));
        if self.configuration.repeats_plan && expected.is_none() {
            return Err(SubmitError::from(Stale::Corrupt).into());
        }
        let mut record = Record::begin(self.request, earlier, is_directory_lost);
        if let Some(progress) = self.progress() {
            record.run.seed = progress.seed.to_vec();
        }
        let root = &self.directory.plan_root;
        let host = self.host(record.run.time);
        let loaded = load::load(root, &self.files, self.configuration, &host, diagnostics);
        let loaded = loaded.ok_or_else(Diagnostics::new)?;
        self.check_encryption(&loaded.config)?;
        let lock_file = read_lock_file(&self.files, root).ok();
        record.plan.inputs = record::digest_inputs(self.request, &loaded, lock_file.as_deref());
        if let Some(expected) = expected {
            let checked = record.plan.check_inputs(&expected.plan);
            checked.map_err(SubmitError::from)?;
        }
        let encrypts = self.encrypts_state(&loaded.config);
        let declined = earlier.map(|it| it.run.declines_publishing);
        let mut publishing = Publishing::of(self.request, self.configuration, encrypts, declined)?;
        record.run.declines_publishing = publishing.is_declined;
        diagnostics.extend(publishing.warning.take());
        let ephemeral = late::ephemeral_variables(&loaded);
        record.set_ephemeral_variables(&ephemeral, reviewed)?;

        let skipped = Skipped::new(stored.stack)?;
        let Started {
            mut state,
            imported,
            plugins,
            programs,
        } = self.start(&loaded.config, (stored, &skipped), &record)?;
        let file_stack = (imported.as_ref())
            .map(|imported| state_import::as_stack(imported, stored.stack, &plugins))
            .transpose()?;
        let file_stored = file_stack.as_ref().map(Stored::new);
        let stored = file_stored.as_ref().unwrap_or(stored);
        diagnostics.extend_from_slice(plugins.warnings());
        diagnostics.extend(stored.unknown_deletions().chain(stored.resolved_objects()));
        // Drift checks never have a run's credentials.
        let of_checks = self.request.sandbox.with_run(Default::default());
        let environments = Environments::of(programs.keys(), &of_checks, &plugins);
        // The last drift check may have read another account, or another version of a file.
        if earlier.is_none()
            && (environments.has_any_changed(stored)
                || self.request.changes_credentials
                || self.directory.reverts_files())
        {
            record.run.trusts_observations = false;
        }
        let no_results = Results::new();
        let progress = self.progress().map_or(&no_results, |it| &it.data_sources);
        let apply_root = &self.directory.apply_root;
        let sources =
            SourceStacks::new(self.request, self.configuration, &loaded.config, apply_root);
        let recorder = Recorder {
            plugins: &plugins,
            host: &host,
            sources: &sources,
            has_plan_user: self.request.sandbox.has_plan_user(),
            local_files: LocalFiles::of(self.request, self.host_directory),
            has_failed_call: Cell::default(),
            copies: self.directory.copies(),
            edited_files: self.directory.edited_files(),
            home: (self.request.sandbox.run_credentials())
                .and_then(|run| run.home.to_str().zip(run.shown_home.to_str())),
            reviewed: earlier.map_or(progress, |it| &it.run.data_sources),
            substitutes: None,
            results: RefCell::default(),
            needs_second_read: Cell::default(),
        };
        let context = self.context(&loaded.config, &recorder, &host);
        let session = Session {
            context,
            stored,
            imported: imported.as_ref(),
            skipped: &skipped,
            programs,
            lock_file,
            outdated_reads: OutdatedReads::stored(&stored.stack.head),
            changed_files: self.changed_files(stored.stack, &record).map(Arc::new),
        };

        let is_push = self.configuration.pushes_state();
        let mut options = self.options(&session, &record)?;
        options.variables = loaded.inputs;
        options.lost_creates = lost_creates::tainted(&state, stored);
        options.stored_providers = stored.undeclared_providers(&state, context);
        if !(is_push || options.refresh_only) {
            let has_plugin = |provider: &ProviderAddress| session.programs.contains_key(provider);
            options.deposed = deposed::to_read(stored.stack, context, has_plugin);
        }
        let (mut plan, mut found) = match &self.import {
            Some((address, id)) => {
                import::check_vacant(address, &state, stored)?;
                anneal_tf_plan::plan_import(context, &options, &state, (address, id))
            }
            None if is_push => push::plan(context, &options),
            None => anneal_tf_plan::plan(context, &options, &state),
        };
        if let Some(first) = &plan
            && unfinished_imports::add(&mut state, first, stored)?
        {
            (plan, found) = anneal_tf_plan::plan(context, &options, &state);
        }
        self.reads_planned_outputs.set(sources.has_read_planned());
        let has_warnings = !found.is_empty();
        diagnostics.extend(found.into_iter().chain(sources.take_warnings()));
        let plan = plan.filter(|_| !has_errors(diagnostics));
        if plan.is_none() {
            diagnostics.extend(recorder.failure_note());
            if self.request.forgoes_tokens {
                diagnostics.push(tokens::forgone_note());
            }
            if self.request.sandbox.run_credentials().is_some() {
                // This call removes the files that hold a token. The plan has its own error.
                let _ = self.directory.check_written_files();
            }
        }
        let mut plan = plan.ok_or_else(Diagnostics::new)?;
        tokens::check_stores(&plan)?;
        other_accounts::check(&plan, imported.is_some())?;
        if self.import.is_none() && !is_push {
            diagnostics.extend(unfinished_updates::keep(&mut plan, stored, &state));
        }
        diagnostics.extend(stored.held_creates(&plan));
        diagnostics.extend(self.check_temporary_copy(&plan, reviewed.is_some())?);
        self.carry_written_files(
            &loaded.config,
            &plan,
            &mut record,
            reviewed,
            repeated.as_ref(),
        )?;
        record.run.data_sources = recorder.results.take();
        // If planning has to be retried, the next attempt reuses the data source results. Pass no
        // results if there were warnings or written files, because only a real read repeats those.
        let has_files =
            !(record.run.preview_files.is_empty() && record.run.written_files.is_empty());
        let may_reuse_reads = !has_warnings && !has_files;
        let reads = may_reuse_reads.then_some(&record.run.data_sources);
        let checked = match self.check_inputs(&session, &plan, &record, reads) {
            Ok(checked) => checked,
            Err(retry) => return Ok(Attempt::Incomplete(retry)),
        };
        let without_objects = match self.providers_without_objects(&session, &plan, &record, reads)
        {
            Ok(providers) => providers,
            Err(retry) => return Ok(Attempt::Incomplete(retry)),
        };
        // Planning can take minutes, so a check before it would miss more writes.
        if !(self.is_display_only || self.is_speculative()) {
            record.run.overwritten = publishing.check_backend(self.request, &plan.resources)?;
        }
        diagnostics.extend(unfinished_imports::check_continued(&plan, stored)?);
        let abandoned = relocation::check(&plan, stored, &skipped.providers)?;
        diagnostics.extend(abandoned.iter().cloned().map(Diagnostic::warning));
        diagnostics.extend(shared_objects::spare(&mut plan, self.configuration.destroy));
        diagnostics.extend(type_changes::warn(&plan));
        if self.directory.copies().is_some() {
            diagnostics.extend(pin::warn_about_programs(&loaded.config, &plan));
            self.check_orphans(&loaded.config, &plan);
        }
        if let Some(upload) = &self.directory.view
            && !(self.configuration.destroy || plan.is_refresh_only || self.import.is_some())
            && !is_push
        {
            let exists = |path: &Path| self.files.metadata(&root.join(path)).is_ok();
            diagnostics.extend(archives::check(&loaded.config, &mut plan, upload, exists)?);
        }
        let mut file_secrets = FileSecrets::new(&record.run.data_sources, &stored.stack.parameters);
        file_secrets.add_program_results(&plan, self.request.sandbox);
        record.run.files = host.digests();
        let mut changes = self.compile_if_possible(&session, &mut plan, &record, diagnostics)?;
        let repetition = plan_role::Repetition {
            session: &session,
            recorder: &recorder,
            options: &options,
            state: &state,
            record: &record,
        };
        diagnostics.extend(self.check_plan_role(&repetition, &plan, changes.as_ref())?);
        let late = (changes.as_mut())
            .and_then(|it| self.store_late(&session, &plan, &record, &ephemeral, it));
        let sources_note = changes.as_mut().and_then(|changes| {
            let values = &mut changes.compiled.as_mut()?.parameters;
            let retains = !changes.retained.is_empty() || is_push;
            file_secrets.store(values, retains || self.configuration.destroy);
            sources.store(values, retains)
        });
        let (outdated_reads, has_outdated_dependents) = self.outdated_reads_after(&session, &plan);
        let compiled = changes
            .as_mut()
            .and_then(|changes| changes.compiled.as_mut());
        if let Some(compiled) = compiled {
            let skips_reads = record.run.trusts_observations || self.configuration.skip_refresh;
            environments.store(&mut compiled.parameters, stored, &plan, skips_reads);
            outdated_reads.store(&mut compiled.head.text);
            self.store_conditions(&session, &plan, &mut compiled.parameters);
            let is_listed = !(self.configuration.destroy || self.import.is_some() || is_push);
            data_sources::store_addresses(&mut compiled.parameters, stored, &plan, is_listed);
            Destination::set(&mut compiled.parameters, publishing.after.as_ref());
        }
        record.run.sources = sources.digest(&record.seed(), expected.map(|it| &*it.run.sources));
        record.run.files = host.digests();
        let reads = may_reuse_reads.then_some(&record.run.data_sources);
        let compiled = (&plan, &checked, changes.as_ref());
        let modules = match self.check_definitions(&session, compiled, &record, reads) {
            Ok(modules) => modules,
            Err(retry) => return Ok(Attempt::Incomplete(retry)),
        };
        if let Some(changes) = &changes {
            record.set_changes(&plan, &changes.instances, stored, expected);
            record.set_gone(&changes.gone, stored, expected);
        }

        let facts = PlanFacts {
            config: &loaded.config,
            variables: &options.variables,
            plan: &plan,
            reads_files: !record.run.files.is_empty(),
            names_file_outside_digest: self.names_file_outside_digest(&session, &plan),
            reads_untracked_state: sources.reads_untracked.get(),
            has_outdated_dependents,
            accepts_differences: self.configuration.accept_changes
                && self.request.terraform_state.is_some(),
            cleans_workdir: self.configuration.clean_workdir,
        };
        let needs_later_plan = facts.reason();
        let only_reads = plan.is_refresh_only
            && self.request.stack.is_some()
            && late.is_none()
            && !self.configuration.moves_identity
            && publishing.after == Destination::load(&stored.stack.parameters);
        let (mut document, mut resources) = (Vec::new(), Vec::new());
        let (mut extra_documents, mut reusable) = (Vec::new(), None);
        let mut secrets = document::quoted_secrets(&plan, context, stored);
        secrets.extend(file_secrets.all().cloned());
        secrets.extend(self.passed_secrets());
        if let Some(reviewed) = reviewed {
            // No other plan may use these processes, and the engine is about to start its own.
            plugins.stop_on_drop();
            self.approve(&plan, &record, reviewed)?;
            self.check_shared_archives(&loaded.config, &plan)?;
            self.stage_directory(&loaded.config, &plan, changes.as_mut())?;
            if let Some((inputs, settings)) = self.late.zip(late) {
                let header = self.request.header;
                inputs.keep(&settings, &header.namespace, &header.name, ephemeral)?;
            }
        } else if self.is_downstream() {
            extra_documents.extend(self.planned_outputs(
                &session,
                &sources,
                &plan,
                changes.as_ref(),
                &secrets,
            ));
            document::mask_stored_secrets(&mut plan, stored);
            resources = self.list_resources(&plan, changes.as_ref(), stored)?;
        } else {
            expected.map_or(Ok(()), |expected| record.check(expected))?;
            let outputs =
                self.planned_outputs(&session, &sources, &plan, changes.as_ref(), &secrets);
            // An apply checks the backend's lock, and hands over the ephemeral values.
            let is_checked_again = publishing.after.is_some() || late.is_some();
            if !(recorder.needs_second_read.get() || is_checked_again || expected.is_some())
                && self.request.header.planned_sources.is_empty()
            {
                reusable = self.offer_reuse(&session, &host, &record, changes.as_mut());
            }
            let (inputs, mut notes) = (&options.variables, self.notes(&session, &plan));
            notes.extend(abandoned);
            let gone = changes
                .iter()
                .flat_map(|it| deposed::names(stored.stack, &it.gone));
            notes.extend(gone.map(|(id, name)| deposed::gone_note(&plan, id, &name)));
            notes.extend(sources_note.clone());
            notes.extend(publishing.note());
            notes.extend(publishing.lifetime_note(self.configuration));
            let observed_ms = self.request.stack.and_then(|it| it.observed_ms);
            let observed_ms = observed_ms.filter(|_| record.run.trusts_observations);
            notes.extend(
                observed_ms.map(|at_ms| document::drift_check_note(at_ms, record.run.time)),
            );
            let mut secrets = secrets.clone();
            let is_for_viewers = self.request.header.is_for_viewers;
            secrets.retain(|secret| anneal_mask::is_masked_in_plan(secret, is_for_viewers));
            plan.mark_copied_secrets();
            plan.imports_state = self.request.terraform_state.is_some();
            plan.generated_config = generation::blocks(self.configuration, &loaded.config);
            extra_documents = document::extras(
                self.configuration,
                context,
                inputs,
                &plan,
                stored,
                self.is_speculative(),
            );
            extra_documents.extend(self.planned_files(&plan)?);
            extra_documents.extend(self.sensitive_text(&plan, &notes)?);
            extra_documents.extend(outputs);
            extra_documents.extend(sources.reads_document());
            if !self.configuration.terraform_json {
                document::mask_stored_secrets(&mut plan, stored);
            }
            document =
                document::write(self.configuration, context, inputs, &plan, &secrets, &notes)?;
            resources = self.list_resources(&plan, changes.as_ref(), stored)?;
        }
        budget::spend(0).map_err(|exhausted| Diagnostic::error(exhausted.to_string()))?;
        let mut finished = self.finish(&plan, changes, &record, document);
        finished.summary.has_changes |= sources_note.is_some() || publishing.note().is_some();
        finished.summary.sources = sources.names();
        if only_reads && !finished.summary.has_changes {
            // A new declaration would create a revision, which makes saved plans stale.
            finished.compiled = None;
        }
        if !self.configuration.destroy {
            finished.last_outputs = outputs::last_values(&finished, &plan, &loaded.config, stored);
        }
        if reviewed.is_some() || reusable.is_some() {
            plan.mark_copied_secrets();
            document::mask_stored_secrets(&mut plan, stored);
            finished.recorded = Some(v1::RecordedPlan {
                changes: finished.summary.changes.clone(),
                ..resources::record(&plan, &finished.instances, &secrets)
            });
        }
        finished.source = self.storable_source(&finished, &loaded.config, &options.variables);
        finished.needs_later_plan = needs_later_plan;
        finished.summary.providers_without_objects = without_objects;
        finished.modules = modules;
        finished.resources = resources;
        finished.reusable = reusable;
        finished.extra_documents = extra_documents;
        if let Some(file) = imported.as_ref().filter(|_| is_push) {
            push::describe(self.request, file, &mut finished)?;
        }
        tokens::check(&finished)?;
        Ok(Attempt::Complete(finished))
    }

    fn passed_secrets(&self) -> impl Iterator<Item = String> {
        let passed = self.request.sandbox.run_credentials().into_iter();
        passed.flat_map(|run| run.masked.iter().cloned())
    }

    /// Renders the plan with its sensitive values, if the request asks for that form. The form
    /// shows no more than the JSON plan, and only the response holds it.
    fn sensitive_text(
        &self,
        plan: &PlannedChanges,
        notes: &[String],
    ) -> Result<Option<(Kind, Vec<u8>)>, Diagnostic> {
        let mut kinds = self.configuration.extra_documents();
        if !kinds.any(|kind| kind == Kind::SensitiveText) {
            return Ok(None);
        }
        let mut passed = Vec::from_iter(self.passed_secrets());
        passed.retain(|secret| anneal_mask::is_masked_in_plan(secret, false));
        let text = document::sensitive_text(self.configuration, plan, &passed, notes)?;
        Ok(Some((Kind::SensitiveText, text)))
    }

    /// Returns whether the plan assumes the outputs of other plans, and so cannot be applied.
    fn is_speculative(&self) -> bool {
        self.is_downstream() || self.reads_planned_outputs.get()
    }

    /// Returns whether the leader wants the plan for a list of readers, which needs no documents.
    fn is_downstream(&self) -> bool {
        let header = self.request.header;
        !header.planned_sources.is_empty() && header.sealed_sources.is_empty()
    }

    fn list_resources(
        &self,
        plan: &PlannedChanges,
        changes: Option<&Changes>,
        stored: &Stored<'_>,
    ) -> Result<Vec<v1::PreviewResource>, Diagnostic> {
        let imports_all = self.request.terraform_state.is_some();
        Ok(match changes {
            Some(changes) => resources::list(plan, &changes.instances),
            None => resources::list(plan, &actions::managed(plan, stored, imports_all)?),
        })
    }

    fn context<'b>(
        &'b self,
        config: &'b Config,
        providers: &'b dyn Providers,
        host: &'b TrackingHost,
    ) -> Context<'b> {
        Context {
            config,
            providers,
            host,
            workspace: load::workspace(self.configuration),
            cwd: &self.directory.cwd,
        }
    }

    fn host(&self, time: i64) -> TrackingHost {
        let host = LocalHost::new(&self.directory.plan_root, Phase::Plan).with_plan_time(time);
        let host = host.with_access(self.files.clone());
        let host = host.with_reported_directory(self.directory.apply_root.clone());
        let mut host = TrackingHost::new(host, self.directory.view.clone());
        host.archives = PrivateArchives::new(self.request.sandbox);
        host
    }

    /// Reads the prior state, and starts the plugins that the state and the configuration need.
    fn start(
        &self,
        config: &Config,
        (stored, skipped): (&Stored<'_>, &Skipped<'_>),
        record: &Record,
    ) -> Result<Started, Failure> {
        let (policy, header) = (self.request.policy, self.request.header);
        namespace::check_config(policy, config, self.configuration.destroy)?;
        let mut options = PluginOptions {
            files: self.files.clone(),
            host_dir: self.host_directory.to_owned(),
            peers: self.peers.clone(),
            plan: record.seed().into(),
            log: ProviderLog::of(anneal_planner::namespace(&header.namespace)?, &header.name),
            // An unfinished apply may change objects between the preview and this plan's apply.
            reuses_reads: self.configuration.is_auto_approved
                && self.request.stack.is_none_or(|stack| stack.is_converged),
            ..PluginOptions::for_directory(&self.directory.plan_root)
        };
        let parallelism = self.request.header.options.and_then(|it| it.parallelism);
        if let Some(parallelism @ 1..) = parallelism {
            options.parallelism = parallelism as usize;
        }
        let requirements = config.provider_requirements();
        let mut state = stored.state_with(self.progress().map(|progress| &progress.outputs))?;
        let mut earlier = stored.programs(&state);
        skipped.add_programs(&mut earlier);
        let mut imported = None;
        if let Some(bytes) = self.request.terraform_state {
            if !self.configuration.pushes_state() {
                state_import::check_request(stored, self.configuration)?;
            }
            let file = state_file::read(bytes, config)?;
            for (address, object, _) in file.objects() {
                namespace::check_object(policy, address, object)?;
                (earlier.entry(object.provider.config.provider.clone())).or_default();
            }
            imported = Some(file);
        } else {
            namespace::check_state(policy, &state)?;
        }
        let plugins = self.pool.plugins(&requirements, &earlier, &options)?;
        if self.request.sandbox.run_credentials().is_some() || self.directory.is_temporary() {
            plugins.stop_on_drop();
        }
        plugins.start_all();
        if let Some(file) = &mut imported {
            file.assign_types(&plugins)?;
            state = file.state.clone();
        } else {
            stored::assign_types(&mut state, stored, &plugins);
            let records = (self.host_directory, self.request.seals);
            lost_creates::add(&mut state, stored, &plugins, records);
        }
        // Skip providers whose plugin is unavailable. Planning reports that error later, at the
        // block that uses the provider.
        let providers = requirements.keys().chain(earlier.keys());
        let programs = providers.filter_map(|it| Some((it.clone(), plugins.program(it).ok()?)));
        let programs = programs.collect();
        Ok(Started {
            state,
            imported,
            plugins,
            programs,
        })
    }

    fn options(&self, session: &Session<'_>, record: &Record) -> Result<Options, Diagnostic> {
        let applied = || -> Arc<dyn AppliedConfigs> {
            Arc::new(Applied::new(
                session.stored,
                &session.programs,
                &session.outdated_reads,
                session.changed_files.clone(),
            ))
        };
        Ok(Options {
            targets: parse_addresses("--target", &self.configuration.targets)?,
            excludes: parse_addresses("--exclude", &self.configuration.excludes)?,
            refresh_only: self.configuration.refresh_only,
            replace: parse_addresses("--replace", &self.request.header.replace)?,
            destroy: self.configuration.destroy,
            skip_refresh: self.configuration.skip_refresh,
            allow_deferral: !self.configuration.destroy,
            applied: record.run.trusts_observations.then(applied),
            omitted: (self.request.incremental).map(|_| Arc::clone(&session.skipped.omitted)),
            ..Options::default()
        })
    }

    /// Checks that the plan computed for the apply still matches the plan that the user reviewed. A
    /// state file import must also leave all objects unchanged, unless `accept_changes` is set.
    fn approve(
        &self,
        plan: &PlannedChanges,
        record: &Record,
        reviewed: &Record,
    ) -> Result<(), Failure> {
        record.check(reviewed)?;
        if self.request.terraform_state.is_some() && !self.configuration.accept_changes {
            state_import::check_unchanged(plan)?;
        }
        Ok(())
    }

    /// Returns notes about effects that the plan's list of changes does not show, such as importing
    /// a state file or resuming an unfinished apply.
    fn notes(&self, session: &Session<'_>, plan: &PlannedChanges) -> Vec<String> {
        let mut notes = Vec::new();
        if let Some(imported) = session.imported {
            let count = state_import::count(plan, imported);
            let noun = if count == 1 { "object" } else { "objects" };
            notes.push(format!(
                "this plan imports {count} {noun} from the state file."
            ));
        }
        notes.extend(self.tied_resources_note(plan));
        notes.extend(self.ignored_files_notes());
        let Some(stack) = self.request.stack else {
            return notes;
        };
        if !stack.is_converged {
            let effect = if !self.configuration.is_partial() {
                "Applying continues the work that this configuration still needs."
            } else if self.configuration.targets.is_empty() {
                "Its work that this plan does not show is left to a later plan."
            } else {
                "Its work outside the targets is left to a later plan."
            };
            notes.push(format!(
                "an earlier apply is unfinished or has failed. {effect}"
            ));
        }
        notes.extend(self.lost_directory_note());
        notes.extend(self.directory.modified_files_note());
        notes
    }

    fn finish(
        &self,
        plan: &PlannedChanges,
        changes: Option<Changes>,
        record: &Record,
        document: Vec<u8>,
    ) -> ConfigurationPlan {
        let repeated = self
            .request
            .repeats
            .filter(|_| self.configuration.repeats_plan);
        let encoded = (changes.is_some() && !self.is_speculative())
            .then(|| repeated.map_or_else(|| record.encode(), <[u8]>::to_vec));
        let plan_id = match self.request.purpose {
            Purpose::Preview => encoded.as_deref().map(id_of),
            Purpose::Apply { record } => Some(id_of(record)),
        };
        let (stack, destroy) = (self.request.stack, self.configuration.destroy);
        let deletes_stack = self.configuration.destroys_stack();
        let imports_state = self.request.terraform_state.is_some();
        let creates_stack = !destroy && !plan.is_refresh_only;
        let changes_stack = stack.map_or(creates_stack, |it| !it.is_converged || deletes_stack);
        let changes_stack = changes_stack || imports_state || !plan.deposed.is_empty();
        let refreshed = !self.configuration.skip_refresh && !record.run.trusts_observations;
        let observed_ms = stack.and_then(|it| it.observed_ms).filter(|_| !refreshed);
        let changes = changes.unwrap_or_default();
        let is_edit = self.import.is_some() || (plan.is_refresh_only && !imports_state);
        let mut summary = v1::PreviewSummary {
            plan_id: plan_id.unwrap_or_default(),
            base_revision: stack.map_or(0, |it| it.revision),
            has_changes: changes_stack || plan.has_changes(),
            refreshed,
            is_json_partial: self.configuration.allows_partial_json && plan.omitted.instances > 0,
            observed_ms: observed_ms.unwrap_or_default(),
            ..document::counts(plan, &changes.instances, imports_state)
        };
        summary.unchanged += plan.omitted.instances as u64;
        let outputs = changes.deferred_outputs.iter();
        (summary.deferred).extend(outputs.map(|name| format!("output.{name}")));
        let new_host = (changes.pins_deletions || self.directory.lost_on().is_some())
            .then(|| self.directory.placement.to_owned());
        summary.has_changes |=
            !summary.deferred.is_empty() || new_host.is_some() || !changes.gone.is_empty();
        ConfigurationPlan {
            recorded: None,
            reusable: None,
            source: None,
            needs_later_plan: None,
            verified_ms: (refreshed && self.confirms_all_objects(plan, &changes))
                .then(|| record.run.time.max(0).cast_unsigned().saturating_mul(1000)),
            compiled: changes.compiled,
            retained: changes.retained,
            instances: changes.instances,
            objects: changes.objects,
            postponed: changes.postponed,
            gone: changes.gone,
            refreshed: changes.refreshed,
            resources: Vec::new(),
            blocks: changes.blocks,
            modules: None,
            last_outputs: BTreeMap::new(),
            new_host,
            home: changes.home,
            replaces_files: !destroy && !plan.is_refresh_only && self.directory.replaces_files(),
            summary,
            document,
            extra_documents: Vec::new(),
            record: encoded.unwrap_or_default(),
            edit: is_edit.then(|| PlannedEdit {
                moves: changes.moves,
                ..PlannedEdit::default()
            }),
        }
    }
}

fn parse_addresses<T: FromStr<Err: Display>>(
    flag: &str,
    arguments: &[String],
) -> Result<Vec<T>, Diagnostic> {
    let invalid = |error| Diagnostic::error(format!("invalid value for {flag}: {error}"));
    let addresses = arguments.iter().map(|text| text.parse().map_err(invalid));
    addresses.collect()
}
