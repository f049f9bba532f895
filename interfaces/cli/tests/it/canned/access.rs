//! Canned responses of the `Access` service.

use anneal_client::v1;
use anneal_client::v1::access_server::Access;
use tonic::{Code, Request, Response};

use super::messages::error_status;
use super::services::{Canned, RpcResult};

const TIMESTAMP_MS: u64 = 1_767_225_600_000;

fn grants() -> Vec<v1::Grant> {
    let grant = |role: &str, namespace: Option<&str>| v1::Grant {
        role: role.into(),
        namespace: namespace.map(Into::into),
    };
    vec![grant("operator", Some("web")), grant("viewer", None)]
}

fn changed_reply() -> RpcResult<v1::ChangeReply> {
    Ok(Response::new(v1::ChangeReply {
        changed: true,
        index: 42,
        ..Default::default()
    }))
}

#[tonic::async_trait]
impl Access for Canned {
    async fn who_am_i(&self, _: Request<v1::WhoAmIRequest>) -> RpcResult<v1::WhoAmIReply> {
        Ok(Response::new(v1::WhoAmIReply {
            known_by: "token".into(),
            name: "deploy".into(),
            id: "a1b2c3d4".into(),
            grants: grants(),
            member: false,
            display_name: "token deploy".into(),
            expires_ms: TIMESTAMP_MS,
        }))
    }

    async fn sign_in(&self, _: Request<v1::SignInRequest>) -> RpcResult<v1::SignInReply> {
        Ok(Response::new(v1::SignInReply {
            code: "Q7x".into(),
            address: "10.0.0.7:7400".into(),
            secure: true,
        }))
    }

    async fn create_token(&self, _: Request<v1::CreateTokenRequest>) -> RpcResult<v1::ChangeReply> {
        changed_reply()
    }

    async fn revoke_token(
        &self,
        request: Request<v1::RevokeTokenRequest>,
    ) -> RpcResult<v1::ChangeReply> {
        match request.into_inner().id.as_str() {
            "a1b2c3d4" => changed_reply(),
            id => {
                let text = format!("there is no token {id}");
                Err(error_status(Code::NotFound, "token_not_found", text))
            }
        }
    }

    async fn revoke_certificate(
        &self,
        _: Request<v1::RevokeCertificateRequest>,
    ) -> RpcResult<v1::ChangeReply> {
        changed_reply()
    }

    async fn list(&self, _: Request<v1::ListAccessRequest>) -> RpcResult<v1::ListAccessReply> {
        let token = v1::Token {
            id: "a1b2c3d4".into(),
            name: "deploy".into(),
            grants: grants(),
            created_ms: TIMESTAMP_MS,
            expires_ms: 0,
            by: "ann@desk".into(),
        };
        let certificate = v1::RevokedCertificate {
            fingerprint: "ab".repeat(32),
            name: "laptop".into(),
            revoked_ms: TIMESTAMP_MS,
            not_after_ms: 0,
            by: "ann@desk".into(),
        };
        Ok(Response::new(v1::ListAccessReply {
            tokens: vec![token],
            revoked: vec![certificate],
        }))
    }
}
