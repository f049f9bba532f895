//! Sends the requests of operations through the client library.

use anneal_client::{
    Client, ConfigurationPlan, ConfigurationRequest, Error, From, Goal, Pages, PlanOptions, Read,
    RequestId, ResourceName, StackName, Step, Submission, WatchItem, v1,
};
use async_trait::async_trait;
use bytes::Bytes;
use tokio::sync::watch;

use super::{Cluster, Follow, ResourcePages, Watch};

// In these implementations, `self.method()` calls the inherent method of the same name.
#[async_trait]
impl Cluster for Client {
    async fn cluster_id(&self) -> Result<String, Error> {
        self.cluster_id().await
    }

    async fn applied_index(&self) -> Result<u64, Error> {
        Ok(self.cluster_status(false).await?.applied_index)
    }

    async fn stack_status(&self, stack: &StackName) -> Result<v1::Stack, Error> {
        self.stack_status(stack).await
    }

    async fn show_stack(&self, stack: &StackName) -> Result<v1::Stack, Error> {
        self.show_stack(stack, Read::default()).await
    }

    async fn find_stacks(&self, query: v1::ListStacksRequest) -> Result<Vec<v1::Stack>, Error> {
        self.find_stacks(query).all().await
    }

    async fn list_stacks(
        &self,
        namespace: Option<&str>,
        local: bool,
    ) -> Result<Vec<v1::Stack>, Error> {
        self.list_stacks(namespace, local).all().await
    }

    async fn outputs(
        &self,
        stack: &StackName,
        names: &[String],
        show_secrets: bool,
    ) -> Result<Vec<v1::Output>, Error> {
        let read = Read {
            show_secrets,
            ..Read::default()
        };
        self.outputs(stack, names, read).await
    }

    async fn snapshots(&self, stack: &StackName) -> Result<Vec<v1::Snapshot>, Error> {
        self.snapshots(stack, Read::default()).await
    }

    fn list_resources(&self, stack: &StackName) -> Box<dyn ResourcePages> {
        Box::new(self.list_resources(stack, Read::default(), true))
    }

    async fn applied_properties(
        &self,
        stack: &StackName,
        resource: &str,
    ) -> Result<serde_json::Value, Error> {
        self.applied_properties(stack, resource).await
    }

    async fn list_events(
        &self,
        stack: &StackName,
        resource: &str,
    ) -> Result<Vec<v1::Event>, Error> {
        self.list_events(stack, Some(resource), Read::default())
            .all()
            .await
    }

    async fn resource_logs(
        &self,
        resource: &ResourceName,
        cursor: &str,
    ) -> Result<v1::LogsReply, Error> {
        self.resource_logs(resource, Read::default(), cursor, true)
            .await
    }

    async fn generated_files(
        &self,
        stack: &StackName,
        known_digests: Vec<Bytes>,
    ) -> Result<v1::GeneratedFilesReply, Error> {
        self.generated_files(stack, known_digests).await
    }

    async fn compare_inputs(
        &self,
        request: &v1::CompareInputsRequest,
    ) -> Result<v1::CompareInputsReply, Error> {
        self.compare_inputs(request).await
    }

    async fn plan(
        &self,
        submission: &Submission,
        options: &PlanOptions,
        progress: Option<&watch::Sender<v1::PlanProgress>>,
    ) -> Result<(v1::PreviewSummary, Vec<v1::PreviewResource>), Error> {
        let client = reporting_to(self, progress);
        let mut preview = client.plan(submission, options).await?;
        let mut resources = Vec::new();
        while let Some(resource) = preview.next().await? {
            resources.push(resource);
        }
        Ok((preview.summary, resources))
    }

    async fn plan_configuration(
        &self,
        request: &ConfigurationRequest,
        progress: Option<&watch::Sender<v1::PlanProgress>>,
    ) -> Result<ConfigurationPlan, Error> {
        let client = reporting_to(self, progress);
        client.plan_configuration(request).await
    }

    async fn apply(
        &self,
        submission: &Submission,
        options: &PlanOptions,
    ) -> Result<v1::SubmitReply, Error> {
        self.apply(submission, options).await
    }

    async fn apply_configuration(
        &self,
        request: &ConfigurationRequest,
        plan: &ConfigurationPlan,
    ) -> Result<v1::SubmitReply, Error> {
        self.apply_configuration(&RequestId::fresh(), request, plan)
            .await
    }

    async fn delete_stack(
        &self,
        stack: &StackName,
        base_revision: Option<u64>,
    ) -> Result<v1::ChangeReply, Error> {
        self.delete_stack(&RequestId::fresh(), stack, base_revision)
            .await
    }

    async fn pause(&self, stack: &StackName) -> Result<v1::ChangeReply, Error> {
        self.pause(&RequestId::fresh(), stack).await
    }

    async fn stop_revision(
        &self,
        stack: &StackName,
        revision: u64,
    ) -> Result<v1::ChangeReply, Error> {
        self.stop_revision(&RequestId::fresh(), stack, revision)
            .await
    }

    async fn check(&self, stack: &StackName) -> Result<v1::CheckReply, Error> {
        self.check(&RequestId::fresh(), stack).await
    }

    async fn list_held(&self, stack: &StackName) -> Result<Vec<v1::HeldAction>, Error> {
        self.list_held(stack).await
    }

    async fn approve(
        &self,
        stack: &StackName,
        actions: &[v1::HeldAction],
    ) -> Result<v1::ChangeReply, Error> {
        self.approve(&RequestId::fresh(), stack, actions).await
    }

    async fn check_id(&self, request: &v1::CheckIdRequest) -> Result<v1::CheckIdReply, Error> {
        self.check_id(request).await
    }

    async fn resolve(
        &self,
        resource: &ResourceName,
        answer: v1::ResolveRequest,
    ) -> Result<v1::ChangeReply, Error> {
        self.resolve(&RequestId::fresh(), resource, answer).await
    }

    async fn create_review(
        &self,
        request: v1::CreateReviewRequest,
    ) -> Result<v1::ReviewDetails, Error> {
        self.create_review(&RequestId::fresh(), request).await
    }

    async fn show_review(
        &self,
        request: v1::ShowReviewRequest,
    ) -> Result<v1::ReviewDetails, Error> {
        self.show_review(request).await
    }

    async fn list_reviews(&self, namespace: Option<&str>) -> Result<Vec<v1::Review>, Error> {
        self.list_reviews(namespace).await
    }

    async fn approve_review(&self, request: v1::DecideReviewRequest) -> Result<v1::Review, Error> {
        self.approve_review(&RequestId::fresh(), request).await
    }

    async fn reject_review(&self, request: v1::DecideReviewRequest) -> Result<v1::Review, Error> {
        self.reject_review(&RequestId::fresh(), request).await
    }

    async fn apply_review(
        &self,
        request: v1::ApplyReviewRequest,
    ) -> Result<v1::SubmitReply, Error> {
        self.apply_review(&RequestId::fresh(), request).await
    }

    async fn redefined_after(
        &self,
        stack: &StackName,
        revision: u64,
    ) -> Result<Option<Vec<v1::Redefinition>>, Error> {
        self.redefined_after(stack, revision).await
    }

    fn watch(&self, stack: &StackName, from: From) -> Box<dyn Watch> {
        Box::new(self.watch(stack, from, false))
    }

    fn follow(&self, stack: &StackName, goal: Goal, index: u64) -> Box<dyn Follow> {
        Box::new(self.follow(stack, goal, index))
    }
}

fn reporting_to(client: &Client, progress: Option<&watch::Sender<v1::PlanProgress>>) -> Client {
    match progress {
        Some(progress) => client.with_plan_progress(progress.clone()),
        None => client.clone(),
    }
}

#[async_trait]
impl ResourcePages for Pages<v1::Resource> {
    async fn next(&mut self) -> Result<Option<Vec<v1::Resource>>, Error> {
        self.next().await
    }
}

#[async_trait]
impl Watch for anneal_client::Watch {
    async fn begin(&mut self) -> Result<(), Error> {
        self.begin().await
    }

    async fn next(&mut self) -> Result<Option<WatchItem>, Error> {
        self.next().await
    }
}

#[async_trait]
impl Follow for anneal_client::Follow {
    async fn next(&mut self) -> Result<Step, Error> {
        self.next().await
    }

    fn stack(&self) -> Option<&v1::Stack> {
        self.stack()
    }
}
