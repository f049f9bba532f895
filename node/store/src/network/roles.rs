//! What a certificate lets its holder do. That stands in it, as URIs: `anneal:member`; `anneal:operator` in all namespaces;
//! `anneal:operator/web` in one.

use anneal_statemachine::access::{Grant, Role};

use super::certificate::Identity;

const SCHEME: &str = "anneal:";
const MEMBER: &str = "member";

/// The roles of one certificate.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Roles {
    pub grants: Vec<Grant>,
    pub is_member: bool,
}

impl Roles {
    /// What its URIs say; nothing if none is of ours.
    ///
    /// # Errors
    /// One of ours can't be understood: less or more than was meant must not follow from that.
    pub fn of(certificate: &Identity) -> Result<Self, String> {
        let mut roles = Self::default();
        for said in certificate
            .uris
            .iter()
            .filter_map(|uri| uri.strip_prefix(SCHEME))
        {
            if said == MEMBER {
                roles.is_member = true;
                continue;
            }
            let (word, namespace) = match said.split_once('/') {
                Some((word, namespace)) => (word, Some(namespace)),
                None => (said, None),
            };
            let role = Role::of(word).filter(|_| namespace != Some(""));
            let role = role.ok_or_else(|| {
                format!(
                    "the certificate of {} says {SCHEME}{said}, which is no role: expected {SCHEME}viewer, operator or admin, \
                     and /NAMESPACE after it for one namespace",
                    certificate.name()
                )
            })?;
            roles.grants.push(Grant {
                role,
                namespace: namespace.map(Into::into),
            });
        }
        // A member calls other members, and whoever has the certificate of one that only serves is none.
        if roles.is_member && !(certificate.for_servers && certificate.for_clients) {
            return Err(format!(
                "the certificate of {} says that it is a member's, and is not for servers and clients",
                certificate.name()
            ));
        }
        Ok(roles)
    }
}
