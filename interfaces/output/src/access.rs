//! Table and JSON output for tokens, revoked certificates and `whoami`.

use anneal_client::{NewToken, v1};
use serde::Serialize;

use super::table::block;
use super::text;

/// Column headers of the token table.
pub const TOKEN_COLUMNS: &[&str] = &["id", "name", "roles", "expires", "created by"];

/// Formats a token as a table row.
pub fn token_row(token: &v1::Token) -> Vec<String> {
    vec![
        token.id.clone(),
        token.name.clone(),
        grants(&token.grants),
        format_expiry(token.expires_ms),
        token.by.clone(),
    ]
}

/// Column headers of the revoked certificate table.
pub const REVOKED_COLUMNS: &[&str] = &["name", "revoked", "expires", "revoked by", "fingerprint"];

/// Formats a revoked certificate as a table row.
pub fn revoked_row(certificate: &v1::RevokedCertificate) -> Vec<String> {
    let end = match certificate.not_after_ms {
        0 => "unknown".to_owned(),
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

/// Formats grants as a list such as `operator/web, viewer`. A role without a namespace applies to
/// all namespaces.
pub fn grants(grants: &[v1::Grant]) -> String {
    let format_grant = |grant: &v1::Grant| match &grant.namespace {
        Some(namespace) => format!("{}/{namespace}", grant.role),
        None => grant.role.clone(),
    };
    let all: Vec<String> = grants.iter().map(format_grant).collect();
    all.join(", ")
}

fn format_expiry(expires_ms: u64) -> String {
    match expires_ms {
        0 => "never".to_owned(),
        end => text::time(end),
    }
}

/// Formats the caller's identity and roles.
pub fn whoami(reply: &v1::WhoAmIReply) -> String {
    let identity = match reply.known_by.as_str() {
        "user" if !reply.display_name.is_empty() => format!(
            "{} (local user {} on the member's machine)",
            reply.display_name, reply.name
        ),
        "user" => format!("local user {} on the member's machine", reply.name),
        "nothing" => "anonymous (this member does not authenticate callers)".to_owned(),
        by => format!("{by} {}", reply.name),
    };
    let mut lines = vec![("identity", identity), ("roles", grants(&reply.grants))];
    if !reply.id.is_empty() {
        lines.push(("id", reply.id.clone()));
    }
    if reply.expires_ms > 0 {
        lines.push(("expires", format_expiry(reply.expires_ms)));
    }
    block(&lines)
}

/// JSON representation of a role grant.
#[derive(Debug, Serialize)]
pub struct Grant {
    role: String,
    /// Null if the role applies to all namespaces and to the cluster itself.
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

fn convert_grants(grants: Vec<v1::Grant>) -> Vec<Grant> {
    grants.into_iter().map(Grant::from).collect()
}

fn time(time_ms: u64) -> Option<String> {
    (time_ms > 0).then(|| text::time(time_ms))
}

/// JSON representation of a token, without its secret.
#[derive(Debug, Serialize)]
pub struct Token {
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
            grants: convert_grants(token.grants),
            created: time(token.created_ms),
            expires: time(token.expires_ms),
            by: token.by,
        }
    }
}

/// JSON output for a newly created token, including its secret.
#[derive(Debug, Serialize)]
pub struct CreatedToken {
    id: String,
    token: String,
    name: String,
    grants: Vec<Grant>,
}

impl CreatedToken {
    pub fn new(token: &NewToken, name: &str, grants: Vec<v1::Grant>) -> Self {
        Self {
            id: token.id.clone(),
            token: token.text().to_owned(),
            name: name.to_owned(),
            grants: convert_grants(grants),
        }
    }
}

/// JSON output that confirms the revocation of a token or certificate.
#[derive(Debug, Serialize)]
pub struct Revocation {
    id: String,
    revoked: bool,
}

impl Revocation {
    pub fn new(id: &str) -> Self {
        Self {
            id: id.to_owned(),
            revoked: true,
        }
    }
}

/// JSON representation of the caller's identity and roles.
#[derive(Debug, Serialize)]
pub struct WhoAmI {
    known_by: String,
    name: String,
    id: String,
    grants: Vec<Grant>,
    member: bool,
    expires: Option<String>,
}

impl From<v1::WhoAmIReply> for WhoAmI {
    fn from(reply: v1::WhoAmIReply) -> Self {
        Self {
            known_by: reply.known_by,
            name: reply.name,
            id: reply.id,
            grants: convert_grants(reply.grants),
            member: reply.member,
            expires: time(reply.expires_ms),
        }
    }
}

/// JSON representation of a revoked certificate.
#[derive(Debug, Serialize)]
pub struct Revoked {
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
