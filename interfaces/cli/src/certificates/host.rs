//! Host names and IP addresses for member certificates.

use std::fmt;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};

use rustls::pki_types::DnsName;

/// A host name or an IP address, without a port.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Host {
    /// A name that resolves through DNS or `/etc/hosts`.
    Name(String),
    Address(IpAddr),
}

impl Host {
    /// Parses a host name or IP address. Brackets around an IPv6 address are optional.
    pub(crate) fn parse(text: &str) -> Result<Self, String> {
        let text = text.trim();
        if let Some(host) = without_port(text) {
            return Err(format!(
                "a certificate is valid for all ports; omit the port and use {host}"
            ));
        }
        let bare = text
            .strip_prefix('[')
            .and_then(|text| text.strip_suffix(']'));
        let address = match bare {
            Some(bare) => bare.parse::<Ipv6Addr>().ok().map(IpAddr::from),
            None => text.parse().ok(),
        };
        if let Some(address) = address {
            return if address.is_unspecified() {
                Err(
                    "a wildcard address is not reachable; use the address that clients and other \
                 members connect to"
                        .into(),
                )
            } else {
                Ok(Self::Address(address))
            };
        }
        // Strip a trailing dot: the name is equivalent, but certificates match only the form
        // without the dot.
        let name = text.strip_suffix('.').unwrap_or(text);
        match DnsName::try_from(name) {
            Ok(_) => Ok(Self::Name(name.to_owned())),
            Err(_) => {
                Err("expected a host name, such as db-1.example.com, or an IP address".into())
            }
        }
    }

    /// Returns the loopback name and addresses, which every member certificate includes.
    pub(crate) fn loopback() -> [Self; 3] {
        [
            Self::Name("localhost".into()),
            Self::Address(Ipv4Addr::LOCALHOST.into()),
            Self::Address(Ipv6Addr::LOCALHOST.into()),
        ]
    }

    /// Formats the host as `HOST:PORT`.
    pub(crate) fn with_port(&self, port: u16) -> String {
        match self {
            Self::Name(name) => format!("{name}:{port}"),
            Self::Address(address) => SocketAddr::new(*address, port).to_string(),
        }
    }
}

impl fmt::Display for Host {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Name(name) => name.fmt(f),
            Self::Address(address) => address.fmt(f),
        }
    }
}

/// Returns the host part of `HOST:PORT`, or `None` if `text` has no port.
fn without_port(text: &str) -> Option<&str> {
    let (host, port) = text.rsplit_once(':')?;
    let is_port = !port.is_empty() && port.bytes().all(|byte| byte.is_ascii_digit());
    // Do not mistake the end of an IPv6 address such as `::1` for a port. An IPv6 address can have
    // a port only if the address is in brackets.
    let is_host = !host.contains(':') || host.ends_with(']');
    (is_port && is_host && !host.is_empty()).then_some(host)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_host_names_and_addresses() {
        for (text, displayed, endpoint) in [
            (
                "db-1.example.com",
                "db-1.example.com",
                "db-1.example.com:7400",
            ),
            ("db.example.", "db.example", "db.example:7400"),
            ("10.0.0.5", "10.0.0.5", "10.0.0.5:7400"),
            ("fd00::5", "fd00::5", "[fd00::5]:7400"),
            ("[fd00::5]", "fd00::5", "[fd00::5]:7400"),
        ] {
            let host = Host::parse(text).expect(text);
            assert_eq!(host.to_string(), displayed);
            assert_eq!(host.with_port(7400), endpoint);
        }
    }

    #[test]
    fn host_with_port_is_rejected() {
        for (text, host) in [
            ("db:7400", "db"),
            ("10.0.0.5:7400", "10.0.0.5"),
            ("[fd00::5]:7400", "[fd00::5]"),
        ] {
            let error = Host::parse(text).expect_err(text);
            assert!(
                error.ends_with(&format!("omit the port and use {host}")),
                "{error}"
            );
        }
    }

    #[test]
    fn invalid_hosts_are_rejected() {
        for text in [
            "",
            ".",
            "..",
            "a/b",
            "../db",
            "https://db",
            "a b",
            "*.example",
            "[db]",
            "[10.0.0.5]",
            "10.0.0",
            "0.0.0.0",
            "::",
            "dä.example",
            "fe80::1%eth0",
            ":7400",
            "-db-",
        ] {
            assert!(Host::parse(text).is_err(), "{text}");
        }
    }
}
