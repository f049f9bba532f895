//! The names and addresses under which a member is reached.

use std::fmt;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};

use rustls::pki_types::DnsName;

/// A host name or an IP address, without a port.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Host {
    /// As DNS or /etc/hosts has it.
    Name(String),
    /// An address; IPv6 without brackets.
    Address(IpAddr),
}

impl Host {
    /// Reads one as people write it, with brackets around an IPv6 address or without.
    pub(crate) fn parse(text: &str) -> Result<Self, String> {
        let text = text.trim();
        if let Some(host) = without_port(text) {
            return Err(format!(
                "a certificate holds for every port: leave the port out, as in {host}"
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
            return match address.is_unspecified() {
                true => Err("nobody is reached there: name the address that others use".into()),
                false => Ok(Self::Address(address)),
            };
        }
        // A name that ends with a dot means the same without it, and only that matches in a certificate.
        let name = text.strip_suffix('.').unwrap_or(text);
        match DnsName::try_from(name) {
            Ok(_) => Ok(Self::Name(name.to_owned())),
            Err(_) => {
                Err("expected a host name, such as db-1.example.com, or an IP address".into())
            }
        }
    }

    /// What every member is also called, on its own machine.
    pub(crate) fn own() -> [Self; 3] {
        [
            Self::Name("localhost".into()),
            Self::Address(Ipv4Addr::LOCALHOST.into()),
            Self::Address(Ipv6Addr::LOCALHOST.into()),
        ]
    }

    /// With a port behind it.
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

/// What is left of HOST:PORT; none if there is no port.
fn without_port(text: &str) -> Option<&str> {
    let (host, port) = text.rsplit_once(':')?;
    let is_port = !port.is_empty() && port.bytes().all(|byte| byte.is_ascii_digit());
    // The colons of an IPv6 address belong to it, unless it is in brackets.
    let is_host = !host.contains(':') || host.ends_with(']');
    (is_port && is_host && !host.is_empty()).then_some(host)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hosts_are_names_and_addresses() {
        for (text, shown, listens) in [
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
            assert_eq!(host.to_string(), shown);
            assert_eq!(host.with_port(7400), listens);
        }
    }

    #[test]
    fn a_port_is_to_be_left_out() {
        for (text, host) in [
            ("db:7400", "db"),
            ("10.0.0.5:7400", "10.0.0.5"),
            ("[fd00::5]:7400", "[fd00::5]"),
        ] {
            let error = Host::parse(text).expect_err(text);
            assert!(
                error.ends_with(&format!("leave the port out, as in {host}")),
                "{error}"
            );
        }
    }

    #[test]
    fn what_is_no_host_is_refused() {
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
