//! Client methods for the `Stacks` service.

use anneal_proto::v1::{self, stacks_client::StacksClient};
use tonic::{Request, Streaming, metadata::MetadataValue};

use crate::{
    call::{ResponseTimeout, SideEffect},
    client::{Client, MAX_RESPONSE_BYTES},
    endpoint::Connection,
    error::{AttemptError, Error, classify_status},
    name::{Read, RequestId, StackName},
    pages::Pages,
};

/// gRPC metadata key that lets `Show` leave out everything that comes from the stack's template.
const STATUS_ONLY: &str = "anneal-status-only";

pub(crate) fn stacks_stub(channel: Connection) -> StacksClient<Connection> {
    StacksClient::new(channel).max_decoding_message_size(MAX_RESPONSE_BYTES)
}

/// The planned changes of a submission, streamed one resource at a time.
#[derive(Debug)]
pub struct Preview {
    /// The change counts and the plan id.
    pub summary: v1::PreviewSummary,
    pub(crate) items: Streaming<v1::PreviewItem>,
}

impl Preview {
    /// Returns the planned change for the next resource in name order, or `None` at the end.
    ///
    /// # Errors
    ///
    /// Returns an error if the stream breaks. A preview cannot be resumed and must be requested
    /// again.
    pub async fn next(&mut self) -> Result<Option<v1::PreviewResource>, Error> {
        use v1::preview_item::Item;
        loop {
            match self.items.message().await.map_err(|s| stream_error(&s))? {
                None => return Ok(None),
                Some(v1::PreviewItem {
                    item: Some(Item::Resource(resource)),
                    ..
                }) => return Ok(Some(resource)),
                Some(_) => {}
            }
        }
    }
}

/// Converts the status that interrupted a non-resumable stream into an [`Error`].
pub(crate) fn stream_error(status: &tonic::Status) -> Error {
    match classify_status(status) {
        AttemptError::Final(error) => error,
        AttemptError::Retryable { reason: why, .. } => Error::Unavailable(vec![crate::Attempt {
            endpoint: "the stream".to_owned(),
            why,
        }]),
    }
}

impl Client {
    /// Starts deleting a stack. Returns once the request is committed.
    ///
    /// # Errors
    ///
    /// Returns an error if the stack does not exist, is protected, or is no longer at
    /// `base_revision`.
    pub async fn delete_stack(
        &self,
        request_id: &RequestId,
        stack: &StackName,
        base_revision: Option<u64>,
    ) -> Result<v1::ChangeReply, Error> {
        let request = v1::DeleteRequest {
            request_id: request_id.to_string(),
            namespace: stack.namespace.clone(),
            name: stack.name.clone(),
            base_revision,
            by: self.by.to_string(),
        };
        self.change(request_id, |channel| {
            let request = request.clone();
            async move { stacks_stub(channel).delete(request).await }
        })
        .await
    }

    /// Pauses a stack. Running actions finish, but no new actions start.
    ///
    /// # Errors
    ///
    /// Returns an error if the stack does not exist or is being deleted.
    pub async fn pause(
        &self,
        request_id: &RequestId,
        stack: &StackName,
    ) -> Result<v1::ChangeReply, Error> {
        let request = self.verb_request(request_id, stack);
        self.change(request_id, |channel| {
            let request = request.clone();
            async move { stacks_stub(channel).pause(request).await }
        })
        .await
    }

    /// Resumes a paused or suspended stack.
    ///
    /// # Errors
    ///
    /// Returns [`Error::NotFound`] if the stack does not exist.
    pub async fn resume(
        &self,
        request_id: &RequestId,
        stack: &StackName,
    ) -> Result<v1::ChangeReply, Error> {
        let request = self.verb_request(request_id, stack);
        self.change(request_id, |channel| {
            let request = request.clone();
            async move { stacks_stub(channel).resume(request).await }
        })
        .await
    }

    /// Suspends a stack's servers until [`Client::resume`] is called. The call deadline does not
    /// apply.
    ///
    /// # Errors
    ///
    /// Returns an error if the stack does not exist or is being deleted.
    pub async fn suspend(
        &self,
        request_id: &RequestId,
        stack: &StackName,
    ) -> Result<v1::ChangeReply, Error> {
        let request = self.verb_request(request_id, stack);
        let send = |channel| {
            let request = request.clone();
            async move { stacks_stub(channel).suspend(request).await }
        };
        let effect = SideEffect::Mutation(request_id);
        let response = self
            .caller
            .call(ResponseTimeout::Unbounded, effect, send)
            .await?;
        Ok(response.into_inner())
    }

    /// Removes a stack from the cluster without deleting the objects that it created.
    ///
    /// # Errors
    ///
    /// Returns an error if the stack does not exist, is protected, or is no longer at
    /// `base_revision`.
    pub async fn abandon_stack(
        &self,
        request_id: &RequestId,
        stack: &StackName,
        base_revision: Option<u64>,
    ) -> Result<v1::ChangeReply, Error> {
        let request = v1::DeleteRequest {
            request_id: request_id.to_string(),
            namespace: stack.namespace.clone(),
            name: stack.name.clone(),
            base_revision,
            by: self.by.to_string(),
        };
        self.change(request_id, |channel| {
            let request = request.clone();
            async move { stacks_stub(channel).abandon(request).await }
        })
        .await
    }

    /// Exports a stack as JSON in Heat's export format. The call deadline does not apply.
    ///
    /// # Errors
    ///
    /// Returns an error if the stack does not exist or changes during the export.
    pub async fn export_stack(&self, stack: &StackName, read: Read) -> Result<Vec<u8>, Error> {
        let reference = stack.reference(read);
        self.read_unbounded(|channel| {
            let reference = reference.clone();
            async move {
                let mut parts = stacks_stub(channel).export(reference).await?.into_inner();
                let mut text = Vec::new();
                while let Some(part) = parts.message().await? {
                    text.extend_from_slice(&part.data);
                }
                Ok(text)
            }
        })
        .await
    }

    /// Saves the stack's current revision as a snapshot named `name`. The request id becomes the
    /// snapshot's id.
    ///
    /// # Errors
    ///
    /// Returns an error if the stack does not exist or has too many snapshots.
    pub async fn take_snapshot(
        &self,
        request_id: &RequestId,
        stack: &StackName,
        name: &str,
    ) -> Result<v1::ChangeReply, Error> {
        let request = self.snapshot_request(request_id, stack, name);
        self.change(request_id, |channel| {
            let request = request.clone();
            async move { stacks_stub(channel).take_snapshot(request).await }
        })
        .await
    }

    /// Lists a stack's snapshots, oldest first.
    ///
    /// # Errors
    ///
    /// Returns [`Error::NotFound`] if the stack does not exist.
    pub async fn snapshots(
        &self,
        stack: &StackName,
        read: Read,
    ) -> Result<Vec<v1::Snapshot>, Error> {
        let reference = stack.reference(read);
        let reply = self
            .read(|channel| {
                let reference = reference.clone();
                async move { stacks_stub(channel).snapshots(reference).await }
            })
            .await?;
        Ok(reply.snapshots)
    }

    /// Rolls a stack back to the revision saved in a snapshot. The call deadline does not apply.
    ///
    /// # Errors
    ///
    /// Returns [`Error::NotFound`] if the stack or snapshot does not exist.
    pub async fn restore_snapshot(
        &self,
        request_id: &RequestId,
        stack: &StackName,
        id: &str,
    ) -> Result<v1::ChangeReply, Error> {
        let request = self.snapshot_request(request_id, stack, id);
        let send = |channel| {
            let request = request.clone();
            async move { stacks_stub(channel).restore_snapshot(request).await }
        };
        let effect = SideEffect::Mutation(request_id);
        let response = self
            .caller
            .call(ResponseTimeout::Unbounded, effect, send)
            .await?;
        Ok(response.into_inner())
    }

    /// Deletes a snapshot.
    ///
    /// # Errors
    ///
    /// Returns [`Error::NotFound`] if the stack or snapshot does not exist.
    pub async fn delete_snapshot(
        &self,
        request_id: &RequestId,
        stack: &StackName,
        id: &str,
    ) -> Result<v1::ChangeReply, Error> {
        let request = self.snapshot_request(request_id, stack, id);
        self.change(request_id, |channel| {
            let request = request.clone();
            async move { stacks_stub(channel).delete_snapshot(request).await }
        })
        .await
    }

    /// Cancels the change in progress by pausing the stack. With `rollback`, instead restores the
    /// last revision at which all resources matched the template.
    ///
    /// # Errors
    ///
    /// Returns an error if the stack does not exist or has no revision to roll back to.
    pub async fn cancel(
        &self,
        request_id: &RequestId,
        stack: &StackName,
        rollback: bool,
    ) -> Result<v1::ChangeReply, Error> {
        let request = v1::CancelRequest {
            request_id: request_id.to_string(),
            namespace: stack.namespace.clone(),
            name: stack.name.clone(),
            rollback,
            by: self.by.to_string(),
            ..Default::default()
        };
        self.change(request_id, |channel| {
            let request = request.clone();
            async move { stacks_stub(channel).cancel(request).await }
        })
        .await
    }

    /// Rolls a stack back to `to_revision`, or by default to the last settled revision. The call
    /// deadline does not apply, because the diff may be large.
    ///
    /// # Errors
    ///
    /// Returns an error if the stack does not exist, the revision is no longer retained, or the
    /// stack is no longer at `base_revision`.
    pub async fn rollback(
        &self,
        request_id: &RequestId,
        stack: &StackName,
        to_revision: Option<u64>,
        base_revision: Option<u64>,
    ) -> Result<v1::ChangeReply, Error> {
        let request = v1::RollbackRequest {
            request_id: request_id.to_string(),
            namespace: stack.namespace.clone(),
            name: stack.name.clone(),
            to_revision,
            base_revision,
            by: self.by.to_string(),
        };
        let send = |channel| {
            let request = request.clone();
            async move { stacks_stub(channel).rollback(request).await }
        };
        let effect = SideEffect::Mutation(request_id);
        let response = self
            .caller
            .call(ResponseTimeout::Unbounded, effect, send)
            .await?;
        Ok(response.into_inner())
    }

    /// Checks every resource of a stack for drift now. The call deadline does not apply.
    ///
    /// # Errors
    ///
    /// Returns an error if the stack does not exist or the cluster is unavailable. Resources that
    /// cannot be read are listed in the reply instead.
    pub async fn check(
        &self,
        request_id: &RequestId,
        stack: &StackName,
    ) -> Result<v1::CheckReply, Error> {
        let request = self.verb_request(request_id, stack);
        let send = |channel| {
            let request = request.clone();
            async move { stacks_stub(channel).check(request).await }
        };
        let effect = SideEffect::Mutation(request_id);
        let response = self
            .caller
            .call(ResponseTimeout::Unbounded, effect, send)
            .await?;
        Ok(response.into_inner())
    }

    /// Checks every resource of a stack for drift, without recording or repairing the drift. The
    /// call deadline does not apply.
    ///
    /// # Errors
    ///
    /// Fails in the same cases as [`Client::check`].
    pub async fn detect_drift(&self, stack: &StackName) -> Result<v1::CheckReply, Error> {
        let request = self.verb_request(&RequestId::fresh(), stack);
        let send = |channel| {
            let request = request.clone();
            async move { stacks_stub(channel).detect_drift(request).await }
        };
        let call = self
            .caller
            .call(ResponseTimeout::Unbounded, SideEffect::None, send);
        Ok(call.await?.into_inner())
    }

    /// Returns a stack, including its outputs.
    ///
    /// # Errors
    ///
    /// Returns [`Error::NotFound`] if the stack does not exist.
    pub async fn show_stack(&self, stack: &StackName, read: Read) -> Result<v1::Stack, Error> {
        let reference = stack.reference(read);
        self.read(|channel| {
            let reference = reference.clone();
            async move { stacks_stub(channel).show(reference).await }
        })
        .await
    }

    /// Like [`Self::show_stack`], but the member may omit the outputs and parameters. Evaluating
    /// large outputs is most of the cost of showing a stack.
    ///
    /// # Errors
    ///
    /// Returns [`Error::NotFound`] if the stack does not exist.
    pub async fn stack_status(&self, stack: &StackName) -> Result<v1::Stack, Error> {
        self.read(|channel| {
            let mut request = Request::new(stack.reference(Read::default()));
            (request.metadata_mut()).insert(STATUS_ONLY, MetadataValue::from_static("1"));
            async move { stacks_stub(channel).show(request).await }
        })
        .await
    }

    /// Lists the stacks of a namespace, or of all namespaces if `None`, sorted by name. Outputs are
    /// omitted.
    pub fn list_stacks(&self, namespace: Option<&str>, local: bool) -> Pages<v1::Stack> {
        self.find_stacks(v1::ListStacksRequest {
            namespace: namespace.unwrap_or_default().to_owned(),
            all_namespaces: namespace.is_none(),
            local,
            ..Default::default()
        })
    }

    /// Lists the stacks that match the filters in `request`.
    pub fn find_stacks(&self, request: v1::ListStacksRequest) -> Pages<v1::Stack> {
        let client = self.clone();
        Pages::new(move |page_token| {
            let client = client.clone();
            let request = v1::ListStacksRequest {
                page_token,
                ..request.clone()
            };
            async move {
                let reply = client
                    .read(|channel| {
                        let request = request.clone();
                        async move { stacks_stub(channel).list(request).await }
                    })
                    .await?;
                Ok((reply.stacks, reply.next_page_token))
            }
        })
    }

    /// Returns a stack's stored template in normalized form. The call deadline does not apply.
    ///
    /// # Errors
    ///
    /// Returns [`Error::NotFound`] if the stack does not exist.
    pub async fn stack_template(&self, stack: &StackName, read: Read) -> Result<String, Error> {
        let reference = stack.reference(read);
        let bytes = self
            .read_unbounded(|channel| {
                let reference = reference.clone();
                async move {
                    let mut parts = stacks_stub(channel).template(reference).await?.into_inner();
                    let mut text = Vec::new();
                    while let Some(part) = parts.message().await? {
                        text.extend_from_slice(&part.data);
                    }
                    Ok(text)
                }
            })
            .await?;
        String::from_utf8(bytes).map_err(|_| {
            Error::Internal(crate::Refusal {
                code: tonic::Code::DataLoss,
                reason: "not_text".to_owned(),
                message: "the server returned a template that is not valid UTF-8".to_owned(),
                problems: Vec::new(),
                revision: 0,
            })
        })
    }

    /// Returns the named outputs of a stack, or all outputs if `names` is empty.
    ///
    /// # Errors
    ///
    /// Returns [`Error::NotFound`] if the stack or a named output does not exist.
    pub async fn outputs(
        &self,
        stack: &StackName,
        names: &[String],
        read: Read,
    ) -> Result<Vec<v1::Output>, Error> {
        let request = v1::OutputsRequest {
            stack: Some(stack.reference(read)),
            names: names.to_vec(),
        };
        let reply = self
            .read(|channel| {
                let request = request.clone();
                async move { stacks_stub(channel).outputs(request).await }
            })
            .await?;
        Ok(reply.outputs)
    }

    /// Returns a stack's dependency graph. The call deadline does not apply.
    ///
    /// # Errors
    ///
    /// Returns [`Error::NotFound`] if the stack does not exist.
    pub async fn graph(&self, stack: &StackName, read: Read) -> Result<Vec<v1::GraphNode>, Error> {
        let reference = stack.reference(read);
        self.read_unbounded(|channel| {
            let reference = reference.clone();
            async move {
                let mut parts = stacks_stub(channel).graph(reference).await?.into_inner();
                let mut nodes = Vec::new();
                while let Some(part) = parts.message().await? {
                    nodes.extend(part.nodes);
                }
                Ok(nodes)
            }
        })
        .await
    }

    /// Explains why a stack, or a single resource, is blocked.
    ///
    /// # Errors
    ///
    /// Returns [`Error::NotFound`] if the stack or resource does not exist.
    pub async fn explain(
        &self,
        stack: &StackName,
        resource: Option<&str>,
        read: Read,
    ) -> Result<v1::ExplainReply, Error> {
        let request = v1::ExplainRequest {
            stack: Some(stack.reference(read)),
            resource: resource.unwrap_or_default().to_owned(),
        };
        self.read(|channel| {
            let request = request.clone();
            async move { stacks_stub(channel).explain(request).await }
        })
        .await
    }

    /// Keeps a stack from starting further actions, if it is still working on `revision`. Running
    /// actions finish, and the next apply continues. The reply is `changed` if the stack was stopped.
    ///
    /// # Errors
    ///
    /// Returns an error if the stack does not exist.
    pub async fn stop_revision(
        &self,
        request_id: &RequestId,
        stack: &StackName,
        revision: u64,
    ) -> Result<v1::ChangeReply, Error> {
        let request = v1::CancelRequest {
            request_id: request_id.to_string(),
            namespace: stack.namespace.clone(),
            name: stack.name.clone(),
            by: self.by.to_string(),
            lets_finish: true,
            revision: Some(revision),
            ..Default::default()
        };
        self.change(request_id, |channel| {
            let request = request.clone();
            async move { stacks_stub(channel).cancel(request).await }
        })
        .await
    }

    /// Returns the resources that the revisions after `revision` have added, changed or removed, or
    /// `None` if the cluster cannot tell.
    ///
    /// # Errors
    ///
    /// Returns an error if the stack does not exist.
    pub async fn redefined_after(
        &self,
        stack: &StackName,
        revision: u64,
    ) -> Result<Option<Vec<v1::Redefinition>>, Error> {
        let request = v1::HistoryRequest {
            stack: Some(stack.reference(Read::default())),
            redefined_after: Some(revision),
            ..Default::default()
        };
        let reply = self.read(|channel| {
            let request = request.clone();
            async move { stacks_stub(channel).history(request).await }
        });
        Ok(reply.await?.redefined.map(|redefined| redefined.items))
    }

    /// Returns the retained revisions that `filter` selects by `resource` or `revision`, oldest first
    /// and with their plans.
    ///
    /// # Errors
    ///
    /// Returns [`Error::NotFound`] if the stack does not exist.
    pub async fn revision_plans(
        &self,
        stack: &StackName,
        read: Read,
        mut filter: v1::HistoryRequest,
    ) -> Result<Vec<v1::Revision>, Error> {
        filter.stack = Some(stack.reference(read));
        let mut revisions = Vec::new();
        loop {
            let reply = self.read(|channel| {
                let request = filter.clone();
                async move { stacks_stub(channel).history(request).await }
            });
            let reply = reply.await?;
            revisions.extend(reply.revisions);
            if reply.next_page_token.is_empty() {
                return Ok(revisions);
            }
            filter.page_token = reply.next_page_token;
        }
    }

    /// Lists a stack's retained revisions and their authors, oldest first.
    pub fn history(&self, stack: &StackName, read: Read) -> Pages<v1::Revision> {
        let client = self.clone();
        let reference = stack.reference(read);
        Pages::new(move |page_token| {
            let client = client.clone();
            let request = v1::HistoryRequest {
                stack: Some(reference.clone()),
                page_token,
                ..Default::default()
            };
            async move {
                let reply = client
                    .read(|channel| {
                        let request = request.clone();
                        async move { stacks_stub(channel).history(request).await }
                    })
                    .await?;
                Ok((reply.revisions, reply.next_page_token))
            }
        })
    }

    fn snapshot_request(
        &self,
        request_id: &RequestId,
        stack: &StackName,
        snapshot: &str,
    ) -> v1::SnapshotRequest {
        v1::SnapshotRequest {
            request_id: request_id.to_string(),
            namespace: stack.namespace.clone(),
            name: stack.name.clone(),
            snapshot: snapshot.to_owned(),
            by: self.by.to_string(),
            has_data: false,
        }
    }

    fn verb_request(&self, request_id: &RequestId, stack: &StackName) -> v1::StackVerbRequest {
        v1::StackVerbRequest {
            request_id: request_id.to_string(),
            namespace: stack.namespace.clone(),
            name: stack.name.clone(),
            by: self.by.to_string(),
        }
    }
}
