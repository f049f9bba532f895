//! The `Access` service.

use std::sync::Arc;

use anneal_planner::submit::{Refused, author, namespace, request_id};
use anneal_proto::v1::{self, access_client::AccessClient, access_server::Access};
use anneal_statemachine::{
    access::{Grant, Revoked, Role, Token},
    command::CommandKind,
    digest::Digest,
};
use anneal_telemetry::clock::now_ms;
use tonic::{Request, Response, Status};

use super::{
    Api,
    forward::{Place, place},
    reads::begin,
    stacks::on_leader,
};
use crate::{
    access::{
        caller::{Caller, KnownBy, Proof},
        permit::{Permit, permitted, refused as not_allowed},
        token::check_id,
    },
    status::refused,
};

/// A token is made for a purpose, and not for a story.
const NAME_LIMIT: usize = 100;
/// When a certificate ends that nobody has seen: never, as far as it is remembered.
const NOT_KNOWN: u64 = u64::MAX;

fn wrong(text: String) -> Status {
    refused(Refused::Argument(text))
}

#[tonic::async_trait]
impl Access for Api {
    async fn who_am_i(
        &self,
        request: Request<v1::WhoAmIRequest>,
    ) -> Result<Response<v1::WhoAmIReply>, Status> {
        let caller = Permit::of(&request)?.caller;
        let (known_by, name, id) = match &caller.by {
            KnownBy::User(user) => ("user", user.to_string(), String::new()),
            KnownBy::Certificate {
                name, fingerprint, ..
            } => ("certificate", name.clone(), fingerprint.clone()),
            KnownBy::Token { name, id } => ("token", name.clone(), id.clone()),
            KnownBy::Visitor(visitor) => ("visitor", visitor.known.name.clone(), String::new()),
            KnownBy::Nothing => ("nothing", String::new(), String::new()),
        };
        Ok(Response::new(v1::WhoAmIReply {
            known_by: known_by.to_owned(),
            name,
            id,
            grants: caller.grants.iter().map(shown).collect(),
            member: caller.is_member,
            expires_ms: caller.expires_ms.unwrap_or_default(),
        }))
    }

    async fn sign_in(
        &self,
        request: Request<v1::SignInRequest>,
    ) -> Result<Response<v1::SignInReply>, Status> {
        let proof = request.extensions().get::<Arc<Proof>>().cloned();
        let proof = proof.ok_or_else(|| {
            not_allowed("a browser that is signed in can't sign in others: `anneal ui` does")
        })?;
        let who = Permit::of(&request)?.caller.name();
        Ok(Response::new(v1::SignInReply {
            secure: proof.is_secure(),
            code: self.sessions.invite(who, proof),
            address: self.address.to_string(),
        }))
    }

    async fn create_token(
        &self,
        request: Request<v1::CreateTokenRequest>,
    ) -> Result<Response<v1::ChangeReply>, Status> {
        let caller = Permit::of(&request)?.caller;
        let grants = request.get_ref().grants.iter().map(read_grant);
        let grants = grants.collect::<Result<Vec<_>, _>>()?;
        if grants.is_empty() {
            return Err(wrong(
                "a token without a role is good for nothing".to_owned(),
            ));
        }
        check_may_give(&caller, &grants)?;
        let message = on_leader!(self, request, AccessClient, create_token);
        let created_ms = now_ms();
        let expires_ms = match message.lifetime_ms {
            0 => None,
            lifetime => Some(created_ms.saturating_add(lifetime)),
        };
        check_id(&message.id).map_err(wrong)?;
        let token = Token {
            id: message.id.into(),
            secret: digest(&message.digest)?,
            name: purpose(&message.name)?.into(),
            grants: grants.into(),
            created_ms,
            expires_ms,
            by: author(&message.by).map_err(refused)?,
        };
        let request = request_id(&message.request_id).map_err(refused)?;
        self.commit(CommandKind::CreateToken { request, token })
            .await
    }

    async fn revoke_token(
        &self,
        request: Request<v1::RevokeTokenRequest>,
    ) -> Result<Response<v1::ChangeReply>, Status> {
        let caller = Permit::of(&request)?.caller;
        begin(&self.replica, false).await?;
        let id = request.get_ref().id.clone();
        // One that is not there is refused by whoever carries this out.
        let grants = self
            .replica
            .read(|state| Some(state.token(&id)?.grants.clone()));
        check_may_give(&caller, &grants.unwrap_or_default())?;
        let message = on_leader!(self, request, AccessClient, revoke_token);
        let request = request_id(&message.request_id).map_err(refused)?;
        let id = message.id.into();
        self.commit(CommandKind::RevokeToken { request, id }).await
    }

    async fn revoke_certificate(
        &self,
        request: Request<v1::RevokeCertificateRequest>,
    ) -> Result<Response<v1::ChangeReply>, Status> {
        let message = on_leader!(self, request, AccessClient, revoke_certificate);
        let certificate = Revoked {
            fingerprint: digest(&message.fingerprint)?,
            name: purpose(&message.name)?.into(),
            not_after_ms: match message.not_after_ms {
                0 => NOT_KNOWN,
                end => end,
            },
            revoked_ms: now_ms(),
            by: author(&message.by).map_err(refused)?,
        };
        let request = request_id(&message.request_id).map_err(refused)?;
        let revoke = CommandKind::RevokeCertificate {
            request,
            certificate,
        };
        self.commit(revoke).await
    }

    async fn list(
        &self,
        request: Request<v1::ListAccessRequest>,
    ) -> Result<Response<v1::ListAccessReply>, Status> {
        let caller = Permit::of(&request)?.caller;
        begin(&self.replica, permitted(request)?.local).await?;
        let reply = self.replica.read(|state| {
            let tokens = state
                .tokens()
                .filter(|token| may_give(&caller, &token.grants));
            let revoked = state
                .revoked_certificates()
                .filter(|_| caller.has(Role::Admin, None));
            v1::ListAccessReply {
                tokens: tokens.map(shown_token).collect(),
                revoked: revoked.map(shown_revoked).collect(),
            }
        });
        Ok(Response::new(reply))
    }
}

impl Api {
    async fn commit(&self, kind: CommandKind) -> Result<Response<v1::ChangeReply>, Status> {
        let committed = self.submitter.commit_accepted(kind).await;
        let committed = committed.map_err(refused)?;
        Ok(Response::new(v1::ChangeReply {
            changed: true,
            index: committed.index,
            ..Default::default()
        }))
    }
}

/// Nobody gives away, or takes, more than an administrator of the same namespaces may.
fn may_give(caller: &Caller, grants: &[Grant]) -> bool {
    let mut grants = grants.iter();
    grants.all(|grant| caller.has(Role::Admin, grant.namespace.as_deref()))
}

fn check_may_give(caller: &Caller, grants: &[Grant]) -> Result<(), Status> {
    if may_give(caller, grants) {
        return Ok(());
    }
    let name = caller.name();
    Err(not_allowed(&format!(
        "{name} may not do this: tokens are made and revoked by administrators, of the same namespaces or of all"
    )))
}

fn purpose(name: &str) -> Result<&str, Status> {
    let name = name.trim();
    let fits = (1..=NAME_LIMIT).contains(&name.chars().count());
    match fits && !name.contains(char::is_control) {
        true => Ok(name),
        false => Err(wrong(format!(
            "a name is one line of 1 to {NAME_LIMIT} characters, without control characters"
        ))),
    }
}

fn digest(given: &[u8]) -> Result<Digest, Status> {
    let given = given.try_into();
    given
        .map(Digest)
        .map_err(|_| wrong("a digest (SHA-256) has 32 bytes".to_owned()))
}

fn read_grant(grant: &v1::Grant) -> Result<Grant, Status> {
    let role = Role::of(&grant.role);
    let role = role.ok_or_else(|| {
        wrong(format!(
            "there is no role {}: expected viewer, operator or admin",
            grant.role
        ))
    })?;
    let named = grant.namespace.as_deref().map(namespace);
    let named = named.transpose().map_err(refused)?;
    Ok(Grant {
        role,
        namespace: named.map(Into::into),
    })
}

fn shown(grant: &Grant) -> v1::Grant {
    v1::Grant {
        role: grant.role.word().to_owned(),
        namespace: grant.namespace.as_ref().map(ToString::to_string),
    }
}

fn shown_token(token: &Token) -> v1::Token {
    v1::Token {
        id: token.id.to_string(),
        name: token.name.to_string(),
        grants: token.grants.iter().map(shown).collect(),
        created_ms: token.created_ms,
        expires_ms: token.expires_ms.unwrap_or_default(),
        by: token
            .by
            .as_ref()
            .map(ToString::to_string)
            .unwrap_or_default(),
    }
}

fn shown_revoked(certificate: &Revoked) -> v1::RevokedCertificate {
    v1::RevokedCertificate {
        fingerprint: certificate.fingerprint.to_string(),
        name: certificate.name.to_string(),
        revoked_ms: certificate.revoked_ms,
        not_after_ms: match certificate.not_after_ms {
            NOT_KNOWN => 0,
            end => end,
        },
        by: certificate
            .by
            .as_ref()
            .map(ToString::to_string)
            .unwrap_or_default(),
    }
}
