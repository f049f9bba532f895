//! Client methods for the `Access` service: identity, tokens and certificate revocation.

use std::time::Duration;

use anneal_proto::v1::{self, access_client::AccessClient, sign_on_client::SignOnClient};

use crate::{
    call::ATTEMPT_TIMEOUT,
    client::{Client, MAX_RESPONSE_BYTES},
    endpoint::Connection,
    error::Error,
    name::RequestId,
    token::NewToken,
};

fn access_stub(connection: Connection) -> AccessClient<Connection> {
    AccessClient::new(connection).max_decoding_message_size(MAX_RESPONSE_BYTES)
}

impl Client {
    /// Returns the identity and roles that the cluster associates with this client.
    ///
    /// # Errors
    ///
    /// Returns [`Error::Refused`] if the client is not authenticated.
    pub async fn who_am_i(&self) -> Result<v1::WhoAmIReply, Error> {
        self.read(|connection| async move {
            access_stub(connection).who_am_i(v1::WhoAmIRequest {}).await
        })
        .await
    }

    /// Keeps long-running calls alive after the OIDC token was
    /// [replaced](crate::SharedToken::replace).
    ///
    /// A member closes a connection when the connection's token expires. This method prevents that
    /// by sending the new token to every endpoint. Failures are ignored, because the client retries
    /// its calls if a connection is closed.
    pub async fn renew_open_calls(&self) {
        let calls = self
            .caller
            .channels()
            .into_iter()
            .map(|connection| async move {
                let mut access = access_stub(connection);
                let _ =
                    tokio::time::timeout(ATTEMPT_TIMEOUT, access.who_am_i(v1::WhoAmIRequest {}))
                        .await;
            });
        futures_util::future::join_all(calls).await;
    }

    /// Lists the identity providers through which people can sign in. Needs no credentials.
    ///
    /// # Errors
    ///
    /// Returns an error if no member responds.
    pub async fn login_issuers(&self) -> Result<Vec<v1::LoginIssuer>, Error> {
        let reply = self.read(|connection| async move {
            SignOnClient::new(connection)
                .issuers(v1::ListIssuersRequest {})
                .await
        });
        Ok(reply.await?.issuers)
    }

    /// Requests a single-use code that signs a browser in with this client's identity. The reply
    /// also names the member that accepts the code.
    ///
    /// # Errors
    ///
    /// Returns [`Error::Refused`] if the client is not authenticated.
    pub async fn sign_in(&self) -> Result<v1::SignInReply, Error> {
        self.read(|connection| async move {
            access_stub(connection).sign_in(v1::SignInRequest {}).await
        })
        .await
    }

    /// Registers `token` with the given role grants. Without a `lifetime`, the token is valid until
    /// revoked.
    ///
    /// # Errors
    ///
    /// Returns [`Error::Refused`] if the grants exceed the namespaces that the caller administers.
    pub async fn create_token(
        &self,
        request_id: &RequestId,
        token: &NewToken,
        name: &str,
        grants: Vec<v1::Grant>,
        lifetime: Option<Duration>,
    ) -> Result<v1::ChangeReply, Error> {
        let lifetime = lifetime.map_or(0, |lifetime| {
            u64::try_from(lifetime.as_millis()).unwrap_or(u64::MAX)
        });
        let request = v1::CreateTokenRequest {
            request_id: request_id.to_string(),
            id: token.id.clone(),
            digest: token.digest().into(),
            name: name.to_owned(),
            grants,
            lifetime_ms: lifetime,
            by: self.by.to_string(),
        };
        self.change(request_id, |connection| {
            let request = request.clone();
            async move { access_stub(connection).create_token(request).await }
        })
        .await
    }

    /// Revokes the access token with the given id.
    ///
    /// # Errors
    ///
    /// Returns [`Error::NotFound`] if the token does not exist.
    pub async fn revoke_token(
        &self,
        request_id: &RequestId,
        id: &str,
    ) -> Result<v1::ChangeReply, Error> {
        let request = v1::RevokeTokenRequest {
            request_id: request_id.to_string(),
            id: id.to_owned(),
        };
        self.change(request_id, |connection| {
            let request = request.clone();
            async move { access_stub(connection).revoke_token(request).await }
        })
        .await
    }

    /// Revokes a client certificate. The `request_id` and `by` fields of `certificate` are filled
    /// in by this method.
    ///
    /// # Errors
    ///
    /// Returns [`Error::Refused`] unless the caller is an administrator of all namespaces.
    pub async fn revoke_certificate(
        &self,
        request_id: &RequestId,
        certificate: v1::RevokeCertificateRequest,
    ) -> Result<v1::ChangeReply, Error> {
        let request = v1::RevokeCertificateRequest {
            request_id: request_id.to_string(),
            by: self.by.to_string(),
            ..certificate
        };
        self.change(request_id, |connection| {
            let request = request.clone();
            async move { access_stub(connection).revoke_certificate(request).await }
        })
        .await
    }

    /// Lists the access tokens and revoked certificates that are visible to the caller.
    ///
    /// # Errors
    ///
    /// Returns [`Error::Unavailable`] if no member can serve the request.
    pub async fn access(&self, local: bool) -> Result<v1::ListAccessReply, Error> {
        self.read(|connection| async move {
            access_stub(connection)
                .list(v1::ListAccessRequest { local })
                .await
        })
        .await
    }
}
