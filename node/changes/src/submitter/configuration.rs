//! Previews and applies Terraform configurations.

use std::sync::Arc;

use crate::submission::{ReceivedSubmission, SubmitError};
use anneal_plan_summary::PlanReport;
use anneal_policy::PolicyScope;
use anneal_proto::v1::{self, plan_document::Kind};
use anneal_statemachine::{
    StateMachine,
    command::{Change, CommandKind, Consent, Difference, Directive, PlanItem, ScanResult},
    id::{RequestId, Revision, StackId},
    outcome::Rejection,
};

use super::{
    ChangeContext, STATE_BYTES_PER_RESOURCE, SubmitOutcome, Submitter, propose::ChangeKind,
};
use crate::configuration::{
    ConfigurationChange, ConfigurationSources, IncrementalPlans, ReplicaStacks, StoredStacks as _,
};

impl Submitter {
    /// Sets whether the plans of configurations omit unchanged modules.
    #[must_use]
    pub fn with_incremental_plans(mut self, mode: IncrementalPlans) -> Self {
        self.incremental = mode;
        self
    }

    /// Plans a Terraform configuration. Returns the summary, the changed instances, the rendered
    /// plan and the plan record.
    pub(super) async fn preview_configuration(
        &self,
        received: &Arc<ReceivedSubmission>,
    ) -> Result<Vec<v1::PreviewItem>, SubmitError> {
        let kept = Arc::clone(&self.previews);
        let plan = self.plan_configuration(received, move |sources, received| {
            sources.preview(received, &kept)
        });
        let plan = plan.await?;
        let kind = match &received.header.configuration {
            Some(settings) if settings.terraform_json => Kind::TerraformJson,
            _ => Kind::Text,
        };
        let mut documents = vec![(kind, plan.document), (Kind::Record, plan.record)];
        documents.extend(plan.extra_documents);
        let plan = PlanReport {
            summary: plan.summary,
            resources: plan.resources,
            documents,
        };
        Ok(plan.into_items())
    }

    /// Returns the files that the resources of a stack have written in its working directory.
    ///
    /// # Errors
    ///
    /// Returns an error if the stack or its files cannot be read.
    pub async fn generated_files(
        &self,
        stack: StackId,
        known: Vec<bytes::Bytes>,
    ) -> Result<v1::GeneratedFilesReply, SubmitError> {
        let stacks = ReplicaStacks::new(self.replica.clone());
        let Some(planner) = self.configurations.clone() else {
            let message = "this member does not support Terraform configurations";
            return Err(SubmitError::Argument(message.to_owned()));
        };
        let store = stacks.directory(stack.0);
        let read = tokio::task::spawn_blocking(move || {
            let files = planner.generated_files(&store, &stacks.read(stack.0)?.0, &known);
            files.map_err(SubmitError::storage)
        });
        (read.await).map_err(|error| SubmitError::Internal(error.to_string()))?
    }

    /// Commits the change of a configuration if the reviewed plan still holds.
    pub(super) async fn apply_configuration(
        &self,
        context: &ChangeContext,
        received: &Arc<ReceivedSubmission>,
    ) -> Result<SubmitOutcome, SubmitError> {
        let change = self.verify_configuration(received).await?;
        self.commit_configuration(context, received, change).await
    }

    /// Checks that the plan that the user reviewed still holds, which may take a second plan.
    /// Returns the change to commit.
    pub(super) async fn verify_configuration(
        &self,
        received: &Arc<ReceivedSubmission>,
    ) -> Result<ConfigurationChange, SubmitError> {
        if received.header.plan_id.is_none() || received.document.data.is_empty() {
            let message = "cannot apply a Terraform configuration without a plan: request a \
                 plan first, then submit the returned plan and its id";
            return Err(SubmitError::Argument(message.to_owned()));
        }
        let kept = Arc::clone(&self.previews);
        self.plan_configuration(received, move |sources, received| {
            sources.apply(received, &kept)
        })
        .await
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
            (Some((stack, revision)), false) => {
                let kind = ChangeKind::Update(stack, revision);
                let outcome = self.propose(context, kind, difference).await?;
                if let Some(started_ms) = change.verified_ms {
                    self.record_check(outcome.stack, started_ms).await;
                }
                Ok(outcome)
            }
        }
    }

    /// Records the reads of an applied plan as a drift check, unless drift checks are failing: an
    /// engine may lack the credentials that the plan had.
    async fn record_check(&self, stack: StackId, started_ms: u64) {
        let is_news = self.replica.read(|state| {
            let recorded = state.stack(stack).map(|view| view.row.verification);
            recorded.is_some_and(|last| last.unreadable == 0 && last.verified_ms < started_ms)
        });
        let scans = vec![ScanResult {
            stack,
            started_ms,
            unreadable: 0,
            reason: "".into(),
        }];
        // The change is committed, so a failure only makes the next plan read all objects again.
        if is_news
            && let Err(error) = self
                .commit_accepted(CommandKind::RecordScans { scans })
                .await
        {
            anneal_telemetry::warn!("the reads of a plan were not recorded: {error}");
        }
    }

    /// Deletes the stack.
    ///
    /// Some plans do more than delete: they stop managing objects, lift a protection, supply new
    /// provider credentials, order deletions or move the stack to another host. The delete command
    /// cannot express that. Such a plan first commits a revision that makes those changes and removes
    /// all resources.
    async fn destroy(
        &self,
        context: &ChangeContext,
        (stack, mut base): (StackId, Revision),
        difference: Difference,
    ) -> Result<SubmitOutcome, SubmitError> {
        let has_moved =
            |state: &StateMachine| state.home(stack).is_some_and(|it| it.origin.is_some());
        if does_more_than_delete(&difference.consent)
            || self.replica.read(has_moved)
            || difference.parameters.is_some()
            || self.replica.read(|state| state.protected(stack)) > 0
        {
            let removal = ChangeContext {
                request: RequestId(*uuid::Uuid::now_v7().as_bytes()),
                ..context.clone()
            };
            let removed = self.propose(&removal, ChangeKind::Update(stack, base), difference);
            base = removed.await?.revision;
        }
        self.check_same_stack(context, stack)?;
        let base = Some(base);
        let context = ChangeContext {
            base,
            ..context.clone()
        };
        // Do not check the stored `prevent_destroy` settings here. The plan has already checked the
        // settings of the submitted configuration, which may be newer.
        let is_planned = true;
        self.commit_change(&context, Change::Delete { base, is_planned })
            .await
    }

    /// Runs `plan` on a blocking thread.
    async fn plan_configuration<T: Send + 'static>(
        &self,
        received: &Arc<ReceivedSubmission>,
        plan: impl FnOnce(&ConfigurationSources<'_>, &ReceivedSubmission) -> Result<T, SubmitError>
        + Send
        + 'static,
    ) -> Result<T, SubmitError> {
        let (Some(planner), Some(monitor)) = (self.configurations.clone(), self.monitor.clone())
        else {
            let message = "this member does not support Terraform configurations";
            return Err(SubmitError::Argument(message.to_owned()));
        };
        let header = &received.header;
        self.wait_for_pending_change(&header.namespace, &header.name)
            .await?;
        self.check_objects(PolicyScope::of(header)).await?;
        let (submission, incremental) = (Arc::clone(received), self.incremental);
        self.run_submission_job(received, move |compiler, replica| {
            let sources = ConfigurationSources {
                planner: &*planner,
                compiler,
                replica,
                monitor: &*monitor,
                incremental,
            };
            plan(&sources, &submission)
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
            plan.items.iter().any(forgets)
                || plan.configuration.iter().any(|steps| {
                    steps.host.is_some()
                        || steps
                            .home
                            .as_ref()
                            .is_some_and(|home| home.upload.is_some())
                        || steps.order.iter().any(|step| step.deletes_first())
                })
        }
        Consent::Actions(it) => {
            !it.forget.is_empty() || !it.vanished.is_empty() || it.host.is_some()
        }
        _ => false,
    }
}
