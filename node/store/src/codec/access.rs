//! Encoding of access tokens and revoked certificates, shared by commands and rows.

use anneal_proto::log::v1 as proto;
use anneal_statemachine::access::{Grant, Revocation, Role, Token};

use super::{DecodeError, parts};

pub(super) fn token(token: &Token) -> proto::AccessToken {
    proto::AccessToken {
        id: parts::text(&token.id),
        secret: parts::digest(&token.secret),
        name: parts::text(&token.name),
        grants: token.grants.iter().map(grant).collect(),
        created_ms: token.created_ms,
        expires_ms: token.expires_ms,
        by: parts::optional_text(&token.created_by),
        owner: parts::optional_text(&token.owner),
    }
}

pub(super) fn read_token(token: proto::AccessToken) -> Result<Token, DecodeError> {
    let grants = token.grants.into_iter().map(read_grant);
    Ok(Token {
        id: token.id.into(),
        secret: parts::read_digest(&token.secret)?,
        name: token.name.into(),
        grants: grants.collect::<Result<_, _>>()?,
        created_ms: token.created_ms,
        expires_ms: token.expires_ms,
        created_by: parts::read_optional_text(token.by),
        owner: parts::read_optional_text(token.owner),
    })
}

fn grant(grant: &Grant) -> proto::Grant {
    let role = match grant.role {
        Role::Viewer => proto::AccessRole::Viewer,
        Role::Planner => proto::AccessRole::Planner,
        Role::Operator => proto::AccessRole::Operator,
        Role::Admin => proto::AccessRole::Admin,
    };
    proto::Grant {
        role: role.into(),
        namespace: parts::optional_text(&grant.namespace),
    }
}

fn read_grant(grant: proto::Grant) -> Result<Grant, DecodeError> {
    let role = match parts::read_enum::<proto::AccessRole>(grant.role, "role")? {
        proto::AccessRole::Unspecified => {
            return Err(DecodeError::Missing(
                "the `role` field of an access grant is missing",
            ));
        }
        proto::AccessRole::Viewer => Role::Viewer,
        proto::AccessRole::Planner => Role::Planner,
        proto::AccessRole::Operator => Role::Operator,
        proto::AccessRole::Admin => Role::Admin,
    };
    Ok(Grant {
        role,
        namespace: parts::read_optional_text(grant.namespace),
    })
}

pub(super) fn revoked(certificate: &Revocation) -> proto::RevokedCertificate {
    proto::RevokedCertificate {
        fingerprint: parts::digest(&certificate.fingerprint),
        name: parts::text(&certificate.name),
        not_after_ms: certificate.not_after_ms,
        revoked_ms: certificate.revoked_ms,
        by: parts::optional_text(&certificate.revoked_by),
    }
}

pub(super) fn read_revoked(
    certificate: proto::RevokedCertificate,
) -> Result<Revocation, DecodeError> {
    Ok(Revocation {
        fingerprint: parts::read_digest(&certificate.fingerprint)?,
        name: certificate.name.into(),
        not_after_ms: certificate.not_after_ms,
        revoked_ms: certificate.revoked_ms,
        revoked_by: parts::read_optional_text(certificate.by),
    })
}
