//! Describes a caller's credential for storage, and tells later whether its access has been
//! withdrawn. Expiry is no withdrawal, because the credentials of CI jobs last only minutes.

use anneal_proto::v1;
use anneal_statemachine::{
    StateMachine,
    access::{CERTIFICATE_BACKDATING_MS, Cutoff, EXPIRED_TOKEN_RETENTION_MS, Grant, Role},
    digest::Digest,
};
use anneal_telemetry::clock::now_ms;
use bytes::Bytes;

use super::{
    caller::{AuthMethod, Caller, parse_digest},
    oidc,
};

pub(super) fn describe(caller: &Caller) -> v1::StoredCredential {
    let mut credential = v1::StoredCredential {
        name: caller.name(),
        grants: caller.grants.iter().map(grant_to_proto).collect(),
        seen_ms: now_ms(),
        expires_ms: caller.expires_ms.unwrap_or_default(),
        ..Default::default()
    };
    match &caller.auth_method {
        AuthMethod::Token { id, .. } => credential.token_id.clone_from(id),
        AuthMethod::Certificate { tbs_digest, .. } => {
            let digest = parse_digest(tbs_digest).map(|it| Bytes::copy_from_slice(&it.0));
            credential.certificate = digest.unwrap_or_default();
        }
        AuthMethod::Oidc(user) => credential.oidc_claims.clone_from(&user.claims),
        AuthMethod::LocalUser(_) | AuthMethod::ExternalUser(_) | AuthMethod::Anonymous => {}
    }
    credential
}

pub(crate) fn grant_to_proto(grant: &Grant) -> v1::Grant {
    v1::Grant {
        role: grant.role.as_str().to_owned(),
        namespace: grant.namespace.as_deref().map(str::to_owned),
    }
}

/// Returns whether one of `grants` includes `role` in `namespace`.
pub(crate) fn includes_role(grants: &[v1::Grant], role: Role, namespace: &str) -> bool {
    grants.iter().any(|grant| {
        Role::from_name(&grant.role).is_some_and(|granted| granted >= role)
            && grant.namespace.as_ref().is_none_or(|it| it == namespace)
    })
}

/// Returns the roles that `credential` would get if it were presented now. Only those of an OIDC
/// token can change, through the rules in `config`.
pub(crate) fn current_grants(
    credential: &v1::StoredCredential,
    config: Option<&oidc::Config>,
) -> Vec<v1::Grant> {
    if credential.oidc_claims.is_empty() {
        return credential.grants.clone();
    }
    let roles = config.map(|config| config.roles_for(&credential.oidc_claims));
    let grants = roles.iter().flatten().flat_map(|it| oidc::parse_grant(it));
    grants.map(|grant| grant_to_proto(&grant)).collect()
}

/// Returns whether `state` proves that `credential` has been revoked. The proof disappears some time
/// after the credential has expired.
pub(crate) fn is_revoked(
    state: &StateMachine,
    credential: &v1::StoredCredential,
    now_ms: u64,
) -> bool {
    if let Ok(digest) = credential.certificate[..].try_into() {
        // The certificate was valid when it was seen, so only a later cutoff can cover it.
        // A cutoff is backdated like a certificate.
        let begins_ms = credential.seen_ms.saturating_sub(CERTIFICATE_BACKDATING_MS);
        return state.revoked(&Digest(digest)).is_some()
            || state.is_cut_off(Cutoff::All, begins_ms)
            || state.is_cut_off(Cutoff::Clients, begins_ms);
    }
    let may_be_purged = credential.expires_ms != 0
        && now_ms.saturating_sub(credential.expires_ms) > EXPIRED_TOKEN_RETENTION_MS;
    !credential.token_id.is_empty() && state.token(&credential.token_id).is_none() && !may_be_purged
}
