//! The identity of the user or workload that a verified OIDC token was issued to.

use std::fmt;

use crate::crypto::sha256;

/// Length limits for the user's name and the token's `sub` claim in a formatted `Identity`. The
/// formatted string is stored as the author of a change, and an author is limited to 255
/// characters.
const MAX_NAME_CHARACTERS: usize = 60;
const MAX_SUBJECT_CHARACTERS: usize = 100;
/// Length of the hash that is appended when a token's `sub` claim is truncated or sanitized for
/// display. Without the hash, two different subjects could look the same.
const DIGEST_CHARACTERS: usize = 16;

/// A user or workload whose token was verified. Displays as `NAME [ISSUER_NAME:SUBJECT]`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Identity {
    pub(crate) issuer_name: String,
    pub(crate) issuer_url: String,
    pub(crate) subject: String,
    pub(crate) name: Option<String>,
    /// The roles granted by all configured rules that match the token's claims, sorted and without
    /// duplicates.
    pub roles: Vec<String>,
    /// Expiry time of the token, in milliseconds since the Unix epoch.
    pub expires_ms: u64,
    /// The token's claims as JSON, for [`Config::roles_for`](crate::Config::roles_for).
    pub claims: String,
}

impl Identity {
    /// Returns the stable, unique identifier `ISSUER_URL#SUBJECT`. Issuer URLs contain no `#`.
    pub fn id(&self) -> String {
        format!("{}#{}", self.issuer_url, self.subject)
    }

    /// Returns whether this identity's token counts as a renewal of the token of `older`. The new
    /// token must have the same issuer and subject, grant at least the same roles, and expire
    /// later.
    pub fn renews(&self, older: &Self) -> bool {
        self.expires_ms > older.expires_ms
            && self.id() == older.id()
            && older.roles.iter().all(|role| self.roles.contains(role))
    }

    /// Returns the display name. Users can often choose this name freely, so use `id` instead to
    /// compare identities.
    pub fn name(&self) -> String {
        sanitize(
            self.name.as_ref().unwrap_or(&self.subject),
            MAX_NAME_CHARACTERS,
        )
    }
}

impl fmt::Display for Identity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.name.is_some() {
            write!(f, "{} ", self.name())?;
        }
        let subject = sanitize(&self.subject, MAX_SUBJECT_CHARACTERS);
        write!(f, "[{}:{subject}", self.issuer_name)?;
        if subject != self.subject {
            write!(f, "~{}", &sha256(&self.subject)[..DIGEST_CHARACTERS])?;
        }
        f.write_str("]")
    }
}

/// Truncates `text` to `limit` characters, and replaces invisible characters and brackets with `_`.
/// With brackets, a name could imitate the `[ISSUER_NAME:SUBJECT]` part of another identity.
fn sanitize(text: &str, limit: usize) -> String {
    let is_safe =
        |c: char| c.is_alphanumeric() || c == ' ' || (c.is_ascii_graphic() && !"[]()".contains(c));
    text.chars()
        .take(limit)
        .map(|c| if is_safe(c) { c } else { '_' })
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn identity(subject: &str, role: &str, expires_ms: u64) -> Identity {
        Identity {
            issuer_name: "corp".into(),
            issuer_url: "https://id.example.org".into(),
            subject: subject.into(),
            name: None,
            roles: vec![role.into()],
            expires_ms,
            claims: String::new(),
        }
    }

    #[test]
    fn renewal_requires_the_same_subject_and_roles() {
        let old = identity("u1", "operator", 2);
        assert!(identity("u1", "operator", 3).renews(&old));
        assert!(!identity("u1", "operator", 1).renews(&old));
        assert!(!identity("u1", "viewer", 3).renews(&old));
        assert!(!identity("u2", "operator", 3).renews(&old));
    }

    #[test]
    fn truncated_subjects_remain_distinct() {
        let [first, second] =
            [500, 501].map(|length| identity(&"a".repeat(length), "viewer", 0).to_string());
        assert!(first != second && first.len() < 150, "{first}");
    }
}
