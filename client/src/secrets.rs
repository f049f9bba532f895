//! Client methods for the `Secrets` service.

use anneal_proto::v1::{self, secrets_client::SecretsClient};

use crate::{client::Client, error::Error, name::RequestId};

impl Client {
    /// Creates or rotates a secret of `namespace`.
    ///
    /// # Errors
    ///
    /// Returns an error if the name or value is invalid, the caller does not administer the
    /// namespace, or a member does not encrypt its data.
    pub async fn set_secret(
        &self,
        request_id: &RequestId,
        namespace: &str,
        name: &str,
        value: &str,
    ) -> Result<v1::ChangeReply, Error> {
        self.change(request_id, |connection| {
            let request = v1::SetSecretRequest {
                request_id: request_id.to_string(),
                namespace: namespace.to_owned(),
                name: name.to_owned(),
                value: value.to_owned(),
            };
            async move { SecretsClient::new(connection).set(request).await }
        })
        .await
    }

    /// Creates or rotates several secrets at once, so that no call sees only some of the new values.
    ///
    /// # Errors
    ///
    /// Fails like [`Self::set_secret`], and then changes no secret.
    pub async fn set_secrets(
        &self,
        request_id: &RequestId,
        namespace: &str,
        secrets: &[(String, String)],
    ) -> Result<v1::ChangeReply, Error> {
        self.change(request_id, |connection| {
            let secrets = secrets.iter().cloned();
            let secrets =
                secrets.map(|(name, value)| v1::set_secrets_request::Secret { name, value });
            let request = v1::SetSecretsRequest {
                request_id: request_id.to_string(),
                namespace: namespace.to_owned(),
                secrets: secrets.collect(),
            };
            async move { SecretsClient::new(connection).set_many(request).await }
        })
        .await
    }

    /// Deletes a secret of `namespace`. The reply's `changed` is false if the secret does not exist.
    ///
    /// # Errors
    ///
    /// Returns [`Error::Refused`] if the caller does not administer the namespace.
    pub async fn delete_secret(
        &self,
        request_id: &RequestId,
        namespace: &str,
        name: &str,
    ) -> Result<v1::ChangeReply, Error> {
        self.change(request_id, |connection| {
            let request = v1::DeleteSecretRequest {
                request_id: request_id.to_string(),
                namespace: namespace.to_owned(),
                name: name.to_owned(),
            };
            async move { SecretsClient::new(connection).delete(request).await }
        })
        .await
    }

    /// Lists the secrets of `namespace`, without their values.
    ///
    /// # Errors
    ///
    /// Returns [`Error::Refused`] if the caller has no role in the namespace.
    pub async fn list_secrets(&self, namespace: &str) -> Result<Vec<v1::SecretInfo>, Error> {
        let reply = self.read(|connection| {
            let namespace = namespace.to_owned();
            let request = v1::ListSecretsRequest { namespace };
            async move { SecretsClient::new(connection).list(request).await }
        });
        Ok(reply.await?.secrets)
    }
}
