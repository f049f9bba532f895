//! Access control data: roles, access tokens and revoked certificates. Authenticating callers and
//! verifying secrets is outside this module.

use crate::digest::Digest;
use crate::id::Text;
use std::fmt;

/// A permission level. Each role includes the permissions of the roles listed before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Role {
    /// Read-only access.
    Viewer,
    /// Can also validate and plan changes, and request their review.
    Planner,
    /// Can also modify stacks.
    Operator,
    /// Can also manage access control and the cluster.
    Admin,
}

impl Role {
    /// All roles, from least to most privileged.
    pub const ALL: [Role; 4] = [Role::Viewer, Role::Planner, Role::Operator, Role::Admin];

    /// Returns the role's name, as entered by users and shown in listings.
    pub fn as_str(self) -> &'static str {
        match self {
            Role::Viewer => "viewer",
            Role::Planner => "planner",
            Role::Operator => "operator",
            Role::Admin => "admin",
        }
    }

    /// Parses a role name. Matching is case-sensitive.
    pub fn from_name(name: &str) -> Option<Role> {
        Role::ALL.into_iter().find(|role| role.as_str() == name)
    }
}

/// A role, granted either in a single namespace or cluster-wide.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Grant {
    pub role: Role,
    /// The namespace in which the role applies. `None` covers all namespaces and the cluster
    /// itself.
    pub namespace: Option<Text>,
}

impl fmt::Display for Grant {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.role.as_str())?;
        match &self.namespace {
            Some(namespace) => write!(f, "/{namespace}"),
            None => Ok(()),
        }
    }
}

/// How long an expired token stays listed, so that users can see why it is rejected. All replicas
/// must agree on this value.
pub const EXPIRED_TOKEN_RETENTION_MS: u64 = 30 * 24 * 60 * 60 * 1000;

/// An access token. Only a digest of the secret is stored.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Token {
    /// Public identifier of the token.
    pub id: Text,
    /// Digest of the token's secret.
    pub secret: Digest,
    /// Description provided by the token's creator.
    pub name: Text,
    /// Roles granted to the bearer.
    pub grants: Box<[Grant]>,
    /// Creation time, in milliseconds since the Unix epoch.
    pub created_ms: u64,
    /// Expiry time, in milliseconds since the Unix epoch. If `None`, the token is valid until
    /// revoked.
    pub expires_ms: Option<u64>,
    pub created_by: Option<Text>,
    /// The identity that owns the token. Plan reviews treat the token and its owner as the same
    /// person. If `None`, the token counts as a separate identity.
    pub owner: Option<Text>,
}

/// A record of a revoked certificate.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Revocation {
    /// Digest of the certificate.
    pub fingerprint: Digest,
    /// Name of the certificate's subject.
    pub name: Text,
    /// The certificate's expiry time, in milliseconds since the Unix epoch.
    pub not_after_ms: u64,
    /// Revocation time, in milliseconds since the Unix epoch.
    pub revoked_ms: u64,
    pub revoked_by: Option<Text>,
}

/// How far `anneal tls` backdates a new certificate to allow for clock skew, in milliseconds.
pub const CERTIFICATE_BACKDATING_MS: u64 = 5 * 60 * 1000;

/// How long a [`Cutoff`] is stored, in milliseconds: 50 years, longer than any certificate is valid.
const CUTOFF_LIFETIME_MS: u64 = 50 * 365 * 24 * 60 * 60 * 1000;

/// A revocation of the certificates that were issued up to a given time. **The discriminants are
/// persisted.**
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cutoff {
    All = 0,
    /// Spares the certificates of members.
    Clients = 1,
}

impl Cutoff {
    /// Creates the revocation of the certificates whose validity starts at or before `cutoff_ms`,
    /// in milliseconds since the Unix epoch.
    pub fn revocation(self, cutoff_ms: u64, name: Text, by: Option<Text>) -> Revocation {
        Revocation {
            fingerprint: self.fingerprint(cutoff_ms),
            name,
            not_after_ms: cutoff_ms.saturating_add(CUTOFF_LIFETIME_MS),
            revoked_ms: 0,
            revoked_by: by,
        }
    }

    /// Revocations are keyed by certificate fingerprint, so a cutoff uses a fake one: 23 zero bytes,
    /// which no real digest has, the kind, and the time. The time is big-endian, so the latest
    /// cutoff of each kind sorts last.
    pub fn fingerprint(self, cutoff_ms: u64) -> Digest {
        let mut bytes = [0; 32];
        bytes[23] = self as u8;
        bytes[24..].copy_from_slice(&cutoff_ms.to_be_bytes());
        Digest(bytes)
    }
}
