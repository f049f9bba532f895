//! Compiles a Terraform plan into the stack's new resource definitions and a list of actions on its
//! instances.

use std::collections::{BTreeMap, BTreeSet};

use anneal_definition::{Compiled, body::TERRAFORM_PROPERTY};
use anneal_planner::{
    BlockGraph, InstanceAction, ObjectRecord, PlannedHome, PlannedInstance, Purpose,
    RefreshedInstance,
};
use anneal_tf_compile::{Compilation, CompileOptions, CompiledInterior};
use anneal_tf_plan::{DeferralReason, Part, PlannedChanges, ResourceChange};
use anneal_tf_syntax::{Diagnostic, Diagnostics, Severity};

use super::{Run, Session, recording};
use crate::directory::WorkingDirectory;
use crate::record::Record;
use crate::{
    actions, blocks, deferral, deposed, late, outputs, partial_destroy, pin, remote_state,
    unfinished_imports,
};

/// A compiled plan: the stack's new resource definitions, and the actions on its instances.
#[derive(Default)]
pub(super) struct Changes {
    pub(super) compiled: Option<Compiled>,
    pub(super) retained: BTreeSet<String>,
    pub(super) instances: Vec<PlannedInstance>,
    pub(super) objects: Vec<ObjectRecord>,
    pub(super) postponed: BTreeSet<u64>,
    /// The deposed objects that no longer exist.
    pub(super) gone: BTreeSet<u64>,
    pub(super) refreshed: Vec<RefreshedInstance>,
    /// The new name of each resource that a refresh-only plan moves, by its stored name.
    pub(super) moves: BTreeMap<String, String>,
    pub(super) blocks: BlockGraph,
    pub(super) deferred_outputs: BTreeSet<String>,
    pub(super) interiors: BTreeMap<Part, CompiledInterior>,
    /// Whether the actions need the stack's working directory, and so must run where it is.
    pub(super) is_pinned: bool,
    /// Whether the plan's deletions must be sent to this host's new files explicitly. Neither a
    /// removed resource nor a destroy has a new definition that could name the files.
    pub(super) pins_deletions: bool,
    pub(super) home: Option<PlannedHome>,
}

impl Run<'_> {
    /// Compiles `plan` to the changes to apply, or returns `None` if the plan is only for display.
    ///
    /// If compilation fails during a preview, for example on an unsupported feature, adds a warning
    /// and returns `None`, so that the user still sees the plan.
    pub(super) fn compile_if_possible(
        &self,
        session: &Session<'_>,
        plan: &mut PlannedChanges,
        record: &Record,
        diagnostics: &mut Diagnostics,
    ) -> Result<Option<Changes>, Diagnostics> {
        let mut compiled = (!self.is_display_only).then(|| self.compile(session, plan, record));
        if plan.coverage.is_limited()
            && let Some(Ok(changes)) = &mut compiled
            && let Some(declaration) = &mut changes.compiled
        {
            outputs::keep_last_values(declaration, session.context.config, session.stored);
        }
        if self.is_display_only && session.imported.is_some() && !plan.is_refresh_only {
            let stored = session.stored;
            let postponed = self.postponed(session, plan);
            plan.deposed = deposed::list(session.context, plan, stored.stack, &postponed);
        }
        let stored = session.stored;
        let is_recorded = |change: &ResourceChange| recording::replaces_import(change, stored);
        let compiled = match unfinished_imports::check_replacements(plan, stored, is_recorded) {
            Ok(()) => compiled.transpose(),
            Err(error) if self.is_display_only => Err(error),
            Err(error) => return Err(error.into()),
        };
        match compiled {
            Err(_) if self.is_speculative() => {
                // The compiler takes no unknown output, and has failed before listing these objects.
                if !plan.is_refresh_only {
                    let postponed = self.postponed(session, plan);
                    let stack = session.stored.stack;
                    plan.deposed = deposed::list(session.context, plan, stack, &postponed);
                }
                Ok(None)
            }
            Err(error) if matches!(self.request.purpose, Purpose::Preview) => {
                diagnostics.push(Diagnostic {
                    severity: Severity::Warning,
                    summary: format!("the plan cannot be applied: {}", error.summary).into(),
                    ..error
                });
                Ok(None)
            }
            result => Ok(result?),
        }
    }

    /// Derives the new declaration and the actions from a plan.
    pub(super) fn compile(
        &self,
        session: &Session<'_>,
        plan: &mut PlannedChanges,
        record: &Record,
    ) -> Result<Changes, Diagnostic> {
        let Session {
            context, stored, ..
        } = *session;
        let mut options = self.compile_options(session, plan, record);
        if let Some(file) = session
            .imported
            .filter(|_| self.configuration.pushes_state())
        {
            return super::push::changes(self.request, session, file, plan, &options);
        }
        if plan.is_refresh_only {
            let mut changes = super::refresh::changes(session, plan, &options)?;
            recording::add(session, plan, &options, &mut changes)?;
            return Ok(changes);
        }
        let mut compilation = self.declare(session, plan, &options)?;
        // Some arguments, such as ephemeral values, are evaluated again during the apply. That
        // evaluation may read the same files as the plan did, so pin the stack to the host that has
        // the files.
        if options.host.is_none()
            && self.directory.copies().is_some()
            && !self.configuration.destroy
            && !record.run.files.is_empty()
            && late::is_needed(
                &compilation.compiled.parameters,
                &stored.stack.parameters,
                true,
            )
        {
            options.host = Some(self.directory.placement.to_owned());
            options.directory.clone_from(&self.directory.apply_root);
            compilation = self.declare(session, plan, &options)?;
        }
        let Compilation {
            mut compiled,
            retained,
            interiors,
            deferred_outputs,
            ..
        } = compilation;
        let imports_all = self.request.terraform_state.is_some();
        let resources = compiled.resources.iter();
        let declared: BTreeSet<_> = resources.map(|resource| &*resource.name).collect();
        let survives = |name: &str| declared.contains(name) || retained.contains(name);
        let postponed = self.postponed(session, plan);
        if self.import.is_none() {
            actions::add_unfinished_deletions(plan, stored, context, survives)?;
        }
        plan.deposed = deposed::list(context, plan, stored.stack, &postponed);
        let mut instances = actions::managed(plan, stored, imports_all)?;
        actions::retain_renames(&mut compiled, &instances);
        instances.extend(actions::outdated_data_sources(plan, stored, &compiled));
        let has_new_files = self.directory.pin.is_none()
            || (self.configuration.destroy && !self.keeps_directory(context.config));
        let is_deleted = |planned: &PlannedInstance| planned.action == InstanceAction::Delete;
        let mut changes = Changes {
            pins_deletions: options.host.is_some()
                && has_new_files
                && instances.iter().any(is_deleted),
            blocks: blocks::graph(plan, stored, &instances, self.configuration.destroy),
            compiled: Some(compiled),
            retained,
            instances,
            objects: Vec::new(),
            gone: deposed::gone(plan, &postponed),
            postponed,
            refreshed: Vec::new(),
            moves: BTreeMap::new(),
            deferred_outputs,
            interiors,
            is_pinned: options.host.is_some(),
            home: None,
        };
        recording::add(session, plan, &options, &mut changes)?;
        Ok(changes)
    }

    /// Returns the instances that await deletion, and that `plan` leaves to a later plan.
    fn postponed(&self, session: &Session<'_>, plan: &PlannedChanges) -> BTreeSet<u64> {
        let stored = session.stored;
        if self.import.is_some() {
            crate::edits::postponed(stored)
        } else if self.configuration.is_partial() {
            actions::untargeted_deletions(plan, stored)
        } else {
            BTreeSet::new()
        }
    }

    /// Compiles the configuration, and defers the blocks that cannot be compiled yet.
    fn declare(
        &self,
        session: &Session<'_>,
        plan: &mut PlannedChanges,
        options: &CompileOptions,
    ) -> Result<Compilation, Diagnostic> {
        let context = session.context;
        if self.import.is_some() {
            return super::import::declare(session, plan, options);
        }
        let mut compilation = if self.configuration.destroy {
            self.declare_destroy(session, plan, options)?
        } else {
            anneal_tf_compile::compile(context, plan, options)?
        };
        // The compiler deferred some blocks to a later plan. Deletions that wait for those blocks
        // must be postponed too, so record the deferrals in the plan and compile again.
        for block in compilation.deferred.keys() {
            plan.defer(block.clone(), DeferralReason::UnknownValue);
        }
        let replace = &self.request.header.replace;
        let is_extended = deferral::extend(plan, context.config, session.stored, replace)?;
        if is_extended || !compilation.deferred.is_empty() {
            compilation = anneal_tf_compile::compile(context, plan, options)?;
        }
        if !self.is_speculative() {
            remote_state::reject_pending(&compilation.compiled)?;
        }
        Ok(compilation)
    }

    fn declare_destroy(
        &self,
        session: &Session<'_>,
        plan: &PlannedChanges,
        options: &CompileOptions,
    ) -> Result<Compilation, Diagnostic> {
        let Session {
            context, stored, ..
        } = *session;
        let mut compiled = anneal_tf_compile::compile_destroy(context, plan, options)?;
        let retained = if self.configuration.destroys_stack() {
            BTreeSet::new()
        } else {
            partial_destroy::keep_remainder(&mut compiled, context.config, plan, stored)
        };
        Ok(Compilation {
            compiled,
            retained,
            deferred: BTreeMap::new(),
            deferred_outputs: BTreeSet::new(),
            interiors: BTreeMap::new(),
        })
    }

    fn compile_options(
        &self,
        session: &Session<'_>,
        plan: &PlannedChanges,
        record: &Record,
    ) -> CompileOptions {
        let (stack, config) = (session.stored.stack, session.context.config);
        let WorkingDirectory {
            plan_root,
            apply_root,
            ..
        } = self.directory;
        let pinned = self.directory.pin.as_ref().map(|it| it.host.clone());
        let (host, directory) = match self.directory.copies() {
            None => (None, Some(apply_root.clone())),
            Some(_) if self.keeps_directory(config) => (pinned, session.stored.directory()),
            // Once a stack is tied to a host's working directory, keep it there even if the new
            // configuration uses no files. Deleting an old object may still need the directory.
            Some((_, top))
                if pinned.is_some()
                    || pin::is_needed(config, plan, &self.files, plan_root, top) =>
            {
                (
                    Some(self.directory.placement.to_owned()),
                    Some(apply_root.clone()),
                )
            }
            Some(_) => (None, None),
        };
        // A resource that the plan leaves out stays declared only if it has an object. Otherwise,
        // the apply would continue a create that the plan does not show.
        let mut declared = stack.declared.clone();
        declared.retain(|name| {
            session.stored.current.contains_key(&**name) || stack.importing.contains_key(name)
        });
        let outputs = stack.outputs.iter();
        let objects = session.stored.current.values();
        let provisioners = objects.filter_map(|instance| {
            let metadata = instance.properties.as_ref()?.get(TERRAFORM_PROPERTY)?;
            Some((
                instance.name.clone(),
                metadata.get("provisioners")?.as_array()?.clone(),
            ))
        });
        let deposed = stack
            .instances
            .iter()
            .filter(|instance| instance.is_deposed);
        let deposed = deposed.filter_map(|instance| {
            let id = instance.attributes.get("id")?;
            let current = session.stored.current.get(&*instance.name);
            let is_distinct =
                current.is_none_or(|current| current.attributes.get("id") != Some(id));
            is_distinct.then_some((instance.name.clone(), id.as_str()?.to_owned()))
        });
        let tainted = session.stored.current.values().filter(|instance| {
            instance.is_still_tainted || (instance.is_tainted && !instance.awaits_deletion)
        });
        CompileOptions {
            plugins: session.programs.clone(),
            directory: directory.unwrap_or_else(|| "/".to_owned()),
            host,
            lock_file: session.lock_file.clone(),
            time: record.run.time,
            seed: record.seed(),
            omitted_providers: session.skipped.providers.clone(),
            stored_attributes: (session.stored.current.values())
                .filter(|_| stack.omitted.is_some())
                .map(|instance| (instance.name.clone(), instance.attributes.clone()))
                .collect(),
            deleting_providers: session.stored.deleting_providers(plan),
            declared,
            applied_provisioners: provisioners.collect(),
            deposed: deposed.collect(),
            tainted: tainted.map(|instance| instance.name.clone()).collect(),
            outputs: outputs.map(|it| (it.0.clone(), it.1.to_vec())).collect(),
        }
    }
}
