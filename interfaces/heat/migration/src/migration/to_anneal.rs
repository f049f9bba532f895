//! Moves stacks from Heat to Anneal.

use std::collections::BTreeSet;

use anneal_client::{
    Ended, Goal, Read, RequestId, ResourceName, Submission, SubmitOptions, Text, v1,
};

use super::Migration;
use crate::backup::{Backup, Direction};
use crate::checks::{self, NESTED_TYPE};
use crate::error::Error;
use crate::heat::HeatStack;
use crate::plan::{MigrationPlan, Progress};
use crate::software;

impl Migration<'_> {
    /// Checks whether a stack can be migrated from Heat to Anneal, and returns the plan. Has no
    /// side effects.
    ///
    /// # Errors
    ///
    /// Returns an error if the stack does not exist, or a request fails.
    pub async fn plan_import(&self, name: &str) -> Result<MigrationPlan, Error> {
        if let Some(backup) = self.unfinished(name, true)? {
            let id = backup.state.heat_id.as_deref().unwrap_or_default();
            // An interrupted migration left a backup. If Heat has already begun to abandon the
            // stack, resume from the backup. If Heat still manages the stack, the backup may be
            // outdated, so start over.
            let stack = self.heat.show(name, id).await?;
            if stack.is_none_or(|stack| stack.is_leaving()) {
                return Ok(MigrationPlan::interrupted(name, backup));
            }
        }
        match (self.heat.find(name).await?, self.anneal_stack(name).await?) {
            (Some(stack), None) => self.rehearse_import(&stack).await,
            (Some(_), Some(_)) => {
                let reason = "Anneal already has a stack with this name; use another --namespace";
                Ok(MigrationPlan::blocked(name, reason.to_owned()))
            }
            (None, Some(_)) => Ok(MigrationPlan::new(name, Progress::Finished)),
            (None, None) => Err(Error::refused(
                format!(
                    "Heat has no stack named {name} in project {}",
                    self.heat.0.project()
                ),
                "check OS_CLOUD, and `openstack stack list`",
            )),
        }
    }

    /// Plans the migration to Anneal of every Heat stack in the project, including stacks whose
    /// migration was interrupted. If planning a stack fails, the error is listed in that plan's
    /// `blockers`.
    ///
    /// # Errors
    ///
    /// Returns an error if the stacks cannot be listed.
    pub async fn plan_project_import(&self) -> Result<Vec<MigrationPlan>, Error> {
        let stacks = self.heat.stacks("").await?;
        let mut names: BTreeSet<String> = self.backups.names()?.into_iter().collect();
        names.extend(stacks.iter().map(|stack| stack.stack_name.clone()));
        let mut plans = Vec::new();
        for name in names {
            let plan = self.plan_import(&name).await;
            plans.push(
                plan.unwrap_or_else(|error| MigrationPlan::blocked(&name, error.to_string())),
            );
        }
        let backups = plans.iter().filter_map(|plan| plan.backup.as_ref());
        let remote: Vec<String> = backups
            .flat_map(|backup| checks::remote_stacks(&backup.export))
            .collect();
        for plan in &mut plans {
            let id = (plan.backup.as_ref()).and_then(|backup| backup.state.heat_id.as_ref());
            if id.is_some_and(|id| remote.contains(id)) {
                let reason = "another stack manages this stack as an OS::Heat::Stack";
                plan.blockers.push(reason.to_owned());
            }
        }
        Ok(plans)
    }

    async fn rehearse_import(&self, stack: &HeatStack) -> Result<MigrationPlan, Error> {
        let (name, id) = (&stack.stack_name, &stack.id);
        let mut backup = Backup {
            export: self.heat.export(name, id).await?,
            state: self.new_state(Direction::ToAnneal),
        };
        backup.state.heat_id = Some(id.clone());
        backup.state.environments.clone_from(&self.environments);
        let mut plan = MigrationPlan::new(name, Progress::NotStarted);
        plan.blockers = checks::abandon_blockers(&backup.export);
        plan.blockers.extend(self.snapshot_blocker(name, id).await?);
        if checks::keeps_template(backup.export["action"].as_str().unwrap_or_default()) {
            let query = format!("events?resource_name={name}&sort_dir=desc");
            let events = self.heat.part(name, id, &query).await?;
            plan.blockers
                .extend(checks::unapplied_template(id, &events));
        }
        plan.warnings = checks::stale_endpoints(&backup.export, "Heat");
        software::add_outputs(&self.heat, &mut backup.export).await?;
        crate::scaling_groups::sort_members(&self.heat, &mut backup.export).await?;
        self.preview(&backup, &mut plan).await?;
        let updated = plan
            .resources
            .iter()
            .filter(|resource| !resource.properties.is_empty());
        backup.state.accepted = updated
            .map(|resource| (resource.name.clone(), resource.properties.clone()))
            .collect();
        plan.backup = Some(backup);
        Ok(plan)
    }

    async fn snapshot_blocker(&self, name: &str, id: &str) -> Result<Option<String>, Error> {
        let listing = self.heat.part(name, id, "snapshots").await?;
        let has_snapshots = listing["snapshots"].get(0).is_some();
        let reason = "the stack has snapshots, which cannot be moved to Anneal. Heat would delete \
            them and their backups during the move; first delete the snapshots";
        Ok(has_snapshots.then(|| reason.to_owned()))
    }

    /// Asks Anneal to preview adopting the stack export in `backup`, and records the planned
    /// resources and any blockers in `plan`.
    async fn preview(&self, backup: &Backup, plan: &mut MigrationPlan) -> Result<(), Error> {
        let (submission, options) = self.submission(&plan.name, backup);
        let mut preview = match self.client.preview_with(&submission, &options).await {
            Ok(preview) => preview,
            Err(error) if !error.problems().is_empty() => {
                let errors = error.problems().iter();
                let errors = errors.filter(|problem| problem.severity != "warning");
                plan.blockers.extend(errors.map(checks::describe));
                plan.blockers
                    .push("the template failed Anneal's validation".to_owned());
                return Ok(());
            }
            Err(error) => return Err(error.into()),
        };
        while let Some(resource) = preview.next().await? {
            if resource.r#type != NESTED_TYPE {
                plan.resources.push(resource);
            }
        }
        let (summary, accept) = (&preview.summary, self.accept_changes);
        let blockers = checks::preview_blockers(summary, &plan.resources, accept);
        let warnings = summary.warnings.iter().map(checks::describe);
        (plan.warnings).extend(warnings.filter(|warning| !blockers.contains(warning)));
        plan.blockers.extend(blockers);
        Ok(())
    }

    fn submission(&self, name: &str, backup: &Backup) -> (Submission, SubmitOptions) {
        let document = Text::new(name, backup.export.to_string());
        let mut submission = Submission::new(v1::Verb::Create, self.stack_name(name), document);
        let environments = backup.state.environments.iter();
        submission.environments = environments
            .map(|text| Text::new("environment", text.clone()))
            .collect();
        submission.options.on_failure = v1::OnFailure::Halt.into();
        submission
            .options
            .set_drift(if backup.state.recreates_missing {
                v1::DriftPolicy::Heal
            } else if backup.state.repairs_drift {
                v1::DriftPolicy::Repair
            } else {
                v1::DriftPolicy::Report
            });
        let options = SubmitOptions {
            is_export: true,
            ..SubmitOptions::default()
        };
        (submission, options)
    }

    /// Saves the stack's export to a backup file, and then tells Heat to abandon the stack, which
    /// leaves its objects in place.
    pub(super) async fn abandon_in_heat(
        &self,
        name: &str,
        backup: &mut Backup,
    ) -> Result<(), Error> {
        let id = backup.state.heat_id.clone().unwrap_or_default();
        let has_snapshots = self.snapshot_blocker(name, &id).await?.is_some();
        let exported = self.heat.export(name, &id).await?;
        let mut completed = exported.clone();
        software::add_outputs(&self.heat, &mut completed).await?;
        if completed != backup.export || has_snapshots || self.anneal_stack(name).await?.is_some() {
            return Err(Error::changed(name));
        }
        self.backups.save(name, backup)?;
        match self.heat.abandon(name, &id).await {
            Ok(last) if last == exported => {}
            // Heat returns a final export when it abandons a stack. This export differs from our
            // backup, so the stack changed at the last moment, which Heat offers no way to prevent.
            // Replace the backup, because only the final export records that change.
            Ok(last) => {
                backup.export = last;
                self.backups.save(name, backup)?;
            }
            Err(error) => {
                if error.is_rejection() {
                    self.backups.remove(name)?;
                }
                return Err(error);
            }
        }
        self.heat.wait_until_abandoned(name, &id).await
    }

    /// Finishes a migration to Anneal: waits until Heat has abandoned the stack, and then adopts
    /// the export in `backup`.
    pub(super) async fn finish_import(&self, name: &str, backup: &mut Backup) -> Result<(), Error> {
        if let Some(id) = &backup.state.heat_id {
            self.heat.release(name, id).await?;
        }
        let (revision, index) = match self.anneal_stack(name).await? {
            None => {
                self.check_abandoned(name, backup).await?;
                backup.state.request_id = Some(RequestId::fresh().to_string());
                backup.state.adopted_id = None;
                self.backups.save(name, backup)?;
                self.submit(name, backup).await?
            }
            Some(found) if backup.state.adopted_id == Some(found.id) => {
                (found.revision, self.retry_failed(name).await?)
            }
            // Anneal already has a stack with this name, possibly created by an interrupted run.
            // Resend that run's request with the same request id. The cluster either recognizes the
            // duplicate and reports success, or rejects the request because the stack is unrelated.
            Some(_) => self.submit(name, backup).await?,
        };
        self.converge(name, revision, index).await?;
        if backup.state.accepted.is_empty() {
            return self.backups.remove(name);
        }
        self.apply_accepted_changes(name, backup).await
    }

    /// Repairs the differences that the user has accepted, unless the stack has others too. The
    /// move stays unfinished for as long as drift repair may be on, so that another run ends it.
    async fn apply_accepted_changes(&self, name: &str, backup: &Backup) -> Result<(), Error> {
        let stack = self.stack_name(name);
        let before = self.set_drift(name, v1::DriftPolicy::Report, None).await?;
        let checked = self.client.check(&RequestId::fresh(), &stack).await?;
        let is_accepted = |drift: &&v1::Drift| {
            let accepted = backup.state.accepted.get(&drift.resource);
            let mut properties = drift
                .differences
                .iter()
                .filter_map(|difference| difference.path.split('/').nth(1));
            accepted.is_some_and(|accepted| {
                !drift.vanished
                    && !drift.differences.is_empty()
                    && properties.all(|property| accepted.iter().any(|name| name == property))
            })
        };
        let changed = checked.drifts.iter().filter(|drift| !is_accepted(drift));
        let unread = checked.failures.iter().map(|failure| &failure.resource);
        if let Some(resource) = changed.map(|drift| &drift.resource).chain(unread).next() {
            self.backups.remove(name)?;
            return Err(Error::refused(
                format!(
                    "{name} is now in Anneal, but the accepted changes were not applied, because \
                     {resource} has changed since the preview or cannot be read"
                ),
                format!("see `anneal stack check {name} --report-only`"),
            ));
        }
        // The first revision starts the repair of the reported drift, which the second does not stop.
        self.set_drift(name, v1::DriftPolicy::Repair, Some(before.revision))
            .await?;
        let reply = self.set_drift(name, v1::DriftPolicy::Report, None).await?;
        self.backups.remove(name)?;
        self.converge(name, reply.revision, reply.index).await
    }

    async fn set_drift(
        &self,
        name: &str,
        policy: v1::DriftPolicy,
        base_revision: Option<u64>,
    ) -> Result<v1::SubmitReply, Error> {
        let stack = self.stack_name(name);
        let mut submission = Submission::new(v1::Verb::Update, stack, Text::new("", ""));
        submission.options.set_drift(policy);
        submission.base_revision = base_revision;
        let options = SubmitOptions {
            keep_absent: true,
            ..SubmitOptions::default()
        };
        let submitted = self.client.submit_with(&submission, &options).await;
        submitted.map_err(|error| {
            Error::refused(
                format!("{name} is now in Anneal, but drift repair may be turned on: {error}"),
                "run the command again to finish the move",
            )
        })
    }

    async fn converge(&self, name: &str, revision: u64, index: u64) -> Result<(), Error> {
        let stack = self.stack_name(name);
        let mut follow = (self.client).follow(&stack, Goal::Converged { revision }, index);
        match follow.to_end(None).await? {
            Ended::Reached(_) => Ok(()),
            Ended::Failed(stack) => Err(Error::refused(
                format!("Anneal failed to adopt {name}: {}", stack.reason),
                format!("see `anneal stack explain {name}`"),
            )),
            Ended::Gone | Ended::DeadlinePassed(_) => Err(Error::refused(
                format!(
                    "cannot finish the import: stack {name} was removed from Anneal while \
                    its resources were being adopted"
                ),
                "",
            )),
        }
    }

    /// Checks that Anneal can still adopt the stack after Heat has abandoned it. Previews the
    /// adoption again, because the stack or its objects may have changed since the migration was
    /// planned.
    async fn check_abandoned(&self, name: &str, backup: &mut Backup) -> Result<(), Error> {
        if backup.state.direction != Direction::ToAnneal {
            return Ok(());
        }
        if !self.environments.is_empty() {
            backup.state.environments.clone_from(&self.environments);
        }
        software::add_outputs(&self.heat, &mut backup.export).await?;
        let mut plan = MigrationPlan::new(name, Progress::Interrupted);
        self.preview(backup, &mut plan).await?;
        if plan.blockers.is_empty() {
            Ok(())
        } else {
            Err(Error::refused(
                format!("{name} cannot be adopted: {}", plan.blockers.join("; ")),
                "fix these problems and run the command again, or adopt the saved export with \
                 `anneal stack adopt`",
            ))
        }
    }

    /// Asks Anneal to adopt the stack export in `backup`. Reuses any saved request id, so that
    /// repeating the call is safe. Returns the revision and the log index of the change.
    async fn submit(&self, name: &str, backup: &mut Backup) -> Result<(u64, u64), Error> {
        let (mut submission, options) = self.submission(name, backup);
        if let Some(id) = &backup.state.request_id {
            submission.request_id = RequestId::known(id);
        }
        let reply = self.client.submit_with(&submission, &options).await?;
        backup.state.adopted_id = Some(reply.stack_id);
        self.backups.save(name, backup)?;
        Ok((reply.revision, reply.index))
    }

    /// Retries the resources that an earlier run of the migration failed to adopt. Returns the log
    /// index of the last retry request, or 0 if no resource had failed.
    async fn retry_failed(&self, name: &str) -> Result<u64, Error> {
        let stack = self.stack_name(name);
        let mut resources = self.client.list_resources(&stack, Read::default(), true);
        let mut index = 0;
        while let Some(page) = resources.next().await? {
            for resource in page.into_iter().filter(|it| it.phase == "failed") {
                let (stack, id) = (stack.clone(), RequestId::fresh());
                let resource = ResourceName::new(stack, resource.name);
                index = self.client.retry_resource(&id, &resource).await?.index;
            }
        }
        Ok(index)
    }
}
