//! Parses the roles that a certificate grants.
//!
//! Roles are encoded as URI subject alternative names: `anneal:member`, `anneal:operator` for all
//! namespaces, or `anneal:operator/web` for a single namespace.

use anneal_statemachine::access::{Grant, Role};

use super::certificate::Identity;

const SCHEME: &str = "anneal:";
const MEMBER: &str = "member";

/// The roles granted by a certificate.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct CertificateRoles {
    pub grants: Vec<Grant>,
    pub is_member: bool,
}

impl CertificateRoles {
    /// Parses the `anneal:` URIs of a certificate. URIs with other schemes are ignored.
    ///
    /// # Errors
    ///
    /// Returns an error if an `anneal:` URI is malformed. Guessing its meaning could grant more or
    /// less access than intended.
    pub fn parse(certificate: &Identity) -> Result<Self, String> {
        let mut roles = Self::default();
        for claim in certificate
            .uris
            .iter()
            .filter_map(|uri| uri.strip_prefix(SCHEME))
        {
            if claim == MEMBER {
                roles.is_member = true;
                continue;
            }
            let (role_name, namespace) = match claim.split_once('/') {
                Some((role_name, namespace)) => (role_name, Some(namespace)),
                None => (claim, None),
            };
            let role = Role::from_name(role_name).filter(|_| namespace != Some(""));
            let role = role.ok_or_else(|| {
                format!(
                    "the certificate of {} contains the invalid role {SCHEME}{claim}: expected \
                     `{SCHEME}ROLE[/NAMESPACE]`, where ROLE is viewer, planner, operator or \
                     admin",
                    certificate.name()
                )
            })?;
            roles.grants.push(Grant {
                role,
                namespace: namespace.map(Into::into),
            });
        }
        // Members both accept and open connections, so a member certificate must be valid for
        // server and client authentication.
        if roles.is_member && !(certificate.for_servers && certificate.for_clients) {
            return Err(format!(
                "the certificate of {} has the member role, but is not valid for both server \
                 and client authentication",
                certificate.name()
            ));
        }
        Ok(roles)
    }
}
