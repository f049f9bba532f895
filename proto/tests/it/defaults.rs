//! Checks the default bodies that `build.rs` gives to the new methods of released services.

use std::task::{Context, Poll, Waker};

use anneal_proto::v1::{self, secrets_server::Secrets};
use tonic::{Code, Request, Response, Result};

/// Implements only the methods of release 0.2.0.
struct ReleasedServer;

#[tonic::async_trait]
impl Secrets for ReleasedServer {
    async fn set(&self, _: Request<v1::SetSecretRequest>) -> Result<Response<v1::ChangeReply>> {
        Ok(Response::new(v1::ChangeReply::default()))
    }

    async fn delete(
        &self,
        _: Request<v1::DeleteSecretRequest>,
    ) -> Result<Response<v1::ChangeReply>> {
        Ok(Response::new(v1::ChangeReply::default()))
    }

    async fn list(
        &self,
        _: Request<v1::ListSecretsRequest>,
    ) -> Result<Response<v1::ListSecretsReply>> {
        Ok(Response::new(v1::ListSecretsReply::default()))
    }
}

#[test]
fn released_server_answers_a_new_method_with_unimplemented() {
    let mut call = ReleasedServer.set_many(Request::new(v1::SetSecretsRequest::default()));
    let reply = call.as_mut().poll(&mut Context::from_waker(Waker::noop()));
    let code = reply.map(|reply| reply.err().map(|status| status.code()));
    assert_eq!(code, Poll::Ready(Some(Code::Unimplemented)));
}
