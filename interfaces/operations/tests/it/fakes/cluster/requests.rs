//! Answers the requests of operations. The body of a method that no test needs is `unexpected()`.

use anneal_client::{
    ConfigurationPlan, ConfigurationRequest, Ended, Error, From, Goal, PlanOptions, ResourceName,
    StackName, Step, Submission, WatchItem, v1,
};
use anneal_operations::cluster::{Cluster, Follow, ResourcePages, Watch};
use async_trait::async_trait;
use bytes::Bytes;
use tokio::sync::watch;

use super::FakeCluster;
use crate::fakes::script::{Reply, refusal};

type Result<T> = std::result::Result<T, Error>;
type Progress<'a> = Option<&'a watch::Sender<v1::PlanProgress>>;

#[track_caller]
fn unexpected() -> ! {
    panic!("the fake cluster does not expect this request")
}

#[async_trait]
impl Cluster for FakeCluster {
    async fn cluster_id(&self) -> Result<String> {
        Ok(self.state().id.clone())
    }

    async fn stack_status(&self, stack: &StackName) -> Result<v1::Stack> {
        let found = self.state().find(stack).cloned();
        found.ok_or_else(|| Error::NotFound(refusal("no_such_stack")))
    }

    async fn show_stack(&self, stack: &StackName) -> Result<v1::Stack> {
        self.stack_status(stack).await
    }

    async fn find_stacks(&self, query: v1::ListStacksRequest) -> Result<Vec<v1::Stack>> {
        let mut stacks = self.state().stacks.clone();
        stacks.retain(|stack| is_listed(stack, &query));
        // As on a member, only a request for one stack returns its language.
        stacks.iter_mut().for_each(|stack| stack.language.clear());
        Ok(stacks)
    }

    async fn list_stacks(&self, namespace: Option<&str>, _: bool) -> Result<Vec<v1::Stack>> {
        let query = v1::ListStacksRequest {
            namespace: namespace.unwrap_or_default().to_owned(),
            all_namespaces: namespace.is_none(),
            ..Default::default()
        };
        self.find_stacks(query).await
    }

    async fn outputs(&self, stack: &StackName, _: &[String], _: bool) -> Result<Vec<v1::Output>> {
        Ok(self.stack_status(stack).await?.outputs)
    }

    async fn snapshots(&self, _: &StackName) -> Result<Vec<v1::Snapshot>> {
        Ok(Vec::new())
    }

    fn list_resources(&self, stack: &StackName) -> Box<dyn ResourcePages> {
        Box::new(OnePage(self.state().resources.get(&stack.name).cloned()))
    }

    async fn list_events(&self, _: &StackName, _: &str) -> Result<Vec<v1::Event>> {
        Ok(Vec::new())
    }

    async fn plan(
        &self,
        submission: &Submission,
        options: &PlanOptions,
        _: Progress<'_>,
    ) -> Result<(v1::PreviewSummary, Vec<v1::PreviewResource>)> {
        let mut state = self.state();
        state.templates.push((submission.clone(), options.clone()));
        let plan = state.plan(&submission.stack)?;
        Ok((plan.summary, plan.resources))
    }

    async fn plan_configuration(
        &self,
        request: &ConfigurationRequest,
        _: Progress<'_>,
    ) -> Result<ConfigurationPlan> {
        let mut state = self.state();
        state.configurations.push(request.clone());
        state.plan(&request.stack())
    }

    async fn apply(&self, sent: &Submission, options: &PlanOptions) -> Result<v1::SubmitReply> {
        let mut state = self.state();
        state.templates.push((sent.clone(), options.clone()));
        let plan_id = sent.plan_id.as_deref().unwrap_or("unplanned");
        let request = format!("apply {} {plan_id}", sent.stack);
        let reply = state.commit(&sent.stack, request, |stack| {
            stack.deleted_ms = u64::from(sent.verb == v1::Verb::Delete);
            if let Some(link) = &options.template_link {
                stack.template_location.clone_from(&link.location);
            }
        });
        reply.map(submitted)
    }

    async fn apply_configuration(
        &self,
        sent: &ConfigurationRequest,
        plan: &ConfigurationPlan,
    ) -> Result<v1::SubmitReply> {
        let mut state = self.state();
        state.configurations.push(sent.clone());
        let settings = sent.header.configuration.as_ref().expect("settings");
        let request = format!("apply {} {}", sent.stack(), plan.summary.plan_id);
        let reply = state.commit(&sent.stack(), request, |stack| {
            stack.deleted_ms = u64::from(settings.destroys_stack());
            stack.language = "terraform".into();
            if let Some(tags) = &sent.header.tags {
                stack.tags.clone_from(&tags.tags);
            }
        });
        reply.map(submitted)
    }

    async fn delete_stack(&self, stack: &StackName, _: Option<u64>) -> Result<v1::ChangeReply> {
        let request = format!("delete {stack}");
        self.state().commit(stack, request, |it| it.deleted_ms = 1)
    }

    async fn pause(&self, stack: &StackName) -> Result<v1::ChangeReply> {
        self.state().commit(stack, format!("pause {stack}"), |_| {})
    }

    async fn check_id(&self, sent: &v1::CheckIdRequest) -> Result<v1::CheckIdReply> {
        let stack = StackName::within(&sent.namespace, &sent.stack);
        let request = format!("check {} {}", sent.name, sent.physical_id);
        let Reply::CheckId(result) = self.state().reply(&stack, request) else {
            unexpected()
        };
        Ok(v1::CheckIdReply {
            result: Some(result),
            ..Default::default()
        })
    }

    async fn resolve(
        &self,
        resource: &ResourceName,
        answer: v1::ResolveRequest,
    ) -> Result<v1::ChangeReply> {
        let verdict = match (answer.tainted, answer.verdict) {
            (Some(id), _) => format!("tainted {id}"),
            (None, Some(v1::resolve_request::Verdict::Present(id))) => format!("present {id}"),
            (None, _) => "absent".to_owned(),
        };
        let request = format!("resolve {} {verdict}", resource.name);
        // An answer alone does not make the stack converge.
        let stay_failed = |stack: &mut v1::Stack| stack.status = "failed".into();
        self.state().commit(&resource.stack, request, stay_failed)
    }

    fn watch(&self, _: &StackName, _: From) -> Box<dyn Watch> {
        Box::new(NoEvents)
    }

    fn follow(&self, stack: &StackName, _: Goal, _: u64) -> Box<dyn Follow> {
        Box::new(Finished(self.state().find(stack).cloned()))
    }

    async fn applied_index(&self) -> Result<u64> {
        unexpected()
    }

    async fn applied_properties(&self, _: &StackName, _: &str) -> Result<serde_json::Value> {
        unexpected()
    }

    async fn resource_logs(&self, _: &ResourceName, _: &str) -> Result<v1::LogsReply> {
        unexpected()
    }

    async fn generated_files(
        &self,
        _: &StackName,
        _: Vec<Bytes>,
    ) -> Result<v1::GeneratedFilesReply> {
        unexpected()
    }

    async fn compare_inputs(&self, _: &v1::CompareInputsRequest) -> Result<v1::CompareInputsReply> {
        unexpected()
    }

    async fn stop_revision(&self, _: &StackName, _: u64) -> Result<v1::ChangeReply> {
        unexpected()
    }

    async fn check(&self, _: &StackName) -> Result<v1::CheckReply> {
        unexpected()
    }

    async fn list_held(&self, _: &StackName) -> Result<Vec<v1::HeldAction>> {
        unexpected()
    }

    async fn approve(&self, _: &StackName, _: &[v1::HeldAction]) -> Result<v1::ChangeReply> {
        unexpected()
    }

    async fn create_review(&self, _: v1::CreateReviewRequest) -> Result<v1::ReviewDetails> {
        unexpected()
    }

    async fn show_review(&self, _: v1::ShowReviewRequest) -> Result<v1::ReviewDetails> {
        unexpected()
    }

    async fn list_reviews(&self, _: Option<&str>) -> Result<Vec<v1::Review>> {
        unexpected()
    }

    async fn approve_review(&self, _: v1::DecideReviewRequest) -> Result<v1::Review> {
        unexpected()
    }

    async fn reject_review(&self, _: v1::DecideReviewRequest) -> Result<v1::Review> {
        unexpected()
    }

    async fn apply_review(&self, _: v1::ApplyReviewRequest) -> Result<v1::SubmitReply> {
        unexpected()
    }

    async fn redefined_after(
        &self,
        _: &StackName,
        _: u64,
    ) -> Result<Option<Vec<v1::Redefinition>>> {
        unexpected()
    }
}

fn is_listed(stack: &v1::Stack, query: &v1::ListStacksRequest) -> bool {
    let has_tag = |tag: &String| stack.tags.contains(tag);
    (query.all_namespaces || query.namespace == stack.namespace)
        && query.deleted == (stack.deleted_ms != 0)
        && (query.names.is_empty() || query.names.contains(&stack.name))
        && query.tags.iter().all(has_tag)
        && (query.tags_any.is_empty() || query.tags_any.iter().any(has_tag))
}

fn submitted(reply: v1::ChangeReply) -> v1::SubmitReply {
    v1::SubmitReply {
        stack_id: reply.stack_id,
        revision: reply.revision,
        changed: reply.changed,
        created: reply.revision == 1,
        index: reply.index,
        ..Default::default()
    }
}

struct OnePage(Option<Vec<v1::Resource>>);

#[async_trait]
impl ResourcePages for OnePage {
    async fn next(&mut self) -> Result<Option<Vec<v1::Resource>>> {
        Ok(self.0.take())
    }
}

struct NoEvents;

#[async_trait]
impl Watch for NoEvents {
    async fn begin(&mut self) -> Result<()> {
        Ok(())
    }

    async fn next(&mut self) -> Result<Option<WatchItem>> {
        Ok(None)
    }
}

/// A change that has already ended with this stack, or with its deletion.
struct Finished(Option<v1::Stack>);

#[async_trait]
impl Follow for Finished {
    async fn next(&mut self) -> Result<Step> {
        let stack = self.0.clone().map(Box::new);
        Ok(Step::Ended(stack.map_or(Ended::Gone, Ended::Reached)))
    }

    fn stack(&self) -> Option<&v1::Stack> {
        self.0.as_ref()
    }
}
