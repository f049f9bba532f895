//! Who may do what, as people and programs read it.

use anneal_client::{NewToken, v1};
use serde::Serialize;

use super::table::block;
use super::text;

/// The columns of a listing of tokens.
pub(crate) const TOKENS: &[&str] = &["id", "for", "roles", "ends", "made by"];

/// One row of it.
pub(crate) fn token_row(token: &v1::Token) -> Vec<String> {
    vec![
        token.id.clone(),
        token.name.clone(),
        grants(&token.grants),
        end(token.expires_ms),
        token.by.clone(),
    ]
}

/// The columns of a listing of certificates that were revoked.
pub(crate) const REVOKED: &[&str] = &["for", "revoked", "ends by itself", "by", "fingerprint"];

/// One row of it.
pub(crate) fn revoked_row(certificate: &v1::RevokedCertificate) -> Vec<String> {
    let end = match certificate.not_after_ms {
        0 => "not known".to_owned(),
        end => text::time(end),
    };
    vec![
        certificate.name.clone(),
        text::time(certificate.revoked_ms),
        end,
        certificate.by.clone(),
        certificate.fingerprint.clone(),
    ]
}

/// `operator/web, viewer`: the second in all namespaces.
pub(crate) fn grants(grants: &[v1::Grant]) -> String {
    let one = |grant: &v1::Grant| match &grant.namespace {
        Some(namespace) => format!("{}/{namespace}", grant.role),
        None => grant.role.clone(),
    };
    let all: Vec<String> = grants.iter().map(one).collect();
    all.join(", ")
}

fn end(expires_ms: u64) -> String {
    match expires_ms {
        0 => "never".to_owned(),
        end => text::time(end),
    }
}

/// As whom somebody is taken.
pub(crate) fn whoami(known: &v1::WhoAmIReply) -> String {
    let who = match known.known_by.as_str() {
        "user" => format!("the user with id {} of the member's machine", known.name),
        "nothing" => "anybody: this member does not ask who calls".to_owned(),
        by => format!("{by} {}", known.name),
    };
    let mut lines = vec![("known as", who), ("roles", grants(&known.grants))];
    if !known.id.is_empty() {
        lines.push(("id", known.id.clone()));
    }
    if known.expires_ms > 0 {
        lines.push(("ends", end(known.expires_ms)));
    }
    block(&lines)
}

/// A role.
#[derive(Debug, Serialize)]
pub(crate) struct Grant {
    role: String,
    /// Null: in all of them, and in the cluster itself.
    namespace: Option<String>,
}

impl From<v1::Grant> for Grant {
    fn from(grant: v1::Grant) -> Self {
        Self {
            role: grant.role,
            namespace: grant.namespace,
        }
    }
}

fn all(grants: Vec<v1::Grant>) -> Vec<Grant> {
    grants.into_iter().map(Grant::from).collect()
}

fn time(time_ms: u64) -> Option<String> {
    (time_ms > 0).then(|| text::time(time_ms))
}

/// A token in a listing.
#[derive(Debug, Serialize)]
pub(crate) struct Token {
    id: String,
    name: String,
    grants: Vec<Grant>,
    created: Option<String>,
    expires: Option<String>,
    by: String,
}

impl From<v1::Token> for Token {
    fn from(token: v1::Token) -> Self {
        Self {
            id: token.id,
            name: token.name,
            grants: all(token.grants),
            created: time(token.created_ms),
            expires: time(token.expires_ms),
            by: token.by,
        }
    }
}

/// A token that was made, with its secret.
#[derive(Debug, Serialize)]
pub(crate) struct Made {
    id: String,
    token: String,
    name: String,
    grants: Vec<Grant>,
}

impl Made {
    /// Of what was asked for.
    pub(crate) fn of(token: &NewToken, name: &str, grants: Vec<v1::Grant>) -> Self {
        Self {
            id: token.id.clone(),
            token: token.text().to_owned(),
            name: name.to_owned(),
            grants: all(grants),
        }
    }
}

/// One that is good for nothing any more.
#[derive(Debug, Serialize)]
pub(crate) struct Gone {
    id: String,
    revoked: bool,
}

impl Gone {
    /// With this id.
    pub(crate) fn of(id: &str) -> Self {
        Self {
            id: id.to_owned(),
            revoked: true,
        }
    }
}

/// As whom somebody is taken.
#[derive(Debug, Serialize)]
pub(crate) struct WhoAmI {
    known_by: String,
    name: String,
    id: String,
    grants: Vec<Grant>,
    member: bool,
    expires: Option<String>,
}

impl From<v1::WhoAmIReply> for WhoAmI {
    fn from(known: v1::WhoAmIReply) -> Self {
        Self {
            known_by: known.known_by,
            name: known.name,
            id: known.id,
            grants: all(known.grants),
            member: known.member,
            expires: time(known.expires_ms),
        }
    }
}

/// A certificate that was revoked.
#[derive(Debug, Serialize)]
pub(crate) struct Revoked {
    fingerprint: String,
    name: String,
    revoked: Option<String>,
    ends: Option<String>,
    by: String,
}

impl From<v1::RevokedCertificate> for Revoked {
    fn from(certificate: v1::RevokedCertificate) -> Self {
        Self {
            fingerprint: certificate.fingerprint,
            name: certificate.name,
            revoked: time(certificate.revoked_ms),
            ends: time(certificate.not_after_ms),
            by: certificate.by,
        }
    }
}
