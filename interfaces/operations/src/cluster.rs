//! The requests that operations send to a cluster.

mod client;

use anneal_client::{
    ConfigurationPlan, ConfigurationRequest, Error, From, Goal, PlanOptions, ResourceName,
    StackName, Step, Submission, WatchItem, v1,
};
use async_trait::async_trait;
use bytes::Bytes;
use tokio::sync::watch;

/// The part of [`anneal_client::Client`] that operations use. Each change gets a new request id.
#[async_trait]
pub trait Cluster: Send + Sync {
    async fn cluster_id(&self) -> Result<String, Error>;

    /// Returns the index of the last log entry that the cluster has applied.
    async fn applied_index(&self) -> Result<u64, Error>;

    /// Returns a stack without its outputs and parameters.
    async fn stack_status(&self, stack: &StackName) -> Result<v1::Stack, Error>;

    async fn show_stack(&self, stack: &StackName) -> Result<v1::Stack, Error>;

    async fn find_stacks(&self, query: v1::ListStacksRequest) -> Result<Vec<v1::Stack>, Error>;

    /// Lists the stacks of `namespace`, or else of all namespaces. `local` needs no quorum.
    async fn list_stacks(
        &self,
        namespace: Option<&str>,
        local: bool,
    ) -> Result<Vec<v1::Stack>, Error>;

    /// Returns the outputs `names`, or all outputs if `names` is empty.
    async fn outputs(
        &self,
        stack: &StackName,
        names: &[String],
        show_secrets: bool,
    ) -> Result<Vec<v1::Output>, Error>;

    async fn snapshots(&self, stack: &StackName) -> Result<Vec<v1::Snapshot>, Error>;

    /// Lists the resources of `stack`, without their properties.
    fn list_resources(&self, stack: &StackName) -> Box<dyn ResourcePages>;

    async fn applied_properties(
        &self,
        stack: &StackName,
        resource: &str,
    ) -> Result<serde_json::Value, Error>;

    async fn list_events(&self, stack: &StackName, resource: &str)
    -> Result<Vec<v1::Event>, Error>;

    /// Returns the whole lines of a log that follow `cursor`.
    async fn resource_logs(
        &self,
        resource: &ResourceName,
        cursor: &str,
    ) -> Result<v1::LogsReply, Error>;

    async fn generated_files(
        &self,
        stack: &StackName,
        known_digests: Vec<Bytes>,
    ) -> Result<v1::GeneratedFilesReply, Error>;

    async fn compare_inputs(
        &self,
        request: &v1::CompareInputsRequest,
    ) -> Result<v1::CompareInputsReply, Error>;

    /// Plans a template, a rollback or a deletion.
    async fn plan(
        &self,
        submission: &Submission,
        options: &PlanOptions,
        progress: Option<&watch::Sender<v1::PlanProgress>>,
    ) -> Result<(v1::PreviewSummary, Vec<v1::PreviewResource>), Error>;

    async fn plan_configuration(
        &self,
        request: &ConfigurationRequest,
        progress: Option<&watch::Sender<v1::PlanProgress>>,
    ) -> Result<ConfigurationPlan, Error>;

    async fn apply(
        &self,
        submission: &Submission,
        options: &PlanOptions,
    ) -> Result<v1::SubmitReply, Error>;

    async fn apply_configuration(
        &self,
        request: &ConfigurationRequest,
        plan: &ConfigurationPlan,
    ) -> Result<v1::SubmitReply, Error>;

    async fn delete_stack(
        &self,
        stack: &StackName,
        base_revision: Option<u64>,
    ) -> Result<v1::ChangeReply, Error>;

    async fn pause(&self, stack: &StackName) -> Result<v1::ChangeReply, Error>;

    /// Lets the running actions of `revision` finish, and starts no others.
    async fn stop_revision(
        &self,
        stack: &StackName,
        revision: u64,
    ) -> Result<v1::ChangeReply, Error>;

    /// Checks the objects of `stack` for drift.
    async fn check(&self, stack: &StackName) -> Result<v1::CheckReply, Error>;

    /// Lists the actions of `stack` that wait for approval.
    async fn list_held(&self, stack: &StackName) -> Result<Vec<v1::HeldAction>, Error>;

    /// Approves 1 to 1,000 held actions.
    async fn approve(
        &self,
        stack: &StackName,
        actions: &[v1::HeldAction],
    ) -> Result<v1::ChangeReply, Error>;

    async fn check_id(&self, request: &v1::CheckIdRequest) -> Result<v1::CheckIdReply, Error>;

    async fn resolve(
        &self,
        resource: &ResourceName,
        answer: v1::ResolveRequest,
    ) -> Result<v1::ChangeReply, Error>;

    async fn create_review(
        &self,
        request: v1::CreateReviewRequest,
    ) -> Result<v1::ReviewDetails, Error>;

    async fn show_review(&self, request: v1::ShowReviewRequest)
    -> Result<v1::ReviewDetails, Error>;

    /// Lists the reviews of `namespace`, or else of all namespaces.
    async fn list_reviews(&self, namespace: Option<&str>) -> Result<Vec<v1::Review>, Error>;

    async fn approve_review(&self, request: v1::DecideReviewRequest) -> Result<v1::Review, Error>;

    async fn reject_review(&self, request: v1::DecideReviewRequest) -> Result<v1::Review, Error>;

    async fn apply_review(&self, request: v1::ApplyReviewRequest)
    -> Result<v1::SubmitReply, Error>;

    async fn redefined_after(
        &self,
        stack: &StackName,
        revision: u64,
    ) -> Result<Option<Vec<v1::Redefinition>>, Error>;

    /// Streams the events of `stack`.
    fn watch(&self, stack: &StackName, from: From) -> Box<dyn Watch>;

    /// Streams the progress towards `goal` that follows the log entry `index`.
    fn follow(&self, stack: &StackName, goal: Goal, index: u64) -> Box<dyn Follow>;
}

/// A listing that is fetched on demand.
#[async_trait]
pub trait ResourcePages: Send {
    /// Returns `None` after the last page.
    async fn next(&mut self) -> Result<Option<Vec<v1::Resource>>, Error>;
}

/// See [`anneal_client::Watch`].
#[async_trait]
pub trait Watch: Send + Sync {
    /// Opens the stream, so that no later event is missed.
    async fn begin(&mut self) -> Result<(), Error>;

    async fn next(&mut self) -> Result<Option<WatchItem>, Error>;
}

/// See [`anneal_client::Follow`].
#[async_trait]
pub trait Follow: Send {
    async fn next(&mut self) -> Result<Step, Error>;

    /// Returns the last known state of the stack.
    fn stack(&self) -> Option<&v1::Stack>;
}
