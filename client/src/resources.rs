//! Client methods for the `Resources` service.

use anneal_proto::v1::{self, resolve_request::Verdict, resources_client::ResourcesClient};

use crate::{
    client::{Client, MAX_RESPONSE_BYTES},
    endpoint::Connection,
    error::Error,
    name::{Read, RequestId, ResourceName, StackName},
    pages::Pages,
};

fn resources_stub(channel: Connection) -> ResourcesClient<Connection> {
    ResourcesClient::new(channel).max_decoding_message_size(MAX_RESPONSE_BYTES)
}

fn import_request(
    request_id: String,
    resource: &ResourceName,
    physical_id: &str,
) -> v1::ImportRequest {
    v1::ImportRequest {
        request_id,
        namespace: resource.stack.namespace.clone(),
        stack: resource.stack.name.clone(),
        name: resource.name.clone(),
        physical_id: physical_id.to_owned(),
    }
}

impl Client {
    /// Lists a stack's resources, sorted by name. `brief` omits attributes and dependency edges.
    pub fn list_resources(
        &self,
        stack: &StackName,
        read: Read,
        brief: bool,
    ) -> Pages<v1::Resource> {
        let client = self.clone();
        let reference = stack.reference(read);
        Pages::new(move |page_token| {
            let client = client.clone();
            let request = v1::ListResourcesRequest {
                stack: Some(reference.clone()),
                page_token,
                page_size: 0,
                brief,
                ..Default::default()
            };
            async move {
                let reply = client
                    .read(|channel| {
                        let request = request.clone();
                        async move { resources_stub(channel).list(request).await }
                    })
                    .await?;
                Ok((reply.resources, reply.next_page_token))
            }
        })
    }

    /// Returns the full details of a resource.
    ///
    /// # Errors
    ///
    /// Returns [`Error::NotFound`] if the stack or resource does not exist.
    pub async fn show_resource(
        &self,
        resource: &ResourceName,
        read: Read,
    ) -> Result<v1::Resource, Error> {
        let request = v1::ResourceRef {
            stack: Some(resource.stack.reference(read)),
            name: resource.name.clone(),
            ..Default::default()
        };
        self.read(|channel| {
            let request = request.clone();
            async move { resources_stub(channel).show(request).await }
        })
        .await
    }

    /// Returns the applied properties of a resource, or null if the resource has no object.
    #[doc(hidden)]
    pub async fn applied_properties(
        &self,
        stack: &StackName,
        name: &str,
    ) -> Result<serde_json::Value, Error> {
        let request = v1::ResourceRef {
            stack: Some(stack.reference(Read::default())),
            name: name.to_owned(),
            properties: true,
            ..Default::default()
        };
        let resource = self.read(|channel| {
            let request = request.clone();
            async move { resources_stub(channel).show(request).await }
        });
        Ok(serde_json::from_str(&resource.await?.properties_json).unwrap_or_default())
    }

    /// Restarts a resource's process with unchanged settings, and waits until the process is
    /// healthy.
    ///
    /// # Errors
    ///
    /// Returns an error if the resource does not exist, has no process, or does not become healthy
    /// again.
    pub async fn restart_resource(&self, resource: &ResourceName) -> Result<(), Error> {
        let request = v1::ResourceRef {
            stack: Some(resource.stack.reference(Read::default())),
            name: resource.name.clone(),
            ..Default::default()
        };
        let send = |channel| {
            let request = request.clone();
            async move { resources_stub(channel).restart(request).await }
        };
        self.read_unbounded(send).await.map(drop)
    }

    /// Clears a resource's failure and retries its action immediately.
    ///
    /// # Errors
    ///
    /// Returns an error if the resource does not exist or has no failed action to retry.
    pub async fn retry_resource(
        &self,
        request_id: &RequestId,
        resource: &ResourceName,
    ) -> Result<v1::ChangeReply, Error> {
        let request = v1::ResourceVerbRequest {
            request_id: request_id.to_string(),
            namespace: resource.stack.namespace.clone(),
            stack: resource.stack.name.clone(),
            name: resource.name.clone(),
        };
        self.change(request_id, |channel| {
            let request = request.clone();
            async move { resources_stub(channel).retry(request).await }
        })
        .await
    }

    /// Marks a resource as unhealthy so that its object is replaced, or removes that mark.
    ///
    /// # Errors
    ///
    /// Returns an error if the resource does not exist, is protected, has no object, or has an
    /// action in flight.
    pub async fn mark_resource(
        &self,
        request_id: &RequestId,
        resource: &ResourceName,
        unhealthy: bool,
        reason: &str,
    ) -> Result<v1::ChangeReply, Error> {
        let request = v1::MarkHealthRequest {
            request_id: request_id.to_string(),
            namespace: resource.stack.namespace.clone(),
            stack: resource.stack.name.clone(),
            name: resource.name.clone(),
            unhealthy,
            reason: reason.to_owned(),
            with_next_change: false,
        };
        self.change(request_id, |channel| {
            let request = request.clone();
            async move { resources_stub(channel).mark_health(request).await }
        })
        .await
    }

    /// Imports an existing object into a resource.
    ///
    /// # Errors
    ///
    /// Returns an error if the resource does not exist or already has an object.
    pub async fn import_resource(
        &self,
        request_id: &RequestId,
        resource: &ResourceName,
        physical_id: &str,
    ) -> Result<v1::ChangeReply, Error> {
        let request = import_request(request_id.to_string(), resource, physical_id);
        self.change(request_id, |channel| {
            let request = request.clone();
            async move { resources_stub(channel).import(request).await }
        })
        .await
    }

    /// Returns the changes that would be applied to an existing object after importing it. Has no
    /// side effects.
    ///
    /// # Errors
    ///
    /// Returns [`Error::NotFound`] if the stack or resource does not exist.
    pub async fn preview_import(
        &self,
        resource: &ResourceName,
        physical_id: &str,
    ) -> Result<v1::CheckReply, Error> {
        let request = import_request(String::new(), resource, physical_id);
        self.read_unbounded(|channel| {
            let request = request.clone();
            async move { resources_stub(channel).preview_import(request).await }
        })
        .await
        .map(tonic::Response::into_inner)
    }

    /// Searches the resources of the stacks that the caller may view.
    ///
    /// # Errors
    ///
    /// Returns an error if the request is invalid, or no member is reachable.
    pub async fn find_resources(
        &self,
        request: &v1::FindResourcesRequest,
    ) -> Result<v1::FindResourcesReply, Error> {
        self.read(|channel| {
            let request = request.clone();
            async move { resources_stub(channel).find(request).await }
        })
        .await
    }

    /// Checks an id before it is given to [`Self::resolve`]. Waits for the provider, however slow.
    ///
    /// # Errors
    ///
    /// Returns [`Error::NotFound`] if the stack, resource or instance does not exist.
    pub async fn check_id(&self, request: &v1::CheckIdRequest) -> Result<v1::CheckIdReply, Error> {
        if request.credentials.is_some() {
            self.require_private_connection()?;
        }
        self.read_unbounded(|channel| {
            let request = request.clone();
            async move { resources_stub(channel).check_id(request).await }
        })
        .await
        .map(tonic::Response::into_inner)
    }

    /// Returns the latest output of a resource's commands or process.
    ///
    /// To fetch only new output, pass the `end` of a previous reply as `after`. With `whole_lines`,
    /// an incomplete last line is held back until the next call.
    ///
    /// # Errors
    ///
    /// Returns an error if the resource does not exist or has no retained output.
    pub async fn resource_logs(
        &self,
        resource: &ResourceName,
        read: Read,
        after: &str,
        whole_lines: bool,
    ) -> Result<v1::LogsReply, Error> {
        let request = v1::LogsRequest {
            stack: Some(resource.stack.reference(read)),
            name: resource.name.clone(),
            after: after.to_owned(),
            max_bytes: 0,
            whole_lines,
        };
        self.read(|channel| {
            let request = request.clone();
            async move { resources_stub(channel).logs(request).await }
        })
        .await
    }

    /// Tells the cluster whether a resource's real object exists, when the provider cannot find
    /// out. The resource is on hold until this call.
    ///
    /// `verdict` states either that the object is absent, or that it exists with a given physical
    /// id. `instance` selects an instance of the resource, and 0 selects the current instance.
    ///
    /// # Errors
    ///
    /// Returns an error if the resource does not exist or the instance is not on hold.
    pub async fn resolve_resource(
        &self,
        request_id: &RequestId,
        resource: &ResourceName,
        instance: u64,
        verdict: Verdict,
    ) -> Result<v1::ChangeReply, Error> {
        let answer = v1::ResolveRequest {
            verdict: Some(verdict),
            instance,
            ..v1::ResolveRequest::default()
        };
        self.resolve(request_id, resource, answer).await
    }

    /// Like [`Self::resolve_resource`], for an object that exists but may be unfinished. The next
    /// plan replaces the object.
    ///
    /// # Errors
    ///
    /// Returns the same errors as [`Self::resolve_resource`].
    pub async fn resolve_resource_as_tainted(
        &self,
        request_id: &RequestId,
        resource: &ResourceName,
        instance: u64,
        physical_id: &str,
    ) -> Result<v1::ChangeReply, Error> {
        let answer = v1::ResolveRequest {
            tainted: Some(physical_id.to_owned()),
            instance,
            ..v1::ResolveRequest::default()
        };
        self.resolve(request_id, resource, answer).await
    }

    /// Like [`Self::resolve_resource`], with any `answer`. The other arguments replace the request
    /// id and the names in `answer`.
    ///
    /// # Errors
    ///
    /// Returns an error if the resource does not exist or the instance is not on hold.
    pub async fn resolve(
        &self,
        request_id: &RequestId,
        resource: &ResourceName,
        answer: v1::ResolveRequest,
    ) -> Result<v1::ChangeReply, Error> {
        let request = v1::ResolveRequest {
            request_id: request_id.to_string(),
            namespace: resource.stack.namespace.clone(),
            stack: resource.stack.name.clone(),
            name: resource.name.clone(),
            ..answer
        };
        self.change(request_id, |channel| {
            let request = request.clone();
            async move { resources_stub(channel).resolve(request).await }
        })
        .await
    }
}
