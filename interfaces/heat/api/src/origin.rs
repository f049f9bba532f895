//! Determines the URL at which the client reaches the API, for links and redirects.
//!
//! A reverse proxy reports the client's URL in forwarding headers. These headers are not verified:
//! a client that forges them changes only the links in its own response.

use axum::http::{header, request::Parts, uri::Authority};

use crate::Secure;

/// Returns `http(s)://HOST:PORT`, followed by the path prefix that a proxy removed, if any.
pub(crate) fn origin(parts: &Parts) -> String {
    let scheme = forwarded(parts, "proto").map(str::to_ascii_lowercase);
    let scheme = match (scheme.as_deref(), parts.extensions.get::<Secure>()) {
        (Some(scheme @ ("http" | "https")), _) => scheme,
        (_, Some(Secure)) => "https",
        (_, None) => "http",
    };
    let is_host = |host: &&str| !host.contains('@') && host.parse::<Authority>().is_ok();
    let host = forwarded(parts, "host")
        .filter(is_host)
        .or_else(|| parts.uri.authority().map(Authority::as_str))
        .or_else(|| first_value(parts, header::HOST.as_str()));
    let is_path = |path: &&str| path.starts_with('/') && !path.contains(['?', '#', ' ']);
    let prefix = first_value(parts, "x-forwarded-prefix").filter(is_path);
    let prefix = prefix.unwrap_or_default().trim_end_matches('/');
    format!("{scheme}://{}{prefix}", host.unwrap_or_default())
}

/// Returns a parameter of the `Forwarded` header (RFC 7239). Without that header, returns the
/// corresponding `X-Forwarded-*` header.
fn forwarded<'a>(parts: &'a Parts, name: &str) -> Option<&'a str> {
    let Some(element) = first_value(parts, header::FORWARDED.as_str()) else {
        return first_value(parts, &format!("x-forwarded-{name}"));
    };
    let mut pairs = element.split(';').filter_map(|pair| pair.split_once('='));
    let (_, value) = pairs.find(|(key, _)| key.trim().eq_ignore_ascii_case(name))?;
    Some(value.trim().trim_matches('"'))
}

/// Returns the first element of a header's list, which the proxy nearest to the client added.
fn first_value<'a>(parts: &'a Parts, name: &str) -> Option<&'a str> {
    let list = parts.headers.get(name)?.to_str().ok()?;
    let first = list.split(',').next().map(str::trim);
    first.filter(|value| !value.is_empty())
}

#[cfg(test)]
mod tests {
    use axum::http::Request;

    use super::*;

    fn origin_with(headers: &[(&str, &str)]) -> String {
        let mut request = Request::builder().header("host", "member:7400");
        for (name, value) in headers {
            request = request.header(*name, *value);
        }
        origin(&request.body(()).expect("valid headers").into_parts().0)
    }

    #[test]
    fn links_use_the_url_that_the_first_proxy_reports() {
        assert_eq!(origin_with(&[]), "http://member:7400");
        let proto = ("x-forwarded-proto", "HTTPS, http");
        assert_eq!(origin_with(&[proto]), "https://member:7400");
        let host = ("x-forwarded-host", "cloud.example");
        let prefix = ("x-forwarded-prefix", "/heat-api/");
        assert_eq!(
            origin_with(&[proto, host, prefix]),
            "https://cloud.example/heat-api"
        );
        let standard = "for=192.0.2.1; Proto=https;host=\"[::1]:8004\", proto=http";
        assert_eq!(
            origin_with(&[("forwarded", standard), host]),
            "https://[::1]:8004"
        );
    }

    #[test]
    fn malformed_forwarding_headers_are_ignored() {
        for header in [
            ("x-forwarded-proto", "javascript"),
            ("x-forwarded-host", "user@other.example"),
            ("x-forwarded-host", "other.example/path"),
            ("x-forwarded-prefix", ".other.example"),
            ("forwarded", "proto;host="),
        ] {
            assert_eq!(origin_with(&[header]), "http://member:7400", "{header:?}");
        }
    }
}
