//! Client methods for the `Signals` service.

use anneal_proto::v1::{self, signals_client::SignalsClient};

use crate::{
    client::{Client, MAX_RESPONSE_BYTES},
    endpoint::Connection,
    error::Error,
    name::{Read, RequestId, ResourceName},
};

fn signals_stub(channel: Connection) -> SignalsClient<Connection> {
    SignalsClient::new(channel).max_decoding_message_size(MAX_RESPONSE_BYTES)
}

impl Client {
    /// Sends a signal with a JSON object as payload to a resource. The signal replaces any earlier
    /// signal with the same `id`. If `id` is empty, the next sequence number is used.
    ///
    /// # Errors
    ///
    /// Returns an error if the resource does not exist or does not accept signals.
    pub async fn signal_resource(
        &self,
        request_id: &RequestId,
        resource: &ResourceName,
        id: &str,
        json: &str,
    ) -> Result<v1::ChangeReply, Error> {
        let request = v1::SignalRequest {
            request_id: request_id.to_string(),
            token: String::new(),
            namespace: resource.stack.namespace.clone(),
            stack: resource.stack.name.clone(),
            name: resource.name.clone(),
            id: id.to_owned(),
            json: json.to_owned(),
        };
        self.change(request_id, |channel| {
            let request = request.clone();
            async move { signals_stub(channel).send(request).await }
        })
        .await
    }

    /// Returns a resource's metadata, including the signals that it has received.
    ///
    /// # Errors
    ///
    /// Returns [`Error::NotFound`] if the stack or resource does not exist.
    pub async fn resource_metadata(
        &self,
        resource: &ResourceName,
        read: Read,
    ) -> Result<v1::MetadataReply, Error> {
        let request = v1::MetadataRequest {
            stack: Some(resource.stack.reference(read)),
            name: resource.name.clone(),
            token: String::new(),
        };
        self.read(|channel| {
            let request = request.clone();
            async move { signals_stub(channel).metadata(request).await }
        })
        .await
    }

    /// Clears a hook, such as `pre-update`, so that the waiting resource can proceed.
    ///
    /// # Errors
    ///
    /// Returns an error if the resource does not exist or is not waiting at this hook.
    pub async fn clear_hook(
        &self,
        request_id: &RequestId,
        resource: &ResourceName,
        hook: &str,
    ) -> Result<v1::ChangeReply, Error> {
        let request = v1::ClearHookRequest {
            request_id: request_id.to_string(),
            namespace: resource.stack.namespace.clone(),
            stack: resource.stack.name.clone(),
            name: resource.name.clone(),
            hook: hook.to_owned(),
        };
        self.change(request_id, |channel| {
            let request = request.clone();
            async move { signals_stub(channel).clear_hook(request).await }
        })
        .await
    }
}
