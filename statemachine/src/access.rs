//! Who may do what: access tokens, and certificates that are no longer accepted. Knows nothing of who calls, or of how
//! a secret is checked.

use crate::digest::Digest;
use crate::id::Text;
use std::fmt;

/// What somebody may do. A later one may do all that an earlier one may.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Role {
    /// Read.
    Viewer,
    /// Also change stacks.
    Operator,
    /// Also change who may do what, and the cluster itself.
    Admin,
}

impl Role {
    /// Every role, the least first.
    pub const ALL: [Role; 3] = [Role::Viewer, Role::Operator, Role::Admin];

    /// The word that people write and listings show.
    pub fn word(self) -> &'static str {
        match self {
            Role::Viewer => "viewer",
            Role::Operator => "operator",
            Role::Admin => "admin",
        }
    }

    /// The role of this word.
    pub fn of(word: &str) -> Option<Role> {
        Role::ALL.into_iter().find(|role| role.word() == word)
    }
}

/// A role in one namespace, or in all and in the cluster itself.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Grant {
    /// What may be done.
    pub role: Role,
    /// Where; `None`: in all namespaces and in the cluster itself.
    pub namespace: Option<Text>,
}

impl fmt::Display for Grant {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.role.word())?;
        match &self.namespace {
            Some(namespace) => write!(f, "/{namespace}"),
            None => Ok(()),
        }
    }
}

/// An access token. Of its secret only a digest is kept.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Token {
    /// Names it; no secret.
    pub id: Text,
    /// The digest of its secret.
    pub secret: Digest,
    /// What it is for, in the words of whoever created it.
    pub name: Text,
    /// What its bearer may do.
    pub grants: Box<[Grant]>,
    /// Wall time of its creation. Milliseconds since 1970.
    pub created_ms: u64,
    /// It is accepted until this wall time; `None`: until it is revoked. Milliseconds since 1970.
    pub expires_ms: Option<u64>,
    /// Who created it.
    pub by: Option<Text>,
}

/// A certificate that is no longer accepted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Revoked {
    /// The digest of the certificate.
    pub fingerprint: Digest,
    /// Whom it names.
    pub name: Text,
    /// The wall time at which it ends by itself. Milliseconds since 1970.
    pub not_after_ms: u64,
    /// Wall time of its revocation. Milliseconds since 1970.
    pub revoked_ms: u64,
    /// Who revoked it.
    pub by: Option<Text>,
}

/// Starts the fingerprint of a revocation that covers all earlier certificates. The cutoff time
/// follows in big-endian order, so the latest cutoff sorts last. No real digest starts like this.
const CUTOFF_PREFIX: [u8; 24] = [0; 24];
/// How long a cutoff is stored, in milliseconds: 50 years, longer than any certificate is valid.
const CUTOFF_LIFETIME_MS: u64 = 50 * 365 * 24 * 60 * 60 * 1000;

impl Revoked {
    /// Revokes every certificate whose validity starts at or before `cutoff_ms` (since 1970).
    pub fn all_until(cutoff_ms: u64, name: Text, by: Option<Text>) -> Revoked {
        Revoked {
            fingerprint: cutoff_fingerprint(cutoff_ms),
            name,
            not_after_ms: cutoff_ms.saturating_add(CUTOFF_LIFETIME_MS),
            revoked_ms: 0,
            by,
        }
    }
}

/// The key under which a cutoff is stored among the revoked certificates.
pub(crate) fn cutoff_fingerprint(cutoff_ms: u64) -> Digest {
    let mut bytes = [0; 32];
    let (prefix, time) = bytes.split_at_mut(CUTOFF_PREFIX.len());
    prefix.copy_from_slice(&CUTOFF_PREFIX);
    time.copy_from_slice(&cutoff_ms.to_be_bytes());
    Digest(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn roles_are_ordered_and_have_words() {
        assert!(Role::Viewer < Role::Operator && Role::Operator < Role::Admin);
        assert!(Role::ALL.is_sorted());
        for role in Role::ALL {
            assert_eq!(Role::of(role.word()), Some(role));
        }
        assert_eq!(Role::of("Admin"), None);
    }

    #[test]
    fn a_grant_says_where_it_holds() {
        let role = Role::Operator;
        let everywhere = Grant {
            role,
            namespace: None,
        };
        let web = Grant {
            role,
            namespace: Some("web".into()),
        };
        assert_eq!(everywhere.to_string(), "operator");
        assert_eq!(web.to_string(), "operator/web");
    }
}
