//! Client methods for the `Namespaces` service.

use anneal_proto::v1::{self, namespaces_client::NamespacesClient};

use crate::{client::Client, error::Error, name::RequestId};

impl Client {
    /// Replaces the policy of a namespace. Ignores the `request_id` field of `request`.
    ///
    /// # Errors
    ///
    /// Returns an error if the policy is invalid, the expected version is outdated, or the caller
    /// does not administer the whole cluster.
    pub async fn set_policy(
        &self,
        request_id: &RequestId,
        request: v1::SetPolicyRequest,
    ) -> Result<v1::PolicyChangeReply, Error> {
        self.change(request_id, |connection| {
            let request = v1::SetPolicyRequest {
                request_id: request_id.to_string(),
                ..request.clone()
            };
            async move { NamespacesClient::new(connection).set_policy(request).await }
        })
        .await
    }

    /// Removes the policy of `namespace`, which lifts all restrictions.
    ///
    /// # Errors
    ///
    /// Returns [`Error::Refused`] if the caller does not administer the whole cluster.
    pub async fn unset_policy(
        &self,
        request_id: &RequestId,
        namespace: &str,
    ) -> Result<v1::PolicyChangeReply, Error> {
        self.change(request_id, |connection| {
            let request = v1::UnsetPolicyRequest {
                request_id: request_id.to_string(),
                namespace: namespace.to_owned(),
            };
            async move {
                NamespacesClient::new(connection)
                    .unset_policy(request)
                    .await
            }
        })
        .await
    }

    /// Stops the cluster from planning the stacks of the namespace `reader` with the outputs of
    /// `namespace`, until a user with a role in `namespace` applies those stacks again.
    ///
    /// # Errors
    ///
    /// Returns [`Error::Refused`] if the caller does not administer `namespace`.
    pub async fn end_reads(
        &self,
        request_id: &RequestId,
        namespace: &str,
        reader: &str,
    ) -> Result<v1::NamespaceInfo, Error> {
        self.change(request_id, |connection| {
            let request = v1::EndReadsRequest {
                request_id: request_id.to_string(),
                namespace: namespace.to_owned(),
                reader: reader.to_owned(),
            };
            async move { NamespacesClient::new(connection).end_reads(request).await }
        })
        .await
    }

    /// Returns the policy of `namespace`, and its numbers of stacks, resources and running actions.
    ///
    /// # Errors
    ///
    /// Returns [`Error::Refused`] if the caller has no role in the namespace.
    pub async fn get_namespace(&self, namespace: &str) -> Result<v1::NamespaceInfo, Error> {
        self.read(|connection| {
            let namespace = namespace.to_owned();
            let request = v1::GetNamespaceRequest { namespace };
            async move { NamespacesClient::new(connection).get(request).await }
        })
        .await
    }

    /// Lists the caller's namespaces that have a policy or a stack.
    ///
    /// # Errors
    ///
    /// Returns an error if the cluster is unavailable, or the caller has no role.
    pub async fn list_namespaces(&self) -> Result<Vec<v1::NamespaceInfo>, Error> {
        let reply = self.read(|connection| async move {
            let request = v1::ListNamespacesRequest {};
            NamespacesClient::new(connection).list(request).await
        });
        Ok(reply.await?.namespaces)
    }
}
