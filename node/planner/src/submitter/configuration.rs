//! Previews and applies Terraform configurations.

use std::sync::Arc;

use anneal_plan::Plan;
use anneal_proto::v1::{self, plan_document::Kind};
use anneal_statemachine::{
    command::{Change, Consent, Difference, Directive, PlanItem},
    id::{RequestId, Revision, StackId},
    outcome::Rejection,
};
use anneal_submission::{ReceivedSubmission, SubmitError};

use super::{
    ChangeContext, STATE_BYTES_PER_RESOURCE, SubmitOutcome, Submitter, propose::ChangeKind,
};
use crate::configuration::{
    ConfigurationSources, IncrementalPlans, InstanceAction, ModuleCache, PlannedInstance,
    PreparedConfiguration, Purpose,
};

/// The stack change to commit for a Terraform plan that the user has reviewed.
pub(super) struct ConfigurationChange {
    /// The stack that was planned, or `None` for a new stack.
    pub(super) base: Option<(StackId, Revision)>,
    pub(super) difference: Difference,
    pub(super) deletes_stack: bool,
    /// Whether the plan deletes, replaces or forgets an object.
    pub(super) is_destructive: bool,
}

impl Submitter {
    /// Sets whether the plans of configurations omit unchanged modules.
    #[must_use]
    pub fn with_incremental_plans(mut self, mode: IncrementalPlans) -> Self {
        self.module_cache = Arc::new(ModuleCache::new(mode));
        self
    }

    /// Plans a Terraform configuration. Returns the summary, the changed instances, the rendered
    /// plan and the plan record.
    pub(super) async fn preview_configuration(
        &self,
        received: &Arc<ReceivedSubmission>,
    ) -> Result<Vec<v1::PreviewItem>, SubmitError> {
        let plan = self.prepare_configuration(received, false).await?.plan;
        let kind = match &received.header.configuration {
            Some(settings) if settings.terraform_json => Kind::TerraformJson,
            _ => Kind::Text,
        };
        let mut documents = vec![(kind, plan.document), (Kind::Record, plan.record)];
        documents.extend(plan.extra_documents);
        let plan = Plan {
            summary: plan.summary,
            resources: plan.resources,
            documents,
        };
        Ok(plan.into_items())
    }

    /// Plans a configuration again, and commits the change if the reviewed plan still holds.
    pub(super) async fn apply_configuration(
        &self,
        context: &ChangeContext,
        received: &Arc<ReceivedSubmission>,
    ) -> Result<SubmitOutcome, SubmitError> {
        let change = self.verify_configuration(received).await?;
        self.commit_configuration(context, received, change).await
    }

    /// Plans a submitted Terraform configuration again, and checks the result against the plan that
    /// the user reviewed. If the plans agree, returns the change to commit.
    pub(super) async fn verify_configuration(
        &self,
        received: &Arc<ReceivedSubmission>,
    ) -> Result<ConfigurationChange, SubmitError> {
        if received.header.plan_id.is_none() || received.document.data.is_empty() {
            let message = "cannot apply a Terraform configuration without a plan: request a \
                 plan first, then submit the returned plan and its id";
            return Err(SubmitError::Argument(message.to_owned()));
        }
        let prepared = self.prepare_configuration(received, true).await?;
        let keeps_object = |planned: &PlannedInstance| {
            use InstanceAction::{Create, Unchanged, Update};
            matches!(planned.action, Create | Unchanged | Update)
        };
        Ok(ConfigurationChange {
            is_destructive: !prepared.plan.instances.iter().all(keeps_object),
            base: prepared.base.map(|it| (it.id, it.revision)),
            difference: prepared.difference,
            deletes_stack: prepared.deletes_stack,
        })
    }

    pub(super) async fn commit_configuration(
        &self,
        context: &ChangeContext,
        received: &ReceivedSubmission,
        change: ConfigurationChange,
    ) -> Result<SubmitOutcome, SubmitError> {
        if let Some(refusal) = &self.destruction_refusal
            && (change.is_destructive || change.deletes_stack)
        {
            return Err(SubmitError::ReviewRequired(refusal.clone()));
        }
        let difference = change.difference;
        let state_growth = difference.set.len() * STATE_BYTES_PER_RESOURCE;
        received.memory.reserve_additional(state_growth).await?;
        match (change.base, change.deletes_stack) {
            (None, true) => {
                let name = context.name.as_str().into();
                Err(Rejection::StackNotFound { name }.into())
            }
            (None, false) => self.propose(context, ChangeKind::Create, difference).await,
            (Some(base), true) => self.destroy(context, base, difference).await,
            (Some((_, revision)), false) => {
                let kind = ChangeKind::Update(revision);
                self.propose(context, kind, difference).await
            }
        }
    }

    /// Deletes the stack.
    ///
    /// Some plans do more than delete: they stop managing objects, lift a protection, supply new
    /// provider credentials or move the stack to another host. The delete command cannot express
    /// that. Such a plan first commits a revision that makes those changes and removes all
    /// resources.
    async fn destroy(
        &self,
        context: &ChangeContext,
        (stack, mut base): (StackId, Revision),
        difference: Difference,
    ) -> Result<SubmitOutcome, SubmitError> {
        if does_more_than_delete(&difference.consent)
            || difference.parameters.is_some()
            || self.replica.read(|state| state.protected(stack)) > 0
        {
            let removal = ChangeContext {
                request: RequestId(*uuid::Uuid::now_v7().as_bytes()),
                ..context.clone()
            };
            let removed = self.propose(&removal, ChangeKind::Update(base), difference);
            base = removed.await?.revision;
        }
        let base = Some(base);
        let context = ChangeContext {
            base,
            ..context.clone()
        };
        // Do not check the stored `prevent_destroy` settings here. The plan has already checked the
        // settings of the submitted configuration, which may be newer.
        self.commit_change(&context, Change::Delete { base }).await
    }

    async fn prepare_configuration(
        &self,
        received: &Arc<ReceivedSubmission>,
        applies: bool,
    ) -> Result<PreparedConfiguration, SubmitError> {
        let (Some(planner), Some(monitor)) = (self.configurations.clone(), self.monitor.clone())
        else {
            let message = "this member does not support Terraform configurations";
            return Err(SubmitError::Argument(message.to_owned()));
        };
        let header = &received.header;
        self.wait_for_pending_change(&header.namespace, &header.name)
            .await?;
        self.check_objects(&header.namespace, &header.name).await?;
        let (submission, cache) = (Arc::clone(received), Arc::clone(&self.module_cache));
        self.run_submission_job(received, move |compiler, replica| {
            let sources = ConfigurationSources {
                planner: &*planner,
                compiler,
                replica,
                monitor: &*monitor,
                cache: &cache,
            };
            let record = &submission.document.data;
            let purpose = if applies {
                Purpose::Apply { record }
            } else {
                Purpose::Preview
            };
            let prepared = sources.prepare(&submission, purpose)?;
            compiler.admit(&submission.header, &prepared.difference)?;
            Ok(prepared)
        })
        .await
    }
}

fn does_more_than_delete(consent: &Consent) -> bool {
    let forgets = |item: &PlanItem| {
        matches!(
            item.directive,
            Some((_, Directive::Forget | Directive::Recreate))
        )
    };
    match consent {
        Consent::Permits(plan) => {
            plan.items.iter().any(forgets) || plan.configuration.iter().any(|it| it.host.is_some())
        }
        Consent::Actions(it) => {
            !it.forget.is_empty() || !it.vanished.is_empty() || it.host.is_some()
        }
        _ => false,
    }
}
