//! The `Access` service: tokens, certificate revocation and web UI sign-in.

use std::sync::Arc;

use anneal_changes::submission::{SubmitError, author, namespace, request_id};
use anneal_proto::v1::{self, access_client::AccessClient, access_server::Access};
use anneal_statemachine::{
    access::{Grant, Revocation, Role, Token},
    command::CommandKind,
    digest::Digest,
};
use anneal_telemetry::clock::now_ms;
use tonic::{Request, Response, Status};

pub(super) use crate::access::stored_credential::grant_to_proto;

use super::{
    Api,
    forward::{CallRoute, on_leader, route_call},
    reads::begin_read,
};
use crate::{
    access::{
        caller::{AuthMethod, CallCredentials, Caller},
        identity::Identity,
        permit::{Permit, authorize, permission_denied as not_allowed},
        token::check_id,
    },
    status::to_status,
};

/// Maximum length of a token or certificate name, in characters.
const NAME_LIMIT: usize = 100;
/// Placeholder expiry time for a revoked certificate whose real expiry is unknown. With this value,
/// the revocation never expires.
const UNKNOWN_EXPIRY: u64 = u64::MAX;

fn invalid_argument(text: String) -> Status {
    to_status(SubmitError::Argument(text))
}

#[tonic::async_trait]
impl Access for Api {
    async fn who_am_i(
        &self,
        request: Request<v1::WhoAmIRequest>,
    ) -> Result<Response<v1::WhoAmIReply>, Status> {
        let caller = Permit::from_request(&request)?.caller;
        let (known_by, name, id) = match &caller.auth_method {
            AuthMethod::LocalUser(user) => ("user", user.to_string(), String::new()),
            AuthMethod::Certificate {
                name, fingerprint, ..
            } => ("certificate", name.clone(), fingerprint.clone()),
            AuthMethod::Token { name, id } => ("token", name.clone(), id.clone()),
            AuthMethod::ExternalUser(external_user) => (
                "visitor",
                external_user.identity.name.clone(),
                String::new(),
            ),
            AuthMethod::Oidc(user) => ("oidc", user.name(), user.id()),
            AuthMethod::Anonymous => ("nothing", String::new(), String::new()),
        };
        Ok(Response::new(v1::WhoAmIReply {
            known_by: known_by.to_owned(),
            name,
            id,
            grants: caller.grants.iter().map(grant_to_proto).collect(),
            member: caller.is_member,
            display_name: caller.name(),
            expires_ms: caller.expires_ms.unwrap_or_default(),
        }))
    }

    async fn sign_in(
        &self,
        request: Request<v1::SignInRequest>,
    ) -> Result<Response<v1::SignInReply>, Status> {
        let credentials = request.extensions().get::<Arc<CallCredentials>>().cloned();
        let credentials = credentials.ok_or_else(|| {
            not_allowed("a web UI session cannot sign in other browsers: run `anneal ui` instead")
        })?;
        let user = Permit::from_request(&request)?.caller.name();
        Ok(Response::new(v1::SignInReply {
            secure: credentials.is_secure(),
            code: self.sessions.issue_code(user, credentials),
            address: self.address.to_string(),
        }))
    }

    async fn create_token(
        &self,
        mut request: Request<v1::CreateTokenRequest>,
    ) -> Result<Response<v1::ChangeReply>, Status> {
        let caller = Permit::from_request(&request)?.caller;
        let grants = request.get_ref().grants.iter().map(parse_grant);
        let grants = grants.collect::<Result<Vec<_>, _>>()?;
        if grants.is_empty() {
            return Err(invalid_argument(
                "a token must grant at least one role".to_owned(),
            ));
        }
        check_may_grant(&caller, &grants)?;
        let creator = Identity::attach(&self.replica, &mut request)?;
        let message = on_leader!(self, request, AccessClient, create_token);
        let created_ms = now_ms();
        let expires_ms = match message.lifetime_ms {
            0 => None,
            lifetime => Some(created_ms.saturating_add(lifetime)),
        };
        check_id(&message.id).map_err(invalid_argument)?;
        let token = Token {
            id: message.id.into(),
            secret: parse_digest(&message.digest)?,
            name: validate_name(&message.name)?.into(),
            grants: grants.into(),
            created_ms,
            expires_ms,
            created_by: author(&message.by).map_err(to_status)?,
            owner: (!creator.is_cluster_admin).then(|| creator.key.into()),
        };
        let request = request_id(&message.request_id).map_err(to_status)?;
        self.commit(CommandKind::CreateToken { request, token })
            .await
    }

    async fn revoke_token(
        &self,
        request: Request<v1::RevokeTokenRequest>,
    ) -> Result<Response<v1::ChangeReply>, Status> {
        let caller = Permit::from_request(&request)?.caller;
        begin_read(&self.replica, false).await?;
        let id = request.get_ref().id.clone();
        // An unknown token is rejected later, by the state machine.
        let grants = self
            .replica
            .read(|state| Some(state.token(&id)?.grants.clone()));
        check_may_grant(&caller, &grants.unwrap_or_default())?;
        let message = on_leader!(self, request, AccessClient, revoke_token);
        let request = request_id(&message.request_id).map_err(to_status)?;
        let id = message.id.as_str().into();
        let reply = self
            .commit(CommandKind::RevokeToken { request, id })
            .await?;
        self.mark_revoked_reads(Some(&message.id)).await?;
        Ok(reply)
    }

    async fn revoke_certificate(
        &self,
        request: Request<v1::RevokeCertificateRequest>,
    ) -> Result<Response<v1::ChangeReply>, Status> {
        let message = on_leader!(self, request, AccessClient, revoke_certificate);
        let certificate = Revocation {
            fingerprint: parse_digest(&message.fingerprint)?,
            name: validate_name(&message.name)?.into(),
            not_after_ms: match message.not_after_ms {
                0 => UNKNOWN_EXPIRY,
                end => end,
            },
            revoked_ms: now_ms(),
            revoked_by: author(&message.by).map_err(to_status)?,
        };
        let request = request_id(&message.request_id).map_err(to_status)?;
        let revoke = CommandKind::RevokeCertificate {
            request,
            certificate,
        };
        let reply = self.commit(revoke).await?;
        self.mark_revoked_reads(None).await?;
        Ok(reply)
    }

    async fn list(
        &self,
        request: Request<v1::ListAccessRequest>,
    ) -> Result<Response<v1::ListAccessReply>, Status> {
        let caller = Permit::from_request(&request)?.caller;
        begin_read(&self.replica, authorize(request)?.local).await?;
        let reply = self.replica.read(|state| {
            let tokens = state
                .tokens()
                .filter(|token| may_grant(&caller, &token.grants));
            let revoked = state
                .revoked_certificates()
                .filter(|_| caller.has_role(Role::Admin, None));
            v1::ListAccessReply {
                tokens: tokens.map(token_to_proto).collect(),
                revoked: revoked.map(revocation_to_proto).collect(),
            }
        });
        Ok(Response::new(reply))
    }
}

impl Api {
    pub(super) async fn commit(
        &self,
        kind: CommandKind,
    ) -> Result<Response<v1::ChangeReply>, Status> {
        let committed = self.submitter.commit_accepted(kind).await;
        let committed = committed.map_err(to_status)?;
        Ok(Response::new(v1::ChangeReply {
            changed: true,
            index: committed.index,
            ..Default::default()
        }))
    }
}

/// Returns whether the caller is an administrator of every namespace in `grants`. Only such a
/// caller may create or revoke a token with these grants.
fn may_grant(caller: &Caller, grants: &[Grant]) -> bool {
    let mut grants = grants.iter();
    grants.all(|grant| caller.has_role(Role::Admin, grant.namespace.as_deref()))
}

fn check_may_grant(caller: &Caller, grants: &[Grant]) -> Result<(), Status> {
    if may_grant(caller, grants) {
        return Ok(());
    }
    let name = caller.name();
    Err(not_allowed(&format!(
        "permission denied for {name}: creating or revoking a token requires the admin role \
         in every namespace that the token covers"
    )))
}

fn validate_name(name: &str) -> Result<&str, Status> {
    let name = name.trim();
    let fits = (1..=NAME_LIMIT).contains(&name.chars().count());
    if fits && !name.contains(char::is_control) {
        Ok(name)
    } else {
        Err(invalid_argument(format!(
            "the name must be a single line of 1 to {NAME_LIMIT} characters without control \
             characters"
        )))
    }
}

fn parse_digest(given: &[u8]) -> Result<Digest, Status> {
    let given = given.try_into();
    given
        .map(Digest)
        .map_err(|_| invalid_argument("a SHA-256 digest must be 32 bytes long".to_owned()))
}

fn parse_grant(grant: &v1::Grant) -> Result<Grant, Status> {
    let role = Role::from_name(&grant.role);
    let role = role.ok_or_else(|| {
        invalid_argument(format!(
            "unknown role {}: expected viewer, planner, operator or admin",
            grant.role
        ))
    })?;
    let named = grant.namespace.as_deref().map(namespace);
    let named = named.transpose().map_err(to_status)?;
    Ok(Grant {
        role,
        namespace: named.map(Into::into),
    })
}

fn token_to_proto(token: &Token) -> v1::Token {
    v1::Token {
        id: token.id.to_string(),
        name: token.name.to_string(),
        grants: token.grants.iter().map(grant_to_proto).collect(),
        created_ms: token.created_ms,
        expires_ms: token.expires_ms.unwrap_or_default(),
        by: token
            .created_by
            .as_ref()
            .map(ToString::to_string)
            .unwrap_or_default(),
    }
}

fn revocation_to_proto(certificate: &Revocation) -> v1::RevokedCertificate {
    v1::RevokedCertificate {
        fingerprint: certificate.fingerprint.to_string(),
        name: certificate.name.to_string(),
        revoked_ms: certificate.revoked_ms,
        not_after_ms: match certificate.not_after_ms {
            UNKNOWN_EXPIRY => 0,
            end => end,
        },
        by: certificate
            .revoked_by
            .as_ref()
            .map(ToString::to_string)
            .unwrap_or_default(),
    }
}
