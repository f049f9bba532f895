//! The `Webhooks` service: signed notifications about a namespace.

use anneal_changes::submission::{SubmitError, namespace, request_id};
use anneal_notify::WebhookError;
use anneal_proto::v1::{self, webhooks_client::WebhooksClient, webhooks_server::Webhooks};
use anneal_statemachine::{
    StateMachine,
    command::CommandKind,
    record::{RecordAudit, RecordWrite},
};
use tonic::{Code, Request, Response, Status};

use super::{
    Api,
    forward::{CallRoute, on_leader, route_call},
    reads::begin_read,
};
use crate::{
    access::permit::authorize,
    status::{status, to_status},
};

/// Maximum number of attempts for a write, which can conflict with the leader's own updates of the
/// webhook's queue.
const MAX_WRITE_ATTEMPTS: u32 = 5;

#[tonic::async_trait]
impl Webhooks for Api {
    async fn add(
        &self,
        request: Request<v1::AddWebhookRequest>,
    ) -> Result<Response<v1::ChangeReply>, Status> {
        let message = on_leader!(self, request, WebhooksClient, add);
        let namespace = namespace(&message.namespace).map_err(to_status)?;
        let audit = audit("add_webhook", namespace, &message.name);
        self.write_webhook(&message.request_id, audit, |state, index| {
            anneal_notify::add(state, index, namespace, &message)
        })
        .await
    }

    async fn remove(
        &self,
        request: Request<v1::RemoveWebhookRequest>,
    ) -> Result<Response<v1::ChangeReply>, Status> {
        let message = on_leader!(self, request, WebhooksClient, remove);
        let namespace = namespace(&message.namespace).map_err(to_status)?;
        let audit = audit("remove_webhook", namespace, &message.name);
        self.write_webhook(&message.request_id, audit, |state, _| {
            anneal_notify::remove(state, namespace, &message.name)
        })
        .await
    }

    async fn list(
        &self,
        request: Request<v1::ListWebhooksRequest>,
    ) -> Result<Response<v1::ListWebhooksReply>, Status> {
        let message = authorize(request)?;
        let namespace = namespace(&message.namespace).map_err(to_status)?;
        begin_read(&self.replica, false).await?;
        let webhooks = self
            .replica
            .read(|state| anneal_notify::list(state, namespace));
        Ok(Response::new(v1::ListWebhooksReply { webhooks }))
    }

    async fn test(
        &self,
        request: Request<v1::TestWebhookRequest>,
    ) -> Result<Response<v1::TestWebhookReply>, Status> {
        let message = on_leader!(self, request, WebhooksClient, test, forward_without_timeout);
        let namespace = namespace(&message.namespace).map_err(to_status)?;
        begin_read(&self.replica, false).await?;
        let config = self
            .replica
            .read(|state| anneal_notify::config(state, namespace, &message.name))
            .map_err(rejection)?;
        let error = anneal_notify::send_test(&config, namespace).await.err();
        let error = error.map(|error| error.to_string()).unwrap_or_default();
        Ok(Response::new(v1::TestWebhookReply { error }))
    }
}

impl Api {
    /// Commits the writes that `prepare` computes from the state and its log index.
    async fn write_webhook(
        &self,
        request: &str,
        audit: RecordAudit,
        prepare: impl Fn(&StateMachine, u64) -> Result<Vec<RecordWrite>, WebhookError>,
    ) -> Result<Response<v1::ChangeReply>, Status> {
        let request = request_id(request).map_err(to_status)?;
        begin_read(&self.replica, false).await?;
        let mut attempts = 0;
        loop {
            attempts += 1;
            let writes =
                self.replica
                    .read_at(|state, index| match state.request_outcome(request) {
                        // This request id was already processed. Propose no writes: the state
                        // machine recognizes the id and returns the original outcome.
                        Some(_) => Ok(Vec::new()),
                        None => prepare(state, index),
                    });
            let command = CommandKind::WriteRecords {
                request: Some(request),
                writes: writes.map_err(rejection)?,
                audit: Some(audit.clone()),
            };
            match self.commit(command).await {
                Err(status) if status.code() == Code::Aborted && attempts < MAX_WRITE_ATTEMPTS => {}
                result => return result,
            }
        }
    }
}

fn audit(action: &str, namespace: &str, name: &str) -> RecordAudit {
    RecordAudit {
        action: action.into(),
        namespace: namespace.into(),
        target: name.into(),
        ..RecordAudit::default()
    }
}

fn rejection(error: WebhookError) -> Status {
    let message = error.to_string();
    match error {
        WebhookError::Exists { .. } => status(Code::AlreadyExists, "webhook_exists", &message),
        WebhookError::NotFound { .. } => status(Code::NotFound, "webhook_not_found", &message),
        WebhookError::TooMany { .. } => {
            status(Code::FailedPrecondition, "too_many_webhooks", &message)
        }
        WebhookError::InvalidName
        | WebhookError::InvalidUrl
        | WebhookError::InvalidKey
        | WebhookError::UnknownOption => to_status(SubmitError::Argument(message)),
    }
}
