//! The `Stacks` service.

use std::pin::Pin;

use anneal_changes::submission::{StackReader as _, SubmitError, namespace};
use anneal_changes::submitter::{ChangeContext, RollbackTarget};
use anneal_proto::v1::{self, stacks_client::StacksClient, stacks_server::Stacks};
use anneal_statemachine::{
    command::Change,
    id::{Revision, StackId},
};
use tokio_stream::Stream;
use tonic::{Request, Response, Status, Streaming};

use super::{
    Api,
    caller_credentials::with_credentials,
    forward::{CallRoute, on_leader, route_call},
    operations,
    outputs::OutputRenderer,
    reads::{begin_read, retry_if_stack_changed},
    reviews::Unplanned,
    stack_gate::Restart,
    submissions::find_stored_files,
    target::{change_reply, parse_target, stack_not_found, with_author},
};
use crate::{
    access::{
        disclosure::{Disclosure, authorize_read},
        identity::Identity,
        permit::{Permit, authorize},
    },
    status::to_status,
};

pub(crate) type Replies<T> = Pin<Box<dyn Stream<Item = Result<T, Status>> + Send>>;

/// Parses the request id, target stack and author of a `StackVerbRequest`.
fn parse_verb_target(message: &v1::StackVerbRequest) -> Result<ChangeContext, Status> {
    let target = parse_target(&message.request_id, &message.namespace, &message.name, None)?;
    with_author(&message.by, target)
}

impl Api {
    /// Resolves a stack reference, using the read consistency that it requests.
    pub(crate) async fn find_stack(
        &self,
        reference: Option<&v1::StackRef>,
    ) -> Result<StackId, Status> {
        let missing = || {
            to_status(SubmitError::Argument(
                "the request does not specify a stack".to_owned(),
            ))
        };
        let reference = reference.ok_or_else(missing)?;
        begin_read(&self.replica, reference.local).await?;
        let namespace = namespace(&reference.namespace).map_err(to_status)?;
        let found = self.replica.read(|state| match reference.id {
            0 => state.stack_named(namespace, &reference.name),
            id => {
                let stack = state.stack(StackId(id))?;
                (stack.row.owns_name && *stack.row.namespace == *namespace).then_some(stack.id)
            }
        });
        found.ok_or_else(|| match reference.id {
            0 => stack_not_found(&reference.name),
            id => stack_not_found(&id.to_string()),
        })
    }

    pub(crate) fn output_renderer(
        &self,
        stack: StackId,
        disclosure: Disclosure,
    ) -> OutputRenderer<'_> {
        OutputRenderer {
            replica: &self.replica,
            registry: &self.registry,
            evaluator: &*self.frontend,
            stack,
            disclosure,
            redactor: self.redactor(stack, disclosure),
            nested: None,
        }
    }

    async fn submit_verb(
        &self,
        message: &v1::StackVerbRequest,
        change: Change,
    ) -> Result<Response<v1::ChangeReply>, Status> {
        let target = parse_verb_target(message)?;
        let outcome = self.submitter.change(&target, change).await;
        self.start_work(outcome)
    }
}

/// Like `on_leader`, but evaluates to the message and the caller's provider credentials.
macro_rules! on_leader_as_caller {
    ($api:expr, $request:expr, $call:ident) => {{
        let mut request = $request;
        crate::access::permit::check(&mut request)?;
        let stack = (&*request.get_ref().namespace, &*request.get_ref().name);
        let credentials = $api.caller_credentials(&request, stack).await?;
        match route_call(&$api.replica, request.metadata()).await? {
            CallRoute::Local => (request.into_inner(), credentials),
            CallRoute::Forward(leader) => {
                let send = |channel, request| async move {
                    let request = with_credentials(request, credentials);
                    StacksClient::new(channel).$call(request).await
                };
                return leader.forward(request.into_inner(), send).await;
            }
        }
    }};
}

#[tonic::async_trait]
impl Stacks for Api {
    type PreviewStream = Replies<v1::PreviewItem>;
    type TemplateStream = Replies<v1::TextChunk>;
    type OverviewStream = Replies<v1::Overview>;
    type GraphStream = Replies<v1::GraphChunk>;
    type ExportStream = Replies<v1::TextChunk>;

    async fn submit(
        &self,
        request: Request<Streaming<v1::SubmitChunk>>,
    ) -> Result<Response<v1::SubmitReply>, Status> {
        self.handle_submission(request).await
    }

    async fn preview(
        &self,
        request: Request<Streaming<v1::SubmitChunk>>,
    ) -> Result<Response<Self::PreviewStream>, Status> {
        self.handle_preview(request).await
    }

    async fn validate(
        &self,
        request: Request<Streaming<v1::SubmitChunk>>,
    ) -> Result<Response<v1::ValidateReply>, Status> {
        let received = self.receive(request).await?;
        let problems = self.validate_for_caller(received).await?;
        Ok(Response::new(v1::ValidateReply { problems }))
    }

    async fn delete(
        &self,
        mut request: Request<v1::DeleteRequest>,
    ) -> Result<Response<v1::ChangeReply>, Status> {
        let given = request.get_ref();
        self.check_may_run(&request, &given.namespace, &given.name)
            .await?;
        let caller = Identity::attach(&self.replica, &mut request)?;
        let (message, credentials) = on_leader_as_caller!(self, request, delete);
        let (request, name) = (&message.request_id, &message.name);
        let target = parse_target(request, &message.namespace, name, message.base_revision)?;
        let mut target = with_author(&message.by, target)?;
        let requester = self.deletion_requester(&target.namespace, &target.name, &caller)?;
        target.credentials = requester.map(Into::into).or(credentials);
        self.check_unplanned(&target, Unplanned::Delete).await?;
        let passed = v1::PassedNames::default();
        self.refuse_deletion_without_credentials(&target.namespace, &target.name, &passed)?;
        let delete = Change::Delete {
            base: target.base,
            is_planned: false,
        };
        operations::remove_stack(self, &target, delete).await
    }

    async fn pause(
        &self,
        request: Request<v1::StackVerbRequest>,
    ) -> Result<Response<v1::ChangeReply>, Status> {
        let message = on_leader!(self, request, StacksClient, pause);
        self.submit_verb(&message, Change::Pause).await
    }

    async fn resume(
        &self,
        request: Request<v1::StackVerbRequest>,
    ) -> Result<Response<v1::ChangeReply>, Status> {
        let given = request.get_ref();
        self.check_may_run(&request, &given.namespace, &given.name)
            .await?;
        let message = on_leader!(self, request, StacksClient, resume, forward_without_timeout);
        let target = parse_verb_target(&message)?;
        let now = self.replica.stack(&target.namespace, &target.name);
        // Resume undoes either a suspend or a pause. If both apply, a completed suspend is undone
        // first. If the pause interrupted the suspend, only the pause is undone.
        let is_suspending = |id| self.replica.read(|state| state.is_suspending(id));
        if now.is_some_and(|now| now.options.suspended || (is_suspending(now.id) && !now.paused)) {
            let outcome = self.submitter.suspend(&target, false).await;
            return self.start_work(outcome);
        }
        self.submit_verb(&message, Change::Resume).await
    }

    async fn cancel(
        &self,
        mut request: Request<v1::CancelRequest>,
    ) -> Result<Response<v1::ChangeReply>, Status> {
        let (caller, given) = (Permit::from_request(&request)?.caller, request.get_ref());
        if given.rollback {
            self.check_may_run(&request, &given.namespace, &given.name)
                .await?;
            self.require_roles_of_stack(&caller, (&given.namespace, &given.name))
                .await?;
        }
        let authorship = Identity::attach(&self.replica, &mut request)?.authorship();
        let message = on_leader!(self, request, StacksClient, cancel, forward_without_timeout);
        let target = parse_target(&message.request_id, &message.namespace, &message.name, None)?;
        let mut target = with_author(&message.by, target)?;
        target.authorship = authorship;
        if message.rollback {
            // The Heat API sets both flags. As in Heat, only the cancelled update is then undone.
            let current = self.replica.stack(&target.namespace, &target.name);
            let to = match current.filter(|_| message.lets_finish) {
                Some(current) => RollbackTarget::BeforeHeatUpdate(current.undo_target),
                None => RollbackTarget::Settled,
            };
            let rollback = Unplanned::Rollback(to.revision().map(|to| to.0));
            self.check_unplanned(&target, rollback).await?;
            return self.start_undo(&target, self.submitter.rollback(&target, to).await);
        }
        let allow_finish = message.lets_finish;
        let change = match message.revision.map(anneal_statemachine::id::Revision) {
            None => Change::Cancel { allow_finish },
            Some(revision) if allow_finish => Change::Stop { revision },
            Some(_) => {
                let problem = "stopping a revision needs `lets_finish`: set that field";
                return Err(to_status(
                    anneal_changes::submission::SubmitError::Argument(problem.to_owned()),
                ));
            }
        };
        let outcome = self.submitter.change(&target, change).await;
        self.start_work(outcome)
    }

    async fn rollback(
        &self,
        mut request: Request<v1::RollbackRequest>,
    ) -> Result<Response<v1::ChangeReply>, Status> {
        let (caller, given) = (Permit::from_request(&request)?.caller, request.get_ref());
        self.check_may_run(&request, &given.namespace, &given.name)
            .await?;
        self.require_roles_of_stack(&caller, (&given.namespace, &given.name))
            .await?;
        let authorship = Identity::attach(&self.replica, &mut request)?.authorship();
        let message = on_leader!(
            self,
            request,
            StacksClient,
            rollback,
            forward_without_timeout
        );
        let (request, name) = (&message.request_id, &message.name);
        let target = parse_target(request, &message.namespace, name, message.base_revision)?;
        let mut target = with_author(&message.by, target)?;
        target.authorship = authorship;
        let rollback = Unplanned::Rollback(message.to_revision);
        self.check_unplanned(&target, rollback).await?;
        let named = message.to_revision.map(Revision);
        let to = named.map_or(RollbackTarget::Settled, RollbackTarget::Named);
        let outcome = self.submitter.rollback(&target, to).await;
        self.start_undo(&target, outcome)
    }

    async fn check(
        &self,
        request: Request<v1::StackVerbRequest>,
    ) -> Result<Response<v1::CheckReply>, Status> {
        let given = request.get_ref();
        self.check_may_run(&request, &given.namespace, &given.name)
            .await?;
        let message = on_leader!(self, request, StacksClient, check, forward_without_timeout);
        self.check_on_leader(&message).await.map(Response::new)
    }

    async fn show(&self, request: Request<v1::StackRef>) -> Result<Response<v1::Stack>, Status> {
        let is_status_only = request.metadata().contains_key(super::show::STATUS_ONLY);
        let (message, disclosure) = authorize_read(request)?;
        let show = || self.show_stack(&message, disclosure, is_status_only);
        retry_if_stack_changed(show).await.map(Response::new)
    }

    async fn list(
        &self,
        request: Request<v1::ListStacksRequest>,
    ) -> Result<Response<v1::ListStacksReply>, Status> {
        let permit = Permit::from_request(&request)?;
        let message = authorize(request)?;
        begin_read(&self.replica, message.local).await?;
        self.list_page(&message, &permit).map(Response::new)
    }

    async fn template(
        &self,
        request: Request<v1::StackRef>,
    ) -> Result<Response<Self::TemplateStream>, Status> {
        let (message, disclosure) = authorize_read(request)?;
        let id = self.find_stack(Some(&message)).await?;
        let chunks = super::template::chunks(self, id, &message, disclosure);
        Ok(Response::new(Box::pin(chunks)))
    }

    async fn outputs(
        &self,
        request: Request<v1::OutputsRequest>,
    ) -> Result<Response<v1::OutputsReply>, Status> {
        let (message, disclosure) = authorize_read(request)?;
        let response = retry_if_stack_changed(|| self.show_outputs(&message, disclosure));
        response.await.map(Response::new)
    }

    async fn graph(
        &self,
        request: Request<v1::StackRef>,
    ) -> Result<Response<Self::GraphStream>, Status> {
        let message = authorize(request)?;
        let id = self.find_stack(Some(&message)).await?;
        let chunks = super::graph::chunks(self.replica.clone(), id);
        Ok(Response::new(Box::pin(chunks)))
    }

    async fn overview(
        &self,
        request: Request<v1::StackRef>,
    ) -> Result<Response<Self::OverviewStream>, Status> {
        let message = authorize(request)?;
        let id = self.find_stack(Some(&message)).await?;
        let overviews = super::overview::overview_stream(self.clone(), id, message.name);
        Ok(Response::new(Box::pin(overviews)))
    }

    async fn explain(
        &self,
        request: Request<v1::ExplainRequest>,
    ) -> Result<Response<v1::ExplainReply>, Status> {
        let (message, disclosure) = authorize_read(request)?;
        let id = self.find_stack(message.stack.as_ref()).await?;
        let mut reply = super::explain::explain(&self.replica, id, &message.resource)?;
        if let Some(redactor) = self.redactor(id, disclosure) {
            redactor.explanation(&message.resource, &mut reply);
        }
        Ok(Response::new(reply))
    }

    async fn history(
        &self,
        request: Request<v1::HistoryRequest>,
    ) -> Result<Response<v1::HistoryReply>, Status> {
        let (message, disclosure) = authorize_read(request)?;
        let id = self.find_stack(message.stack.as_ref()).await?;
        let page = self.read_history(id, message, disclosure).await?;
        Ok(Response::new(page))
    }

    async fn suspend(
        &self,
        request: Request<v1::StackVerbRequest>,
    ) -> Result<Response<v1::ChangeReply>, Status> {
        let given = request.get_ref();
        self.check_may_run(&request, &given.namespace, &given.name)
            .await?;
        let message = on_leader!(
            self,
            request,
            StacksClient,
            suspend,
            forward_without_timeout
        );
        let target = parse_verb_target(&message)?;
        self.check_unplanned(&target, Unplanned::Suspend).await?;
        self.refuse_stopped_deletion(
            target.request,
            (&target.namespace, &target.name),
            Restart::Suspends,
        )?;
        let outcome = self.submitter.suspend(&target, true).await;
        self.start_work(outcome)
    }

    async fn begin_check(
        &self,
        request: Request<v1::StackVerbRequest>,
    ) -> Result<Response<v1::ChangeReply>, Status> {
        let given = request.get_ref();
        self.check_may_run(&request, &given.namespace, &given.name)
            .await?;
        let (message, credentials) = on_leader_as_caller!(self, request, begin_check);
        let mut target = parse_verb_target(&message)?;
        target.credentials = credentials;
        // Unlike other changes, a check must not resume the stack's unfinished work.
        let outcome = self.submitter.change(&target, Change::BeginCheck).await;
        outcome.map(change_reply).map_err(to_status)
    }

    async fn abandon(
        &self,
        request: Request<v1::DeleteRequest>,
    ) -> Result<Response<v1::ChangeReply>, Status> {
        let message = on_leader!(self, request, StacksClient, abandon);
        let (request, name) = (&message.request_id, &message.name);
        let target = parse_target(request, &message.namespace, name, message.base_revision)?;
        let target = with_author(&message.by, target)?;
        self.check_unplanned(&target, Unplanned::Abandon).await?;
        operations::remove_stack(self, &target, Change::Abandon { base: target.base }).await
    }

    async fn export(
        &self,
        request: Request<v1::StackRef>,
    ) -> Result<Response<Self::ExportStream>, Status> {
        let (message, disclosure) = authorize_read(request)?;
        let id = self.find_stack(Some(&message)).await?;
        let chunks = super::export::chunks(self, id, &message, disclosure);
        Ok(Response::new(Box::pin(chunks)))
    }

    async fn take_snapshot(
        &self,
        request: Request<v1::SnapshotRequest>,
    ) -> Result<Response<v1::ChangeReply>, Status> {
        let message = on_leader!(self, request, StacksClient, take_snapshot);
        operations::take_snapshot(self, &message).await
    }

    async fn snapshots(
        &self,
        request: Request<v1::StackRef>,
    ) -> Result<Response<v1::SnapshotsReply>, Status> {
        let message = authorize(request)?;
        let id = self.find_stack(Some(&message)).await?;
        Ok(Response::new(operations::snapshots(self, id)))
    }

    async fn restore_snapshot(
        &self,
        mut request: Request<v1::SnapshotRequest>,
    ) -> Result<Response<v1::ChangeReply>, Status> {
        let given = request.get_ref();
        self.check_may_run(&request, &given.namespace, &given.name)
            .await?;
        let authorship = Identity::attach(&self.replica, &mut request)?.authorship();
        let message = on_leader!(
            self,
            request,
            StacksClient,
            restore_snapshot,
            forward_without_timeout
        );
        operations::restore_snapshot(self, &message, authorship).await
    }

    async fn delete_snapshot(
        &self,
        request: Request<v1::SnapshotRequest>,
    ) -> Result<Response<v1::ChangeReply>, Status> {
        let message = on_leader!(self, request, StacksClient, delete_snapshot);
        operations::delete_snapshot(self, &message).await
    }

    async fn list_held(
        &self,
        request: Request<v1::ListHeldRequest>,
    ) -> Result<Response<v1::ListHeldReply>, Status> {
        let (message, disclosure) = authorize_read(request)?;
        self.held_page(&message, disclosure)
            .await
            .map(Response::new)
    }

    async fn approve(
        &self,
        request: Request<v1::ApproveRequest>,
    ) -> Result<Response<v1::ChangeReply>, Status> {
        let given = request.get_ref();
        self.check_may_run(&request, &given.namespace, &given.name)
            .await?;
        let message = on_leader!(self, request, StacksClient, approve);
        self.approve_held(&message).await
    }

    async fn detect_drift(
        &self,
        request: Request<v1::StackVerbRequest>,
    ) -> Result<Response<v1::CheckReply>, Status> {
        let given = request.get_ref();
        self.check_may_run(&request, &given.namespace, &given.name)
            .await?;
        let message = on_leader!(
            self,
            request,
            StacksClient,
            detect_drift,
            forward_without_timeout
        );
        self.detect_drift_on_leader(&message)
            .await
            .map(Response::new)
    }

    async fn generated_files(
        &self,
        request: Request<v1::GeneratedFilesRequest>,
    ) -> Result<Response<v1::GeneratedFilesReply>, Status> {
        let message = authorize(request)?;
        let reference = v1::StackRef {
            namespace: message.namespace,
            name: message.name,
            ..Default::default()
        };
        let stack = self.find_stack(Some(&reference)).await?;
        let reply = self.submitter.generated_files(stack, message.known_digests);
        reply.await.map(Response::new).map_err(to_status)
    }

    async fn provider_logs(
        &self,
        request: Request<v1::ProviderLogsRequest>,
    ) -> Result<Response<v1::ProviderLogsReply>, Status> {
        super::provider_logs::read(&self.replica, request)
            .await
            .map(Response::new)
    }

    async fn compare_inputs(
        &self,
        request: Request<v1::CompareInputsRequest>,
    ) -> Result<Response<v1::CompareInputsReply>, Status> {
        let reply = super::compare_inputs::compare(self, request).await;
        reply.map(Response::new)
    }

    async fn find_stored_files(
        &self,
        request: Request<v1::FindStoredFilesRequest>,
    ) -> Result<Response<v1::FindStoredFilesReply>, Status> {
        let reply = find_stored_files(&self.replica, authorize(request)?).await;
        reply.map(Response::new)
    }
}
