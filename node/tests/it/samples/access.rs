//! Sample commands and rows for access tokens, revoked certificates and limited authors.

use anneal_statemachine::{
    access::{Cutoff, Grant, Revocation, Role, Token},
    command::{Change, CommandKind, Difference, StackOptions},
    outcome::Rejection,
    row::{RowKey, RowValue},
};

use super::{commands::change, digest, request};

fn token() -> Token {
    let grant = |role, namespace: Option<&str>| Grant {
        role,
        namespace: namespace.map(Into::into),
    };
    Token {
        id: "k3x9".into(),
        secret: digest(10),
        name: "deploys".into(),
        grants: [
            grant(Role::Viewer, None),
            grant(Role::Operator, Some("web")),
            grant(Role::Admin, None),
        ]
        .into(),
        created_ms: 1_700_000_000_000,
        expires_ms: Some(1_800_000_000_000),
        created_by: Some("ann@desk".into()),
        owner: None,
    }
}

fn non_expiring_token() -> Token {
    Token {
        expires_ms: None,
        created_by: None,
        ..token()
    }
}

fn planner_token() -> Token {
    let (role, namespace) = (Role::Planner, None);
    Token {
        grants: [Grant { role, namespace }].into(),
        owner: Some("name:ann".into()),
        ..token()
    }
}

fn certificate() -> Revocation {
    Revocation {
        fingerprint: digest(11),
        name: "ben".into(),
        not_after_ms: 1_800_000_000_000,
        revoked_ms: 1_700_000_000_000,
        revoked_by: Some("ann@desk".into()),
    }
}

pub(crate) fn commands() -> Vec<(&'static str, CommandKind)> {
    let request = request();
    let create = |token| CommandKind::CreateToken { request, token };
    let cut_off = |cutoff: Cutoff| CommandKind::RevokeCertificate {
        request,
        certificate: cutoff.revocation(1_700_000_000_000, "earlier".into(), None),
    };
    let difference = Difference {
        options: Some(StackOptions {
            has_limited_author: true,
            ..StackOptions::default()
        }),
        ..Difference::default()
    };
    vec![
        ("cut_off_all_certificates", cut_off(Cutoff::All)),
        ("cut_off_client_certificates", cut_off(Cutoff::Clients)),
        (
            "create_by_limited_author",
            CommandKind::ChangeStack(change(Change::Create { difference })),
        ),
        ("create_token", create(token())),
        ("create_planner_token", create(planner_token())),
        ("create_token_that_lasts", create(non_expiring_token())),
        (
            "revoke_token",
            CommandKind::RevokeToken {
                request,
                id: "k3x9".into(),
            },
        ),
        (
            "revoke_certificate",
            CommandKind::RevokeCertificate {
                request,
                certificate: certificate(),
            },
        ),
    ]
}

pub(crate) fn rows() -> Vec<(&'static str, RowKey, RowValue)> {
    let row = |name, token: Token| {
        let key = RowKey::Token(token.id.clone());
        (name, key, RowValue::Token(token.into()))
    };
    vec![
        row("token", token()),
        row("token_that_lasts", non_expiring_token()),
        (
            "revoked_certificate",
            RowKey::RevokedCertificate(digest(11)),
            RowValue::RevokedCertificate(certificate().into()),
        ),
    ]
}

pub(crate) fn rejections() -> [(&'static str, Rejection); 3] {
    let id = || "k3x9".into();
    [
        ("rejected_token_exists", Rejection::TokenExists { id: id() }),
        (
            "rejected_token_not_found",
            Rejection::TokenNotFound { id: id() },
        ),
        (
            "rejected_too_many_tokens",
            Rejection::TooManyTokens { limit: 10_000 },
        ),
    ]
}
