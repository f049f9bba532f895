//! The `Stacks` service.

use std::{pin::Pin, sync::Arc};

use anneal_planner::{
    submit::{Refused, Stored as _, author, namespace, request_id},
    submitter::{Asked, left_for},
};
use anneal_proto::v1::{self, stacks_client::StacksClient, stacks_server::Stacks};
use anneal_runtime::observe::{Checked, NotChecked};
use anneal_statemachine::{
    StateMachine,
    command::Change,
    id::{Revision, StackId},
};
use tokio_stream::Stream;
use tonic::{Request, Response, Status, Streaming};

use super::{
    Api,
    coded::check_failure,
    forward::{Place, place},
    history, operations,
    outputs::Showing,
    reads::{again_if_changed, begin, outage},
    submissions::changed,
};
use crate::{
    access::{
        disclosure::{Disclosure, authorize_read},
        permit::{Permit, permitted},
    },
    status::{refused, status},
};

pub(crate) type Replies<T> = Pin<Box<dyn Stream<Item = Result<T, Status>> + Send>>;

/// Who asks for what of which stack.
pub(crate) fn asked(
    request: &str,
    given_namespace: &str,
    name: &str,
    base: Option<u64>,
) -> Result<Asked, Status> {
    Ok(Asked {
        request: request_id(request).map_err(refused)?,
        namespace: namespace(given_namespace).map_err(refused)?.to_owned(),
        name: name.to_owned(),
        base: base.map(Revision),
        by: None,
    })
}

/// The same of a verb.
fn asked_for(message: &v1::StackVerbRequest) -> Result<Asked, Status> {
    let asked = asked(&message.request_id, &message.namespace, &message.name, None)?;
    asked_by(&message.by, asked)
}

/// The same for what may make a revision, which keeps who asked for it.
pub(crate) fn asked_by(by: &str, asked: Asked) -> Result<Asked, Status> {
    let by = author(by).map_err(refused)?;
    Ok(Asked { by, ..asked })
}

impl Api {
    /// The stack that a reference means, after the read has begun as it asks.
    pub(crate) async fn find(&self, reference: Option<&v1::StackRef>) -> Result<StackId, Status> {
        let missing = || refused(Refused::Argument("a request without a stack".to_owned()));
        let reference = reference.ok_or_else(missing)?;
        begin(&self.replica, reference.local).await?;
        let namespace = namespace(&reference.namespace).map_err(refused)?;
        let found = self.replica.read(|state| match reference.id {
            0 => state.stack_named(namespace, &reference.name),
            id => {
                let stack = state.stack(StackId(id))?;
                (stack.row.named && *stack.row.namespace == *namespace).then_some(stack.id)
            }
        });
        found.ok_or_else(|| match reference.id {
            0 => no_stack(&reference.name),
            id => no_stack(&id.to_string()),
        })
    }

    pub(crate) fn showing(&self, stack: StackId, disclosure: Disclosure) -> Showing<'_> {
        Showing {
            replica: &self.replica,
            registry: &self.registry,
            evaluator: &*self.frontend,
            stack,
            disclosure,
            redactor: self.redactor(stack, disclosure),
            inside: None,
        }
    }

    async fn verb(
        &self,
        message: &v1::StackVerbRequest,
        change: Change,
    ) -> Result<Response<v1::ChangeReply>, Status> {
        let answer = self.submitter.change(&asked_for(message)?, change).await;
        answer.map(changed).map_err(refused)
    }

    async fn check_here(&self, message: &v1::StackVerbRequest) -> Result<v1::CheckReply, Status> {
        let reference = v1::StackRef {
            namespace: message.namespace.clone(),
            name: message.name.clone(),
            ..Default::default()
        };
        let stack = self.find(Some(&reference)).await?;
        let observer = self.observer.borrow().clone();
        let Some(observer) = observer else {
            return Err(outage(&self.replica, "this member has only just begun to lead").await);
        };
        match observer.check(stack).await {
            Ok(checked) => {
                operations::keep_check(self, message, &checked).await;
                let mut reply = check_reply(checked);
                // Otherwise it is taken over by now, or about to be.
                if self.replica.read(StateMachine::is_paused) {
                    let found = left_for(&self.submitter, stack, &message.name).await;
                    let found = found.map_err(refused)?;
                    let left = found.left.into_iter();
                    let left = left.map(|(resource, physical_id)| v1::Left {
                        resource,
                        physical_id,
                    });
                    reply.left.extend(left);
                    let unsure = found.unsure.into_iter();
                    let unsure = unsure.map(|(resource, message)| check_failure(resource, message));
                    reply.failures.extend(unsure);
                    let risks = found.may_duplicate.into_iter();
                    let risks = risks.map(|(resource, message)| v1::CheckFailure {
                        resource,
                        message,
                        ..Default::default()
                    });
                    reply.may_duplicate.extend(risks);
                    reply.unsearched = found.unsearched;
                }
                Ok(reply)
            }
            Err(error @ NotChecked::LeadershipOver) => {
                Err(outage(&self.replica, &error.to_string()).await)
            }
            Err(error @ NotChecked::Busy) => Err(status(
                tonic::Code::ResourceExhausted,
                "busy",
                &error.to_string(),
            )),
        }
    }
}

pub(crate) fn no_stack(name: &str) -> Status {
    let name = name.into();
    refused(anneal_statemachine::outcome::Rejection::StackNotFound { name }.into())
}

fn check_reply(checked: Checked) -> v1::CheckReply {
    let drifts = checked.drifts.into_iter().map(|drift| v1::Drift {
        resource: drift.resource.to_string(),
        vanished: drift.vanished,
        differences: drift
            .differences
            .into_iter()
            .map(|difference| v1::PropertyDifference {
                path: difference.path,
                desired: difference.desired,
                found: difference.found,
            })
            .collect(),
    });
    let failures = checked
        .failures
        .into_iter()
        .map(|failure| check_failure(failure.resource.to_string(), failure.message));
    v1::CheckReply {
        read: checked.read,
        index: checked.index,
        drifts: drifts.collect(),
        failures: failures.collect(),
        left: Vec::new(),
        may_duplicate: Vec::new(),
        unsearched: Vec::new(),
    }
}

/// Answers here, or passes the call on to the leader.
macro_rules! on_leader {
    ($api:expr, $request:expr, $client:ident, $call:ident) => {
        on_leader!($api, $request, $client, $call, ask)
    };
    ($api:expr, $request:expr, $client:ident, $call:ident, $how:ident) => {{
        let mut request = $request;
        crate::access::permit::check(&mut request)?;
        match place(&$api.replica, request.metadata()).await? {
            Place::Here => request.into_inner(),
            Place::There(leader) => {
                return leader
                    .$how(request.into_inner(), |channel, request| async move {
                        $client::new(channel).$call(request).await
                    })
                    .await;
            }
        }
    }};
}
pub(crate) use on_leader;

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
        self.take_submission(request).await
    }

    async fn preview(
        &self,
        request: Request<Streaming<v1::SubmitChunk>>,
    ) -> Result<Response<Self::PreviewStream>, Status> {
        let received = self.receive(request).await?;
        begin(&self.replica, false).await?;
        let memory = received.memory.clone();
        let preview = anneal_planner::submitter::preview(&self.submitter, Arc::new(received)).await;
        let items = preview.map_err(refused)?.into_iter().map(move |item| {
            // Held until the last one is sent.
            let _ = &memory;
            Ok(item)
        });
        let items = futures_util::stream::iter(items);
        Ok(Response::new(Box::pin(items)))
    }

    async fn validate(
        &self,
        request: Request<Streaming<v1::SubmitChunk>>,
    ) -> Result<Response<v1::ValidateReply>, Status> {
        let received = self.receive(request).await?;
        let problems = match self.submitter.validate(received).await {
            Ok(warnings) => warnings,
            Err(Refused::Invalid(invalid)) => invalid.problems,
            Err(other) => return Err(refused(other)),
        };
        Ok(Response::new(v1::ValidateReply { problems }))
    }

    async fn delete(
        &self,
        request: Request<v1::DeleteRequest>,
    ) -> Result<Response<v1::ChangeReply>, Status> {
        let message = on_leader!(self, request, StacksClient, delete);
        let (request, name) = (&message.request_id, &message.name);
        let asked = asked(request, &message.namespace, name, message.base_revision)?;
        let asked = asked_by(&message.by, asked)?;
        let change = Change::Delete { base: asked.base };
        let answer = self.submitter.change(&asked, change).await;
        answer.map(changed).map_err(refused)
    }

    async fn pause(
        &self,
        request: Request<v1::StackVerbRequest>,
    ) -> Result<Response<v1::ChangeReply>, Status> {
        let message = on_leader!(self, request, StacksClient, pause);
        self.verb(&message, Change::Pause).await
    }

    async fn resume(
        &self,
        request: Request<v1::StackVerbRequest>,
    ) -> Result<Response<v1::ChangeReply>, Status> {
        let message = on_leader!(self, request, StacksClient, resume, ask_patiently);
        let asked = asked_for(&message)?;
        let now = self.replica.stack(&asked.namespace, &asked.name);
        if now.is_some_and(|now| now.options.suspended) {
            let answer = self.submitter.suspend(&asked, false).await;
            return answer.map(changed).map_err(refused);
        }
        self.verb(&message, Change::Resume).await
    }

    async fn cancel(
        &self,
        request: Request<v1::CancelRequest>,
    ) -> Result<Response<v1::ChangeReply>, Status> {
        let message = on_leader!(self, request, StacksClient, cancel, ask_patiently);
        let asked = asked(&message.request_id, &message.namespace, &message.name, None)?;
        let asked = asked_by(&message.by, asked)?;
        let answer = match message.rollback {
            true => self.submitter.rollback(&asked, None).await,
            false => {
                let lets_finish = message.lets_finish;
                let change = Change::Cancel { lets_finish };
                self.submitter.change(&asked, change).await
            }
        };
        answer.map(changed).map_err(refused)
    }

    async fn rollback(
        &self,
        request: Request<v1::RollbackRequest>,
    ) -> Result<Response<v1::ChangeReply>, Status> {
        let message = on_leader!(self, request, StacksClient, rollback, ask_patiently);
        let (request, name) = (&message.request_id, &message.name);
        let asked = asked(request, &message.namespace, name, message.base_revision)?;
        let asked = asked_by(&message.by, asked)?;
        let to = message.to_revision.map(Revision);
        let answer = self.submitter.rollback(&asked, to).await;
        answer.map(changed).map_err(refused)
    }

    async fn check(
        &self,
        request: Request<v1::StackVerbRequest>,
    ) -> Result<Response<v1::CheckReply>, Status> {
        let message = on_leader!(self, request, StacksClient, check, ask_patiently);
        self.check_here(&message).await.map(Response::new)
    }

    async fn show(&self, request: Request<v1::StackRef>) -> Result<Response<v1::Stack>, Status> {
        let (message, disclosure) = authorize_read(request)?;
        let shown = again_if_changed(|| self.show_stack(&message, disclosure));
        shown.await.map(Response::new)
    }

    async fn list(
        &self,
        request: Request<v1::ListStacksRequest>,
    ) -> Result<Response<v1::ListStacksReply>, Status> {
        let permit = Permit::of(&request)?;
        let message = permitted(request)?;
        begin(&self.replica, message.local).await?;
        self.list_page(&message, &permit).map(Response::new)
    }

    async fn template(
        &self,
        request: Request<v1::StackRef>,
    ) -> Result<Response<Self::TemplateStream>, Status> {
        let (message, disclosure) = authorize_read(request)?;
        let id = self.find(Some(&message)).await?;
        let chunks = super::template::chunks(self, id, &message, disclosure);
        Ok(Response::new(Box::pin(chunks)))
    }

    async fn outputs(
        &self,
        request: Request<v1::OutputsRequest>,
    ) -> Result<Response<v1::OutputsReply>, Status> {
        let (message, disclosure) = authorize_read(request)?;
        let shown = again_if_changed(|| self.show_outputs(&message, disclosure));
        shown.await.map(Response::new)
    }

    async fn graph(
        &self,
        request: Request<v1::StackRef>,
    ) -> Result<Response<Self::GraphStream>, Status> {
        let message = permitted(request)?;
        let id = self.find(Some(&message)).await?;
        let chunks = super::graph::chunks(self.replica.clone(), id);
        Ok(Response::new(Box::pin(chunks)))
    }

    async fn overview(
        &self,
        request: Request<v1::StackRef>,
    ) -> Result<Response<Self::OverviewStream>, Status> {
        let message = permitted(request)?;
        let id = self.find(Some(&message)).await?;
        let pictures = super::overview::pictures(self.clone(), id, message.name);
        Ok(Response::new(Box::pin(pictures)))
    }

    async fn explain(
        &self,
        request: Request<v1::ExplainRequest>,
    ) -> Result<Response<v1::ExplainReply>, Status> {
        let (message, disclosure) = authorize_read(request)?;
        let id = self.find(message.stack.as_ref()).await?;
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
        let id = self.find(message.stack.as_ref()).await?;
        let mut page = self
            .replica
            .read(|state| history::page(state, id, &message))?;
        if let Some(redactor) = self.redactor(id, disclosure) {
            // A revision that the cluster made gives its reason in place of an author.
            page.revisions
                .iter_mut()
                .for_each(|it| redactor.text(&mut it.by));
        }
        Ok(Response::new(page))
    }

    async fn suspend(
        &self,
        request: Request<v1::StackVerbRequest>,
    ) -> Result<Response<v1::ChangeReply>, Status> {
        let message = on_leader!(self, request, StacksClient, suspend, ask_patiently);
        let answer = self.submitter.suspend(&asked_for(&message)?, true).await;
        answer.map(changed).map_err(refused)
    }

    async fn begin_check(
        &self,
        request: Request<v1::StackVerbRequest>,
    ) -> Result<Response<v1::ChangeReply>, Status> {
        let message = on_leader!(self, request, StacksClient, begin_check);
        self.verb(&message, Change::BeginCheck).await
    }

    async fn abandon(
        &self,
        request: Request<v1::DeleteRequest>,
    ) -> Result<Response<v1::ChangeReply>, Status> {
        let message = on_leader!(self, request, StacksClient, abandon);
        let (request, name) = (&message.request_id, &message.name);
        let asked = asked(request, &message.namespace, name, message.base_revision)?;
        let asked = asked_by(&message.by, asked)?;
        let change = Change::Abandon { base: asked.base };
        let answer = self.submitter.change(&asked, change).await;
        answer.map(changed).map_err(refused)
    }

    async fn export(
        &self,
        request: Request<v1::StackRef>,
    ) -> Result<Response<Self::ExportStream>, Status> {
        let (message, disclosure) = authorize_read(request)?;
        let id = self.find(Some(&message)).await?;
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
        let message = permitted(request)?;
        let id = self.find(Some(&message)).await?;
        Ok(Response::new(operations::snapshots(self, id)))
    }

    async fn restore_snapshot(
        &self,
        request: Request<v1::SnapshotRequest>,
    ) -> Result<Response<v1::ChangeReply>, Status> {
        let message = on_leader!(self, request, StacksClient, restore_snapshot, ask_patiently);
        operations::restore_snapshot(self, &message).await
    }

    async fn delete_snapshot(
        &self,
        request: Request<v1::SnapshotRequest>,
    ) -> Result<Response<v1::ChangeReply>, Status> {
        let message = on_leader!(self, request, StacksClient, delete_snapshot);
        operations::delete_snapshot(self, &message).await
    }
}
