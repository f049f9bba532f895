//! The subject of a certificate, which is a member or a client, and the names that identify it.

use anneal_output::exit::{Failure, Outcome};
use rcgen::{ExtendedKeyUsagePurpose, SanType, string::Ia5String};

use crate::certificates::host::Host;

/// File stem of the CA's certificate and key.
pub(crate) const CA_FILE_STEM: &str = "ca";

/// Identity URI that marks a member certificate.
pub(crate) const MEMBER_URI: &str = "anneal:member";

/// Roles that a client certificate can grant.
pub(crate) const ROLES: [&str; 4] = ["viewer", "planner", "operator", "admin"];

/// Maximum length of an X.509 common name.
const NAME_LIMIT: usize = 64;

/// The member or client to which a certificate is issued.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct CertificateSubject {
    /// Common name, also used as the file stem.
    pub name: String,
    /// Host names and IP addresses of a member. Empty for a client.
    pub hosts: Vec<Host>,
    /// Identity URIs, such as `anneal:member` or `anneal:viewer/shop`.
    pub uris: Vec<String>,
}

impl CertificateSubject {
    /// Creates the subject of a cluster member's certificate. The subject lists the given hosts,
    /// followed by the loopback name and addresses.
    pub(crate) fn member(given: Vec<Host>) -> Outcome<Self> {
        let mut hosts: Vec<Host> = Vec::new();
        for host in given.into_iter().chain(Host::loopback()) {
            if !hosts.contains(&host) {
                hosts.push(host);
            }
        }
        let name = hosts.first().map(Host::to_string).unwrap_or_default();
        if name == CA_FILE_STEM {
            return Err(Failure::Usage(format!(
                "{CA_FILE_STEM}.crt and {CA_FILE_STEM}.key are reserved for the CA; the files are \
                 named after the first HOST argument, so put a different host name first"
            )));
        }
        Ok(Self {
            name,
            hosts,
            uris: vec![MEMBER_URI.into()],
        })
    }

    /// Creates a client subject with `role` in each of `namespaces`, or cluster-wide if
    /// `namespaces` is empty.
    pub(crate) fn client(name: String, role: &str, namespaces: &[String]) -> Self {
        let uris = match namespaces {
            [] => vec![format!("anneal:{role}")],
            namespaces_given => namespaces_given
                .iter()
                .map(|namespace| format!("anneal:{role}/{namespace}"))
                .collect(),
        };
        Self {
            name,
            hosts: Vec::new(),
            uris,
        }
    }

    pub(crate) fn is_member(&self) -> bool {
        !self.hosts.is_empty()
    }

    /// Returns the extended key usages. Members connect to each other, so they need client
    /// authentication as well as server authentication.
    pub(super) fn usages(&self) -> Vec<ExtendedKeyUsagePurpose> {
        let server = self
            .is_member()
            .then_some(ExtendedKeyUsagePurpose::ServerAuth);
        server
            .into_iter()
            .chain([ExtendedKeyUsagePurpose::ClientAuth])
            .collect()
    }

    /// Returns the subject alternative names.
    pub(super) fn alt_names(&self) -> Result<Vec<SanType>, rcgen::Error> {
        let text = |text: &str| Ia5String::try_from(text);
        let hosts = self.hosts.iter().map(|host| match host {
            Host::Name(name) => Ok(SanType::DnsName(text(name)?)),
            Host::Address(address) => Ok(SanType::IpAddress(*address)),
        });
        let uris = self.uris.iter().map(|uri| Ok(SanType::URI(text(uri)?)));
        hosts.chain(uris).collect()
    }
}

/// Validates a client name, which is also used as a file name.
pub(crate) fn parse_client_name(text: &str) -> Result<String, String> {
    let has_valid_start = text.chars().next().is_some_and(char::is_alphanumeric);
    let has_valid_chars = text
        .chars()
        .all(|c| c.is_alphanumeric() || matches!(c, '_' | '.' | '-' | '@'));
    if !has_valid_start || !has_valid_chars || text.chars().count() > NAME_LIMIT {
        return Err(format!(
            "the name is used as a file name: it must start with a letter or digit, contain \
             only letters, digits, `_`, `.`, `-` and `@`, and be at most {NAME_LIMIT} \
             characters long"
        ));
    }
    if text == CA_FILE_STEM {
        return Err(format!(
            "{CA_FILE_STEM}.crt and {CA_FILE_STEM}.key are reserved for the CA"
        ));
    }
    Ok(text.to_owned())
}

/// Validates a CA name, which may be any single line of text within the length limit.
pub(crate) fn parse_ca_name(text: &str) -> Result<String, String> {
    let text = text.trim();
    if text.is_empty() || text.chars().count() > NAME_LIMIT || text.contains(char::is_control) {
        return Err(format!(
            "expected one line of at most {NAME_LIMIT} characters"
        ));
    }
    Ok(text.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn member_certificate_always_includes_loopback_hosts() {
        let host = |text| Host::parse(text).expect(text);
        let member = CertificateSubject::member(vec![host("db"), host("::1"), host("db")])
            .expect("a member");
        let hosts: Vec<String> = member.hosts.iter().map(Host::to_string).collect();
        assert_eq!(hosts, ["db", "::1", "localhost", "127.0.0.1"]);
        assert_eq!(member.name, "db");
        assert!(CertificateSubject::member(vec![host("ca")]).is_err());
        assert!(CertificateSubject::member(vec![host("db"), host("ca")]).is_ok());
    }

    #[test]
    fn unsafe_client_names_are_rejected() {
        for name in ["alice", "ci-7", "alice@example.com", "Jürgen"] {
            assert_eq!(parse_client_name(name).as_deref(), Ok(name));
        }
        let long = "a".repeat(65);
        for name in [
            "", ".", "..", "../alice", "/alice", "a/b", ".alice", "-a", "a\nb", "a b", "ca", &long,
        ] {
            assert!(parse_client_name(name).is_err(), "{name}");
        }
    }
}
