//! Plans a submitted configuration, and prepares the change that applies the plan.

use std::sync::Arc;
use std::time::SystemTime;

use crate::submission::{
    Compiler, CurrentStack, Language, Operation, ReceivedSubmission, StackReader as _, SubmitError,
    difference::{merge_options, merge_tags},
    predecessor, resolve_base, stage,
};
use anneal_definition::source_stack::BACKEND;
use anneal_issuer::rules::{RuleKey, RuleSet};
use anneal_policy::PolicyScope;
use anneal_proto::conflict::Conflict;
use anneal_proto::v1;
use anneal_statemachine::{
    command::{Consent, Difference, DriftPolicy, OnFailure, StackOptions},
    id::{Revision, StackId},
    outcome::Rejection,
    view::Status,
};
use anneal_store::replica::Replica;
use bytes::Bytes;

use super::directory::directory_store;
use super::{
    Attempt, ConfigurationPlan, ConfigurationPlanner, ConfigurationRequest, Incremental,
    IncrementalPlans, InstanceAction, OmittedParts, Purpose, StoredStack,
    actions::{
        ExplicitWork, check_deletions_are_planned, check_size,
        check_unfinished_deletions_are_targeted, explicit_work,
    },
    declare::{Declarer, plugin_registry},
    edits, identity, issued,
    last_apply::{self, PlanBasis},
    lost_creates, overwrite,
    ownership::OwnershipCheck,
    planning_host,
    records::Records,
    refresh, retained,
    run::{self, Run},
    running,
    source::SourceChange,
    state_version, stored,
};
use super::{
    permits::to_permits,
    publication::{self, Destination, ReplicaPublication},
};
use crate::isolation::{is_part_of_apply, isolation};
use crate::preview::{DriftMonitor, check_removals};

/// A plan may skip refreshing objects if the last complete drift check started within this many
/// check intervals.
///
/// A check can take up to an interval to finish. Its result then remains the latest for another
/// interval, until the next check finishes.
const FRESH_INTERVALS: u64 = 2;

/// The member's services and state that are needed to plan a Terraform configuration.
pub(crate) struct ConfigurationSources<'a> {
    pub(crate) planner: &'a dyn ConfigurationPlanner,
    pub(crate) compiler: &'a Compiler,
    pub(crate) replica: &'a Replica,
    pub(crate) monitor: &'a dyn DriftMonitor,
    pub(crate) incremental: IncrementalPlans,
}

/// The inputs for planning a submitted configuration. They stay the same when an incremental plan
/// takes several attempts.
#[derive(Clone)]
pub(super) struct Job<'a> {
    pub(super) received: &'a ReceivedSubmission,
    pub(super) purpose: Purpose<'a>,
    pub(super) base: Option<CurrentStack>,
    /// When drift detection last read all objects of the stack. See [`StoredStack::observed_ms`].
    pub(super) observed_ms: Option<u64>,
    /// See [`ConfigurationRequest::repeats`].
    pub(super) repeats: Option<&'a [u8]>,
    /// Identifies the namespace's settings from before the plan has read them.
    pub(super) settings_hash: Bytes,
}

/// The plan of a Terraform configuration, with the stack change to commit if the plan is applied.
pub(crate) struct PreparedConfiguration {
    /// The plan. Its compiled resources have been moved out to build the change.
    pub(crate) plan: ConfigurationPlan,
    /// `None` for a new stack.
    pub(crate) base: Option<CurrentStack>,
    pub(crate) difference: Difference,
    pub(crate) deletes_stack: bool,
    /// See [`ConfigurationChange::run`].
    pub(crate) run: Option<String>,
    pub(crate) source: SourceChange,
    basis: PlanBasis,
}

/// The stack change to commit for a Terraform plan that the user has reviewed.
pub(crate) struct ConfigurationChange {
    /// The stack that was planned, or `None` for a new stack.
    pub(crate) base: Option<(StackId, Revision)>,
    pub(crate) difference: Difference,
    pub(crate) deletes_stack: bool,
    /// Whether the plan deletes, replaces or forgets an object.
    pub(crate) is_destructive: bool,
    /// Set if the plan counts as the drift check that the stack lacked. See
    /// [`ConfigurationPlan::verified_ms`].
    pub(crate) verified_ms: Option<u64>,
    /// The id under which the voters must have the request's credentials before the commit.
    pub(crate) run: Option<String>,
    /// Not yet part of `difference`, because a preview stores nothing.
    pub(crate) source: SourceChange,
    /// Not yet part of `difference` either.
    pub(crate) basis: PlanBasis,
    /// The conflicts that the apply must accept.
    pub(crate) conflicts: Vec<Conflict>,
}

impl PreparedConfiguration {
    pub(super) fn into_parts(self) -> (ConfigurationPlan, ConfigurationChange) {
        use InstanceAction::{Create, Unchanged, Update};
        let mut instances = self.plan.instances.iter();
        let change = ConfigurationChange {
            base: self.base.map(|base| (base.id, base.revision)),
            difference: self.difference,
            deletes_stack: self.deletes_stack,
            is_destructive: instances
                .any(|planned| !matches!(planned.action, Create | Unchanged | Update)),
            verified_ms: self.plan.verified_ms,
            run: self.run,
            source: self.source,
            basis: self.basis,
            conflicts: Conflict::among(&self.plan.summary.warnings),
        };
        (self.plan, change)
    }
}

impl ConfigurationSources<'_> {
    pub(super) fn begin<'a>(
        &self,
        received: &'a ReceivedSubmission,
        purpose: Purpose<'a>,
    ) -> Result<Job<'a>, SubmitError> {
        let (replica, header) = (self.replica, &received.header);
        let settings = header.configuration.as_ref();
        let base = resolve_base(header, replica.stack(&header.namespace, &header.name))?;
        Ok(Job {
            received,
            purpose,
            observed_ms: base.as_ref().and_then(|it| self.observed_ms(it)),
            base,
            repeats: (settings.is_some_and(|it| it.repeats_plan)
                && matches!(purpose, Purpose::Preview))
            .then(|| &received.document.data[..]),
            settings_hash: replica
                .read(|state| last_apply::settings_hash(state, &header.namespace)),
        })
    }

    pub(super) fn attempt(
        &self,
        job: &Job<'_>,
        stack: Option<&StoredStack>,
        incremental: Option<Incremental<'_>>,
    ) -> Result<Attempt<PreparedConfiguration>, SubmitError> {
        let (replica, received, header) = (self.replica, job.received, &job.received.header);
        let store = directory_store(replica, job.base.as_ref().map(|base| base.id));
        // Any host can plan a stack that has a home.
        let has_home = store.home.is_some();
        let pinned =
            (stack.filter(|_| !has_home)).and_then(|it| self.planner.pinned_host(&it.head));
        if planning_host(replica, pinned.as_deref(), self.monitor.host()).is_some() {
            // The leader sent the plan to this host, but another host is now responsible. The stack
            // or the cluster's membership must have changed in the meantime.
            return Err(SubmitError::stack_changed());
        }
        if let Some(stack) = stack {
            edits::check_idle(replica, header, stack)?;
        }
        let options = stack_options(job.received, job.base.as_ref())?;
        identity::check(header, job.base.as_ref().zip(stack))?;
        let (policy, mut sandbox) = replica.read(|state| isolation(state, PolicyScope::of(header)));
        if matches!(job.purpose, Purpose::Preview) && !is_part_of_apply(header) {
            sandbox = sandbox.for_plans();
        }
        let run = Run::new(received, job.base.as_ref().zip(stack));
        run.check(&policy)?;
        if let Some(stack) = stack.filter(|_| has_home || received.credentials.is_some()) {
            running::check_turn(replica, received, job.purpose, stack, false)?;
        }
        let deleted_stack = stack
            .is_none()
            .then(|| predecessor(replica, header))
            .flatten();
        let rules = self.credential_rules(header, &run)?;
        let keys = rules.keys_for(&header.name);
        let name_conflict = self.check_new_name(job, &rules)?;
        let attempt = self.planner.plan(&ConfigurationRequest {
            header,
            files: &received.files,
            credentials: received.credentials.as_ref(),
            requested_by: &received.requested_by,
            rules: &keys,
            changes_credentials: run.changes_credentials(),
            forgoes_tokens: received.credentials.is_some()
                && (replica.read(|state| RuleSet::stored(state, &header.namespace)))
                    .is_ok_and(|(rules, _)| rules.covers(&header.name)),
            terraform_state: received.exported.terraform_state.as_deref(),
            purpose: job.purpose,
            cluster_id: &replica.addressee().cluster_id,
            host: self.monitor.host(),
            store: Some(&store),
            stack,
            publication: (job.base.as_ref())
                .map(|base| Arc::new(ReplicaPublication::new(replica, base.id)) as _),
            deleted_stack,
            output_reader: self.compiler.output_reader.as_deref(),
            limits: &self.compiler.limits,
            policy: &policy,
            sandbox: &sandbox,
            seals: &replica.host_seals(),
            incremental,
            repeats: job.repeats,
        })?;
        Ok(match attempt {
            Attempt::Complete(mut plan) => {
                (plan.summary.warnings).extend(name_conflict.map(v1::Problem::from));
                // A rule that was edited or removed meanwhile may have led parts of the plan to
                // different accounts.
                if self.credential_rules(header, &run)?.find(&keys) != rules.find(&keys) {
                    return Err(SubmitError::stack_changed());
                }
                let finish = || self.finish(job, stack, plan, options, &keys);
                Attempt::Complete(sandbox.sync_scope(finish)?)
            }
            Attempt::Incomplete(retry) => Attempt::Incomplete(retry),
        })
    }

    /// Fails if a derived name would choose the account of a new stack, before that account is used.
    /// Returns the conflict instead for a plan that is only displayed.
    fn check_new_name(
        &self,
        job: &Job<'_>,
        rules: &RuleSet,
    ) -> Result<Option<Conflict>, SubmitError> {
        if job.base.is_some() {
            return Ok(None);
        }
        let header = &job.received.header;
        let is_displayed = (header.configuration.as_ref()).is_some_and(|it| it.is_discarded);
        match (self.replica).read(|state| issued::derived_name_conflict(state, rules, header)) {
            Some(conflict) if !is_displayed => Err(SubmitError::Unaccepted(vec![conflict])),
            conflict => Ok(conflict),
        }
    }

    /// Returns the namespace's credential rules, or no rules if they do not concern `run`.
    fn credential_rules(
        &self,
        header: &v1::SubmitHeader,
        run: &Run<'_>,
    ) -> Result<RuleSet, SubmitError> {
        if !run.uses_cluster_credentials() {
            return Ok(RuleSet::default());
        }
        let stored = (self.replica).read(|state| RuleSet::stored(state, &header.namespace));
        let (rules, _) = stored.map_err(|error| SubmitError::Internal(error.to_string()))?;
        Ok(rules)
    }

    /// Converts `plan` to the stack change that is committed if the plan is applied.
    fn finish(
        &self,
        job: &Job<'_>,
        stack: Option<&StoredStack>,
        mut plan: ConfigurationPlan,
        mut options: StackOptions,
        rules: &[RuleKey],
    ) -> Result<PreparedConfiguration, SubmitError> {
        let (replica, header, base) = (self.replica, &job.received.header, job.base.clone());
        plan.summary.base_revision = stack.map_or(0, |stack| stack.revision);
        let before = base.as_ref().map(|base| &base.options);
        let warning = lost_creates::warning(&plan.summary, before, &options);
        plan.summary.warnings.extend(warning);
        let unprobed = lost_creates::unprobed(stack, &options);
        plan.summary.warnings.extend(unprobed);
        if plan.record.is_empty() {
            let refusal = (base.iter().filter(|_| !header.planned_sources.is_empty()))
                .find_map(|it| check_protection(it, &header.name, &plan, false).err());
            plan.summary
                .warnings
                .extend(refusal.map(|refusal| v1::Problem {
                    severity: "warning".to_owned(),
                    message: format!("the apply would be rejected: {refusal}"),
                    ..Default::default()
                }));
            // This is a display-only plan: without `plan.record`, an apply could not be verified.
            // Return an empty `Difference` for a preview, and reject an apply.
            return match job.purpose {
                Purpose::Preview => Ok(PreparedConfiguration {
                    plan,
                    base,
                    difference: Difference::default(),
                    deletes_stack: false,
                    run: None,
                    source: SourceChange::Keep,
                    basis: PlanBasis::default(),
                }),
                Purpose::Apply { .. } => Err(SubmitError::Internal(
                    "internal error: cannot verify the plan before applying it; create a new \
                     plan and try again"
                        .to_owned(),
                )),
            };
        }
        if let Some(stack) = stack.filter(|_| plan.replaces_files) {
            running::check_turn(replica, job.received, job.purpose, stack, true)?;
        }
        if let Some(compiled) = &mut plan.compiled
            && (base.as_ref()).is_some_and(|current| identity::is_ignored(header, current))
            && let Some(backend) = stack.and_then(|stack| stack.parameters.get(BACKEND))
        {
            (compiled.parameters).insert(BACKEND.to_owned(), backend.clone());
        }
        if let Some(compiled) = &mut plan.compiled {
            let stored = stack.map(|stack| &stack.parameters);
            state_version::carry_over(stored, &mut compiled.parameters);
        }
        let compiled = plan.compiled.as_ref().map(|compiled| &compiled.parameters);
        if let Some(parameters) = compiled.or_else(|| plan.edit.as_ref()?.parameters.as_ref()) {
            let destination = Destination::load(parameters);
            options.publishes_state = destination.is_some();
            if let Some((current, destination)) = base.as_ref().zip(destination) {
                let warning =
                    replica.read(|state| publication::warning(state, current.id, &destination));
                plan.summary.warnings.extend(warning);
            }
        }
        if job.observed_ms.is_some() || options.observe_interval_ms == 0 {
            plan.verified_ms = None;
        }
        let deletes_stack = deletes_stack(header, &plan);
        plan.summary.has_changes |= base
            .as_ref()
            .is_some_and(|it| deletes_stack || it.options != options);
        let stored = base.as_ref().zip(stack);
        if let Some((current, _)) = stored {
            check_protection(current, &header.name, &plan, deletes_stack)?;
        }
        let run = Run::new(job.received, stored);
        options.lacks_check_credentials = run.lacks_check_credentials();
        plan.verified_ms = plan
            .verified_ms
            .filter(|_| !options.lacks_check_credentials);
        let source = SourceChange::of(header, &plan);
        let warning = (base.as_ref()).and_then(|it| source.warning(replica, job.received, it));
        plan.summary.warnings.extend(warning);
        // `--all` reaches stacks that its user has not named, and that somebody else may have paused.
        if header.seals_outputs && base.as_ref().is_some_and(|it| it.paused) {
            plan.summary.warnings.push(v1::Problem {
                severity: "warning".to_owned(),
                message: "the stack is paused, and applying a change resumes it".to_owned(),
                ..Default::default()
            });
        }
        let mut difference = self.difference(&mut plan, stored, options)?;
        let is_unpublished = (base.as_ref())
            .is_some_and(|base| replica.read(|state| run::is_unpublished(state, base.id)));
        let run = run.record(is_unpublished, rules, &mut difference)?;
        let ownership = OwnershipCheck {
            replica,
            registry: &self.compiler.registry,
            received: job.received,
            purpose: job.purpose,
            stack,
        };
        let warnings = ownership.run(&plan, &difference)?;
        plan.summary.warnings.extend(warnings);
        difference.is_idle = !plan.summary.has_changes && run::changes_only_source(&difference);
        let settings = header.configuration.as_ref();
        let is_partial = settings.is_some_and(v1::Configuration::is_partial);
        if let Some(stack) = stack.filter(|_| is_partial) {
            check_unfinished_deletions_are_targeted(replica, stack, &plan, &difference)?;
        }
        difference.record = crate::submission::note::revision_record(header, plan.recorded.take())?;
        stage::check(&difference)?;
        identity::check_unique(replica, header, base.as_ref())?;
        Ok(PreparedConfiguration {
            basis: PlanBasis::new(job.settings_hash.clone(), &plan),
            plan,
            base,
            difference,
            deletes_stack,
            run,
            source,
        })
    }

    /// Reads the stored stack for `job`, without the parts in `omitted`. Returns `None` for a new
    /// stack.
    pub(super) fn read_stack(
        &self,
        job: &Job<'_>,
        omitted: Option<&OmittedParts>,
    ) -> Result<Option<StoredStack>, SubmitError> {
        let (name, Some(current)) = (&job.received.header.name, &job.base) else {
            return Ok(None);
        };
        // Only a configuration has modules.
        if omitted.is_none() {
            let language = Language::of_stack(self.replica, current)?;
            language.require(Operation::ApplyConfiguration, name)?;
        }
        Ok(Some(StoredStack {
            observed_ms: job.observed_ms,
            ..stored::read(self.replica, current, omitted)?
        }))
    }

    fn observed_ms(&self, current: &CurrentStack) -> Option<u64> {
        let now = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default();
        let max_age_ms = current
            .options
            .observe_interval_ms
            .saturating_mul(FRESH_INTERVALS);
        let is_fresh = |at_ms: &u64| {
            max_age_ms > 0 && now.as_millis() <= u128::from(at_ms.saturating_add(max_age_ms))
        };
        // An action may have failed because an object that it needs has vanished since the check.
        // Without a read, every further apply would fail in the same way.
        let status = (self.replica).read(|state| Some(state.stack(current.id)?.status));
        if status == Some(Status::Failed) {
            return None;
        }
        let observed_ms = self.monitor.observed_ms(current.id).filter(is_fresh);
        observed_ms.filter(|_| !current.options.lacks_check_credentials)
    }

    fn difference(
        &self,
        plan: &mut ConfigurationPlan,
        base: Option<(&CurrentStack, &StoredStack)>,
        options: StackOptions,
    ) -> Result<Difference, SubmitError> {
        let replica = self.replica;
        let edited = plan.edit.as_ref().and_then(|edit| edit.parameters.as_ref());
        if let Some(parameters) = edited {
            let resources = plan.objects.iter().map(|object| &object.resource);
            let registry = plugin_registry(&self.compiler.registry, resources, parameters)?;
            overwrite::mark_secrets(&registry, &mut plan.objects);
        }
        let declarer = Declarer {
            compiler: self.compiler,
            stored: replica,
            base,
            instances: &plan.instances,
            retained: &plan.retained,
            modules: plan.modules.as_ref(),
            last_outputs: &plan.last_outputs,
        };
        let compiled = plan.compiled.as_ref().map(|compiled| &compiled.parameters);
        let definitions = match compiled.or(edited) {
            Some(parameters) => declarer.define_objects(&plan.objects, parameters)?,
            None => Vec::new(),
        };
        if let Some((_, stack)) = base.filter(|(current, _)| current.options.protect) {
            overwrite::check_protection(stack, &plan.objects)?;
        }
        let is_protected = options.protect;
        let mut difference = match (plan.compiled.take(), base.zip(plan.edit.as_ref())) {
            (Some(compiled), _) => declarer.difference(compiled, options)?,
            (None, Some((base, edit))) => {
                let mut difference = edits::removals(replica, base, plan, edit, options)?;
                overwrite::declare(&plan.objects, &definitions, &mut difference);
                difference
            }
            (None, None) => {
                let declared = base.into_iter().flat_map(|(_, stack)| &stack.declared);
                Difference {
                    remove: declared.map(|name| name.as_str().into()).collect(),
                    ..Difference::default()
                }
            }
        };
        let records = Records::new(&plan.objects, definitions);
        if is_protected {
            records.check_none_is_destroyed(plan)?;
        }
        if let Some((current, stack)) = base {
            running::check(replica, stack, plan, &difference)?;
            if let Some(edit) = &plan.edit {
                edits::relink(replica, stack, plan, edit, &mut difference)?;
            } else {
                retained::withdraw_pending_work(replica, stack, &plan.retained, &mut difference)?;
            }
            check_removals(replica, current, &difference)?;
            check_deletions_are_planned(replica, stack, &plan.instances, &difference)?;
        }
        let stack = base.map(|(_, stack)| stack);
        let with_records = records.added_to(stack);
        let stack = with_records.as_ref().or(stack);
        let work = stack.map_or_else(ExplicitWork::default, |stack| {
            explicit_work(replica, stack, &records, plan, &difference)
        });
        check_size(&work.steps)?;
        let stored = stack.map_or(&[][..], |stack| &stack.instances);
        let mut permits = to_permits(plan, stored, work);
        records.resolve(&mut permits);
        for read in &plan.refreshed {
            permits.items.push(refresh::item(replica, read)?);
        }
        difference.consent = Consent::Permits(Box::new(permits));
        Ok(difference)
    }
}

/// Returns the options after the change. Like Terraform, a new stack repairs drift only on apply.
fn stack_options(
    received: &ReceivedSubmission,
    base: Option<&CurrentStack>,
) -> Result<StackOptions, SubmitError> {
    let header = &received.header;
    let defaults = || StackOptions {
        drift: DriftPolicy::Report,
        ..StackOptions::default()
    };
    let before = base.map_or_else(defaults, |current| current.options.clone());
    let mut options = merge_options(header.options, before);
    if options.on_failure == OnFailure::Rollback {
        let message = "a Terraform configuration cannot be rolled back on failure, because the \
            rollback would make changes without a reviewed plan: use --on-failure halt or continue";
        return Err(SubmitError::Argument(message.to_owned()));
    }
    if header.options.unwrap_or_default().drift() == v1::DriftPolicy::Repair {
        let message = "the drift policy `repair` is only for templates: for a Terraform \
            configuration, use --drift heal or report";
        return Err(SubmitError::Argument(message.to_owned()));
    }
    if received.credentials.is_some() {
        if header
            .options
            .is_some_and(|it| it.drift() == v1::DriftPolicy::Heal)
        {
            let message = "passed credentials end with their run, so nothing could repair drift \
                           later: use --drift report, or let the cluster issue credentials with \
                           `anneal namespace credentials set`";
            return Err(SubmitError::Argument(message.to_owned()));
        }
        options.drift = DriftPolicy::Report;
    }
    options.tags = merge_tags(header.tags.as_ref(), options.tags)?;
    if let Some(current) =
        base.filter(|current| header.tags.is_some() && identity::is_ignored(header, current))
    {
        options.tags = identity::keep_link(&options.tags, &current.options.tags);
    }
    Ok(options)
}

fn deletes_stack(header: &v1::SubmitHeader, plan: &ConfigurationPlan) -> bool {
    if plan.edit.is_some() {
        return false;
    }
    let settings = header.configuration.as_ref();
    let destroys_all = settings.is_some_and(v1::Configuration::destroys_stack);
    plan.compiled.as_ref().is_none_or(|compiled| {
        destroys_all && compiled.resources.is_empty() && plan.retained.is_empty()
    })
}

/// Rejects the deletion of a protected stack, and replacements in such a stack.
fn check_protection(
    current: &CurrentStack,
    name: &str,
    plan: &ConfigurationPlan,
    deletes_stack: bool,
) -> Result<(), SubmitError> {
    if !current.options.protect {
        return Ok(());
    }
    if deletes_stack {
        return Err(Rejection::StackProtected { name: name.into() }.into());
    }
    let mut instances = plan.instances.iter();
    match instances.find(|it| matches!(it.action, InstanceAction::Replace { .. })) {
        Some(replaced) => Err(SubmitError::ReplacesInProtectedStack {
            name: replaced.name.clone(),
        }),
        None => Ok(()),
    }
}
