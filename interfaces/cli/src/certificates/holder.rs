//! The holder of a certificate, a member or a client, and what the certificate says of that holder.

use rcgen::{ExtendedKeyUsagePurpose, SanType, string::Ia5String};

use super::host::Host;
use crate::exit::{Failure, Outcome};

/// The name under which the authority's own files lie.
pub(crate) const AUTHORITY: &str = "ca";

/// The identity of a member.
pub(crate) const MEMBER: &str = "anneal:member";

/// The roles that a client's certificate can give.
pub(crate) const ROLES: [&str; 3] = ["viewer", "operator", "admin"];

/// Longest common name that X.509 allows.
const NAME_LIMIT: usize = 64;

/// The member or client that gets a certificate.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Holder {
    /// The common name, and the name of the files.
    pub(crate) name: String,
    /// Under which names and addresses it is reached; none for a client.
    pub(crate) hosts: Vec<Host>,
    /// Its identities.
    pub(crate) uris: Vec<String>,
}

impl Holder {
    /// A member that is reached under these names, and under those that every machine has for itself.
    pub(crate) fn member(given: Vec<Host>) -> Outcome<Self> {
        let mut hosts: Vec<Host> = Vec::new();
        for host in given.into_iter().chain(Host::own()) {
            if !hosts.contains(&host) {
                hosts.push(host);
            }
        }
        let name = hosts.first().map(Host::to_string).unwrap_or_default();
        if name == AUTHORITY {
            return Err(Failure::Usage(format!(
                "{AUTHORITY}.crt and {AUTHORITY}.key are the authority's: give another name of this host first"
            )));
        }
        Ok(Self {
            name,
            hosts,
            uris: vec![MEMBER.into()],
        })
    }

    /// Somebody who calls members, with a role in these namespaces; in none that is named: everywhere.
    pub(crate) fn client(name: String, role: &str, namespaces: &[String]) -> Self {
        let uris = match namespaces {
            [] => vec![format!("anneal:{role}")],
            some => some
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

    /// Whether it is a member.
    pub(crate) fn is_member(&self) -> bool {
        !self.hosts.is_empty()
    }

    /// What the certificate may be used for. Members call each other, so they are clients too.
    pub(super) fn usages(&self) -> Vec<ExtendedKeyUsagePurpose> {
        let server = self
            .is_member()
            .then_some(ExtendedKeyUsagePurpose::ServerAuth);
        server
            .into_iter()
            .chain([ExtendedKeyUsagePurpose::ClientAuth])
            .collect()
    }

    /// The alternative names of the subject.
    pub(super) fn names(&self) -> Result<Vec<SanType>, rcgen::Error> {
        let text = |text: &str| Ia5String::try_from(text);
        let hosts = self.hosts.iter().map(|host| match host {
            Host::Name(name) => Ok(SanType::DnsName(text(name)?)),
            Host::Address(address) => Ok(SanType::IpAddress(*address)),
        });
        let uris = self.uris.iter().map(|uri| Ok(SanType::URI(text(uri)?)));
        hosts.chain(uris).collect()
    }
}

/// The name of a client, which is also that of its files.
pub(crate) fn client_name(text: &str) -> Result<String, String> {
    let begins = text.chars().next().is_some_and(char::is_alphanumeric);
    let goes_on = text
        .chars()
        .all(|c| c.is_alphanumeric() || matches!(c, '_' | '.' | '-' | '@'));
    if !begins || !goes_on || text.chars().count() > NAME_LIMIT {
        return Err(format!(
            "files are named after it: it begins with a letter or digit, goes on with letters, digits, `_`, `.`, `-` or \
             `@`, and has at most {NAME_LIMIT} characters"
        ));
    }
    if text == AUTHORITY {
        return Err(format!(
            "{AUTHORITY}.crt and {AUTHORITY}.key are the authority's"
        ));
    }
    Ok(text.to_owned())
}

/// The name of an authority: any text that fits on a line.
pub(crate) fn authority_name(text: &str) -> Result<String, String> {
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
    fn a_member_is_always_reached_on_its_own_machine() {
        let host = |text| Host::parse(text).expect(text);
        let member = Holder::member(vec![host("db"), host("::1"), host("db")]).expect("a member");
        let hosts: Vec<String> = member.hosts.iter().map(Host::to_string).collect();
        assert_eq!(hosts, ["db", "::1", "localhost", "127.0.0.1"]);
        assert_eq!(member.name, "db");
        assert!(Holder::member(vec![host("ca")]).is_err());
        assert!(Holder::member(vec![host("db"), host("ca")]).is_ok());
    }

    #[test]
    fn names_that_would_leave_the_directory_are_refused() {
        for name in ["alice", "ci-7", "alice@example.com", "Jürgen"] {
            assert_eq!(client_name(name).as_deref(), Ok(name));
        }
        let long = "a".repeat(65);
        for name in [
            "", ".", "..", "../alice", "/alice", "a/b", ".alice", "-a", "a\nb", "a b", "ca", &long,
        ] {
            assert!(client_name(name).is_err(), "{name}");
        }
    }
}
