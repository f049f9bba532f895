//! Client methods for the `Webhooks` service.

use anneal_proto::v1::{self, webhooks_client::WebhooksClient};

use crate::{client::Client, error::Error, name::RequestId};

impl Client {
    /// Adds or replaces a webhook.
    ///
    /// # Errors
    ///
    /// Returns an error if the request is invalid, the name is taken, or the caller does not
    /// administer the whole cluster.
    pub async fn add_webhook(
        &self,
        request_id: &RequestId,
        mut request: v1::AddWebhookRequest,
    ) -> Result<v1::ChangeReply, Error> {
        request.request_id = request_id.to_string();
        self.change(request_id, |connection| {
            let request = request.clone();
            async move { WebhooksClient::new(connection).add(request).await }
        })
        .await
    }

    /// Removes a webhook and discards its undelivered notifications.
    ///
    /// # Errors
    ///
    /// Returns an error if the webhook does not exist, or the caller does not administer the whole
    /// cluster.
    pub async fn remove_webhook(
        &self,
        request_id: &RequestId,
        namespace: &str,
        name: &str,
    ) -> Result<v1::ChangeReply, Error> {
        self.change(request_id, |connection| {
            let request = v1::RemoveWebhookRequest {
                request_id: request_id.to_string(),
                namespace: namespace.to_owned(),
                name: name.to_owned(),
            };
            async move { WebhooksClient::new(connection).remove(request).await }
        })
        .await
    }

    /// Lists the webhooks of `namespace` with their delivery state.
    ///
    /// # Errors
    ///
    /// Returns [`Error::Refused`] if the caller has no role in the namespace.
    pub async fn list_webhooks(&self, namespace: &str) -> Result<Vec<v1::WebhookInfo>, Error> {
        let reply = self.read(|connection| {
            let namespace = namespace.to_owned();
            let request = v1::ListWebhooksRequest { namespace };
            async move { WebhooksClient::new(connection).list(request).await }
        });
        Ok(reply.await?.webhooks)
    }

    /// Sends a test notification. The reply reports whether the receiver accepted it.
    ///
    /// # Errors
    ///
    /// Returns an error if the webhook does not exist, or the caller does not administer the
    /// namespace.
    pub async fn test_webhook(
        &self,
        namespace: &str,
        name: &str,
    ) -> Result<v1::TestWebhookReply, Error> {
        let reply = self.read_unbounded(|connection| {
            let request = v1::TestWebhookRequest {
                namespace: namespace.to_owned(),
                name: name.to_owned(),
            };
            async move { WebhooksClient::new(connection).test(request).await }
        });
        Ok(reply.await?.into_inner())
    }
}
