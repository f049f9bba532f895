//! Protects against cross-site requests and DNS rebinding.
//!
//! A member may admit local users without credentials. A malicious website could exploit that by
//! making the user's browser call the member, either directly by address or through a host name
//! that the website controls.

use std::net::IpAddr;

use tonic::codegen::http::{HeaderMap, Uri, header};

/// The properties of a request that determine whether another website could have sent it.
#[derive(Clone, Copy, Debug)]
pub struct RequestTrust<'a> {
    /// The member's advertised `HOST:PORT`.
    pub advertised: &'a str,
    /// The request arrived over TLS, so the browser has checked the host name against the
    /// certificate.
    pub is_secure: bool,
    /// The request carries a token, which another website cannot know.
    pub has_token: bool,
}

/// Checks that a request did not originate from another website.
///
/// # Errors
///
/// Returns a message for the user if the `Origin` differs from the host, or if the host name is
/// unknown.
pub fn check(uri: &Uri, headers: &HeaderMap, trust: RequestTrust<'_>) -> Result<(), String> {
    let text = |name| headers.get(name).map(|it| it.to_str().unwrap_or_default());
    // HTTP/2 carries the host in the URI instead of the `Host` header.
    let authority = uri.authority().map(|it| it.as_str());
    let authority = authority.or_else(|| text(header::HOST)).unwrap_or_default();
    if let Some(origin) = text(header::ORIGIN) {
        let from = origin.split_once("://").map(|(_, from)| from);
        if from != Some(authority) {
            return Err(format!(
                "cross-origin requests from {origin} are not allowed"
            ));
        }
    }
    let host = host(authority);
    let is_known = host.eq_ignore_ascii_case("localhost")
        || host.parse::<IpAddr>().is_ok()
        || host.eq_ignore_ascii_case(self::host(trust.advertised));
    if is_known || trust.is_secure || trust.has_token || host.is_empty() {
        Ok(())
    } else {
        Err(format!(
            "this member does not recognize the host name {host}: connect by IP address, \
             start the member with --advertise {host}:PORT, or present a token from `anneal \
             token create`"
        ))
    }
}

/// Strips the port and IPv6 brackets from an authority.
fn host(authority: &str) -> &str {
    if let Some(rest) = authority.strip_prefix('[') {
        return rest.split(']').next().unwrap_or_default();
    }
    authority
        .rsplit_once(':')
        .map_or(authority, |(host, _)| host)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn is_allowed(host: &str, origin: Option<&str>, trust: RequestTrust<'_>) -> bool {
        let mut headers = HeaderMap::new();
        headers.insert(header::HOST, host.parse().expect("valid header value"));
        if let Some(origin) = origin {
            headers.insert(header::ORIGIN, origin.parse().expect("valid header value"));
        }
        check(&Uri::from_static("/v1/default/stacks"), &headers, trust).is_ok()
    }

    const PLAIN: RequestTrust<'_> = RequestTrust {
        advertised: "heat.local:7400",
        is_secure: false,
        has_token: false,
    };

    #[test]
    fn unknown_host_name_is_rejected_without_token_or_tls() {
        for own in [
            "127.0.0.1:7400",
            "localhost:7400",
            "[::1]:7400",
            "heat.local:7400",
            "Heat.Local",
        ] {
            assert!(is_allowed(own, None, PLAIN), "{own}");
        }
        assert!(!is_allowed("evil.example:7400", None, PLAIN));
        let has_token = true;
        assert!(is_allowed(
            "proxy.example",
            None,
            RequestTrust { has_token, ..PLAIN }
        ));
        let is_secure = true;
        assert!(is_allowed(
            "other.example",
            None,
            RequestTrust { is_secure, ..PLAIN }
        ));
    }

    #[test]
    fn foreign_origin_is_rejected_even_with_credentials() {
        let trust = RequestTrust {
            has_token: true,
            is_secure: true,
            ..PLAIN
        };
        assert!(is_allowed(
            "127.0.0.1:7400",
            Some("http://127.0.0.1:7400"),
            PLAIN
        ));
        for origin in ["http://evil.example", "null", "http://127.0.0.1:80"] {
            assert!(
                !is_allowed("127.0.0.1:7400", Some(origin), trust),
                "{origin}"
            );
        }
    }
}
